//! The values that a type shows in an indexed field although the map does not store them there:
//! defaults, and values under an alias. An index has no entries for them.

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_bytes::ByteBuf;

use super::Path;
use super::encode::{Field, field_at};
use super::mismatch::Mismatch;
use super::reading::{Reader, reader};
use super::search::{Naming, naming};
use crate::answers::{FieldState, MapState};
use wire::{Edit, FindRequest, IndexDefinition, Kind, Mutation};

/// The unstored values of one type of document.
#[derive(Clone, Copy)]
pub(crate) struct Unstored {
    read: Reader,
    naming: fn(&[ByteBuf]) -> Naming,
}

/// The edits that store a field as a type shows it.
pub(crate) struct Completion {
    /// One edit of a register, or one for each element of a set.
    pub(crate) edits: Vec<Edit>,
    /// The paths from which the values are copied. Empty for a default.
    pub(crate) sources: Vec<Path>,
}

impl Unstored {
    pub(crate) fn of<T: Serialize + DeserializeOwned>() -> Self {
        Self {
            read: reader::<T>(),
            naming: naming::<T>,
        }
    }

    pub(crate) fn naming(self, path: &[ByteBuf]) -> Naming {
        (self.naming)(path)
    }

    /// Returns why a find may have to return documents that lack the indexed field.
    pub(crate) fn risk(self, index: &IndexDefinition, find: &FindRequest) -> Option<&'static str> {
        let path = index.field.names();
        if self.naming(path) == Naming::Several {
            return Some("they may have its value under an alias");
        }
        // The default depends on which of the maps around the field exist.
        (0..path.len()).find_map(|depth| {
            let map = MapState::with_empty_map(&path[..depth]);
            let [first, second] = [(); 2].map(|()| {
                let completion = self.completion(&map, path).ok()??;
                completion.edits.into_iter().next()
            });
            match first? {
                first if Some(&first) != second.as_ref() => {
                    Some("its default is generated, and may meet the condition")
                }
                Edit {
                    mutation: Mutation::PutDefault(default),
                    ..
                } if find.selects(index, &default) => Some("its default meets the condition"),
                _ => None,
            }
        })
    }

    /// Returns `None` if the map stores at `path` all that the type shows there.
    pub(crate) fn completion(
        self,
        stored: &MapState,
        path: &[ByteBuf],
    ) -> Result<Option<Completion>, Mismatch> {
        let reading = (self.read)(stored)?;
        let merged = reading.renamed_or(stored);
        let edit = |kind, mutation| Edit {
            path: path.to_vec(),
            kind,
            mutation,
        };
        let mut sources = reading.names.aliases.paths(&path.to_vec());
        let shown = field_at(&reading.fields, path);
        let own = shown.and_then(|field| stored.at(path, field.kind()));
        let edits = match (shown, shown.and_then(|field| merged.at(path, field.kind()))) {
            (_, Some(state)) if own == Some(state) => return Ok(None),
            (_, Some(FieldState::Register(Some(value)))) => {
                // A copy is written as a default, which loses against any concurrent assignment.
                // But only an assignment replaces an earlier default.
                let put = own.map_or(Mutation::PutDefault as fn(_) -> _, |_| Mutation::Put);
                vec![edit(Kind::Register, put(value.to_vec().into()))]
            }
            (_, Some(FieldState::Set(elements))) => {
                let own = match own {
                    Some(FieldState::Set(own)) => &own[..],
                    _ => &[],
                };
                let missing = elements.iter().filter(|it| own.binary_search(it).is_err());
                let additions = missing.map(|element| Mutation::Add(vec![element.to_vec().into()]));
                Vec::from_iter(additions.map(|addition| edit(Kind::Set, addition)))
            }
            (Some(Field::Register(default)), None) => {
                sources.clear();
                let default = Mutation::PutDefault(default.to_bytes()?.into());
                vec![edit(Kind::Register, default)]
            }
            _ => return Ok(None),
        };
        // Some defaults cannot be stored, such as infinity. A save leaves those out too.
        let mut completed = stored.clone();
        completed.apply(&edits);
        let is_readable = (self.read)(&completed).is_ok();
        Ok((is_readable && !edits.is_empty()).then_some(Completion { edits, sources }))
    }
}
