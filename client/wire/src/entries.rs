//! Pages of a bucket's keys with their contents, which save a request for each key.
//!
//! A page shows each key as a read with the same r would. Pages and [listings](KeysRequest) accept
//! each other's cursors.

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::{Content, Filter, Key, KeysRequest, Kind, ReadResponse};

/// Lists keys in one partition of the ring, with their contents. Not for strong buckets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntriesRequest {
    /// The bucket, the position and the quorum.
    pub keys: KeysRequest,
    /// The kind that the client expects.
    pub kind: Kind,
    /// How to show each key.
    pub form: EntryForm,
    /// The most keys of the page, 1 to [`MAX_PAGE`](crate::MAX_PAGE). A shorter or empty page does
    /// not imply the end.
    pub limit: u32,
    /// A page of [states](EntryForm::State) leaves out the maps that fail one of these.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub filters: Vec<Filter>,
}

/// How a page shows its keys.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum EntryForm {
    /// As a [read of the contents](crate::ContentsRequest) does.
    Contents,
    /// As a read of the whole key does.
    State,
    /// Like `State`, but without a context, and all values and registers are empty.
    Outline,
}

/// A page of keys with their contents, in the order of a listing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EntriesResponse {
    /// The keys that are not empty.
    pub entries: Vec<ListedKey>,
    /// The cursor of the next page. `None` at the end of the partition.
    pub next: Option<ByteBuf>,
}

/// A key in a page.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedKey {
    /// The key.
    pub key: Key,
    /// The key's contents, in the form that was requested.
    pub held: Held,
}

/// The contents of a listed key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Held {
    /// The page cannot show the key, most likely because of its size. Read the key alone; it may
    /// turn out to be empty.
    Unread,
    /// All pieces of the key.
    Contents(Vec<Content>),
    /// The state or the outline of the key.
    State(ReadResponse),
}
