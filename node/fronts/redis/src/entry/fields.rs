//! A key as a map in a bucket, and the edits that turn one state of it into the next.
//!
//! | field | kind | holds |
//! |---|---|---|
//! | `s` | register | a string, or the base of a number |
//! | `n` | counter | the increments since it was assigned |
//! | `h`, `c` | maps of registers, and of counters | the same for each field of a hash |
//! | `e` | set | the members of a set |
//! | `o` | map | a [sorted set or a list](super::ordered) |
//! | `t` | register | nothing. It is written when only the time to live changes |
//!
//! A number is a base plus a counter, so the increments of all regions add up. A write's condition
//! ignores the time to live, so `t` makes such a change visible.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde_bytes::ByteBuf;

use super::ordered::{LIST, ORDERED, Ordered, SORTED_SET};
use super::{Cell, Collection, Entry, List, Origin, Value, integer};
use starling::wire::{COUNT_FIELD, Edit, Expiry, Field, Kind, MAX_ELEMENTS, Mutation, State};

/// The stored fields of a key. After concurrent writes, values of several types may coexist.
#[derive(Debug, Default)]
pub(crate) struct Fields {
    string: StoredCell,
    hash: BTreeMap<Bytes, StoredCell>,
    members: Vec<Bytes>,
    ordered: Ordered,
    is_touched: bool,
    /// The number of entries that the nodes have counted for an excerpt.
    count: usize,
    /// The collection that was counted, unless it is a list.
    counted: Option<Collection>,
}

#[derive(Debug, Default)]
struct StoredCell {
    base: Option<Bytes>,
    counter: Option<i64>,
}

impl Fields {
    pub(crate) fn of(state: State) -> Self {
        let mut fields = Self::default();
        let State::Map(all) = state else {
            return fields;
        };
        let mut ranked = None;
        for Field {
            name, kind, state, ..
        } in all
        {
            match (&name[..], state) {
                (STRING | COUNTER, state) => fields.string.take(state),
                (HASH | HASH_COUNTERS, State::Map(names)) => {
                    for field in names {
                        fields
                            .hash
                            .entry(owned(field.name))
                            .or_default()
                            .take(field.state);
                    }
                }
                (MEMBERS, State::Set(members)) if kind == Kind::Set => {
                    fields.members = members.into_iter().map(owned).collect();
                }
                (ORDERED, State::Map(both)) => fields.ordered = Ordered::of(both),
                (COUNT_FIELD, State::Counter(count)) => {
                    fields.count = usize::try_from(count).unwrap_or(0);
                }
                (COUNT_FIELD, State::Set(values)) => ranked = Some(values),
                (TOUCHED, _) => fields.is_touched = true,
                _ => {}
            }
        }
        if let Some(values) = ranked {
            fields.ordered.add_ranked(values.into_iter().map(owned));
        }
        fields
    }

    /// Stands for a key that was not read. Every type counts as present, so the edits remove any
    /// old value.
    pub(crate) fn unread() -> Self {
        Self {
            string: StoredCell {
                base: None,
                counter: Some(0),
            },
            hash: [(Bytes::new(), StoredCell::MISSING)].into(),
            members: vec![Bytes::new()],
            ordered: Ordered::unread(),
            ..Self::default()
        }
    }

    /// Accounts for the entries of a collection that an excerpt has only counted. Those of a list
    /// follow its `first` items.
    pub(crate) fn add_unread(&mut self, counted: Collection, first: usize) {
        match counted {
            Collection::List => self.ordered.fill_list(first, self.count),
            _ => self.counted = Some(counted),
        }
    }

    /// Returns whether commands have shown or removed an item of a list that was not read.
    pub(crate) fn lacks_items_for(&self, entry: &Entry) -> bool {
        let unread = |list: &List| list.iter().filter(|item| item.is_unread()).count();
        entry.has_shown_placeholder || unread(&self.ordered.list) != entry.list().map_or(0, unread)
    }

    /// Builds the entry that these fields represent, starting from `missing`, the entry of a
    /// missing key.
    pub(crate) fn show(&self, missing: Entry, ttl_ms: Option<i64>) -> Entry {
        let hash = || {
            Value::Hash(
                self.hash
                    .iter()
                    .map(|(name, cell)| (name.clone(), cell.show()))
                    .collect(),
            )
        };
        // An increment has no condition, so it can arrive just after its key has changed type. A
        // value that consists only of counters therefore never hides an assigned value.
        let value = if self.hash.values().any(|cell| cell.base.is_some()) {
            hash()
        } else if !self.members.is_empty() {
            Value::Set(
                self.members
                    .iter()
                    .map(|member| (member.clone(), false))
                    .collect(),
            )
        } else if !self.ordered.sorted_set.is_empty() {
            Value::SortedSet(self.ordered.sorted_set.clone())
        } else if !self.ordered.list.is_empty() {
            Value::List(self.ordered.list.clone())
        } else if self.string.base.is_none() && !self.hash.is_empty() {
            hash()
        } else if self.string.exists() {
            Value::String(self.string.show())
        } else {
            // If `t` has survived a delete, a new key must not inherit its time to live.
            return Entry {
                is_ttl_set: self.is_touched,
                ..missing
            };
        };
        let read = match (&value, self.counted) {
            (Value::Hash(hash), Some(Collection::Hash)) => hash.len(),
            (Value::Set(members), Some(Collection::Set)) => members.len(),
            (Value::SortedSet(members), Some(Collection::SortedSet)) => members.len(),
            _ => self.count,
        };
        Entry {
            value: Some(value),
            ttl_ms,
            unread: self.count.saturating_sub(read),
            ..missing
        }
    }

    /// Returns the edits that make the key show `entry`.
    pub(crate) fn edits(&self, entry: &Entry) -> Vec<Edit> {
        let mut edits = Vec::new();
        match &entry.value {
            None => {
                return Vec::from_iter(
                    entry
                        .is_deleted
                        .then(|| Edit::of_key(Kind::Map, Mutation::Delete)),
                );
            }
            Some(Value::String(cell)) => {
                self.string.change(cell, &[STRING], &[COUNTER], &mut edits);
            }
            Some(Value::Hash(hash)) => {
                for (name, stored) in self
                    .hash
                    .iter()
                    .filter(|(name, _)| !hash.contains_key(*name))
                {
                    stored.remove(&[HASH, name], &[HASH_COUNTERS, name], &mut edits);
                }
                for (name, cell) in hash {
                    let stored = self.hash.get(name).unwrap_or(&StoredCell::MISSING);
                    stored.change(cell, &[HASH, name], &[HASH_COUNTERS, name], &mut edits);
                }
            }
            Some(Value::Set(members)) => {
                let mut removed = self
                    .members
                    .iter()
                    .filter(|member| !members.contains_key(*member));
                let mut added = members
                    .iter()
                    .filter_map(|(member, is_added)| is_added.then_some(member));
                edits.extend(in_chunks(&mut removed, Mutation::Remove));
                edits.extend(in_chunks(&mut added, Mutation::Add));
            }
            Some(Value::SortedSet(members)) => self.ordered.change_sorted_set(members, &mut edits),
            Some(Value::List(items)) => self.ordered.change_list(items, &mut edits),
        }
        if !edits.is_empty() {
            self.remove_other_types(entry, &mut edits);
        }
        if entry.is_ttl_set {
            if edits.is_empty() {
                edits.push(edit(
                    &[TOUCHED],
                    Kind::Register,
                    Mutation::Put(ByteBuf::new()),
                ));
            }
            let expiry = entry
                .ttl_ms
                .map_or(Expiry::Never, |ttl_ms| Expiry::After(ttl_ms.unsigned_abs()));
            edits.push(Edit::of_expiry(expiry));
        }
        edits
    }

    /// Returns one edit for each member of a sorted set or item of a list that `entry` has lost.
    pub(crate) fn removals(&self, entry: &Entry) -> Vec<Edit> {
        let mut edits = Vec::new();
        if let Ok(members) = entry.sorted_set() {
            self.ordered.change_sorted_set(members, &mut edits);
        }
        if let Ok(items) = entry.list() {
            self.ordered.change_list(items, &mut edits);
        }
        edits
    }

    /// Returns the paths of all list items, and of the members that have the same score in `other`.
    pub(crate) fn ordered_paths_as_in(mut self, other: &Self) -> BTreeSet<Vec<ByteBuf>> {
        self.ordered
            .sorted_set
            .retain(|member, scored| other.ordered.sorted_set.get(member) == Some(scored));
        self.removals(&Entry::default())
            .into_iter()
            .map(|edit| edit.path)
            .collect()
    }

    /// Returns how many fields of its hash have been incremented.
    pub(crate) fn counters(&self) -> usize {
        self.hash
            .values()
            .filter(|cell| cell.counter.is_some())
            .count()
    }

    /// Returns the edits without `t`, if they only change the time to live.
    pub(crate) fn only_expiry(edits: &[Edit]) -> Option<Vec<Edit>> {
        match edits {
            [touch, expiry] if touch.path == [TOUCHED] => Some(vec![expiry.clone()]),
            _ => None,
        }
    }

    /// Takes increments back, to get the fields as they were before a write.
    pub(crate) fn undo(&mut self, increments: &[Edit]) {
        for edit in increments {
            let cell = match &edit.path[..] {
                [_, name] => self.hash.entry(owned(name.clone())).or_default(),
                _ => &mut self.string,
            };
            if let Mutation::Increment(amount) = &edit.mutation {
                // The state may lack a counter that has returned to 0.
                let counter = cell.counter.get_or_insert(0);
                *counter = counter.wrapping_sub(*amount);
            }
        }
    }

    fn remove_other_types(&self, entry: &Entry, edits: &mut Vec<Edit>) {
        if !matches!(entry.value, Some(Value::String(_))) {
            self.string.remove(&[STRING], &[COUNTER], edits);
        }
        if !matches!(entry.value, Some(Value::Hash(_))) && !self.hash.is_empty() {
            edits.extend(
                [HASH, HASH_COUNTERS].map(|name| edit(&[name], Kind::Map, Mutation::Delete)),
            );
        }
        if !matches!(entry.value, Some(Value::Set(_))) && !self.members.is_empty() {
            edits.push(edit(&[MEMBERS], Kind::Set, Mutation::Delete));
        }
        let (other, is_empty): (&[&[u8]], _) = match entry.value {
            Some(Value::SortedSet(_)) => (&[ORDERED, LIST], self.ordered.list.is_empty()),
            Some(Value::List(_)) => (&[ORDERED, SORTED_SET], self.ordered.sorted_set.is_empty()),
            _ => (&[ORDERED], self.ordered.is_empty()),
        };
        if !is_empty {
            edits.push(edit(other, Kind::Map, Mutation::Delete));
        }
    }
}

impl StoredCell {
    const MISSING: Self = Self {
        base: None,
        counter: None,
    };

    fn take(&mut self, state: State) {
        match state {
            State::Register(base) => self.base = base.map(owned),
            State::Counter(counter) => self.counter = Some(counter),
            _ => {}
        }
    }

    fn exists(&self) -> bool {
        self.base.is_some() || self.counter.is_some()
    }

    /// Returns the base plus the counter. `None` if the base is no integer or the sum overflows:
    /// the counter is then ignored, like a failed increment.
    fn sum(&self) -> Option<i64> {
        let base = self
            .base
            .as_deref()
            .map_or(Some(0), |base| integer(base).ok());
        base?.checked_add(self.counter.unwrap_or(0))
    }

    fn show(&self) -> Cell {
        let sum = self
            .counter
            .and_then(|_| self.sum())
            .map(|sum| Bytes::from(sum.to_string()));
        Cell::stored(sum.or_else(|| self.base.clone()).unwrap_or_default())
    }

    fn change(&self, cell: &Cell, register: &[&[u8]], counter: &[&[u8]], edits: &mut Vec<Edit>) {
        let put = |bytes: &Bytes| {
            edit(
                register,
                Kind::Register,
                Mutation::Put(ByteBuf::from(&bytes[..])),
            )
        };
        let amount = cell.added.filter(|amount| amount.abs() < LARGEST_INCREMENT);
        let increment = amount.and_then(|amount| {
            Some(edit(
                counter,
                Kind::Counter,
                Mutation::Increment(amount.try_into().ok()?),
            ))
        });
        let has_room =
            self.sum().is_some() && self.counter.unwrap_or(0).unsigned_abs() < LARGEST_COUNTER;
        match (&cell.origin, increment) {
            (Origin::Stored, _) if cell.added.is_none() => {}
            (Origin::Stored, Some(increment)) if has_room => edits.push(increment),
            (Origin::Zero, Some(increment)) if !self.exists() => edits.push(increment),
            (Origin::Assigned(base), Some(increment)) if self.counter.is_none() => {
                edits.extend([put(base), increment]);
            }
            // One write cannot reset a counter and add to it, so the result is assigned.
            _ => {
                edits.push(put(&cell.bytes));
                edits.extend(
                    self.counter
                        .map(|_| edit(counter, Kind::Counter, Mutation::Delete)),
                );
            }
        }
    }

    fn remove(&self, register: &[&[u8]], counter: &[&[u8]], edits: &mut Vec<Edit>) {
        edits.extend(
            self.base
                .as_ref()
                .map(|_| edit(register, Kind::Register, Mutation::Delete)),
        );
        edits.extend(
            self.counter
                .map(|_| edit(counter, Kind::Counter, Mutation::Delete)),
        );
    }
}

pub(super) fn is_of_front(name: &[u8]) -> bool {
    [
        STRING,
        COUNTER,
        HASH,
        HASH_COUNTERS,
        MEMBERS,
        ORDERED,
        TOUCHED,
    ]
    .contains(&name)
}

fn edit(path: &[&[u8]], kind: Kind, mutation: Mutation) -> Edit {
    Edit {
        path: path.iter().map(|&name| ByteBuf::from(name)).collect(),
        kind,
        mutation,
    }
}

fn in_chunks(
    members: &mut dyn Iterator<Item = &Bytes>,
    mutation: fn(Vec<ByteBuf>) -> Mutation,
) -> Vec<Edit> {
    let members = Vec::from_iter(members.map(|member| ByteBuf::from(&member[..])));
    members
        .chunks(MAX_ELEMENTS)
        .map(|chunk| edit(&[MEMBERS], Kind::Set, mutation(chunk.to_vec())))
        .collect()
}

fn owned(buffer: ByteBuf) -> Bytes {
    buffer.into_vec().into()
}

pub(crate) const STRING: &[u8] = b"s";
pub(crate) const COUNTER: &[u8] = b"n";
pub(crate) const HASH: &[u8] = b"h";
pub(crate) const HASH_COUNTERS: &[u8] = b"c";
pub(crate) const MEMBERS: &[u8] = b"e";
pub(super) const TOUCHED: &[u8] = b"t";
/// Beyond these limits, a counter could overflow although its sum with the base does not.
const LARGEST_INCREMENT: i128 = 1 << 48;
const LARGEST_COUNTER: u64 = 1 << 60;
