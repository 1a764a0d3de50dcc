//! The list under test, with the indexes that users know.

use bytes::Bytes;
use fastrand::Rng;

use crate::laws::kind_model::{Edits, KindModel, Rows};
use crdt::kinds::Edit;
use crdt::kinds::list::{Position, item};
use crdt::{Dot, Row};

/// A list of bytes. Indexes are taken modulo the length.
pub(crate) struct List;

/// An operation on a list.
#[derive(Debug)]
pub(crate) enum Operation {
    /// Inserts before the item at an index, or at the end.
    Insert(usize, Vec<u8>),
    Replace(usize, u8),
    Remove(usize),
}

impl KindModel for List {
    type Operation = Operation;
    type View = Vec<u8>;
    type Reference = Vec<u8>;

    fn random(rng: &mut Rng) -> Operation {
        let index = rng.usize(0..1_000);
        match rng.u8(0..6) {
            0 => Operation::Remove(index),
            1 => Operation::Replace(index, rng.u8(..)),
            _ => {
                let count = rng.usize(1..4);
                Operation::Insert(index, (0..count).map(|_| rng.u8(..)).collect())
            }
        }
    }

    fn edits(rows: &Rows, dot: Dot, operation: &Operation) -> Edits {
        let live_dots: Vec<(&Bytes, &Row)> =
            rows.iter().filter(|(_, row)| item(row).is_some()).collect();
        let at = |index: &usize| {
            index
                .checked_rem(live_dots.len())
                .map(|index| live_dots[index])
        };
        match operation {
            Operation::Insert(index, items) => insert(&live_dots, dot, *index, items),
            Operation::Replace(index, byte) => {
                let edit = |row| Edit::put(row, Bytes::copy_from_slice(&[*byte]));
                let place = at(index).map(|(part, row)| (part.clone(), edit(row)));
                place.into_iter().collect()
            }
            Operation::Remove(index) => {
                let place = at(index).map(|(part, row)| (part.clone(), Edit::remove(row)));
                place.into_iter().collect()
            }
        }
    }

    fn view(rows: &Rows) -> Vec<u8> {
        let items = rows.values().filter_map(item);
        items.flat_map(|item| item.value.to_vec()).collect()
    }

    fn apply(reference: &mut Vec<u8>, operation: &Operation) {
        let length = reference.len();
        match operation {
            Operation::Insert(index, items) => {
                let index = index % (length + 1);
                reference.splice(index..index, items.iter().copied());
            }
            Operation::Replace(index, byte) if length > 0 => reference[index % length] = *byte,
            Operation::Remove(index) if length > 0 => {
                reference.remove(index % length);
            }
            Operation::Replace(..) | Operation::Remove(_) => {}
        }
    }

    fn reference_view(reference: &Vec<u8>) -> Vec<u8> {
        reference.clone()
    }
}

fn insert(live_dots: &[(&Bytes, &Row)], dot: Dot, index: usize, items: &[u8]) -> Edits {
    let index = index % (live_dots.len() + 1);
    let position = |index: usize| {
        let (part, _) = live_dots.get(index)?;
        Some(Position::decode(part).expect("every part is a position"))
    };
    let (left, right) = (index.checked_sub(1).and_then(position), position(index));
    let count = u16::try_from(items.len()).expect("few items are inserted at once");
    let run = Position::run(left.as_ref(), right.as_ref(), dot, count).expect("there is room");
    let edits = run.iter().zip(items).map(|(position, byte)| {
        let edit = Edit::put(&Row::default(), Bytes::copy_from_slice(&[*byte]));
        (position.as_bytes().clone(), edit)
    });
    edits.collect()
}
