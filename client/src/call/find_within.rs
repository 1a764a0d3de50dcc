//! The first requests of a find within a partition key. They go to r owners, and each of them is
//! hedged like a get, by the same machine and from the same budget.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use super::ClientCore;
use super::progress::AttemptError;
use super::run::OutgoingCall;
use ring::NodeId;
use wire::call::AttemptTiming;
use wire::{FindRequest, Response};

impl ClientCore {
    /// Returns how many owners a find within a partition key asks first, and `None` for other
    /// finds. The map may lack the bucket's r, and then the first reply tells it.
    pub(super) fn owners_to_ask(&self, find: &FindRequest) -> Option<usize> {
        let (key, map) = (find.partition_key()?, self.map());
        let r = find.r.or_else(|| Some(map.bucket(&find.bucket)?.r));
        let majority = || map.owners_of(&find.bucket, key).len() / 2 + 1;
        Some(r.map_or_else(majority, usize::from).max(1))
    }

    /// Asks a node, and one of the `spares` too if that node is slow or silent. Returns the first
    /// answer with its sender.
    pub(super) async fn ask_with_hedge(
        self: &Arc<Self>,
        node: NodeId,
        spares: Vec<NodeId>,
        call: &OutgoingCall,
        timing: AttemptTiming,
        attempts: &AtomicU32,
    ) -> (NodeId, Result<Response, AttemptError>) {
        let mut request = call.request.clone();
        attempts.fetch_add(1, Ordering::Relaxed);
        if !spares.is_empty() {
            let nodes = [vec![node], spares].concat();
            let (now, mut progress) = (self.clock.now(), self.begin(&call.options, &request));
            let first = self.drive(|ranking| progress.call.begin_round(now, &nodes, ranking));
            if let Some(first) = first {
                let round = self.run_round(first, &nodes, &mut request, None, &mut progress);
                // Boxed, because a find that asks all nodes does not need this future.
                let ended = Box::pin(round).await;
                let hedges = progress.call.attempts().saturating_sub(1);
                attempts.fetch_add(hedges, Ordering::Relaxed);
                return match ended {
                    Ok((sender, response)) => (sender, Ok(response)),
                    Err((error, _)) => (error.report.node, Err(error)),
                };
            }
        }
        (node, self.attempt(node, &mut request, timing, None).await)
    }
}
