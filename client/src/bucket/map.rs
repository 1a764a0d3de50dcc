//! Maps: fields of any kind, including other maps.

use super::kinds::{Counter, Extreme, Flag, Register, Sketch, Value};
use super::list::List;
use super::set::{GrowSet, Set};
use crate::answers::{Found, MapEntry, MapState, ReadAnswer};
use crate::key_target::KeyTarget;
use crate::operations::{
    Draft, EditTarget, Length, MapEdits, Plain, Query, Scan, Write, estimated_length,
};
use wire::{Kind, Mutation, Part, State};

/// A map with named fields of any kind. The first write creates a field. Name and kind together
/// identify a field.
///
/// The handle of a field works like that of a key, but reads and writes only that field:
///
/// ```no_run
/// # async fn run(profiles: starling::Bucket) -> Result<(), starling::Error> {
/// let ada = profiles.map("ada");
/// ada.update(|m| {
///     m.counter("logins").add(1);
///     m.set("emails").add("ada@example.org").remove("old@example.org");
///     m.register("name").set("Ada");
///     m.flag("vip").enable();
///     m.map("address").register("city").set("London");
///     m.remove("legacy");
/// })
/// .await?;
/// assert_eq!(ada.read().await?.value().counter("logins"), 1);
/// assert!(ada.set("emails").contains("ada@example.org").await?);
/// ada.map("address").register("city").set("Paris").await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct Map {
    target: KeyTarget,
}

impl Map {
    pub(super) fn new(target: KeyTarget) -> Self {
        Self { target }
    }

    /// Reads all fields at once. Use [`scan`](Map::scan) for a map of more than 4 MiB.
    pub fn read(&self) -> Query<Found<MapState>> {
        Query::whole(&self.target, Kind::Map, ReadAnswer::map)
    }

    /// Reads the fields page by page, in byte order of their names, each with its whole content.
    ///
    /// A field with more than 4,096 rows (elements, items and nested fields) or 4 MiB is never
    /// shown in part. The page that starts with it fails (`TooLarge`) and names the field. Read
    /// that field by itself, and continue the scan after it.
    pub fn scan(&self) -> Scan<MapEntry> {
        Scan::of_fields(self.target.clone())
    }

    /// Counts the names of the fields without reading them. Fields of nested maps do not count: see
    /// [`Length`].
    pub fn len(&self) -> Length {
        Length::new(self.target.clone(), Kind::Map)
    }

    /// Estimates the number of field names. The cost does not grow with the map: see [`Length`].
    pub fn approximate_len(&self) -> Query<u64> {
        let target = self.target.clone();
        Query::new(target, Kind::Map, Part::Estimate, estimated_length)
    }

    /// Changes several fields in one atomic write.
    pub fn update(&self, change: impl FnOnce(&mut MapEdits<'_>)) -> Write<Plain> {
        let mut draft = Draft::new(Vec::new());
        let at = EditTarget {
            edits: &mut draft.edits,
            path: self.target.path.clone(),
        };
        change(&mut MapEdits(at));
        Write::of_draft(self.target.clone(), draft)
    }

    /// Removes a field of any kind and everything below it: the writes that the context covers, or
    /// without a context those that the owners have.
    pub fn remove(&self, name: impl AsRef<[u8]>) -> Write<Plain> {
        Write::new(self.target.field(name), Kind::Map, Mutation::Delete)
    }

    /// Removes the fields that the context covers, or without a context those that the owners have.
    pub fn clear(&self) -> Write<Plain> {
        Write::new(self.target.clone(), Kind::Map, Mutation::Delete)
    }

    /// Reads a field of any kind, for tools that learn the kind only at run time.
    pub fn state(&self, name: impl AsRef<[u8]>, kind: Kind) -> Query<Found<State>> {
        Query::whole(&self.target.field(name), kind, ReadAnswer::any)
    }

    /// Changes a field of any kind, like [`Bucket::change`](super::Bucket::change) does for a key.
    #[doc(hidden)]
    pub fn change(&self, name: impl AsRef<[u8]>, kind: Kind, mutation: Mutation) -> Write<Plain> {
        Write::new(self.target.field(name), kind, mutation)
    }

    /// Returns a value in the map.
    pub fn value(&self, name: impl AsRef<[u8]>) -> Value {
        Value::new(self.target.field(name))
    }

    /// Returns a counter in the map.
    pub fn counter(&self, name: impl AsRef<[u8]>) -> Counter {
        Counter::new(self.target.field(name))
    }

    /// Returns a set in the map in which an add wins over a concurrent removal.
    pub fn set(&self, name: impl AsRef<[u8]>) -> Set {
        Set::new(self.target.field(name), Kind::Set)
    }

    /// Returns a set in the map in which a removal wins over a concurrent add.
    pub fn remove_set(&self, name: impl AsRef<[u8]>) -> Set {
        Set::new(self.target.field(name), Kind::RemoveSet)
    }

    /// Returns a set in the map that only grows.
    pub fn grow_set(&self, name: impl AsRef<[u8]>) -> GrowSet {
        GrowSet::new(self.target.field(name))
    }

    /// Returns a register in the map.
    pub fn register(&self, name: impl AsRef<[u8]>) -> Register {
        Register::new(self.target.field(name))
    }

    /// Returns a maximum in the map.
    pub fn max(&self, name: impl AsRef<[u8]>) -> Extreme {
        Extreme::new(self.target.field(name), Kind::Max)
    }

    /// Returns a minimum in the map.
    pub fn min(&self, name: impl AsRef<[u8]>) -> Extreme {
        Extreme::new(self.target.field(name), Kind::Min)
    }

    /// Returns a flag in the map in which enabling wins over concurrent disabling.
    pub fn flag(&self, name: impl AsRef<[u8]>) -> Flag {
        Flag::new(self.target.field(name), Kind::Flag)
    }

    /// Returns a flag in the map in which disabling wins over concurrent enabling.
    pub fn disable_flag(&self, name: impl AsRef<[u8]>) -> Flag {
        Flag::new(self.target.field(name), Kind::DisableFlag)
    }

    /// Returns a sketch in the map.
    pub fn hll(&self, name: impl AsRef<[u8]>) -> Sketch {
        Sketch::new(self.target.field(name))
    }

    /// Returns a list in the map.
    pub fn list(&self, name: impl AsRef<[u8]>) -> List {
        List::new(self.target.field(name))
    }

    /// Returns a map in the map.
    pub fn map(&self, name: impl AsRef<[u8]>) -> Self {
        Self::new(self.target.field(name))
    }
}
