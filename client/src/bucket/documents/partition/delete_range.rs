//! Deletes a range of the documents of one partition key.

use std::ops::RangeBounds;

use super::Within;
use crate::bucket::range_delete::RangeDelete;

impl<T> Within<T> {
    /// Deletes the documents whose sort keys are in this range. A document that changes meanwhile
    /// stays whole: see [`RangeDelete`].
    ///
    /// ```no_run
    /// # #[derive(Default, serde::Serialize, serde::Deserialize)]
    /// # struct Message { author: String }
    /// # async fn run(messages: starling::Documents<Message>) -> Result<(), starling::Error> {
    /// let report = messages.within("acme/general").delete_range(.."2026-01").await?;
    /// println!("{} deleted, {} kept", report.deleted, report.kept);
    /// # Ok(())
    /// # }
    /// ```
    pub fn delete_range<B: AsRef<[u8]>>(&self, range: impl RangeBounds<B>) -> RangeDelete {
        self.delete_all().range(range)
    }

    /// Deletes all documents of the partition key, like [`delete_range`](Self::delete_range).
    pub fn delete_all(&self) -> RangeDelete {
        self.documents.bucket.delete_within(&self.partition_key)
    }
}
