//! Collects the candidates of a find from all nodes of the client's region.
//!
//! The call ends as soon as the replies suffice. So a node that is down or slow needs no hedge, and
//! uses up no retry budget.
//!
//! A find waits in the queue of one node, as other reads do, and keeps that permit while it waits
//! for healthy nodes. Its requests use the permits of retries.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

use super::ClientCore;
use super::progress::{AttemptError, CallProgress};
use super::run::{CallReply, OutgoingCall};
use crate::admission::CallPermit;
use crate::error::{Error, ErrorKind};
use ring::{NodeId, NodeRole};
use wire::call::{AttemptTiming, StopReason};
use wire::{FailureCode, FindRound, Outcome, Response};

impl ClientCore {
    pub(super) async fn collect_candidates(
        self: &Arc<Self>,
        call: OutgoingCall,
        mut permit: Option<CallPermit>,
        attempts: &AtomicU32,
    ) -> Result<CallReply, Error> {
        let OutgoingCall { options, request } = &call;
        let deadline = self
            .clock
            .now()
            .saturating_add(options.timeout.unwrap_or(self.profile.timeout));
        let mut progress = self.begin(options, request);
        let mut round = FindRound::default();
        let mut failures: BTreeMap<NodeId, AttemptError> = BTreeMap::new();
        let mut awaited = BTreeSet::new();
        let mut resting_until = BTreeMap::new();
        let mut replies = FuturesUnordered::new();
        let mut pause = FIRST_PAUSE;
        while let Some(left) = deadline
            .checked_sub(self.clock.now())
            .filter(|left| !left.is_zero())
        {
            self.check_open()?;
            for node in self.nodes_to_search(pause == LONGEST_PAUSE) {
                let has_rested = resting_until.get(&node) <= Some(&self.clock.now());
                if has_rested && round.needs_reply(node) && awaited.insert(node) {
                    attempts.fetch_add(1, Ordering::Relaxed);
                    let timing = AttemptTiming::of_read(self.clock.now(), left);
                    let mut request = request.clone();
                    replies.push(async move {
                        (node, self.attempt(node, &mut request, timing, None).await)
                    });
                }
            }
            let until = self.clock.now().saturating_add(pause.min(left));
            while let Ok(Some((node, reply))) =
                tokio::time::timeout(until.saturating_sub(self.clock.now()), replies.next()).await
            {
                awaited.remove(&node);
                failures.remove(&node);
                match reply {
                    Ok(Response::Candidates(reply)) => {
                        if let Some(united) = round.handle_reply(node, *reply) {
                            let response = Response::Candidates(Box::new(united));
                            let attempts = attempts.load(Ordering::Relaxed);
                            return Ok(CallReply {
                                node,
                                response,
                                others_not_applied: true,
                                attempts,
                            });
                        }
                    }
                    Ok(_) => return Err(Error::unexpected(node, Outcome::NotApplied)),
                    Err(error) => {
                        progress.log.add(&error);
                        resting_until.insert(
                            node,
                            self.clock.now().saturating_add(error.report.retry_after),
                        );
                        failures.insert(node, error);
                        // A minority may not have heard of a new bucket, index or grant.
                        let minority = self.nodes_to_search(false).len().saturating_sub(1) / 2;
                        if let Some(error) = failures
                            .values()
                            .filter(|error| is_refusal(error))
                            .nth(minority)
                        {
                            return Err(final_error(progress, error, &call, attempts));
                        }
                    }
                }
            }
            permit.take_if(|_| awaited.iter().all(|&node| self.is_in_trouble(node)));
            if awaited.is_empty() || pause == LONGEST_PAUSE {
                let client = Arc::clone(self);
                self.runtime
                    .spawn(async move { client.refresh_if_due(None).await });
            }
            self.clock.sleep_until(until).await;
            pause = LONGEST_PAUSE.min(pause * 2);
        }
        let is_cause =
            |error: &&AttemptError| ErrorKind::from(error.report.cause) == ErrorKind::Overloaded;
        Err(match failures.values().find(is_cause) {
            Some(error) => final_error(progress, error, &call, attempts),
            None => self
                .too_few_owners(&round)
                .with(|details| details.attempts = attempts.load(Ordering::Relaxed)),
        })
    }

    /// Returns the owners in the client's region. Once a find `is_late`, adds the nodes that may
    /// own data in another live layout, and the regions to which the client may fail over.
    fn nodes_to_search(&self, is_late: bool) -> Vec<NodeId> {
        let map = self.map();
        let is_owner = |node| {
            map.ring()
                .layout()
                .roles()
                .role(node)
                .is_some_and(NodeRole::may_own)
        };
        let is_allowed = |node| {
            self.fails_over()
                || map
                    .all_regions()
                    .region_of(node)
                    .is_none_or(|region| region == map.serving_region())
        };
        map.nodes()
            .map(|info| info.node)
            .filter(|&node| is_owner(node) || (is_late && is_allowed(node)))
            .collect()
    }

    fn too_few_owners(&self, round: &FindRound) -> Error {
        let map = self.map();
        let names = |nodes: Vec<NodeId>| {
            Vec::from_iter(nodes.into_iter().map(|node| map.name_of(node))).join(", ")
        };
        let building = names(round.building().collect());
        if !building.is_empty() {
            let message = format!(
                "the index is still being built at {building}; this page was not read: try again \
                 later, and see `starling index list` for the progress"
            );
            return Error::local(ErrorKind::Unavailable, message)
                .with(|details| details.code = Some(FailureCode::INDEX_BUILDING));
        }
        let mut missing = self.nodes_to_search(false);
        missing.retain(|&node| round.needs_reply(node));
        let message = format!(
            "a find needs r owners of every partition, and too few gave a full answer in time \
             (missing: {}); this page was not read: see `starling status`, and try again later or \
             with a lower r",
            names(missing)
        );
        Error::local(ErrorKind::Unavailable, message)
    }
}

/// Returns whether a node would fail the same request again.
fn is_refusal(error: &AttemptError) -> bool {
    error.code == Some(FailureCode::TOO_FEW_OWNERS)
        || matches!(
            error.report.cause.into(),
            ErrorKind::BadRequest
                | ErrorKind::Denied
                | ErrorKind::TooLarge
                | ErrorKind::UnknownBucket
        )
}

fn final_error(
    progress: CallProgress,
    error: &AttemptError,
    call: &OutgoingCall,
    attempts: &AtomicU32,
) -> Error {
    progress
        .into_error(error, StopReason::Final, &call.options)
        .with(|details| details.attempts = attempts.load(Ordering::Relaxed))
}

/// The time before a node is asked again whose reply did not suffice. It doubles each time.
const FIRST_PAUSE: Duration = Duration::from_millis(25);
/// Bounds how late a search notices that a node can answer again. Once the pause is this long, each
/// round also refreshes the map if that is due.
const LONGEST_PAUSE: Duration = Duration::from_millis(400);
