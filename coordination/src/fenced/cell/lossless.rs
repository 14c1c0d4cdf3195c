//! Finds the values that `serde_json` writes as `null`, and that can then parse back as `None`.

use leasehold_core::Error;
use serde::{
    Serialize, Serializer,
    ser::{self, Error as _},
};
use serde_json::Result;

/// Returns how often `value` has a `null` inside `Some`. Fails at NaN and infinity.
pub(super) fn count_wrapped_nulls(value: &impl Serialize) -> leasehold_core::Result<usize> {
    let mut visitor = Visitor { wrapped_nulls: 0 };
    value.serialize(&mut visitor).map_err(|source| {
        Error::invalid_input("the new value cannot be stored as JSON; remove each NaN and infinity")
            .with_source(source)
    })?;
    Ok(visitor.wrapped_nulls)
}

/// A serializer that writes nothing, and returns whether the value is `null`.
struct Visitor {
    wrapped_nulls: usize,
}

macro_rules! leaf {
    ($is_null:literal: $($method:ident($($argument:ty),*))*) => {
        $(fn $method(self, $(_: $argument),*) -> Result<bool> { Ok($is_null) })*
    };
}

macro_rules! start {
    ($($method:ident($($argument:ty),*))*) => {
        $(fn $method(self, $(_: $argument),*) -> Result<Self> { Ok(self) })*
    };
}

macro_rules! compound {
    ($($kind:ident { $($method:ident($($argument:ty)?))+ })*) => {
        $(impl ser::$kind for &mut Visitor {
            type Ok = bool;
            type Error = serde_json::Error;
            $(fn $method<T: Serialize + ?Sized>(&mut self, $(_: $argument,)? value: &T) -> Result<()> {
                value.serialize(&mut **self).map(drop)
            })+
            leaf!(false: end());
        })*
    };
}

impl Serializer for &mut Visitor {
    type Ok = bool;
    type Error = serde_json::Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    fn serialize_f64(self, float: f64) -> Result<bool> {
        if float.is_finite() {
            Ok(false)
        } else {
            Err(Self::Error::custom(format_args!("JSON has no {float}")))
        }
    }

    fn serialize_f32(self, float: f32) -> Result<bool> {
        self.serialize_f64(float.into())
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<bool> {
        let is_null = value.serialize(&mut *self)?;
        self.wrapped_nulls += usize::from(is_null);
        Ok(is_null)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &str, value: &T) -> Result<bool> {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &str,
        _: u32,
        _: &str,
        it: &T,
    ) -> Result<bool> {
        it.serialize(self).map(|_| false)
    }

    leaf!(true: serialize_none() serialize_unit() serialize_unit_struct(&str));

    leaf! {
        false:
        serialize_i8(i8) serialize_i16(i16) serialize_i32(i32) serialize_i64(i64) serialize_i128(i128)
        serialize_u8(u8) serialize_u16(u16) serialize_u32(u32) serialize_u64(u64) serialize_u128(u128)
        serialize_bool(bool) serialize_char(char) serialize_str(&str) serialize_bytes(&[u8])
        serialize_unit_variant(&str, u32, &str)
    }

    start! {
        serialize_seq(Option<usize>) serialize_tuple(usize) serialize_tuple_struct(&str, usize)
        serialize_tuple_variant(&str, u32, &str, usize) serialize_map(Option<usize>)
        serialize_struct(&str, usize) serialize_struct_variant(&str, u32, &str, usize)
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
