//! Collects the edits of one write during a walk over nested fields.

use serde_bytes::ByteBuf;

use super::Path;
use super::encode::Leaf;
use super::mismatch::Mismatch;
use crate::answers::ListItem;
use wire::{Edit, Kind, MAX_ELEMENTS, Mutation};

#[derive(Default)]
pub(super) struct EditList {
    /// The field that the walk has reached.
    pub(super) path: Path,
    pub(super) edits: Vec<Edit>,
}

impl EditList {
    /// Continues the walk in a field.
    pub(super) fn within(
        &mut self,
        name: &[u8],
        walk: impl FnOnce(&mut Self) -> Result<(), Mismatch>,
    ) -> Result<(), Mismatch> {
        self.path.push(name.to_vec().into());
        let result = walk(self);
        self.path.pop();
        result.map_err(|error| error.within(name))
    }

    pub(super) fn push(&mut self, kind: Kind, mutation: Mutation) {
        self.edits.push(Edit {
            path: self.path.clone(),
            kind,
            mutation,
        });
    }

    /// Removes a field of the current map, whatever its kind.
    pub(super) fn delete(&mut self, name: &[u8]) {
        self.path.push(name.to_vec().into());
        self.push(Kind::Map, Mutation::Delete);
        self.path.pop();
    }

    pub(super) fn assign(&mut self, leaf: &Leaf) -> Result<(), Mismatch> {
        self.push(Kind::Register, Mutation::Put(leaf.to_bytes()?.into()));
        Ok(())
    }

    /// A default that has no encoding stays unstored.
    pub(super) fn store_default(&mut self, leaf: &Leaf) {
        if let Ok(bytes) = leaf.to_bytes() {
            self.push(Kind::Register, Mutation::PutDefault(bytes.into()));
        }
    }

    pub(super) fn count(&mut self, from: i64, to: i64) -> Result<(), Mismatch> {
        let amount = to
            .checked_sub(from)
            .ok_or_else(|| Mismatch::new("one write cannot change a counter by 2^63 or more"))?;
        self.push(Kind::Counter, Mutation::Increment(amount));
        Ok(())
    }

    /// Both sets are in byte order.
    pub(super) fn change_set(&mut self, old: &[&[u8]], new: &[&[u8]]) {
        let only_in = |all: &[&[u8]], other: &[&[u8]]| -> Vec<ByteBuf> {
            all.iter()
                .filter(|element| other.binary_search(element).is_err())
                .map(|element| element.to_vec().into())
                .collect()
        };
        self.push_chunks(Kind::Set, &only_in(old, new), Mutation::Remove);
        self.push_chunks(Kind::Set, &only_in(new, old), Mutation::Add);
    }

    /// Inserts and removes items. `old` has the value of each stored item, as the program encodes
    /// it.
    pub(super) fn change_list(&mut self, stored: &[ListItem], old: &[ByteBuf], new: &[ByteBuf]) {
        let position = |index: usize| Some(stored.get(index)?.position.to_wire());
        let mut removed = Vec::new();
        let (mut next_old, mut next_new) = (0, 0);
        for (kept_old, kept_new) in kept_items(old, new)
            .into_iter()
            .chain([(old.len(), new.len())])
        {
            removed.extend((next_old..kept_old).filter_map(position));
            if next_new < kept_new {
                self.push(
                    Kind::List,
                    Mutation::Insert {
                        after: kept_old.checked_sub(1).and_then(position),
                        before: position(kept_old),
                        items: new[next_new..kept_new].to_vec(),
                    },
                );
            }
            (next_old, next_new) = (kept_old + 1, kept_new + 1);
        }
        self.push_chunks(Kind::List, &removed, Mutation::Remove);
    }

    fn push_chunks(&mut self, kind: Kind, all: &[ByteBuf], mutation: fn(Vec<ByteBuf>) -> Mutation) {
        for chunk in all.chunks(MAX_ELEMENTS) {
            self.push(kind, mutation(chunk.to_vec()));
        }
    }
}

pub(super) fn encoded(items: &[Leaf]) -> Result<Vec<ByteBuf>, Mismatch> {
    items
        .iter()
        .map(|item| Ok(item.to_bytes()?.into()))
        .collect()
}

/// Returns the old and the new index of each item that stays. An item that was needlessly inserted
/// again would survive a concurrent removal, or appear twice.
fn kept_items(old: &[ByteBuf], new: &[ByteBuf]) -> Vec<(usize, usize)> {
    let steps = similar::capture_diff_slices(similar::Algorithm::Myers, old, new);
    let steps = steps.iter().map(similar::DiffOp::as_tag_tuple);
    steps
        .filter(|(tag, ..)| *tag == similar::DiffTag::Equal)
        .flat_map(|(_, old, new)| old.zip(new))
        .collect()
}
