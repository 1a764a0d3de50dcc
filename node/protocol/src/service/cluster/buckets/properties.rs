//! What a bucket is created with: its kind and n, which stay, and its defaults, which can change.

use std::fmt;
use std::time::Duration;

use serde::ser::SerializeTuple;
use serde::{Deserialize, Serialize, Serializer};

use super::BucketError;
use ring::ReplicaCount;
use wire::{BucketSetting, Durability, KeyExpiry, Kind, MAX_TTL_MS, Siblings};

/// The properties of a bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BucketProperties {
    /// What its keys hold.
    pub kind: Kind,
    /// Replicas of each key.
    pub n: ReplicaCount,
    /// What happens to values that were written concurrently.
    pub siblings: Siblings,
    /// Whether a write may use stand-ins for unreachable owners, unless the write says otherwise.
    pub sloppy: bool,
    /// Its other defaults.
    pub defaults: Defaults,
    /// Whether it holds strong keys and leases.
    pub is_strong: bool,
}

/// The defaults of a bucket that format 3 has added.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub struct Defaults {
    /// The r of reads. `None` for a majority.
    pub r: Option<u8>,
    /// The w of writes. `None` for a majority.
    pub w: Option<u8>,
    /// The durability of writes. In a bucket's record, `None` stands for that of the write-ahead
    /// log, as in every release. In a request, it leaves the choice to the node.
    pub durability: Option<Durability>,
    /// The time to live of writes. `None` if they do not expire.
    pub ttl_ms: Option<u64>,
    /// How keys expire as a whole, if they do. Unlike the others, it never changes. Format 4 has
    /// added this.
    #[serde(default)]
    pub key_expiry: Option<KeyExpiry>,
    /// The size in bytes above which it does not grow. Format 4 has added this too.
    #[serde(default)]
    pub max_size: Option<u64>,
}

impl BucketProperties {
    /// The defaults for a kind and a number of replicas.
    pub fn new(kind: Kind, n: ReplicaCount) -> Self {
        Self {
            kind,
            n,
            siblings: Siblings::default(),
            sloppy: false,
            defaults: Defaults::default(),
            is_strong: false,
        }
    }

    /// The properties of a strong bucket.
    pub fn strong(n: ReplicaCount) -> Self {
        Self {
            siblings: Siblings::Latest,
            is_strong: true,
            ..Self::new(Kind::Value, n)
        }
    }

    /// Returns the properties of a new bucket: these, with `synced` if no durability was chosen.
    pub(super) fn of_new_bucket(mut self) -> Self {
        if !self.is_strong {
            self.defaults.durability.get_or_insert(Durability::Synced);
        }
        self.as_recorded()
    }

    /// Returns these properties in the one form that a record has for them.
    #[must_use]
    pub fn as_recorded(mut self) -> Self {
        let durability = &mut self.defaults.durability;
        durability.take_if(|level| *level == Durability::Wal);
        self
    }

    /// Returns the name of its kind, as operators write it.
    pub(super) fn kind_name(self) -> &'static str {
        if self.is_strong {
            "strong"
        } else {
            self.kind.name()
        }
    }

    /// Returns these properties with other defaults.
    ///
    /// # Errors
    /// When a setting does not suit the kind or n.
    pub fn with(mut self, settings: &[BucketSetting]) -> Result<Self, BucketError> {
        let is_limit = |setting: &BucketSetting| matches!(setting, BucketSetting::MaxSize(_));
        if self.is_strong && !settings.iter().all(is_limit) {
            let reason = "a strong bucket has no defaults: every request needs a majority of the \
                          owners, and is synced; nothing was changed";
            return Err(unsuitable(reason.to_owned()));
        }
        if self.kind == Kind::BoundedCounter && self.defaults.key_expiry.is_some() {
            let reason =
                "a bounded counter cannot expire; nothing was created: leave out --key-expiry";
            return Err(unsuitable(reason.to_owned()));
        }
        for &setting in settings {
            match setting {
                BucketSetting::R(r) => self.defaults.r = self.checked_quorum("r", r)?,
                BucketSetting::W(w) => self.defaults.w = self.checked_quorum("w", w)?,
                BucketSetting::Durability(level) => self.defaults.durability = Some(level),
                BucketSetting::Ttl(ttl) => {
                    self.defaults.ttl_ms = ttl.map(|ttl| self.checked_ttl(ttl)).transpose()?;
                }
                BucketSetting::MaxSize(Some(..MIN_SIZE_LIMIT)) => {
                    let reason = "a limit on the size is at least 1 MiB; nothing was changed";
                    return Err(unsuitable(reason.to_owned()));
                }
                BucketSetting::MaxSize(bytes) => self.defaults.max_size = bytes,
                BucketSetting::Sloppy(sloppy) => self.sloppy = sloppy,
                BucketSetting::Siblings(siblings) => self.siblings = siblings,
            }
        }
        Ok(self)
    }

    fn checked_quorum(&self, name: &str, count: Option<u8>) -> Result<Option<u8>, BucketError> {
        let n = self.n;
        match count {
            Some(count) if !(1..=u8::from(n)).contains(&count) => Err(unsuitable(format!(
                "{name} = {count} is out of range; nothing was changed: the bucket has n = {n}, so \
                 choose 1 to {n}"
            ))),
            Some(_) | None => Ok(count),
        }
    }

    fn checked_ttl(&self, ttl: Duration) -> Result<u64, BucketError> {
        if !self.kind.takes_ttl() && self.defaults.key_expiry.is_none() {
            let advice = if self.kind == Kind::BoundedCounter {
                "leave it out"
            } else {
                "create one with --key-expiry (`key_expiry` in a program), whose keys \
                 expire as a whole"
            };
            return Err(unsuitable(format!(
                "this bucket of kind {} cannot have a time to live; nothing was changed: {advice}",
                self.kind
            )));
        }
        let ttl_ms = u64::try_from(ttl.as_millis()).ok();
        let ttl_ms = ttl_ms.filter(|ms| (1..=MAX_TTL_MS).contains(ms));
        ttl_ms.ok_or_else(|| {
            let advice = "nothing was changed: allow 1 ms to 10 years";
            unsuitable(format!(
                "a time to live of {ttl:?} is out of range; {advice}"
            ))
        })
    }
}

impl Defaults {
    /// Returns the durability of a write that asks for none.
    pub fn durability(self) -> Durability {
        self.durability.unwrap_or(Durability::Wal)
    }

    /// Returns those that are set.
    pub(super) fn settings(self) -> impl Iterator<Item = BucketSetting> {
        let ttl = self.ttl_ms.map(Duration::from_millis);
        let all = [
            self.r.map(|_| BucketSetting::R(self.r)),
            self.w.map(|_| BucketSetting::W(self.w)),
            self.durability.map(BucketSetting::Durability),
            ttl.map(|_| BucketSetting::Ttl(ttl)),
            self.max_size.map(|_| BucketSetting::MaxSize(self.max_size)),
        ];
        all.into_iter().flatten()
    }
}

fn unsuitable(reason: String) -> BucketError {
    BucketError::Unsuitable { reason }
}

/// Shows those that are set, each after a comma.
impl fmt::Display for Defaults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(key_expiry) = self.key_expiry {
            write!(f, ", key-expiry={key_expiry}")?;
        }
        self.settings()
            .try_for_each(|setting| write!(f, ", {setting}"))
    }
}

/// Leaves out the last fields while they are empty, as 0.7.0 does: digests cover these bytes.
impl Serialize for Defaults {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let has_size = self.max_size.is_some();
        let has_expiry = has_size || self.key_expiry.is_some();
        let mut fields =
            serializer.serialize_tuple(4 + usize::from(has_expiry) + usize::from(has_size))?;
        fields.serialize_element(&self.r)?;
        fields.serialize_element(&self.w)?;
        fields.serialize_element(&self.durability)?;
        fields.serialize_element(&self.ttl_ms)?;
        if has_expiry {
            fields.serialize_element(&self.key_expiry)?;
        }
        if has_size {
            fields.serialize_element(&self.max_size)?;
        }
        fields.end()
    }
}

/// A smaller number is more likely a missing unit.
const MIN_SIZE_LIMIT: u64 = 1 << 20;
