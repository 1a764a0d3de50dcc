//! Checks an addition that is made without a read against the type of its document.
//!
//! The addition is tried on an empty map, which the type must then show as that field.

use serde::Serialize;
use serde_bytes::ByteBuf;

use super::Path;
use super::content::content;
use super::edit_list::encoded;
use super::encode::{Field, Leaf, field_at};
use super::mismatch::{Mismatch, NEEDS_KIND, dotted};
use super::reading::Reader;
use super::replacement::stores_nothing;
use crate::answers::MapState;
use wire::{Edit, Kind, Mutation};

/// Encodes an element of a set, or an item of a list.
pub(crate) fn element(value: &impl Serialize) -> Result<ByteBuf, Mismatch> {
    Ok(Leaf::new(content(value, None)?).to_bytes()?.into())
}

/// Returns the edit of the field at `path`, with the first of `kinds` that the type reads.
pub(crate) fn addition(
    path: &Path,
    kinds: &[Kind],
    mutation: Mutation,
    read: Reader,
) -> Result<Edit, Mismatch> {
    let attempts = kinds.iter().map(|&kind| {
        let field = shown(path, kind, &mutation, read)?;
        Ok((kind, field))
    });
    let first_success = attempts.reduce(|first: Result<_, Mismatch>, next| first.or(next));
    let (kind, field) = first_success.unwrap_or_else(|| Err(unknown(path, read)))?;
    // The type may write a value differently than it was given, as with a UUID in capitals.
    let mutation = match field {
        Field::Set(elements) => Mutation::Add(elements.into_keys().map(Into::into).collect()),
        Field::List(items) => Mutation::insert(encoded(&items)?),
        _ => mutation,
    };
    Ok(Edit {
        path: path.clone(),
        kind,
        mutation,
    })
}

/// Returns the field as the type shows it after such a mutation.
fn shown(path: &Path, kind: Kind, mutation: &Mutation, read: Reader) -> Result<Field, Mismatch> {
    // serde may skip a zero, or a flag that is off.
    let mutation = match mutation {
        Mutation::Increment(_) => Mutation::Increment(1),
        Mutation::Switch(_) => Mutation::Switch(true),
        other => other.clone(),
    };
    let mut map = MapState::default();
    map.apply(&[Edit {
        path: path.clone(),
        kind,
        mutation,
    }]);
    let reading = read(&map).map_err(|mismatch| match mismatch.reason.split_once(NEEDS_KIND) {
        // The decoder's advice is for stored data.
        Some((_, rest)) => {
            let wanted = rest.split(';').next().unwrap_or_default();
            let field = dotted(&mismatch.path);
            Mismatch::new(format!(
                "the type stores `{field}` as a {wanted}; use its method or `edit`"
            ))
        }
        None => mismatch,
    })?;
    // A stored field replaces its default, instead of adding to it.
    let blank = read(&MapState::with_empty_map(
        &path[..path.len().saturating_sub(1)],
    ))
    .ok();
    let default = blank.as_ref().and_then(|it| field_at(&it.fields, path));
    if default.is_some_and(|it| !stores_nothing(it) && *it != Field::Counter(0)) {
        return Err(Mismatch::new(
            "the field's default is not zero or empty; change that default",
        ));
    }
    let field = field_at(&reading.fields, path).filter(|field| field.kind() == kind);
    field.cloned().ok_or_else(|| unknown(path, read))
}

fn unknown(path: &Path, read: Reader) -> Mismatch {
    let parent = &path[..path.len().saturating_sub(1)];
    let names = read(&MapState::with_empty_map(parent)).map(|blank| {
        let fields = match field_at(&blank.fields, parent) {
            Some(field) => field.as_map(),
            None => Some(&blank.fields).filter(|_| parent.is_empty()),
        };
        let names = fields.into_iter().flat_map(|fields| fields.keys());
        Vec::from_iter(names.map(|name| dotted(&[name.clone().into()]))).join("`, `")
    });
    let advice = match names {
        Ok(names) if !names.is_empty() => format!("use a name such as `{names}`"),
        _ => "spell each name and key as the type writes it".to_owned(),
    };
    Mismatch {
        path: path.clone(),
        ..Mismatch::new(format!(
            "the type has no such field; {advice}, and reach a nested field with `map`"
        ))
    }
}
