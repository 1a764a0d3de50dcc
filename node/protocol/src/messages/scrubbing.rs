//! Requests for digests of rows, with which replicas compare their contents.

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use ring::VnodeId;

/// Asks for digests of some ranges.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Examine {
    /// The vnode.
    pub vnode: VnodeId,
    /// The beginning of each range, in order, and the end of the last one. At most [`MAX_BOUNDS`].
    pub bounds: Vec<ByteBuf>,
}

/// The digests, read atomically with the clock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Examined {
    /// A hash of the clock.
    pub clock: u64,
    /// The digest of each range. `None` for the first range that exceeds the cost of one answer,
    /// and for those after it.
    pub digests: Vec<Option<u64>>,
}

/// One more than the most ranges in one request.
pub const MAX_BOUNDS: usize = 17;
