//! Maps AMQP 1.0 values to and from field table values. Both decoders limit the nesting depth.

use bytes::Bytes;
use phalanx_amqp10_wire::{Map, Value};
use phalanx_gateway_amqp10_kit::message::id_text;

use crate::codec::{FieldTable, FieldValue, SHORT_STRING_BYTES_MAX};

pub(super) const UUID_PREFIX: &str = "urn:uuid:";

/// Leaves out the entries whose keys are not short strings.
pub(crate) fn to_table(map: &Map) -> FieldTable {
    FieldTable(
        map.iter().filter_map(|(key, value)| Some((name_of(key)?.to_owned(), to_field(value)))).collect(),
    )
}

pub(super) fn name_of(key: &Value) -> Option<&str> {
    key.as_str().filter(|name| name.len() <= SHORT_STRING_BYTES_MAX)
}

/// What no field can hold becomes a string.
pub(super) fn to_field(value: &Value) -> FieldValue {
    match value {
        Value::Null => FieldValue::Void,
        Value::Bool(flag) => FieldValue::Boolean(*flag),
        Value::Byte(number) => FieldValue::I8(*number),
        Value::Ubyte(number) => FieldValue::U8(*number),
        Value::Short(number) => FieldValue::I16(*number),
        Value::Ushort(number) => FieldValue::U16(*number),
        Value::Int(number) => FieldValue::I32(*number),
        Value::Uint(number) => FieldValue::U32(*number),
        Value::Float(number) => FieldValue::F32(*number),
        Value::Double(number) => FieldValue::F64(*number),
        Value::Timestamp(time_ms @ 0..) => FieldValue::Timestamp(time_ms.cast_unsigned() / 1_000),
        Value::Uuid(_) => format!("{UUID_PREFIX}{}", id_text(value)).into(),
        Value::Binary(bytes) => FieldValue::LongString(bytes.clone()),
        Value::String(text) => text.as_str().into(),
        Value::List(items) => FieldValue::Array(items.iter().map(to_field).collect()),
        Value::Array(array) => FieldValue::Array(array.elements.iter().map(to_field).collect()),
        Value::Map(map) => to_table(map).into(),
        Value::Described(described) => to_field(&described.value),
        other => other.as_i64().map_or_else(|| id_text(other).into(), FieldValue::I64),
    }
}

pub(crate) fn from_field(field: &FieldValue) -> Value {
    match field {
        FieldValue::Void => Value::Null,
        FieldValue::Boolean(flag) => Value::Bool(*flag),
        FieldValue::I8(number) => Value::Byte(*number),
        FieldValue::U8(number) => Value::Ubyte(*number),
        FieldValue::I16(number) => Value::Short(*number),
        FieldValue::U16(number) => Value::Ushort(*number),
        FieldValue::I32(number) => Value::Int(*number),
        FieldValue::U32(number) => Value::Uint(*number),
        FieldValue::I64(number) | FieldValue::LongLong(number) => Value::Long(*number),
        FieldValue::F32(number) => Value::Float(*number),
        FieldValue::F64(number) => Value::Double(*number),
        FieldValue::Decimal { scale, unscaled } => {
            Value::Double(f64::from(*unscaled) / 10_f64.powi((*scale).into()))
        }
        FieldValue::Timestamp(seconds) => Value::Timestamp(to_ms(*seconds)),
        FieldValue::LongString(bytes) => text_or_binary(bytes),
        FieldValue::ByteArray(bytes) => Value::Binary(bytes.clone()),
        FieldValue::Array(items) => Value::List(items.iter().map(from_field).collect()),
        FieldValue::Table(table) => {
            Value::Map(table.0.iter().map(|(name, field)| (symbol(name), from_field(field))).collect())
        }
    }
}

pub(super) fn symbol(name: &str) -> Value {
    Value::Symbol(name.to_owned().into())
}

/// AMQP 0-9-1 does not tell them apart, so this guesses as RabbitMQ does.
pub(super) fn text_or_binary(bytes: &Bytes) -> Value {
    const TEXT_BYTES_MAX: usize = 4096;
    if bytes.len() > TEXT_BYTES_MAX || bytes.contains(&0) {
        return Value::Binary(bytes.clone());
    }
    str::from_utf8(bytes).map_or_else(|_| Value::Binary(bytes.clone()), Value::from)
}

pub(super) fn to_ms(seconds: u64) -> i64 {
    seconds.saturating_mul(1_000).try_into().unwrap_or(i64::MAX)
}
