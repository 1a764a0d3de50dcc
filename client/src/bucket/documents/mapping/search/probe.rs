//! Finds the type of one field of a document, without needing a value.
//!
//! As in [`check`](super::super::check), a deserialiser enters the type, notes what the type asks
//! for, and fails. This one follows a given path, and can offer a value at its end.

use std::any::type_name;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::mem::discriminant;
use std::panic::{AssertUnwindSafe, catch_unwind};

use serde::de::value::{BytesDeserializer, MapAccessDeserializer};
use serde::de::{DeserializeOwned, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_bytes::ByteBuf;

use super::super::aliases::Names;
use super::super::encode::is_indivisible;
use super::super::mismatch::{Mismatch, dotted};
use crate::field::{WHOLE, kind_named};
use wire::Kind;

/// The question to a type, and its answers.
#[derive(Default)]
pub(super) struct Probe<'a> {
    /// The path of the field, followed by that of the member.
    pub(super) path: &'a [ByteBuf],
    field_length: usize,
    offered: Option<Offer<'a>>,
    /// Counts options and newtypes, so that a recursive type ends the probe.
    wrappers: u8,
    /// The next sequence holds the elements of a set.
    is_at_set: bool,
    /// How many names of the path were entered. An enum or a `Value` hides its members.
    pub(super) depth: usize,
    pub(super) is_element: bool,
    /// The value is within JSON, where a text has quotes.
    pub(super) is_json: bool,
    /// The value is a sequence, a struct or a map.
    pub(super) is_composite: bool,
    /// The name of the declared type, with its options and wrappers.
    pub(super) declared: &'static str,
    /// The name of the innermost type, which reads the stored value.
    pub(super) read_as: &'static str,
    pub(super) variants: Names,
    /// Identifies the variant as which the enum has read the offered name.
    pub(super) variant: Option<u64>,
    /// The kind of a field that merges, and is no set.
    pub(super) kind: Option<Kind>,
    /// The names of the last struct that was entered. Empty for a map.
    pub(super) names: Names,
    /// Identifies the field as which that struct has read its name.
    pub(super) name_variant: Option<u64>,
    /// A struct on the path has no field of that name.
    pub(super) is_unknown: bool,
    /// Why no index can hold the field, or why the type does not read the offered value.
    pub(super) problem: Option<String>,
}

/// The input for the type at the end of the path.
#[derive(Clone, Copy)]
pub(super) enum Offer<'a> {
    Json(&'a str),
    /// The name of a variant, without any content.
    Variant(&'a str),
}

type Probed<T> = Result<T, Mismatch>;

fn end<T>() -> Probed<T> {
    Err(Mismatch::new("the check of a find provides no values"))
}

impl<'a> Probe<'a> {
    pub(super) fn run<T: DeserializeOwned>(
        path: &'a [ByteBuf],
        field_length: usize,
        offered: Option<Offer<'a>>,
    ) -> Self {
        let mut probe = Self::default();
        (probe.path, probe.field_length, probe.offered) = (path, field_length, offered);
        // A deserialiser of the program may unwrap its errors.
        drop(catch_unwind(AssertUnwindSafe(|| {
            T::deserialize(&mut probe)
        })));
        probe
    }

    fn refuse<T>(&mut self, problem: &str) -> Probed<T> {
        let path = dotted(&self.path[..self.depth]);
        self.problem = Some(format!("field `{path}` {problem}"));
        end()
    }

    fn wrap(&mut self) -> Probed<()> {
        self.wrappers = self.wrappers.checked_add(1).map_or_else(end, Ok)?;
        Ok(())
    }

    /// Ends the probe at a value that has no named parts.
    fn leaf<T>(&mut self) -> Probed<T> {
        if (self.field_length..self.path.len()).contains(&self.depth) {
            return self.refuse("has no members; index the field itself");
        }
        self.stop()
    }

    fn stop<T>(&mut self) -> Probed<T> {
        if self.depth < self.field_length {
            return self.refuse(NOT_A_MAP);
        }
        self.read_as = type_name::<T>();
        end()
    }

    fn composite<T>(&mut self) -> Probed<T> {
        self.is_composite = true;
        self.leaf()
    }

    /// Enters a struct with these fields, or a map.
    fn enter<V: Visitor<'a>>(&mut self, fields: Option<Names>, visitor: V) -> Probed<V::Value> {
        self.is_json |= self.is_element;
        if self.is_json && self.depth < self.field_length {
            return self.refuse(NOT_A_MAP);
        }
        if !self.is_json && self.depth == self.field_length {
            return self.refuse("is a map; choose one of its fields, or wrap it in `Whole<T>`");
        }
        let Some(name) = self.path.get(self.depth) else {
            return self.composite();
        };
        self.depth += 1;
        self.names = fields.unwrap_or_default();
        match fields {
            Some(fields) if !fields.iter().any(|field| field.as_bytes() == &name[..]) => {
                self.is_unknown = true;
                let fields = fields.join("`, `");
                self.refuse(&format!("is not in its struct; choose one of `{fields}`"))
            }
            _ => visitor.visit_map(self),
        }
    }

    fn part<S: DeserializeSeed<'a>, T>(&mut self, seed: S) -> Probed<T> {
        self.declared = type_name::<S::Value>();
        match self.offered.filter(|_| self.depth == self.path.len()) {
            Some(Offer::Json(json)) => {
                self.problem = Some("its deserialiser panics".to_owned());
                let read = seed.deserialize(&mut serde_json::Deserializer::from_str(json));
                self.problem = read.err().map(|error| error.to_string());
            }
            Some(Offer::Variant(_)) | None => drop(seed.deserialize(&mut *self)),
        }
        end()
    }
}

macro_rules! leaves {
    ($end:ident: $($method:ident($($type:ty),*))*) => {$(
        fn $method<V: Visitor<'de>>(self, $(_: $type,)* _: V) -> Probed<V::Value> {
            self.$end()
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Probe<'de> {
    type Error = Mismatch;

    leaves! { leaf:
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64() deserialize_i128()
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64() deserialize_u128()
        deserialize_f32() deserialize_f64() deserialize_bool() deserialize_char() deserialize_str()
        deserialize_string() deserialize_identifier() deserialize_ignored_any() deserialize_unit()
        deserialize_unit_struct(&str)
    }
    leaves! { composite:
        deserialize_bytes() deserialize_byte_buf() deserialize_tuple(usize)
        deserialize_tuple_struct(&str, usize)
    }
    leaves! { stop: deserialize_any() }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        names: Names,
        visitor: V,
    ) -> Probed<V::Value> {
        self.variants = names;
        if let Some(Offer::Variant(name)) = self.offered {
            let variant = NameOnly(name.as_bytes(), &mut self.variant);
            return visitor.visit_enum(MapAccessDeserializer::new(variant));
        }
        self.stop()
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Probed<V::Value> {
        self.wrap()?;
        self.is_json |= self.is_element;
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Probed<V::Value> {
        self.wrap()?;
        match kind_named(name).filter(|_| !self.is_json && !self.is_element) {
            Some(Kind::Set) => self.is_at_set = true,
            Some(kind) => {
                self.kind = Some(kind);
                return self.refuse(&format!("is a {kind}; index a register or a set"));
            }
            None => self.is_json |= name == WHOLE,
        }
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Probed<V::Value> {
        if !std::mem::take(&mut self.is_at_set) {
            return self.composite();
        }
        self.is_element = true;
        visitor.visit_seq(self)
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
        self.is_json |= is_indivisible(name);
        self.enter(Some(fields), visitor)
    }
}

impl<'de> MapAccess<'de> for Probe<'de> {
    type Error = Mismatch;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Probed<Option<K::Value>> {
        NameOnly(&self.path[self.depth - 1], &mut self.name_variant).next_key_seed(seed)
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

/// Offers a name. Derived code reads a name as a variant of a hidden enum, which is noted.
struct NameOnly<'a>(&'a [u8], &'a mut Option<u64>);

impl<'de> MapAccess<'de> for NameOnly<'_> {
    type Error = Mismatch;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Probed<Option<K::Value>> {
        let key = seed.deserialize(BytesDeserializer::<Mismatch>::new(self.0))?;
        let mut hasher = DefaultHasher::new();
        discriminant(&key).hash(&mut hasher);
        *self.1 = Some(hasher.finish());
        Ok(Some(key))
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, _: V) -> Probed<V::Value> {
        end()
    }
}

impl<'de> SeqAccess<'de> for Probe<'de> {
    type Error = Mismatch;

    fn next_element_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Probed<Option<V::Value>> {
        self.part(seed)
    }
}

const NOT_A_MAP: &str = "is not stored field by field; index a field outside of it, or name its \
    members in a compound index";
