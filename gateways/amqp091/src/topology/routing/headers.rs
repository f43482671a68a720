//! The message headers that exchanges route by.

use std::time::Duration;

use serde_json::Value;

use crate::codec::FieldTable;
use crate::topology::arguments::{self, Arguments};
use crate::topology::errors::{Result, precondition_failed};

const MATCH: &str = "x-match";

/// Whether a binding of a headers exchange takes a message.
pub(super) fn matches(binding: &Arguments, headers: &FieldTable) -> bool {
    let (is_any, mut conditions) = conditions(binding);
    let holds = |(name, wanted): (&String, &Value)| has(headers, name, wanted);
    if is_any { conditions.any(holds) } else { conditions.all(holds) }
}

/// Whether one of a binding's conditions suffices, and those conditions.
pub(super) fn conditions(binding: &Arguments) -> (bool, impl Iterator<Item = (&String, &Value)>) {
    let mode = arguments::text(binding, MATCH).unwrap_or("all");
    let counts = |name: &str| name != MATCH && (mode.ends_with("-with-x") || !name.starts_with("x-"));
    (mode.starts_with("any"), binding.iter().filter(move |(name, _)| counts(name)))
}

pub(super) fn has(headers: &FieldTable, name: &str, wanted: &Value) -> bool {
    headers.get(name).is_some_and(|value| match value.as_str() {
        _ if wanted.is_null() => true,
        Some(text) => wanted == text,
        None => *wanted == arguments::to_json(value),
    })
}

pub(super) fn check_match_argument(binding: &Arguments) -> Result<()> {
    match binding.get(MATCH) {
        Some(mode) if !matches!(mode.as_str(), Some("all" | "any" | "all-with-x" | "any-with-x")) => {
            Err(precondition_failed(format!(
                "Invalid x-match field value <<{mode}>>; expected all, any, all-with-x, or any-with-x"
            )))
        }
        _ => Ok(()),
    }
}

/// The delay that a message asks for. Like RabbitMQ's plugin, this takes any number, or digits as text.
pub(super) fn delay(headers: &FieldTable) -> Option<Duration> {
    let value = arguments::to_json(headers.get("x-delay")?);
    let delay_ms = value.as_f64().or_else(|| value.as_str()?.trim().parse().ok())?;
    (delay_ms >= 1.0).then(|| Duration::from_millis(delay_ms as u64))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn headers_match_by_type_and_value() {
        let headers = arguments::to_table(json!({"n": 3, "s": "a", "x-k": 1}).as_object().unwrap());
        for (binding, expected) in [
            (json!({}), true),
            (json!({"x-match": "any"}), false),
            (json!({"n": 3, "s": null}), true),
            (json!({"n": "3"}), false),
            (json!({"n": 3, "other": null}), false),
            (json!({"x-match": "any", "n": 4, "s": "a"}), true),
            (json!({"x-k": 2}), true),
            (json!({"x-match": "all-with-x", "x-k": 2}), false),
            (json!({"x-match": "any-with-x", "x-k": 1}), true),
        ] {
            assert_eq!(
                matches(&serde_json::from_value(binding.clone()).unwrap(), &headers),
                expected,
                "{binding}"
            );
        }
    }
}
