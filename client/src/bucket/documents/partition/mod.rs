//! The handle for the documents of one partition key.

mod delete_range;
pub(crate) mod live;

use std::fmt;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_bytes::ByteBuf;

use super::{Document, Documents, Find};

/// The documents that share a partition key, such as the messages of a channel. The same nodes own
/// all of them, so more nodes serve more requests. [`Documents::within`] returns the handle.
///
/// ```no_run
/// # #[derive(Default, serde::Serialize, serde::Deserialize)]
/// # struct Message { author: String }
/// # async fn run(messages: starling::Documents<Message>) -> Result<(), starling::Error> {
/// let channel = messages.within("acme/general");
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
