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
/// The shortest time for which a watch can have changes kept, in milliseconds: a second.
pub const MIN_KEEP_MS: u64 = 1_000;
/// The longest such time: a week.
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
    /// How many owners must hold what the answer shows. `None` for the bucket's default.
    pub r: Option<u8>,
    /// For how long the cursor of the answer must stay usable, in milliseconds.
    pub keep_ms: u64,
    /// How long to wait if nothing has changed, in milliseconds.
    pub wait_ms: u32,
    /// How long the node may take beside that, in milliseconds.
    pub timeout_ms: u32,
}

/// The keys of a poll. They lie in one partition of the ring.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WatchScope {
    /// All keys in this partition of the ring.
    Partition(u32),
    /// One key.
    Key(Key),
    /// The keys from one on with the same partition key.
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
    /// The cluster has changed while the poll waited. Send it again.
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

/// What has become of a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum WatchEvent {
    /// It has this state.
    Changed {
        /// The key.
        key: Key,
        /// Its state.
        state: State,
        /// The context token for a write that is based on this state.
        context: ByteBuf,
        /// When all of it has expired, in milliseconds since the Unix epoch.
        expires_ms: Option<u64>,
    },
    /// It was deleted, or has expired.
    Removed(Key),
    /// It is large, and a part of it has changed.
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
    /// It is large, and much of it was removed. The parts that remain follow.
    Cleared(Key),
    /// It has changed, and cannot be read.
    Unreadable {
        /// The key.
        key: Key,
        /// Why not.
        message: String,
    },
    /// It is a strong key that may have changed. Only a read tells which value was chosen.
    Candidate(Key),
}
