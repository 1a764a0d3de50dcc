//! The full contents of a key, as changes that create the same contents in another cluster.
//!
//! A read is not always enough to copy a key: an estimate is not a sketch, and an element does not
//! show its expiry. So the answer is a list of changes that can be applied to an empty key.
//!
//! If the key expires as a whole, each page begins with the change that says when.

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::{Edit, Key, Kind, Scope};

/// Reads the full contents of a key of any kind, in pages.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContentsRequest {
    /// The bucket's name.
    pub bucket: String,
    /// The kind that the client expects.
    pub kind: Kind,
    /// The key.
    pub key: Key,
    /// The cursor of the previous page. `None` for the first page.
    pub cursor: Option<ByteBuf>,
    /// How many replicas must answer. `None` for the bucket's default.
    pub r: Option<u8>,
    /// How long the node may take, in milliseconds.
    pub timeout_ms: u32,
    /// The regions in which the quorum is needed.
    #[serde(default, skip_serializing_if = "Scope::is_local")]
    pub scope: Scope,
}

/// A page of a key's contents.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContentsResponse {
    /// The pieces, in order. An empty page does not imply the end.
    pub contents: Vec<Content>,
    /// The cursor of the next page. `None` at the end.
    pub next: Option<ByteBuf>,
    /// How many replicas the answer was joined from.
    pub answered: u8,
}

/// A piece of a key's contents.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Content {
    /// The change that creates this piece. Each sibling is a put. Items of a list have no
    /// neighbours; the writer appends them.
    pub edit: Edit,
    /// The expiry in milliseconds since the Unix epoch. `None` if the piece does not expire.
    pub expires_ms: Option<u64>,
}
