//! Scans and reads of many keys as streams for the `futures` crates.

use futures_util::stream::{self, BoxStream};

use super::multi_get::{MultiGet, MultiGetItem};
use super::scan::Scan;
use crate::error::Error;

impl<T: Send + Sync + 'static> Scan<T> {
    /// Returns the remaining entries as a [`Stream`](futures_util::Stream), which ends after an
    /// error without a [key](Error::key). Use [`try_next`](Scan::try_next) to continue after one.
    ///
    /// ```no_run
    /// use futures_util::TryStreamExt;
    ///
    /// # async fn run(orders: starling::Bucket) -> Result<(), starling::Error> {
    /// let november = orders.scan("customer-7").prefix("2026-11-").stream();
    /// let disputed = november.try_filter(|order| {
    ///     let is_disputed = order.read.siblings().len() > 1;
    ///     async move { is_disputed }
    /// });
    /// let disputed: Vec<_> = disputed.try_collect().await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn stream(self) -> BoxStream<'static, Result<T, Error>> {
        Box::pin(stream::unfold(Some(self), async |scan| {
            let mut scan = scan?;
            let next = scan.try_next().await.transpose()?;
            let has_ended = next.as_ref().is_err_and(|error| error.key().is_none());
            Some((next, (!has_ended).then_some(scan)))
        }))
    }
}

impl<T: Send + 'static> MultiGet<T> {
    /// Returns the results as a [`Stream`](futures_util::Stream), in the order in which they
    /// arrive. The stream continues after a key that could not be read.
    pub fn stream(self) -> BoxStream<'static, MultiGetItem<T>> {
        Box::pin(stream::unfold(self, async |mut reads| {
            reads.next().await.map(|read| (read, reads))
        }))
    }
}
