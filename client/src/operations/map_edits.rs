//! The editor of a map, which returns the editors of its fields.

use super::edits::{
    CounterEdits, EditTarget, FlagEdits, ListEdits, NumberEdits, RegisterEdits, SetEdits,
    SketchEdits, ValueEdits,
};
use wire::{Kind, Mutation};

/// The changes of a map in one write.
#[derive(Debug)]
pub struct MapEdits<'a>(pub(crate) EditTarget<'a>);

impl MapEdits<'_> {
    /// Removes a field of any kind and everything below it. A write that both removes and changes a
    /// field is refused.
    pub fn remove(&mut self, name: impl AsRef<[u8]>) -> &mut Self {
        let mut field = self.0.field(name.as_ref());
        field.push(Kind::Map, Mutation::Delete);
        self
    }

    /// Changes a field of any kind, for tools that learn the kind only at run time.
    #[doc(hidden)]
    pub fn change(&mut self, name: impl AsRef<[u8]>, kind: Kind, mutation: Mutation) -> &mut Self {
        self.0.field(name.as_ref()).push(kind, mutation);
        self
    }

    /// Changes a value.
    pub fn value(&mut self, name: impl AsRef<[u8]>) -> ValueEdits<'_> {
        ValueEdits(self.0.field(name.as_ref()))
    }

    /// Changes a counter.
    pub fn counter(&mut self, name: impl AsRef<[u8]>) -> CounterEdits<'_> {
        CounterEdits(self.0.field(name.as_ref()))
    }

    /// Changes a set in which an add wins over a concurrent removal.
    pub fn set(&mut self, name: impl AsRef<[u8]>) -> SetEdits<'_> {
        SetEdits(self.0.field(name.as_ref()), Kind::Set)
    }

    /// Changes a set in which a removal wins over a concurrent add.
    pub fn remove_set(&mut self, name: impl AsRef<[u8]>) -> SetEdits<'_> {
        SetEdits(self.0.field(name.as_ref()), Kind::RemoveSet)
    }

    /// Changes a set that only grows.
    pub fn grow_set(&mut self, name: impl AsRef<[u8]>) -> SetEdits<'_> {
        SetEdits(self.0.field(name.as_ref()), Kind::GrowSet)
    }

    /// Changes a register.
    pub fn register(&mut self, name: impl AsRef<[u8]>) -> RegisterEdits<'_> {
        RegisterEdits(self.0.field(name.as_ref()))
    }

    /// Changes a maximum.
    pub fn max(&mut self, name: impl AsRef<[u8]>) -> NumberEdits<'_> {
        NumberEdits(self.0.field(name.as_ref()), Kind::Max)
    }

    /// Changes a minimum.
    pub fn min(&mut self, name: impl AsRef<[u8]>) -> NumberEdits<'_> {
        NumberEdits(self.0.field(name.as_ref()), Kind::Min)
    }

    /// Changes a flag in which enabling wins.
    pub fn flag(&mut self, name: impl AsRef<[u8]>) -> FlagEdits<'_> {
        FlagEdits(self.0.field(name.as_ref()), Kind::Flag)
    }

    /// Changes a flag in which disabling wins.
    pub fn disable_flag(&mut self, name: impl AsRef<[u8]>) -> FlagEdits<'_> {
        FlagEdits(self.0.field(name.as_ref()), Kind::DisableFlag)
    }

    /// Changes a sketch.
    pub fn hll(&mut self, name: impl AsRef<[u8]>) -> SketchEdits<'_> {
        SketchEdits(self.0.field(name.as_ref()))
    }

    /// Changes a list.
    pub fn list(&mut self, name: impl AsRef<[u8]>) -> ListEdits<'_> {
        ListEdits(self.0.field(name.as_ref()))
    }

    /// Changes a nested map.
    pub fn map(&mut self, name: impl AsRef<[u8]>) -> MapEdits<'_> {
        MapEdits(self.0.field(name.as_ref()))
    }
}
