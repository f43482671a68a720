//! The Rust types of composite fields. Decoding accepts any AMQP type with the same meaning; encoding uses
//! the exact type.

use bytes::{BufMut, Bytes, BytesMut};

use super::format_code as code;
use super::{decode, encode};
use crate::{DecodeError, Map, Symbol, Type, Value};

pub(crate) trait Field {
    fn from_value(value: Value) -> Result<Self, DecodeError>
    where
        Self: Sized;

    fn put(&self, out: &mut BytesMut);
}

pub(crate) fn wrong_type(expected: &'static str, found: &Value) -> DecodeError {
    DecodeError::WrongType { expected, found: found.type_name() }
}

impl Field for Value {
    fn from_value(value: Value) -> Result<Self, DecodeError> {
        Ok(value)
    }

    fn put(&self, out: &mut BytesMut) {
        self.encode(out);
    }
}

impl<T: Field> Field for Option<T> {
    fn from_value(value: Value) -> Result<Self, DecodeError> {
        if value.is_null() { Ok(None) } else { T::from_value(value).map(Some) }
    }

    fn put(&self, out: &mut BytesMut) {
        match self {
            Some(value) => value.put(out),
            None => out.put_u8(code::NULL),
        }
    }
}

impl<T: Field> Field for Box<T> {
    fn from_value(value: Value) -> Result<Self, DecodeError> {
        T::from_value(value).map(Box::new)
    }

    fn put(&self, out: &mut BytesMut) {
        T::put(self, out);
    }
}

impl Field for bool {
    fn from_value(value: Value) -> Result<Self, DecodeError> {
        if value.is_null() { Ok(false) } else { value.as_bool().ok_or_else(|| wrong_type("boolean", &value)) }
    }

    fn put(&self, out: &mut BytesMut) {
        out.put_u8(if *self { code::TRUE } else { code::FALSE });
    }
}

macro_rules! unsigned_fields {
    ($($type:ty = $name:literal),*) => {$(
        impl Field for $type {
            fn from_value(value: Value) -> Result<Self, DecodeError> {
                let number = value.as_u64().and_then(|number| number.try_into().ok());
                number.ok_or_else(|| wrong_type($name, &value))
            }

            fn put(&self, out: &mut BytesMut) {
                Value::from(*self).encode(out);
            }
        }
    )*};
}

unsigned_fields!(u8 = "ubyte", u16 = "ushort", u32 = "uint", u64 = "ulong");

/// The only signed fields of the specification are timestamps.
impl Field for i64 {
    fn from_value(value: Value) -> Result<Self, DecodeError> {
        value.as_timestamp().or(value.as_i64()).ok_or_else(|| wrong_type("timestamp", &value))
    }

    fn put(&self, out: &mut BytesMut) {
        Value::Timestamp(*self).encode(out);
    }
}

impl Field for Bytes {
    fn from_value(value: Value) -> Result<Self, DecodeError> {
        match value {
            Value::Binary(bytes) => Ok(bytes),
            Value::String(text) => Ok(text.into()),
            other => Err(wrong_type("binary", &other)),
        }
    }

    fn put(&self, out: &mut BytesMut) {
        encode::variable(code::VBIN8, self, out);
    }
}

impl Field for String {
    fn from_value(value: Value) -> Result<Self, DecodeError> {
        match value {
            Value::String(text) => Ok(text),
            Value::Symbol(symbol) => Ok(symbol.into()),
            Value::Binary(bytes) => decode::utf8(&bytes),
            other => Err(wrong_type("string or symbol", &other)),
        }
    }

    fn put(&self, out: &mut BytesMut) {
        encode::variable(code::STR8, self.as_bytes(), out);
    }
}

impl Field for Symbol {
    fn from_value(value: Value) -> Result<Self, DecodeError> {
        String::from_value(value).map(Self::from)
    }

    fn put(&self, out: &mut BytesMut) {
        encode::variable(code::SYM8, self.as_bytes(), out);
    }
}

/// A field with `multiple="true"`: null, one value or an array.
impl Field for Vec<Symbol> {
    fn from_value(value: Value) -> Result<Self, DecodeError> {
        let elements = match value {
            Value::Null => Vec::new(),
            Value::Array(array) => array.elements,
            Value::List(elements) => elements,
            single => vec![single],
        };
        elements.into_iter().map(Symbol::from_value).collect()
    }

    fn put(&self, out: &mut BytesMut) {
        if self.is_empty() {
            return out.put_u8(code::NULL);
        }
        Value::array(Type::Symbol, self.iter().cloned().map(Value::Symbol).collect()).encode(out);
    }
}

impl Field for Map {
    fn from_value(value: Value) -> Result<Self, DecodeError> {
        match value {
            Value::Null => Ok(Self::new()),
            Value::Map(map) => Ok(map),
            other => Err(wrong_type("map", &other)),
        }
    }

    fn put(&self, out: &mut BytesMut) {
        if self.is_empty() { out.put_u8(code::NULL) } else { encode::map(self, out) }
    }
}
