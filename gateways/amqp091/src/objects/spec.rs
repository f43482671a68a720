//! Definitions in files. Their keys are those of RabbitMQ's management API.

use phalanx_gateway::catalog_objects::{changed_keys, check_keys};
use phalanx_gateway::objects::{Change, Definition, ObjectError, Spec};
use serde_json::Value;

use super::Result;
use crate::management::fields::Fields;

/// Keys whose tables may hold nulls, as in a binding that only tests for the presence of a header. TOML has
/// no null, so such a table is written as a JSON string.
const TABLES: [&str; 2] = ["arguments", "definition"];

/// Leaves out the members that are null or empty.
pub(super) fn write(kind: &str, name: &str, members: Value) -> Definition {
    let mut spec = Spec::new();
    for (key, value) in members.as_object().into_iter().flatten() {
        let written = match value {
            Value::Null => continue,
            Value::Array(items) if items.is_empty() => continue,
            Value::Object(table) if table.is_empty() => continue,
            _ if TABLES.contains(&key.as_str()) && has_null(value) => value.to_string().into(),
            _ => value.clone(),
        };
        spec.insert(key.clone(), written);
    }
    Definition::new(kind, name, spec)
}

/// Refuses all other keys, since a misspelt one would have no effect.
pub(super) fn read(definition: &Definition, keys: &[&str]) -> Result<Fields> {
    check_keys(&definition.spec, keys)?;
    let mut spec = definition.spec.clone();
    for (key, value) in &mut spec {
        if let Some(text) = value.as_str().filter(|_| TABLES.contains(&key.as_str())) {
            *value = serde_json::from_str(text)
                .map_err(|error| ObjectError::Invalid(format!("{key} must be a table, or JSON: {error}")))?;
        }
    }
    Ok(Fields(spec))
}

/// What leads from one written definition to another.
pub(super) fn change(current: Option<Definition>, wanted: &Definition) -> Change {
    let Some(current) = current else { return Change::Created };
    let keys = changed_keys(Some(&current.spec), &wanted.spec);
    if keys.is_empty() { Change::Unchanged } else { Change::Updated(keys) }
}

fn has_null(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.iter().any(has_null),
        Value::Object(members) => members.values().any(has_null),
        other => other.is_null(),
    }
}
