//! Maps message annotations to and from the headers that begin with `x-`. Some have a different name or form
//! as a header.

use std::collections::BTreeSet;

use phalanx_amqp10_wire::{Map, Type, Value};
use phalanx_gateway_amqp10_kit::message::merge_annotations;

use super::values::{from_field, name_of, symbol, to_field};
use crate::codec::{FieldTable, FieldValue};

pub(super) const EXCHANGE: &str = "x-exchange";
pub(super) const ROUTING_KEY: &str = "x-routing-key";
pub(super) const TYPE: &str = "x-basic-type";
pub(super) const DEATHS: &str = "x-opt-deaths";
const COPY_KEYS: &str = "x-cc";

/// Adds annotations to the headers, replacing headers of the same name.
pub(super) fn add_to_headers(annotations: &Map, headers: &mut FieldTable) {
    let added: Vec<_> =
        annotations.iter().filter_map(|(key, value)| to_header(name_of(key)?, value)).collect();
    let names: BTreeSet<&str> = added.iter().map(|(name, _)| *name).collect();
    headers.0.retain(|(name, _)| !names.contains(name.as_str()));
    headers.0.extend(added.into_iter().map(|(name, field)| (name.to_owned(), field)));
}

/// `None`: the header is an application property.
pub(super) fn from_header(name: &str, field: &FieldValue) -> Option<(Value, Value)> {
    match (name, field) {
        ("CC", _) => Some((symbol(COPY_KEYS), from_field(field))),
        ("x-death", FieldValue::Array(deaths)) => {
            let deaths = deaths.iter().filter_map(FieldValue::as_table).map(death_as_map).collect();
            Some((symbol(DEATHS), Value::array(Type::Map, deaths)))
        }
        _ => name.starts_with("x-").then(|| (symbol(name), from_field(field))),
    }
}

/// Takes over what a dead-letter exchange has changed in `headers`.
pub(super) fn record_deaths(annotations: &mut Map, headers: &FieldTable) {
    let is_of_death = |name: &str| {
        name == "x-death" || name.starts_with("x-first-death-") || name.starts_with("x-last-death-")
    };
    let changed = headers.0.iter().filter(|(name, _)| is_of_death(name));
    merge_annotations(annotations, changed.filter_map(|(name, field)| from_header(name, field)).collect());
    if headers.get("CC").is_none() {
        annotations.remove(COPY_KEYS);
    }
}

fn to_header<'a>(name: &'a str, value: &Value) -> Option<(&'a str, FieldValue)> {
    match name {
        EXCHANGE | ROUTING_KEY | TYPE => None,
        COPY_KEYS => Some(("CC", to_field(value))),
        DEATHS => {
            let deaths = value.as_list()?.iter().filter_map(Value::as_map).map(death_as_table).collect();
            Some(("x-death", FieldValue::Array(deaths)))
        }
        _ => name.starts_with("x-").then(|| (name, to_field(value))),
    }
}

fn death_as_map(death: &FieldTable) -> Value {
    let text = |name| death.get(name).and_then(FieldValue::as_str);
    let count = death.get("count").and_then(FieldValue::as_i64);
    let keys = death.get("routing-keys").and_then(FieldValue::as_array).unwrap_or_default();
    let keys = keys.iter().filter_map(FieldValue::as_str).map(Value::from).collect();
    let entries = [
        ("queue", text("queue").map(Value::from)),
        ("reason", text("reason").map(symbol)),
        ("count", count.map(|count| Value::Ulong(count.unsigned_abs()))),
        ("first-time", death.get("time").map(from_field)),
        ("last-time", death.get("time").map(from_field)),
        ("exchange", text("exchange").map(Value::from)),
        ("routing-keys", Some(Value::array(Type::String, keys))),
        ("ttl", text("original-expiration").and_then(|digits| digits.parse().ok()).map(Value::Uint)),
    ];
    Value::Map(entries.into_iter().filter_map(|(name, value)| Some((symbol(name), value?))).collect())
}

fn death_as_table(death: &Map) -> FieldValue {
    let fields = death.iter().filter_map(|(key, value)| match name_of(key)? {
        "first-time" => Some(("time", to_field(value))),
        "last-time" => None,
        "ttl" => Some(("original-expiration", value.as_u64()?.to_string().into())),
        name => Some((name, to_field(value))),
    });
    FieldTable(fields.map(|(name, field)| (name.to_owned(), field)).collect()).into()
}
