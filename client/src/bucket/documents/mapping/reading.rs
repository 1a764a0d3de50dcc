//! A map as one type sees it: with the fields under their main names, and the keys and elements in
//! the type's own spelling.

use std::borrow::Cow;
use std::collections::BTreeSet;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Path;
use super::aliases::Aliases;
use super::decode::{check_flattened, deserialize};
use super::encode::{Fields, encode};
use super::mismatch::Mismatch;
use super::spellings::{Duplicates, Search, Spellings};
use crate::answers::MapState;
use wire::{Edit, Mutation};

/// A map as one type sees it.
pub(crate) struct Reading {
    /// The encoding of the decoded value: with defaults, and without the fields that the type does
    /// not know. Decoding again could generate other defaults.
    pub(super) fields: Fields,
    pub(super) names: NameUse,
}

/// How the names in a map differ from those of its type.
pub(crate) struct NameUse {
    /// Also has the entries with other spellings, and goes by the paths that the type shows.
    pub(super) aliases: Aliases,
    pub(super) spellings: Spellings,
    /// The map with the names that the type shows. `None` if all are stored like that.
    renamed: Option<MapState>,
    /// The fields that `flatten` would take. They are left out, because their types are unknown.
    flattened: BTreeSet<Path>,
}

/// Reads a map as some type.
pub(crate) type Reader = fn(&MapState) -> Result<Reading, Mismatch>;

/// A value, and its reading unless the value has no encoding.
type Decoded<T> = (T, Result<Reading, Mismatch>);

/// Returns the value, even if it could not be stored again.
pub(crate) fn decode<T: Serialize + DeserializeOwned>(map: &MapState) -> Result<T, Mismatch> {
    Ok(value_and_reading(map)?.0)
}

pub(crate) fn read<T: Serialize + DeserializeOwned>(
    map: &MapState,
) -> Result<(T, Reading), Mismatch> {
    let (value, reading) = value_and_reading(map)?;
    Ok((value, reading?))
}

pub(crate) fn reader<T: Serialize + DeserializeOwned>() -> Reader {
    |map| Ok(read::<T>(map)?.1)
}

impl Reading {
    /// Returns the map that was read, with the names that the type shows.
    pub(super) fn renamed_or<'a>(&'a self, read: &'a MapState) -> &'a MapState {
        self.names.renamed.as_ref().unwrap_or(read)
    }
}

impl NameUse {
    /// Translates an edit of the shown fields into edits of the stored ones. A removal goes to all
    /// names of its field, and a new value only to the name that wins when they are merged.
    pub(super) fn stored_edits(&self, edit: &Edit) -> Vec<Edit> {
        let paths = match edit.mutation {
            Mutation::Delete | Mutation::Remove(_) | Mutation::Switch(_) => {
                self.aliases.paths(&edit.path)
            }
            _ => vec![self.spellings.stored_path(&edit.path)],
        };
        let at = |path: Path| {
            let mutations = self.spellings.mutations(edit).into_iter();
            mutations.map(move |mutation| Edit {
                path: path.clone(),
                kind: edit.kind,
                mutation,
            })
        };
        paths.into_iter().flat_map(at).collect()
    }

    pub(super) fn check_flattened(&self, fields: &Fields) -> Result<(), Mismatch> {
        check_flattened(&self.flattened, fields)
    }
}

fn value_and_reading<T: Serialize + DeserializeOwned>(
    map: &MapState,
) -> Result<Decoded<T>, Mismatch> {
    let probe = |map: &MapState| encode(&deserialize::<T>(&mut Cow::Borrowed(map)).ok()?.0).ok();
    let mut map = Cow::Borrowed(map);
    let mut merged = Duplicates::new();
    loop {
        let (value, seen) = deserialize::<T>(&mut map)?;
        let fields = match encode(&value) {
            Ok(fields) => fields,
            Err(mismatch) => return Ok((value, Err(mismatch))),
        };
        let spellings = match Search::new(probe, &seen.keyed, &merged).run(&map, &fields) {
            Ok(spellings) => spellings,
            // One entry has displaced the others, whose contents must not stay hidden.
            Err(duplicates) => {
                for (path, names) in &duplicates {
                    for other in names.iter().rev().skip(1) {
                        map.to_mut().merge_alias(path, other);
                    }
                }
                merged.extend(duplicates);
                continue;
            }
        };
        if !spellings.is_empty() {
            spellings.rename(map.to_mut());
        }
        let mut aliases = Aliases(spellings.names().collect());
        let several = seen.aliases.0.into_iter().chain(merged);
        (aliases.0).extend(several.map(|(path, names)| (spellings.shown_path(&path), names)));
        let flattened = seen.flattened.iter();
        let names = NameUse {
            aliases,
            flattened: flattened.map(|path| spellings.shown_path(path)).collect(),
            spellings,
            renamed: match map {
                Cow::Owned(map) => Some(map),
                Cow::Borrowed(_) => None,
            },
        };
        return Ok((value, Ok(Reading { fields, names })));
    }
}
