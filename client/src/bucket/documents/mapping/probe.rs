//! Learns what a type asks for when it is deserialised, without needing a value.
//!
//! A type reveals its fields only while it is deserialised, and nobody can invent a valid value for
//! an unknown type. So each probe follows one route into the type, notes what the type asks for
//! there, and fails.

use std::any::type_name;
use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::mem::discriminant;

use serde::de::value::{MapDeserializer, StrDeserializer};
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};

use super::Path;
use super::aliases::Names;
use super::decode::is_always_text;
use super::encode::is_indivisible;
use super::mismatch::{Mismatch, NEEDS_WHOLE, NO_DEFAULT};
use crate::field::{WHOLE, kind_named};
use wire::{Kind, ValueType};

/// A deserialiser that follows one route.
#[derive(Default)]
pub(super) struct Probe {
    /// Which field, variant or element to enter at each remaining fork.
    route: VecDeque<usize>,
    pub(super) path: Path,
    /// The enclosing types, so that a recursive type ends the probe.
    types: Vec<(&'static str, bool)>,
    is_in_register: bool,
    /// The number of branches at the fork where the route has ended.
    pub(super) branches: usize,
    pub(super) problem: Option<&'static str>,
    /// The merging type of the field at `path`.
    pub(super) kind: Option<Kind>,
    /// The first request to the deserializer by the field at `path`, or by its element or item.
    pub(super) asked: Option<Asked>,
    /// Equal for the names that derived code reads as one field or variant.
    pub(super) name_id: Option<u64>,
    pub(super) is_unit_variant: bool,
}

/// A type's request to the deserializer. Every request but that for a value is a fork.
pub(super) enum Asked {
    Value(ValueType),
    Enum(Names),
    Struct(Names),
    /// A map, whose branches are [`ENTRIES`] and [`NAMES`].
    Map,
}

/// The one field or variant that a probe enters. An entry of a map has no name.
struct Branch<'a>(&'a mut Probe, Option<&'static str>);

/// A sequence, and the number of elements before the one that a probe enters.
struct Elements<'a>(&'a mut Probe, usize);

type Probed<T> = Result<T, Mismatch>;

impl Probe {
    pub(super) fn run<T: DeserializeOwned>(route: &[usize]) -> Self {
        let mut probe = Self {
            route: route.iter().copied().collect(),
            ..Self::default()
        };
        drop(T::deserialize(&mut probe));
        probe
    }

    fn note(&mut self, asked: Asked) {
        self.asked.get_or_insert(asked);
    }

    fn end_at<T>(&mut self, value: ValueType) -> Probed<T> {
        self.note(Asked::Value(value));
        end()
    }

    fn enter<T>(&mut self) -> Probed<()> {
        let entered = (type_name::<T>(), self.is_in_register);
        if self.types.contains(&entered) {
            return end();
        }
        self.types.push(entered);
        Ok(())
    }

    /// Returns the branch to take, or ends the probe at this fork.
    fn fork(&mut self, branches: usize) -> Probed<usize> {
        match self.route.pop_front().filter(|&branch| branch < branches) {
            Some(branch) => Ok(branch),
            None => {
                self.branches = branches;
                end()
            }
        }
    }

    fn branch(&mut self, names: Names) -> Probed<Branch<'_>> {
        let name = names[self.fork(names.len())?];
        self.step(name);
        Ok(Branch(self, Some(name)))
    }

    /// A path ends at its register, because only that has a place in the stored map.
    fn step(&mut self, name: &str) {
        if !self.is_in_register {
            self.path.push(name.as_bytes().to_vec().into());
            self.asked = None;
        }
    }

    fn end_with<T>(&mut self, is_problem: bool, advice: &'static str) -> Probed<T> {
        self.problem = is_problem.then_some(advice);
        end()
    }
}

fn end<T>() -> Probed<T> {
    Err(Mismatch::new(
        "the check of a document's type provides no values",
    ))
}

macro_rules! leaves {
    ($value:ident: $($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, _: V) -> Probed<V::Value> {
            self.end_at(ValueType::$value)
        }
    )*};
}

macro_rules! integers {
    ($($method:ident $type:ty)*) => {$(
        fn $method<V: Visitor<'de>>(self, _: V) -> Probed<V::Value> {
            // A shape has bounds of at most 64 bits.
            let least = i64::try_from(<$type>::MIN).ok().map(i128::from);
            let most = u64::try_from(<$type>::MAX).ok().map(i128::from);
            let is_positive = least == Some(0) && type_name::<V::Value>().contains("::NonZero");
            self.end_at(ValueType::Integer(if is_positive { Some(1) } else { least }, most))
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Probe {
    type Error = Mismatch;

    leaves! { Text: deserialize_char deserialize_str deserialize_string }
    leaves! { Json: deserialize_unit deserialize_bytes deserialize_byte_buf }
    leaves! { Boolean: deserialize_bool }
    leaves! { Number: deserialize_f32 deserialize_f64 }
    integers! {
        deserialize_i8 i8 deserialize_i16 i16 deserialize_i32 i32 deserialize_i64 i64
        deserialize_u8 u8 deserialize_u16 u16 deserialize_u32 u32 deserialize_u64 u64
        deserialize_i128 i128 deserialize_u128 u128
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &str, _: V) -> Probed<V::Value> {
        self.end_at(ValueType::Json)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, _: V) -> Probed<V::Value> {
        end()
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Probed<V::Value> {
        if is_always_text::<V::Value>() {
            return self.end_at(ValueType::Text);
        }
        self.end_with(!self.is_in_register, NEEDS_WHOLE)
    }

    /// Only a struct with `flatten` takes the keys of a map for names.
    fn deserialize_identifier<V: Visitor<'de>>(self, _: V) -> Probed<V::Value> {
        self.end_with(!self.is_in_register, FLATTENED)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Probed<V::Value> {
        if self.is_in_register {
            self.note(Asked::Value(ValueType::Json));
        }
        self.enter::<V::Value>()?;
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Probed<V::Value> {
        let is_hidden = self.is_in_register && kind_named(name).is_some();
        if is_hidden || name == WHOLE {
            self.note(Asked::Value(ValueType::Json));
            return self.end_with(is_hidden, CANNOT_MERGE);
        }
        self.kind = self.kind.or_else(|| kind_named(name));
        self.enter::<V::Value>()?;
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Probed<V::Value> {
        self.deserialize_tuple(1, visitor)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, visitor: V) -> Probed<V::Value> {
        // The sequence of a `Set` or a `List` is no value: its elements are.
        if self.is_in_register || self.kind.is_none() {
            self.note(Asked::Value(ValueType::Json));
        }
        self.is_in_register = true;
        self.enter::<V::Value>()?;
        self.tuple_variant(length, visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &str,
        length: usize,
        visitor: V,
    ) -> Probed<V::Value> {
        self.deserialize_tuple(length, visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Probed<V::Value> {
        self.enter::<V::Value>()?;
        self.note(match self.is_in_register {
            true => Asked::Value(ValueType::Json),
            false => Asked::Map,
        });
        visitor.visit_map(Branch(self, None))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: Names,
        visitor: V,
    ) -> Probed<V::Value> {
        self.is_in_register |= is_indivisible(name);
        self.enter::<V::Value>()?;
        self.note(match self.is_in_register {
            true => Asked::Value(ValueType::Json),
            false => Asked::Struct(fields),
        });
        if self.is_in_register || !self.route.is_empty() {
            return visitor.visit_map(self.branch(fields)?);
        }
        self.branches = fields.len();
        let nothing = MapDeserializer::<_, Mismatch>::new(std::iter::empty::<((), ())>());
        let Err(mismatch) = visitor.visit_map(nothing) else {
            return end();
        };
        self.path.extend(mismatch.path);
        self.end_with(mismatch.reason == NO_DEFAULT, NO_DEFAULT)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        variants: Names,
        visitor: V,
    ) -> Probed<V::Value> {
        self.is_in_register = true;
        self.enter::<V::Value>()?;
        self.note(Asked::Enum(variants));
        visitor.visit_enum(self.branch(variants)?)
    }
}

// A type may swallow the error that ends a probe, and ask for more. So these accessors fail
// whatever their seeds return.
impl<'de> MapAccess<'de> for Branch<'_> {
    type Error = Mismatch;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Probed<Option<K::Value>> {
        let Some(name) = self.1 else {
            return seed.deserialize(&mut *self.0).and_then(|_| end());
        };
        // Derived code reads a name as a variant of a hidden enum.
        let key = seed.deserialize(StrDeserializer::<Mismatch>::new(name))?;
        let mut hasher = DefaultHasher::new();
        discriminant(&key).hash(&mut hasher);
        self.0.name_id = Some(hasher.finish());
        Ok(Some(key))
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Probed<V::Value> {
        seed.deserialize(&mut *self.0).and_then(|_| end())
    }

    /// Maps ask for whole entries, so the probe reaches the value without a key.
    fn next_entry_seed<K: DeserializeSeed<'de>, V: DeserializeSeed<'de>>(
        &mut self,
        name: K,
        seed: V,
    ) -> Probed<Option<(K::Value, V::Value)>> {
        let branch = self.0.fork([ENTRIES, NAMES].len())?;
        self.0.step("*");
        if branch == NAMES {
            self.0.is_in_register = true;
            return self.next_value_seed(name).and_then(|_| end());
        }
        self.next_value_seed(seed).and_then(|_| end())
    }
}

impl<'de> SeqAccess<'de> for Elements<'_> {
    type Error = Mismatch;

    fn next_element_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Probed<Option<V::Value>> {
        let Some(left) = self.1.checked_sub(1) else {
            return seed.deserialize(&mut *self.0).and_then(|_| end());
        };
        self.1 = left;
        // A tuple cannot skip elements. The probe gets past strings, booleans and numbers.
        let placeholder: serde_json::Value = match type_name::<V::Value>() {
            name if name == type_name::<String>() => "".into(),
            "bool" => false.into(),
            _ => 1.into(),
        };
        Ok(Some(seed.deserialize(placeholder)?))
    }
}

impl<'de, 'a> EnumAccess<'de> for Branch<'a> {
    type Error = Mismatch;
    type Variant = &'a mut Probe;

    fn variant_seed<V: DeserializeSeed<'de>>(
        mut self,
        seed: V,
    ) -> Probed<(V::Value, &'a mut Probe)> {
        Ok((self.next_key_seed(seed)?.map_or_else(end, Ok)?, self.0))
    }
}

impl<'de> VariantAccess<'de> for &mut Probe {
    type Error = Mismatch;

    fn unit_variant(self) -> Probed<()> {
        self.is_unit_variant = true;
        end()
    }

    fn newtype_variant_seed<V: DeserializeSeed<'de>>(self, seed: V) -> Probed<V::Value> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Probed<V::Value> {
        let index = self.fork(length)?;
        visitor.visit_seq(Elements(self, index))
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Probed<V::Value> {
        visitor.visit_map(self.branch(fields)?)
    }
}

/// Mutually recursive types have very many routes.
pub(super) const MAX_PROBES: usize = 10_000;
/// The branches of a map.
pub(super) const ENTRIES: usize = 0;
pub(super) const NAMES: usize = 1;

pub(crate) const CANNOT_MERGE: &str = "a `Counter` or another merging type is inside a value that \
    is stored in one piece, so concurrent changes can be lost, as in a failover; keep it in a \
    struct or map instead of a sequence, an enum or a struct named like `Range`, or accept the \
    loss with `Whole<T>`";
const FLATTENED: &str = "fields with `flatten` are neither read nor stored; remove `flatten`, or \
    wrap the struct in `Whole<T>`";
