//! A value that a program has given to a find.

use std::cell::RefCell;

use serde::Serialize;
use serde_content::{Data, Value};

use super::super::content::content;
use super::super::mismatch::Mismatch;
use super::class::Class;
use crate::canonical::{Sort, sort};
use crate::field::WHOLE;

/// A value without its options and wrappers.
#[derive(Debug, Clone)]
pub(crate) struct SearchValue {
    pub(super) json: String,
    pub(super) class: Class,
    /// The value is a string, and not the name of a variant.
    pub(super) is_string: bool,
    pub(super) is_whole: bool,
    /// The names of the value's type and of its parts' types, outermost first.
    pub(super) types: Vec<&'static str>,
}

impl SearchValue {
    /// Returns `None` for `None` and `null`.
    pub(crate) fn new(given: &impl Serialize) -> Result<Option<Self>, Mismatch> {
        let types = RefCell::default();
        let mut wrapped = content(given, Some(&types))?;
        sort(&mut wrapped, Sort::StructFields);
        let (mut value, mut wrappers, mut is_whole) = (&wrapped, 0, false);
        loop {
            value = match value {
                Value::Option(None) | Value::Unit => return Ok(None),
                Value::Option(Some(inner)) => inner,
                Value::Struct(outer) if let Data::NewType { value } = &outer.data => {
                    is_whole |= outer.name == WHOLE;
                    value
                }
                _ => break,
            };
            wrappers += 1;
        }
        let types = types.take();
        Ok(Some(Self {
            json: serde_json::to_string(value)?,
            class: match value {
                Value::Number(_) => Class::Number,
                _ => Class::of_type(types.get(wrappers).unwrap_or(&"")),
            },
            is_string: matches!(value, Value::String(_)),
            is_whole,
            types,
        }))
    }

    pub(super) fn has_type(&self, is_sought: impl Fn(&str) -> bool) -> bool {
        self.types.iter().any(|name| is_sought(name))
    }
}

/// Returns JSON as a register or a member holds it: a string without its quotes.
pub(super) fn unquoted(json: impl AsRef<[u8]>) -> Vec<u8> {
    let json = json.as_ref();
    serde_json::from_slice(json).map_or_else(|_| json.to_vec(), String::into_bytes)
}
