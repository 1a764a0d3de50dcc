//! Handles the batches of several partitions at once.

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};

use super::{Changes, Watch};
use crate::error::Error;

impl<T> Watch<T> {
    /// Calls `handle` for each batch, for up to `concurrency` batches at once. The batches of one
    /// partition still come one after the other. A batch counts as done, and its
    /// [checkpoint](Self::checkpoints) is written, only after its handler has returned `Ok`.
    ///
    /// ```no_run
    /// # async fn work(event: &starling::Event) -> Result<(), starling::Error> { Ok(()) }
    /// # async fn run(client: starling::Client) -> Result<(), starling::Error> {
    /// let jobs = client.bucket("jobs").watch().checkpoints(&client.bucket("cursors"), "worker");
    /// jobs.for_each_concurrent(16, async |changes| {
    ///     for event in changes.events() {
    ///         work(event).await?;
    ///     }
    ///     Ok(())
    /// })
    /// .await
    /// # }
    /// ```
    ///
    /// This runs until an error, or until the future is dropped. The next watch then repeats the
    /// batches that were not done. A concurrency of 0 counts as 1.
    ///
    /// # Errors
    /// The first error of a handler, or of [`try_next`](Self::try_next). The handlers that run at
    /// that time are awaited first.
    pub async fn for_each_concurrent<E: From<Error>, F: Future<Output = Result<(), E>>>(
        mut self,
        concurrency: usize,
        mut handle: impl FnMut(Changes<T>) -> F,
    ) -> Result<(), E> {
        let mut handlers = FuturesUnordered::new();
        let (mut result, mut takes_more) = (Ok(()), true);
        loop {
            let has_room = takes_more && handlers.len() < concurrency.max(1);
            let outcome = tokio::select! {
                Some((outcome, receipt)) = handlers.next() => {
                    let outcome: Result<(), E> = outcome;
                    if let (Ok(()), Some(running)) = (&outcome, &self.running) {
                        running.acknowledge_batch(receipt);
                    }
                    outcome
                }
                next = self.try_next(), if has_room => next.map_err(E::from).map(|next| {
                    // Without its receipt, the next call does not acknowledge this batch.
                    let receipt = self.running.as_mut().and_then(|it| it.receipt.take());
                    takes_more = next.is_some();
                    handlers.extend(next.map(|next| handle(next).map(|done| (done, receipt))));
                }),
                else => break,
            };
            takes_more &= outcome.is_ok();
            result = result.and(outcome);
        }
        let finished = self.finish().await.map_err(E::from);
        result.and(finished)
    }
}
