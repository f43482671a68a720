//! Filter policies as filters of Phalanx.
//!
//! A policy names attributes, and for each a list of conditions of which one must hold. Conditions that
//! Phalanx has no test for are rejected, since a subscription must get only the messages that it asks for.

use phalanx_client::headers::stored_name;
use phalanx_gateway::quote::filter_string;
use serde_json::{Map, Value};

/// The filter for a policy. An empty policy, or none, gives an empty filter: every message.
///
/// # Errors
/// The reason, for people.
pub(crate) fn to_filter(policy: &str) -> Result<String, String> {
    if policy.trim().is_empty() {
        return Ok(String::new());
    }
    crate::wire::json::check_size(policy.as_bytes())?;
    let policy: Map<String, Value> =
        serde_json::from_str(policy).map_err(|error| format!("failed to parse JSON: {error}"))?;
    let tests = policy.iter().map(|(name, conditions)| {
        let Value::Array(conditions) = conditions else {
            return Err(format!("{name:?} must be an array of conditions on a message attribute"));
        };
        let name = format!("\"{}\"", stored_name(name));
        let tests: Vec<String> = conditions.iter().map(|one| test(&name, one)).collect::<Result<_, _>>()?;
        match tests.as_slice() {
            [] => Err(format!("{name} has no conditions")),
            [one] => Ok(one.clone()),
            several => Ok(format!("({})", several.join(" or "))),
        }
    });
    Ok(tests.collect::<Result<Vec<_>, _>>()?.join(" and "))
}

fn test(name: &str, condition: &Value) -> Result<String, String> {
    let (kind, operand) = match condition {
        Value::String(text) => return Ok(format!("{name} = {}", filter_string(text))),
        Value::Number(_) => return Ok(format!("{name} = {}", number(condition)?)),
        Value::Object(condition) if condition.len() == 1 => {
            condition.iter().next().expect("it has one member")
        }
        other => return Err(format!("the condition {other} is not supported")),
    };
    match (kind.as_str(), operand) {
        ("prefix", Value::String(text)) => Ok(format!("{name} prefix {}", filter_string(text))),
        ("exists", Value::Bool(true)) => Ok(format!("exists({name})")),
        ("exists", Value::Bool(false)) => Ok(format!("not exists({name})")),
        ("anything-but", Value::Object(inner)) => match inner.get("prefix") {
            Some(Value::String(text)) if inner.len() == 1 => {
                Ok(format!("(exists({name}) and not {name} prefix {})", filter_string(text)))
            }
            _ => Err(format!("the condition anything-but {operand} is not supported")),
        },
        ("anything-but", Value::Array(values)) => differs_from_all(name, values),
        ("anything-but", Value::String(_)) => differs(name, operand),
        ("anything-but", value) => differs_from_all(name, std::slice::from_ref(value)),
        ("numeric", Value::Array(parts)) if !parts.is_empty() && parts.len() % 2 == 0 => {
            let tests: Result<Vec<_>, String> = parts
                .chunks(2)
                .map(|pair| match pair[0].as_str() {
                    Some(operator @ ("=" | "<" | "<=" | ">" | ">=")) => {
                        Ok(format!("{name} {operator} {}", number(&pair[1])?))
                    }
                    _ => Err(format!("{} is not a comparison", pair[0])),
                })
                .collect();
            tests.map(|tests| format!("({})", tests.join(" and ")))
        }
        _ => Err(format!(
            "the condition {kind} is not supported: use exact values, prefix, exists, anything-but or numeric"
        )),
    }
}

fn differs_from_all(name: &str, values: &[Value]) -> Result<String, String> {
    let mut tests: Vec<String> = values.iter().map(|value| differs(name, value)).collect::<Result<_, _>>()?;
    // Only the test for a text fails without the header.
    if !values.is_empty() && values.iter().all(Value::is_number) {
        tests.push(format!("exists({name})"));
    }
    Ok(format!("({})", tests.join(" and ")))
}

fn differs(name: &str, value: &Value) -> Result<String, String> {
    match value {
        Value::String(text) => Ok(format!("{name} != {}", filter_string(text))),
        // With `!=`, a text that is no number would fail.
        other => Ok(format!("not {name} = {}", number(other)?)),
    }
}

fn number(value: &Value) -> Result<String, String> {
    let Value::Number(number) = value else { return Err(format!("{value} is not a number")) };
    // Without an exponent, which filters do not have.
    Ok(number
        .as_i64()
        .map_or_else(|| number.as_f64().unwrap_or_default().to_string(), |whole| whole.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn policies_become_filters() {
        for (policy, filter) in [
            ("", ""),
            ("{}", ""),
            (r#"{"store":["a"]}"#, r#""store" = 'a'"#),
            (r#"{"store":["a","it's"]}"#, r#"("store" = 'a' or "store" = 'it''s')"#),
            (r#"{"n":[{"numeric":[">",0,"<=",1.5]}]}"#, r#"("n" > 0 and "n" <= 1.5)"#),
            (r#"{"n":[7],"p":[{"prefix":"x"}]}"#, r#""n" = 7 and "p" prefix 'x'"#),
            (r#"{"e":[{"exists":false}]}"#, r#"not exists("e")"#),
            (r#"{"b":[{"anything-but":["x",1]}]}"#, r#"("b" != 'x' and not "b" = 1)"#),
            (r#"{"b":[{"anything-but":1}]}"#, r#"(not "b" = 1 and exists("b"))"#),
            (r#"{"b":[{"anything-but":{"prefix":"x"}}]}"#, r#"(exists("b") and not "b" prefix 'x')"#),
        ] {
            assert_eq!(to_filter(policy).as_deref(), Ok(filter), "{policy}");
        }
    }

    #[test]
    fn conditions_without_a_test_are_refused() {
        for policy in [
            "x",
            "[]",
            r#"{"a":{"b":["c"]}}"#,
            r#"{"a":[]}"#,
            r#"{"a":[{"suffix":"x"}]}"#,
            r#"{"a":[{"wildcard":"x*"}]}"#,
            r#"{"a":[{"cidr":"10.0.0.0/8"}]}"#,
            r#"{"a":[{"equals-ignore-case":"x"}]}"#,
            r#"{"a":[{"numeric":["~",1]}]}"#,
            r#"{"a":[null]}"#,
            r#"{"$or":[{"a":["x"]}]}"#,
        ] {
            assert!(to_filter(policy).is_err(), "{policy}");
        }
    }
}
