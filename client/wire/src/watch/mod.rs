//! Watches: a client polls the owners of a partition for the keys that have changed since its
//! cursor.

mod follower;
mod parts;
mod reset;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::{Key, State};

pub use follower::{FollowerStep, PollFailure, WatchFollower};
pub use parts::KeyPart;
pub use reset::ResetRule;

/// The longest that a poll waits for a change, in milliseconds.
pub const MAX_WAIT_MS: u32 = 30_000;
/// The shortest retention of changes that a watch may request, in milliseconds: a second.
pub const MIN_KEEP_MS: u64 = 1_000;
/// The longest retention of changes that a watch may request, in milliseconds: a week.
pub const MAX_KEEP_MS: u64 = 7 * 24 * 3_600 * 1_000;

/// One poll of a watch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchRequest {
    /// The bucket's name.
    pub bucket: String,
    /// The keys.
    pub scope: WatchScope,
    /// Where to begin.
    pub start: WatchStart,
    /// How many owners must hold the returned state. `None` for the bucket's default.
    pub r: Option<u8>,
    /// For how long the cursor of the answer must stay usable, in milliseconds.
    pub keep_ms: u64,
    /// How long to wait if nothing has changed, in milliseconds.
    pub wait_ms: u32,
    /// How long the node may take in addition to `wait_ms`, in milliseconds.
    pub timeout_ms: u32,
}

/// The keys that a poll covers, all within one ring partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WatchScope {
    /// All keys in this partition of the ring.
    Partition(u32),
    /// One key.
    Key(Key),
    /// A range of sort keys under one partition key.
    Range {
        /// The first key.
        from: Key,
        /// The first sort key to exclude. `None` for the end.
        to: Option<ByteBuf>,
    },
}

/// Where a poll begins.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WatchStart {
    /// With all keys that exist.
    Snapshot,
    /// With the next change.
    Now,
    /// After the page that had this cursor.
    Cursor(ByteBuf),
}

/// The answer to a poll.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WatchResponse {
    /// The next events.
    Page(WatchPage),
    /// The cluster changed during the wait. Repeat the poll.
    Interrupted,
    /// This owner cannot continue the cursor yet.
    Behind,
    /// This owner does not know all keys that have changed since the cursor.
    Gap,
    /// The cursor is from before the bucket was emptied or created again.
    Emptied,
}

/// Some events, and the cursor after them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchPage {
    /// The events, in order.
    pub events: Vec<WatchEvent>,
    /// The opaque cursor.
    pub cursor: ByteBuf,
    /// Whether the owner has nothing more to send.
    pub is_caught_up: bool,
}

/// A change to a watched key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WatchEvent {
    /// The key has a new state.
    Changed {
        /// The key.
        key: Key,
        /// The key's state.
        state: State,
        /// The context token for a write that is based on this state.
        context: ByteBuf,
        /// When the last of the key's contents expires, in milliseconds since the Unix epoch.
        expires_ms: Option<u64>,
    },
    /// The key was deleted or has expired.
    Removed(Key),
    /// A part of a large key has changed.
    Part {
        /// The key.
        key: Key,
        /// The part.
        part: KeyPart,
        /// The state of the part. `None` if it was removed.
        state: Option<State>,
        /// Whether the part is a register that shows a [default](crate::Mutation::PutDefault).
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_default: bool,
    },
    /// Much of a large key was removed. The surviving parts follow as separate events.
    Cleared(Key),
    /// The key has changed, but cannot be read.
    Unreadable {
        /// The key.
        key: Key,
        /// The reason for the failure.
        message: String,
    },
    /// A strong key may have changed. A strong read is needed to learn the chosen value.
    Candidate(Key),
}
