//! One owner of the converged cluster dies, and each kind of request must be answered within its
//! bound. The client's own machines decide which nodes are asked.

use super::features::Feature;
use super::leases;
use super::ledger::Crash;
use super::probes::{self, Probe, Wish};
use super::queue::{Instant, MS, SECOND};
use super::requests::{Caller, milliseconds};
use super::sickness::key_in;
use super::simulation::Simulation;
use crate::invariants::Violation;
use ring::VnodeId;
use wire::{
    EntriesRequest, EntryForm, FailureKind, KeysRequest, LeaseAction, NOTHING_SHOWN, Page, Request,
    Response, ScanRequest, Scope, StrongAction, WatchRequest, WatchResponse, WatchScope,
    WatchStart,
};

/// A request whose time is measured.
#[derive(Debug)]
pub(crate) struct Timed {
    kind: RequestKind,
    request: Request,
    owners: Vec<usize>,
    began: Instant,
    /// When the request got the expected answer.
    ended: Option<Instant>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum RequestKind {
    Write,
    Read,
    Scan,
    Keys,
    Entries,
    ExactWrite,
    RefusedWrite,
    StrongWrite,
    Acquire,
    /// The poll of a client that only watches. It has to end, so that another owner is asked.
    Poll,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Death {
    Kill,
    Hang,
    PowerCut,
    OrderlyStop,
}

impl RequestKind {
    /// Returns how long a request may take. The owner that takes over may also ask the dead one,
    /// until its own hedge.
    fn bound(self, death: Death, may_take_turns: bool) -> Instant {
        let may_be_paused = matches!(death, Death::Hang | Death::PowerCut);
        MS * match self {
            Self::ExactWrite | Self::RefusedWrite if may_be_paused && may_take_turns => 1_200,
            Self::ExactWrite | Self::RefusedWrite if may_be_paused => 300,
            Self::Write | Self::Read | Self::Scan | Self::Keys | Self::Entries => 200,
            Self::ExactWrite | Self::RefusedWrite => 200,
            // The next owner waits 200 ms for the proposer. If it has taken over lately, it waits
            // as long again for a relay.
            Self::StrongWrite | Self::Acquire => 600,
            Self::Poll => 600,
        }
    }
}

impl Simulation {
    pub(crate) fn serve_beside_dead_node(&mut self) -> Result<(), Violation> {
        // Tiny limits refuse requests, and real connections have timers of their own.
        let is_usual = !self.plan.has(Feature::TinyLimits) && self.wire.is_none();
        let Some((vnode, owners)) = self.probed_owners().filter(|_| is_usual) else {
            return Ok(());
        };
        let kinds = self.kinds_that_succeed(vnode, &owners)?;
        let victim = owners[usize::from(self.chance(0.2))];
        self.start_timed_poll(vnode, victim, &owners)?;
        let deaths = [
            Death::Kill,
            Death::Hang,
            Death::PowerCut,
            Death::OrderlyStop,
        ];
        let death = deaths[self.random.usize(..deaths.len())];
        self.let_die(victim, death);
        for kind in kinds {
            let pause = self.up_to(20 * MS);
            self.run_until(self.queue.now() + pause)?;
            self.start_timed_call(kind, vnode, &owners);
        }
        self.run_until(self.queue.now() + 2 * SECOND)?;
        self.coverage
            .count("requests were timed beside a dead node");
        let is_late = |timed: &&Timed| {
            let limit = timed.began + timed.kind.bound(death, self.plan.has(Feature::Upgrade));
            timed.ended.is_none_or(|ended| ended > limit)
        };
        self.timed.iter().find(is_late).map_or(Ok(()), |timed| {
            let took = timed.ended.map(|ended| (ended - timed.began) / MS);
            let kind = timed.kind;
            let what = format!("after a {death:?} of n{victim}, a {kind:?} took {took:?} ms");
            Err(("progress", what))
        })
    }

    /// Runs each kind once. Some need a bucket or a format that the cluster may lack.
    fn kinds_that_succeed(
        &mut self,
        vnode: VnodeId,
        owners: &[usize],
    ) -> Result<Vec<RequestKind>, Violation> {
        use RequestKind::{
            Acquire, Entries, ExactWrite, Keys, Read, RefusedWrite, Scan, StrongWrite, Write,
        };
        // With several regions, a remote proposer gets a second to answer, which exceeds the bound.
        let strong = [StrongWrite, Acquire].into_iter();
        let strong = strong.filter(|_| self.plan.regions == 1 && self.has_bucket(leases::BUCKET));
        let mut kinds = vec![Write, Read, Scan, Keys, ExactWrite, RefusedWrite];
        kinds.extend(strong);
        kinds.extend(self.plan.has(Feature::Pages).then_some(Entries));
        for kind in kinds {
            let caller = Caller::Timed(self.timed.len());
            self.start_timed_call(kind, vnode, owners);
            let has_ended = |simulation: &Self| !simulation.client_calls.is_open(caller);
            self.run_until_done(2 * TIMEOUT, has_ended)?;
        }
        let tried = std::mem::take(&mut self.timed).into_iter();
        let mut kinds = Vec::from_iter(tried.filter_map(|timed| timed.ended.map(|_| timed.kind)));
        self.random.shuffle(&mut kinds);
        // The followers of a proposer count it as active for a moment after its last vote.
        self.run_until(self.queue.now() + SECOND)?;
        Ok(kinds)
    }

    fn let_die(&mut self, node: usize, death: Death) {
        let now = self.queue.now();
        self.trace
            .note(now, format_args!("n{node} dies: {death:?}"));
        self.nodes[node].is_held_down = true;
        match death {
            Death::Kill => self.crash(node, Crash::Process),
            Death::PowerCut => self.crash(node, Crash::Machine),
            Death::Hang => self.pause_until(node, now + 2 * TIMEOUT),
            Death::OrderlyStop => self.restart(node),
        }
    }

    fn start_timed_call(&mut self, kind: RequestKind, vnode: VnodeId, owners: &[usize]) {
        let request = self.timed_request(kind, vnode);
        let caller = self.add_timed(kind, &request, owners);
        self.call_within(caller, request, owners, TIMEOUT);
    }

    /// Leaves a poll waiting at a node.
    fn start_timed_poll(
        &mut self,
        vnode: VnodeId,
        node: usize,
        owners: &[usize],
    ) -> Result<(), Violation> {
        let poll = |start, wait_ms| {
            Request::Watch(WatchRequest {
                bucket: probes::BUCKET.to_owned(),
                scope: WatchScope::Partition(vnode.partition.0),
                start,
                r: None,
                keep_ms: 60_000,
                wait_ms,
                timeout_ms: milliseconds(TIMEOUT),
            })
        };
        let first = self.ask(node, &poll(WatchStart::Now, 0), TIMEOUT)?;
        if let Some(Response::Watch(WatchResponse::Page(page))) = first {
            let request = poll(WatchStart::Cursor(page.cursor), milliseconds(TIMEOUT));
            let (caller, ticket) = (
                self.add_timed(RequestKind::Poll, &request, owners),
                self.next,
            );
            self.request(caller, node, &request, 2 * TIMEOUT);
            self.watch_poll(caller, ticket, node, owners);
        }
        self.run_until(self.queue.now() + 10 * MS)
    }

    fn add_timed(&mut self, kind: RequestKind, request: &Request, owners: &[usize]) -> Caller {
        self.timed.push(Timed {
            kind,
            request: request.clone(),
            owners: owners.to_vec(),
            began: self.queue.now(),
            ended: None,
        });
        match kind {
            RequestKind::Poll => Caller::TimedPoll(self.timed.len() - 1),
            _ => Caller::Timed(self.timed.len() - 1),
        }
    }

    fn timed_request(&mut self, kind: RequestKind, vnode: VnodeId) -> Request {
        let sequence = self.next_number();
        let (wish, bucket, round) = match kind {
            RequestKind::StrongWrite | RequestKind::Acquire => {
                (Wish::Strong, leases::BUCKET, sequence)
            }
            RequestKind::Write | RequestKind::ExactWrite | RequestKind::RefusedWrite => {
                (Wish::Write, probes::BUCKET, 0)
            }
            _ => (Wish::Read, probes::BUCKET, 0),
        };
        let key = key_in(self.plan.bits, vnode, bucket, round);
        let probe = Probe::new(0, wish, bucket, (self.plan.bits, vnode.n), key.clone());
        let mut request = probe.request(sequence, TIMEOUT);
        match (kind, &mut request) {
            (RequestKind::ExactWrite, Request::Write(write)) => write.return_value = true,
            (RequestKind::RefusedWrite, Request::Write(write)) => {
                write.items[0].only_if_current = true;
                write.items[0].fingerprint = Some(NOTHING_SHOWN);
            }
            (RequestKind::Acquire, Request::Strong(strong)) => {
                strong.action = StrongAction::Lease(LeaseAction::Acquire {
                    ttl_ms: 60_000,
                    note: String::new(),
                    wait_ms: Some(3_000),
                });
            }
            (RequestKind::Scan, _) => {
                request = Request::Scan(ScanRequest {
                    filters: Vec::new(),
                    bucket: bucket.to_owned(),
                    kind: probes::KIND,
                    partition: key.partition,
                    page: Page {
                        limit: 10,
                        ..Page::default()
                    },
                    r: None,
                    timeout_ms: 0,
                    scope: Scope::Local,
                    only_keys: false,
                });
            }
            (RequestKind::Keys | RequestKind::Entries, _) => {
                let keys = KeysRequest {
                    bucket: bucket.to_owned(),
                    ring_partition: vnode.partition.0,
                    cursor: None,
                    r: None,
                    timeout_ms: 0,
                    scope: Scope::Local,
                };
                request = match kind {
                    RequestKind::Keys => Request::Keys(keys),
                    _ => Request::Entries(EntriesRequest {
                        keys,
                        kind: probes::KIND,
                        form: EntryForm::Contents,
                        limit: 10,
                        filters: Vec::new(),
                    }),
                };
            }
            _ => {}
        }
        request
    }

    pub(crate) fn end_timed_call(&mut self, index: usize, response: Option<Response>) {
        let Some(timed) = self.timed.get_mut(index) else {
            return;
        };
        let is_expected = match (timed.kind, response) {
            (RequestKind::Poll, _) => true,
            (RequestKind::RefusedWrite, Some(Response::Failed(failure))) => {
                failure.kind == FailureKind::NotCurrent
            }
            (RequestKind::RefusedWrite, _) | (_, None | Some(Response::Failed(_))) => false,
            // After a takeover, a waiter has to ask again.
            (RequestKind::Acquire, Some(Response::Strong(lease)))
                if lease.own_token().is_none() =>
            {
                let (request, owners) = (timed.request.clone(), timed.owners.clone());
                return self.call_again(Caller::Timed(index), request, &owners, TIMEOUT);
            }
            (_, Some(_)) => true,
        };
        timed.ended = is_expected.then(|| self.queue.now());
    }
}

/// The client's default.
const TIMEOUT: Instant = 5 * SECOND;
