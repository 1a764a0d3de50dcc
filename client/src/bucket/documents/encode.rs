//! Converts a struct to a tree of map fields. `docs/documents.md` describes this stored format.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_content::{Data, Number, Serializer, Struct, Value};

use super::mismatch::{Mismatch, NEEDS_WHOLE};
use crate::canonical::{Sort, sort};
use crate::field::{COUNTER, MAX, MIN, SET, WHOLE};
use wire::Kind;

/// The fields of a map, by name. A field that is `None` has no entry.
pub(super) type Fields = BTreeMap<Vec<u8>, Field>;

#[derive(Debug, PartialEq)]
pub(super) enum Field {
    Register(Leaf),
    Counter(i64),
    /// A maximum or a minimum.
    Extreme(Kind, i64),
    /// The elements, by their encoding.
    Set(BTreeMap<Vec<u8>, Leaf>),
    Map(Fields),
}

/// A value that is stored in one piece: a register, an element of a set, or a key of a map.
#[derive(Debug, PartialEq)]
pub(super) struct Leaf(Value<'static>);

pub(super) fn encode<T: Serialize>(document: &T) -> Result<Fields, Mismatch> {
    let value = Serializer::new()
        .human_readable()
        .serialize(document)
        .map_err(Mismatch::new)?;
    match field(value)? {
        Some(Field::Map(fields)) => Ok(fields),
        _ => Err(Mismatch::new(
            "a document must be a struct with named fields, or a map",
        )),
    }
}

/// Returns whether serde's struct of this name is one value, whose parts must never mix.
pub(super) fn is_indivisible(name: &str) -> bool {
    matches!(
        name,
        "Duration" | "SystemTime" | "Range" | "RangeInclusive" | "RangeFrom" | "RangeTo"
    )
}

fn field(value: Value<'static>) -> Result<Option<Field>, Mismatch> {
    match value {
        Value::Option(None) => Ok(None),
        Value::Option(Some(inner)) => field(*inner)?
            .map(Some)
            .ok_or_else(|| Mismatch::new("`Some` of nothing would read back as `None`")),
        Value::Map(entries) => {
            let mut fields = Fields::new();
            for (key, value) in entries {
                let name = Leaf::new(key).to_bytes()?;
                let entry = field(value).and_then(|entry| {
                    entry.ok_or_else(|| {
                        Mismatch::new("an entry without a value is not stored; remove the entry")
                    })
                });
                let entry = entry.map_err(|error| error.within(&name))?;
                if fields.insert(name, entry).is_some() {
                    return Err(Mismatch::new("two keys of the map have the same encoding"));
                }
            }
            Ok(Some(Field::Map(fields)))
        }
        Value::Struct(inner) => of_struct(*inner),
        other => Ok(Some(Field::Register(Leaf::new(other)))),
    }
}

fn of_struct(Struct { name, data }: Struct<'static>) -> Result<Option<Field>, Mismatch> {
    match data {
        Data::NewType { value } if name != WHOLE => of_newtype(&name, value),
        Data::Struct { fields: members } if !is_indivisible(&name) => {
            // serde presents an adjacently tagged enum as a struct that starts with its own
            // variant.
            if matches!(members.first(), Some((_, Value::Enum(tag))) if tag.name == name) {
                return Err(Mismatch::new(NEEDS_WHOLE));
            }
            let mut fields = Fields::new();
            for (name, value) in members {
                let member = field(value).map_err(|error| error.within(name.as_bytes()))?;
                fields.extend(member.map(|member| (name.as_bytes().to_vec(), member)));
            }
            Ok(Some(Field::Map(fields)))
        }
        data => Ok(Some(Field::Register(Leaf::new(Value::Struct(Box::new(
            Struct { name, data },
        )))))),
    }
}

fn of_newtype(name: &str, value: Value<'static>) -> Result<Option<Field>, Mismatch> {
    Ok(Some(match (name, value) {
        (COUNTER, Value::Number(Number::I64(count))) => Field::Counter(count),
        (MAX, Value::Number(Number::I64(number))) => Field::Extreme(Kind::Max, number),
        (MIN, Value::Number(Number::I64(number))) => Field::Extreme(Kind::Min, number),
        (MAX | MIN, Value::Option(Some(number))) => return of_newtype(name, *number),
        (SET, Value::Seq(elements)) => {
            let count = elements.len();
            let elements = elements
                .into_iter()
                .map(Leaf::new)
                .map(|leaf| Ok((leaf.to_bytes()?, leaf)));
            let elements: BTreeMap<_, _> = elements.collect::<Result<_, Mismatch>>()?;
            if elements.len() < count {
                return Err(Mismatch::new(
                    "two elements of the set have the same encoding",
                ));
            }
            Field::Set(elements)
        }
        (_, other) => return field(other),
    }))
}

impl Leaf {
    fn new(mut value: Value<'static>) -> Self {
        sort(&mut value, Sort::StructFields);
        Self(value)
    }

    /// Strings and the names of unit variants are plain text. Everything else is JSON.
    pub(super) fn to_bytes(&self) -> Result<Vec<u8>, Mismatch> {
        Ok(match self.unwrapped() {
            Value::String(text) => text.as_bytes().to_vec(),
            Value::Char(letter) => letter.to_string().into_bytes(),
            Value::Enum(inner) if inner.data == Data::Unit => inner.variant.as_bytes().to_vec(),
            other => serde_json::to_vec(other)?,
        })
    }

    /// Returns whether the value looks like a derived default, and so not like a generated id or
    /// time.
    pub(super) fn is_blank(&self) -> bool {
        is_blank(&self.0)
    }

    /// Compares without regard to the order of sequences, which differs between two `HashSet`s.
    pub(super) fn is_equivalent(&self, other: &Self) -> bool {
        let sorted = |leaf: &Self| {
            let mut value = leaf.0.clone();
            sort(&mut value, Sort::Sequences);
            value
        };
        self == other || sorted(self) == sorted(other)
    }

    /// Returns the value inside the program's own newtypes.
    fn unwrapped(&self) -> &Value<'static> {
        let mut value = &self.0;
        while let Value::Struct(outer) = value
            && outer.name != WHOLE
            && let Data::NewType { value: inner } = &outer.data
        {
            value = inner;
        }
        value
    }
}

fn is_blank(value: &Value<'_>) -> bool {
    let has_blank_data = |data: &Data<'_>| match data {
        Data::Unit => true,
        Data::NewType { value } => is_blank(value),
        Data::Tuple { values } => values.iter().all(is_blank),
        Data::Struct { fields } => fields.iter().all(|(_, value)| is_blank(value)),
    };
    match value {
        Value::Struct(inner) => has_blank_data(&inner.data),
        Value::Enum(inner) => has_blank_data(&inner.data),
        Value::Tuple(values) => values.iter().all(is_blank),
        Value::Unit | Value::Bool(_) | Value::Char('\0') => true,
        other => serde_json::to_string(other)
            .is_ok_and(|json| matches!(&*json, "0" | "0.0" | "\"\"" | "[]" | "{}" | "null")),
    }
}
