//! Why a bucket was not created or changed.

use std::fmt;

use super::{BucketRecord, MAX_BUCKETS};
use wire::LimitError;

/// Why a bucket was not created or changed. Nothing was changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BucketError {
    /// The node does not belong to a cluster yet.
    NotInitialised,
    /// The name breaks the rules.
    Name(LimitError),
    /// The name is taken by a bucket with other properties.
    Conflict {
        /// The bucket that is there.
        known: Box<BucketRecord>,
    },
    /// No bucket has this name.
    Unknown {
        /// The name.
        name: String,
    },
    /// The bucket of this name was dropped.
    Dropped {
        /// The name.
        name: String,
    },
    /// A default does not suit the bucket.
    Unsuitable {
        /// Why, and what to do.
        reason: String,
    },
    /// The records of all buckets, dropped ones included, would leave too little room in the state.
    NoRoom,
    /// The bucket has properties that only a later version knows.
    Newer {
        /// Its name.
        name: String,
    },
    /// Another name has the same hash, or nearly.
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

impl fmt::Display for BucketError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotInitialised => f.write_str(
                "the node has not joined a cluster; no bucket was created: run `starling init`",
            ),
            Self::Name(error) => error.fmt(f),
            Self::Conflict { known } if known.is_strong() => write!(
                f,
                "bucket {} exists with kind strong and n = {}; nothing was done: choose another \
                 name",
                known.name, known.n
            ),
            Self::Conflict { known } => write!(
                f,
                "bucket {} exists with kind {}, n = {}, siblings = {} and sloppy = {}{}; nothing \
                 was done: `starling bucket set` changes its defaults; otherwise choose another \
                 name",
                known.name, known.kind, known.n, known.siblings, known.sloppy, known.life.defaults
            ),
            Self::Unknown { name } => write!(
                f,
                "there is no bucket {name}; nothing was done: create it with `starling bucket \
                 create`; a new bucket reaches all nodes within seconds"
            ),
            Self::Dropped { name } => write!(
                f,
                "there is no bucket {name} any more; nothing was done: `starling bucket create` \
                 makes an empty one with this name"
            ),
            Self::Unsuitable { reason } => f.write_str(reason),
            Self::NoRoom => f.write_str(
                "the cluster has no room for another bucket name, because it remembers the names \
                 of dropped buckets; nothing was created: use the name of a dropped bucket again",
            ),
            Self::Newer { name } => write!(
                f,
                "bucket {name} has properties that this node does not know, because a later \
                 version made it; nothing was done: ask another node, and upgrade this node"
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
