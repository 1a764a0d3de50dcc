//! Lists the Rust types in a value. A date and a `String` have the same encoding, but not the same
//! order.

use std::any::type_name;

use serde::ser::{self, Serialize, Serializer};

/// A serialiser that notes the type of every part, and writes nothing.
struct TypeNames(Vec<&'static str>);

type Name = &'static str;
type Noted<T = ()> = Result<T, std::fmt::Error>;

/// Returns the names of the value's type and of the types of its parts, outermost first.
pub(super) fn type_names<T: Serialize + ?Sized>(value: &T) -> Vec<Name> {
    let mut names = TypeNames(Vec::new());
    // A value that cannot be serialised is refused when it is encoded.
    names.note(value).ok();
    names.0
}

impl TypeNames {
    fn note<T: Serialize + ?Sized>(&mut self, value: &T) -> Noted {
        self.0.push(type_name::<T>());
        value.serialize(self)
    }
}

macro_rules! leaves {
    ($($method:ident($($type:ty),*))*) => {$(
        fn $method(self, $(_: $type),*) -> Noted {
            Ok(())
        }
    )*};
}

macro_rules! wrappers {
    ($($method:ident($($type:ty),*))*) => {$(
        fn $method<T: Serialize + ?Sized>(self, $(_: $type,)* value: &T) -> Noted {
            self.note(value)
        }
    )*};
}

macro_rules! compounds {
    ($($trait:ident $method:ident($($type:ty),*))*) => {$(
        type $trait = Self;

        fn $method(self, $(_: $type),*) -> Noted<Self> {
            Ok(self)
        }
    )*};
}

impl Serializer for &mut TypeNames {
    type Ok = ();
    type Error = std::fmt::Error;

    leaves! {
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64)
        serialize_i128(i128) serialize_u128(u128) serialize_f32(f32) serialize_f64(f64)
        serialize_bool(bool) serialize_char(char) serialize_str(&str) serialize_bytes(&[u8])
        serialize_none() serialize_unit() serialize_unit_struct(Name)
        serialize_unit_variant(Name, u32, Name)
    }

    wrappers! {
        serialize_some() serialize_newtype_struct(Name) serialize_newtype_variant(Name, u32, Name)
    }

    compounds! {
        SerializeSeq serialize_seq(Option<usize>)
        SerializeTuple serialize_tuple(usize)
        SerializeTupleStruct serialize_tuple_struct(Name, usize)
        SerializeTupleVariant serialize_tuple_variant(Name, u32, Name, usize)
        SerializeMap serialize_map(Option<usize>)
        SerializeStruct serialize_struct(Name, usize)
        SerializeStructVariant serialize_struct_variant(Name, u32, Name, usize)
    }
}

macro_rules! parts {
    ($($trait:ident: $($method:ident($($type:ty)?)),+;)*) => {$(
        impl ser::$trait for &mut TypeNames {
            type Ok = ();
            type Error = std::fmt::Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $(_: $type,)? value: &T) -> Noted {
                self.note(value)
            })+

            fn end(self) -> Noted {
                Ok(())
            }
        }
    )*};
}

parts! {
    SerializeSeq: serialize_element();
    SerializeTuple: serialize_element();
    SerializeTupleStruct: serialize_field();
    SerializeTupleVariant: serialize_field();
    SerializeMap: serialize_key(), serialize_value();
    SerializeStruct: serialize_field(Name);
    SerializeStructVariant: serialize_field(Name);
}
