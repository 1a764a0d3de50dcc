//! The record of one bucket, and which of two records with one name stays.

use std::cmp::Reverse;

use serde::ser::SerializeTuple;
use serde::{Deserialize, Serialize, Serializer};
use serde_bytes::ByteBuf;

use super::indexes::DeclaredIndexes;
use super::shapes::DeclaredShape;
use super::{BucketProperties, Defaults};
use crate::mutants::mutant;
use ring::{BucketId, NodeId, ReplicaCount};
use wire::{Kind, Siblings};

/// One bucket, or what is remembered of a dropped one.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct BucketRecord {
    /// The hash of its name. It places the keys on the ring.
    pub id: BucketId,
    /// Its name.
    pub name: String,
    /// What its keys hold.
    pub kind: Kind,
    /// Replicas of each key.
    pub n: ReplicaCount,
    /// What happens to values that were written concurrently.
    pub siblings: Siblings,
    /// When and where it was created or last emptied.
    pub stamp: BucketStamp,
    /// Whether a write may use stand-ins for unreachable owners, unless the write says otherwise.
    #[serde(default)]
    pub sloppy: bool,
    /// Properties that later versions have added, in their encoding. This version keeps them, sends
    /// them on, and does not serve the bucket.
    #[serde(default)]
    pub extension: ByteBuf,
    /// What format 3 has added.
    #[serde(default)]
    pub(crate) life: Life,
    /// Whether a ballot has decided it, so that nothing can displace it. Format 4 has added this.
    #[serde(default)]
    pub is_decided: bool,
    /// Format 7 has added this.
    #[serde(default)]
    pub(super) declared: DeclaredIndexes,
    /// Format 10 has added this.
    #[serde(default)]
    pub(super) shape: DeclaredShape,
}

/// What has become of a bucket since its name was first used.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Life {
    /// How often the bucket was emptied, or created again.
    pub(super) generation: u32,
    pub(super) is_dropped: bool,
    /// A hash of the id of the last request that emptied or dropped it.
    pub(super) last_request: u64,
    /// How often its defaults were changed.
    pub(super) revision: u64,
    pub(crate) defaults: Defaults,
    /// Bit n is set if an earlier generation had n replicas.
    pub(super) earlier_counts: u8,
    /// `None` if no generation has held strong keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) strong: Option<StrongUse>,
}

/// A name that is or was that of a strong bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct StrongUse {
    /// Terms belong to vnodes. With another n, versions and fencing tokens would begin again.
    pub(super) n: ReplicaCount,
    /// Whether the present generation is strong.
    pub(super) is_current: bool,
    /// The least term that a restore has asked for.
    #[serde(default)]
    pub(super) raised_term: u32,
}

/// When and where a bucket was created. Of two records of one name, the smaller stamp wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BucketStamp {
    /// Milliseconds since the Unix epoch, by the clock of that node.
    pub wall_ms: u64,
    /// The node.
    pub node: NodeId,
}

impl BucketRecord {
    /// Returns the record of a bucket whose name is used for the first time.
    pub(super) fn new(name: &str, properties: BucketProperties, stamp: BucketStamp) -> Self {
        let properties = properties.of_new_bucket();
        Self {
            id: BucketId::of_name(name),
            name: name.to_owned(),
            kind: properties.kind,
            n: properties.n,
            siblings: properties.siblings,
            stamp,
            sloppy: properties.sloppy,
            extension: ByteBuf::new(),
            life: Life {
                defaults: properties.defaults,
                strong: properties.is_strong.then_some(StrongUse {
                    n: properties.n,
                    is_current: true,
                    raised_term: 0,
                }),
                ..Life::default()
            },
            is_decided: false,
            declared: DeclaredIndexes::default(),
            shape: DeclaredShape::default(),
        }
    }

    /// Returns the id in its row keys, tokens, cursors and operation ids. Each generation has
    /// another one, so nothing of an earlier one can appear in it.
    pub fn storage_id(&self) -> BucketId {
        mutant!(GenerationsShareRows => return self.id);
        BucketId(self.id.0.wrapping_add(self.life.generation.into()))
    }

    /// Returns whether it holds strong keys and leases.
    pub fn is_strong(&self) -> bool {
        self.life.strong.is_some_and(|strong| strong.is_current)
    }

    /// Returns whether its keys expire as a whole.
    pub fn has_key_expiry(&self) -> bool {
        self.life.defaults.key_expiry.is_some()
    }

    /// Returns the name of its kind, as operators write it.
    pub fn kind_name(&self) -> &'static str {
        self.properties().kind_name()
    }

    /// Returns whether it is the first generation, with nothing that format 3 has added.
    pub fn is_plain(&self) -> bool {
        self.life == Life::default()
    }

    /// Returns whether it is the first generation, and has no defaults but its durability.
    pub fn is_ordinary(&self) -> bool {
        let mut life = Life::default();
        life.defaults.durability = self.life.defaults.durability;
        self.life == life
    }

    /// Describes each of the `wanted` properties that this bucket does not have. Defaults that an
    /// operator has changed do not count: a program that creates its bucket must still start.
    pub fn differences(&self, wanted: BucketProperties) -> Vec<String> {
        let BucketProperties {
            n,
            siblings,
            sloppy,
            defaults,
            ..
        } = wanted.as_recorded();
        let kind = wanted.kind_name();
        let fixed = [
            (kind != self.kind_name()).then(|| format!("kind {kind}")),
            (n != self.n).then(|| format!("n = {n}")),
            (defaults.key_expiry != self.life.defaults.key_expiry).then(|| {
                match defaults.key_expiry {
                    Some(key_expiry) => format!("key-expiry={key_expiry}"),
                    None => "keys that do not expire as a whole".to_owned(),
                }
            }),
        ];
        let changeable = [
            (siblings != self.siblings).then(|| format!("siblings = {siblings}")),
            (sloppy != self.sloppy).then(|| format!("sloppy = {sloppy}")),
        ];
        let known: Vec<_> = self.life.defaults.settings().collect();
        let others = defaults
            .settings()
            .filter(|setting| !known.contains(setting));
        let others = others.map(|setting| Some(setting.to_string()));
        let changeable = changeable.into_iter().chain(others);
        let changeable = changeable.filter(|_| self.life.revision == 0);
        fixed.into_iter().chain(changeable).flatten().collect()
    }

    /// Returns all its properties.
    pub fn properties(&self) -> BucketProperties {
        BucketProperties {
            kind: self.kind,
            n: self.n,
            siblings: self.siblings,
            sloppy: self.sloppy,
            defaults: self.life.defaults,
            is_strong: self.is_strong(),
        }
    }

    /// Takes over the defaults of `properties`.
    pub(super) fn set_defaults(&mut self, properties: BucketProperties) {
        let properties = properties.as_recorded();
        if properties != self.properties() {
            self.siblings = properties.siblings;
            self.sloppy = properties.sloppy;
            self.life.defaults = properties.defaults;
            self.life.revision = self.life.revision.saturating_add(1);
        }
    }

    /// Joins another record with the same id.
    pub(super) fn join(&mut self, other: &Self) {
        let earlier_counts = self.life.earlier_counts | other.life.earlier_counts;
        let raised_term = self.raised_term().max(other.raised_term());
        if other.rank() < self.rank() {
            self.clone_from(other);
        }
        self.life.earlier_counts = earlier_counts;
        self.raise_term(raised_term);
    }

    pub(super) fn raised_term(&self) -> u32 {
        self.life.strong.map_or(0, |strong| strong.raised_term)
    }

    pub(super) fn raise_term(&mut self, term: u32) {
        if let Some(strong) = &mut self.life.strong {
            strong.raised_term = strong.raised_term.max(term);
        }
    }

    /// Returns whether `other` was created at the same time as this one, with other properties.
    pub(super) fn is_rival_of(&self, other: &Self) -> bool {
        let is_live = !self.life.is_dropped && !other.life.is_dropped;
        let is_same_creation = self.stamp == other.stamp && self.name == other.name;
        let properties = |record: &Self| {
            (
                record.name.clone(),
                record.properties(),
                record.extension.clone(),
            )
        };
        is_live
            && self.life.generation == other.life.generation
            && !(is_same_creation && self.life.revision.max(other.life.revision) > 0)
            && properties(self) != properties(other)
    }

    /// The smaller rank stays. Between plain records this is the order of earlier releases.
    fn rank(&self) -> impl Ord {
        let life = Life {
            earlier_counts: 0,
            strong: self.life.strong.map(|strong| StrongUse {
                raised_term: 0,
                ..strong
            }),
            ..self.life
        };
        // Only a majority creates a strong bucket, so a rival from the other side has to yield.
        let creation = (!self.is_strong(), self.stamp, &self.name, self.kind, self.n);
        let rest = (self.siblings, self.sloppy, &self.extension, life);
        (
            Reverse((self.progress(), self.is_decided)),
            creation,
            Reverse((life.revision, &self.declared, &self.shape)),
            rest,
        )
    }

    fn progress(&self) -> (u32, bool) {
        mutant!(DroppedBucketReturns => return (0, false));
        (self.life.generation, self.life.is_dropped)
    }
}

/// Leaves out the last fields while they are empty, as 0.7.0 does: digests cover these bytes.
impl Serialize for BucketRecord {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let has_shape = self.shape != DeclaredShape::default();
        let has_indexes = has_shape || self.declared != DeclaredIndexes::default();
        let has_decision = has_indexes || self.is_decided;
        let has_life = has_decision || !self.is_plain();
        let has_extension = has_life || !self.extension.is_empty();
        let optional = [
            has_extension,
            has_life,
            has_decision,
            has_indexes,
            has_shape,
        ];
        let length = 7 + optional.map(usize::from).iter().sum::<usize>();
        let mut fields = serializer.serialize_tuple(length)?;
        fields.serialize_element(&self.id)?;
        fields.serialize_element(&self.name)?;
        fields.serialize_element(&self.kind)?;
        fields.serialize_element(&self.n)?;
        fields.serialize_element(&self.siblings)?;
        fields.serialize_element(&self.stamp)?;
        fields.serialize_element(&self.sloppy)?;
        if has_extension {
            fields.serialize_element(&self.extension)?;
        }
        if has_life {
            fields.serialize_element(&self.life)?;
        }
        if has_decision {
            fields.serialize_element(&self.is_decided)?;
        }
        if has_indexes {
            fields.serialize_element(&self.declared)?;
        }
        if has_shape {
            fields.serialize_element(&self.shape)?;
        }
        fields.end()
    }
}
