//! Checks the edits of a write, and converts them to the actions of a vnode.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde_bytes::ByteBuf;
use xxhash_rust::xxh3::xxh3_64;

use super::failure;
use super::kinds::{KindEntry, kind_entry};
use super::location::{KeyLocation, path};
use crate::vnode::core::{Action, FieldEdit};
use crdt::kinds::list::Position;
use crdt::kinds::rules::Update;
use crdt::kinds::{Leaf, hll};
use crdt::{Actor, Dot, OpId};
use wire::{Edit, Failure, Kind, Mutation, WriteItem};

pub(super) fn edits(
    location: &KeyLocation<'_>,
    item: WriteItem,
    operation: OpId,
) -> Result<Vec<FieldEdit>, Failure> {
    let mut edits: Vec<FieldEdit> = Vec::with_capacity(item.edits.len());
    for (index, mut edit) in item.edits.into_iter().enumerate() {
        location.check_kind(&edit.path, edit.kind)?;
        let path = path(&edit.path)?;
        shorten_neighbour(&mut edit.mutation);
        let action = action(edit, operation, index, &location.bucket.name)?;
        edits.push(FieldEdit { path, action });
    }
    if edits.len() > 1 && changes_deleted_field(&edits, |_| true) && !only_rewrites_fields(&edits) {
        return Err(failure::bad_request(
            &"a write deletes a field and changes it too; nothing was written: do one after the \
              other",
        ));
    }
    Ok(edits)
}

fn changes_deleted_field(edits: &[FieldEdit], includes: fn(&FieldEdit) -> bool) -> bool {
    let is_kept = |edit: &FieldEdit| !matches!(edit.action, Action::Clear(_));
    let mut sorted = Vec::from_iter(
        edits
            .iter()
            .filter(|edit| includes(edit))
            .map(|edit| (edit.path.names(), is_kept(edit))),
    );
    // After sorting, any change inside a deleted field directly follows the delete.
    sorted.sort_unstable();
    let mut pairs = sorted.iter().zip(sorted.iter().skip(1));
    pairs.any(|(&(path, is_kept), (next, _))| !is_kept && next.starts_with(path))
}

/// Returns whether each delete that meets another change names one kind of a field, and that kind
/// is either left alone, or is a single row that is written afterwards. Otherwise the order of the
/// events would depend on the stored rows, and two attempts could not be matched.
fn only_rewrites_fields(edits: &[FieldEdit]) -> bool {
    let mut is_writable = BTreeMap::new();
    for FieldEdit { path, action } in edits {
        let leaf = match action {
            Action::Clear(None) => continue,
            Action::Clear(Some(leaf)) => {
                if is_writable
                    .insert((path.names(), *leaf), !action.is_of_range())
                    .is_some()
                {
                    return false;
                }
                continue;
            }
            Action::Put(_) => Leaf::Value,
            Action::PutDefault(_) => Leaf::Register,
            Action::Increment(_) => Leaf::Share,
            Action::Bounded(_) => Leaf::Rights,
            Action::Update(leaf, _) => *leaf,
        };
        if !*is_writable.entry((path.names(), leaf)).or_insert(true) {
            return false;
        }
    }
    !changes_deleted_field(edits, |edit| {
        !matches!(edit.action, Action::Clear(Some(_))) || edit.path.names().is_empty()
    })
}

/// Returns the action of a mutation in a field of this kind.
fn action(edit: Edit, operation: OpId, index: usize, bucket: &str) -> Result<Action, Failure> {
    let Edit { kind, mutation, .. } = edit;
    let name = failure::name_of(&mutation);
    let wrong = || failure::wrong_mutation(bucket, kind, name);
    let KindEntry {
        leaf, undeletable, ..
    } = kind_entry(kind);
    if mutation == Mutation::Delete {
        return match undeletable {
            Some(why) => Err(failure::bad_request(&why)),
            None => Ok(Action::Clear(leaf)),
        };
    }
    let leaf = leaf.ok_or_else(wrong)?;
    let action = match (mutation, kind) {
        (Mutation::Increment(0), Kind::BoundedCounter) => {
            return Err(failure::bad_request(
                &"a bounded counter changes by 1 to 2^63 - 1 at a time; nothing was written",
            ));
        }
        (Mutation::Increment(amount), Kind::BoundedCounter) => Action::Bounded(amount),
        (Mutation::Increment(amount), Kind::Counter) => Action::Increment(amount),
        (Mutation::Put(value), Kind::Value) => Action::Put(bytes(value)),
        (Mutation::Put(registers), Kind::Sketch) => {
            join_registers(leaf, &registers).ok_or_else(wrong)?
        }
        (Mutation::Put(value), _) => Action::one(leaf, Update::Assign(bytes(value))),
        (Mutation::PutDefault(value), Kind::Register) => Action::PutDefault(bytes(value)),
        (Mutation::Offer(number), _) => Action::one(leaf, Update::Offer(number)),
        (Mutation::Switch(on), _) => Action::one(leaf, Update::Switch(on)),
        (Mutation::Add(things), Kind::Sketch) => {
            let hashes = things.iter().map(|thing| xxh3_64(thing));
            Action::Update(leaf, hll::updates(hashes))
        }
        (Mutation::Add(elements), _) => Action::each(leaf, all_bytes(elements), &Update::Add),
        (Mutation::Remove(parts), _) => Action::each(leaf, all_bytes(parts), &Update::Remove),
        (
            Mutation::Insert {
                after,
                before,
                items,
            },
            Kind::List,
        ) => {
            let maker = maker(operation, index);
            let positions = positions(after.as_ref(), before.as_ref(), items.len(), maker)?;
            let items = all_bytes(items).into_iter().map(Update::Insert);
            Action::Update(leaf, positions.into_iter().zip(items).collect())
        }
        (
            Mutation::Delete
            | Mutation::Increment(_)
            | Mutation::Insert { .. }
            | Mutation::Expire(_)
            | Mutation::PutDefault(_),
            _,
        ) => {
            return Err(wrong());
        }
    };
    if action.is_of_kind() {
        Ok(action)
    } else {
        Err(wrong())
    }
}

/// Converts a value without copying.
fn bytes(value: ByteBuf) -> Bytes {
    Bytes::from(value.into_vec())
}

fn all_bytes(values: Vec<ByteBuf>) -> Vec<Bytes> {
    values.into_iter().map(bytes).collect()
}

/// Returns the action that joins registers into a sketch. The registers come as an export writes
/// them: the number of a block, then the block. `None` if the bytes are invalid.
fn join_registers(leaf: Leaf, registers: &[u8]) -> Option<Action> {
    let (&number, block) = registers.split_first()?;
    let block = hll::Block::decode(block).ok()?;
    let ranks = (0..=u8::MAX).zip(*block.ranks());
    let offers = ranks.filter(|&(_, rank)| rank > 0).collect();
    let update = (Bytes::from(vec![number]), Update::Observe(offers));
    (usize::from(number) < hll::BLOCKS).then(|| Action::Update(leaf, vec![update]))
}

/// Replaces the neighbour of an append or a prepend, if its position has become long.
fn shorten_neighbour(mutation: &mut Mutation) {
    let Mutation::Insert { after, before, .. } = mutation else {
        return;
    };
    let (neighbour, shorten): (_, fn(&Position) -> _) = match (after, before) {
        (Some(last), None) => (last, Position::short_successor),
        (None, Some(first)) => (first, Position::short_predecessor),
        (Some(_), Some(_)) | (None, None) => return,
    };
    if let Some(short) = Position::decode(neighbour).ok().as_ref().and_then(shorten) {
        *neighbour = short.as_bytes().to_vec().into();
    }
}

/// Returns positions between two neighbours. Positions depend only on the request, so a retry with
/// the same neighbours writes the same items at any coordinator. If two coordinators apply attempts
/// with different neighbours, the list gets both items.
fn positions(
    after: Option<&ByteBuf>,
    before: Option<&ByteBuf>,
    count: usize,
    maker: Dot,
) -> Result<Vec<Bytes>, Failure> {
    let decode = |position: &ByteBuf| {
        Position::decode(position).map_err(|error| {
            failure::bad_request(&format_args!(
                "a list has no such position ({error}); nothing was written: pass a position that \
                 a read of the list has returned"
            ))
        })
    };
    let after = after.map(decode).transpose()?;
    let before = before.map(decode).transpose()?;
    // The limit on the items of a request is far below this.
    let count = u16::try_from(count).unwrap_or(u16::MAX);
    let made = Position::run(after.as_ref(), before.as_ref(), maker, count);
    let made = made.map_err(|error| {
        failure::bad_request(&format_args!(
            "{error}; nothing was written: read the list again"
        ))
    })?;
    Ok(made
        .iter()
        .map(|position| position.as_bytes().clone())
        .collect())
}

/// Returns the dot that makes the positions of one insertion unique. It comes from the operation's
/// id and the index of the change. The operations of a client are counted from 0, dots from 1.
fn maker(operation: OpId, index: usize) -> Dot {
    let halves = operation.client.to_be_bytes();
    let half = |at: usize| {
        let mut bytes = [0; 8];
        bytes.copy_from_slice(&halves[at..at + 8]);
        u64::from_be_bytes(bytes)
    };
    let nonce = half(8).wrapping_add(index as u64);
    let (nonce, counter) = match operation.sequence.checked_add(1) {
        Some(counter) => (nonce, counter),
        None => (!nonce, u64::MAX),
    };
    let node = half(0);
    Dot::new(Actor { node, nonce }, counter)
}
