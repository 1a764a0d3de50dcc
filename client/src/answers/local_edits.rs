//! Applies a document's edits to a local map, as a node would without concurrent writes.

use bytes::Bytes;
use serde_bytes::ByteBuf;

use super::{FieldState, MapState};
use wire::{Edit, Kind, Mutation};

impl MapState {
    pub(crate) fn apply(&mut self, edits: &[Edit]) {
        edits
            .iter()
            .for_each(|edit| self.apply_at(&edit.path, edit));
    }

    fn apply_at(&mut self, path: &[ByteBuf], edit: &Edit) {
        let Some((name, below)) = path.split_first() else {
            return;
        };
        let mut all = self.fields.remove(&name[..]).unwrap_or_default();
        if below.is_empty() && edit.mutation == Mutation::Delete {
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
    Some(match (old, &edit.mutation) {
        (_, Mutation::Put(value)) => FieldState::Register(Some(Bytes::copy_from_slice(value))),
        (Some(FieldState::Counter(old)), Mutation::Increment(amount)) => {
            FieldState::Counter(old.saturating_add(*amount))
        }
        (_, Mutation::Increment(amount)) => FieldState::Counter(*amount),
        (Some(FieldState::Number(Some(old))), &Mutation::Offer(new)) => {
            FieldState::Number(Some(if edit.kind == Kind::Max {
                old.max(new)
            } else {
                old.min(new)
            }))
        }
        (_, &Mutation::Offer(new)) => FieldState::Number(Some(new)),
        (old, Mutation::Add(added)) => {
            let mut elements = if let Some(FieldState::Set(old)) = old {
                old
            } else {
                Vec::new()
            };
            elements.extend(added.iter().map(|element| Bytes::copy_from_slice(element)));
            elements.sort();
            elements.dedup();
            FieldState::Set(elements)
        }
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
