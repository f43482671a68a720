//! The members of a request, whichever protocol brought them.
//!
//! The Query protocol has only strings, and some clients send numbers as strings in JSON, too. So a number
//! may always be a string, and an empty string stands for an empty list or map.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use serde_json::{Map, Value};

use super::errors::{ApiError, INVALID_PARAMETER_VALUE, MISSING_PARAMETER, SERIALIZATION};
use crate::limits::SHOWN_CHARS_MAX;

/// The members of a request or of one of its structures. A member is taken out when it is read.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Input(Map<String, Value>);

impl Input {
    /// The members of an object.
    ///
    /// # Errors
    /// If the value is something else.
    pub fn new(value: Value) -> Result<Self, ApiError> {
        match value {
            Value::Object(members) => Ok(Self(members)),
            Value::Null => Ok(Self::default()),
            _ => Err(SERIALIZATION.with("Expected an object.")),
        }
    }

    fn take(&mut self, name: &str) -> Option<Value> {
        self.0.remove(name).filter(|value| !value.is_null())
    }

    /// Whether the member is there.
    #[must_use]
    pub fn has(&self, name: &str) -> bool {
        self.0.get(name).is_some_and(|value| !value.is_null())
    }

    /// A string.
    ///
    /// # Errors
    /// If it is something else.
    pub fn text(&mut self, name: &str) -> Result<Option<String>, ApiError> {
        self.take(name).map(|value| into_text(name, value)).transpose()
    }

    /// A string that must be there.
    ///
    /// # Errors
    /// If it is missing, or something else.
    pub fn required(&mut self, name: &str) -> Result<String, ApiError> {
        self.text(name)?.ok_or_else(|| missing(name))
    }

    /// A whole number within bounds.
    ///
    /// # Errors
    /// If it is something else.
    pub fn integer(&mut self, name: &str, bounds: RangeInclusive<i64>) -> Result<Option<i64>, ApiError> {
        let Some(value) = self.take(name) else { return Ok(None) };
        let number = match &value {
            Value::Number(number) => number.as_i64().or_else(|| whole(number.as_f64()?)),
            Value::String(text) => text.trim().parse().ok(),
            _ => None,
        };
        match number {
            Some(number) if bounds.contains(&number) => Ok(Some(number)),
            _ => Err(invalid_value(
                name,
                value.as_str().map_or_else(|| value.to_string(), str::to_owned).as_str(),
                // The service has one wording for times, and one for counts.
                &match bounds.into_inner() {
                    (0, max) => format!("Must be >= 0 and <= {max}, if provided."),
                    (min, max) => format!("Must be between {min} and {max}, if provided."),
                },
            )),
        }
    }

    /// A list of strings; empty if it is missing.
    ///
    /// # Errors
    /// If it is something else.
    pub fn texts(&mut self, name: &str) -> Result<Vec<String>, ApiError> {
        self.list(name)?.into_iter().map(|item| into_text(name, item)).collect()
    }

    /// A list of structures; empty if it is missing.
    ///
    /// # Errors
    /// If it is something else.
    pub fn structures(&mut self, name: &str) -> Result<Vec<Self>, ApiError> {
        self.list(name)?.into_iter().map(Self::new).collect()
    }

    /// A map to strings; empty if it is missing.
    ///
    /// # Errors
    /// If it is something else.
    pub fn text_map(&mut self, name: &str) -> Result<BTreeMap<String, String>, ApiError> {
        let members = self.structure(name)?.0.into_iter();
        members
            .filter(|(_, value)| !value.is_null())
            .map(|(key, value)| Ok((key, into_text(name, value)?)))
            .collect()
    }

    /// A map to structures; empty if it is missing.
    ///
    /// # Errors
    /// If it is something else.
    pub fn structure_map(&mut self, name: &str) -> Result<BTreeMap<String, Self>, ApiError> {
        let members = self.structure(name)?.0.into_iter();
        members.map(|(key, value)| Ok((key, Self::new(value)?))).collect()
    }

    fn structure(&mut self, name: &str) -> Result<Self, ApiError> {
        match self.take(name) {
            None => Ok(Self::default()),
            Some(Value::Object(members)) => Ok(Self(members)),
            Some(Value::String(text)) if text.is_empty() => Ok(Self::default()),
            Some(_) => Err(SERIALIZATION.with(format!("{name} must be a map."))),
        }
    }

    fn list(&mut self, name: &str) -> Result<Vec<Value>, ApiError> {
        match self.take(name) {
            None => Ok(Vec::new()),
            Some(Value::Array(items)) => Ok(items),
            Some(Value::String(text)) if text.is_empty() => Ok(Vec::new()),
            Some(_) => Err(SERIALIZATION.with(format!("{name} must be a list."))),
        }
    }
}

/// The error for a parameter that is not there.
#[must_use]
pub fn missing(name: &str) -> ApiError {
    MISSING_PARAMETER.with(format!("The request must contain the parameter {name}."))
}

/// The error for a parameter with a value that is not allowed.
#[must_use]
pub fn invalid_value(name: &str, value: &str, reason: &str) -> ApiError {
    let value = shortened(value);
    INVALID_PARAMETER_VALUE.with(format!("Value {value} for parameter {name} is invalid. Reason: {reason}"))
}

/// The beginning of a value, for the text of an error.
pub(crate) fn shortened(value: &str) -> &str {
    value.char_indices().nth(SHOWN_CHARS_MAX).map_or(value, |(end, _)| &value[..end])
}

fn into_text(name: &str, value: Value) -> Result<String, ApiError> {
    match value {
        Value::String(text) => Ok(text),
        Value::Number(number) => Ok(number.to_string()),
        Value::Bool(flag) => Ok(flag.to_string()),
        _ => Err(SERIALIZATION.with(format!("{name} must be a text."))),
    }
}

/// Some languages have only floating-point numbers.
fn whole(number: f64) -> Option<i64> {
    (number.fract() == 0.0 && number.abs() < 1e15).then_some(number as i64)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_number_may_be_a_text_but_must_be_whole_and_within_its_bounds() {
        for good in [json!(20), json!("20"), json!(20.0), json!(" 20 ")] {
            let mut input = Input::new(json!({ "Wait": good })).unwrap();
            assert_eq!(input.integer("Wait", 0..=20), Ok(Some(20)));
        }
        for bad in [json!(21), json!(-1), json!("x"), json!(1.5), json!([1]), json!("")] {
            let mut input = Input::new(json!({ "Wait": bad })).unwrap();
            let error = input.integer("Wait", 0..=20).unwrap_err();
            assert!(error.message.contains("Must be >= 0 and <= 20"), "{error}");
        }
        assert_eq!(Input::default().integer("Wait", 0..=20), Ok(None));
    }

    #[test]
    fn an_absent_member_is_named() {
        let error = Input::new(json!({ "QueueUrl": null })).unwrap().required("QueueUrl").unwrap_err();
        assert_eq!(error, MISSING_PARAMETER.with("The request must contain the parameter QueueUrl."));
    }

    #[test]
    fn a_member_of_another_kind_is_refused() {
        let input = || Input::new(json!({ "A": { "b": 1 }, "L": ["x"], "T": "t" })).unwrap();
        assert!(input().text("A").is_err() && input().texts("T").is_err() && input().text_map("L").is_err());
        assert_eq!(input().text_map("A").unwrap()["b"], "1");
        assert_eq!(input().texts("L").unwrap(), ["x"]);
        let mut empty = Input::new(json!({ "L": "", "M": "" })).unwrap();
        assert!(empty.texts("L").unwrap().is_empty() && empty.text_map("M").unwrap().is_empty());
    }
}
