//! Kinds with elements under test: the three sets, and the sketch that counts them.

use std::collections::BTreeSet;

use bytes::Bytes;
use fastrand::Rng;

use crate::laws::kind_model::{Edits, KindModel, Rows, row};
use crdt::kinds::{Edit, hll, remove_wins, set};
use crdt::{Dot, Row};

/// An operation on a set.
#[derive(Debug)]
pub(crate) enum Operation {
    Add(u8),
    Remove(u8),
    Clear,
}

fn random(rng: &mut Rng) -> Operation {
    match rng.u8(0..9) {
        0 => Operation::Clear,
        1..4 => Operation::Remove(rng.u8(0..5)),
        _ => Operation::Add(rng.u8(0..5)),
    }
}

fn apply(reference: &mut BTreeSet<u8>, operation: &Operation) {
    match operation {
        Operation::Add(element) => {
            reference.insert(*element);
        }
        Operation::Remove(element) => {
            reference.remove(element);
        }
        Operation::Clear => reference.clear(),
    }
}

fn elements(rows: &Rows, contains: fn(&Row) -> bool) -> BTreeSet<u8> {
    let rows = rows.iter().filter(|(_, row)| contains(row));
    rows.map(|(part, _)| part[0]).collect()
}

fn part(element: u8) -> Bytes {
    Bytes::copy_from_slice(&[element])
}

macro_rules! set {
    ($model:ident, $kind:ident, $clear:expr) => {
        impl KindModel for $model {
            type Operation = Operation;
            type View = BTreeSet<u8>;
            type Reference = BTreeSet<u8>;

            fn random(rng: &mut Rng) -> Operation {
                random(rng)
            }

            fn edits(rows: &Rows, _dot: Dot, operation: &Operation) -> Edits {
                let edit = |element: &u8| row(rows, &[*element]);
                match operation {
                    Operation::Add(e) => vec![(part(*e), $kind::add(&edit(e)))],
                    Operation::Remove(e) => vec![(part(*e), $kind::remove(&edit(e)))],
                    Operation::Clear => {
                        let rows = rows.iter();
                        rows.map(|(part, row)| (part.clone(), $clear(row)))
                            .collect()
                    }
                }
            }

            fn view(rows: &Rows) -> BTreeSet<u8> {
                elements(rows, $kind::contains)
            }

            fn apply(reference: &mut BTreeSet<u8>, operation: &Operation) {
                apply(reference, operation);
            }

            fn reference_view(reference: &BTreeSet<u8>) -> BTreeSet<u8> {
                reference.clone()
            }
        }
    };
}

/// A set where adds win.
pub(crate) struct AddWins;

/// A set where removals win.
pub(crate) struct RemoveWins;

set!(AddWins, set, set::remove);
set!(RemoveWins, remove_wins, Edit::remove);

/// A set that accepts no removals.
pub(crate) struct GrowOnly;

impl KindModel for GrowOnly {
    type Operation = u8;
    type View = BTreeSet<u8>;
    type Reference = BTreeSet<u8>;

    fn random(rng: &mut Rng) -> u8 {
        rng.u8(0..20)
    }

    fn edits(rows: &Rows, _dot: Dot, element: &u8) -> Edits {
        vec![(part(*element), set::add(&row(rows, &[*element])))]
    }

    fn view(rows: &Rows) -> BTreeSet<u8> {
        elements(rows, set::contains)
    }

    fn apply(reference: &mut BTreeSet<u8>, element: &u8) {
        reference.insert(*element);
    }

    fn reference_view(reference: &BTreeSet<u8>) -> BTreeSet<u8> {
        reference.clone()
    }
}

/// A sketch. It counts a few dozen different things exactly.
pub(crate) struct Sketch;

impl KindModel for Sketch {
    type Operation = u8;
    type View = u64;
    type Reference = BTreeSet<u8>;

    fn random(rng: &mut Rng) -> u8 {
        rng.u8(0..25)
    }

    fn edits(rows: &Rows, _dot: Dot, thing: &u8) -> Edits {
        let hash = (u64::from(*thing) + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let observation = hll::observation(hash);
        let edit = hll::observe(
            &row(rows, &[observation.block]),
            [(observation.index, observation.rank)],
        );
        let edit = edit.expect("every row here holds registers");
        edit.map(|edit| (part(observation.block), edit))
            .into_iter()
            .collect()
    }

    fn view(rows: &Rows) -> u64 {
        let blocks: Result<Vec<_>, _> = rows.values().map(hll::Block::of).collect();
        hll::estimate(&blocks.expect("every row here holds registers"))
    }

    fn apply(reference: &mut BTreeSet<u8>, thing: &u8) {
        reference.insert(*thing);
    }

    fn reference_view(reference: &BTreeSet<u8>) -> u64 {
        reference.len() as u64
    }
}
