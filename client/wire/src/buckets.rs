//! Requests that show, change, empty and drop a bucket.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::duration::format_duration;
use super::field_path::FieldPath;
use super::find::Index;
use super::index_definition::IndexDefinition;
use super::requests::{Durability, OperationId};
use super::responses::Bucket;
use super::siblings::Siblings;

/// A default setting of a bucket, for requests that do not override the setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum BucketSetting {
    /// How many replicas must answer a read. `None` for a majority.
    R(Option<u8>),
    /// How many replicas must have a write. `None` for a majority.
    W(Option<u8>),
    /// How durable a write must be at each acknowledging replica.
    Durability(Durability),
    /// The time to live of future writes. `None` for no expiry.
    Ttl(Option<Duration>),
    /// Whether stand-ins may replace owners that are down.
    Sloppy(bool),
    /// The policy for concurrently written values.
    Siblings(Siblings),
    /// The approximate size in bytes, at each replica and before compression, above which writes
    /// that add data fail. `None` for no limit.
    MaxSize(Option<u64>),
}

/// A change of a bucket that exists.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BucketChange {
    /// Changes these defaults, and keeps the others.
    Set(Vec<BucketSetting>),
    /// Deletes all keys. A retry has the same id, and deletes nothing.
    Empty(OperationId),
    /// Deletes all keys and the bucket. A retry has the same id, and deletes nothing.
    Drop(OperationId),
    /// Makes future versions and fencing tokens of a strong bucket greater than any issued in the
    /// given term, and than any that a cluster can have reached by now.
    RaiseTerm(u32),
    /// Like `Empty`, although owners that do not answer may go on serving the keys.
    EmptyAcceptingMissingOwners(OperationId),
    /// Like `Drop`, although owners that do not answer may go on serving the keys.
    DropAcceptingMissingOwners(OperationId),
    /// Like `DefineIndex`, for a plain index. Clients of 0.7.0 send this.
    CreateIndex(Index),
    /// Removes the index of this name, if there is one.
    DropIndex(FieldPath),
    /// Declares an index, or confirms an equal index.
    DefineIndex(IndexDefinition),
    /// Like `DefineIndex`, and records for a new index that documents lack its field.
    DefineIndexLackingDefaults(IndexDefinition),
    /// Ends that record, because the documents store their defaults.
    ConfirmDefaults(IndexDefinition),
    /// Unites the bucket's [shape](super::Shape) with the one that has this JSON.
    UniteShape(String),
    /// Replaces or removes the bucket's shape.
    ReplaceShape(Option<String>),
}

impl BucketChange {
    /// Returns the operation id if the change empties or drops the bucket.
    #[must_use]
    pub fn deletion(&self) -> Option<OperationId> {
        match *self {
            Self::Empty(id)
            | Self::Drop(id)
            | Self::EmptyAcceptingMissingOwners(id)
            | Self::DropAcceptingMissingOwners(id) => Some(id),
            Self::Set(_)
            | Self::RaiseTerm(_)
            | Self::CreateIndex(_)
            | Self::DropIndex(_)
            | Self::DefineIndex(_)
            | Self::DefineIndexLackingDefaults(_)
            | Self::ConfirmDefaults(_)
            | Self::UniteShape(_)
            | Self::ReplaceShape(_) => None,
        }
    }

    /// Returns the index that the change declares.
    #[must_use]
    pub fn declared_index(&self) -> Option<IndexDefinition> {
        match self {
            Self::CreateIndex(index) => Some(index.into()),
            Self::DefineIndex(index) | Self::DefineIndexLackingDefaults(index) => {
                Some(index.clone())
            }
            _ => None,
        }
    }

    /// Returns whether the change deletes the bucket itself.
    #[must_use]
    pub fn is_drop(&self) -> bool {
        matches!(self, Self::Drop(_) | Self::DropAcceptingMissingOwners(_))
    }

    /// Returns whether the change must reach enough owners that no key is left with an unaware
    /// majority.
    #[must_use]
    pub fn needs_owners(&self) -> bool {
        matches!(self, Self::Empty(_) | Self::Drop(_))
    }
}

/// Everything that a node knows about a bucket without reading its keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketDetails {
    /// The bucket's kind, replica count and most defaults.
    pub properties: Bucket,
    /// The default time to live. `None` if writes do not expire.
    pub ttl: Option<Duration>,
    /// When the bucket was created or last emptied, in milliseconds since the Unix epoch.
    pub since_ms: u64,
    /// The bucket's [size limit](BucketSetting::MaxSize) in bytes.
    #[serde(default)]
    pub max_size: Option<u64>,
    /// The estimated bytes that count towards the limit. `None` until the node has an estimate.
    #[serde(default)]
    pub used_size: Option<u64>,
    /// The JSON of the bucket's [shape](super::Shape), if it has one.
    #[serde(default)]
    pub shape: Option<String>,
}

/// Counts the keys of a bucket at the start of one partition of the ring, at one replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SampleRequest {
    /// The bucket's name.
    pub bucket: String,
    /// The partition of the ring.
    pub ring_partition: u32,
    /// How long the node may take, in milliseconds.
    pub timeout_ms: u32,
}

/// The answer to a [`SampleRequest`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sample {
    /// The number of keys found.
    pub keys: u64,
    /// The size of these keys' rows, before compression.
    pub bytes: u64,
    /// The fraction of the partition that was read, in units of 2^-32. `None` for the whole
    /// partition.
    pub covered: Option<u32>,
}

/// Shows the setting as `name=value`.
impl fmt::Display for BucketSetting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::R(Some(r)) => write!(f, "r={r}"),
            Self::R(None) => f.write_str("r=majority"),
            Self::W(Some(w)) => write!(f, "w={w}"),
            Self::W(None) => f.write_str("w=majority"),
            Self::Durability(level) => write!(f, "durability={}", level.name()),
            Self::Ttl(Some(ttl)) => write!(f, "ttl={}", format_duration(*ttl)),
            Self::Ttl(None) => f.write_str("ttl=never"),
            Self::MaxSize(Some(bytes)) => write!(f, "max-size={}", exact_size(*bytes)),
            Self::MaxSize(None) => f.write_str("max-size=none"),
            Self::Sloppy(sloppy) => write!(f, "sloppy={sloppy}"),
            Self::Siblings(siblings) => write!(f, "siblings={siblings}"),
        }
    }
}

/// Formats a size in the largest unit that needs no rounding.
fn exact_size(bytes: u64) -> String {
    let mut units = UNITS.iter().filter(|(size, _)| bytes.is_multiple_of(*size));
    let shown = units.find_map(|(size, unit)| Some(format!("{}{unit}", bytes.checked_div(*size)?)));
    shown.unwrap_or_else(|| format!("{bytes}B"))
}

const UNITS: [(u64, &str); 8] = [
    (1 << 40, "TiB"),
    (1_000_000_000_000, "TB"),
    (1 << 30, "GiB"),
    (1_000_000_000, "GB"),
    (1 << 20, "MiB"),
    (1_000_000, "MB"),
    (1 << 10, "KiB"),
    (1_000, "kB"),
];
