//! Numbers under test: the two counters, the maximum and the minimum.

use bytes::Bytes;
use fastrand::Rng;

use crate::laws::kind_model::{Edits, KindModel, Rows, row};
use crdt::codec::Encoder;
use crdt::kinds::counter::{self, Share};
use crdt::kinds::{Edit, Leaf, bounded, extremum, map};
use crdt::{Actor, Dot};

/// Returns the part of an actor's share.
pub(crate) fn share_part(actor: Actor) -> Vec<u8> {
    let mut encoder = Encoder::default();
    actor.encode(&mut encoder);
    encoder.finish()
}

/// A counter with observed resets.
pub(crate) struct Counter;

impl KindModel for Counter {
    /// An amount, or `None` for a reset.
    type Operation = Option<i64>;
    type View = i128;
    type Reference = i128;

    fn random(rng: &mut Rng) -> Option<i64> {
        (rng.u8(0..6) > 0).then(|| rng.i64(-9..20))
    }

    fn edits(rows: &Rows, dot: Dot, operation: &Option<i64>) -> Edits {
        let Some(amount) = operation else {
            let reset = |(part, row): (&Bytes, _)| {
                let edit = map::erase(Leaf::Share, row).expect("every row here holds shares");
                edit.map(|edit| (part.clone(), edit))
            };
            return rows.iter().filter_map(reset).collect();
        };
        let part = share_part(dot.actor);
        let row = row(rows, &part);
        let mut share = Share::of(&row).expect("every row here holds shares");
        share.add(dot.counter, *amount);
        vec![(part.into(), Edit::put(&row, share.encode()))]
    }

    fn view(rows: &Rows) -> i128 {
        counter::value(rows.values()).expect("every row here holds shares")
    }

    fn apply(reference: &mut i128, operation: &Option<i64>) {
        *reference = operation.map_or(0, |amount| *reference + i128::from(amount));
    }

    fn reference_view(reference: &i128) -> i128 {
        *reference
    }
}

/// A counter that never falls below 0.
pub(crate) struct Bounded;

/// What a node can do with a bounded counter.
#[derive(Debug)]
pub(crate) enum Operation {
    Add(u64),
    Spend(u64),
    Grant(u64, u64),
}

/// What a single node has: the counter's value, and how much of it the node can spend.
#[derive(Default)]
pub(crate) struct Purse {
    value: i128,
    own: u64,
}

fn ledger(rows: &Rows) -> bounded::Ledger {
    let rows = rows.iter();
    let rows = rows.map(|(part, row)| {
        let node = bounded::node_of(part).expect("every part is a node");
        (node, row)
    });
    bounded::ledger(rows).expect("every row here holds rights")
}

impl KindModel for Bounded {
    type Operation = Operation;
    type View = i128;
    type Reference = Purse;

    fn random(rng: &mut Rng) -> Operation {
        match rng.u8(0..4) {
            0 => Operation::Add(rng.u64(0..30)),
            // The sequential law runs at node 1.
            1 => Operation::Grant(rng.u64(2..4), rng.u64(0..10)),
            _ => Operation::Spend(rng.u64(0..10)),
        }
    }

    fn edits(rows: &Rows, dot: Dot, operation: &Operation) -> Edits {
        let (ledger, node) = (ledger(rows), dot.actor.node);
        let rights = match *operation {
            Operation::Add(amount) => ledger.add(node, amount),
            Operation::Spend(amount) => ledger.spend(node, amount),
            Operation::Grant(to, amount) => ledger.grant(node, to, amount),
        };
        let part = bounded::part(node);
        let edit = |rights: bounded::Rights| Edit::put(&row(rows, &part), rights.encode());
        // A refused operation writes nothing.
        rights
            .ok()
            .map(|rights| (part.clone(), edit(rights)))
            .into_iter()
            .collect()
    }

    fn view(rows: &Rows) -> i128 {
        ledger(rows).value()
    }

    fn apply(reference: &mut Purse, operation: &Operation) {
        match *operation {
            Operation::Add(amount) => {
                reference.value += i128::from(amount);
                reference.own += amount;
            }
            Operation::Spend(amount) if amount <= reference.own => {
                reference.value -= i128::from(amount);
                reference.own -= amount;
            }
            Operation::Grant(_, amount) if amount <= reference.own => reference.own -= amount,
            Operation::Spend(_) | Operation::Grant(..) => {}
        }
    }

    fn reference_view(reference: &Purse) -> i128 {
        reference.value
    }
}

/// A number that only grows.
pub(crate) struct Maximum;

/// A number that only shrinks.
pub(crate) struct Minimum;

const PART: Bytes = Bytes::new();

macro_rules! extremum {
    ($model:ty, $extend:path, $read:path, $choose:path) => {
        impl KindModel for $model {
            /// A number, or `None` for a removal.
            type Operation = Option<i64>;
            type View = Option<i64>;
            type Reference = Option<i64>;

            fn random(rng: &mut Rng) -> Option<i64> {
                (rng.u8(0..6) > 0).then(|| rng.i64(-50..50))
            }

            fn edits(rows: &Rows, _dot: Dot, operation: &Option<i64>) -> Edits {
                let row = row(rows, &PART);
                let edit = match operation {
                    Some(to) => $extend(&row, *to).expect("every row here holds numbers"),
                    None => Some(Edit::remove(&row)),
                };
                edit.map(|edit| (PART, edit)).into_iter().collect()
            }

            fn view(rows: &Rows) -> Option<i64> {
                $read(&row(rows, &PART)).expect("every row here holds numbers")
            }

            fn apply(reference: &mut Option<i64>, operation: &Option<i64>) {
                *reference = operation.map(|to| reference.map_or(to, |held| $choose(held, to)));
            }

            fn reference_view(reference: &Option<i64>) -> Option<i64> {
                *reference
            }
        }
    };
}

extremum!(Maximum, extremum::raise, extremum::max, i64::max);
extremum!(Minimum, extremum::lower, extremum::min, i64::min);
