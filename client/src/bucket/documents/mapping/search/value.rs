//! A value that a program has given to a find.

use serde::Serialize;
use serde_content::{Data, Serializer, Value};

use super::super::encode::Leaf;
use super::super::hash_sets::SortHashSets;
use super::super::mismatch::Mismatch;
use super::class::Class;
use super::type_names::type_names;

/// A value without its options and wrappers.
#[derive(Debug, Clone)]
pub(crate) struct SearchValue {
    /// The value as a register stores it.
    pub(super) bytes: Vec<u8>,
    /// The bytes are a text, which has quotes within JSON.
    pub(super) is_text: bool,
    pub(super) class: Class,
    /// The names of the value's type and of its parts' types, outermost first.
    pub(super) types: Vec<&'static str>,
    /// The value is an enum or a composite, and equal values can have different encodings.
    pub(super) has_ambiguous_part: bool,
}

impl SearchValue {
    /// Returns `None` for `None` and `null`.
    pub(crate) fn new(given: &impl Serialize) -> Result<Option<Self>, Mismatch> {
        let serialized = Serializer::new()
            .human_readable()
            .serialize(SortHashSets(given));
        let mut value = serialized.map_err(Mismatch::new)?;
        let mut wrappers = 0;
        loop {
            value = match value {
                Value::Option(None) | Value::Unit => return Ok(None),
                Value::Option(Some(inner)) => *inner,
                Value::Struct(outer) if matches!(outer.data, Data::NewType { .. }) => {
                    let Data::NewType { value } = outer.data else {
                        return Ok(None);
                    };
                    value
                }
                _ => break,
            };
            wrappers += 1;
        }
        let (is_text, encoded_as) = match &value {
            Value::String(_) | Value::Char(_) => (true, Class::Text),
            Value::Enum(inner) => (inner.data == Data::Unit, Class::Unordered),
            Value::Bool(_) => (false, Class::Unordered),
            Value::Number(_) => (false, Class::Integer),
            _ => (false, Class::Composite),
        };
        let has_own_class = matches!(encoded_as, Class::Text | Class::Composite);
        let types = type_names(given);
        let mut classes = types.iter().skip(wrappers).map(|name| Class::of_type(name));
        let named = classes.next().flatten().filter(|_| has_own_class);
        Ok(Some(Self {
            bytes: Leaf::new(value).to_bytes()?,
            is_text,
            class: named.unwrap_or(encoded_as),
            has_ambiguous_part: classes.flatten().any(Class::has_several_forms),
            types,
        }))
    }
}
