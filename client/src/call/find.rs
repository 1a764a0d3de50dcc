//! Collects the candidates of a find from all nodes of the client's region.
//!
//! The call ends as soon as the replies suffice. So a node that is down or slow needs no hedge, and
//! uses up no retry budget. The reply of a stale node counts once the first pause has passed.
//!
//! A find within a partition key asks [r of its owners](super::find_within), and all of them once
//! those cannot suffice.
//!
//! A find waits in the queue of one node, as other reads do, and keeps that permit while it waits
//! for healthy nodes. Its requests use the permits of retries.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};

use super::ClientCore;
use super::progress::{AttemptError, CallProgress};
use super::run::{CallReply, OutgoingCall, Route};
use crate::admission::CallPermit;
use crate::error::{Error, ErrorKind};
use ring::{NodeId, NodeRole};
use wire::call::{AttemptTiming, StopReason};
use wire::{FailureCode, FindResponse, FindRound, Outcome, Request, Response};

impl ClientCore {
    /// Returns whether all nodes take filters, and list the documents that lack an indexed field.
    pub(crate) fn has_format_10(&self) -> bool {
        self.connections.has_format(10)
    }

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
        let (mut round, mut first_owners) = match request {
            Request::Find(find) => (FindRound::of(find), self.owners_to_ask(find)),
            _ => (FindRound::default(), None),
        };
        let mut failures: BTreeMap<NodeId, AttemptError> = BTreeMap::new();
        let mut awaited = BTreeSet::new();
        let mut resting_until = BTreeMap::new();
        let mut replies = FuturesUnordered::new();
        let mut pause = FIRST_PAUSE;
        'asking: while let Some(left) = deadline
            .checked_sub(self.clock.now())
            .filter(|left| !left.is_zero())
        {
            self.check_open()?;
            let mut nodes = self.nodes_to_search(&call, pause == LONGEST_PAUSE);
            let spares = match first_owners {
                Some(r) if awaited.is_empty() => nodes.split_off(r.min(nodes.len())),
                Some(_) => std::mem::take(&mut nodes),
                None => Vec::new(),
            };
            for node in nodes {
                let has_rested = resting_until.get(&node) <= Some(&self.clock.now());
                if has_rested && round.needs_reply(node) && awaited.insert(node) {
                    let timing = AttemptTiming::of_read(self.clock.now(), left);
                    let reply = self.ask_with_hedge(node, spares.clone(), &call, timing, attempts);
                    replies.push(reply.map(move |reply| (node, reply)));
                }
            }
            let until = self.clock.now().saturating_add(pause.min(left));
            while let Ok(Some((asked, (node, reply)))) =
                tokio::time::timeout(until.saturating_sub(self.clock.now()), replies.next()).await
            {
                awaited.remove(&asked);
                failures.remove(&node);
                match reply {
                    Ok(Response::Candidates(reply)) => {
                        self.connections.note_format(reply.page.format);
                        if let Some(united) = round.handle_reply(node, *reply) {
                            return Ok(reply_of(node, united, attempts));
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
                        if let Some(error) = self.binding_refusal(&call, &failures) {
                            return Err(final_error(progress, error, &call, attempts));
                        }
                    }
                }
                let are_too_few = |r: &mut usize| awaited.len() < round.missing_owners(*r);
                if first_owners.take_if(are_too_few).is_some() {
                    continue 'asking;
                }
                if round.has_stale_reply() && awaited.iter().all(|&node| self.is_in_trouble(node)) {
                    break;
                }
            }
            if let Some((node, united)) = round.accept_stale() {
                return Ok(reply_of(node, united, attempts));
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
        Err(
            match failures.values().find(|error| explains_timeout(error)) {
                Some(error) => final_error(progress, error, &call, attempts),
                None => self
                    .too_few_owners(&call, &round)
                    .with(|details| details.attempts = attempts.load(Ordering::Relaxed)),
            },
        )
    }

    /// Returns a refusal that most nodes share. A minority may not have heard of a bucket, an index
    /// or a grant.
    fn binding_refusal<'a>(
        &self,
        call: &OutgoingCall,
        failures: &'a BTreeMap<NodeId, AttemptError>,
    ) -> Option<&'a AttemptError> {
        let minority = self.nodes_to_search(call, false).len().saturating_sub(1) / 2;
        failures
            .values()
            .filter(|error| is_refusal(error))
            .nth(minority)
    }

    /// Returns the owners in the client's region. Once a find `is_late`, adds the nodes that may
    /// own data in another live layout, and the regions to which the client may fail over. A find
    /// within a partition key has the same nodes as a get, the best one first.
    fn nodes_to_search(&self, call: &OutgoingCall, is_late: bool) -> Vec<NodeId> {
        if let Route::Owners = call.options.route {
            return self.nodes_for(&call.options, &call.request);
        }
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

    fn too_few_owners(&self, call: &OutgoingCall, round: &FindRound) -> Error {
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
        let mut missing = self.nodes_to_search(call, false);
        missing.retain(|&node| round.needs_reply(node));
        let message = format!(
            "a find needs r owners of every partition that it searches, and too few gave a full \
             answer in time (missing: {}); this page was not read: see `starling status`, and try \
             again later or with a lower r",
            names(missing)
        );
        Error::local(ErrorKind::Unavailable, message)
    }
}

fn reply_of(node: NodeId, united: FindResponse, attempts: &AtomicU32) -> CallReply {
    CallReply {
        node,
        response: Response::Candidates(Box::new(united)),
        others_not_applied: true,
        attempts: attempts.load(Ordering::Relaxed),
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

/// Returns whether a failure says more than that too few owners have answered.
fn explains_timeout(error: &AttemptError) -> bool {
    ErrorKind::from(error.report.cause) == ErrorKind::Overloaded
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
