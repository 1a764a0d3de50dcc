//! The buckets of a cluster.
//!
//! Any node can create a bucket at any time, also on both sides of a network partition. Records of
//! the same name are joined: the one with the smallest stamp stays, on every node alike.
//!
//! If two people create one name with different properties at the same time, the later bucket is
//! displaced: what was written to it stays on the disks and is not shown. If the second creation
//! begins after the first was acknowledged, it is refused instead.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use ring::{BucketId, NodeId, ReplicaCount};
use wire::{Kind, LimitError, Siblings, validate_bucket_name};

/// Most buckets of one cluster. Creating one more is refused; a state that would have more is
/// refused whole.
pub const MAX_BUCKETS: usize = 10_000;

/// All buckets, by their ids. No bucket is ever removed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Vec<BucketRecord>", into = "Vec<BucketRecord>")]
pub struct Buckets {
    records: BTreeMap<BucketId, BucketRecord>,
}

/// One bucket. Its properties never change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketRecord {
    /// The hash of its name.
    pub id: BucketId,
    /// Its name.
    pub name: String,
    /// What its keys hold.
    pub kind: Kind,
    /// Replicas of each key.
    pub n: ReplicaCount,
    /// What happens to values that were written concurrently.
    pub siblings: Siblings,
    /// When and where it was made.
    pub stamp: BucketStamp,
    /// Whether a write may use stand-ins for unreachable owners, unless the write says otherwise.
    #[serde(default)]
    pub sloppy: bool,
    /// Properties that later versions have added, in their encoding. This version keeps them, sends
    /// them on, and does not serve the bucket. They are left out if there are none: the first
    /// release does not accept them.
    #[serde(default, skip_serializing_if = "no_bytes")]
    pub extension: ByteBuf,
}

/// The properties of a bucket, which never change.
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
}

/// When and where a bucket was created. Of two records of one name, the smaller stamp wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BucketStamp {
    /// Milliseconds since the Unix epoch, by the clock of that node.
    pub wall_ms: u64,
    /// The node.
    pub node: NodeId,
}

/// The result of creating a bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Creation {
    /// The bucket is new.
    Created,
    /// The bucket existed, with the same properties.
    Exists,
}

/// Why a bucket was not created. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BucketError {
    /// The node does not belong to a cluster yet.
    NotInitialised,
    /// The name breaks the rules.
    Name(LimitError),
    /// The name is taken by a bucket with other properties.
    Conflict {
        /// The bucket that is there.
        known: BucketRecord,
    },
    /// The bucket has properties that only a later version knows.
    Newer {
        /// Its name.
        name: String,
    },
    /// Another name has the same hash.
    SameHash {
        /// The name that was asked for.
        name: String,
        /// The name that is there.
        known: String,
    },
    /// There would be too many.
    Full {
        /// How many there would be.
        buckets: usize,
    },
    /// Received records are unordered, repeated, or have ids that are not of their names.
    Malformed,
}

impl Buckets {
    /// Creates a bucket, or confirms one with the same properties.
    ///
    /// # Errors
    /// When the name is invalid or taken, or there are too many buckets.
    pub fn create(
        &mut self,
        name: &str,
        properties: BucketProperties,
        stamp: BucketStamp,
    ) -> Result<Creation, BucketError> {
        validate_bucket_name(name).map_err(BucketError::Name)?;
        let id = BucketId::of_name(name);
        match self.records.get(&id) {
            Some(known) if known.name != name => Err(BucketError::SameHash {
                name: name.to_owned(),
                known: known.name.clone(),
            }),
            Some(known) if !known.extension.is_empty() => Err(BucketError::Newer {
                name: name.to_owned(),
            }),
            Some(known) if known.properties() == properties => Ok(Creation::Exists),
            Some(known) => Err(BucketError::Conflict {
                known: known.clone(),
            }),
            None if self.records.len() >= MAX_BUCKETS => Err(BucketError::Full {
                buckets: self.records.len() + 1,
            }),
            None => {
                let BucketProperties {
                    kind,
                    n,
                    siblings,
                    sloppy,
                } = properties;
                let record = BucketRecord {
                    id,
                    name: name.to_owned(),
                    kind,
                    n,
                    siblings,
                    stamp,
                    sloppy,
                    extension: ByteBuf::new(),
                };
                self.records.insert(id, record);
                Ok(Creation::Created)
            }
        }
    }

    /// Joins all records of `other`. Returns whether anything changed, and the displaced records.
    ///
    /// Two names with the same hash (a chance of 1 in 10^11 with ten thousand buckets) are joined
    /// like one name that was created twice, so that the exchange of everything else continues.
    ///
    /// # Errors
    /// When both together have too many buckets. Nothing is changed.
    pub fn join(&mut self, other: &Self) -> Result<(bool, Vec<BucketRecord>), BucketError> {
        let new = other
            .records
            .keys()
            .filter(|id| !self.records.contains_key(id))
            .count();
        let buckets = self.records.len() + new;
        if buckets > MAX_BUCKETS {
            return Err(BucketError::Full { buckets });
        }
        let (mut changed, mut displaced) = (false, Vec::new());
        for (id, theirs) in &other.records {
            match self.records.get_mut(id) {
                None => {
                    self.records.insert(*id, theirs.clone());
                    changed = true;
                }
                Some(ours) if theirs.rank() < ours.rank() => {
                    let before = std::mem::replace(ours, theirs.clone());
                    changed = true;
                    displaced.extend(before.is_another_than(theirs).then_some(before));
                }
                Some(_) => {}
            }
        }
        Ok((changed, displaced))
    }

    /// The bucket of a name.
    #[must_use]
    pub fn of_name(&self, name: &str) -> Option<&BucketRecord> {
        self.records
            .get(&BucketId::of_name(name))
            .filter(|record| record.name == name)
    }

    /// All buckets by ascending id.
    pub fn iter(&self) -> impl Iterator<Item = &BucketRecord> {
        self.records.values()
    }

    /// Every replica count in use, ascending.
    #[must_use]
    pub fn counts(&self) -> Vec<ReplicaCount> {
        let counts: std::collections::BTreeSet<_> =
            self.records.values().map(|record| record.n).collect();
        counts.into_iter().collect()
    }

    /// How many there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.records.len()
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.records.is_empty()
    }
}

impl BucketProperties {
    /// The defaults for a kind and a number of replicas.
    #[must_use]
    pub fn new(kind: Kind, n: ReplicaCount) -> Self {
        Self {
            kind,
            n,
            siblings: Siblings::default(),
            sloppy: false,
        }
    }
}

impl BucketRecord {
    /// Describes each of the `wanted` properties that this bucket does not have.
    #[must_use]
    pub fn differences(&self, wanted: BucketProperties) -> Vec<String> {
        let BucketProperties {
            kind,
            n,
            siblings,
            sloppy,
        } = wanted;
        let all = [
            (kind != self.kind).then(|| format!("kind {kind}")),
            (n != self.n).then(|| format!("n = {n}")),
            (siblings != self.siblings).then(|| format!("siblings = {siblings}")),
            (sloppy != self.sloppy).then(|| format!("sloppy = {sloppy}")),
        ];
        all.into_iter().flatten().collect()
    }

    pub(crate) fn properties(&self) -> BucketProperties {
        BucketProperties {
            kind: self.kind,
            n: self.n,
            siblings: self.siblings,
            sloppy: self.sloppy,
        }
    }

    pub(crate) fn rank(&self) -> Rank<'_> {
        let rest = (self.siblings, self.sloppy, &self.extension);
        (self.stamp, &self.name, self.kind, self.n, rest)
    }

    fn is_another_than(&self, other: &Self) -> bool {
        let properties = |record: &Self| (record.properties(), record.extension.clone());
        (&self.name, properties(self)) != (&other.name, properties(other))
    }
}

/// The order that decides between two records of one name.
pub(crate) type Rank<'a> = (
    BucketStamp,
    &'a str,
    Kind,
    ReplicaCount,
    (Siblings, bool, &'a ByteBuf),
);

impl From<Buckets> for Vec<BucketRecord> {
    fn from(buckets: Buckets) -> Self {
        buckets.records.into_values().collect()
    }
}

/// Accepts only the form that encoding produces.
impl TryFrom<Vec<BucketRecord>> for Buckets {
    type Error = BucketError;

    fn try_from(records: Vec<BucketRecord>) -> Result<Self, BucketError> {
        if records.len() > MAX_BUCKETS {
            return Err(BucketError::Full {
                buckets: records.len(),
            });
        }
        for record in &records {
            validate_bucket_name(&record.name).map_err(BucketError::Name)?;
        }
        let named = records
            .iter()
            .all(|record| record.id == BucketId::of_name(&record.name));
        if !named || !records.is_sorted_by(|a, b| a.id < b.id) {
            return Err(BucketError::Malformed);
        }
        Ok(Self {
            records: records
                .into_iter()
                .map(|record| (record.id, record))
                .collect(),
        })
    }
}

impl fmt::Display for BucketError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotInitialised => f.write_str(
                "the node has not joined a cluster; no bucket was created: run `starling init`",
            ),
            Self::Name(error) => error.fmt(f),
            Self::Conflict { known } => write!(
                f,
                "bucket {} exists with kind {}, n = {}, siblings = {} and sloppy = {}, which \
                 cannot be changed; nothing was done: choose another name",
                known.name, known.kind, known.n, known.siblings, known.sloppy
            ),
            Self::Newer { name } => write!(
                f,
                "bucket {name} has properties that this node does not know, because a later \
                 version made it; nothing was done: ask another node, and update this one"
            ),
            // The client may have no right to know the other bucket.
            Self::SameHash { name, .. } => write!(
                f,
                "bucket {name} would have the id of another bucket; nothing was created: choose \
                 another name"
            ),
            Self::Full { buckets } => write!(
                f,
                "a cluster cannot have {buckets} buckets (at most {MAX_BUCKETS}, and its whole \
                 state must fit into a message); those that exist stay: put several kinds of keys \
                 into one bucket"
            ),
            Self::Malformed => f.write_str(
                "refused records of buckets, the known ones stay as they are: they are unordered, \
                 repeated, or have ids that are not of their names",
            ),
        }
    }
}

impl std::error::Error for BucketError {}

fn no_bytes(bytes: &ByteBuf) -> bool {
    bytes.is_empty()
}
