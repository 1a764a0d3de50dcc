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
use wire::Durability;

/// A watcher's request for the keys that have changed since its position.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Poll {
    pub vnode: VnodeId,
    /// The rows that are watched.
    pub scope: PollScope,
    /// How the watched keys are read.
    pub shape: Shape,
    /// Where to begin.
    pub start: Start,
    /// Events that the vnode must have before answering.
    pub covers: DotSet,
    /// How many owners must hold the returned data.
    pub r: u8,
    /// How durably they must hold it.
    pub durability: Durability,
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
    pub rows: Bounds,
}

/// How the keys of a bucket are read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    /// Each key is a single row with this leaf.
    Row(Leaf),
    /// Each key's rows combine into a single value.
    Sum,
    /// Each key is a collection. Large collections are sent in parts.
    Collection,
    /// Strong keys, whose rows do not reveal which value was chosen.
    Strong,
    /// Keys of any kind, with each part sent separately. Strong keys are sent by name only.
    Parts,
}

/// Where a poll begins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Start {
    /// With all keys that exist.
    Snapshot,
    /// With the next change.
    Now,
    /// Where an earlier poll ended.
    At(Position),
}

/// A watcher's progress, from which any owner can resume.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Position {
    /// The clock of the owner that answered last. The watcher's copy may reflect all these events,
    /// so an owner that lacks any would take the watcher back in time.
    pub shown: DotSet,
    /// The events in `shown` whose keys have not been sent yet.
    pub unseen: DotSet,
    /// The rows that a snapshot must still send before any changes.
    pub scan: Option<Bounds>,
}

/// The answer to a poll.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PollAnswer {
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
        /// The number of owners that hold the page's events.
        holding: usize,
        /// The number of owners needed.
        required: usize,
    },
}

/// The present rows of some keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChangePage {
    pub updates: Vec<KeyUpdate>,
    /// Where the watcher is afterwards.
    pub position: Position,
    /// The keys come from a scan, so the watcher has no copy of any key that turns out to be empty.
    pub is_scanned: bool,
    /// When the rows were read, in milliseconds since the Unix epoch.
    pub read_ms: u64,
    /// About how many bytes the rows take.
    pub bytes: usize,
    /// For [`Shape::Parts`]: the greatest term of strong keys.
    pub term: u32,
    /// For [`Shape::Parts`]: the amounts that retries added twice to counters, by [`RowKey::head`].
    pub counted_twice: BTreeMap<Vec<u8>, i64>,
}

/// A page's update for a single key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeyUpdate {
    /// All rows of the key. Empty for a strong key.
    Whole(KeyPrefix, BTreeMap<RowKey, Row>),
    /// The rows of the element, item or field to which this row belongs.
    Part(RowKey, BTreeMap<RowKey, Row>),
    /// A clear removed many parts of the key. The next pages scan the remaining parts.
    Cleared(KeyPrefix),
    /// The key's rows do not fit in a message.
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
    /// Returns true if the poll reads a page of a snapshot.
    pub fn scans(&self) -> bool {
        match &self.start {
            Start::Snapshot => true,
            Start::Now => false,
            Start::At(position) => position.scan.is_some(),
        }
    }
}

impl Position {
    /// Returns the position of a watcher that has received the effects of all `events`.
    pub(crate) fn after(events: &DotSet) -> Self {
        Self {
            shown: events.clone(),
            ..Self::default()
        }
    }

    /// Returns true if no changes or snapshot rows remain to be sent.
    pub fn is_caught_up(&self) -> bool {
        self.unseen.is_empty() && self.scan.is_none()
    }
}

/// Asks another owner for the entries of its journal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyJournal {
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
    /// The events covered. An event without an entry changed another bucket.
    #[serde(with = "encoded")]
    pub events: DotSet,
    /// The entries, in the order of their dots.
    pub entries: Vec<ChangedRow>,
}

/// The row that an event has changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangedRow {
    #[serde(with = "encoded")]
    pub dot: Dot,
    #[serde(with = "encoded")]
    pub row: RowKey,
}
