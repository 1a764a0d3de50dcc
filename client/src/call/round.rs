//! Makes the attempts of one round: the first, perhaps a hedge, and perhaps a confirmation.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;

use super::ClientCore;
use super::progress::{AttemptError, CallProgress};
use crate::admission::CallPermit;
use crate::clock;
use ring::NodeId;
use wire::call::{Answered, Attempt, Call, Decision};
use wire::{Request, Response};

type AttemptResult = Result<Response, AttemptError>;

/// An attempt that can outlive its call.
type DetachedAttempt = Pin<Box<dyn Future<Output = (NodeId, AttemptResult)> + Send>>;

impl ClientCore {
    /// Returns the answer and its node, or the last failure and what to do next. An attempt that is
    /// no longer needed goes on, so that its latency is recorded.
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
                    for other in detached.drain(..) {
                        self.runtime.spawn(other);
                    }
                    match call.handle_answer(now, node, response, nodes.len()) {
                        Answered::Done(response) => return Ok((node, response)),
                        Answered::Confirm(attempt) => alone = Some(attempt),
                    }
                }
                Err(mut error) => {
                    let (report, fraction) = (&mut error.report, clock::random_fraction());
                    let decision =
                        call.handle_failure(now, report, nodes.len(), &mut self.budget(), fraction);
                    log.add(&error);
                    tracing::debug!(%node, ?decision, reason = error.message, "an attempt failed");
                    if let Some(decision) = decision {
                        return Err((error, decision));
                    }
                }
            }
        }
    }

    /// Waits until a detached attempt ends. Meanwhile it starts the hedge that the call asks for.
    async fn next_result(
        self: &Arc<Self>,
        call: &mut Call<Response>,
        detached: &mut Vec<DetachedAttempt>,
        nodes: &[NodeId],
        request: &Request,
    ) -> (NodeId, AttemptResult) {
        while let Some(due) = call.poll_timeout() {
            let left = due.saturating_sub(self.clock.now());
            if let Ok(ended) = tokio::time::timeout(left, first_to_end(detached)).await {
                return ended;
            }
            let now = self.clock.now();
            let hedge = call.handle_timeout(now, nodes, &mut self.ranking(), &mut self.budget());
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
        Box::pin(async move {
            (
                node,
                client.attempt(node, &mut request, timing, permit).await,
            )
        })
    }
}

/// Removes the first attempt that ends, and returns its result.
async fn first_to_end(attempts: &mut Vec<DetachedAttempt>) -> (NodeId, AttemptResult) {
    poll_fn(|context| {
        for (index, attempt) in attempts.iter_mut().enumerate() {
            if let Poll::Ready(ended) = attempt.as_mut().poll(context) {
                drop(attempts.swap_remove(index));
                return Poll::Ready(ended);
            }
        }
        Poll::Pending
    })
    .await
}
