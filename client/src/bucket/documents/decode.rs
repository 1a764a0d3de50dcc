//! Converts a map to a struct. The struct's type says which kind each field must have.

use bytes::Bytes;
use serde::de::value::{SeqDeserializer, StrDeserializer};
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, IntoDeserializer, MapAccess, Visitor,
};

use super::encode::is_indivisible;
use super::mismatch::{Mismatch, NEEDS_WHOLE};
use crate::answers::{FieldState, MapState};
use crate::field::{COUNTER, MAX, MIN, SET, WHOLE};
use wire::Kind;

/// What a value is decoded from.
#[derive(Clone, Copy)]
enum Source<'a> {
    Document(&'a MapState),
    /// The fields of one name. There are several if writers disagree about the kind.
    Field(&'a [(Kind, FieldState)]),
    /// An element of a set, or a key of a map.
    Leaf(&'a [u8]),
}

/// The fields of a map that a type asks for.
struct Entries<'a, I> {
    map: &'a MapState,
    names: I,
    current: &'a [u8],
}

pub(super) fn decode<T: DeserializeOwned>(map: &MapState) -> Result<T, Mismatch> {
    T::deserialize(Source::Document(map))
}

impl<'a> Source<'a> {
    fn state(self, wanted: Kind) -> Option<&'a FieldState> {
        let Self::Field(all) = self else {
            return None;
        };
        all.iter()
            .find(|(kind, _)| *kind == wanted)
            .map(|(_, state)| state)
    }

    fn wrong_kind(self, wanted: Kind) -> Mismatch {
        match self {
            Self::Field([(found, _), ..]) => Mismatch::new(format!(
                "the field is a {found}, but its type needs a {wanted}; change the type or its name"
            )),
            _ => Mismatch::new("a document must be a struct with named fields, or a map"),
        }
    }

    fn bytes(self) -> Result<&'a [u8], Mismatch> {
        match (self, self.state(Kind::Register)) {
            (Self::Leaf(bytes), _) => Ok(bytes),
            (_, Some(FieldState::Register(Some(bytes)))) => Ok(bytes),
            _ => Err(self.wrong_kind(Kind::Register)),
        }
    }

    fn text(self) -> Result<&'a str, Mismatch> {
        str::from_utf8(self.bytes()?).map_err(Mismatch::new)
    }

    fn map(self) -> Result<&'a MapState, Mismatch> {
        match (self, self.state(Kind::Map)) {
            (Self::Document(map), _) | (_, Some(FieldState::Map(map))) => Ok(map),
            _ => Err(self.wrong_kind(Kind::Map)),
        }
    }

    fn json<T>(
        self,
        read: impl FnOnce(&mut Json<'a>) -> serde_json::Result<T>,
    ) -> Result<T, Mismatch> {
        let bytes = self.bytes()?;
        let mut json = Json::from_slice(bytes);
        read(&mut json)
            .and_then(|value| json.end().map(|()| value))
            .map_err(|error| {
                let start = bytes.get(..MOST_SHOWN).unwrap_or(bytes).escape_ascii();
                Mismatch::new(format!(
                    "`{start}` is not JSON of the field's type ({error})"
                ))
            })
    }
}

type Json<'a> = serde_json::Deserializer<serde_json::de::SliceRead<'a>>;

macro_rules! from_json {
    ($($method:ident($($argument:ident: $type:ty),*))*) => {$(
        fn $method<V: Visitor<'de>>(
            self,
            $($argument: $type,)*
            visitor: V,
        ) -> Result<V::Value, Mismatch> {
            self.json(|json| json.$method($($argument,)* visitor))
        }
    )*};
}

macro_rules! from_text {
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
            visitor.visit_borrowed_str(self.text()?)
        }
    )*};
}

impl<'de> Deserializer<'de> for Source<'de> {
    type Error = Mismatch;

    from_text! { deserialize_str deserialize_string deserialize_char deserialize_identifier }

    from_json! {
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64() deserialize_i128()
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64() deserialize_u128()
        deserialize_f32() deserialize_f64() deserialize_bool() deserialize_unit()
        deserialize_bytes() deserialize_byte_buf() deserialize_seq()
        deserialize_tuple(length: usize) deserialize_unit_struct(name: &'static str)
        deserialize_tuple_struct(name: &'static str, length: usize)
    }

    /// The stored text `36` could be a string or a number, so the type must say which.
    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Mismatch> {
        Err(Mismatch::new(NEEDS_WHOLE))
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        visitor.visit_unit()
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        match self {
            Self::Leaf(_) => self.json(|json| json.deserialize_option(visitor)),
            Self::Document(_) | Self::Field(_) => visitor.visit_some(self),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Mismatch> {
        let kind = match (self, name) {
            (_, WHOLE) => return self.json(|json| visitor.visit_newtype_struct(json)),
            (Self::Field(_), COUNTER) => Kind::Counter,
            (Self::Field(_), SET) => Kind::Set,
            (Self::Field(_), MAX) => Kind::Max,
            (Self::Field(_), MIN) => Kind::Min,
            _ => return visitor.visit_newtype_struct(self),
        };
        match self.state(kind) {
            Some(FieldState::Counter(number) | FieldState::Number(Some(number))) => {
                Ok(visitor.visit_newtype_struct(serde_json::Value::from(*number))?)
            }
            Some(FieldState::Set(elements)) => visitor.visit_newtype_struct(SeqDeserializer::new(
                elements.iter().map(|element| Self::Leaf(element)),
            )),
            _ => Err(self.wrong_kind(kind)),
        }
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        if let Self::Leaf(_) = self {
            return self.json(|json| json.deserialize_map(visitor));
        }
        let map = self.map()?;
        visitor.visit_map(Entries {
            map,
            names: map.names().map(Bytes::as_ref),
            current: &[],
        })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Mismatch> {
        if is_indivisible(name) || matches!(self, Self::Leaf(_)) {
            return self.json(|json| json.deserialize_struct(name, fields, visitor));
        }
        let map = self.map()?;
        // A newer program's fields are left out, so that even `deny_unknown_fields` tolerates them.
        let names = fields
            .iter()
            .map(|name| name.as_bytes())
            .filter(|name| map.contains(name));
        visitor.visit_map(Entries {
            map,
            names,
            current: &[],
        })
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Mismatch> {
        let text = self.text()?;
        if text.starts_with(['{', '"']) {
            self.json(|json| json.deserialize_enum(name, variants, visitor))
        } else {
            visitor.visit_enum(StrDeserializer::new(text))
        }
    }
}

impl<'de> IntoDeserializer<'de, Mismatch> for Source<'de> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de, I: Iterator<Item = &'de [u8]>> MapAccess<'de> for Entries<'de, I> {
    type Error = Mismatch;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Mismatch> {
        let Some(name) = self.names.next() else {
            return Ok(None);
        };
        self.current = name;
        seed.deserialize(Source::Leaf(name))
            .map(Some)
            .map_err(|error| error.within(name))
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Mismatch> {
        seed.deserialize(Source::Field(self.map.fields_named(self.current)))
            .map_err(|error| error.within(self.current))
    }
}

/// How many bytes of a value an error shows.
const MOST_SHOWN: usize = 32;
