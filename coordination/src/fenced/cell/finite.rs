//! Finds the floats that JSON lacks.
//!
//! `serde_json` writes NaN as `null`. In an `Option`, that parses back, but as `None`.

use serde::{
    Serialize, Serializer,
    ser::{self, Error as _},
};
use serde_json::{Error, Result};

/// A serializer that writes nothing, and fails at NaN and infinity.
pub(super) struct Finite;

macro_rules! accept {
    ($($method:ident($($argument:ty),*) -> $output:ty = $value:expr;)*) => {
        $(fn $method(self, $(_: $argument),*) -> Result<$output> { Ok($value) })*
    };
    ($($method:ident($($argument:ty),*))*) => { accept!($($method($($argument),*) -> () = ();)*); };
}

macro_rules! visit {
    ($method:ident($this:ty $(, $argument:ty)*)) => {
        fn $method<T: Serialize + ?Sized>(self: $this, $(_: $argument,)* value: &T) -> Result<()> {
            value.serialize(Finite)
        }
    };
}

macro_rules! compound {
    ($($kind:ident { $($method:ident($($argument:ty)?))+ })*) => {
        $(impl ser::$kind for Finite {
            type Ok = ();
            type Error = Error;
            $(visit!($method(&mut Self $(, $argument)?));)+
            accept!(end());
        })*
    };
}

impl Serializer for Finite {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    fn serialize_f64(self, float: f64) -> Result<()> {
        if float.is_finite() { Ok(()) } else { Err(Error::custom(format_args!("JSON has no {float}"))) }
    }

    fn serialize_f32(self, float: f32) -> Result<()> {
        self.serialize_f64(float.into())
    }

    visit!(serialize_some(Self));
    visit!(serialize_newtype_struct(Self, &str));
    visit!(serialize_newtype_variant(Self, &str, u32, &str));

    accept! {
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_bool(bool) serialize_char(char) serialize_str(&str) serialize_bytes(&[u8])
        serialize_none() serialize_unit() serialize_unit_struct(&str) serialize_unit_variant(&str, u32, &str)
    }

    accept! {
        serialize_seq(Option<usize>) -> Self = Self;
        serialize_tuple(usize) -> Self = Self;
        serialize_tuple_struct(&str, usize) -> Self = Self;
        serialize_tuple_variant(&str, u32, &str, usize) -> Self = Self;
        serialize_map(Option<usize>) -> Self = Self;
        serialize_struct(&str, usize) -> Self = Self;
        serialize_struct_variant(&str, u32, &str, usize) -> Self = Self;
    }
}

compound! {
    SerializeSeq { serialize_element() }
    SerializeTuple { serialize_element() }
    SerializeTupleStruct { serialize_field() }
    SerializeTupleVariant { serialize_field() }
    SerializeMap { serialize_key() serialize_value() }
    SerializeStruct { serialize_field(&str) }
    SerializeStructVariant { serialize_field(&str) }
}
