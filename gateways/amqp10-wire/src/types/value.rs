//! Values of any type.

use bytes::Bytes;

use crate::{Map, Symbol, Type};

/// A value with its type. Which of the type's encodings it came in is not kept.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Value {
    #[default]
    Null,
    Bool(bool),
    Ubyte(u8),
    Ushort(u16),
    Uint(u32),
    Ulong(u64),
    Byte(i8),
    Short(i16),
    Int(i32),
    Long(i64),
    Float(f32),
    Double(f64),
    Decimal32([u8; 4]),
    Decimal64([u8; 8]),
    Decimal128([u8; 16]),
    Char(char),
    /// Milliseconds since the Unix epoch.
    Timestamp(i64),
    /// A UUID in the byte order of RFC 4122.
    Uuid([u8; 16]),
    /// A decoded one shares the memory of its input.
    Binary(Bytes),
    String(String),
    Symbol(Symbol),
    List(Vec<Value>),
    Map(Map),
    Array(Box<Array>),
    Described(Box<Described>),
}

/// Elements of one type. An array that has an element of another type is encoded as a list.
#[derive(Clone, Debug, PartialEq)]
pub struct Array {
    /// The descriptors that all elements share, outermost first. A copy in each element would multiply the
    /// input's size.
    pub descriptors: Vec<Value>,
    pub element_type: Type,
    pub elements: Vec<Value>,
}

/// A value, and a code or symbol that says what it stands for.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Described {
    pub descriptor: Value,
    pub value: Value,
}

impl Value {
    pub fn symbol(symbol: impl Into<Symbol>) -> Self {
        Self::Symbol(symbol.into())
    }

    pub fn described(code: u64, value: impl Into<Value>) -> Self {
        Self::Described(Box::new(Described { descriptor: Self::Ulong(code), value: value.into() }))
    }

    pub fn array(element_type: Type, elements: Vec<Value>) -> Self {
        Self::Array(Box::new(Array { descriptors: Vec::new(), element_type, elements }))
    }

    /// The name of its type in the specification, or `described`.
    pub fn type_name(&self) -> &'static str {
        Type::of(self).map_or("described", Type::name)
    }

    pub fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    /// The text of a string or a symbol.
    pub fn as_str(&self) -> Option<&str> {
        match self {
            Self::String(text) => Some(text),
            Self::Symbol(symbol) => Some(symbol),
            _ => None,
        }
    }

    pub fn as_bool(&self) -> Option<bool> {
        if let Self::Bool(value) = self { Some(*value) } else { None }
    }

    /// An integer of any type, if it fits. Clients in dynamic languages choose the type by the size.
    pub fn as_i64(&self) -> Option<i64> {
        match *self {
            Self::Ubyte(number) => Some(number.into()),
            Self::Ushort(number) => Some(number.into()),
            Self::Uint(number) => Some(number.into()),
            Self::Ulong(number) => number.try_into().ok(),
            Self::Byte(number) => Some(number.into()),
            Self::Short(number) => Some(number.into()),
            Self::Int(number) => Some(number.into()),
            Self::Long(number) => Some(number),
            _ => None,
        }
    }

    /// An integer of any type, if it fits.
    pub fn as_u64(&self) -> Option<u64> {
        if let Self::Ulong(number) = self { Some(*number) } else { self.as_i64()?.try_into().ok() }
    }

    /// An integer of any type, if it fits.
    pub fn as_u32(&self) -> Option<u32> {
        self.as_i64()?.try_into().ok()
    }

    /// A float or a double.
    pub fn as_f64(&self) -> Option<f64> {
        match *self {
            Self::Float(number) => Some(number.into()),
            Self::Double(number) => Some(number),
            _ => None,
        }
    }

    pub fn as_timestamp(&self) -> Option<i64> {
        if let Self::Timestamp(time_ms) = self { Some(*time_ms) } else { None }
    }

    pub fn as_uuid(&self) -> Option<[u8; 16]> {
        if let Self::Uuid(uuid) = self { Some(*uuid) } else { None }
    }

    pub fn as_binary(&self) -> Option<&Bytes> {
        if let Self::Binary(bytes) = self { Some(bytes) } else { None }
    }

    /// The elements of a list or an array.
    pub fn as_list(&self) -> Option<&[Value]> {
        match self {
            Self::List(elements) => Some(elements),
            Self::Array(array) => Some(&array.elements),
            _ => None,
        }
    }

    pub fn as_map(&self) -> Option<&Map> {
        if let Self::Map(map) = self { Some(map) } else { None }
    }

    pub fn as_described(&self) -> Option<&Described> {
        if let Self::Described(described) = self { Some(described) } else { None }
    }

    /// The value without its descriptors, if it has any.
    pub fn undescribed(&self) -> &Value {
        self.as_described().map_or(self, |described| described.value.undescribed())
    }
}

macro_rules! conversions {
    ($($from:ty => $variant:ident,)*) => {$(
        impl From<$from> for Value {
            fn from(value: $from) -> Self {
                Self::$variant(value.into())
            }
        }
    )*};
}

conversions! {
    bool => Bool,
    u8 => Ubyte,
    u16 => Ushort,
    u32 => Uint,
    u64 => Ulong,
    i8 => Byte,
    i16 => Short,
    i32 => Int,
    i64 => Long,
    f32 => Float,
    f64 => Double,
    char => Char,
    Bytes => Binary,
    &str => String,
    String => String,
    Symbol => Symbol,
    Vec<Value> => List,
    Map => Map,
    Array => Array,
    Described => Described,
}

impl<T: Into<Value>> From<Option<T>> for Value {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}
