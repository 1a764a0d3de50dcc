//! A watch reports a large key in parts. This module reassembles the key's state from the parts.

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::{Field, Kind, State};

/// One element of a set, one item of a list, or a field of a map that has a single value.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KeyPart {
    /// The path to the field of a map, outermost first. Empty outside of maps.
    pub path: Vec<ByteBuf>,
    /// The kind of that field, or of the key.
    pub kind: Kind,
    /// The element of a set, or the position of a list's item.
    pub element: Option<ByteBuf>,
}

impl KeyPart {
    /// Returns the state of a key after this part has taken the state `new`. `None` stands for a
    /// key or a part that does not exist.
    #[must_use]
    pub fn apply(&self, key: Option<State>, new: Option<State>) -> Option<State> {
        self.apply_at(&self.path, key, new)
    }

    /// Marks this part as a default in the state of its key, after [`apply`](Self::apply).
    pub fn mark_as_default(&self, mut state: &mut State) {
        let mut names = self.path.iter().peekable();
        while let (Some(name), State::Map(fields)) = (names.next(), state) {
            let kind = if names.peek().is_some() {
                Kind::Map
            } else {
                self.kind
            };
            let found =
                fields.binary_search_by(|field| (&field.name, field.kind).cmp(&(name, kind)));
            let Some(field) = found.ok().and_then(|at| fields.get_mut(at)) else {
                return;
            };
            field.is_default = kind == Kind::Register;
            state = &mut field.state;
        }
    }

    /// Descends along `path` and replaces the part. Creates missing maps on the way, and removes
    /// collections that become empty.
    fn apply_at(&self, path: &[ByteBuf], old: Option<State>, new: Option<State>) -> Option<State> {
        if let Some((name, rest)) = path.split_first() {
            let kind = if rest.is_empty() {
                self.kind
            } else {
                Kind::Map
            };
            let Some(State::Map(mut fields)) = old else {
                let name = name.clone();
                let state = self.apply_at(rest, None, new)?;
                return Some(State::Map(vec![Field::new(name, kind, state)]));
            };
            let found =
                fields.binary_search_by(|field| (&field.name, field.kind).cmp(&(name, kind)));
            let old = found.ok().map(|at| fields.remove(at).state);
            if let Some(state) = self.apply_at(rest, old, new) {
                let name = name.clone();
                let (Ok(at) | Err(at)) = found;
                fields.insert(at, Field::new(name, kind, state));
            }
            return (!fields.is_empty()).then_some(State::Map(fields));
        }
        match (&self.element, old, new) {
            (Some(element), Some(State::Set(all)), new) => {
                let found = all.binary_search(element);
                replace(all, found, new.map(|_| element.clone())).map(State::Set)
            }
            (Some(position), Some(State::List(all)), new) => {
                let found = all.binary_search_by(|item| item.position.cmp(position));
                let item = match new {
                    Some(State::List(mut one)) => one.pop(),
                    _ => None,
                };
                replace(all, found, item).map(State::List)
            }
            (_, _, new) => new,
        }
    }
}

/// Replaces, inserts or removes the entry that a binary search has looked for. `None` if no entry
/// is left.
fn replace<T>(mut all: Vec<T>, found: Result<usize, usize>, new: Option<T>) -> Option<Vec<T>> {
    if let Ok(at) = found {
        all.remove(at);
    }
    if let (Some(new), Ok(at) | Err(at)) = (new, found) {
        all.insert(at, new);
    }
    (!all.is_empty()).then_some(all)
}

#[cfg(test)]
mod tests {
    use super::{ByteBuf, Field, KeyPart, Kind, State};

    fn set(elements: &[&str]) -> State {
        State::Set(
            elements
                .iter()
                .map(|element| ByteBuf::from(*element))
                .collect(),
        )
    }

    fn map(name: &str, kind: Kind, state: State) -> State {
        let name = ByteBuf::from(name);
        State::Map(vec![Field::new(name, kind, state)])
    }

    #[test]
    fn parts_build_a_nested_key_and_take_it_apart() {
        let part = |element: &str| KeyPart {
            path: vec![ByteBuf::from("a"), ByteBuf::from("b")],
            kind: Kind::Set,
            element: Some(ByteBuf::from(element)),
        };
        let add = |key, element| part(element).apply(key, Some(set(&[element])));
        let key = ["y", "x", "y"].into_iter().fold(None, add);
        let inner = map("b", Kind::Set, set(&["x", "y"]));
        assert_eq!(key, Some(map("a", Kind::Map, inner)));
        let remove = |key, element| part(element).apply(key, None);
        assert_eq!(["x", "z", "y"].into_iter().fold(key, remove), None);
    }
}
