//! The polls of watches, and the messages by which owners copy a journal.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::keys::{ALL_BUCKETS, Bounds, KeyPrefix, RESERVED_BUCKET, RowKey, bucket_of};
use crate::base::messages::encoded;
use common::time::Time;
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::{Dot, Row};
use ring::{BucketId, VnodeId};

/// A client asks for the keys that have changed since its position.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Poll {
    /// The vnode.
    pub vnode: VnodeId,
    /// The rows that are watched.
    pub scope: PollScope,
    /// How their keys are read.
    pub shape: Shape,
    /// Where to begin.
    pub start: Start,
    /// Events that the vnode must have before it answers.
    pub covers: DotSet,
    /// How many owners must hold what the answer shows.
    pub r: u8,
    /// Whether an owner that may lack acknowledged writes must refuse. A backup uses `covers`.
    pub needs_current_owner: bool,
    /// For how long the journal must keep the changes that follow, in milliseconds.
    pub keep_ms: u64,
    /// Until when to wait if nothing has changed. `None` answers at once.
    pub wait_until: Option<Time>,
    /// How long the other owners may take to confirm an answer.
    pub patience: Duration,
}

/// The rows of one bucket in a range.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct PollScope {
    /// The bucket, or [`ALL_BUCKETS`].
    pub bucket: BucketId,
    /// The range.
    pub rows: Bounds,
}

/// How the keys of a bucket are read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    /// Each is one row with this leaf.
    Row(Leaf),
    /// The rows of each make one value together.
    Sum,
    /// Each is a collection, which is sent in parts if it is large.
    Collection,
    /// They are strong keys, whose rows do not tell which value was chosen.
    Strong,
    /// They are of any kind, and each part is sent by itself. Strong keys are only named.
    Parts,
}

/// Where a poll begins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Start {
    /// With all keys that exist.
    Snapshot,
    /// With the next change.
    Now,
    /// Where an earlier one ended.
    At(Position),
}

/// How far a watcher is. Every owner can continue from it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Position {
    /// The clock of the owner that answered last. The watcher's copy may reflect all of it, so an
    /// owner that lacks some of it would take the watcher back in time.
    pub shown: DotSet,
    /// The events among these whose keys were not sent yet.
    pub unseen: DotSet,
    /// The rows that a snapshot has yet to send. They come before any change.
    pub scan: Option<Bounds>,
}

/// The answer to a poll.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PollAnswer {
    /// What has changed.
    Page(Box<ChangePage>),
    /// The cluster has changed, so the request has to be checked again.
    Interrupted,
    /// The vnode lacks events that were shown, or is still copying its journal.
    Behind,
    /// The vnode does not know the keys of some events.
    Gap,
    /// The vnode catches up, and its rows may not match its clock.
    CatchingUp,
    /// The vnode may lack acknowledged writes, or cannot record the next ones.
    Lagging,
    /// Too few owners have confirmed the page in time.
    Unconfirmed {
        /// The number of owners that hold it.
        holding: usize,
        /// The number that must.
        required: usize,
    },
}

/// The present rows of some keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangePage {
    /// The keys.
    pub updates: Vec<KeyUpdate>,
    /// Where the watcher is afterwards.
    pub position: Position,
    /// The keys were found by a scan, so the watcher has none of them that is empty.
    pub is_scanned: bool,
    /// When the rows were read, in milliseconds since the Unix epoch.
    pub read_ms: u64,
    /// About how many bytes the rows take.
    pub bytes: usize,
    /// For [`Shape::Parts`]: the greatest term of strong keys.
    pub term: u32,
    /// For [`Shape::Parts`]: what retries have added twice to counters, by the heads of their rows.
    pub counted_twice: BTreeMap<Vec<u8>, i64>,
}

/// What a page says of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyUpdate {
    /// All its rows; none of a strong key.
    Whole(KeyPrefix, BTreeMap<RowKey, Row>),
    /// The rows of the element, item or field to which this row belongs.
    Part(RowKey, BTreeMap<RowKey, Row>),
    /// A clear has removed many of its parts. The next pages scan the others.
    Cleared(KeyPrefix),
    /// Its rows do not fit into a message.
    TooLarge(KeyPrefix),
}

impl PollScope {
    /// Returns whether a row is watched.
    pub(crate) fn contains(&self, row: &RowKey) -> bool {
        let (from, to) = &self.rows;
        self.has_bucket_of(row.as_bytes()) && (&from[..]..&to[..]).contains(&row.as_bytes())
    }

    /// Returns whether the bucket of a row is watched.
    pub(crate) fn has_bucket_of(&self, row: &[u8]) -> bool {
        bucket_of(row).is_some_and(|bucket| {
            bucket == self.bucket || (self.bucket == ALL_BUCKETS && bucket != RESERVED_BUCKET)
        })
    }
}

impl Poll {
    /// Returns whether it reads a page of a snapshot.
    #[must_use]
    pub fn scans(&self) -> bool {
        match &self.start {
            Start::Snapshot => true,
            Start::Now => false,
            Start::At(position) => position.scan.is_some(),
        }
    }
}

impl Position {
    /// Returns the position of a watcher that has all that these events did.
    pub(crate) fn after(events: &DotSet) -> Self {
        Self {
            shown: events.clone(),
            ..Self::default()
        }
    }

    /// Returns whether the watcher has all that was shown.
    #[must_use]
    pub fn is_caught_up(&self) -> bool {
        self.unseen.is_empty() && self.scan.is_none()
    }
}

/// Asks another owner for the entries of its journal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyJournal {
    /// The vnode.
    pub vnode: VnodeId,
    /// The bucket of the journal.
    pub bucket: BucketId,
    /// The events that the sender's journal does not know.
    #[serde(with = "encoded")]
    pub want: DotSet,
}

/// The rows that some events have changed in a bucket.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangedRows {
    /// The events. Those without an entry have changed other buckets.
    #[serde(with = "encoded")]
    pub events: DotSet,
    /// The entries, in the order of their dots.
    pub entries: Vec<ChangedRow>,
}

/// The row that an event has changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangedRow {
    /// The event.
    #[serde(with = "encoded")]
    pub dot: Dot,
    /// The row.
    #[serde(with = "encoded")]
    pub row: RowKey,
}
