//! Converts a struct to a tree of map fields. [The parent module](super) describes the format.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_bytes::ByteBuf;
use serde_content::{Data, Number, Struct, Value};

use super::content::content;
use super::mismatch::{Mismatch, NEEDS_WHOLE};
use crate::canonical::{Sort, sort};
use crate::field::{WHOLE, kind_named};
use wire::Kind;

/// The fields of a map, by name. A field that is `None` has no entry.
pub(crate) type Fields = BTreeMap<Vec<u8>, Field>;

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Field {
    Register(Leaf),
    Counter(i64),
    /// A maximum or a minimum.
    Extreme(Kind, i64),
    /// The elements, by their encoding.
    Set(BTreeMap<Vec<u8>, Leaf>),
    List(Vec<Leaf>),
    /// A flag of either kind.
    Flag(Kind, bool),
    Map(Fields, Presence),
}

/// Whether a program can remove a nested struct or map.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Presence {
    /// A member of a struct exists as long as its parent.
    Member,
    /// An entry of a map, or the content of an `Option`, exists while one of its fields is stored.
    Entry,
}

impl Field {
    pub(super) fn as_map(&self) -> Option<&Fields> {
        if let Self::Map(fields, _) = self {
            Some(fields)
        } else {
            None
        }
    }

    pub(super) fn kind(&self) -> Kind {
        match self {
            Self::Register(_) => Kind::Register,
            Self::Counter(_) => Kind::Counter,
            Self::Extreme(kind, _) | Self::Flag(kind, _) => *kind,
            Self::Set(_) => Kind::Set,
            Self::List(_) => Kind::List,
            Self::Map(..) => Kind::Map,
        }
    }

    fn into_entry(self) -> Self {
        match self {
            Self::Map(fields, _) => Self::Map(fields, Presence::Entry),
            other => other,
        }
    }
}

/// Returns a field at any depth.
pub(super) fn field_at<'a>(fields: &'a Fields, path: &[ByteBuf]) -> Option<&'a Field> {
    let (name, parents) = path.split_last()?;
    parents
        .iter()
        .try_fold(fields, |fields, name| fields.get(&name[..])?.as_map())?
        .get(&name[..])
}

/// A value that is stored in one piece: a register, an element of a set, or a key of a map.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Leaf(Value<'static>);

pub(crate) fn encode<T: Serialize>(document: &T) -> Result<Fields, Mismatch> {
    match field(content(document, None)?)? {
        Some(Field::Map(fields, _)) => Ok(fields),
        _ => Err(Mismatch::new(
            "a document must be a struct with named fields, or a map",
        )),
    }
}

/// Returns whether serde's struct of this name is one value, whose parts must never mix.
pub(crate) fn is_indivisible(name: &str) -> bool {
    matches!(
        name,
        "Duration" | "SystemTime" | "Range" | "RangeInclusive" | "RangeFrom" | "RangeTo"
    )
}

fn field(value: Value<'static>) -> Result<Option<Field>, Mismatch> {
    match value {
        Value::Option(None) => Ok(None),
        Value::Option(Some(inner)) => field(*inner)?
            .map(|inner| Some(inner.into_entry()))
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
                if fields.insert(name, entry.into_entry()).is_some() {
                    return Err(Mismatch::new("two keys of the map have the same encoding"));
                }
            }
            Ok(Some(Field::Map(fields, Presence::Member)))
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
            Ok(Some(Field::Map(fields, Presence::Member)))
        }
        data => Ok(Some(Field::Register(Leaf::new(Value::Struct(Box::new(
            Struct { name, data },
        )))))),
    }
}

fn of_newtype(name: &str, value: Value<'static>) -> Result<Option<Field>, Mismatch> {
    Ok(Some(match (kind_named(name), value) {
        (Some(Kind::Counter), Value::Number(Number::I64(count))) => Field::Counter(count),
        (Some(kind @ (Kind::Max | Kind::Min)), Value::Number(Number::I64(number))) => {
            Field::Extreme(kind, number)
        }
        (Some(Kind::Max | Kind::Min), Value::Option(Some(number))) => {
            return of_newtype(name, *number);
        }
        (Some(kind @ (Kind::Flag | Kind::DisableFlag)), Value::Bool(is_on)) => {
            Field::Flag(kind, is_on)
        }
        (Some(Kind::List), Value::Seq(items)) => {
            Field::List(items.into_iter().map(Leaf::new).collect())
        }
        (Some(Kind::Set), Value::Seq(elements)) => {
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
    pub(super) fn new(mut value: Value<'static>) -> Self {
        sort(&mut value, Sort::StructFields);
        Self(value)
    }

    /// Strings and the names of unit variants are plain text. Everything else is JSON.
    pub(crate) fn to_bytes(&self) -> Result<Vec<u8>, Mismatch> {
        Ok(match self.unwrapped() {
            Value::String(text) => text.as_bytes().to_vec(),
            Value::Char(letter) => letter.to_string().into_bytes(),
            Value::Enum(inner) if inner.data == Data::Unit => inner.variant.as_bytes().to_vec(),
            other => serde_json::to_vec(other)?,
        })
    }

    /// Returns whether the value holds a counter or another merging type outside of a `Whole`. Such
    /// a type cannot merge within a register.
    pub(super) fn hides_merging_type(&self) -> bool {
        has_struct(
            &self.0,
            |name| kind_named(name).is_some(),
            |name| name != WHOLE,
        )
    }

    /// Returns whether overwriting a concurrent write could lose a change that should have merged.
    /// In a `Whole`, the later write is meant to win, but not at the cost of an increment.
    pub(super) fn needs_guard(&self) -> bool {
        let is_counter = |name: &str| kind_named(name) == Some(Kind::Counter);
        self.hides_merging_type() || has_struct(&self.0, is_counter, |_| true)
    }

    /// Returns whether the value looks like a derived default. Only a save with fewer defaults asks
    /// this.
    pub(crate) fn is_blank(&self) -> bool {
        is_blank(&self.0)
    }

    /// Compares without regard to the order of sequences, which some collections do not keep.
    pub(crate) fn is_equivalent(&self, other: &Self) -> bool {
        let sorted = |leaf: &Self| {
            let mut value = leaf.0.clone();
            sort(&mut value, Sort::Sequences);
            value
        };
        self == other || sorted(self) == sorted(other)
    }

    /// Returns the value inside the program's own newtypes.
    pub(super) fn unwrapped(&self) -> &Value<'static> {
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

/// Searches a value for a struct by its name.
fn has_struct(value: &Value<'_>, is_sought: fn(&str) -> bool, enters: fn(&str) -> bool) -> bool {
    let is_in = |value: &Value<'_>| has_struct(value, is_sought, enters);
    let is_in_data = |data: &Data<'_>| match data {
        Data::Unit => false,
        Data::NewType { value } => is_in(value),
        Data::Tuple { values } => values.iter().any(is_in),
        Data::Struct { fields } => fields.iter().any(|(_, value)| is_in(value)),
    };
    match value {
        Value::Struct(inner) => {
            is_sought(&inner.name) || (enters(&inner.name) && is_in_data(&inner.data))
        }
        Value::Enum(inner) => is_in_data(&inner.data),
        Value::Seq(values) | Value::Tuple(values) => values.iter().any(is_in),
        Value::Map(entries) => entries.iter().any(|(_, value)| is_in(value)),
        Value::Option(Some(inner)) => is_in(inner),
        _ => false,
    }
}
