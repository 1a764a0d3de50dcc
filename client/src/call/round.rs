//! Makes the attempts of one round: the first, perhaps hedges, and perhaps a confirmation.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use tokio::sync::watch;

use super::ClientCore;
use super::progress::{AttemptError, CallProgress};
use crate::admission::CallPermit;
use crate::clock;
use ring::NodeId;
use wire::call::{Answered, Attempt, Call, Decision};
use wire::{Request, Response};

type AttemptResult = Result<Response, AttemptError>;

/// An attempt that can outlive its call.
struct DetachedAttempt {
    node: NodeId,
    begun: Duration,
    result: Pin<Box<dyn Future<Output = AttemptResult> + Send>>,
}

impl ClientCore {
    /// Returns the answer and its node, or the last failure and what to do next.
    pub(super) async fn run_round(
        self: &Arc<Self>,
        first: Attempt,
        nodes: &[NodeId],
        request: &mut Request,
        mut permit: Option<CallPermit>,
        progress: &mut CallProgress,
    ) -> Result<(NodeId, Response), (AttemptError, Decision)> {
        let CallProgress { call, log } = progress;
        let mut detached = Vec::new();
        // An attempt that no hedge can overtake needs no copy of the request.
        let mut alone = Some(first);
        if call.poll_timeout().is_some() {
            detached.extend(
                alone
                    .take()
                    .map(|it| self.detach(it, request, permit.take())),
            );
        }
        loop {
            let (node, result) = match alone.take() {
                Some(Attempt { node, timing }) => (
                    node,
                    self.attempt(node, request, timing, permit.take()).await,
                ),
                None => self.next_result(call, &mut detached, nodes, request).await,
            };
            let now = self.clock.now();
            match result {
                Ok(response) => {
                    self.abandon(&mut detached);
                    match call.handle_answer(now, node, response) {
                        Answered::Done(response) => return Ok((node, response)),
                        Answered::Confirm(attempt) => alone = Some(attempt),
                    }
                }
                Err(mut error) => {
                    let (report, fraction) = (&mut error.report, clock::random_fraction());
                    // Each region has its own winner, and another may have an attempt.
                    report.is_final &= !self.place.fails_over;
                    let decision = call.handle_failure(
                        now,
                        report,
                        nodes.len(),
                        &self.ranking().liveness,
                        &mut self.budget(),
                        fraction,
                    );
                    log.add(&error);
                    tracing::debug!(%node, ?decision, reason = error.message, "an attempt failed");
                    if let Some(decision) = decision {
                        self.abandon(&mut detached);
                        return Err((error, decision));
                    }
                }
            }
        }
    }

    /// Waits until a detached attempt ends. Meanwhile it starts the hedges that the call asks for.
    async fn next_result(
        self: &Arc<Self>,
        call: &mut Call<Response>,
        detached: &mut Vec<DetachedAttempt>,
        nodes: &[NodeId],
        request: &Request,
    ) -> (NodeId, AttemptResult) {
        // Most calls end before their first timeout, and need no news.
        let mut news = None;
        while let Some(due) = call.poll_timeout() {
            let has_news = async {
                match &mut news {
                    Some(news) => watch::Receiver::changed(news).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                ended = first_to_end(detached) => return ended,
                () = self.clock.sleep_until(due) => {}
                _ = has_news => {}
            }
            news.get_or_insert_with(|| self.news.subscribe());
            let now = self.clock.now();
            let hedge =
                self.drive(|ranking| call.handle_timeout(now, nodes, ranking, &mut self.budget()));
            if let Some(hedge) = hedge {
                tracing::debug!(second_node = %hedge.node, "hedged");
                detached.push(self.detach(hedge, request, None));
            }
        }
        first_to_end(detached).await
    }

    fn detach(
        self: &Arc<Self>,
        Attempt { node, timing }: Attempt,
        request: &Request,
        permit: Option<CallPermit>,
    ) -> DetachedAttempt {
        let client = Arc::clone(self);
        let mut request = request.clone();
        let result = async move { client.attempt(node, &mut request, timing, permit).await };
        DetachedAttempt {
            node,
            begun: self.clock.now(),
            result: Box::pin(result),
        }
    }

    /// Lets attempts that are no longer needed go on, so that their latency is recorded. One whose
    /// node is silent ends, and returns its permit to the calls in that node's queue.
    fn abandon(self: &Arc<Self>, attempts: &mut Vec<DetachedAttempt>) {
        for attempt in attempts.drain(..) {
            if self.ranking().liveness.is_silent(attempt.node) {
                continue;
            }
            let client = Arc::clone(self);
            self.runtime.spawn(async move {
                tokio::select! {
                    biased;
                    _ = attempt.result => {}
                    () = client.until_silent(attempt.node, attempt.begun) => {}
                }
            });
        }
    }
}

/// Removes the first attempt that ends, and returns its result.
async fn first_to_end(attempts: &mut Vec<DetachedAttempt>) -> (NodeId, AttemptResult) {
    poll_fn(|context| {
        for (index, attempt) in attempts.iter_mut().enumerate() {
            if let Poll::Ready(result) = attempt.result.as_mut().poll(context) {
                return Poll::Ready((attempts.swap_remove(index).node, result));
            }
        }
        Poll::Pending
    })
    .await
}
