//! Converts a map to a struct. The struct's type says which kind each field must have.
//!
//! Most maps take one pass. A pass is repeated if it has met an [alias](super::aliases), or an
//! unknown field of a struct with `flatten`.

use std::any::type_name;
use std::array;
use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

use bytes::Bytes;
use serde::Serialize;
use serde::de::value::{SeqDeserializer, StrDeserializer};
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, IntoDeserializer, MapAccess, Visitor,
};

use super::Path;
use super::aliases::{Aliases, Question, StructType};
use super::encode::{Fields, encode, field_at, is_indivisible};
use super::members::repair;
use super::mismatch::{Mismatch, NEEDS_KIND, NEEDS_WHOLE};
use crate::answers::{FieldState, MapState};
use crate::field::{WHOLE, kind_named};
use wire::Kind;

/// The names that the last pass has seen in a map.
pub(super) struct SeenNames {
    pub(super) aliases: Aliases,
    /// The fields that `flatten` would take. They are left out, because their types are unknown.
    pub(super) flattened: BTreeSet<Path>,
    /// The maps whose names the type has read as keys, and not as fields.
    pub(super) keyed: BTreeSet<Path>,
}

/// The state of one pass over a map.
#[derive(Default)]
struct Pass {
    path: RefCell<Path>,
    aliases: RefCell<Aliases>,
    flattened: RefCell<BTreeSet<Path>>,
    keyed: RefCell<BTreeSet<Path>>,
    /// The type has read the last key as the name of a field, and not as the key of a map.
    is_key_a_name: Cell<bool>,
    must_repeat: Cell<bool>,
}

/// The stored data from which a value is decoded.
#[derive(Clone, Copy)]
enum Source<'a> {
    Document(&'a MapState, &'a Pass),
    /// The fields of one name. There are several if writers disagree about the kind.
    Field(&'a [(Kind, FieldState)], &'a Pass),
    /// An element of a set, an item of a list, or a key of a map.
    Leaf(&'a [u8], &'a Pass),
}

/// The fields of a map that a type asks for.
struct Entries<'a, I> {
    map: &'a MapState,
    names: I,
    current: &'a [u8],
    pass: &'a Pass,
}

/// Offers a struct the two names of a [`Question`], and the value of the first.
struct Asking<'a> {
    entries: Entries<'a, array::IntoIter<&'a [u8], 2>>,
}

/// Decodes a map, and merges the fields that have aliases under their main names. Within a
/// register, an alias that stands beside its name is removed.
pub(super) fn deserialize<T: Serialize + DeserializeOwned>(
    map: &mut Cow<'_, MapState>,
) -> Result<(T, SeenNames), Mismatch> {
    loop {
        let mismatch = match run_passes::<T>(map) {
            Err(mismatch) => mismatch,
            decoded => return decoded,
        };
        let error_of = |map: &MapState| run_passes::<T>(&mut Cow::Borrowed(map)).err();
        let edit = repair(map, &mismatch, error_of).ok_or(mismatch)?;
        map.to_mut().apply(&[edit]);
    }
}

fn run_passes<T: Serialize + DeserializeOwned>(
    map: &mut Cow<'_, MapState>,
) -> Result<(T, SeenNames), Mismatch> {
    let pass = Pass::default();
    loop {
        let result = T::deserialize(Source::Document(map, &pass));
        let (aliases, keyed) = (pass.aliases.take(), pass.keyed.take());
        // Inner fields come first, while their paths are still valid.
        for (path, names) in aliases.0.iter().rev() {
            for alias in names.iter().filter(|&name| path.last() != Some(name)) {
                if map.to_mut().merge_alias(path, alias) {
                    pass.must_repeat.set(true);
                }
            }
        }
        if pass.must_repeat.take() {
            continue;
        }
        let (value, flattened) = (result?, pass.flattened.take());
        if !flattened.is_empty() {
            check_flattened(&flattened, &encode(&value)?)?;
        }
        let seen = SeenNames {
            aliases,
            flattened,
            keyed,
        };
        return Ok((value, seen));
    }
}

/// Fails if a value has one of the fields that were left out, and so would not show what is stored.
pub(super) fn check_flattened(flattened: &BTreeSet<Path>, fields: &Fields) -> Result<(), Mismatch> {
    match flattened
        .iter()
        .find(|path| field_at(fields, path).is_some())
    {
        Some(path) => Err(Mismatch {
            path: path.clone(),
            ..Mismatch::new(NEEDS_WHOLE)
        }),
        None => Ok(()),
    }
}

/// Returns whether a type is stored as a text whenever the type asks for any kind of value. The
/// crate `time` asks like that in `rfc3339::option`, and with its feature `serde-human-readable`.
pub(super) fn is_always_text<T>() -> bool {
    type_name::<T>().starts_with("time::")
}

impl Pass {
    fn path_to(&self, name: &[u8]) -> Path {
        [&self.path.borrow()[..], &[name.to_vec().into()]].concat()
    }
}

impl<'a> Source<'a> {
    fn pass(self) -> &'a Pass {
        let (Self::Document(_, pass) | Self::Field(_, pass) | Self::Leaf(_, pass)) = self;
        pass
    }

    fn entries<I>(self, names: I) -> Result<Entries<'a, I>, Mismatch> {
        Ok(Entries {
            map: self.map()?,
            names,
            current: &[],
            pass: self.pass(),
        })
    }

    /// Spends this pass on a question about aliases.
    fn ask<V: Visitor<'a>>(
        self,
        asked: StructType,
        question: Question,
        visitor: V,
    ) -> Result<V::Value, Mismatch> {
        let names = [question.stored, question.other].map(|index| asked.1[index].as_bytes());
        let mut asking = Asking {
            entries: self.entries(names.into_iter())?,
        };
        let result = visitor.visit_map(&mut asking);
        // Otherwise the first value has failed, or has had a question of its own.
        if asking.is_at_second_name() || result.is_ok() {
            asked.record_answer(question, result.as_ref().err());
            self.pass().must_repeat.set(true);
        }
        result
    }

    fn state(self, wanted: Kind) -> Option<&'a FieldState> {
        let Self::Field(all, _) = self else {
            return None;
        };
        all.iter()
            .find(|(kind, _)| *kind == wanted)
            .map(|(_, state)| state)
    }

    fn wrong_kind(self, wanted: Kind) -> Mismatch {
        match self {
            Self::Field([(found, _), ..], _) => Mismatch::new(format!(
                "the field is a {found}, {NEEDS_KIND}{wanted}; change the type or its name"
            )),
            _ => Mismatch::new("a document must be a struct with named fields, or a map"),
        }
    }

    fn bytes(self) -> Result<&'a [u8], Mismatch> {
        match (self, self.state(Kind::Register)) {
            (Self::Leaf(bytes, _), _) => Ok(bytes),
            (_, Some(FieldState::Register(Some(bytes)))) => Ok(bytes),
            _ => Err(self.wrong_kind(Kind::Register)),
        }
    }

    fn text(self) -> Result<&'a str, Mismatch> {
        str::from_utf8(self.bytes()?).map_err(Mismatch::new)
    }

    fn map(self) -> Result<&'a MapState, Mismatch> {
        match (self, self.state(Kind::Map)) {
            (Self::Document(map, _), _) | (_, Some(FieldState::Map(map))) => Ok(map),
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

    from_text! { deserialize_str deserialize_string deserialize_char }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        self.pass().is_key_a_name.set(true);
        self.deserialize_str(visitor)
    }

    from_json! {
        deserialize_i8() deserialize_i16() deserialize_i32() deserialize_i64() deserialize_i128()
        deserialize_u8() deserialize_u16() deserialize_u32() deserialize_u64() deserialize_u128()
        deserialize_f32() deserialize_f64() deserialize_bool() deserialize_unit()
        deserialize_bytes() deserialize_byte_buf() deserialize_seq()
        deserialize_tuple(length: usize) deserialize_unit_struct(name: &'static str)
        deserialize_tuple_struct(name: &'static str, length: usize)
    }

    /// The stored text `36` could be a string or a number, so the type must say which.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        if is_always_text::<V::Value>() {
            return self.deserialize_str(visitor);
        }
        let pass = self.pass();
        // Only `flatten` reads names from a map, and the next pass leaves this field out of that
        // map. A plain struct gets the field again, and fails then.
        if !pass.is_key_a_name.take()
            || !pass
                .flattened
                .borrow_mut()
                .insert(pass.path.borrow().clone())
        {
            return Err(Mismatch::new(NEEDS_WHOLE));
        }
        pass.must_repeat.set(true);
        visitor.visit_unit()
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        visitor.visit_unit()
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        self.pass().is_key_a_name.set(false);
        match self {
            Self::Leaf(..) => self.json(|json| json.deserialize_option(visitor)),
            Self::Document(..) | Self::Field(..) => visitor.visit_some(self),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Mismatch> {
        self.pass().is_key_a_name.set(false);
        let kind = match (self, kind_named(name)) {
            _ if name == WHOLE => return self.json(|json| visitor.visit_newtype_struct(json)),
            (Self::Field(..), Some(kind)) => kind,
            _ => return visitor.visit_newtype_struct(self),
        };
        match self.state(kind) {
            Some(FieldState::Counter(number) | FieldState::Number(Some(number))) => {
                Ok(visitor.visit_newtype_struct(serde_json::Value::from(*number))?)
            }
            Some(FieldState::Set(elements)) => visitor.visit_newtype_struct(SeqDeserializer::new(
                elements
                    .iter()
                    .map(|element| Self::Leaf(element, self.pass())),
            )),
            Some(FieldState::List(items)) => visitor.visit_newtype_struct(SeqDeserializer::new(
                items
                    .iter()
                    .map(|item| Self::Leaf(&item.value, self.pass())),
            )),
            Some(FieldState::Flag(is_on)) => {
                visitor.visit_newtype_struct(is_on.into_deserializer())
            }
            _ => Err(self.wrong_kind(kind)),
        }
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Mismatch> {
        if let Self::Leaf(..) = self {
            return self.json(|json| json.deserialize_map(visitor));
        }
        let pass = self.pass();
        let is_flattened = |name: &[u8]| {
            let flattened = pass.flattened.borrow();
            !flattened.is_empty() && flattened.contains(&pass.path_to(name))
        };
        let names = self.map()?.names().map(Bytes::as_ref);
        visitor.visit_map(self.entries(names.filter(|name| !is_flattened(name)))?)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Mismatch> {
        if is_indivisible(name) || matches!(self, Self::Leaf(..)) {
            return self.json(|json| json.deserialize_struct(name, fields, visitor));
        }
        let map = self.map()?;
        // A newer program's fields are left out, so that even `deny_unknown_fields` tolerates them.
        let declared = StructType(type_name::<V::Value>(), fields);
        let stored = match declared.stored_fields(|name| map.contains(name)) {
            Ok(stored) => stored,
            Err(question) => return self.ask(declared, question, visitor),
        };
        let pass = self.pass();
        for field in stored.iter().filter(|field| field.names.len() > 1) {
            let names = field
                .names
                .iter()
                .map(|name| name.as_bytes().to_vec().into());
            pass.aliases
                .borrow_mut()
                .0
                .insert(pass.path_to(field.main.as_bytes()), names.collect());
        }
        visitor.visit_map(self.entries(stored.iter().map(|field| field.stored_as.as_bytes()))?)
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
        self.pass.is_key_a_name.set(false);
        let key = seed.deserialize(Source::Leaf(name, self.pass));
        let (path, mut keyed) = (self.pass.path.borrow(), self.pass.keyed.borrow_mut());
        if !self.pass.is_key_a_name.get() && !keyed.contains(&*path) {
            keyed.insert(path.clone());
        }
        key.map(Some).map_err(|error| error.within(name))
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Mismatch> {
        self.pass
            .path
            .borrow_mut()
            .push(self.current.to_vec().into());
        let value = seed.deserialize(Source::Field(
            self.map.fields_named(self.current),
            self.pass,
        ));
        self.pass.path.borrow_mut().pop();
        value.map_err(|error| error.within(self.current))
    }
}

impl Asking<'_> {
    fn is_at_second_name(&self) -> bool {
        self.entries.names.len() == 0
    }
}

impl<'de> MapAccess<'de> for Asking<'de> {
    type Error = Mismatch;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, Mismatch> {
        self.entries.next_key_seed(seed)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, Mismatch> {
        if self.is_at_second_name() {
            return Err(Mismatch::new("the names belong to two fields"));
        }
        self.entries.next_value_seed(seed)
    }
}

/// How many bytes of a value an error shows.
const MOST_SHOWN: usize = 32;
