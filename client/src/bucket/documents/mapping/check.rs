//! Finds the parts of a type that do not work in a document, without needing a value.
//!
//! A type reveals its shape only while it is deserialised, and nobody can invent a valid value for
//! an unknown type. So each probe follows one route into the type, notes what the type asks for
//! there, and fails.

use std::any::type_name;
use std::collections::VecDeque;

use serde::Serialize;
use serde::de::value::{MapDeserializer, StrDeserializer};
use serde::de::{
    DeserializeOwned, DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};

use super::Path;
use super::aliases::Names;
use super::decode::is_always_text;
use super::encode::{Field, Fields, is_indivisible};
use super::mismatch::{Mismatch, NEEDS_WHOLE, NO_DEFAULT, dotted};
use super::reading::read;
use super::replacement::stores_nothing;
use crate::answers::MapState;
use crate::field::{WHOLE, kind_named};
use crate::notice::DocumentProblem;

/// A deserialiser that follows one route.
#[derive(Default)]
struct Probe {
    /// Which field, variant or element to enter at each remaining fork.
    route: VecDeque<usize>,
    path: Path,
    /// The enclosing types, so that a recursive type ends the probe.
    types: Vec<(&'static str, bool)>,
    is_in_register: bool,
    /// The number of branches at the fork where the route has ended.
    branches: usize,
    problem: Option<&'static str>,
}

/// The one field or variant that a probe enters. An entry of a map has no name.
struct Branch<'a>(&'a mut Probe, Option<&'static str>);

/// A sequence, and the number of elements before the one that a probe enters.
struct Elements<'a>(&'a mut Probe, usize);

type Probed<T> = Result<T, Mismatch>;

pub(crate) fn problems<T: Serialize + DeserializeOwned>() -> Vec<DocumentProblem> {
    let mut found = Vec::new();
    let mut report = |path: &Path, advice: &str| {
        found.push(DocumentProblem::new(type_name::<T>(), dotted(path), advice));
    };
    match read::<T>(&MapState::default()) {
        Ok((_, blank)) => check_defaults(&blank.fields, &Path::new(), &mut report),
        Err(mismatch) => report(&mismatch.path, &mismatch.reason),
    }
    let mut routes = VecDeque::from([Vec::new()]);
    for _ in 0..MAX_PROBES {
        let Some(route) = routes.pop_front() else {
            break;
        };
        let mut probe = Probe {
            route: route.clone().into(),
            ..Probe::default()
        };
        drop(T::deserialize(&mut probe));
        routes.extend((0..probe.branches).map(|branch| [&route[..], &[branch]].concat()));
        if let Some(advice) = probe.problem {
            report(&probe.path, advice);
        }
    }
    found.sort();
    found.dedup();
    found
}

fn check_defaults(fields: &Fields, parent: &Path, report: &mut impl FnMut(&Path, &str)) {
    for (name, field) in fields {
        let path = [&parent[..], &[name.clone().into()]].concat();
        match field {
            Field::Map(fields, _) => check_defaults(fields, &path, report),
            Field::Register(_) | Field::Counter(0) => {}
            _ if stores_nothing(field) => {}
            _ => report(&path, NOT_EMPTY),
        }
    }
}

impl Probe {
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
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, _: V) -> Probed<V::Value> {
            end()
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut Probe {
    type Error = Mismatch;

    leaves! {
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_f32
        deserialize_u8 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_f64
        deserialize_bool deserialize_char deserialize_str deserialize_string deserialize_unit
        deserialize_bytes deserialize_byte_buf deserialize_ignored_any
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(self, _: &str, _: V) -> Probed<V::Value> {
        end()
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Probed<V::Value> {
        let is_problem = !self.is_in_register && !is_always_text::<V::Value>();
        self.end_with(is_problem, NEEDS_WHOLE)
    }

    /// Only a struct with `flatten` takes the keys of a map for names.
    fn deserialize_identifier<V: Visitor<'de>>(self, _: V) -> Probed<V::Value> {
        self.end_with(!self.is_in_register, FLATTENED)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Probed<V::Value> {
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
            return self.end_with(is_hidden, CANNOT_MERGE);
        }
        self.enter::<V::Value>()?;
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Probed<V::Value> {
        self.deserialize_tuple(1, visitor)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, length: usize, visitor: V) -> Probed<V::Value> {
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
        visitor.visit_enum(self.branch(variants)?)
    }
}

// A type may swallow the error that ends a probe, and ask for more. So these accessors fail
// whatever their seeds return.
impl<'de> MapAccess<'de> for Branch<'_> {
    type Error = Mismatch;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Probed<Option<K::Value>> {
        match self.1 {
            Some(name) => seed.deserialize(StrDeserializer::new(name)).map(Some),
            None => seed.deserialize(&mut *self.0).and_then(|_| end()),
        }
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Probed<V::Value> {
        seed.deserialize(&mut *self.0).and_then(|_| end())
    }

    /// Maps ask for whole entries, so the probe reaches the value without a key.
    fn next_entry_seed<K: DeserializeSeed<'de>, V: DeserializeSeed<'de>>(
        &mut self,
        _: K,
        seed: V,
    ) -> Probed<Option<(K::Value, V::Value)>> {
        self.0.step("*");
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

/// Mutually recursive types have very many routes. The shortest ones are probed first.
const MAX_PROBES: usize = 10_000;

pub(crate) const CANNOT_MERGE: &str = "a `Counter` or another merging type is inside a value that \
    is stored in one piece, so concurrent changes can be lost, as in a failover; keep it in a \
    struct or map instead of a sequence, an enum or a struct named like `Range`, or accept the \
    loss with `Whole<T>`";
const FLATTENED: &str = "fields with `flatten` are neither read nor stored; remove `flatten`, or \
    wrap the struct in `Whole<T>`";
const NOT_EMPTY: &str = "this default cannot merge; let counters default to zero, flags to off, \
    and other merging types to empty";
