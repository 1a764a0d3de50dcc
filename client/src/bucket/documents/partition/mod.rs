//! The handle for the documents of one partition key.

mod batch;
mod delete_range;
pub(crate) mod live;

use std::fmt;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_bytes::ByteBuf;

use super::{Document, Documents, Find};
use crate::operations::{Entry, Scan};
use wire::Key;

pub use batch::DocumentBatch;

/// The documents that share a partition key, such as the messages of a channel. The same nodes own
/// all of them, so more nodes serve more requests. [`Documents::within`] returns the handle.
///
/// ```no_run
/// # #[derive(Default, serde::Serialize, serde::Deserialize)]
/// # struct Message { author: String }
/// # async fn run(messages: starling::Documents<Message>) -> Result<(), starling::Error> {
/// let channel = messages.within("acme/general");
/// channel.batch().create("0001", Message { author: "ada".into() }).await?;
/// let latest = channel.scan().reverse().page_size(50).next_page().await?;
/// let mut by_ada = channel.find("author").eq("ada").descending().page_size(20);
/// let newest = by_ada.next_page().await?;
/// # Ok(())
/// # }
/// ```
pub struct Within<T> {
    documents: Documents<T>,
    partition_key: ByteBuf,
}

impl<T: Serialize + DeserializeOwned + 'static> Within<T> {
    pub(super) fn new(documents: Documents<T>, partition_key: &[u8]) -> Self {
        Self {
            documents,
            partition_key: ByteBuf::from(partition_key),
        }
    }

    /// Reads the documents in order of their sort keys: one by one, in
    /// [pages](Scan::next_page), or only their [count](Scan::count).
    pub fn scan(&self) -> Scan<Entry<Document<T>>> {
        self.documents.scan(&self.partition_key)
    }

    /// Begins a write of several documents, which applies entirely or not at all.
    pub fn batch(&self) -> DocumentBatch<T> {
        let key = Key::new(&self.partition_key, "");
        DocumentBatch::new(self.documents.raw().target(key))
    }

    /// Works like [`Documents::find`], but asks only the owners of the partition key. Documents
    /// with equal values come in the order of their sort keys.
    ///
    /// Any index serves [`eq`](Find::eq), which a compound index needs for each member. Other
    /// conditions need an index [within partition keys](crate::NewIndex::within_partition_key).
    pub fn find(&self, field: &str) -> Find<Document<T>> {
        self.documents.find(field).within(&self.partition_key)
    }
}

impl<T> Clone for Within<T> {
    fn clone(&self) -> Self {
        Self {
            documents: self.documents.clone(),
            partition_key: self.partition_key.clone(),
        }
    }
}

impl<T> fmt::Debug for Within<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Within")
            .field(&self.documents)
            .field(&String::from_utf8_lossy(&self.partition_key))
            .finish()
    }
}
