//! Kinds with one row under test: values, registers and flags.

use bytes::Bytes;
use fastrand::Rng;

use crate::laws::kind_model::{Edits, KindModel, Rows, row};
use crdt::Dot;
use crdt::kinds::flag::{Wins, disable, enable, is_enabled};
use crdt::kinds::{Edit, value};

const PART: Bytes = Bytes::new();

/// `Some` puts a byte, `None` deletes.
type Put = Option<u8>;

fn random_put(rng: &mut Rng) -> Put {
    (rng.u8(0..4) > 0).then(|| rng.u8(..))
}

fn put(rows: &Rows, put: Put) -> Edits {
    let row = row(rows, &PART);
    let edit = match put {
        Some(byte) => Edit::put(&row, Bytes::copy_from_slice(&[byte])),
        None => Edit::remove(&row),
    };
    vec![(PART, edit)]
}

/// A value with siblings. The sequential type has one value at most.
pub(crate) struct Value;

impl KindModel for Value {
    type Operation = Put;
    type View = Vec<Vec<u8>>;
    type Reference = Put;

    fn random(rng: &mut Rng) -> Put {
        random_put(rng)
    }

    fn edits(rows: &Rows, _dot: Dot, operation: &Put) -> Edits {
        put(rows, *operation)
    }

    fn view(rows: &Rows) -> Vec<Vec<u8>> {
        let siblings = value::siblings(&row(rows, &PART));
        siblings
            .iter()
            .map(|sibling| sibling.value.to_vec())
            .collect()
    }

    fn apply(reference: &mut Put, operation: &Put) {
        *reference = *operation;
    }

    fn reference_view(reference: &Put) -> Vec<Vec<u8>> {
        reference.iter().map(|&byte| vec![byte]).collect()
    }
}

/// A register, last writer wins.
pub(crate) struct Register;

impl KindModel for Register {
    type Operation = Put;
    type View = Option<Vec<u8>>;
    type Reference = Put;

    fn random(rng: &mut Rng) -> Put {
        random_put(rng)
    }

    fn edits(rows: &Rows, _dot: Dot, operation: &Put) -> Edits {
        put(rows, *operation)
    }

    fn view(rows: &Rows) -> Option<Vec<u8>> {
        value::latest(&row(rows, &PART)).map(|latest| latest.value.to_vec())
    }

    fn apply(reference: &mut Put, operation: &Put) {
        *reference = *operation;
    }

    fn reference_view(reference: &Put) -> Option<Vec<u8>> {
        reference.map(|byte| vec![byte])
    }
}

fn turn(rows: &Rows, on: bool, wins: Wins) -> Edits {
    let row = row(rows, &PART);
    let edit = if on {
        enable(&row, wins)
    } else {
        disable(&row, wins)
    };
    vec![(PART, edit)]
}

/// A flag where enabling wins.
pub(crate) struct EnableWins;

/// A flag where disabling wins.
pub(crate) struct DisableWins;

macro_rules! flag {
    ($model:ty, $wins:expr) => {
        impl KindModel for $model {
            type Operation = bool;
            type View = bool;
            type Reference = bool;

            fn random(rng: &mut Rng) -> bool {
                rng.bool()
            }

            fn edits(rows: &Rows, _dot: Dot, operation: &bool) -> Edits {
                turn(rows, *operation, $wins)
            }

            fn view(rows: &Rows) -> bool {
                is_enabled(&row(rows, &PART), $wins)
            }

            fn apply(reference: &mut bool, operation: &bool) {
                *reference = *operation;
            }

            fn reference_view(reference: &bool) -> bool {
                *reference
            }
        }
    };
}

flag!(EnableWins, Wins::Enable);
flag!(DisableWins, Wins::Disable);
