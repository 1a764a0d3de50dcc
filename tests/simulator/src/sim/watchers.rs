//! Consumers of changes: one for each partition of each bucket. The [`WatchFollower`] of the client
//! library makes their decisions. They pause, lose sight of nodes, and crash back to the cursor
//! that they saved last.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::buckets::{bucket_of, vnode_of};
use super::features::Feature;
use super::queue::{Instant, MS, SECOND};
use super::regions::region_of;
use super::requests::{Caller, Reply, milliseconds};
use super::simulation::{RunPhase, Simulation};
use super::snapshots::Shown;
use super::strong_clients::{self, StrongValues, note_value};
use super::turns::TurnBucket;
use crate::invariants::{Observation, ReadQuorum, Violation};
use crdt::dots::DotSet;
use protocol::quorum::majority;
use ring::{PartitionId, VnodeId};
use wire::{
    Failure, FailureCode, FailureKind, FollowerStep, Key, PollFailure, Request, Response, State,
    WatchEvent, WatchFollower, WatchRequest, WatchScope, WatchStart,
};

/// A program that keeps a copy of one partition of a bucket.
#[derive(Debug)]
pub(crate) struct Watcher {
    bucket: String,
    pub(super) vnode: VnodeId,
    region: usize,
    r: u8,
    keep: Duration,
    follower: WatchFollower,
    saved: WatchStart,
    copy: BTreeMap<Key, State>,
    strong_copy: StrongValues,
    /// The strong keys that the last page has named, and that are still to be read.
    candidates: Vec<Key>,
    /// The keys that have once been too large for the small messages of a run.
    unreadable: BTreeSet<Key>,
    /// The node that the watcher polled last.
    polled: usize,
    /// When the watcher sent its last poll, if it had not caught up then.
    catches_up_since: Option<Instant>,
    /// A node that the watcher cannot reach, and until when.
    hidden: (usize, Instant),
    /// The events that the watcher was shown since its last crash, and since its last reset.
    shown: DotSet,
    ever_shown: DotSet,
    /// Whether the watcher has caught up with the converged cluster.
    is_done: bool,
}

impl Watcher {
    /// Starts the program again at the cursor that it has saved.
    fn restart(&mut self) {
        self.follower = WatchFollower::new(self.saved.clone(), self.r, self.keep);
        (self.shown, self.candidates) = Default::default();
    }

    /// Applies an event. Returns the coverage path that the event has taken.
    fn apply(&mut self, event: WatchEvent) -> &'static str {
        let (path, key, state) = match event {
            WatchEvent::Changed { key, state, .. } => ("a watcher got a key", key, Some(state)),
            WatchEvent::Removed(key) => ("a watcher got a removal", key, None),
            WatchEvent::Cleared(key) => ("a watcher got a clear", key, None),
            WatchEvent::Part {
                key,
                part,
                state,
                is_default,
            } => {
                let mut state = part.apply(self.copy.remove(&key), state);
                if let Some(state) = state.as_mut().filter(|_| is_default) {
                    part.mark_as_default(state);
                }
                ("a watcher got a part", key, state)
            }
            WatchEvent::Unreadable { key, .. } => {
                self.unreadable.insert(key);
                return "a key was too large for a watcher";
            }
            WatchEvent::Candidate(key) => {
                self.candidates.push(key);
                return "a watcher got a strong key";
            }
        };
        self.copy.remove(&key);
        self.strong_copy.remove(&key);
        self.copy.extend(state.map(|state| (key, state)));
        path
    }
}

impl Simulation {
    pub(crate) fn start_watchers(&mut self) {
        if !self.plan.has(Feature::Watchers) {
            return;
        }
        let plan = &self.ledger.plan;
        let buckets = plan.buckets.iter().map(|&(kind, n)| (bucket_of(kind), n));
        let buckets = buckets.chain(TurnBucket::expiring(plan).map(|name| (name, plan.n)));
        let strong = plan.has(Feature::StrongKeys);
        let strong = strong.then(|| (strong_clients::BUCKET.to_owned(), plan.n));
        let keep = match plan.has(Feature::ShortJournals) {
            true => Duration::from_secs(4),
            false => Duration::from_secs(7 * 24 * 3_600),
        };
        for (bucket, n) in buckets.chain(strong).collect::<Vec<_>>() {
            for partition in (0..self.plan.bits.partition_count()).map(PartitionId) {
                let r = match bucket != strong_clients::BUCKET && self.chance(0.4) {
                    true => 1,
                    false => u8::try_from(majority(n.into())).unwrap_or(u8::MAX),
                };
                let delay = self.up_to(10 * SECOND);
                self.wake_after(Caller::Watcher(self.watchers.len()), delay);
                self.watchers.push(Watcher {
                    bucket: bucket.clone(),
                    vnode: VnodeId { n, partition },
                    region: self.random.usize(..self.plan.regions),
                    r,
                    keep,
                    follower: WatchFollower::new(WatchStart::Snapshot, r, keep),
                    saved: WatchStart::Snapshot,
                    copy: BTreeMap::new(),
                    strong_copy: StrongValues::new(),
                    candidates: Vec::new(),
                    unreadable: BTreeSet::new(),
                    polled: 0,
                    catches_up_since: None,
                    hidden: (0, 0),
                    shown: DotSet::default(),
                    ever_shown: DotSet::default(),
                    is_done: false,
                });
            }
        }
    }

    /// Reads the next strong key of a watcher's page, or begins its next round of polls.
    pub(crate) fn wake_watcher(&mut self, watcher: usize) {
        let state = &self.watchers[watcher];
        let caller = Caller::Watcher(watcher);
        // Renewed subscriptions would keep the cluster from coming to rest.
        if state.is_done || !self.is_reading_changes() {
            return self.wake_after(caller, SECOND);
        }
        if let Some(key) = state.candidates.last() {
            let request = Request::Strong(self.strong_read(key.clone()));
            let node = self.random.usize(..self.nodes.len());
            return self.request(caller, node, &request, self.plan.call_timeout);
        }
        let owners = self.nearest_owners(state.vnode, state.region);
        let owners = owners
            .into_iter()
            .map(|owner| self.nodes[owner].id)
            .collect();
        let now = self.client_time();
        let step = self.watchers[watcher].follower.begin_round(now, owners);
        self.follow(watcher, step, None);
    }

    /// Handles the reply to a watcher, or the end of the wait for it.
    pub(crate) fn end_poll(&mut self, watcher: usize, reply: Option<Reply>) {
        let (response, shown) = reply.map(|reply| (reply.response, reply.shown)).unzip();
        if !self.watchers[watcher].candidates.is_empty() {
            return self.end_strong_read(watcher, response);
        }
        let result = match response {
            Some(Response::Watch(answer)) => Ok(answer),
            Some(Response::Failed(failure)) => Err(classify(&failure)),
            _ => Err(PollFailure::Transient),
        };
        let now = self.client_time();
        let step = self.watchers[watcher].follower.handle_poll(now, result);
        self.follow(watcher, step, shown.flatten());
    }

    fn end_strong_read(&mut self, watcher: usize, response: Option<Response>) {
        let state = &mut self.watchers[watcher];
        match response {
            Some(Response::Strong(response)) => {
                let key = state.candidates.pop().expect("a key was read");
                note_value(&mut state.strong_copy, key, &response);
            }
            Some(Response::Failed(failure)) if classify(&failure) == PollFailure::Final => {
                return self.follow(watcher, FollowerStep::End, None);
            }
            _ => {}
        }
        self.wake_after(Caller::Watcher(watcher), 10 * MS);
    }

    /// Carries out a step of a watcher's follower.
    fn follow(&mut self, watcher: usize, step: FollowerStep, shown: Option<Shown>) {
        let state = &mut self.watchers[watcher];
        let pause = match step {
            FollowerStep::Poll(owner) => return self.send_poll(watcher, self.index_of(owner)),
            FollowerStep::Deliver { events, is_first } => {
                self.deliver_changes(watcher, events, is_first, shown)
            }
            FollowerStep::Repeat => 0,
            FollowerStep::Pause => self.up_to(SECOND / 2),
            FollowerStep::End => {
                self.coverage.count("a watch has ended");
                state.saved = WatchStart::Snapshot;
                state.restart();
                SECOND
            }
        };
        self.wake_after(Caller::Watcher(watcher), pause);
    }

    fn send_poll(&mut self, watcher: usize, node: usize) {
        let state = &mut self.watchers[watcher];
        state.polled = node;
        state.catches_up_since = (!state.follower.is_caught_up()).then(|| self.queue.now());
        let state = &self.watchers[watcher];
        if state.hidden.0 == node && self.queue.now() < state.hidden.1 && self.has_faults() {
            return self.end_poll(watcher, None);
        }
        // A node may end a wait early, and a run is short.
        let wait_ms = state.follower.wait_ms().min(1_000);
        let request = Request::Watch(WatchRequest {
            bucket: state.bucket.clone(),
            scope: WatchScope::Partition(state.vnode.partition.0),
            start: state.follower.start().clone(),
            r: (state.bucket != strong_clients::BUCKET).then_some(state.r),
            keep_ms: u64::try_from(state.keep.as_millis()).unwrap_or(u64::MAX),
            wait_ms,
            timeout_ms: milliseconds(self.plan.call_timeout),
        });
        let patience = u64::from(wait_ms) * MS + self.plan.call_timeout + 2 * self.plan.delay;
        let owners = self.nearest_owners(state.vnode, state.region);
        let (caller, ticket) = (Caller::Watcher(watcher), self.next);
        self.request(caller, node, &request, patience);
        self.watch_poll(caller, ticket, node, &owners);
    }

    /// Lets the program apply a batch. Returns its pause.
    fn deliver_changes(
        &mut self,
        watcher: usize,
        events: Vec<WatchEvent>,
        is_first: bool,
        shown: Option<Shown>,
    ) -> Instant {
        let crashes = self.has_faults() && self.chance(if is_first { 0.6 } else { 0.05 });
        let state = &mut self.watchers[watcher];
        if is_first {
            (state.copy, state.strong_copy, state.shown, state.ever_shown) = Default::default();
        }
        if crashes {
            self.coverage.count("a watcher crashed");
            state.restart();
            return self.up_to(SECOND);
        }
        let Some(shown) = shown else {
            self.coverage.count("a watcher was reset");
            let needs_majority = 2 * state.r > state.vnode.n.into();
            self.ledger
                .check(&Observation::WatcherReset { needs_majority });
            state.saved = state.follower.start().clone();
            return 0;
        };
        let has_changes = shown.clock != state.shown;
        for event in events {
            self.coverage.count(state.apply(event));
        }
        self.check_copy(watcher, shown);
        self.disturb(watcher, has_changes)
    }

    fn check_copy(&mut self, watcher: usize, shown: Shown) {
        let state = &mut self.watchers[watcher];
        state.ever_shown.join(&shown.clock);
        let is_last = self.phase == RunPhase::Converged;
        let states = shown.states.filter(|_| state.follower.is_caught_up());
        state.is_done = is_last && states.is_some() && state.candidates.is_empty();
        // Until the end, some versions have expired whose removals are still to come. And while
        // most clocks were ahead, a version may have been hidden that has yet to expire.
        let has_all_expiries = is_last && self.plan.has_agreed_time();
        let expires = self.plan.has(Feature::Expiry)
            || TurnBucket::expiring(&self.plan).any(|name| name == state.bucket);
        let states = states.filter(|_| has_all_expiries || !expires);
        // A watcher that resumed from an older cursor may keep a write that has lost all its
        // copies.
        let mut states = states.filter(|_| state.ever_shown == shown.clock);
        if let Some(states) = &mut states {
            self.coverage.count("the copy of a watcher was checked");
            states.retain(|key, _| !state.unreadable.contains(key));
        }
        self.ledger.check(&Observation::PageApplied {
            before: &state.shown,
            shown: &shown.clock,
            copy: &state.copy,
            expected: states.as_ref(),
        });
        if let Some(began) = state.catches_up_since {
            self.ledger.check(&Observation::WatcherCatchesUp {
                vnode: state.vnode,
                quorum: ReadQuorum {
                    n: state.vnode.n,
                    r: state.r,
                    region: Some(region_of(&self.plan, state.polled)),
                    began,
                },
                shown: &shown.clock,
            });
        }
        state.shown = shown.clock;
        if state.is_done && state.bucket == strong_clients::BUCKET {
            let mut expected = self.strong.values.clone();
            expected.retain(|key, _| {
                vnode_of(self.plan.bits, &state.bucket, state.vnode.n, key) == state.vnode
            });
            let copy = &state.strong_copy;
            let expected = &expected;
            self.ledger
                .check(&Observation::StrongKeysWatched { copy, expected });
        }
    }

    /// Lets a watcher save its cursor, or lose sight of the owner that has answered. Returns its
    /// pause.
    fn disturb(&mut self, watcher: usize, has_changes: bool) -> Instant {
        let has_faults = self.has_faults();
        // Other owners cannot continue from changes that only an isolated owner has shown.
        let polled = self.watchers[watcher].polled;
        let is_alone =
            (0..self.nodes.len()).all(|node| node == polled || !self.can_talk(polled, node));
        let hides = self.chance(if is_alone && has_changes { 0.7 } else { 0.03 });
        let state = &mut self.watchers[watcher];
        let random = &mut self.random;
        let mut longest = 2 * self.plan.think;
        match random.u32(..100) {
            _ if !has_faults => longest = MS,
            _ if hides => state.hidden = (polled, self.queue.now() + random.u64(11..20) * SECOND),
            0..30 if state.candidates.is_empty() && !is_alone => {
                state.saved = state.follower.start().clone()
            }
            30..33 => longest = 10 * SECOND,
            _ => {}
        }
        self.up_to(longest)
    }

    /// Lets every watcher whose bucket exists catch up with the converged cluster.
    pub(crate) fn finish_watchers(&mut self) -> Result<(), Violation> {
        let late = |simulation: &Self| {
            let is_late =
                |watcher: &Watcher| !watcher.is_done && simulation.has_bucket(&watcher.bucket);
            simulation.watchers.iter().position(is_late)
        };
        if !self.run_until_done(90 * SECOND, |simulation| late(simulation).is_none())? {
            let what = format!("watcher {:?} does not catch up", late(self));
            self.ledger.violate("progress", what);
        }
        Ok(())
    }
}

/// Returns what a failure means for a watch.
pub(super) fn classify(failure: &Failure) -> PollFailure {
    match failure.kind {
        FailureKind::QuorumNotReached => PollFailure::Unconfirmed,
        _ if failure.code == Some(FailureCode::DENIED) => PollFailure::Final,
        _ if failure.code == Some(FailureCode::DROPPED_BUCKET) => PollFailure::Final,
        _ => PollFailure::Transient,
    }
}
