//! The primitive types and the format codes of their encodings (section 1.6).

use crate::Value;

/// A descriptor follows, and then another constructor.
pub(crate) const DESCRIBED: u8 = 0x00;

/// The bit that gives an encoding with a size four bytes for it, and for its count, in place of one.
pub(crate) const WIDE: u8 = 0x10;

macro_rules! primitive_types {
    ($($variant:ident $name:literal: $widest:ident = $code:literal $(, $other:ident = $more:literal)*;)*) => {
        $(
            pub(crate) const $widest: u8 = $code;
            $(pub(crate) const $other: u8 = $more;)*
        )*

        /// A primitive type. Its number is the format code that can encode all its values.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[repr(u8)]
        pub enum Type {
            $($variant = $code,)*
        }

        impl Type {
            /// The name in the specification.
            pub fn name(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)*
                }
            }

            /// `None` for a described value.
            pub fn of(value: &Value) -> Option<Self> {
                match value {
                    $(Value::$variant { .. } => Some(Self::$variant),)*
                    Value::Described(_) => None,
                }
            }

            pub(crate) fn from_format_code(code: u8) -> Option<Self> {
                match code {
                    $($widest $(| $other)* => Some(Self::$variant),)*
                    _ => None,
                }
            }
        }
    };
}

primitive_types! {
    Null "null": NULL = 0x40;
    Bool "boolean": BOOLEAN = 0x56, TRUE = 0x41, FALSE = 0x42;
    Ubyte "ubyte": UBYTE = 0x50;
    Ushort "ushort": USHORT = 0x60;
    Uint "uint": UINT = 0x70, SMALLUINT = 0x52, UINT0 = 0x43;
    Ulong "ulong": ULONG = 0x80, SMALLULONG = 0x53, ULONG0 = 0x44;
    Byte "byte": BYTE = 0x51;
    Short "short": SHORT = 0x61;
    Int "int": INT = 0x71, SMALLINT = 0x54;
    Long "long": LONG = 0x81, SMALLLONG = 0x55;
    Float "float": FLOAT = 0x72;
    Double "double": DOUBLE = 0x82;
    Decimal32 "decimal32": DECIMAL32 = 0x74;
    Decimal64 "decimal64": DECIMAL64 = 0x84;
    Decimal128 "decimal128": DECIMAL128 = 0x94;
    Char "char": CHAR = 0x73;
    Timestamp "timestamp": TIMESTAMP = 0x83;
    Uuid "uuid": UUID = 0x98;
    Binary "binary": VBIN32 = 0xb0, VBIN8 = 0xa0;
    String "string": STR32 = 0xb1, STR8 = 0xa1;
    Symbol "symbol": SYM32 = 0xb3, SYM8 = 0xa3;
    List "list": LIST32 = 0xd0, LIST8 = 0xc0, LIST0 = 0x45;
    Map "map": MAP32 = 0xd1, MAP8 = 0xc1;
    Array "array": ARRAY32 = 0xf0, ARRAY8 = 0xe0;
}
