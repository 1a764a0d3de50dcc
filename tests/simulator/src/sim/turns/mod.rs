//! Keys that callers use in turns, with majorities and within one region. The invariant `one_copy`
//! judges their answers.
//!
//! An attempt that a call has abandoned may still be carried out. Callers move to a new key when
//! the manual promises nothing more about the old one: after a write whose outcome is unknown, and
//! after the loss of more than the cluster survives.

mod guards;
mod list_ends;
mod next_turn;
mod requests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use super::buckets::{subject_of, vnode_of};
use super::calls::CallEnd;
use super::features::Feature;
use super::ledger::TestKey;
use super::node::SimNode;
use super::pages::page_of_fields;
use super::queue::{Instant, MS, SECOND};
use super::regions::region_of;
use super::requests::Caller;
use super::simulation::{RunPhase, SimEvent, Simulation};
use crate::invariants::{Observation, Violation};
use crate::one_copy::{OneCopy, Turn};
use guards::Guard;
use list_ends::ListChange;
use next_turn::NextTurn;
use protocol::keys::KeyPrefix;
use protocol::vnode::Vnode;
pub(crate) use requests::TurnBucket;
use requests::Wish;
use wire::{
    Edit, Expiry, FailureCode, Key, Kind, OperationId, Part, ReadRequest, Request, Response, Scope,
    State, WriteItem, WriteRequest,
};

/// The keys that are used in turns.
#[derive(Debug, Default)]
pub(crate) struct Turns {
    keys: Vec<TurnKey>,
    /// The key of each attempt of a write, by its ticket.
    attempts: BTreeMap<u64, usize>,
    /// When a node last carried out such an attempt.
    last_write: Instant,
    /// The keys with an event that its node has truncated before another owner had it.
    pub(super) truncated: BTreeSet<KeyPrefix>,
    /// The cluster has converged, and each key is read a last time.
    is_finishing: bool,
}

#[derive(Debug)]
struct TurnKey {
    bucket: TurnBucket,
    name: String,
    model: OneCopy,
    current: Option<Current>,
    /// The context of the last turn, if that was a read of the whole key.
    read_context: Option<Vec<u8>>,
    /// When the last read has ended.
    read_at: Instant,
    /// The key was deleted, and its next turn begins when a node sweeps a lifetime.
    awaits_sweep: bool,
    next: NextTurn,
    /// Another key has taken the place of this one, which is only read from now on.
    is_retired: bool,
    /// One of the key's writes may have been applied twice.
    has_duplicates: bool,
    /// When nodes last carried out unanswered attempts of the key's writes, by ticket.
    unanswered: BTreeMap<u64, Instant>,
    /// The possible expiry times, in milliseconds, if a retried write has set the time to live.
    /// Each attempt counts from its own arrival, and the manual lets the later attempt prevail.
    retried_end: Option<RangeInclusive<u64>>,
}

/// The request of the caller whose turn it is.
#[derive(Debug)]
struct Current {
    wish: Wish,
    operation: OperationId,
    began: Instant,
    /// The context that the write passes.
    context: Vec<u8>,
    /// The part of the key that a read asks for.
    part: Part,
    guard: Guard,
    list_change: Option<ListChange>,
    may_be_applied: bool,
}

impl Current {
    fn search(&mut self) -> Option<&mut ListChange> {
        self.list_change.as_mut().filter(|it| it.is_searching())
    }

    /// Returns whether the nodes have left an excerpt to a read of the whole key.
    fn must_read_whole(&self, end: &CallEnd) -> bool {
        let is_excerpt = self.wish.is_read() && self.part != Part::Whole;
        match end.reply.as_ref().map(|reply| &reply.response) {
            Some(Response::Read(read)) => is_excerpt && read.context.is_empty(),
            _ => false,
        }
    }
}

impl Simulation {
    pub(crate) fn start_turns(&mut self) {
        if !self.plan.workloads.has_turns {
            return;
        }
        for bucket in TurnBucket::all(&self.plan) {
            for _ in 0..self.plan.tuning.keys_at_once {
                // By then, most owners have caught up.
                let start = SECOND + self.up_to(400 * MS);
                self.add_turn_key(bucket, start);
            }
        }
        self.queue.after(SECOND, SimEvent::LossesAreChecked);
    }

    fn add_turn_key(&mut self, bucket: TurnBucket, pause: Instant) {
        let key = self.new_turn_key(bucket);
        self.wake_after(Caller::Turn(self.turns.keys.len()), pause);
        self.turns.keys.push(key);
    }

    fn new_turn_key(&mut self, bucket: TurnBucket) -> TurnKey {
        TurnKey {
            bucket,
            name: format!("t{}", self.next_number()),
            model: OneCopy::new(bucket.kind),
            current: None,
            read_context: None,
            read_at: 0,
            awaits_sweep: false,
            has_duplicates: false,
            next: NextTurn::Any,
            is_retired: false,
            unanswered: BTreeMap::new(),
            retried_end: None,
        }
    }

    fn leave_turn_key(&mut self, index: usize) {
        let TurnKey {
            bucket,
            awaits_sweep,
            is_retired,
            ..
        } = self.turns.keys[index];
        self.turns.keys[index] = TurnKey {
            awaits_sweep,
            is_retired,
            ..self.new_turn_key(bucket)
        };
    }

    /// Returns the current keys that expire as a whole, in the buckets that a node knows.
    pub(crate) fn expiring_turn_keys(&self, node: usize) -> impl Iterator<Item = TestKey> {
        let keys = self.turns.keys.iter().filter(|key| key.bucket.expires);
        keys.filter_map(move |key| {
            let record = self.state_of(node)?.buckets.of_name(&key.bucket.name())?;
            Some(subject_of(
                self.plan.bits,
                record,
                Key::new(key.name.clone(), ""),
            ))
        })
    }

    /// Abandons all keys while the cluster may have lost acknowledged writes.
    pub(crate) fn check_losses(&mut self) {
        if self.may_have_lost_writes() {
            (0..self.turns.keys.len()).for_each(|index| self.leave_turn_key(index));
        }
        let may_lose = self.plan.has(Feature::Wipes) || !self.plan.is_small();
        if may_lose && self.phase != RunPhase::Converged {
            self.queue.after(40 * MS, SimEvent::LossesAreChecked);
        }
    }

    /// One disk may be lost at a time.
    fn may_have_lost_writes(&self) -> bool {
        let now = self.queue.now();
        let has_new_disk = |node: &&SimNode| {
            let mut vnodes = node
                .process
                .iter()
                .flat_map(|process| process.manager.vnodes());
            node.disk_since > 0
                && (now < node.disk_since + 7 * SECOND || vnodes.any(Vnode::is_catching_up))
        };
        let mut new = self.nodes.iter().filter(has_new_disk);
        if new.next().is_none() {
            return false;
        }
        // A node may have been removed with the only other copy.
        let has_removed = (0..self.nodes.len()).any(|node| self.is_removed(node));
        has_removed || new.next().is_some()
    }

    /// Makes the next call of the caller whose turn it is.
    pub(crate) fn wake_turn(&mut self, index: usize) {
        if self.turns.keys[index].current.is_none() {
            if !self.has_faults() {
                return;
            }
            let number = self.next_number();
            let key = &self.turns.keys[index];
            let wish = match &key.next {
                NextTurn::ReadUntil(until) if self.queue.now() < *until => Wish::READ,
                NextTurn::ReadAndUndo(_) => Wish::READ,
                _ if key.is_retired => return,
                NextTurn::Undo(last) => key.bucket.draw_undo(last, number, &mut self.random),
                NextTurn::Any | NextTurn::ReadUntil(_) => key.bucket.draw(number, &mut self.random),
            };
            self.begin_turn(index, wish);
        }
        let key = self.turn_key(index);
        let mut owners = self.readable_owners(vnode_of(
            self.plan.bits,
            &self.turns.keys[index].bucket.name(),
            self.plan.n,
            &key,
        ));
        owners.retain(|&owner| region_of(&self.plan, owner) == 0);
        let is_spread = self.plan.is_small() || self.random.bool();
        let mut owners = self.in_client_order(owners, is_spread);
        self.spare_struck_node(index, &mut owners);
        let request = self.turn_request(index, key);
        self.call(Caller::Turn(index), request, &owners);
    }

    pub(super) fn turn_key(&self, index: usize) -> Key {
        Key::new(self.turns.keys[index].name.clone(), "")
    }

    /// Wakes the callers that wait for the sweep of a lifetime. Returns whether there are any.
    pub(super) fn wake_turns_after_sweep(&mut self) -> bool {
        let mut has_woken = false;
        for index in 0..self.turns.keys.len() {
            if std::mem::take(&mut self.turns.keys[index].awaits_sweep) && self.has_faults() {
                self.wake_after(Caller::Turn(index), 0);
                has_woken = true;
            }
        }
        has_woken
    }

    pub(super) fn note_key_of(&mut self, ticket: u64, index: usize) {
        self.turns.attempts.insert(ticket, index);
    }

    fn begin_turn(&mut self, index: usize, wish: Wish) {
        let context = self.turns.keys[index].read_context.take();
        let is_undo = matches!(self.turns.keys[index].next, NextTurn::Undo(_));
        let context = context.filter(|_| is_undo || self.random.bool());
        let context = context.unwrap_or_default();
        let bucket = self.turns.keys[index].bucket;
        let sequence = self.next_number();
        self.turns.keys[index].current = Some(Current {
            part: bucket.part_to_read(sequence),
            guard: match self.plan.tuning.has_conditions {
                true => Guard::draw(bucket.kind, &context, &mut self.random),
                false => Guard::default(),
            },
            list_change: ListChange::draw(&wish, &mut self.random),
            wish,
            context,
            operation: OperationId {
                client: (6, self.random.u64(..self.plan.tuning.clients_of_key)),
                sequence,
            },
            began: self.queue.now(),
            may_be_applied: false,
        });
    }

    fn turn_request(&self, index: usize, key: Key) -> Request {
        // The call sets the timeout of each attempt.
        let timeout_ms = 0;
        let TurnKey {
            bucket, current, ..
        } = &self.turns.keys[index];
        let current = current.as_ref().expect("it is somebody's turn");
        let Wish {
            expiry,
            returns_state,
            ..
        } = current.wish;
        let list_change = current.list_change.as_ref();
        if current.wish.is_read() || list_change.is_some_and(ListChange::is_searching) {
            let mut read = ReadRequest {
                bucket: bucket.name(),
                key,
                path: Vec::new(),
                kind: bucket.kind,
                part: current.part.clone(),
                r: None,
                local: false,
                timeout_ms,
                pr: None,
                monotonic: false,
                scope: Scope::Local,
                precedes_removal: false,
                durability: None,
            };
            list_change.inspect(|change| change.select_page(&current.wish, &mut read));
            let is_first_call = list_change.is_none() && current.began == self.queue.now();
            let number = current.operation.sequence;
            return match self.page_for(&read, self.plan.n.into(), number, false) {
                Some(_)
                    if is_first_call && bucket.kind == Kind::Map && number.is_multiple_of(3) =>
                {
                    let part = page_of_fields(number / 6);
                    Request::Read(ReadRequest { part, ..read })
                }
                Some(page) if is_first_call => page,
                Some(_) | None => Request::Read(read),
            };
        }
        let mut edits = current.wish.edits.clone();
        list_change.inspect(|change| change.aim(&mut edits, |item| &item.position));
        edits
            .extend((bucket.expires && expiry != Expiry::Default).then(|| Edit::of_expiry(expiry)));
        let mut item = WriteItem {
            sort: key.sort,
            edits,
            context: current.context.clone().into(),
            only_if_current: false,
            fingerprint: None,
            excerpt: Vec::new(),
            requirements: Vec::new(),
        };
        current.guard.apply(&mut item);
        Request::Write(WriteRequest {
            bucket: bucket.name(),
            partition: key.partition,
            items: vec![item],
            operation: current.operation,
            age_ms: self.age_ms(current.began, current.may_be_applied),
            ttl_ms: expiry.ttl_ms().filter(|_| !bucket.expires),
            w: None,
            durability: Some(self.plan.lasting_durability()),
            return_value: returns_state,
            timeout_ms,
            sloppy: None,
            pw: None,
            scope: Scope::Local,
            finished: None,
        })
    }

    /// Notes that a node has carried out an attempt.
    pub(crate) fn note_attempt(&mut self, ticket: u64) {
        if let Some(&index) = self.turns.attempts.get(&ticket) {
            self.turns.last_write = self.queue.now();
            self.turns.keys[index]
                .unanswered
                .insert(ticket, self.queue.now());
        }
    }

    pub(crate) fn end_turn_call(&mut self, index: usize, end: CallEnd) {
        if let Some(end) = self.handle_step_of_turn(index, end) {
            self.handle_answer_of_turn(index, end);
        }
    }

    /// Handles a page, an inconclusive excerpt or a refusal. Returns any other end.
    fn handle_step_of_turn(&mut self, index: usize, end: CallEnd) -> Option<CallEnd> {
        let key = &mut self.turns.keys[index];
        let Some(current) = &mut key.current else {
            return Some(end);
        };
        if let Some(search) = current.search() {
            match end.reply.as_ref().map(|reply| &reply.response) {
                Some(Response::Read(page)) => search.handle_page(page.clone()),
                _ => return Some(end),
            }
        } else if current.must_read_whole(&end) {
            current.part = Part::Whole;
        } else if current.guard.has_failed(&end) {
            let was_in_doubt = current.may_be_applied || end.has_unknown_attempt;
            key.current = None;
            if was_in_doubt && !end.is_final {
                self.leave_turn_key(index);
            }
            self.coverage
                .add("a refusal was final", end.is_final.into());
        } else {
            return Some(end);
        }
        self.wake_after(Caller::Turn(index), MS);
        None
    }

    fn handle_answer_of_turn(&mut self, index: usize, end: CallEnd) {
        let now = self.queue.now();
        let longest = self.plan.tuning.longest_pause;
        let mut pause = 2 * MS + self.random.u64(..2) * self.up_to(longest);
        let retry_window = self.retry_window().milliseconds() * MS;
        let key = &mut self.turns.keys[index];
        let is_read_recent = now < key.read_at + retry_window;
        let mut current = key.current.take();
        if let Some(current) = &mut current {
            current.may_be_applied |= end.has_unknown_attempt;
        }
        let ticket = end.ticket;
        match (current, end.into_response()) {
            (None, _) => {}
            (Some(current), Some(Response::Written(written))) => {
                key.unanswered.remove(&ticket);
                let had_lifetime = key.bucket.expires && !key.model.may_be_missing();
                let is_undone = matches!(key.next, NextTurn::Undo(_));
                self.choose_next_turn(index, &current);
                if matches!(self.turns.keys[index].next, NextTurn::Undo(_)) {
                    pause = 2 * MS;
                }
                // A write whose map has expired meanwhile returns its counts, but no other field.
                let is_gone = written.ttl_ms == Some(0);
                let has_only_counts = |state: &State| {
                    matches!(state, State::Map(fields) if !fields.is_empty()
                        && fields.iter().all(|field| field.kind == wire::Kind::Counter))
                };
                let state = written.state.filter(|it| !(is_gone && has_only_counts(it)));
                self.end_turn(index, current, state, written.ttl_ms);
                if had_lifetime
                    && !is_undone
                    && self.turns.keys[index].model.may_be_missing()
                    && self.chance(0.4)
                {
                    self.turns.keys[index].awaits_sweep = true;
                    return;
                }
            }
            (Some(current), Some(Response::Read(read))) => {
                let is_whole = current.part == Part::Whole;
                key.read_context = is_whole.then(|| read.context.into_vec());
                key.read_at = now;
                pause = self.pause_before_undo(index).unwrap_or(pause);
                self.end_turn(index, current, Some(read.state), read.ttl_ms);
            }
            (Some(current), Some(Response::Failed(failure)))
                if failure.code == Some(FailureCode::OLD_CONTEXT) && is_read_recent =>
            {
                let what = format!("the context of a recent read is refused: {current:?}");
                self.ledger.violate("one_copy", what);
            }
            (Some(current), _) => {
                let patience = (10 * SECOND).min(retry_window / 2);
                if now < current.began + patience {
                    self.turns.keys[index].current = Some(current);
                    // A node may keep a write that it has reported as failed. The client would
                    // wait as long.
                    pause = 50 * MS + self.up_to(20 * MS);
                } else if current.may_be_applied && !current.wish.is_read() {
                    self.leave_turn_key(index);
                }
            }
        }
        let pause = self.pause_before_read(index).unwrap_or(pause);
        self.wake_after(Caller::Turn(index), pause);
    }

    fn end_turn(
        &mut self,
        index: usize,
        current: Current,
        mut state: Option<State>,
        mut ttl_ms: Option<u64>,
    ) {
        let has_too_few_copies = u8::from(self.plan.n) == 1 && !self.ledger.new_disks.is_empty();
        if self.ledger.has_unknown_loss || has_too_few_copies {
            return;
        }
        // The resynchronisation corrects a truncated attempt, unless its owner loses its disk
        // first.
        let is_corrected = self.turns.is_finishing && self.ledger.new_disks.is_empty();
        if self.has_truncated_attempt(index) && !is_corrected {
            if current.wish.is_read() {
                return;
            }
            (state, ttl_ms) = (None, None);
        }
        let mut processes = self.nodes.iter().flat_map(|node| &node.process);
        let is_spent = processes.any(|process| !process.gauge.room().takes_writes());
        let key = &mut self.turns.keys[index];
        // An owner that has used up its reserve cannot store the removal of a duplicate.
        key.has_duplicates |= current.may_be_applied;
        if current.wish.is_read() && key.has_duplicates && is_spent {
            return;
        }
        key.unanswered
            .retain(|_, at| current.began < *at + SHORT_MOMENT);
        if current.wish.is_read() && !key.unanswered.is_empty() {
            return;
        }
        let error = self.plan.clock_error();
        let picks = match current.part {
            Part::Excerpt(picks) if current.wish.is_read() => picks,
            _ => Vec::new(),
        };
        let mut edits = current.wish.edits;
        let list_change = current.list_change.as_ref();
        list_change.inspect(|change| change.aim(&mut edits, |item| &item.item));
        let turn = Turn {
            edits,
            list_end: list_change.map(|change| change.end),
            expiry: current.wish.expiry,
            during: current.began.saturating_sub(error) / MS
                ..=(self.queue.now() + error).div_ceil(MS),
            picks,
            state,
            ttl_ms,
        };
        let (began, ended) = (*turn.during.start(), *turn.during.end());
        let overlaps = |end: &RangeInclusive<u64>| began <= *end.end() && *end.start() <= ended;
        // One attempt may have joined the lifetime that has ended, and another have opened the
        // next.
        let spans_expiry = current.may_be_applied && key.model.ends().any(overlaps);
        if spans_expiry || key.retried_end.as_ref().is_some_and(overlaps) {
            return self.leave_turn_key(index);
        }
        if let Some(ttl_ms) = turn.expiry.ttl_ms().filter(|_| current.may_be_applied) {
            key.retried_end = Some(began + ttl_ms..=ended + ttl_ms);
        }
        self.coverage.count("a turn was checked");
        self.coverage
            .add("a turn was retried", current.may_be_applied.into());
        self.ledger.check(&Observation::TurnTaken {
            key: &format!("{} of {}", key.name, key.bucket.name()),
            before: &key.model,
            turn: &turn,
        });
        match key.model.after(&turn) {
            Ok(after) => key.model = after,
            Err(_reported) => self.leave_turn_key(index),
        }
    }

    /// Returns whether a key may show an attempt without its record. The manual allows that until
    /// a full sync has ended, so only its last state is judged.
    fn has_truncated_attempt(&self, index: usize) -> bool {
        let states = (0..self.nodes.len()).filter_map(|node| self.state_of(node));
        let bucket = self.turns.keys[index].bucket.name();
        let mut records = states.filter_map(|state| state.buckets.of_name(&bucket));
        records.any(|record| {
            let key = self.turn_key(index);
            self.turns
                .truncated
                .contains(&subject_of(self.plan.bits, record, key).prefix)
        })
    }

    /// Reads each key of the converged cluster.
    pub(crate) fn finish_turns(&mut self) -> Result<(), Violation> {
        let has_ended = |simulation: &Self| {
            let mut keys = simulation.turns.keys.iter();
            keys.all(|key| key.current.is_none())
        };
        self.run_until_done(20 * SECOND, has_ended)?;
        // Watchers are compared next, and hear of an expiry a little later than readers.
        if self.plan.has(Feature::Watchers) {
            self.run_until(self.turns.last_write + 25 * SECOND)?;
        }
        self.turns.is_finishing = true;
        for index in 0..self.turns.keys.len() {
            self.begin_turn(index, Wish::READ);
            self.wake_turn(index);
        }
        self.run_until_done(20 * SECOND, has_ended).map(drop)
    }
}

/// How long the manual lets a read show an abandoned attempt after a node has carried it out.
const SHORT_MOMENT: Instant = 45 * MS;
