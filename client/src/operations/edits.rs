//! Editors: the changes of a map's fields or of a batch's keys, by kind.

use serde_bytes::ByteBuf;

use super::write::{buffer, buffers};
use crate::answers::{Gap, Position};
use crate::key_target::IntoBytes;
use wire::{Edit, Kind, Mutation};

/// The field or key that an editor changes.
#[derive(Debug)]
pub(crate) struct EditTarget<'a> {
    pub(crate) edits: &'a mut Vec<Edit>,
    pub(crate) path: Vec<ByteBuf>,
}

/// Changes of a value.
#[derive(Debug)]
pub struct ValueEdits<'a>(pub(crate) EditTarget<'a>);

/// Changes of a counter.
#[derive(Debug)]
pub struct CounterEdits<'a>(pub(crate) EditTarget<'a>);

/// Changes of a set.
#[derive(Debug)]
pub struct SetEdits<'a>(pub(crate) EditTarget<'a>, pub(crate) Kind);

/// Changes of a register.
#[derive(Debug)]
pub struct RegisterEdits<'a>(pub(crate) EditTarget<'a>);

/// Changes of a maximum or minimum.
#[derive(Debug)]
pub struct NumberEdits<'a>(pub(crate) EditTarget<'a>, pub(crate) Kind);

/// Changes of a flag.
#[derive(Debug)]
pub struct FlagEdits<'a>(pub(crate) EditTarget<'a>, pub(crate) Kind);

/// Changes of a sketch.
#[derive(Debug)]
pub struct SketchEdits<'a>(pub(crate) EditTarget<'a>);

/// Changes of a list.
#[derive(Debug)]
pub struct ListEdits<'a>(pub(crate) EditTarget<'a>);

impl EditTarget<'_> {
    /// Returns a field of the map that this is.
    pub(crate) fn field(&mut self, name: &[u8]) -> EditTarget<'_> {
        let mut path = self.path.clone();
        path.push(ByteBuf::from(name));
        EditTarget {
            edits: self.edits,
            path,
        }
    }

    pub(crate) fn push(&mut self, kind: Kind, mutation: Mutation) {
        let path = self.path.clone();
        let edit = Edit {
            path,
            kind,
            mutation,
        };
        push_edit(self.edits, edit);
    }
}

/// Appends an edit. If the last edit adds elements to the same field, or removes elements from it,
/// and the new one does the same, the two become one.
pub(crate) fn push_edit(edits: &mut Vec<Edit>, mut edit: Edit) {
    let last = edits.last_mut();
    if let Some(last) = last.filter(|last| (last.kind, &last.path) == (edit.kind, &edit.path)) {
        match (&mut last.mutation, &mut edit.mutation) {
            (Mutation::Add(all), Mutation::Add(new))
            | (Mutation::Remove(all), Mutation::Remove(new)) => return all.append(new),
            _ => {}
        }
    }
    edits.push(edit);
}

impl ValueEdits<'_> {
    /// Writes a value in place of those that the context covers.
    pub fn put(&mut self, value: impl IntoBytes) -> &mut Self {
        self.0.push(Kind::Value, Mutation::Put(buffer(value)));
        self
    }

    /// Removes the value.
    pub fn delete(&mut self) -> &mut Self {
        self.0.push(Kind::Value, Mutation::Delete);
        self
    }
}

impl CounterEdits<'_> {
    /// Adds an amount. A negative amount subtracts.
    pub fn add(&mut self, amount: i64) -> &mut Self {
        self.0.push(Kind::Counter, Mutation::Increment(amount));
        self
    }

    /// Resets the counter to zero. Concurrent increments still count.
    pub fn reset(&mut self) -> &mut Self {
        self.0.push(Kind::Counter, Mutation::Delete);
        self
    }
}

impl SetEdits<'_> {
    /// Adds an element.
    pub fn add(&mut self, element: impl IntoBytes) -> &mut Self {
        self.0.push(self.1, Mutation::Add(vec![buffer(element)]));
        self
    }

    /// Removes an element. A grow-only set refuses this, and the whole write with it.
    pub fn remove(&mut self, element: impl IntoBytes) -> &mut Self {
        self.0.push(self.1, Mutation::Remove(vec![buffer(element)]));
        self
    }

    /// Removes all elements.
    pub fn clear(&mut self) -> &mut Self {
        self.0.push(self.1, Mutation::Delete);
        self
    }
}

impl RegisterEdits<'_> {
    /// Assigns a value.
    pub fn set(&mut self, value: impl IntoBytes) -> &mut Self {
        self.0.push(Kind::Register, Mutation::Put(buffer(value)));
        self
    }

    /// Removes the assigned value.
    pub fn delete(&mut self) -> &mut Self {
        self.0.push(Kind::Register, Mutation::Delete);
        self
    }
}

impl NumberEdits<'_> {
    /// Raises a maximum to at least this number, or lowers a minimum to at most this number.
    pub fn offer(&mut self, number: i64) -> &mut Self {
        self.0.push(self.1, Mutation::Offer(number));
        self
    }

    /// Removes the number.
    pub fn delete(&mut self) -> &mut Self {
        self.0.push(self.1, Mutation::Delete);
        self
    }
}

impl FlagEdits<'_> {
    /// Turns the flag on.
    pub fn enable(&mut self) -> &mut Self {
        self.0.push(self.1, Mutation::Switch(true));
        self
    }

    /// Turns the flag off.
    pub fn disable(&mut self) -> &mut Self {
        self.0.push(self.1, Mutation::Switch(false));
        self
    }
}

impl SketchEdits<'_> {
    /// Counts an item, unless it was counted before.
    pub fn add(&mut self, item: impl IntoBytes) -> &mut Self {
        self.0.push(Kind::Sketch, Mutation::Add(vec![buffer(item)]));
        self
    }

    /// Resets the sketch.
    pub fn clear(&mut self) -> &mut Self {
        self.0.push(Kind::Sketch, Mutation::Delete);
        self
    }
}

impl ListEdits<'_> {
    /// Inserts items into a gap that a read of the list has returned, in this order.
    pub fn insert<E: IntoBytes>(
        &mut self,
        gap: &Gap,
        items: impl IntoIterator<Item = E>,
    ) -> &mut Self {
        self.0.push(Kind::List, insertion(gap, items));
        self
    }

    /// Removes an item.
    pub fn remove(&mut self, position: &Position) -> &mut Self {
        self.0
            .push(Kind::List, Mutation::Remove(vec![position.to_wire()]));
        self
    }

    /// Removes all items.
    pub fn clear(&mut self) -> &mut Self {
        self.0.push(Kind::List, Mutation::Delete);
        self
    }
}

/// Returns the mutation that inserts items into a gap.
pub(crate) fn insertion<E: IntoBytes>(gap: &Gap, items: impl IntoIterator<Item = E>) -> Mutation {
    Mutation::Insert {
        after: gap.after.as_ref().map(Position::to_wire),
        before: gap.before.as_ref().map(Position::to_wire),
        items: buffers(items),
    }
}
