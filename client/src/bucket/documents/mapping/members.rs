//! Reads and rewrites registers of JSON that another release of the program has written.

use super::Path;
use super::encode::{Field, Fields, field_at};
use super::mismatch::Mismatch;
use super::reading::{Reader, Reading};
use crate::answers::{FieldState, MapState};
use crate::unknown_members::{ReadBack, Syntax, duplicate_name, with_difference, without_aliases};
use wire::{Edit, Kind, Mutation};

/// Lets the assignments among these edits keep the stored members that the type does not know.
/// `reading` is that of `stored`, and the edits have the paths that the type shows.
pub(super) fn keep_unknown_members(
    edits: &mut [Edit],
    (stored, reading): (&MapState, &Reading),
    after: &Fields,
    read: Reader,
) -> Result<(), Mismatch> {
    for Edit { path, mutation, .. } in edits {
        let (Mutation::Put(bytes), Some(Field::Register(old)), Some(Field::Register(new))) = (
            mutation,
            field_at(&reading.fields, path),
            field_at(after, path),
        ) else {
            continue;
        };
        let stored = register_at(reading.renamed_or(stored), path).unwrap_or_default();
        let is_composite = |json: &[u8]| matches!(json.trim_ascii_start(), [b'{' | b'[', ..]);
        let before = old.to_bytes()?;
        if ![stored, &before, bytes].into_iter().all(is_composite) {
            continue;
        }
        let read_back = |bytes: Vec<u8>| {
            let map = with_register(path, bytes);
            let reading = read(&map).ok()?;
            let found = field_at(&reading.fields, path);
            Some(ReadBack {
                is_wanted: matches!(found, Some(Field::Register(it)) if it.is_equivalent(new)),
                bytes: register_at(reading.renamed_or(&map), path)?.to_vec(),
            })
        };
        let kept = with_difference(Syntax::Json, [stored, &before, bytes], read_back);
        let mismatch = || Mismatch {
            path: path.clone(),
            ..Mismatch::new(CANNOT_KEEP)
        };
        *bytes = kept.ok_or_else(mismatch)?.into();
    }
    Ok(())
}

/// Returns the edit that repairs a register which has failed with this mismatch, because it has a
/// member under both its name and an alias.
pub(super) fn repair(
    map: &MapState,
    mismatch: &Mismatch,
    error_of: impl Fn(&MapState) -> Option<Mismatch>,
) -> Option<Edit> {
    let Mismatch { path, reason } = mismatch;
    duplicate_name(reason)?;
    let error_of = |bytes: &[u8]| Some(error_of(&with_register(path, bytes.to_vec()))?.reason);
    let stored = register_at(map, path)?;
    let repaired = without_aliases(Syntax::Json, stored, error_of)?;
    (repaired != stored).then(|| Edit {
        path: path.clone(),
        kind: Kind::Register,
        mutation: Mutation::Put(repaired.into()),
    })
}

fn register_at<'a>(map: &'a MapState, path: &Path) -> Option<&'a [u8]> {
    match map.at(path, Kind::Register)? {
        FieldState::Register(value) => value.as_deref(),
        _ => None,
    }
}

fn with_register(path: &Path, bytes: Vec<u8>) -> MapState {
    MapState::with_field(
        path,
        Kind::Register,
        FieldState::Register(Some(bytes.into())),
    )
}

const CANNOT_KEEP: &str = "with the stored members that its type does not know, the field would \
    read back as another value; avoid NaN, or use `replace`";
