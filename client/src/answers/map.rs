//! The result of reading a map: a tree of fields.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::{ListItem, all_owned, owned};
use crate::error::{Error, ErrorKind};
use wire::{Field, Kind, State};

/// The fields of a map, by name and kind. If writers disagree about the kind of a field, a name has
/// one field of each kind. Each accessor looks only at fields of its own kind.
#[derive(Debug, Clone, Default, Eq)]
pub struct MapState {
    pub(super) fields: BTreeMap<Bytes, FieldsOfName>,
    /// The names of the registers that show a default.
    pub(super) defaults: BTreeSet<Bytes>,
}

/// A default equals an assignment of the same value, which is what a backup restores.
impl PartialEq for MapState {
    fn eq(&self, other: &Self) -> bool {
        self.fields == other.fields
    }
}

/// The fields of a map that share one name. There is only one field, unless writers disagree about
/// the kind.
///
/// ```no_run
/// # async fn run(carts: starling::Bucket) -> Result<(), starling::Error> {
/// let mut scan = carts.map("ada").scan().prefix("item-");
/// while let Some(entry) = scan.try_next().await? {
///     println!("{:?}: {}", entry.name, entry.fields.counter(&entry.name));
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MapEntry {
    /// The name.
    pub name: Bytes,
    /// The fields with this name.
    pub fields: MapState,
}

/// The fields of one name.
type FieldsOfName = Vec<(Kind, FieldState)>;

/// The content of a field.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FieldState {
    /// The values of a `value`: one, or several siblings.
    Value(Vec<Bytes>),
    /// A counter.
    Counter(i64),
    /// The elements of a set of any kind, in byte order.
    Set(Vec<Bytes>),
    /// The latest assignment of a register.
    Register(Option<Bytes>),
    /// A maximum or minimum.
    Number(Option<i64>),
    /// Whether a flag is on.
    Flag(bool),
    /// The estimated number of different items in a sketch.
    Estimate(u64),
    /// The items of a list, in order.
    List(Vec<ListItem>),
    /// The fields of a nested map.
    Map(MapState),
}

impl MapEntry {
    /// Groups the fields of a page by name, in their order.
    pub(crate) fn all(read: Vec<Field>) -> Vec<Self> {
        let mut of_name: Vec<Vec<Field>> = Vec::new();
        for field in read {
            match of_name.last_mut() {
                Some(same) if same.first().is_some_and(|first| first.name == field.name) => {
                    same.push(field);
                }
                _ => of_name.push(vec![field]),
            }
        }
        let entry = |fields| {
            let fields = MapState::new(fields);
            let name = fields.fields.keys().next()?.clone();
            Some(Self { name, fields })
        };
        of_name.into_iter().filter_map(entry).collect()
    }
}

impl MapState {
    /// The recursion is bounded, because the wire format refuses messages that nest too deeply.
    pub(crate) fn new(read: Vec<Field>) -> Self {
        let mut map = Self::default();
        for field in read {
            let name = owned(field.name);
            if field.is_default {
                map.defaults.insert(name.clone());
            }
            map.fields
                .entry(name)
                .or_default()
                .push((field.kind, field.state.into()));
        }
        map
    }

    /// Returns all fields, in byte order of their names.
    pub fn iter(&self) -> impl Iterator<Item = (&Bytes, Kind, &FieldState)> {
        self.fields.iter().flat_map(|(name, states)| {
            let of_name = states.iter();
            of_name.map(move |(kind, state)| (name, *kind, state))
        })
    }

    /// Returns the field with this name and kind.
    pub fn get(&self, name: impl AsRef<[u8]>, kind: Kind) -> Option<&FieldState> {
        let states = self.fields.get(name.as_ref())?;
        let found = states.iter().find(|(of, _)| *of == kind);
        found.map(|(_, state)| state)
    }

    /// Returns whether there is a field with this name, of any kind.
    pub fn contains(&self, name: impl AsRef<[u8]>) -> bool {
        self.fields.contains_key(name.as_ref())
    }

    /// Returns the number of names.
    pub fn len(&self) -> usize {
        self.fields.len()
    }

    /// Returns whether there are no fields.
    pub fn is_empty(&self) -> bool {
        self.fields.is_empty()
    }

    /// Returns the value of a counter, or 0 if there is none.
    pub fn counter(&self, name: impl AsRef<[u8]>) -> i64 {
        match self.get(name, Kind::Counter) {
            Some(FieldState::Counter(value)) => *value,
            _ => 0,
        }
    }

    /// Returns the elements of a set, in byte order. If sets of several kinds have this name, it
    /// returns the add-wins set, else the grow-only set.
    pub fn set(&self, name: impl AsRef<[u8]>) -> &[Bytes] {
        let name = name.as_ref();
        let mut kinds = [Kind::Set, Kind::GrowSet, Kind::RemoveSet].into_iter();
        match kinds.find_map(|kind| self.get(name, kind)) {
            Some(FieldState::Set(elements)) => elements,
            _ => &[],
        }
    }

    /// Returns the latest assignment of a register.
    pub fn register(&self, name: impl AsRef<[u8]>) -> Option<&Bytes> {
        match self.get(name, Kind::Register) {
            Some(FieldState::Register(value)) => value.as_ref(),
            _ => None,
        }
    }

    /// Returns whether a register shows the default of a [document](crate::Documents), which no
    /// writer has chosen.
    pub fn is_default(&self, name: impl AsRef<[u8]>) -> bool {
        self.defaults.contains(name.as_ref())
    }

    /// Returns the siblings of a value. Empty if there is no such field.
    pub fn value(&self, name: impl AsRef<[u8]>) -> &[Bytes] {
        match self.get(name, Kind::Value) {
            Some(FieldState::Value(siblings)) => siblings,
            _ => &[],
        }
    }

    /// Returns a maximum.
    pub fn max(&self, name: impl AsRef<[u8]>) -> Option<i64> {
        self.number(name.as_ref(), Kind::Max)
    }

    /// Returns a minimum.
    pub fn min(&self, name: impl AsRef<[u8]>) -> Option<i64> {
        self.number(name.as_ref(), Kind::Min)
    }

    /// Returns whether a flag of either kind is on. A flag that does not exist is off.
    pub fn flag(&self, name: impl AsRef<[u8]>) -> bool {
        let name = name.as_ref();
        let is_on = |kind| matches!(self.get(name, kind), Some(FieldState::Flag(true)));
        is_on(Kind::Flag) || is_on(Kind::DisableFlag)
    }

    /// Returns the estimate of a sketch, or 0 if there is none.
    pub fn estimate(&self, name: impl AsRef<[u8]>) -> u64 {
        match self.get(name, Kind::Sketch) {
            Some(FieldState::Estimate(count)) => *count,
            _ => 0,
        }
    }

    /// Returns the items of a list, in order. Empty if there is no such field.
    pub fn list(&self, name: impl AsRef<[u8]>) -> &[ListItem] {
        match self.get(name, Kind::List) {
            Some(FieldState::List(items)) => items,
            _ => &[],
        }
    }

    /// Returns a nested map.
    pub fn map(&self, name: impl AsRef<[u8]>) -> Option<&Self> {
        match self.get(name, Kind::Map) {
            Some(FieldState::Map(map)) => Some(map),
            _ => None,
        }
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &Bytes> {
        self.fields.keys()
    }

    pub(crate) fn fields_named(&self, name: &[u8]) -> &[(Kind, FieldState)] {
        self.fields.get(name).map_or(&[], Vec::as_slice)
    }

    fn number(&self, name: &[u8], kind: Kind) -> Option<i64> {
        match self.get(name, kind) {
            Some(FieldState::Number(number)) => *number,
            _ => None,
        }
    }
}

/// Converts the state from a watch or a write. Other kinds fail with `WrongKind`.
impl TryFrom<State> for MapState {
    type Error = Error;

    fn try_from(state: State) -> Result<Self, Error> {
        match state {
            State::Map(fields) => Ok(Self::new(fields)),
            _ => Err(Error::local(
                ErrorKind::WrongKind,
                "the key is not a map; nothing was changed: use a bucket of kind `map`",
            )),
        }
    }
}

impl From<State> for FieldState {
    fn from(state: State) -> Self {
        match state {
            State::Value(siblings) => Self::Value(all_owned(siblings)),
            State::Counter(value) => Self::Counter(value),
            State::Set(elements) => Self::Set(all_owned(elements)),
            State::Register(value) => Self::Register(value.map(owned)),
            State::Number(number) => Self::Number(number),
            State::Flag(is_on) => Self::Flag(is_on),
            State::Estimate(count) => Self::Estimate(count),
            State::List(items) => Self::List(items.into_iter().map(ListItem::new).collect()),
            State::Map(fields) => Self::Map(MapState::new(fields)),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_bytes::ByteBuf;

    use super::{Field, FieldState, Kind, MapEntry, MapState, State};

    fn field(name: &str, kind: Kind, state: State) -> Field {
        Field {
            name: ByteBuf::from(name.as_bytes()),
            kind,
            state,
            is_default: false,
        }
    }

    #[test]
    fn one_name_may_stand_for_fields_of_several_kinds() {
        let set = State::Set(vec![ByteBuf::from(b"a")]);
        let map = MapState::new(vec![
            field("x", Kind::Counter, State::Counter(3)),
            field("x", Kind::Set, set),
        ]);
        assert_eq!((map.counter("x"), map.set("x").len(), map.len()), (3, 1, 1));
        assert_eq!(map.iter().count(), 2);
        assert_eq!(map.get("x", Kind::Counter), Some(&FieldState::Counter(3)));
    }

    #[test]
    fn a_page_has_an_entry_for_each_name_in_its_order() {
        let counter = |name, value| field(name, Kind::Counter, State::Counter(value));
        let of_b = field("b", Kind::Set, State::Set(vec![ByteBuf::from(b"x")]));
        let entries = MapEntry::all(vec![counter("c", 1), of_b, counter("b", 2)]);
        let names: Vec<_> = entries.iter().map(|entry| &entry.name[..]).collect();
        assert_eq!(names, [b"c", b"b"]);
        let b = &entries[1].fields;
        assert_eq!((b.len(), b.counter("b"), b.set("b").len()), (1, 2, 1));
    }

    #[test]
    fn missing_fields_read_like_fields_that_were_never_written() {
        let map = MapState::default();
        assert!(map.is_empty() && !map.contains("x") && map.map("x").is_none());
        assert_eq!(
            (map.counter("x"), map.estimate("x"), map.flag("x")),
            (0, 0, false)
        );
        assert_eq!(
            (map.register("x"), map.max("x"), map.min("x")),
            (None, None, None)
        );
        assert!(map.set("x").is_empty() && map.value("x").is_empty() && map.list("x").is_empty());
    }

    #[test]
    fn maps_nest() {
        let city = State::Register(Some(ByteBuf::from(b"London")));
        let city = field("city", Kind::Register, city);
        let map = MapState::new(vec![field("address", Kind::Map, State::Map(vec![city]))]);
        let city = map
            .map("address")
            .and_then(|address| address.register("city"));
        assert_eq!(city.map(AsRef::as_ref), Some(&b"London"[..]));
    }
}
