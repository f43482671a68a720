//! AWS JSON 1.0, which SDKs since November 2023 speak.

use serde_json::{Map, Value, json};

use super::errors::{ApiError, SERIALIZATION};

/// Media type of requests and responses.
pub const CONTENT_TYPE: &str = "application/x-amz-json-1.0";
/// Begins the header `x-amz-target`, before the name of the action.
pub const TARGET_PREFIX: &str = "AmazonSQS.";
/// Values of one JSON text. A batch of ten messages with ten attributes has some 500.
const VALUES_MAX: usize = 4_096;

/// The members of a request.
///
/// # Errors
/// If the body is not JSON.
pub fn decode(body: &[u8]) -> Result<Value, ApiError> {
    if body.iter().all(u8::is_ascii_whitespace) {
        return Ok(json!({}));
    }
    let refused = |why: String| SERIALIZATION.with(format!("The body is not valid JSON: {why}"));
    check_size(body).map_err(refused)?;
    // The parser refuses deep nesting itself.
    serde_json::from_slice(body).map_err(|error| refused(error.to_string()))
}

/// A parameter that is a JSON object. An empty text is an empty object.
pub(crate) fn object(text: &str) -> Result<Map<String, Value>, String> {
    if text.trim().is_empty() {
        return Ok(Map::new());
    }
    check_size(text.as_bytes())?;
    serde_json::from_str(text).map_err(|error| format!("failed to parse JSON. {error}"))
}

/// Whether two values of an attribute differ at most in the case of a flag, or in the layout of a policy.
pub(crate) fn means_the_same(one: &str, other: &str) -> bool {
    let are_both = |flag: &str| one.eq_ignore_ascii_case(flag) && other.eq_ignore_ascii_case(flag);
    one == other
        || are_both("true")
        || are_both("false")
        || object(one).is_ok_and(|one| object(other) == Ok(one))
}

/// Checks the number of values in a JSON text before it is parsed: a value of a few bytes may need hundreds
/// of them in memory.
///
/// # Errors
/// The reason, for people.
pub fn check_size(json: &[u8]) -> Result<(), String> {
    if json.len() <= VALUES_MAX {
        return Ok(());
    }
    let (mut values, mut is_text, mut is_escaped) = (0, false, false);
    for byte in json {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = is_text,
            b'"' => is_text = !is_text,
            b'{' | b'[' | b',' if !is_text => values += 1,
            _ => {}
        }
    }
    if values > VALUES_MAX { Err(format!("it has more than {VALUES_MAX} values")) } else { Ok(()) }
}

/// The body of an error. Clients also need the header of [`query_error`].
#[must_use]
pub fn error(error: &ApiError) -> Value {
    json!({ "__type": format!("com.amazonaws.sqs#{}", error.error.shape), "message": error.message })
}

/// The header `x-amzn-query-error`: what older clients compare.
#[must_use]
pub fn query_error(error: &ApiError) -> String {
    let fault = if error.error.is_sender_fault() { "Sender" } else { "Receiver" };
    format!("{};{fault}", error.error.code)
}

#[cfg(test)]
mod tests {
    use super::super::errors::{INTERNAL_FAILURE, QUEUE_DOES_NOT_EXIST};
    use super::*;

    #[test]
    fn an_error_has_its_shape_and_its_older_code() {
        let gone = QUEUE_DOES_NOT_EXIST.with("gone");
        assert_eq!(
            error(&gone),
            json!({ "__type": "com.amazonaws.sqs#QueueDoesNotExist", "message": "gone" })
        );
        assert_eq!(query_error(&gone), "AWS.SimpleQueueService.NonExistentQueue;Sender");
        assert_eq!(query_error(&INTERNAL_FAILURE.with("")), "InternalFailure;Receiver");
    }

    #[test]
    fn an_empty_body_has_no_members_and_a_damaged_one_is_refused() {
        assert_eq!(decode(b" \n"), Ok(json!({})));
        assert!(decode(b"{").is_err());
        assert!(decode("[".repeat(100_000).as_bytes()).is_err());
        let texts = format!("[{}0]", r#""a,[\"{","#.repeat(VALUES_MAX - 2));
        assert!(decode(texts.as_bytes()).is_ok());
        assert!(decode(format!("[{}0]", "{},".repeat(VALUES_MAX)).as_bytes()).is_err());
    }
}
