//! The clients of strong keys. Their requests may arrive after a later attempt. The
//! [`History`](crate::history::History) of the ledger judges what they are told.

use std::collections::BTreeMap;
use std::time::Duration;

use super::calls::CallEnd;
use super::features::Feature;
use super::queue::{Instant, MS, SECOND};
use super::requests::{Caller, milliseconds};
use super::simulation::Simulation;
use crate::invariants::Violation;
use ring::BucketId;
use wire::{
    Key, OperationId, Precondition, Request, Response, StrongAction, StrongRequest, StrongResponse,
    StrongTtl,
};

/// The name of the bucket.
pub(super) const BUCKET: &str = "strong";
const CLIENTS: usize = 3;
/// After this time clients move on to new keys, so that old tombstones can be purged.
const KEY_LIFE: Instant = 6 * SECOND;

/// The clients.
#[derive(Debug, Default)]
pub(crate) struct StrongClients {
    tasks: [Option<Task>; CLIENTS],
    /// The version of each key that some client has seen last.
    versions: BTreeMap<usize, u64>,
    /// The keys that are still to be read after the faults.
    unread: Vec<usize>,
    /// The values that the reads after the faults have found.
    pub(super) values: StrongValues,
}

/// The values of strong keys.
pub(crate) type StrongValues = BTreeMap<Key, Vec<u8>>;

/// An operation on a key.
#[derive(Debug)]
struct Task {
    generation: BucketId,
    key: usize,
    action: StrongAction,
    sequence: u64,
    began: Instant,
    /// The number of the operation in the history.
    operation: usize,
    may_be_applied: bool,
}

impl StrongClients {
    pub(crate) fn generation_for(&self, client: usize) -> Option<BucketId> {
        Some(self.tasks[client].as_ref()?.generation)
    }
}

impl Simulation {
    pub(crate) fn start_strong_clients(&mut self) {
        if self.plan.has(Feature::StrongKeys) {
            (0..CLIENTS).for_each(|client| self.wake_after(Caller::Strong(client), SECOND));
        }
    }

    /// Makes the next call of a client, to any nodes.
    pub(crate) fn wake_strong_client(&mut self, client: usize) {
        self.set_time_of_history();
        let node = self.random.usize(..self.nodes.len());
        let task = self.strong.tasks[client].take();
        let Some(task) = task.or_else(|| self.next_strong_task(node)) else {
            return self.wake_after(Caller::Strong(client), 200 * MS);
        };
        let request = Request::Strong(StrongRequest {
            action: task.action.clone(),
            operation: OperationId {
                client: (2, 0),
                sequence: task.sequence,
            },
            age_ms: self.age_ms(task.began, task.may_be_applied),
            ..self.strong_read(key_of(task.key))
        });
        self.strong.tasks[client] = Some(task);
        let nodes = self.in_client_order((0..self.nodes.len()).collect(), true);
        self.call(Caller::Strong(client), request, &nodes);
    }

    /// Returns the request that reads a key of the bucket.
    pub(crate) fn strong_read(&self, key: Key) -> StrongRequest {
        StrongRequest {
            bucket: BUCKET.to_owned(),
            key,
            action: StrongAction::Get,
            operation: OperationId {
                client: (2, 1),
                sequence: self.next,
            },
            age_ms: 0,
            timeout_ms: milliseconds(self.plan.call_timeout),
        }
    }

    fn next_strong_task(&mut self, node: usize) -> Option<Task> {
        let generation = self.generation_at(node, BUCKET);
        let generation =
            generation.filter(|generation| !self.ledger.dropped.contains(generation))?;
        let sequence = self.next_number();
        let newest = self.newest_strong_key();
        let (key, action) = if !self.has_faults() {
            (self.strong.unread.pop()?, StrongAction::Get)
        } else if self.chance(0.1) {
            (self.random.usize(..=newest), StrongAction::Get)
        } else {
            let key = newest - self.random.usize(..2);
            (key, self.strong_action(key, sequence))
        };
        // Each generation has other keys.
        let earlier = generation.0.wrapping_sub(BucketId::of_name(BUCKET).0);
        let number = 1_000 * usize::try_from(earlier).unwrap_or(0) + key;
        Some(Task {
            generation,
            key,
            operation: self.ledger.history.call(number, action.clone()),
            action,
            sequence,
            began: self.queue.now(),
            may_be_applied: false,
        })
    }

    fn newest_strong_key(&self) -> usize {
        let time = self.queue.now().min(self.plan.fault_phase);
        2 * usize::try_from(time / KEY_LIFE).unwrap_or(0) + 1
    }

    fn strong_action(&mut self, key: usize, sequence: u64) -> StrongAction {
        let value = Some(sequence.to_string().into_bytes().into());
        let known = Precondition::Version(self.strong.versions.get(&key).copied().unwrap_or(1));
        let (value, condition) = match self.random.u32(..10) {
            0..3 => return StrongAction::Get,
            3 => (value, Precondition::None),
            4 => (value, Precondition::Absent),
            5..7 => (value, known),
            7 => (None, known),
            _ => (None, Precondition::None),
        };
        let expires = value.is_some() && self.chance(0.3);
        let mut write = StrongAction::Write {
            value,
            condition,
            ttl_ms: None,
            extended_ttl: None,
        };
        if expires {
            write.set_ttl(match self.random.u64(50..4_000) {
                ttl_ms @ ..3_000 => StrongTtl::After(ttl_ms),
                _ => StrongTtl::Keep,
            });
        }
        write
    }

    pub(crate) fn end_strong_call(&mut self, client: usize, end: CallEnd) {
        let Some(mut task) = self.strong.tasks[client].take() else {
            return;
        };
        let mut longest_pause = 100 * MS;
        task.may_be_applied |= end.has_unknown_attempt;
        if let Some(Response::Strong(response)) = end.into_response() {
            self.learn_strong(&task, response);
            longest_pause = 2 * self.plan.think;
        } else {
            self.strong.tasks[client] = self.keep_or_give_up(task);
        }
        let pause = self.up_to(longest_pause);
        self.wake_after(Caller::Strong(client), pause);
    }

    fn keep_or_give_up(&mut self, task: Task) -> Option<Task> {
        let age_ms = (self.queue.now() - task.began) / MS;
        let is_late = self.retry_window().has_passed(age_ms) && !task.action.is_read();
        let is_dropped = self.ledger.dropped.contains(&task.generation);
        if !task.may_be_applied && self.has_faults() && self.chance(0.1) {
            self.coverage.count("a strong operation was not applied");
            self.ledger.history.withdraw(task.operation);
            None
        } else if is_late || is_dropped || (self.has_faults() && self.chance(0.01)) {
            self.coverage.count("a strong operation was given up");
            None
        } else {
            Some(task)
        }
    }

    fn set_time_of_history(&mut self) {
        let now = Duration::from_micros(self.queue.now());
        self.ledger.history.set_time(now);
    }

    fn learn_strong(&mut self, task: &Task, response: StrongResponse) {
        self.set_time_of_history();
        if let StrongResponse::Entry {
            ttl_ms: Some(_), ..
        } = response
        {
            self.coverage.count("a strong key that expires was read");
            // The last read of a key comes after its expiry.
            self.strong.unread.push(task.key);
        }
        if let StrongResponse::Entry { version, .. } | StrongResponse::Written { version, .. } =
            response
            && version > 0
        {
            self.strong.versions.insert(task.key, version);
        }
        note_value(&mut self.strong.values, key_of(task.key), &response);
        self.coverage.count(match response {
            StrongResponse::Written {
                is_repeated: true, ..
            } => "a strong retry learnt the first outcome",
            StrongResponse::Written {
                is_applied: true, ..
            } => "a strong write was applied",
            StrongResponse::Written { .. } => "the condition of a strong write failed",
            StrongResponse::Entry { .. } | StrongResponse::Lease { .. } => "a strong key was read",
        });
        if let Err(what) = self.ledger.history.answer(task.operation, response) {
            self.ledger.violate("strong_keys", what);
        }
    }

    /// Lets the clients finish their operations after the faults, and read every key.
    pub(crate) fn read_strong_keys(&mut self) -> Result<(), Violation> {
        if !self.plan.has(Feature::StrongKeys) {
            return Ok(());
        }
        self.strong.unread = (0..=self.newest_strong_key()).collect();
        self.strong.values.clear();
        let is_done = self.run_until_done(60 * SECOND, |simulation| {
            let mut generations = simulation
                .ledger
                .generations
                .get(BUCKET)
                .into_iter()
                .flatten();
            let is_dropped = generations.all(|known| simulation.ledger.dropped.contains(known));
            let is_read = is_dropped || simulation.strong.unread.is_empty();
            is_read && simulation.strong.tasks.iter().all(Option::is_none)
        })?;
        if !is_done {
            let open = self.strong.tasks.iter().flatten().next();
            let what = format!("a minute after the last fault, {open:?} has no answer");
            self.ledger.violate("progress", what);
        }
        Ok(())
    }
}

/// Records what the read of a strong key has found.
pub(crate) fn note_value(values: &mut StrongValues, key: Key, response: &StrongResponse) {
    match response {
        StrongResponse::Entry {
            value: Some(value), ..
        } => _ = values.insert(key, value.to_vec()),
        StrongResponse::Entry { value: None, .. } => _ = values.remove(&key),
        StrongResponse::Written { .. } | StrongResponse::Lease { .. } => {}
    }
}

fn key_of(number: usize) -> Key {
    Key::new(number.to_string(), "")
}
