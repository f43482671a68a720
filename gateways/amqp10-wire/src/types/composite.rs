//! Composite types: described lists whose positions are fields (section 1.4).

use bytes::BytesMut;

use super::field::{Field, wrong_type};
use super::{descriptor, encode, format_code};
use crate::{DecodeError, Value};

/// The fields of a list that are still to be read. Those beyond its end are null.
pub(crate) struct Fields(std::vec::IntoIter<Value>);

impl Fields {
    pub(crate) fn of_list(value: Value) -> Result<Self, DecodeError> {
        match value {
            Value::List(fields) => Ok(Self(fields.into_iter())),
            other => Err(wrong_type("list", &other)),
        }
    }

    /// The code of the descriptor, and the fields.
    pub(crate) fn of_described(value: Value) -> Result<(u8, Self), DecodeError> {
        match value {
            Value::Described(it) => Ok((descriptor::code(&it.descriptor)?, Self::of_list(it.value)?)),
            other => Err(wrong_type("a described list", &other)),
        }
    }

    pub(crate) fn expecting(expected: u8, value: Value) -> Result<Self, DecodeError> {
        let (code, fields) = Self::of_described(value)?;
        if code == expected {
            Ok(fields)
        } else {
            Err(descriptor::unexpected(descriptor::name(expected), code))
        }
    }

    pub(crate) fn read<T: Field>(&mut self, name: &'static str) -> Result<T, DecodeError> {
        T::from_value(self.0.next().unwrap_or_default())
            .map_err(|cause| DecodeError::Field { name, cause: Box::new(cause) })
    }
}

/// Trailing nulls are written too, because the Service Bus SDK for Python indexes fields without a check.
pub(crate) fn put_composite(code: u8, fields: &[&dyn Field], out: &mut BytesMut) {
    encode::descriptor(code, out);
    encode::compound(format_code::LIST8, fields.len(), out, &|out| {
        for field in fields {
            field.put(out);
        }
    });
}

/// Defines a struct and its codec from the specification's table of fields.
///
/// `= value` stands in for null. Without it, a field is mandatory unless its type can say that it is absent:
/// an `Option`, a `bool`, a `Map` or a `Vec`.
macro_rules! composite {
    (
        $(#[$doc:meta])*
        $name:ident = $code:ident {
            $($(#[$field_doc:meta])* $field:ident: $type:ty $(= $default:expr)?,)*
        }
    ) => {
        $(#[$doc])*
        #[derive(Clone, Debug, PartialEq)]
        pub struct $name {
            $($(#[$field_doc])* pub $field: $type,)*
        }

        impl Default for $name {
            fn default() -> Self {
                Self { $($field: composite!(@default $($default)?),)* }
            }
        }

        impl $name {
            pub(crate) fn from_fields(
                mut fields: $crate::types::composite::Fields,
            ) -> Result<Self, $crate::DecodeError> {
                Ok(Self { $($field: composite!(@read fields $field $($default)?),)* })
            }
        }

        impl $crate::types::field::Field for $name {
            fn from_value(value: $crate::Value) -> Result<Self, $crate::DecodeError> {
                let code = $crate::types::descriptor::$code;
                Self::from_fields($crate::types::composite::Fields::expecting(code, value)?)
            }

            fn put(&self, out: &mut bytes::BytesMut) {
                let code = $crate::types::descriptor::$code;
                $crate::types::composite::put_composite(code, &[$(&self.$field),*], out);
            }
        }
    };
    (@default) => { Default::default() };
    (@default $default:expr) => { $default };
    (@read $fields:ident $field:ident) => { $fields.read(stringify!($field))? };
    (@read $fields:ident $field:ident $default:expr) => {
        $fields.read::<Option<_>>(stringify!($field))?.unwrap_or($default)
    };
}

/// Defines an enum and its codec for a `ubyte` that is restricted to some choices.
macro_rules! choices {
    ($(#[$doc:meta])* $name:ident { $($(#[$attribute:meta])* $choice:ident = $number:literal,)* }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub enum $name {
            $($(#[$attribute])* $choice = $number,)*
        }

        impl $crate::types::field::Field for $name {
            fn from_value(value: $crate::Value) -> Result<Self, $crate::DecodeError> {
                match <u8 as $crate::types::field::Field>::from_value(value)? {
                    $($number => Ok(Self::$choice),)*
                    _ => Err($crate::DecodeError::Invalid("the specification has no such choice")),
                }
            }

            fn put(&self, out: &mut bytes::BytesMut) {
                $crate::Value::Ubyte(*self as u8).encode(out);
            }
        }
    };
}

pub(crate) use {choices, composite};
