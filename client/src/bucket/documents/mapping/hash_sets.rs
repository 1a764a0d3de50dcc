//! Serialises each `HashSet` in a fixed order.
//!
//! A form that comes back from a browser has its hash sets in another order. That must neither
//! count as a change, nor alter the bytes of a repeated write. But a reordered `Vec` is a change,
//! and serde presents both as sequences. Only `collect_seq` still sees the collection's type.

use std::any::type_name;

use serde::ser::{self, Serialize, Serializer};

use crate::canonical::{Sort, rank, sort};

/// Wraps a value, a serialiser, or a serialiser of compound values, and passes everything on.
pub(super) struct SortHashSets<T>(pub(super) T);

impl<T: Serialize> Serialize for SortHashSets<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.0.serialize(SortHashSets(serializer))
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
            self.0.$method($($argument,)* &SortHashSets(value))
        }
    )*};
}

macro_rules! compound {
    ($($method:ident($($argument:ident: $type:ty),*) -> $output:ident)*) => {$(
        type $output = SortHashSets<S::$output>;

        fn $method(self, $($argument: $type),*) -> Result<Self::$output, S::Error> {
            self.0.$method($($argument),*).map(SortHashSets)
        }
    )*};
}

impl<S: Serializer> Serializer for SortHashSets<S> {
    type Ok = S::Ok;
    type Error = S::Error;

    fn collect_seq<I: IntoIterator<Item: Serialize>>(self, items: I) -> Result<S::Ok, S::Error> {
        let mut items = Vec::from_iter(items.into_iter().map(SortHashSets));
        let collection = type_name::<I>().split('<').next().unwrap_or_default();
        if collection.ends_with("::HashSet") {
            items.sort_by_cached_key(|item| {
                let mut value = serde_content::Serializer::new()
                    .human_readable()
                    .serialize(item)
                    .ok()?;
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
        impl<S: ser::$trait> ser::$trait for SortHashSets<S> {
            type Ok = S::Ok;
            type Error = S::Error;

            $(fn $method<T: Serialize + ?Sized>(
                &mut self,
                $($name: Name,)?
                value: &T,
            ) -> Result<(), S::Error> {
                self.0.$method($($name,)? &SortHashSets(value))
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
    SerializeStruct { serialize_field(name) }
    SerializeTupleStruct { serialize_field() }
    SerializeTupleVariant { serialize_field() }
    SerializeStructVariant { serialize_field(name) }
}
