//! Keys that callers use in turns, with majorities and within one region. The invariant `one_copy`
//! judges their answers.
//!
//! A caller soon gives up on an attempt, as a client that hedges does, and that attempt may still
//! be carried out. A key is left for a new one when the manual promises nothing more about it:
//! after a write whose outcome is unknown, and after the loss of more than the cluster survives.

mod faults;
mod requests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use super::buckets::{subject_of, vnode_of};
use super::features::Feature;
use super::ledger::TestKey;
use super::node::SimNode;
use super::queue::{Instant, MS, SECOND};
use super::regions::region_of;
use super::requests::{Caller, milliseconds};
use super::simulation::{RunPhase, SimEvent, Simulation};
use crate::invariants::{Observation, Violation};
use crate::one_copy::{OneCopy, Turn};
use protocol::keys::KeyPrefix;
use protocol::vnode::Vnode;
use requests::Wish;
pub(crate) use requests::{TurnBucket, kinds};
use wire::{
    Durability, Edit, Expiry, FailureKind, Key, OperationId, Outcome, ReadRequest, Request,
    Response, Scope, State, WriteItem, WriteRequest,
};

/// The keys that are used in turns, one in each bucket.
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
    /// When nodes last carried out attempts of its writes that were not answered, by their tickets.
    unanswered: BTreeMap<u64, Instant>,
    /// The milliseconds in which a time to live ends that a retried write has set. Each attempt
    /// counts it from its own arrival, and the manual lets the later one prevail.
    retried_end: Option<RangeInclusive<u64>>,
}

/// The request of the caller whose turn it is.
#[derive(Debug)]
struct Current {
    wish: Wish,
    operation: OperationId,
    began: Instant,
    tries: u32,
    /// The ticket of the last attempt.
    ticket: u64,
    may_be_applied: bool,
}

impl Simulation {
    pub(crate) fn start_turns(&mut self) {
        for (index, bucket) in TurnBucket::all(&self.plan).into_iter().enumerate() {
            let key = self.new_turn_key(bucket);
            self.turns.keys.push(key);
            self.wake_after(Caller::Turn(index), SECOND);
        }
        self.queue.after(SECOND, SimEvent::LossesAreChecked);
    }

    fn new_turn_key(&mut self, bucket: TurnBucket) -> TurnKey {
        TurnKey {
            bucket,
            name: format!("t{}", self.next_number()),
            model: OneCopy::new(bucket.kind),
            current: None,
            unanswered: BTreeMap::new(),
            retried_end: None,
        }
    }

    fn leave_turn_key(&mut self, index: usize) {
        self.turns.keys[index] = self.new_turn_key(self.turns.keys[index].bucket);
    }

    /// Returns the present keys that expire as a whole, as far as a node knows their buckets.
    pub(crate) fn expiring_turn_keys(&self, node: usize) -> impl Iterator<Item = TestKey> {
        let keys = self.turns.keys.iter().enumerate();
        let keys = keys.filter(|(_, key)| key.bucket.expires);
        keys.filter_map(move |(index, key)| {
            let record = self
                .state_of(node)?
                .buckets
                .of_name(&TurnBucket::name(index))?;
            Some(subject_of(record, Key::new(key.name.clone(), "")))
        })
    }

    /// Leaves all keys while the cluster may have lost acknowledged writes.
    pub(crate) fn check_losses(&mut self) {
        if self.may_have_lost_writes() {
            (0..self.turns.keys.len()).for_each(|index| self.leave_turn_key(index));
        }
        if self.phase != RunPhase::Converged {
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

    /// Sends the next attempt of the caller whose turn it is.
    pub(crate) fn wake_turn(&mut self, index: usize) {
        if self.turns.keys[index].current.is_none() {
            if !self.has_faults() {
                return;
            }
            let number = self.next_number();
            let wish = self.turns.keys[index].bucket.draw(number, &mut self.random);
            self.begin_turn(index, wish);
        }
        let key = Key::new(self.turns.keys[index].name.clone(), "");
        let mut owners =
            self.readable_owners(vnode_of(&TurnBucket::name(index), self.plan.n, &key));
        owners.retain(|&owner| region_of(&self.plan, owner) == 0);
        let any = self.random.choice(&owners).copied().unwrap_or(0);
        let Some(current) = &mut self.turns.keys[index].current else {
            return;
        };
        current.tries += 1;
        let (tries, is_read) = (current.tries, current.wish.is_read());
        let is_first = tries == 1 && self.chance(0.5);
        let node = owners.first().copied().filter(|_| is_first).unwrap_or(any);
        if tries == 1 && !is_read {
            self.aim_at(node);
        }
        let round_trip = 2 * self.plan.delay + 3 * self.plan.slow_disk;
        let patience = 40 * MS + self.up_to(round_trip * 4) + round_trip * u64::from(tries);
        let ticket = self.next;
        let request = self.turn_request(index, key, ticket);
        self.turns.attempts.insert(ticket, index);
        self.request(Caller::Turn(index), node, &request, patience);
    }

    fn begin_turn(&mut self, index: usize, wish: Wish) {
        self.turns.keys[index].current = Some(Current {
            wish,
            operation: OperationId {
                client: (6, self.random.u64(..2)),
                sequence: self.next_number(),
            },
            began: self.queue.now(),
            tries: 0,
            ticket: 0,
            may_be_applied: false,
        });
    }

    fn turn_request(&mut self, index: usize, key: Key, ticket: u64) -> Request {
        let timeout_ms = milliseconds(3 * self.plan.call_timeout);
        let TurnKey {
            bucket, current, ..
        } = &mut self.turns.keys[index];
        let current = current.as_mut().expect("it is somebody's turn");
        current.ticket = ticket;
        let Wish {
            expiry,
            returns_state,
            ..
        } = current.wish;
        if current.wish.is_read() {
            return Request::Read(ReadRequest {
                bucket: TurnBucket::name(index),
                key,
                path: Vec::new(),
                kind: bucket.kind,
                part: bucket.part_to_read(ticket),
                r: None,
                local: false,
                timeout_ms,
                pr: None,
                monotonic: false,
                scope: Scope::Local,
                precedes_removal: false,
            });
        }
        let mut edits = current.wish.edits.clone();
        edits
            .extend((bucket.expires && expiry != Expiry::Default).then(|| Edit::of_expiry(expiry)));
        let age = self.queue.now() - current.began;
        Request::Write(WriteRequest {
            bucket: TurnBucket::name(index),
            partition: key.partition,
            items: vec![WriteItem {
                sort: key.sort,
                edits,
                context: Vec::new().into(),
                only_if_current: false,
                fingerprint: None,
                excerpt: Vec::new(),
                requirements: Vec::new(),
            }],
            operation: current.operation,
            age_ms: if current.may_be_applied {
                age.div_ceil(MS)
            } else {
                0
            },
            ttl_ms: expiry.ttl_ms().filter(|_| !bucket.expires),
            w: None,
            durability: Some(Durability::Synced),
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

    /// Handles the response to an attempt, or the end of the wait for it.
    pub(crate) fn end_turn_attempt(&mut self, index: usize, response: Option<Response>) {
        let now = self.queue.now();
        let key = &mut self.turns.keys[index];
        let mut pause = 2 * MS + self.random.u64(..2) * self.random.u64(..900 * MS);
        match (key.current.take(), response) {
            (None, _) => {}
            (Some(current), Some(Response::Written(written))) => {
                self.end_turn(index, current, written.state, written.ttl_ms);
            }
            (Some(current), Some(Response::Read(read))) => {
                self.end_turn(index, current, Some(read.state), read.ttl_ms);
            }
            (Some(mut current), failed) => {
                let has_store_failed = failed.as_ref().is_some_and(is_failure_of_store);
                current.may_be_applied |= !matches!(
                    failed,
                    Some(Response::Failed(failure)) if failure.outcome == Outcome::NotApplied
                );
                if current.tries < 12 && now < current.began + 10 * SECOND {
                    key.current = Some(current);
                    pause = self.up_to(20 * MS);
                    // The client waits as long.
                    if has_store_failed {
                        pause += 50 * MS;
                    }
                } else if current.may_be_applied && !current.wish.is_read() {
                    self.leave_turn_key(index);
                }
            }
        }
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
        if self.has_truncated_attempt(index) && !self.turns.is_finishing {
            if current.wish.is_read() {
                return;
            }
            (state, ttl_ms) = (None, None);
        }
        let key = &mut self.turns.keys[index];
        key.unanswered.remove(&current.ticket);
        key.unanswered
            .retain(|_, at| current.began < *at + SHORT_MOMENT);
        if current.wish.is_read() && !key.unanswered.is_empty() {
            return;
        }
        let turn = Turn {
            edits: current.wish.edits,
            expiry: current.wish.expiry,
            during: current.began / MS..=self.queue.now().div_ceil(MS),
            state,
            ttl_ms,
        };
        let (began, ended) = (*turn.during.start(), *turn.during.end());
        let overlaps = |end: &RangeInclusive<u64>| began <= *end.end() && *end.start() <= ended;
        if key.retried_end.as_ref().is_some_and(overlaps) {
            return self.leave_turn_key(index);
        }
        if let Some(ttl_ms) = turn.expiry.ttl_ms().filter(|_| current.may_be_applied) {
            key.retried_end = Some(began + ttl_ms..=ended + ttl_ms);
        }
        self.coverage.count("a turn was checked");
        self.coverage
            .add("a turn was retried", current.may_be_applied.into());
        self.ledger.check(&Observation::TurnTaken {
            key: &format!("{} of {}", key.name, TurnBucket::name(index)),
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
        let mut records =
            states.filter_map(|state| state.buckets.of_name(&TurnBucket::name(index)));
        records.any(|record| {
            let key = Key::new(self.turns.keys[index].name.clone(), "");
            self.turns
                .truncated
                .contains(&subject_of(record, key).prefix)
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

/// Returns whether a store has failed during a write, which it may have kept all the same.
fn is_failure_of_store(response: &Response) -> bool {
    matches!(response, Response::Failed(failure)
        if failure.outcome == Outcome::MaybeApplied
            && matches!(failure.kind, FailureKind::DiskFull | FailureKind::Storage))
}

/// For so long after a node has carried out an attempt that nobody waits for, the manual lets a
/// read show it.
const SHORT_MOMENT: Instant = 45 * MS;
