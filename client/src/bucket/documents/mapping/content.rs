//! Converts a value to serde's data model, with two things that need the Rust types on the way.
//!
//! Each `HashSet` gets a fixed order. A form that comes back from a browser has its hash sets in
//! another order. That must neither count as a change, nor alter the bytes of a repeated write. But
//! a reordered `Vec` is a change, and serde presents both as sequences.
//!
//! A find also learns the names of the types. A date and a `String` have the same encoding, but not
//! the same order.

use std::any::type_name;
use std::cell::RefCell;

use serde::ser::{self, Serialize, Serializer};
use serde_content::Value;

use super::mismatch::Mismatch;
use crate::canonical::{Sort, rank, sort};

/// Wraps a value, a serialiser, or a serialiser of compound values, and passes everything on.
struct Relay<'a, T>(T, Notes<'a>);

/// Collects the names of all types, outermost first. The name of a field precedes that of its type.
type Notes<'a> = Option<&'a RefCell<Vec<Name>>>;

pub(super) fn content(
    value: &impl Serialize,
    notes: Notes<'_>,
) -> Result<Value<'static>, Mismatch> {
    let serializer = serde_content::Serializer::new().human_readable();
    serializer
        .serialize(Relay(value, notes))
        .map_err(Mismatch::new)
}

fn note(notes: Notes<'_>, name: Name) {
    if let Some(notes) = notes {
        notes.borrow_mut().push(name);
    }
}

impl<T: Serialize> Serialize for Relay<'_, T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        note(self.1, type_name::<T>().trim_start_matches('&'));
        self.0.serialize(Relay(serializer, self.1))
    }
}

type Name = &'static str;

macro_rules! plain {
    ($($method:ident($($argument:ident: $type:ty),*))*) => {$(
        fn $method(self, $($argument: $type),*) -> Result<S::Ok, S::Error> {
            self.0.$method($($argument),*)
        }
    )*};
}

macro_rules! with_value {
    ($($method:ident($($argument:ident: $type:ty),*))*) => {$(
        fn $method<T: Serialize + ?Sized>(
            self,
            $($argument: $type,)*
            value: &T,
        ) -> Result<S::Ok, S::Error> {
            self.0.$method($($argument,)* &Relay(value, self.1))
        }
    )*};
}

macro_rules! compound {
    ($($method:ident($($argument:ident: $type:ty),*) -> $output:ident)*) => {$(
        type $output = Relay<'a, S::$output>;

        fn $method(self, $($argument: $type),*) -> Result<Self::$output, S::Error> {
            self.0.$method($($argument),*).map(|parts| Relay(parts, self.1))
        }
    )*};
}

impl<'a, S: Serializer> Serializer for Relay<'a, S> {
    type Ok = S::Ok;
    type Error = S::Error;

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<S::Ok, S::Error> {
        let mut items = Vec::from_iter(items.into_iter().map(|item| Relay(item, self.1)));
        let collection = type_name::<I>().split('<').next().unwrap_or_default();
        if collection.ends_with("::HashSet") {
            items.sort_by_cached_key(|item| {
                let mut value = content(&item.0, None).ok()?;
                sort(&mut value, Sort::StructFields);
                Some(rank(&value))
            });
        }
        self.0.collect_seq(items)
    }

    plain! {
        serialize_i8(value: i8) serialize_i16(value: i16) serialize_i32(value: i32)
        serialize_u8(value: u8) serialize_u16(value: u16) serialize_u32(value: u32)
        serialize_i64(value: i64) serialize_i128(value: i128) serialize_f32(value: f32)
        serialize_u64(value: u64) serialize_u128(value: u128) serialize_f64(value: f64)
        serialize_bool(value: bool) serialize_char(value: char) serialize_str(value: &str)
        serialize_bytes(value: &[u8]) serialize_none() serialize_unit()
        serialize_unit_struct(name: Name)
        serialize_unit_variant(name: Name, index: u32, variant: Name)
    }

    with_value! {
        serialize_some() serialize_newtype_struct(name: Name)
        serialize_newtype_variant(name: Name, index: u32, variant: Name)
    }

    compound! {
        serialize_seq(length: Option<usize>) -> SerializeSeq
        serialize_map(length: Option<usize>) -> SerializeMap
        serialize_tuple(length: usize) -> SerializeTuple
        serialize_struct(name: Name, length: usize) -> SerializeStruct
        serialize_tuple_struct(name: Name, length: usize) -> SerializeTupleStruct
        serialize_tuple_variant(name: Name, index: u32, variant: Name, length: usize)
            -> SerializeTupleVariant
        serialize_struct_variant(name: Name, index: u32, variant: Name, length: usize)
            -> SerializeStructVariant
    }
}

macro_rules! parts {
    ($($trait:ident { $($method:ident($($name:ident)?))* })*) => {$(
        impl<S: ser::$trait> ser::$trait for Relay<'_, S> {
            type Ok = S::Ok;
            type Error = S::Error;

            $(fn $method<T: Serialize + ?Sized>(
                &mut self,
                $($name: Name,)?
                value: &T,
            ) -> Result<(), S::Error> {
                $(note(self.1, $name);)?
                self.0.$method($($name,)? &Relay(value, self.1))
            })*

            fn end(self) -> Result<S::Ok, S::Error> {
                self.0.end()
            }
        }
    )*};
}

parts! {
    SerializeSeq { serialize_element() }
    SerializeMap { serialize_key() serialize_value() }
    SerializeTuple { serialize_element() }
    SerializeTupleStruct { serialize_field() }
    SerializeTupleVariant { serialize_field() }
    SerializeStructVariant { serialize_field(name) }
}

impl<S: ser::SerializeStruct> ser::SerializeStruct for Relay<'_, S> {
    type Ok = S::Ok;
    type Error = S::Error;

    fn serialize_field<T: Serialize + ?Sized>(
        &mut self,
        name: Name,
        value: &T,
    ) -> Result<(), S::Error> {
        note(self.1, name);
        self.0.serialize_field(name, &Relay(value, self.1))
    }

    /// A caller that takes notes gets every name, and stores nothing.
    fn skip_field(&mut self, name: Name) -> Result<(), S::Error> {
        match self.1 {
            Some(_) => self.0.serialize_field(name, &None::<()>),
            None => Ok(()),
        }
    }

    fn end(self) -> Result<S::Ok, S::Error> {
        self.0.end()
    }
}
