//! Whether the reader of a document can read what an edit stores.

use std::collections::BTreeMap;

use serde::de::IgnoredAny;
use serde_bytes::ByteBuf;
use thiserror::Error;

use super::{Shape, ValueType, Variant};
use crate::kinds::{Edit, Kind, Mutation};

/// A write does not fit the shape of its bucket.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("the field `{field}` {problem}")]
pub struct ShapeMisfit {
    field: String,
    problem: String,
}

impl Shape {
    /// Checks an edit of a document with this shape. Every removal fits, so that a field which does
    /// not fit can be cleaned up.
    ///
    /// # Errors
    /// With the field and its type.
    pub fn check(&self, edit: &Edit) -> Result<(), ShapeMisfit> {
        let values = match &edit.mutation {
            Mutation::Delete | Mutation::Remove(_) | Mutation::Expire(_) => return Ok(()),
            Mutation::Put(value) | Mutation::PutDefault(value) => std::slice::from_ref(value),
            Mutation::Add(all) | Mutation::Insert { items: all, .. } => all,
            Mutation::Increment(_) | Mutation::Offer(_) | Mutation::Switch(_) => &[],
        };
        let mut shape = self;
        for (name, depth) in edit.path.iter().zip(1..) {
            let misfit = |problem| Err(ShapeMisfit::new(edit.path.split_at(depth).0, problem));
            if let Self::Map(names, _) = shape
                && !names.fits(name)
            {
                return misfit(format!("is in a map whose names must be {names}"));
            }
            let main;
            (main, shape) = shape.field(name);
            // Readers merge the other kinds, but a register under the main name hides this one.
            if main != &name[..] && edit.kind == Kind::Register {
                return misfit(format!("is now called `{}`", main.escape_ascii()));
            }
            let written = match depth == edit.path.len() {
                true => edit.kind,
                false => Kind::Map,
            };
            if let Some(kind) = shape.kind().filter(|&kind| kind != written) {
                return misfit(format!("is a {kind}, not a {written}"));
            }
        }
        let Some(wanted) = shape.value_type() else {
            return Ok(());
        };
        match values.iter().find(|value| !wanted.fits(value)) {
            Some(value) => Err(ShapeMisfit::of_value(&edit.path, wanted, value)),
            None => Ok(()),
        }
    }
}

impl ShapeMisfit {
    /// Returns the misfit of a field that needs another value.
    fn of_value(path: &[ByteBuf], wanted: &ValueType, value: &[u8]) -> Self {
        let value = String::from_utf8_lossy(value);
        Self::new(path, format!("needs {wanted}, not `{value:.60}`"))
    }

    /// Returns a misfit. `problem` continues the sentence that begins with the field.
    fn new(path: &[ByteBuf], problem: String) -> Self {
        let names = path.iter().map(|name| String::from_utf8_lossy(name));
        let field = Vec::from_iter(names).join(".");
        Self { field, problem }
    }
}

impl ValueType {
    /// An integer of 64 bits with a sign.
    pub const INTEGER: Self = Self::Integer(Some(i64::MIN as i128), Some(i64::MAX as i128));

    /// Returns whether the reader can read these stored bytes.
    #[must_use]
    pub fn fits(&self, stored: &[u8]) -> bool {
        let Ok(text) = str::from_utf8(stored) else {
            return false;
        };
        match self {
            Self::Text => true,
            Self::Json => serde_json::from_str::<IgnoredAny>(text).is_ok(),
            Self::Boolean => serde_json::from_str::<bool>(text).is_ok(),
            Self::Number => serde_json::from_str::<f64>(text).is_ok(),
            // serde reads `-0` as a float.
            Self::Integer(..) if text.trim_ascii() == "-0" => false,
            Self::Integer(least, most) => match serde_json::from_str::<i128>(text) {
                Ok(number) => *least <= Some(number) && most.is_none_or(|most| number <= most),
                Err(_) => most.is_none() && serde_json::from_str::<u128>(text).is_ok(),
            },
            Self::Enum(variants) => variant_in(text).is_some_and(|it| variants.contains(&it)),
        }
    }

    /// Returns whether these stored bytes are meant as JSON, and not as plain text.
    #[must_use]
    pub fn is_json(&self, stored: &[u8]) -> bool {
        match self {
            Self::Text => false,
            Self::Enum(_) => matches!(stored, [b'{' | b'"', ..]),
            Self::Json | Self::Boolean | Self::Number | Self::Integer(..) => true,
        }
    }
}

fn variant_in(text: &str) -> Option<Variant> {
    if text.starts_with('{') {
        let mut members = serde_json::from_str::<BTreeMap<String, IgnoredAny>>(text).ok()?;
        let (name, _) = members.pop_first()?;
        members.is_empty().then_some(Variant::WithData(name))
    } else if text.starts_with('"') {
        serde_json::from_str(text).ok().map(Variant::Unit)
    } else {
        Some(Variant::Unit(text.to_owned()))
    }
}
