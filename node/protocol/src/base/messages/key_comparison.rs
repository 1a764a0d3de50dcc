//! The message with which the coordinator of a read of many keys checks its own rows at a peer.

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{RowsRead, Selection, name_in};
use crdt::Clock;
use ring::{BucketId, VnodeId};
use wire::Durability;

/// Asks whether the receiver has the keys as the sender has read them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompareKeys {
    pub bucket: Option<BucketId>,
    /// How durable the receiver's state must be to count.
    pub durable: Option<Durability>,
    /// The rows of a key include those of its lifetimes.
    pub with_windows: bool,
    pub groups: Vec<KeyGroup>,
}

/// Keys of one vnode that the sender has read at one clock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyGroup {
    /// Identifies the group in the reply.
    pub number: usize,
    pub vnode: VnodeId,
    /// The `hash_of_clock` of that clock. `None` asks for the rows in any case.
    pub clock: Option<u64>,
    /// The name of an archive that the sender has, and that the answer may leave out.
    pub archive: Option<u64>,
    /// The rows to read if the receiver has another clock.
    pub selections: Vec<Selection>,
}

/// The answer for one [`KeyGroup`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum GroupReply {
    /// The receiver has the same clock, and so the same rows.
    SameClock,
    /// The rows of each selection without their values. `None` for rows that were not read.
    Rows(Vec<Option<RowsRead>>),
    /// The vnode does not count towards r.
    CatchingUp,
}

/// Returns a hash of a whole clock. An archive counts by its name, so the cost does not grow with
/// it. Equal clocks differ in their hash while their owners use different archives.
pub(crate) fn hash_of_clock(clock: &Clock) -> u64 {
    match name_in(clock.dots()) {
        Some(name) => xxh3_64_with_seed(&Clock::of(clock.dots().without_archive()).encode(), name),
        None => xxh3_64_with_seed(&clock.encode(), 0),
    }
}
