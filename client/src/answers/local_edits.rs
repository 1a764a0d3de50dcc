//! Changes a local copy of a document's map, as a node would without concurrent writes.

use bytes::Bytes;
use serde_bytes::ByteBuf;

use super::{FieldState, ListItem, MapState, Position, all_owned};
use wire::{Edit, Kind, Mutation, Shape};

impl MapState {
    pub(crate) fn apply(&mut self, edits: &[Edit]) {
        edits
            .iter()
            .for_each(|edit| self.apply_at(&edit.path, edit));
    }

    /// Returns a map that has only one field, at any depth. The empty path stands for the map.
    pub(crate) fn with_field(path: &[ByteBuf], kind: Kind, state: FieldState) -> Self {
        let wrap = |field, name: &ByteBuf| {
            let mut map = Self::default();
            map.fields.insert(Bytes::copy_from_slice(name), vec![field]);
            (Kind::Map, FieldState::Map(map))
        };
        match path.iter().rfold((kind, state), wrap) {
            (_, FieldState::Map(map)) => map,
            _ => Self::default(),
        }
    }

    /// Returns a map that has only empty maps on this path.
    pub(crate) fn with_empty_map(path: &[ByteBuf]) -> Self {
        Self::with_field(path, Kind::Map, FieldState::Map(Self::default()))
    }

    /// Returns a map with only the fields of these names.
    pub(crate) fn only(&self, names: &[&Bytes]) -> Self {
        let field = |&name: &&Bytes| (name.clone(), self.fields_named(name).to_vec());
        Self {
            fields: names.iter().map(field).collect(),
            ..Self::default()
        }
    }

    /// Returns a field at any depth.
    pub(crate) fn at(&self, path: &[ByteBuf], kind: Kind) -> Option<&FieldState> {
        let (name, parents) = path.split_last()?;
        parents.iter().try_fold(self, Self::map)?.get(name, kind)
    }

    /// Merges a field's alias into the field at `path`. Returns whether the alias was stored.
    pub(crate) fn merge_alias(&mut self, path: &[ByteBuf], alias: &[u8]) -> bool {
        match path {
            [] => false,
            [name] => {
                let Some(states) = self.fields.remove(alias) else {
                    return false;
                };
                let is_default = self.defaults.remove(alias);
                self.merge_field(&Bytes::copy_from_slice(name), states, is_default);
                true
            }
            [name, below @ ..] => {
                let mut states = self.fields.get_mut(&name[..]).into_iter().flatten();
                states.any(|(_, state)| match state {
                    FieldState::Map(map) => map.merge_alias(below, alias),
                    _ => false,
                })
            }
        }
    }

    /// Returns the document as a reader with this shape sees it: with its fields under their main
    /// names, and without other kinds beside the kind of a field.
    #[doc(hidden)]
    #[must_use]
    pub fn shown_by(&self, shape: &Shape) -> Self {
        let mut shown = self.clone();
        shown.fit_to(shape);
        shown
    }

    fn fit_to(&mut self, shape: &Shape) {
        let aliases = self.names().filter(|name| shape.field(name).0 != *name);
        for alias in Vec::from_iter(aliases.cloned()) {
            self.merge_alias(&[shape.field(&alias).0.to_vec().into()], &alias);
        }
        for (name, states) in &mut self.fields {
            let (_, shape) = shape.field(name);
            let has_own_kind = |(kind, _): &(Kind, FieldState)| Some(*kind) == shape.kind();
            if states.iter().any(has_own_kind) {
                states.retain(has_own_kind);
                if let [(_, FieldState::Map(map))] = &mut states[..] {
                    map.fit_to(shape);
                }
            }
        }
    }

    /// A register keeps its value, unless that is a default and the other value is not.
    fn merge_field(&mut self, name: &Bytes, others: Vec<(Kind, FieldState)>, is_default: bool) {
        let own = self.fields.entry(name.clone()).or_default();
        for (kind, other) in others {
            match own.iter_mut().find(|(of, _)| *of == kind) {
                Some((Kind::Register, state)) => {
                    if !is_default && self.defaults.remove(name) {
                        *state = other;
                    }
                }
                Some((_, state)) => merge(kind, state, other),
                None => {
                    own.push((kind, other));
                    if kind == Kind::Register && is_default {
                        self.defaults.insert(name.clone());
                    }
                }
            }
        }
    }

    fn apply_at(&mut self, path: &[ByteBuf], edit: &Edit) {
        let Some((name, below)) = path.split_first() else {
            return;
        };
        if below.is_empty() && matches!(edit.kind, Kind::Register | Kind::Map) {
            match edit.mutation {
                Mutation::PutDefault(_) if self.register(name).is_some() => return,
                Mutation::PutDefault(_) => self.defaults.insert(Bytes::copy_from_slice(name)),
                _ => self.defaults.remove(&name[..]),
            };
        }
        let mut all = self.fields.remove(&name[..]).unwrap_or_default();
        if below.is_empty() && edit.kind == Kind::Map {
            return;
        }
        let kind = if below.is_empty() {
            edit.kind
        } else {
            Kind::Map
        };
        let old = all
            .iter()
            .position(|(other, _)| *other == kind)
            .map(|at| all.remove(at).1);
        let new = if below.is_empty() {
            changed(old, edit)
        } else {
            let mut map = if let Some(FieldState::Map(map)) = old {
                map
            } else {
                Self::default()
            };
            map.apply_at(below, edit);
            (!map.is_empty()).then_some(FieldState::Map(map))
        };
        all.extend(new.map(|state| (kind, state)));
        if !all.is_empty() {
            self.fields.insert(Bytes::copy_from_slice(name), all);
        }
    }
}

fn changed(old: Option<FieldState>, edit: &Edit) -> Option<FieldState> {
    let merged = |old: Option<FieldState>, new| match old {
        Some(mut state) => {
            merge(edit.kind, &mut state, new);
            state
        }
        None => new,
    };
    Some(match (old, &edit.mutation) {
        (_, Mutation::Delete) => return None,
        (_, Mutation::Switch(false)) if edit.kind == Kind::Flag => return None,
        (_, Mutation::Switch(is_on)) => FieldState::Flag(*is_on),
        (
            old,
            Mutation::Insert {
                after,
                before,
                items,
            },
        ) => {
            // Only a node can make real positions. This one sorts between the neighbours.
            let position = Position::from_bytes(match (after, before) {
                (Some(after), Some(_)) => [&after[..], &[0]].concat(),
                (Some(after), None) => [&after[..], &[u8::MAX]].concat(),
                (None, Some(_)) => Vec::new(),
                (None, None) => vec![u8::MAX],
            });
            let item = |value: &ByteBuf| ListItem {
                position: position.clone(),
                value: Bytes::copy_from_slice(value),
            };
            merged(old, FieldState::List(items.iter().map(item).collect()))
        }
        (Some(FieldState::List(mut items)), Mutation::Remove(removed)) => {
            items.retain(|item| {
                removed
                    .binary_search_by(|other| other[..].cmp(item.position.as_bytes()))
                    .is_err()
            });
            return (!items.is_empty()).then_some(FieldState::List(items));
        }
        (_, Mutation::Put(value) | Mutation::PutDefault(value)) => {
            FieldState::Register(Some(Bytes::copy_from_slice(value)))
        }
        (old, Mutation::Increment(amount)) => merged(old, FieldState::Counter(*amount)),
        (old, Mutation::Offer(number)) => merged(old, FieldState::Number(Some(*number))),
        (old, Mutation::Add(added)) => merged(old, FieldState::Set(all_owned(added.clone()))),
        (Some(FieldState::Set(mut elements)), Mutation::Remove(removed)) => {
            // Documents list the removed elements in byte order.
            elements.retain(|element| {
                removed
                    .binary_search_by(|other| other[..].cmp(element))
                    .is_err()
            });
            return (!elements.is_empty()).then_some(FieldState::Set(elements));
        }
        (old, _) => return old,
    })
}

/// Adds the contents of another field of the same kind.
fn merge(kind: Kind, state: &mut FieldState, other: FieldState) {
    match (state, other) {
        (FieldState::Counter(sum), FieldState::Counter(more)) => *sum = sum.saturating_add(more),
        (FieldState::Number(own), FieldState::Number(other)) if kind == Kind::Max => {
            *own = other.max(*own);
        }
        (FieldState::Number(own), FieldState::Number(other)) => *own = other.min(*own),
        // An enable-wins flag is stored only while it is on.
        (FieldState::Flag(is_on), FieldState::Flag(other)) => *is_on &= other,
        (FieldState::Set(elements), FieldState::Set(more)) => {
            elements.extend(more);
            elements.sort();
            elements.dedup();
        }
        (FieldState::List(items), FieldState::List(more)) => {
            items.extend(more);
            items.sort_by(|left, right| left.position.cmp(&right.position));
        }
        (FieldState::Map(map), FieldState::Map(other)) => {
            for (name, states) in other.fields {
                map.merge_field(&name, states, other.defaults.contains(&name));
            }
        }
        _ => {}
    }
}
