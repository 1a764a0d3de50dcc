//! Finds the edits that store a record of plain JSON. The bucket's shape takes the place of a Rust
//! type.
//!
//! A field outside of the shape keeps the kind with which it is stored. If it is new, an object
//! becomes a map, and any other value a register.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde_bytes::ByteBuf;
use serde_content::Value;
use serde_json::value::RawValue;

use super::Path;
use super::edit_list::EditList;
use super::encode::{Field, Fields, Leaf, Presence};
use super::json::{Members, compact_json, is_object, merged};
use super::mismatch::Mismatch;
use super::replacement::{remove_other_kinds, replace_map, replace_named, stores_nothing};
use crate::answers::{FieldState, MapState};
use wire::{Edit, KEY_MEMBER, Key, Kind, MAX_DEPTH, Mutation, SORT_MEMBER, Shape, ValueType};

/// The members of an object by their main names.
type Named<'a> = BTreeMap<Vec<u8>, &'a str>;

/// The stored fields of one name.
type States = [(Kind, FieldState)];

/// One field in a walk over a record.
#[derive(Clone, Copy)]
struct Place<'a> {
    shape: &'a Shape,
    /// The stored states that a reader sees at this field.
    shown: &'a States,
    depth: usize,
}

/// A map that a patch changes, as it is stored.
struct Patched<'a> {
    main: &'a MapState,
    /// The same map under the aliases of its name, or of the names around it.
    aliased: Vec<(Path, &'a MapState)>,
}

/// Returns the edits after which the document is exactly the record.
pub(crate) fn replacement_by_record(
    shape: &Shape,
    key: &Key,
    stored: &MapState,
    record: &str,
) -> Result<Vec<Edit>, Mismatch> {
    let shown = [(Kind::Map, FieldState::Map(stored.shown_by(shape)))];
    let document = Place::of_document(shape, &shown);
    let wanted = document.fields(without_key(shape, key, record)?)?;
    if wanted.values().all(stores_nothing) {
        return Err(Mismatch::new(NO_VALUE));
    }
    let mut list = EditList::default();
    replace_map(stored, &wanted, &mut list)?;
    Ok(list.edits)
}

/// Returns the edits of a merge patch (RFC 7396).
pub(crate) fn patch(
    shape: &Shape,
    key: &Key,
    stored: &MapState,
    patch: &str,
) -> Result<Vec<Edit>, Mismatch> {
    let shown = [(Kind::Map, FieldState::Map(stored.shown_by(shape)))];
    let document = Patched {
        main: stored,
        aliased: Vec::new(),
    };
    let (members, mut list) = (without_key(shape, key, patch)?, EditList::default());
    document.apply(Place::of_document(shape, &shown), members, &mut list)?;
    Ok(list.edits)
}

/// A record that was read has its key among its members, and must be accepted like that.
fn without_key<'a>(shape: &Shape, key: &Key, record: &'a str) -> Result<Named<'a>, Mismatch> {
    let mut members = named(shape, record)?;
    for (name, part) in [(KEY_MEMBER, &key.partition), (SORT_MEMBER, &key.sort)] {
        let is_field = matches!(shape, Shape::Struct(fields) if fields.contains_key(name));
        if !is_field
            && let Some(json) = members.remove(name.as_bytes())
            && serde_json::from_str::<String>(json).is_ok_and(|it| it.as_bytes() != &part[..])
        {
            return Err(Mismatch::new(OTHER_KEY).within(name.as_bytes()));
        }
    }
    Ok(members)
}

fn named<'a>(shape: &Shape, json: &'a str) -> Result<Named<'a>, Mismatch> {
    if !is_object(json) {
        return Err(needs(&"an object", json));
    }
    let mut members = Named::new();
    for (name, value) in serde_json::from_str::<Members<'a>>(json)?.0 {
        let (main, _) = shape.field(name.as_bytes());
        if let Shape::Map(names, _) = shape
            && !names.fits(main)
        {
            return Err(Mismatch::new(format!("its name must be {names}")).within(main));
        } else if members.insert(main.to_vec(), value.get()).is_some() {
            return Err(Mismatch::new("the record has it under two names").within(main));
        }
    }
    Ok(members)
}

impl<'a> Place<'a> {
    fn of_document(shape: &'a Shape, shown: &'a States) -> Self {
        let depth = 0;
        Self {
            shape,
            shown,
            depth,
        }
    }

    fn member(self, name: &'a [u8]) -> Result<Self, Mismatch> {
        if self.depth == MAX_DEPTH {
            return Err(Mismatch::new(TOO_DEEP));
        }
        Ok(Self {
            shape: self.shape.field(name).1,
            shown: map_among(self.shown).map_or(&[], |map| map.fields_named(name)),
            depth: self.depth + 1,
        })
    }

    fn register(self) -> Option<&'a [u8]> {
        self.shown.iter().find_map(|(_, state)| match state {
            FieldState::Register(value) => value.as_deref(),
            _ => None,
        })
    }

    /// Returns the register's JSON if that is an object, such as a `Whole`.
    fn stored_object(self) -> Option<&'a str> {
        let json = serde_json::from_slice::<&RawValue>(self.register()?).ok()?;
        Some(json.get()).filter(|json| is_object(json))
    }

    fn kind_for(self, json: &str) -> Result<Kind, Mismatch> {
        let stored = self.shown.first().map(|(kind, _)| *kind);
        let is_binary = || (self.register()).is_some_and(|it| str::from_utf8(it).is_err());
        Ok(match (self.shape.kind(), stored) {
            (Some(kind), _) => kind,
            (None, Some(kind)) if ![Kind::Register, Kind::Map].contains(&kind) => kind,
            _ if !is_object(json) || self.stored_object().is_some() => Kind::Register,
            // A read has shown these bytes as an object, which would now become a map.
            _ if is_binary() => return Err(Mismatch::new(BINARY)),
            _ => Kind::Map,
        })
    }

    fn fields(self, members: Named<'_>) -> Result<Fields, Mismatch> {
        let members = members.into_iter().filter(|(_, json)| *json != "null");
        let fields = members.map(|(name, json)| {
            let field = self.member(&name)?.field(json);
            let field = field.map_err(|error| error.within(&name))?;
            Ok((name, field))
        });
        fields.collect()
    }

    fn field(self, json: &str) -> Result<Field, Mismatch> {
        let kind = self.kind_for(json)?;
        let values = self.shape.value_type();
        let leaves = || {
            let items: Vec<Box<RawValue>> = parse(json, kind, "an array")?;
            let leaves = items.iter().map(|item| leaf(values, item.get()));
            leaves.collect::<Result<Vec<_>, _>>()
        };
        Ok(match kind {
            Kind::Register => Field::Register(leaf(values, json)?),
            Kind::Counter => Field::Counter(parse(json, kind, INTEGER)?),
            Kind::Max | Kind::Min => Field::Extreme(kind, parse(json, kind, INTEGER)?),
            Kind::Flag | Kind::DisableFlag => {
                Field::Flag(kind, parse(json, kind, "true or false")?)
            }
            Kind::List => Field::List(leaves()?),
            Kind::Set => {
                let elements = leaves()?.into_iter().map(|it| Ok((it.to_bytes()?, it)));
                Field::Set(elements.collect::<Result<_, Mismatch>>()?)
            }
            Kind::Map => Field::Map(self.fields(named(self.shape, json)?)?, Presence::Member),
            other => return Err(Mismatch::new(format!("no record can set a {other}"))),
        })
    }

    /// Returns the field after a patch that does not enter it as a map.
    fn patched(self, patch: &str) -> Result<Field, Mismatch> {
        if !is_object(patch) {
            return self.field(patch);
        }
        let names = |json| serde_json::from_str(json).map(|Members(all)| Vec::from_iter(all));
        let first_name = |json| names(json).ok()?.into_iter().next().map(|(name, _)| name);
        // Another variant replaces the stored one, because an enum cannot have both.
        let is_enum = matches!(self.shape.value_type(), Some(ValueType::Enum(_)));
        let target = (self.stored_object())
            .filter(|stored| !is_enum || first_name(stored) == first_name(patch));
        self.field(&merged(target.unwrap_or_default(), patch)?)
    }
}

impl Patched<'_> {
    fn apply(
        &self,
        place: Place<'_>,
        members: Named<'_>,
        list: &mut EditList,
    ) -> Result<(), Mismatch> {
        for (name, json) in members {
            let within = |error: Mismatch| error.within(&name);
            let member = place.member(&name)?;
            let aliases = self.aliases_of(place.shape, &name, &list.path);
            if is_object(json) && member.kind_for(json).map_err(within)? == Kind::Map {
                let maps = (aliases.into_iter())
                    .filter_map(|(path, states)| Some((path, map_among(states)?)));
                let empty = MapState::default();
                let inner = Patched {
                    main: self.main.map(&name).unwrap_or(&empty),
                    aliased: maps.collect(),
                };
                list.within(&name, |list| {
                    remove_other_kinds(self.main.fields_named(&name), Kind::Map, list);
                    inner.apply(member, named(member.shape, json)?, list)
                })?;
                continue;
            }
            list.edits.extend(aliases.into_iter().map(|(path, _)| Edit {
                path,
                kind: Kind::Map,
                mutation: Mutation::Delete,
            }));
            let wanted = (json != "null").then(|| member.patched(json));
            match wanted.transpose().map_err(within)? {
                Some(field) if !stores_nothing(&field) => {
                    replace_named(self.main, &name, &field, list)?;
                }
                _ if self.main.contains(&name) => list.delete(&name),
                _ => {}
            }
        }
        Ok(())
    }

    /// Returns the stored fields that a reader merges into the member `main`, with their paths.
    fn aliases_of(&self, shape: &Shape, main: &[u8], path: &Path) -> Vec<(Path, &States)> {
        let mut names = vec![main];
        if let Shape::Struct(fields) = shape {
            let aliases = fields.iter().filter(|it| matches!(it.1, Shape::Alias(_)));
            let aliases = aliases.map(|(name, _)| name.as_bytes());
            names.extend(aliases.filter(|&name| name != main && shape.field(name).0 == main));
        }
        let in_main = names[1..].iter().map(|name| (path, self.main, name));
        let in_aliased = (self.aliased.iter())
            .flat_map(|(path, map)| names.iter().map(move |name| (path, *map, name)));
        let stored = in_main.chain(in_aliased).filter(|it| it.1.contains(it.2));
        let path_to = |path: &Path, name: &[u8]| [&path[..], &[ByteBuf::from(name)]].concat();
        Vec::from_iter(
            stored.map(|(path, map, name)| (path_to(path, name), map.fields_named(name))),
        )
    }
}

fn map_among(states: &States) -> Option<&MapState> {
    states.iter().find_map(|(_, state)| match state {
        FieldState::Map(map) => Some(map),
        _ => None,
    })
}

/// Returns a register, an element or an item, in the encoding that its Rust type would have.
fn leaf(values: Option<&ValueType>, json: &str) -> Result<Leaf, Mismatch> {
    let is_string = json.starts_with('"');
    let stored = match values {
        None | Some(ValueType::Text | ValueType::Enum(_)) if is_string => {
            serde_json::from_str(json)?
        }
        Some(ValueType::Text) => return Err(needs(&"a string", json)),
        _ => compact_json(json)?,
    };
    match values.filter(|values| !values.fits(stored.as_bytes())) {
        Some(values) => Err(needs(values, json)),
        None => Ok(Leaf::new(Value::String(stored.into()))),
    }
}

fn parse<T: DeserializeOwned>(json: &str, kind: Kind, wanted: &str) -> Result<T, Mismatch> {
    let value = serde_json::from_str(json);
    value.map_err(|_other| needs(&format_args!("{wanted} for its {kind}"), json))
}

fn needs(wanted: &dyn std::fmt::Display, json: &str) -> Mismatch {
    Mismatch::new(format!("it needs {wanted}, not {json:.60}"))
}

const INTEGER: &str = "an integer of 64 bits";
const NO_VALUE: &str =
    "the record has no value, so the document would not exist; give it one, or delete the key";
const OTHER_KEY: &str = "it differs from the key that is written; remove it from the record";
const TOO_DEEP: &str = "maps nest at most 8 deep; give a field around it the type \"json\"";
const BINARY: &str = "it holds bytes that are not text, which a record cannot write";

#[cfg(test)]
mod tests;
