//! Every increment counts exactly once, however often and wherever it was retried.
//!
//! The i-th increment of a key adds or subtracts 8 to the power of i. So the digits of the value in
//! base 8 (from -3 to 4) say how often each increment was counted.
//!
//! | events of the increment | how often it may count |
//! |---|---|
//! | owners hold some of them | once |
//! | owners hold none: a crash exceeded their durability level | never or once |
//! | a reset that the owners hold covers all that they hold | never |
//! | such a reset covers some of them | never, unless its record was lost or has expired |
//! | a reset of them was lost with disks | never or once: the next increment may include it |
//! | an event was lost with every disk that held it | once more: as above, without its record |

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use super::Observation;
use crate::sim::ledger::{Ledger, LedgerEntry};
use crdt::kinds::Leaf;
use crdt::kinds::counter::{self, Share};
use crdt::kinds::map::Path;
use crdt::{Actor, Clock, Dot, Row};
use protocol::event::Effect;
use protocol::keys::KeyPrefix;
use protocol::messages::{Range, Selection};
use protocol::storage::Source;
use protocol::vnode::clears::Clears;
use protocol::vnode::{Limits, read_rows};

pub(super) fn check(observation: &Observation<'_>, ledger: &Ledger) -> Result<(), String> {
    let Observation::Converged(nodes) = observation else {
        return Ok(());
    };
    for (subject, path) in counters(ledger) {
        let at = &ledger.subjects[subject];
        let path = &path;
        let counter = Counter { subject, path };
        for resting in nodes.iter().filter(|_| !at.is_dropped) {
            let Some(vnode) = resting.manager.vnode(at.vnode) else {
                continue;
            };
            let value = value(&at.prefix, path, resting.source)?;
            let checked = counter.check(value, vnode.clock(), ledger);
            checked.map_err(|what| {
                let node = resting.node;
                let prefix = &at.prefix;
                format!("node {node}, {prefix:?} {path:?}, value {value}: {what}")
            })?;
        }
    }
    Ok(())
}

/// Returns every counter that a client changed: its key, and its path if it is a field of a map.
fn counters(ledger: &Ledger) -> BTreeSet<(usize, Path)> {
    let mut counters = BTreeSet::new();
    for operation in &ledger.operations {
        for key_change in &operation.changes {
            let increments = operation.increments_of(key_change.subject);
            counters.extend(increments.map(|(path, _)| (key_change.subject, path.clone())));
        }
    }
    counters
}

/// Returns the stored value of a counter.
fn value(prefix: &KeyPrefix, path: &Path, source: &dyn Source) -> Result<i128, String> {
    let (from, to) = prefix.leaf_range(path, Leaf::Share);
    let range = Range {
        from: from.into(),
        to: to.into(),
        reverse: false,
        limit: None,
    };
    let rows = read_rows(
        source,
        &Selection::Range(range),
        &Clears::default(),
        &Limits::default(),
    );
    let rows = rows.map_err(|error| error.to_string())?;
    let rows = rows.map_err(|refusal| format!("{refusal:?}"))?;
    let rows: Vec<Row> = rows.rows.into_iter().map(|keyed| keyed.row).collect();
    counter::value(&rows).map_err(|error| error.to_string())
}

/// A counter: a key, or a field of a map.
struct Counter<'a> {
    subject: usize,
    path: &'a Path,
}

impl Counter<'_> {
    fn check(&self, value: i128, clock: &Clock, ledger: &Ledger) -> Result<(), String> {
        let mut rest = value;
        for (index, operation) in ledger.operations.iter().enumerate() {
            let mut increments = operation.increments_of(self.subject);
            let Some((_, amount)) = increments.find(|(path, _)| *path == self.path) else {
                continue;
            };
            // The lower digits have already been subtracted from the rest.
            let weight = i128::from(amount.unsigned_abs());
            let digit = (rest / weight).rem_euclid(8);
            let digit = if digit > 4 { digit - 8 } else { digit };
            rest -= digit * weight;
            let times = digit * i128::from(amount.signum());
            let expected = self.expected(index, clock, ledger);
            if !expected.contains(&times) {
                let id = operation.id;
                let dots = self.events(ledger).filter(|e| e.operation == Some(index));
                let dots: Vec<String> = dots.map(|entry| entry.event.dot.to_string()).collect();
                return Err(format!(
                    "{id} ({amount}, events {dots:?}) counts {times} times, expected {expected:?}"
                ));
            }
        }
        if rest == 0 {
            Ok(())
        } else {
            Err(format!("{rest} does not belong to any increment"))
        }
    }

    /// Returns how often an increment may count.
    fn expected(&self, operation: usize, clock: &Clock, ledger: &Ledger) -> RangeInclusive<i128> {
        let is_here = |entry: &&LedgerEntry| clock.contains(entry.event.dot);
        let (resets, increments): (Vec<_>, Vec<_>) = self.events(ledger).partition(|entry| {
            let effect = entry.event.operation.map(|operation| operation.effect);
            effect == Some(Effect::Removal)
        });
        let (there, lost): (Vec<_>, Vec<_>) = resets.into_iter().partition(is_here);
        let is_reset_by = |resets: &[&LedgerEntry], dot: &Dot| {
            let places = self.places_of(*dot, clock, ledger);
            let mut resets = resets.iter().copied().filter_map(reset_of);
            resets.any(|(actor, upto)| {
                let mut places = places.iter();
                places.any(|place| actor == place.actor && place.counter <= upto)
            })
        };
        let is_reset = |dot: &&Dot| is_reset_by(&there, dot);
        let of_it = increments.iter().filter(|e| e.operation == Some(operation));
        let of_it = of_it.map(|entry| entry.event.dot);
        let (dots, gone): (Vec<Dot>, Vec<Dot>) = of_it.partition(|&dot| clock.contains(dot));
        // The total of a later event of the same actor may include an increment whose own event and
        // record were lost.
        let carried = gone.iter().filter(|dot| {
            let later = increments.iter().filter(|entry| is_here(entry));
            let mut later = later.filter(|entry| entry.operation.is_some());
            let has_later = later.any(|entry| {
                entry.event.dot.actor == dot.actor && entry.event.dot.counter > dot.counter
            });
            has_later && !is_reset(dot)
        });
        let carried = i128::try_from(carried.count()).unwrap_or(i128::MAX);
        // Before disks lose a reset or the attempt that it removed, an owner may already have
        // cancelled the other attempts, as the client's delete requires.
        let was_deleted = gone.iter().any(|dot| is_reset(&dot))
            || dots.iter().chain(&gone).any(|dot| is_reset_by(&lost, dot));
        match (dots.len(), dots.iter().filter(is_reset).count()) {
            (0, _) => 0..=carried.max(1),
            (_, 0) if was_deleted => 0..=1 + carried,
            (_, 0) => 1..=1 + carried,
            (all, reset) if all == reset => 0..=carried,
            _ => 0..=i128::from(ledger.has_loss) + carried,
        }
    }

    /// Returns the dot of an increment, and a dot for each share into which a fold has moved it.
    fn places_of(&self, increment: Dot, clock: &Clock, ledger: &Ledger) -> Vec<Dot> {
        let mut places = vec![increment];
        for LedgerEntry { event, .. } in self.events(ledger) {
            let upto = ledger
                .moves
                .get(&event.dot)
                .filter(|_| clock.contains(event.dot));
            let is_moved = |place: &Dot| {
                event.row.actor() == Some(place.actor)
                    && upto.is_some_and(|&upto| place.counter <= upto)
            };
            let first = Dot::new(event.dot.actor, event.first);
            if places.iter().any(is_moved) && !ledger.moves.contains_key(&first) {
                let into = ledger
                    .entry(first)
                    .and_then(|entry| entry.event.row.actor());
                places.extend(into.map(|actor| Dot::new(actor, 1)));
            }
        }
        places
    }

    /// Returns all events of this counter.
    fn events<'a>(&'a self, ledger: &'a Ledger) -> impl Iterator<Item = &'a LedgerEntry> {
        let of_key = ledger.entries_of(&ledger.subjects[self.subject].prefix);
        of_key.filter(move |entry| {
            entry.event.row.leaf() == Leaf::Share && entry.event.row.path() == *self.path
        })
    }
}

/// Returns the actor whose increments a reset removed, and the last one that it removed.
fn reset_of(entry: &LedgerEntry) -> Option<(Actor, u64)> {
    let share = Share::decode(entry.body.as_ref()?).ok()?;
    Some((entry.event.row.actor()?, share.reset_part().upto))
}
