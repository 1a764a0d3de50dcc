//! Map keys and set elements that are stored in another spelling than their type writes, such as a
//! UUID in capitals.
//!
//! The rest of the mapping sees only the spellings that the type *shows*, and its edits are
//! translated at the end. A deserialiser cannot see what a type makes of a key. So each stored name
//! that the decoded value does not show costs a probe: a map with only that name is decoded, and
//! encoded again.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde_bytes::ByteBuf;

use super::Path;
use super::encode::{Field, Fields, field_at};
use crate::answers::{FieldState, MapState};
use wire::{Edit, Kind, MAX_ELEMENTS, Mutation};

/// How a map spells the keys and elements that its type shows.
#[derive(Default)]
pub(super) struct Spellings {
    /// The stored name that takes new values, by the shown path of its entry.
    stored: BTreeMap<Path, ByteBuf>,
    /// The shown name, by the stored path of its entry.
    shown: BTreeMap<Path, ByteBuf>,
    /// The elements with other spellings, by the shown path of their set.
    elements: BTreeMap<Path, Groups>,
}

/// All stored spellings in byte order, by the shown one. Only for those that differ from it.
type Groups = BTreeMap<ByteBuf, Vec<ByteBuf>>;

/// All names of the entries that are stored under several, by the stored path with the last name.
pub(super) type Duplicates = BTreeMap<Path, Vec<ByteBuf>>;

/// Decodes a map as some type, and encodes the value.
pub(super) type Probe = fn(&MapState) -> Option<Fields>;

/// A walk over a stored map and the fields that were decoded from it.
pub(super) struct Search<'a> {
    probe: Probe,
    /// The stored paths of the maps whose names the type has read as keys, and not as fields.
    keyed: &'a BTreeSet<Path>,
    /// The duplicates that earlier searches have found, and that are merged by now.
    merged: &'a Duplicates,
    stored_path: Path,
    shown_path: Path,
    found: Spellings,
    duplicates: Duplicates,
}

impl Spellings {
    /// Returns the path at which a field takes new values.
    pub(super) fn stored_path(&self, shown: &Path) -> Path {
        translate(&self.stored, shown)
    }

    pub(super) fn shown_path(&self, stored: &Path) -> Path {
        translate(&self.shown, stored)
    }

    /// Returns the stored name of each entry with another spelling, by its shown path.
    pub(super) fn names(&self) -> impl Iterator<Item = (Path, Vec<ByteBuf>)> {
        let stored = self.stored.iter();
        stored.map(|(path, name)| (path.clone(), vec![name.clone()]))
    }

    /// Returns whether a field is in an entry with another spelling, or has such elements.
    pub(super) fn affect(&self, shown: &Path) -> bool {
        self.elements.contains_key(shown)
            || (1..=shown.len()).any(|depth| self.stored.contains_key(&shown[..depth]))
    }

    /// Returns the changes that make an edit of a set with the stored spellings of its elements.
    pub(super) fn mutations(&self, edit: &Edit) -> Vec<Mutation> {
        let groups = self.elements.get(&edit.path);
        let Some(groups) = groups.filter(|_| edit.kind == Kind::Set) else {
            return vec![edit.mutation.clone()];
        };
        let spellings = |shown: &ByteBuf| match groups.get(shown) {
            Some(stored) => stored.clone(),
            None => vec![shown.clone()],
        };
        match &edit.mutation {
            Mutation::Remove(elements) => removals(elements.iter().flat_map(spellings)),
            Mutation::Add(elements) => {
                let stored = elements.iter().filter_map(|shown| spellings(shown).pop());
                vec![Mutation::Add(stored.collect())]
            }
            other => vec![other.clone()],
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.stored.is_empty() && self.elements.is_empty()
    }

    /// Gives all keys and elements of the searched map their shown spellings.
    pub(super) fn rename(&self, map: &mut MapState) {
        // Outer entries come first, so the parents on each path are renamed already.
        for (path, stored) in &self.stored {
            map.merge_alias(path, stored);
        }
        for (path, groups) in &self.elements {
            let mut mutations = removals(groups.values().flatten().cloned());
            mutations.push(Mutation::Add(groups.keys().cloned().collect()));
            map.apply(&Vec::from_iter(mutations.into_iter().map(|mutation| {
                Edit {
                    path: path.clone(),
                    kind: Kind::Set,
                    mutation,
                }
            })));
        }
    }
}

impl<'a> Search<'a> {
    pub(super) fn new(probe: Probe, keyed: &'a BTreeSet<Path>, merged: &'a Duplicates) -> Self {
        Self {
            probe,
            keyed,
            merged,
            stored_path: Path::new(),
            shown_path: Path::new(),
            found: Spellings::default(),
            duplicates: Duplicates::new(),
        }
    }

    /// Returns the spellings, or the entries that must be merged before the next search.
    pub(super) fn run(mut self, map: &MapState, fields: &Fields) -> Result<Spellings, Duplicates> {
        self.visit_map(map, fields);
        if self.duplicates.is_empty() {
            Ok(self.found)
        } else {
            Err(self.duplicates)
        }
    }

    fn visit_map(&mut self, map: &MapState, fields: &Fields) {
        let groups = if self.keyed.contains(&self.stored_path) {
            let only = |names: &[&Bytes]| (Kind::Map, FieldState::Map(map.only(names)));
            self.group(
                map.names().collect(),
                |name| fields.contains_key(name),
                only,
            )
        } else {
            Groups::new()
        };
        for (shown, field) in fields {
            let shown = serde_bytes::Bytes::new(shown);
            let group = groups.get(shown).map_or(&[][..], Vec::as_slice);
            let stored = group
                .last()
                .map_or(shown, |last| serde_bytes::Bytes::new(last));
            self.stored_path.push(stored.to_owned());
            self.shown_path.push(shown.to_owned());
            if group.len() > 1 {
                self.duplicates
                    .insert(self.stored_path.clone(), group.to_vec());
            } else {
                if stored != shown || self.merged.contains_key(&self.stored_path) {
                    let found = &mut self.found;
                    (found.stored).insert(self.shown_path.clone(), stored.to_owned());
                    (found.shown).insert(self.stored_path.clone(), shown.to_owned());
                }
                self.visit_field(map.get(stored, field.kind()), field);
            }
            self.stored_path.pop();
            self.shown_path.pop();
        }
    }

    fn visit_field(&mut self, stored: Option<&FieldState>, field: &Field) {
        match (stored, field) {
            (Some(FieldState::Map(map)), Field::Map(fields, _)) => self.visit_map(map, fields),
            (Some(FieldState::Set(stored)), Field::Set(shown)) => {
                let only = |elements: &[&Bytes]| {
                    let elements = elements.iter().copied().cloned();
                    (Kind::Set, FieldState::Set(elements.collect()))
                };
                let groups = self.group(stored.iter().collect(), |it| shown.contains_key(it), only);
                if !groups.is_empty() {
                    self.found.elements.insert(self.shown_path.clone(), groups);
                }
            }
            _ => {}
        }
    }

    /// Sorts the stored keys or elements of the current field by the shown ones. `only` returns the
    /// field with just some of them.
    fn group(
        &self,
        stored: Vec<&Bytes>,
        is_shown: impl Fn(&[u8]) -> bool,
        only: impl Fn(&[&Bytes]) -> (Kind, FieldState),
    ) -> Groups {
        let show = |names: &[&Bytes]| self.show(only(names));
        let (mut matched, unmatched): (Vec<_>, Vec<_>) =
            stored.into_iter().partition(|name| is_shown(name));
        // A type that adds names of its own gives no clear answers.
        if unmatched.is_empty() || !show(&[]).is_empty() {
            return Groups::new();
        }
        let plain = BTreeSet::from_iter(matched.iter().map(|&name| &name[..]));
        let mut pairs = Vec::new();
        let mut hidden = Vec::new();
        for name in unmatched {
            match &show(&[name])[..] {
                [shown] if is_shown(shown) => {
                    pairs.push((shown.clone(), name));
                    matched.push(name);
                }
                [_] => hidden.push(name),
                _ => {}
            }
        }
        // A type may keep its spelling, and still be equal to another one that has displaced it.
        for name in hidden {
            let has_equal =
                |others: &[&Bytes]| show(&[others, &[name]].concat()).len() == show(others).len();
            if let Some(equal) = bisect(&matched, has_equal) {
                pairs.extend(show(&[equal]).pop().map(|shown| (shown, name)));
            }
        }
        let mut groups = Groups::new();
        for (shown, name) in pairs {
            let group = groups.entry(shown).or_insert_with_key(|shown| {
                Vec::from_iter(plain.contains(&shown[..]).then(|| shown.clone()))
            });
            group.push(name.to_vec().into());
        }
        groups.values_mut().for_each(|group| group.sort());
        groups
    }

    /// Returns the keys or elements that the type shows if the current field is all that is stored.
    fn show(&self, (kind, state): (Kind, FieldState)) -> Vec<ByteBuf> {
        let map = MapState::with_field(&self.stored_path, kind, state);
        let fields = (self.probe)(&map).unwrap_or_default();
        let names = match field_at(&fields, &self.shown_path) {
            _ if self.shown_path.is_empty() => Vec::from_iter(fields.keys()),
            Some(Field::Map(entries, _)) => Vec::from_iter(entries.keys()),
            Some(Field::Set(elements)) => Vec::from_iter(elements.keys()),
            _ => Vec::new(),
        };
        names.into_iter().cloned().map(ByteBuf::from).collect()
    }
}

/// Replaces each name on a path for which `names` has another.
fn translate(names: &BTreeMap<Path, ByteBuf>, path: &Path) -> Path {
    let translated = |(depth, name)| names.get(&path[..=depth]).unwrap_or(name).clone();
    path.iter().enumerate().map(translated).collect()
}

/// Returns removals of elements, which a local copy needs in byte order.
fn removals(elements: impl Iterator<Item = ByteBuf>) -> Vec<Mutation> {
    let mut elements = Vec::from_iter(elements);
    elements.sort();
    let chunks = elements.chunks(MAX_ELEMENTS);
    Vec::from_iter(chunks.map(|chunk| Mutation::Remove(chunk.to_vec())))
}

/// Finds one item by asking which half contains it.
fn bisect<T: Copy>(mut items: &[T], contains: impl Fn(&[T]) -> bool) -> Option<T> {
    while items.len() > 1 {
        let (left, right) = items.split_at(items.len() / 2);
        items = if contains(left) { left } else { right };
    }
    items.first().copied().filter(|_| contains(items))
}
