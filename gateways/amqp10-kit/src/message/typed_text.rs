//! Represents a value as a type name and a string. Both are stored formats, which filters also read.

use bytes::Bytes;
use phalanx_amqp10_wire::{Described, Value};

use super::decimal;
use super::properties::hex;

pub(super) const STRING: &str = "string";
/// A value that has no text, such as a list, in the encoding of AMQP.
const ENCODED: &str = "encoded";

/// The descriptors with which .NET marks its own types.
const URI: &str = "com.microsoft:uri";
const TIMESPAN: &str = "com.microsoft:timespan";
const DATETIME_OFFSET: &str = "com.microsoft:datetime-offset";
/// The start of 1970, in ticks of 100 ns since the year 1.
const UNIX_EPOCH_TICKS: i64 = 621_355_968_000_000_000;

pub(super) fn write(value: Value) -> (&'static str, Bytes) {
    match value {
        Value::String(text) => (STRING, text.into()),
        Value::Binary(bytes) => ("binary", bytes),
        value => match text_of(&value) {
            Some((type_name, text)) => (type_name, text.into()),
            None => (ENCODED, value.to_bytes()),
        },
    }
}

/// What does not fit its type is a string, or else binary.
pub(super) fn read(type_name: &str, stored: &Bytes) -> Value {
    if type_name == ENCODED
        && let Ok(value) = Value::decode(stored)
    {
        return value;
    }
    match str::from_utf8(stored) {
        Ok(text) if type_name != "binary" => parse(type_name, text).unwrap_or_else(|| text.into()),
        _ => Value::Binary(stored.clone()),
    }
}

fn text_of(value: &Value) -> Option<(&'static str, String)> {
    Some(match value {
        Value::Null => ("null", String::new()),
        Value::Bool(flag) => ("boolean", flag.to_string()),
        Value::Ubyte(number) => ("ubyte", number.to_string()),
        Value::Ushort(number) => ("ushort", number.to_string()),
        Value::Uint(number) => ("uint", number.to_string()),
        Value::Ulong(number) => ("ulong", number.to_string()),
        Value::Byte(number) => ("byte", number.to_string()),
        Value::Short(number) => ("short", number.to_string()),
        Value::Int(number) => ("int", number.to_string()),
        Value::Long(number) => ("long", number.to_string()),
        Value::Float(number) => ("float", number.to_string()),
        Value::Double(number) => ("double", number.to_string()),
        Value::Decimal128(bits) => ("decimal128", decimal::decimal128_text(*bits)?),
        Value::Char(character) => ("char", character.to_string()),
        Value::Timestamp(time_ms) => ("timestamp", time_ms.to_string()),
        Value::Uuid(id) => ("uuid", [0..4, 4..6, 6..8, 8..10, 10..16].map(|part| hex(&id[part])).join("-")),
        Value::Symbol(symbol) => ("symbol", symbol.to_string()),
        Value::Described(described) => match (described.descriptor.as_str()?, &described.value) {
            (URI, Value::String(uri)) => ("uri", uri.clone()),
            (TIMESPAN, Value::Long(ticks)) => ("timespan", decimal::ticks_as_ms(*ticks)),
            (DATETIME_OFFSET, Value::Long(ticks)) => {
                ("datetime-offset", decimal::ticks_as_ms(ticks.checked_sub(UNIX_EPOCH_TICKS)?))
            }
            _ => return None,
        },
        _ => return None,
    })
}

fn parse(type_name: &str, text: &str) -> Option<Value> {
    let described =
        |name, value| Value::Described(Box::new(Described { descriptor: Value::symbol(name), value }));
    Some(match type_name {
        "null" if text.is_empty() => Value::Null,
        "boolean" => Value::Bool(text.parse().ok()?),
        "ubyte" => Value::Ubyte(text.parse().ok()?),
        "ushort" => Value::Ushort(text.parse().ok()?),
        "uint" => Value::Uint(text.parse().ok()?),
        "ulong" => Value::Ulong(text.parse().ok()?),
        "byte" => Value::Byte(text.parse().ok()?),
        "short" => Value::Short(text.parse().ok()?),
        "int" => Value::Int(text.parse().ok()?),
        "long" => Value::Long(text.parse().ok()?),
        "float" => Value::Float(text.parse().ok()?),
        "double" => Value::Double(text.parse().ok()?),
        "decimal128" => Value::Decimal128(decimal::parse_decimal128(text)?),
        "char" => Value::Char(text.parse().ok()?),
        "timestamp" => Value::Timestamp(text.parse().ok()?),
        "uuid" if text.len() == 36 => {
            Value::Uuid(u128::from_str_radix(&text.replace('-', ""), 16).ok()?.to_be_bytes())
        }
        "symbol" => Value::Symbol(text.to_owned().into()),
        "uri" => described(URI, text.into()),
        "timespan" => described(TIMESPAN, decimal::ms_as_ticks(text)?.into()),
        "datetime-offset" => {
            described(DATETIME_OFFSET, decimal::ms_as_ticks(text)?.checked_add(UNIX_EPOCH_TICKS)?.into())
        }
        _ => return None,
    })
}
