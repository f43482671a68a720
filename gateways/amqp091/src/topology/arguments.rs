//! Arguments of queues, exchanges and bindings, as JSON.
//!
//! Clients choose the width of an integer as they like, and the management API has no widths. In JSON, equal
//! numbers are equal arguments.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::errors::{ObjectName, Result};
use crate::codec::{FieldTable, FieldValue};

pub(crate) type Arguments = BTreeMap<String, Value>;

pub(crate) fn from_table(table: &FieldTable) -> Arguments {
    // Of two values with one name, the first counts.
    table.0.iter().rev().map(|(name, value)| (name.clone(), to_json(value))).collect()
}

pub(crate) fn to_table<'a>(arguments: impl IntoIterator<Item = (&'a String, &'a Value)>) -> FieldTable {
    FieldTable(arguments.into_iter().map(|(name, value)| (name.clone(), from_json(value))).collect())
}

pub(crate) fn to_json(value: &FieldValue) -> Value {
    match value {
        FieldValue::Boolean(flag) => json!(flag),
        FieldValue::F32(number) => json!(number),
        FieldValue::F64(number) => json!(number),
        FieldValue::Decimal { scale, unscaled } => json!(f64::from(*unscaled) / 10_f64.powi((*scale).into())),
        FieldValue::LongString(bytes) | FieldValue::ByteArray(bytes) => {
            str::from_utf8(bytes).map_or_else(|_| json!({ "base64": STANDARD.encode(bytes) }), Value::from)
        }
        FieldValue::Array(values) => values.iter().map(to_json).collect(),
        FieldValue::Timestamp(seconds) => json!(seconds),
        FieldValue::Table(table) => from_table(table).into_iter().collect(),
        integer_or_void => json!(integer_or_void.as_i64()),
    }
}

fn from_json(value: &Value) -> FieldValue {
    match value {
        Value::Null => FieldValue::Void,
        Value::Bool(flag) => FieldValue::Boolean(*flag),
        Value::Number(number) => number
            .as_i64()
            .map_or_else(|| FieldValue::F64(number.as_f64().unwrap_or_default()), FieldValue::I64),
        Value::String(text) => text.as_str().into(),
        Value::Array(values) => FieldValue::Array(values.iter().map(from_json).collect()),
        Value::Object(members) => FieldValue::Table(to_table(members)),
    }
}

/// The argument with this name, if it is text.
pub(crate) fn text<'a>(arguments: &'a Arguments, name: &str) -> Option<&'a str> {
    arguments.get(name)?.as_str()
}

/// The type of a value, as RabbitMQ's errors name it.
pub(super) fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Null => "void",
        Value::Bool(_) => "bool",
        Value::Number(number) => match number.as_i64().map(i32::try_from) {
            Some(Ok(_)) => "signedint",
            Some(Err(_)) => "long",
            None => "double",
        },
        Value::String(_) => "longstr",
        Value::Array(_) => "array",
        Value::Object(_) => "table",
    }
}

/// Checks that the arguments with these names are declared as they were before.
pub(super) fn check_same(
    object: ObjectName<'_>,
    names: &[&str],
    received: &Arguments,
    current: &Arguments,
) -> Result<()> {
    let Some(name) = names.iter().copied().find(|name| received.get(*name) != current.get(*name)) else {
        return Ok(());
    };
    let received = received.get(name);
    let current = current.get(name);
    let is_same_type = received.map(type_name) == current.map(type_name);
    let describe = |value: Option<&Value>| {
        let Some(value) = value else { return "none".to_owned() };
        let plain = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        if is_same_type {
            format!("'{plain}'")
        } else {
            format!("the value '{plain}' of type '{}'", type_name(value))
        }
    };
    Err(object.inequivalent(name, &describe(received), &describe(current)))
}
