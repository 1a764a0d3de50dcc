//! Chooses the missing defaults that a save stores.
//!
//! A stored default keeps its value when a later release of the program has another. But a default
//! also revives its entry if another writer has just removed that entry. So a save stores defaults
//! only in the documents and entries that it keeps alive anyway.

use std::collections::BTreeSet;

use serde_bytes::ByteBuf;

use super::edit_list::EditList;
use super::encode::{Field, Fields, Presence};
use super::mismatch::Mismatch;
use crate::answers::MapState;
use wire::{Edit, Kind, Mutation};

/// One map in a walk over the fields.
#[derive(Clone, Copy)]
struct Scope<'a> {
    /// The paths of the maps into or below which the save writes a value.
    written: &'a BTreeSet<&'a [ByteBuf]>,
    /// The stored map before the changes, and after them.
    before: Option<&'a MapState>,
    after: Option<&'a MapState>,
    stores_defaults: bool,
}

/// Returns the default writes that go with these changes.
pub(super) fn missing_defaults(
    stored: &MapState,
    changes: &[Edit],
    wanted: &Fields,
) -> Result<Vec<Edit>, Mismatch> {
    let values = changes.iter().filter(|edit| writes_value(edit));
    let written: BTreeSet<_> = values
        .flat_map(|edit| (0..edit.path.len()).map(|depth| &edit.path[..depth]))
        .collect();
    let mut changed = stored.clone();
    changed.apply(changes);
    let document = Scope {
        written: &written,
        before: Some(stored),
        after: Some(&changed),
        stores_defaults: stored.is_empty() || !written.is_empty(),
    };
    let mut list = EditList::default();
    document.visit(wanted, &mut list)?;
    Ok(list.edits)
}

impl Scope<'_> {
    fn visit(self, wanted: &Fields, list: &mut EditList) -> Result<(), Mismatch> {
        wanted.iter().try_for_each(|(name, field)| {
            list.within(name, |list| self.visit_field(name, field, list))
        })
    }

    fn visit_field(self, name: &[u8], field: &Field, list: &mut EditList) -> Result<(), Mismatch> {
        match field {
            Field::Register(leaf)
                if self.stores_defaults && self.after.is_none_or(|map| !map.contains(name)) =>
            {
                list.store_default(leaf);
            }
            Field::Map(fields, presence) => {
                let [before, after] = [self.before, self.after].map(|map| map?.map(name));
                let stores_defaults = match (presence, before, after) {
                    // The save creates this map, or would leave this entry empty.
                    (_, None, Some(_)) | (Presence::Entry, Some(_), None) => true,
                    (Presence::Entry, Some(_), Some(_)) => self.written.contains(&list.path[..]),
                    _ => self.stores_defaults,
                };
                Self {
                    before,
                    after,
                    stores_defaults,
                    ..self
                }
                .visit(fields, list)?;
            }
            _ => {}
        }
        Ok(())
    }
}

fn writes_value(edit: &Edit) -> bool {
    match edit.mutation {
        Mutation::Delete | Mutation::Remove(_) | Mutation::PutDefault(_) => false,
        Mutation::Switch(is_on) => is_on || edit.kind == Kind::DisableFlag,
        _ => true,
    }
}
