//! The shape of a bucket's documents: how each field merges, and what its reader needs.
//!
//! Nodes only keep a shape, as its [JSON](json), and unite it with those that programs declare. The
//! gateway and the commands [check](fit) their writes against it.

mod fit;
mod json;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::kinds::Kind;
pub use fit::ShapeMisfit;
pub use json::BadShape;

/// The shape of a document, or of one of its fields. It is parsed from JSON, and displayed as JSON:
///
/// ```json
/// {"name": "text", "age": ["integer", 0, 255], "tags": ["set", "text"], "cart": {"*": "counter"}}
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Shape {
    /// A field about which two declarations disagree. It works like one outside of the shape.
    Untyped,
    /// A register.
    Register(ValueType),
    /// A set with such elements.
    Set(ValueType),
    /// A list with such items.
    List(ValueType),
    /// A counter, a maximum, a minimum or a flag.
    Scalar(Kind),
    /// A map with named fields.
    Struct(BTreeMap<String, Self>),
    /// A map whose names are data: the type of the names, and the shape of every entry.
    Map(ValueType, Box<Self>),
    /// Another name of the field with this name, in the same struct.
    Alias(String),
}

/// The type of a register, a set's element, a list's item, or the name of a map's entry.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum ValueType {
    /// Plain text, without quotes.
    Text,
    /// Any JSON.
    Json,
    /// `true` or `false`.
    Boolean,
    /// A finite number.
    Number,
    /// An integer within these inclusive bounds. `None` for no bound.
    Integer(Option<i128>, Option<i128>),
    /// One of these variants.
    Enum(BTreeSet<Variant>),
}

/// A variant of an enum.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Variant {
    /// Stored as its name.
    Unit(String),
    /// Stored as a JSON object with one member of this name.
    WithData(String),
}

impl Shape {
    /// Returns the kind of the field; `None` if the field is untyped.
    #[must_use]
    pub fn kind(&self) -> Option<Kind> {
        match self {
            Self::Untyped | Self::Alias(_) => None,
            Self::Register(_) => Some(Kind::Register),
            Self::Set(_) => Some(Kind::Set),
            Self::List(_) => Some(Kind::List),
            Self::Scalar(kind) => Some(*kind),
            Self::Struct(_) | Self::Map(..) => Some(Kind::Map),
        }
    }

    /// Returns the type of a register, or of the elements or items of a collection.
    #[must_use]
    pub fn value_type(&self) -> Option<&ValueType> {
        match self {
            Self::Register(values) | Self::Set(values) | Self::List(values) => Some(values),
            _ => None,
        }
    }

    /// Returns the main name and the shape of a field of this map.
    #[must_use]
    pub fn field<'a>(&'a self, name: &'a [u8]) -> (&'a [u8], &'a Self) {
        match self {
            Self::Map(_, entries) => (name, entries),
            Self::Struct(fields) => {
                let mut main = name;
                // Two releases can each declare the other's name an alias, which makes a cycle.
                for _ in 0..MAX_RENAMES {
                    match str::from_utf8(main).ok().and_then(|main| fields.get(main)) {
                        Some(Self::Alias(next)) => main = next.as_bytes(),
                        Some(shape) => return (main, shape),
                        None => break,
                    }
                }
                (name, &Self::Untyped)
            }
            _ => (name, &Self::Untyped),
        }
    }

    /// Returns the shape of a field at any depth.
    #[must_use]
    pub fn at<'a>(&'a self, path: &'a [impl AsRef<[u8]>]) -> &'a Self {
        let names = path.iter().map(AsRef::as_ref);
        names.fold(self, |shape, name| shape.field(name).1)
    }

    /// Returns the least shape that takes the documents of both. The order of unions is irrelevant.
    #[must_use]
    pub fn united(self, other: Self) -> Self {
        let of_values = |shape: fn(ValueType) -> Self, own: ValueType, other| {
            own.united(other).map_or(Self::Untyped, shape)
        };
        match (self, other) {
            (Self::Alias(own), Self::Alias(other)) => Self::Alias(own.max(other)),
            // The release from before a rename still declares the old name as a field.
            (alias @ Self::Alias(_), _) | (_, alias @ Self::Alias(_)) => alias,
            (Self::Register(own), Self::Register(other)) => of_values(Self::Register, own, other),
            (Self::Set(own), Self::Set(other)) => of_values(Self::Set, own, other),
            (Self::List(own), Self::List(other)) => of_values(Self::List, own, other),
            (Self::Scalar(own), Self::Scalar(other)) if own == other => Self::Scalar(own),
            (Self::Struct(mut fields), Self::Struct(others)) => {
                for (name, other) in others {
                    let own = fields.remove(&name);
                    fields.insert(name, own.into_iter().fold(other, Self::united));
                }
                Self::Struct(fields)
            }
            (Self::Map(names, entries), Self::Map(other_names, others)) => {
                let map = |names| Self::Map(names, Box::new(entries.united(*others)));
                names.united(other_names).map_or(Self::Untyped, map)
            }
            _ => Self::Untyped,
        }
    }

    /// Returns the paths of the fields to which this shape gives a type, and `united` gives none.
    #[must_use]
    pub fn untyped_in(&self, united: &Self) -> Vec<String> {
        let mut paths = Vec::new();
        self.add_untyped(united, "", &mut paths);
        paths
    }

    fn add_untyped(&self, united: &Self, path: &str, paths: &mut Vec<String>) {
        let below = |name: &str| match path {
            "" => name.to_owned(),
            _ => format!("{path}.{name}"),
        };
        match (self, united) {
            (Self::Untyped | Self::Alias(_), _) => {}
            (Self::Struct(fields), _) => {
                for (name, own) in fields {
                    own.add_untyped(united.field(name.as_bytes()).1, &below(name), paths);
                }
            }
            (Self::Map(_, own), _) => own.add_untyped(united.field(b"").1, &below("*"), paths),
            (_, Self::Untyped) => paths.push(path.to_owned()),
            _ => {}
        }
    }
}

impl ValueType {
    fn united(self, other: Self) -> Option<Self> {
        Some(match (self, other) {
            (Self::Integer(least, most), Self::Integer(other_least, other_most)) => Self::Integer(
                least.min(other_least),
                most.zip(other_most).map(|(own, other)| own.max(other)),
            ),
            (Self::Integer(..) | Self::Number, Self::Integer(..) | Self::Number) => Self::Number,
            (Self::Enum(mut variants), Self::Enum(others)) => {
                variants.extend(others);
                Self::Enum(variants)
            }
            (own, other) if own == other => own,
            _ => return None,
        })
    }
}

/// Describes the values in words, for errors.
impl fmt::Display for ValueType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text => f.write_str("text"),
            Self::Json => f.write_str("JSON"),
            Self::Boolean => f.write_str("true or false"),
            Self::Number => f.write_str("a number"),
            Self::Integer(least, most) => {
                f.write_str("an integer")?;
                least.map_or(Ok(()), |least| write!(f, " from {least}"))?;
                most.map_or(Ok(()), |most| write!(f, " up to {most}"))
            }
            Self::Enum(variants) => {
                let shown = variants.iter().map(|variant| match variant {
                    Variant::Unit(name) => format!("{name:?}"),
                    Variant::WithData(name) => format!("{{{name:?}: ..}}"),
                });
                write!(f, "one of {}", Vec::from_iter(shown).join(", "))
            }
        }
    }
}

/// The most bytes of a shape's JSON.
pub const MAX_SHAPE: usize = 64 << 10;
/// The most bytes of all shapes of a cluster, which every node keeps in the agreed state.
pub const MAX_SHAPES: usize = 1 << 20;
/// The member of a record with the partition key.
pub const KEY_MEMBER: &str = "_key";
/// The member of a record with the sort key, unless that is empty.
pub const SORT_MEMBER: &str = "_sort";
/// The longest chain of aliases that leads to a field.
const MAX_RENAMES: usize = 16;
