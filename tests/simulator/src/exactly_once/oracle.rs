//! The oracle: it records what was done, and computes what the owners must show at the end.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::KEYS;
use super::operation::RetriedOperation;
use super::vnode_on_disk::{VnodeOnDisk, prefix};
use crdt::dots::DotSet;
use crdt::kinds::map::Path;
use crdt::kinds::{Leaf, counter, counter::Share};
use crdt::{Actor, Clock, Context, Dot, OpId};
use protocol::event::Effect;
use protocol::keys::RowKey;
use protocol::messages::Change;

/// An event, as the oracle records it.
#[derive(Debug)]
pub(super) struct RecordedEvent {
    pub(super) row: RowKey,
    pub(super) operation: Option<OpId>,
    pub(super) effect: Option<Effect>,
    /// `Some` if the event wrote a version; the inner value is the version's expiry.
    pub(super) version: Option<Option<u64>>,
    /// If the event is a reset: the share that it removed, up to which increment.
    reset: Option<(Actor, u64)>,
    pub(super) covers: Context,
    /// The covered events that the client had not seen.
    pub(super) unseen: DotSet,
}

impl fmt::Display for RecordedEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { effect, covers, .. } = self;
        match self.operation {
            Some(id) => write!(f, "{id} {effect:?} over {covers:?}"),
            None => write!(f, "made by the vnode itself"),
        }
    }
}

/// All events of a run.
#[derive(Debug, Default)]
pub(super) struct RetryOracle(pub(super) BTreeMap<Dot, RecordedEvent>);

impl RetryOracle {
    /// Records an event. A put covers what its client had seen; all other operations cover what
    /// their vnode had seen. Removals that a vnode makes by itself must follow from these.
    pub(super) fn record(
        &mut self,
        Change { event, delta }: &Change,
        operation: Option<&RetriedOperation>,
    ) {
        let effect = event.operation.map(|operation| operation.effect);
        let version = delta.versions().get(&event.dot);
        let share = version.filter(|_| effect == Some(Effect::Removal));
        let share = share.and_then(|version| Share::decode(&version.body).ok());
        let is_put = event.row.leaf() == Leaf::Value && effect == Some(Effect::Carried);
        let context = operation.filter(|_| is_put).map(RetriedOperation::context);
        let recorded = RecordedEvent {
            row: event.row.clone(),
            operation: event.operation.map(|operation| operation.id),
            effect,
            version: version.map(|version| version.expires_ms),
            reset: share.and_then(|share| Some((event.row.actor()?, share.reset_part().upto))),
            covers: match (context, event.operation) {
                (Some(seen), _) => seen,
                (None, Some(_)) => delta.context().clone(),
                (None, None) => Context::default(),
            },
            unseen: event.covers.clone(),
        };
        self.0.entry(event.dot).or_insert(recorded);
    }

    /// Returns the events of one operation.
    pub(super) fn dots_of(&self, id: OpId) -> impl Iterator<Item = Dot> {
        let events = self.0.iter();
        let own = events.filter(move |(_, recorded)| recorded.operation == Some(id));
        own.map(|(&dot, _)| dot)
    }

    /// Checks one owner after all data was exchanged.
    pub(super) fn check(
        &self,
        owner: &VnodeOnDisk,
        operations: &[RetriedOperation],
        now_ms: u64,
    ) -> Result<(), String> {
        let clock = owner.vnode.clock();
        for operation in operations {
            let is_there = self.dots_of(operation.id()).any(|dot| clock.contains(dot));
            if operation.was_applied && operation.writes() && !is_there {
                return Err(format!(
                    "{} was applied, but the owner lacks it",
                    operation.id()
                ));
            }
        }
        self.check_rows(owner, operations, now_ms)?;
        for key in 0..KEYS {
            for path in counters_of(key, operations) {
                self.check_counter(owner, key, &path, operations)?;
            }
        }
        Ok(())
    }

    /// Checks that the sum contains every applied increment once, unless a reset removed it.
    fn check_counter(
        &self,
        owner: &VnodeOnDisk,
        key: u8,
        path: &Path,
        operations: &[RetriedOperation],
    ) -> Result<(), String> {
        let range = prefix(key).leaf_range(path, Leaf::Share);
        let value = counter::value(&owner.rows_between(range)).map_err(|e| e.to_string())?;
        let mut rest = value;
        for operation in operations {
            let Some(amount) = operation.increment_of(key, path) else {
                continue;
            };
            // The lower digits have already been subtracted from the rest.
            let weight = i128::from(amount.unsigned_abs());
            let digit = (rest / weight).rem_euclid(8);
            let digit = if digit > 4 { digit - 8 } else { digit };
            rest -= digit * weight;
            let times = digit * i128::from(amount.signum());
            let expected = self.expected(operation.id(), key, path, owner.vnode.clock());
            if !expected.contains(&times) {
                let node = owner.node;
                let id = operation.id();
                return Err(format!(
                    "at owner {node}, {id} ({amount}) counts {times} times, expected {expected:?}"
                ));
            }
        }
        if rest == 0 {
            Ok(())
        } else {
            Err(format!("{rest} does not belong to any increment"))
        }
    }

    /// Returns how often an increment may count. A reset of one duplicate removes all.
    fn expected(&self, id: OpId, key: u8, path: &Path, clock: &Clock) -> &'static [i128] {
        let prefix = prefix(key);
        let here = |(dot, recorded): &(&Dot, &RecordedEvent)| {
            let is_of_counter = recorded.row.is_of(&prefix) && recorded.row.path() == *path;
            is_of_counter && recorded.row.leaf() == Leaf::Share && clock.contains(**dot)
        };
        let events: Vec<(&Dot, &RecordedEvent)> = self.0.iter().filter(here).collect();
        let is_reset = |dot: Dot| {
            let mut resets = events.iter().filter_map(|(_, recorded)| recorded.reset);
            resets.any(|(actor, upto)| actor == dot.actor && dot.counter <= upto)
        };
        let own = events.iter().filter(|(_, recorded)| {
            recorded.operation == Some(id) && matches!(recorded.effect, Some(Effect::Increment(_)))
        });
        let own: Vec<Dot> = own.map(|(dot, _)| **dot).collect();
        match own.iter().filter(|&&dot| is_reset(dot)).count() {
            0 if own.is_empty() => &[0],
            0 => &[1],
            _ => &[0],
        }
    }
}

/// Returns the counters of a key that some operation incremented.
fn counters_of(key: u8, operations: &[RetriedOperation]) -> BTreeSet<Path> {
    let increments = operations.iter().flat_map(RetriedOperation::increments);
    let of_key = increments.filter(|(of, ..)| *of == key);
    of_key.map(|(_, path, _)| path.clone()).collect()
}
