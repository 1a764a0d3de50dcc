//! Finds the type of one field of a document, without needing a value.
//!
//! As in [`check`](super::super::check), a deserialiser enters the type, notes what the type asks
//! for, and fails. This one follows a given path.

use std::any::type_name;
use std::panic::{AssertUnwindSafe, catch_unwind};

use serde::de::value::BytesDeserializer;
use serde::de::{DeserializeOwned, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_bytes::ByteBuf;

use super::super::aliases::Names;
use super::super::encode::is_indivisible;
use super::super::mismatch::{Mismatch, dotted};
use super::class::Class;
use crate::field::{WHOLE, kind_named};
use wire::Kind;

/// The type of an indexed value, as the document's struct declares it.
#[derive(Debug, Default)]
pub(crate) struct FieldType {
    /// `None` if the type does not reveal it.
    pub(super) class: Option<Class>,
    /// The value is within JSON, where a text has quotes.
    pub(super) is_json: bool,
    /// The value is a string, or may be one.
    pub(super) is_text: bool,
    /// The name of the declared type, with its options and wrappers.
    pub(super) declared: &'static str,
    /// The field has `serde(with)`, and reads no time in the form of RFC 3339.
    pub(super) has_own_format: bool,
    /// A struct on the path has no field of that name.
    pub(super) is_unknown: bool,
}

/// [`field_type`] for the type of a document.
pub(crate) type FieldTyper = fn(&[ByteBuf], &[ByteBuf]) -> Result<FieldType, String>;

/// Returns the type of a field, or of a member within the field. Fails if no index can hold it.
pub(crate) fn field_type<T: DeserializeOwned>(
    field: &[ByteBuf],
    member: &[ByteBuf],
) -> Result<FieldType, String> {
    let path = [field, member].concat();
    let run = |sample| {
        let mut probe = Probe {
            path: &path,
            field_length: field.len(),
            sample,
            ..Probe::default()
        };
        // A deserialiser of the program may unwrap the error that ends the probe.
        drop(catch_unwind(AssertUnwindSafe(|| {
            drop(T::deserialize(&mut probe));
        })));
        probe
    };
    let Probe {
        mut found,
        problem,
        depth,
        ..
    } = run(None);
    if let Some(problem) = problem {
        return Err(format!("field `{}` {problem}", dotted(&path[..depth])));
    }
    found.has_own_format = found.has_with()
        && found.is_text
        && !TIMES
            .into_iter()
            .any(|time| run(Some(time)).has_read_sample);
    Ok(found)
}

impl FieldType {
    /// Returns whether the field has `serde(with)`, so that its type does not decide its form.
    pub(super) fn has_with(&self) -> bool {
        self.declared.contains("__DeserializeWith")
    }
}

#[derive(Default)]
struct Probe<'a> {
    /// The path of the field, followed by that of the member.
    path: &'a [ByteBuf],
    field_length: usize,
    /// How many names of the path were entered.
    depth: usize,
    /// Counts options and newtypes, so that a recursive type ends the probe.
    wrappers: usize,
    /// The next sequence holds the elements of a set.
    is_at_set: bool,
    is_element: bool,
    /// A text to offer to the field.
    sample: Option<&'static str>,
    has_read_sample: bool,
    found: FieldType,
    problem: Option<String>,
}

type Probed<T> = Result<T, Mismatch>;

fn end<T>() -> Probed<T> {
    Err(Mismatch::new("the check of a find provides no values"))
}

impl Probe<'_> {
    fn refuse<T>(&mut self, problem: impl Into<String>) -> Probed<T> {
        self.problem = Some(problem.into());
        end()
    }

    fn wrap(&mut self) -> Probed<()> {
        self.wrappers += 1;
        if self.wrappers > MAX_WRAPPERS {
            end()
        } else {
            Ok(())
        }
    }

    /// Ends the probe at a value that has no named parts.
    fn leaf<T>(&mut self, class: Option<Class>) -> Probed<T> {
        if self.depth < self.field_length {
            return self.refuse(NOT_A_MAP);
        }
        if self.depth < self.path.len() && class.is_some() {
            return self.refuse("has no members; index the field itself");
        }
        self.found.class = class;
        end()
    }

    fn text<'de, V: Visitor<'de>>(&mut self, class: Option<Class>, visitor: V) -> Probed<V::Value> {
        self.found.is_text = true;
        match self.sample {
            Some(sample) => visitor.visit_str(sample),
            None => self.leaf(Class::of_type(type_name::<V::Value>()).or(class)),
        }
    }

    /// Enters a struct with these fields, or a map.
    fn enter<'de, V: Visitor<'de>>(
        &mut self,
        fields: Option<Names>,
        visitor: V,
    ) -> Probed<V::Value> {
        let is_one_value = self.found.is_json || self.is_element;
        if is_one_value && self.depth < self.field_length {
            return self.refuse(NOT_A_MAP);
        }
        if !is_one_value && self.depth == self.field_length {
            return self.refuse("is a map; index one of its fields, or wrap it in `Whole<T>`");
        }
        let Some(name) = self.path.get(self.depth) else {
            return self.leaf(Class::of_type(type_name::<V::Value>()).or(Some(Class::Composite)));
        };
        self.depth += 1;
        if let Some(fields) = fields
            && !fields.iter().any(|field| field.as_bytes() == &name[..])
        {
            let is_renamed = |field: &&&str| without_case(field.as_bytes()) == without_case(name);
            if let Some(stored) = fields.iter().find(is_renamed) {
                return self.refuse(format!("is stored as `{stored}`; index that name"));
            }
            self.found.is_unknown = true;
            return end();
        }
        self.found.is_json = is_one_value;
        visitor.visit_map(self)
    }

    fn part<'de, S: DeserializeSeed<'de>, T>(&mut self, seed: S) -> Probed<T> {
        self.found.declared = type_name::<S::Value>();
        let is_read = seed.deserialize(&mut *self).is_ok();
        self.has_read_sample |= is_read;
        end()
    }
}

/// Returns the part of a name that `rename_all` keeps.
fn without_case(name: &[u8]) -> Vec<u8> {
    let letters = name.iter().filter(|byte| !matches!(byte, b'_' | b'-'));
    letters.map(u8::to_ascii_lowercase).collect()
}

macro_rules! leaves {
    ($class:expr; $($method:ident($($type:ty),*))*) => {$(
        fn $method<V: Visitor<'de>>(self, $(_: $type,)* _: V) -> Probed<V::Value> {
            self.leaf($class)
        }
    )*};
}

macro_rules! texts {
    ($class:expr; $($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Probed<V::Value> {
            self.text($class, visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Probe<'_> {
    type Error = Mismatch;

    leaves! { Some(Class::Integer);
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64() deserialize_i128()
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64() deserialize_u128()
    }
    leaves! { Some(Class::Float32); deserialize_f32() }
    leaves! { Some(Class::Float64); deserialize_f64() }
    leaves! { Some(Class::Unordered);
        deserialize_bool() deserialize_unit() deserialize_unit_struct(&str)
    }
    leaves! { Some(Class::Composite);
        deserialize_bytes() deserialize_byte_buf() deserialize_tuple_struct(&str, usize)
    }
    leaves! { None; deserialize_ignored_any() }
    texts! { Some(Class::Text);
        deserialize_str deserialize_string deserialize_char deserialize_identifier
    }
    texts! { None; deserialize_any }

    fn deserialize_enum<V: Visitor<'de>>(self, _: &str, _: Names, _: V) -> Probed<V::Value> {
        self.found.is_text = true;
        // A variant with data is an object, into which a member may lead.
        let has_member = self.depth < self.path.len();
        self.leaf((!has_member).then_some(Class::Unordered))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Probed<V::Value> {
        self.wrap()?;
        self.found.is_json |= self.is_element;
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Probed<V::Value> {
        self.wrap()?;
        match kind_named(name).filter(|_| !self.found.is_json && !self.is_element) {
            Some(Kind::Set) => self.is_at_set = true,
            Some(kind) => return self.refuse(format!("is a {kind}; index a register or a set")),
            None => self.found.is_json |= name == WHOLE,
        }
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Probed<V::Value> {
        if !std::mem::take(&mut self.is_at_set) {
            return self.leaf(Some(Class::Composite));
        }
        self.is_element = true;
        visitor.visit_seq(self)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, _: V) -> Probed<V::Value> {
        self.leaf(Class::of_type(type_name::<V::Value>()).or(Some(Class::Composite)))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Probed<V::Value> {
        self.enter(None, visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: Names,
        visitor: V,
    ) -> Probed<V::Value> {
        self.found.is_json |= is_indivisible(name);
        // The visitor of a `SystemTime` reads a `Duration`, so only the name tells them apart.
        if is_indivisible(name) && self.depth == self.path.len() {
            return self.leaf(Class::of_type(name).or(Some(Class::Composite)));
        }
        self.enter(Some(fields), visitor)
    }
}

impl<'de> MapAccess<'de> for Probe<'_> {
    type Error = Mismatch;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Probed<Option<K::Value>> {
        let name = &self.path[self.depth - 1];
        seed.deserialize(BytesDeserializer::new(name)).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Probed<V::Value> {
        self.part(seed)
    }

    /// Maps ask for whole entries, so the probe reaches the value without a key.
    fn next_entry_seed<K: DeserializeSeed<'de>, V: DeserializeSeed<'de>>(
        &mut self,
        _: K,
        seed: V,
    ) -> Probed<Option<(K::Value, V::Value)>> {
        self.part(seed)
    }
}

impl<'de> SeqAccess<'de> for Probe<'_> {
    type Error = Mismatch;

    fn next_element_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Probed<Option<V::Value>> {
        self.part(seed)
    }
}

const MAX_WRAPPERS: usize = 256;
/// A field with `serde(with)` that reads one of these stores times that an index can order.
const TIMES: [&str; 4] = [
    "2027-01-04T09:30:00Z",
    "2027-01-04T09:30:00",
    "2027-01-04 09:30:00",
    "2027-01-04",
];
const NOT_A_MAP: &str = "is not stored field by field; index a field outside of it, or name its \
    members in a compound index";
