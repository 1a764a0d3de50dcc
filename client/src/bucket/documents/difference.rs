//! Finds the map edits that save a program's changes to a document.
//!
//! serde attributes can make almost any edit read back differently. So the edits are tried on a
//! local copy of the map, and are refused unless the copy decodes to the program's value.

use std::collections::BTreeMap;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_bytes::ByteBuf;

use super::decode::decode;
use super::encode::{Field, Fields, Leaf, encode};
use super::mismatch::Mismatch;
use crate::answers::MapState;
use wire::{Edit, Kind, MAX_ELEMENTS, Mutation};

/// Collects edits during a walk over the fields.
#[derive(Default)]
struct Difference {
    path: Vec<ByteBuf>,
    edits: Vec<Edit>,
}

/// Returns the edits that save `value`. `before` is the encoding of the value when it was decoded
/// from `stored`: it includes defaults, and lacks the fields that the type does not know.
pub(super) fn edits<T: Serialize + DeserializeOwned>(
    mut stored: MapState,
    before: &Fields,
    value: &T,
) -> Result<Vec<Edit>, Mismatch> {
    let after = encode(value)?;
    let is_new = stored.is_empty();
    let mut difference = Difference::default();
    difference.compare(Some(&stored).filter(|_| !is_new), Some(before), &after)?;
    stored.apply(&difference.edits);
    let read_back = encode(&decode::<T>(&stored)?)?;
    // Without any field, a new document would not exist.
    let is_missing = is_new && stored.is_empty();
    if is_missing || verify(&read_back, &after).is_err() {
        let applied = difference.edits.len();
        difference.store_defaults(
            Some(&stored),
            Some(&read_back).filter(|_| !is_missing),
            &after,
        )?;
        stored.apply(&difference.edits[applied..]);
        verify(&encode(&decode::<T>(&stored)?)?, &after)?;
    }

    // A concurrent delete leaves only these edits, and the document must still be readable then.
    let mut remains = MapState::default();
    remains.apply(&difference.edits);
    decode::<T>(&remains)?;
    Ok(difference.edits)
}

impl Difference {
    /// `stored` is `None` if this write creates the map.
    fn compare(
        &mut self,
        stored: Option<&MapState>,
        before: Option<&Fields>,
        after: &Fields,
    ) -> Result<(), Mismatch> {
        for name in before.into_iter().flat_map(Fields::keys) {
            if !after.contains_key(name) && stored.is_some_and(|stored| stored.contains(name)) {
                self.push(name, Kind::Map, Mutation::Delete);
            }
        }
        for (name, new) in after {
            let old = before.and_then(|before| before.get(name));
            self.compare_field(stored, name, old, new)
                .map_err(|error| error.within(name))?;
        }
        Ok(())
    }

    fn compare_field(
        &mut self,
        stored: Option<&MapState>,
        name: &[u8],
        old: Option<&Field>,
        new: &Field,
    ) -> Result<(), Mismatch> {
        match (old, new) {
            _ if old == Some(new) && stored.is_some() => {}
            // A blank default must not overwrite the value from a concurrent creation. Other
            // defaults are written, because they may be a generated id or time.
            (_, Field::Register(leaf))
                if stored.is_none() && old.is_none_or(|old| old == new) && leaf.is_blank() => {}
            (_, Field::Register(leaf)) => self.put(name, leaf)?,
            (_, Field::Counter(count)) => {
                let read = if let Some(Field::Counter(read)) = old {
                    *read
                } else {
                    0
                };
                let amount = count.checked_sub(read).ok_or_else(|| {
                    Mismatch::new("the counter has changed by more than an `i64`")
                })?;
                if amount != 0 {
                    self.push(name, Kind::Counter, Mutation::Increment(amount));
                }
            }
            (_, Field::Extreme(kind, number)) => self.push(name, *kind, Mutation::Offer(*number)),
            (Some(Field::Set(old)), Field::Set(new)) => {
                self.push_elements(name, old, new, Mutation::Remove);
                self.push_elements(name, new, old, Mutation::Add);
            }
            (_, Field::Set(new)) => self.push_elements(name, new, &BTreeMap::new(), Mutation::Add),
            (_, Field::Map(fields)) => {
                self.path.push(name.to_vec().into());
                self.compare(
                    stored.and_then(|stored| stored.map(name)),
                    old.and_then(as_map),
                    fields,
                )?;
                self.path.pop();
            }
        }
        Ok(())
    }

    /// Writes the registers and counters that are not stored, and whose defaults do not reproduce
    /// them.
    fn store_defaults(
        &mut self,
        stored: Option<&MapState>,
        read_back: Option<&Fields>,
        wanted: &Fields,
    ) -> Result<(), Mismatch> {
        for (name, field) in wanted {
            let found = read_back.and_then(|fields| fields.get(name));
            match field {
                _ if found == Some(field) => {}
                Field::Map(fields) => {
                    self.path.push(name.clone().into());
                    self.store_defaults(
                        stored.and_then(|stored| stored.map(name)),
                        found.and_then(as_map),
                        fields,
                    )
                    .map_err(|error| error.within(name))?;
                    self.path.pop();
                }
                _ if stored.is_some_and(|stored| stored.contains(name)) => {}
                Field::Register(leaf) => {
                    self.put(name, leaf).map_err(|error| error.within(name))?;
                }
                Field::Counter(0) => self.push(name, Kind::Counter, Mutation::Increment(0)),
                Field::Counter(_) | Field::Extreme(..) | Field::Set(_) => {}
            }
        }
        Ok(())
    }

    fn put(&mut self, name: &[u8], leaf: &Leaf) -> Result<(), Mismatch> {
        self.push(name, Kind::Register, Mutation::Put(leaf.to_bytes()?.into()));
        Ok(())
    }

    fn push_elements(
        &mut self,
        name: &[u8],
        all: &BTreeMap<Vec<u8>, Leaf>,
        except: &BTreeMap<Vec<u8>, Leaf>,
        mutation: fn(Vec<ByteBuf>) -> Mutation,
    ) {
        let elements = all.keys().filter(|element| !except.contains_key(*element));
        let elements: Vec<ByteBuf> = elements.cloned().map(ByteBuf::from).collect();
        for chunk in elements.chunks(MAX_ELEMENTS) {
            self.push(name, Kind::Set, mutation(chunk.to_vec()));
        }
    }

    fn push(&mut self, name: &[u8], kind: Kind, mutation: Mutation) {
        let mut path = self.path.clone();
        path.push(name.to_vec().into());
        self.edits.push(Edit {
            path,
            kind,
            mutation,
        });
    }
}

fn as_map(field: &Field) -> Option<&Fields> {
    if let Field::Map(fields) = field {
        Some(fields)
    } else {
        None
    }
}

/// Fails at the first field that would not read back as the program has it.
fn verify(read_back: &Fields, wanted: &Fields) -> Result<(), Mismatch> {
    if let Some(name) = read_back.keys().find(|name| !wanted.contains_key(*name)) {
        return Err(Mismatch::new(WOULD_RETURN).within(name));
    }
    wanted.iter().try_for_each(|(name, field)| {
        let result = match (read_back.get(name), field) {
            (Some(Field::Map(found)), Field::Map(fields)) => verify(found, fields),
            (Some(Field::Register(found)), Field::Register(leaf)) if found.is_equivalent(leaf) => {
                Ok(())
            }
            (Some(found), _) if found == field => Ok(()),
            (None, _) => Err(Mismatch::new(WOULD_VANISH)),
            (_, Field::Extreme(..)) => Err(Mismatch::new(MOVES_ONE_WAY)),
            _ => Err(Mismatch::new(WOULD_DIFFER)),
        };
        result.map_err(|error| error.within(name))
    })
}

const WOULD_RETURN: &str =
    "the removed field would return as its default; make the default `None` or empty";
const WOULD_VANISH: &str = "an empty collection or struct is not stored, so the field would \
    vanish; remove the field, or wrap its type in `Whole<T>`";
const MOVES_ONE_WAY: &str =
    "a `Max` only rises and a `Min` only falls; first save it as `default()`";
const WOULD_DIFFER: &str = "the field would read back as another value; avoid NaN and nested \
    options, and let counters and collections default to zero or empty";
