//! The two wire protocols of SQS, as pure functions: AWS JSON 1.0 and Query with XML.
//!
//! Both become the same [`Input`] and come from the same JSON value, with the names of the service's
//! definition. So an action does not know which protocol its caller speaks.

pub mod errors;
pub mod input;
pub mod json;
pub mod members;
pub mod query;
pub(crate) mod request;
pub mod xml;

use serde_json::Value;

pub use errors::{ApiError, ErrorType};
pub use input::Input;

/// Deepest nesting of a request. The deepest one that the service defines has five levels.
pub const NESTING_MAX: usize = 16;

/// Removes empty lists, empty maps and absent values. Clients test whether a member is there: an empty one
/// breaks some of them.
#[must_use]
pub fn without_empty(value: Value) -> Value {
    match value {
        Value::Object(members) => {
            let kept = members.into_iter().map(|(name, member)| (name, without_empty(member)));
            Value::Object(kept.filter(|(_, member)| !is_empty(member)).collect())
        }
        Value::Array(items) => Value::Array(items.into_iter().map(without_empty).collect()),
        other => other,
    }
}

fn is_empty(member: &Value) -> bool {
    match member {
        Value::Null => true,
        Value::Object(members) => members.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Bool(_) | Value::Number(_) | Value::String(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn what_is_empty_is_left_out_but_texts_are_kept() {
        let attributes = json!({ "n": { "StringValue": "" } });
        let answer = json!({
            "Messages": [{ "Body": "a", "Attributes": {}, "MessageAttributes": attributes }],
            "Failed": [],
            "NextToken": null,
        });
        let expected =
            json!({ "Messages": [{ "Body": "a", "MessageAttributes": { "n": { "StringValue": "" } } }] });
        assert_eq!(without_empty(answer), expected);
        assert_eq!(without_empty(json!({ "Messages": [] })), json!({}));
    }
}
