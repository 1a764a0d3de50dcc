//! Consumers of changes: one for each partition of each bucket. They poll through the API, pause,
//! lose sight of nodes, and crash back to the cursor that they saved last.
//!
//! What a watcher is shown never steps back. Whenever it has caught up, its copy equals what the
//! owner reads, and in the end it equals the bucket. It is not reset unless something was lost.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use super::api::encode;
use super::control::bucket_of;
use super::ledger::TestKey;
use super::queue::{Instant, MS, SECOND};
use super::simulation::{InvariantViolation, SimEvent, Simulation};
use super::{N, bits};
use crdt::Context;
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use protocol::access::Requester;
use protocol::api::Accepted;
use protocol::coordinator::{ClientOperation, OperationResult, ReadDone};
use protocol::messages::PollAnswer;
use protocol::mutants::{Mutant, is_active};
use protocol::vnode::{Limits, read_rows};
use wire::{
    FailureKind, Key, Kind, Part, ReadRequest, Request, ResetRule, Response, State, WatchEvent,
    WatchPage, WatchRequest, WatchResponse, WatchScope, WatchStart,
};

/// All watchers.
#[derive(Debug, Default)]
pub(crate) struct Watchers {
    all: Vec<Watcher>,
    /// The watcher of each poll that a coordinator works on.
    attempts: BTreeMap<u64, usize>,
    /// The cluster has converged, and each watcher catches up once more.
    is_ending: bool,
}

#[derive(Debug)]
struct Watcher {
    kind: Kind,
    partition: u32,
    r: u8,
    copy: Keys,
    /// The keys that have once been too large for the small messages of a run.
    unreadable: BTreeSet<Key>,
    start: WatchStart,
    saved: WatchStart,
    is_caught_up: bool,
    rule: ResetRule,
    /// The nodes that are still to be asked in this round.
    unasked: Vec<usize>,
    attempt: Option<u64>,
    /// A node that it cannot reach, and until when.
    hidden: (usize, Instant),
    /// The events that it was shown since its last crash, and since its last reset.
    shown: DotSet,
    ever_shown: DotSet,
    is_checked: bool,
}

type Keys = BTreeMap<Key, State>;

/// What happens to a watcher.
#[derive(Debug)]
pub(crate) enum WatchStep {
    Sends,
    Arrives {
        node: usize,
        attempt: u64,
        request: Bytes,
    },
    /// `None` if the watcher stops waiting.
    Ends {
        attempt: u64,
        reply: Option<Box<Reply>>,
    },
}

/// A response, with what only the checks know.
#[derive(Debug)]
pub(crate) struct Reply {
    response: Response,
    shown: DotSet,
    /// What the owner reads at that clock, if it still has it.
    expected: Option<Keys>,
}

impl Watcher {
    fn new(kind: Kind, partition: u32, r: u8) -> Self {
        Self {
            kind,
            partition,
            r,
            copy: Keys::new(),
            unreadable: BTreeSet::new(),
            start: WatchStart::Snapshot,
            saved: WatchStart::Snapshot,
            is_caught_up: false,
            rule: ResetRule::default(),
            unasked: Vec::new(),
            attempt: None,
            hidden: (0, 0),
            shown: DotSet::default(),
            ever_shown: DotSet::default(),
            is_checked: false,
        }
    }

    fn restart_at(&mut self, start: WatchStart) {
        (self.start, self.is_caught_up) = (start, false);
        (self.shown, self.rule) = Default::default();
    }

    /// Applies a page. Returns what it has exercised.
    fn apply(&mut self, page: WatchPage) -> Vec<&'static str> {
        if self.start == WatchStart::Snapshot {
            (self.copy, self.ever_shown) = Default::default();
        }
        (self.start, self.is_caught_up) = (WatchStart::Cursor(page.cursor), page.is_caught_up);
        (self.rule, self.unasked) = Default::default();
        let apply = |event| {
            let (path, key, state) = match event {
                WatchEvent::Changed { key, state, .. } => ("a watcher got a key", key, Some(state)),
                WatchEvent::Removed(key) => ("a watcher got a removal", key, None),
                WatchEvent::Cleared(key) => ("a watcher got a clear", key, None),
                WatchEvent::Part { key, part, state } => {
                    let state = part.apply(self.copy.remove(&key), state);
                    ("a watcher got a part", key, state)
                }
                WatchEvent::Unreadable { key, .. } => {
                    self.unreadable.insert(key);
                    return "a key was too large for a watcher";
                }
                other => panic!("no simulated key deserves {other:?}"),
            };
            self.copy.remove(&key);
            self.copy.extend(state.map(|state| (key, state)));
            path
        };
        page.events.into_iter().map(apply).collect()
    }
}

impl Simulation {
    pub(crate) fn start_watchers(&mut self) {
        let kinds: BTreeSet<Kind> = self.ledger.subjects.iter().map(|it| it.kind).collect();
        for kind in kinds
            .into_iter()
            .filter(|_| self.plan.watch_keep.is_some())
            .collect::<Vec<_>>()
        {
            for partition in 0..bits().partition_count() {
                let r = if self.chance(0.3) { 1 } else { 2 };
                let delay = self.up_to(10 * SECOND);
                self.schedule_watch(self.watchers.all.len(), delay, WatchStep::Sends);
                self.watchers.all.push(Watcher::new(kind, partition, r));
            }
        }
    }

    pub(crate) fn handle_watch(&mut self, watcher: usize, step: WatchStep) {
        match step {
            // Renewed subscriptions would keep the cluster from coming to rest.
            WatchStep::Sends if self.is_healed && !self.watchers.is_ending => {
                self.schedule_watch(watcher, SECOND, WatchStep::Sends);
            }
            WatchStep::Sends => self.send_poll(watcher),
            WatchStep::Arrives {
                node,
                attempt,
                request,
            } => self.accept_poll(watcher, node, attempt, &request),
            WatchStep::Ends { attempt, reply } => {
                if self.watchers.all[watcher]
                    .attempt
                    .take_if(|it| *it == attempt)
                    .is_some()
                {
                    self.trace
                        .note(self.queue.now(), format_args!("w{watcher} gets {reply:?}"));
                    self.end_poll(watcher, reply.map(|it| *it));
                    let pause = self.disturb(watcher);
                    self.schedule_watch(watcher, pause, WatchStep::Sends);
                }
            }
        }
    }

    fn send_poll(&mut self, watcher: usize) {
        let (now, attempt) = (self.queue.now(), self.next_number());
        let it = &mut self.watchers.all[watcher];
        if it.unasked.is_empty() {
            it.unasked.extend(0..self.nodes.len());
            self.random.shuffle(&mut it.unasked);
        }
        let node = it.unasked.pop().unwrap_or_default();
        let wait = if it.is_caught_up { SECOND } else { 0 };
        let ms = |time: Instant| u32::try_from(time / MS).unwrap_or(u32::MAX);
        let request = encode(&Request::Watch(WatchRequest {
            bucket: bucket_of(it.kind),
            scope: WatchScope::Partition(it.partition),
            start: it.start.clone(),
            r: Some(it.r),
            keep_ms: self.plan.watch_keep.unwrap_or(0) / MS,
            wait_ms: ms(wait),
            timeout_ms: ms(self.plan.call_timeout),
        }));
        it.attempt = Some(attempt);
        self.trace
            .note(now, format_args!("w{watcher} polls n{node}"));
        let timeout = if it.hidden.0 == node && now < it.hidden.1 {
            0
        } else {
            self.transmit_watch(
                watcher,
                WatchStep::Arrives {
                    node,
                    attempt,
                    request,
                },
            );
            wait + self.plan.call_timeout + 2 * self.plan.delay
        };
        self.schedule_watch(
            watcher,
            timeout,
            WatchStep::Ends {
                attempt,
                reply: None,
            },
        );
    }

    fn accept_poll(&mut self, watcher: usize, node: usize, attempt: u64, request: &Bytes) {
        let (here, now) = (&mut self.nodes[node], self.queue.now());
        let (moment, is_paused) = (here.moment(now), here.paused_until > now);
        let Some(process) = here.process.as_mut().filter(|_| !is_paused) else {
            return;
        };
        let Some(stack) = &mut process.stack else {
            return;
        };
        match stack.api.accept(moment, &Requester::anonymous(), request) {
            Accepted::Operation { operation, format } => {
                stack.formats.insert(attempt, format);
                self.watchers.attempts.insert(attempt, watcher);
                process
                    .coordinator
                    .handle_operation(moment, attempt, operation);
                self.handle_effects(node);
            }
            Accepted::Reply(response) => {
                let reply = Some(Box::new(Reply {
                    response,
                    shown: DotSet::default(),
                    expected: None,
                }));
                self.transmit_watch(watcher, WatchStep::Ends { attempt, reply });
            }
            Accepted::Task(task) => panic!("a poll became {task:?}"),
        }
    }

    /// Sends the outcome that a coordinator returns to its watcher.
    pub(crate) fn finish_poll(&mut self, node: usize, attempt: u64, result: OperationResult) {
        let Some(watcher) = self.watchers.attempts.remove(&attempt) else {
            return;
        };
        let shown = match &result {
            OperationResult::Polled(Ok(PollAnswer::Page(page))) => page.position.shown.clone(),
            _ => DotSet::default(),
        };
        let expected = self.read_watched(node, &self.watchers.all[watcher], &shown);
        let reply = self.stack_mut(node).and_then(|stack| {
            let format = stack.formats.remove(&attempt)?;
            let response = stack.api.respond(&format, result);
            Some(Box::new(Reply {
                response,
                shown,
                expected,
            }))
        });
        self.transmit_watch(watcher, WatchStep::Ends { attempt, reply });
    }

    /// Reads the keys of a watcher as a client would, if the node's rows are those of this clock.
    fn read_watched(&self, node: usize, watcher: &Watcher, clock: &DotSet) -> Option<Keys> {
        let (here, api) = (&self.nodes[node], &self.stack(node)?.api);
        let is_watched =
            |it: &&TestKey| (it.kind, it.vnode.partition.0) == (watcher.kind, watcher.partition);
        let mut keys = Keys::new();
        for subject in self.ledger.subjects.iter().filter(is_watched) {
            let mut vnodes = here.process.as_ref()?.replica.vnodes();
            let vnode = vnodes.find(|it| it.id() == subject.vnode && it.clock().dots() == clock)?;
            let request = encode(&Request::Read(ReadRequest {
                bucket: bucket_of(subject.kind),
                key: subject.key.clone(),
                path: Vec::new(),
                kind: subject.kind,
                part: Part::Whole,
                r: None,
                local: true,
                timeout_ms: 1,
                pr: None,
                monotonic: false,
                scope: wire::Scope::Local,
            }));
            let accepted = api.accept(
                here.moment(self.queue.now()),
                &Requester::anonymous(),
                &request,
            );
            let Accepted::Operation {
                operation: ClientOperation::Read(read),
                format,
            } = accepted
            else {
                return None;
            };
            let rows = read_rows(
                &here.engine,
                &read.selection,
                vnode.clears(),
                &Limits::default(),
            );
            let rows = rows
                .ok()?
                .ok()?
                .rows
                .into_iter()
                .filter(|it| it.key.leaf() != Leaf::Cleared);
            let done = ReadDone {
                rows: rows.map(|it| (it.key, it.row)).collect(),
                until: None,
                sampled: None,
                bases: Context::default(),
                context: Context::default(),
                answered: 1,
                seen: DotSet::default(),
            };
            let Response::Read(read) = api.respond(&format, OperationResult::Read(Ok(done))) else {
                return None;
            };
            keys.insert(subject.key.clone(), read.state);
        }
        Some(keys)
    }

    fn end_poll(&mut self, watcher: usize, reply: Option<Reply>) {
        let it = &mut self.watchers.all[watcher];
        match reply.map(|it| (it.response, it.shown, it.expected)) {
            Some((Response::Watch(WatchResponse::Page(page)), shown, expected)) => {
                it.apply(page)
                    .into_iter()
                    .for_each(|path| self.coverage.count(path));
                let checked = self.check_page(watcher, shown, expected);
                self.violation = self
                    .violation
                    .take()
                    .or(checked.err().map(|what| (INVARIANT, what)));
                return;
            }
            Some((Response::Watch(answer), ..)) => it.rule.handle_answer(&answer),
            Some((Response::Failed(failure), ..))
                if failure.kind == FailureKind::QuorumNotReached =>
            {
                it.rule.handle_unconfirmed()
            }
            Some(_) | None => {}
        }
        let now = Duration::from_micros(self.queue.now());
        if it.unasked.is_empty() && it.rule.is_lost(now, N, it.r.into()) {
            self.coverage.count("a watcher was reset");
            let is_kept = self.plan.watch_keep > Some(60 * SECOND) && !self.plan.is_long_lived;
            if is_kept && it.r > 1 && !self.ledger.has_loss {
                self.violation = Some((
                    INVARIANT,
                    format!("w{watcher} is reset, and nothing was lost"),
                ));
            }
            it.restart_at(WatchStart::Snapshot);
            if !is_active(Mutant::ResetBeforeSave) {
                it.saved = WatchStart::Snapshot;
            }
            it.copy.clear();
        }
    }

    fn check_page(
        &mut self,
        watcher: usize,
        shown: DotSet,
        expected: Option<Keys>,
    ) -> Result<(), String> {
        let it = &mut self.watchers.all[watcher];
        if !shown.covers(&it.shown) {
            return Err(format!(
                "w{watcher} steps back from {:?} to {shown:?}",
                it.shown
            ));
        }
        it.ever_shown.join(&shown);
        it.shown = shown;
        // Until the end, some versions have expired whose removals are still to come.
        let is_comparable = it.is_caught_up && (self.watchers.is_ending || !self.plan.expires);
        let Some(expected) = expected.filter(|_| is_comparable) else {
            return Ok(());
        };
        it.is_checked = self.watchers.is_ending;
        // One that has resumed from an older cursor may keep a write that has lost all its copies.
        if it.ever_shown != it.shown {
            return Ok(());
        }
        self.coverage.count("the copy of a watcher was checked");
        let differs = |(key, state): &(&Key, &State)| {
            it.copy
                .get(*key)
                .map_or(!is_empty(state), |copy| copy != *state)
        };
        expected
            .iter()
            .filter(|(key, _)| !it.unreadable.contains(key))
            .find(differs)
            .map_or(Ok(()), |(key, state)| {
                Err(format!(
                    "w{watcher} has {key} = {:?}, and its owner {state:?}",
                    it.copy.get(key)
                ))
            })
    }

    /// Lets a watcher save its cursor, crash, or lose sight of a node. Returns its pause.
    fn disturb(&mut self, watcher: usize) -> Instant {
        let (it, random) = (&mut self.watchers.all[watcher], &mut self.random);
        let mut longest = 2 * self.plan.think;
        match random.u32(..100) {
            _ if self.is_healed => longest = MS,
            0..30 if it.start != WatchStart::Snapshot => it.saved = it.start.clone(),
            30..35 => {
                self.coverage.count("a watcher crashed");
                it.restart_at(it.saved.clone());
            }
            35..38 => longest = 10 * SECOND,
            38..41 => {
                it.hidden = (
                    random.usize(..self.nodes.len()),
                    self.queue.now() + 15 * SECOND,
                )
            }
            _ => {}
        }
        self.up_to(longest)
    }

    /// Lets every watcher catch up with the converged cluster.
    pub(crate) fn check_watchers(&mut self) -> Result<(), InvariantViolation> {
        self.watchers.is_ending = true;
        for _ in 0..90 {
            if self.watchers.all.iter().all(|it| it.is_checked) {
                return Ok(());
            }
            self.run_until(self.queue.now() + SECOND)?;
        }
        let late = self.watchers.all.iter().position(|it| !it.is_checked);
        Err((INVARIANT, format!("watcher {late:?} does not catch up")))
    }

    fn transmit_watch(&mut self, watcher: usize, step: WatchStep) {
        if !self.loses_message() {
            let delay = self.delay();
            self.schedule_watch(watcher, delay, step);
        }
    }

    fn schedule_watch(&mut self, watcher: usize, delay: Instant, step: WatchStep) {
        self.queue.after(delay, SimEvent::Watch { watcher, step });
    }
}

/// Returns whether a read shows this for a key that does not exist.
fn is_empty(state: &State) -> bool {
    match state {
        State::Value(all) | State::Set(all) => all.is_empty(),
        State::List(items) => items.is_empty(),
        State::Map(fields) => fields.is_empty(),
        other => matches!(
            other,
            State::Counter(0)
                | State::Register(None)
                | State::Number(None)
                | State::Flag(false)
                | State::Estimate(0)
        ),
    }
}

const INVARIANT: &str = "watchers";
