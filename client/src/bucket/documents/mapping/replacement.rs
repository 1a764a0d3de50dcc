//! Finds the edits that turn any stored map into exactly one value. The stored map is not decoded,
//! so it may have fields of the wrong type or kind.

use serde_bytes::ByteBuf;

use super::edit_list::{EditList, encoded};
use super::encode::{Field, Fields};
use super::mismatch::Mismatch;
use super::reading::Reader;
use super::verify::verify;
use crate::answers::{FieldState, MapState};
use wire::{Edit, Kind, Mutation};

/// Returns the edits, which assign every register.
pub(crate) fn replacement(
    stored: &MapState,
    wanted: &Fields,
    read: Reader,
) -> Result<Vec<Edit>, Mismatch> {
    let mut list = EditList::default();
    replace_map(stored, wanted, &mut list)?;
    let mut replaced = stored.clone();
    replaced.apply(&list.edits);
    verify(&read(&replaced)?, wanted, &|_, _| false)?;
    Ok(list.edits)
}

/// Returns the map that has every field of a value.
pub(super) fn stored_form(fields: &Fields) -> Result<MapState, Mismatch> {
    let (mut map, mut list) = (MapState::default(), EditList::default());
    replace_map(&map, fields, &mut list)?;
    map.apply(&list.edits);
    Ok(map)
}

pub(super) fn replace_map(
    stored: &MapState,
    wanted: &Fields,
    list: &mut EditList,
) -> Result<(), Mismatch> {
    for name in stored.names() {
        if wanted.get(&name[..]).is_none_or(stores_nothing) {
            list.delete(name);
        }
    }
    let mut filled = wanted.iter().filter(|(_, field)| !stores_nothing(field));
    filled.try_for_each(|(name, field)| replace_named(stored, name, field, list))
}

/// Replaces all fields of one name in a map.
pub(super) fn replace_named(
    stored: &MapState,
    name: &[u8],
    field: &Field,
    list: &mut EditList,
) -> Result<(), Mismatch> {
    list.within(name, |list| {
        remove_other_kinds(stored.fields_named(name), field.kind(), list);
        replace_field(stored.get(name, field.kind()), field, list)
    })
}

pub(super) fn remove_other_kinds(stored: &[(Kind, FieldState)], kept: Kind, list: &mut EditList) {
    for (kind, state) in stored {
        match state {
            // A grow-only set can only go with its whole name. No struct reads it.
            _ if [kept, Kind::GrowSet].contains(kind) => {}
            // Deleting the map itself would delete all kinds of this name.
            FieldState::Map(map) => map.names().for_each(|name| list.delete(name)),
            _ => list.push(*kind, Mutation::Delete),
        }
    }
}

fn replace_field(
    stored: Option<&FieldState>,
    wanted: &Field,
    list: &mut EditList,
) -> Result<(), Mismatch> {
    match (stored, wanted) {
        (_, Field::Register(leaf)) => list.assign(leaf)?,
        (Some(FieldState::Counter(old)), Field::Counter(new)) => list.count(*old, *new)?,
        (_, Field::Counter(new)) => list.count(0, *new)?,
        (_, Field::Extreme(kind, number)) => {
            if stored.is_some() {
                list.push(*kind, Mutation::Delete);
            }
            list.push(*kind, Mutation::Offer(*number));
        }
        (_, Field::Flag(kind, is_on)) => list.push(*kind, Mutation::Switch(*is_on)),
        (_, Field::Set(new)) => {
            let old = match stored {
                Some(FieldState::Set(old)) => old.iter().map(AsRef::as_ref).collect(),
                _ => Vec::new(),
            };
            list.change_set(&old, &Vec::from_iter(new.keys().map(Vec::as_slice)));
        }
        (_, Field::List(new)) => {
            let items = if let Some(FieldState::List(items)) = stored {
                &items[..]
            } else {
                &[]
            };
            let old = Vec::from_iter(items.iter().map(|item| ByteBuf::from(&item.value[..])));
            list.change_list(items, &old, &encoded(new)?);
        }
        (Some(FieldState::Map(map)), Field::Map(fields, _)) => replace_map(map, fields, list)?,
        (_, Field::Map(fields, _)) => replace_map(&MapState::default(), fields, list)?,
    }
    Ok(())
}

pub(super) fn stores_nothing(field: &Field) -> bool {
    match field {
        Field::Register(_) | Field::Counter(_) | Field::Extreme(..) => false,
        Field::Flag(_, is_on) => !is_on,
        Field::Set(elements) => elements.is_empty(),
        Field::List(items) => items.is_empty(),
        Field::Map(fields, _) => fields.values().all(stores_nothing),
    }
}
