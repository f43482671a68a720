//! Reads messages from JSON, in the fields that `print` writes.
//!
//! It accepts what this program prints, and what editors and other programs make of it: `null` for an absent
//! field, and whole numbers written as `3.0`.

use std::collections::BTreeMap;
use std::io::Read;
use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use phalanx_client::{Message, limits};
use serde::de::{self, Deserialize, Deserializer, IgnoredAny, Unexpected, Visitor};
use serde_json::value::RawValue;

/// Longest JSON form of a message, bytes. Each byte of a message may be written as `\u0000`, and field names
/// are added; Base64 is shorter.
pub const MESSAGE_JSON_BYTES_MAX: u64 = 6 * limits::MESSAGE_BYTES_MAX as u64 + 64 * 1024;

/// The JSON form of a message. Fields of deliveries and peeked messages are ignored, so that the output of
/// one queue can be sent to another. Unknown fields are rejected, so that a misspelt one is not silently
/// lost.
#[derive(Default, serde::Deserialize)]
#[serde(default, deny_unknown_fields)]
struct MessageJson {
    body: Option<Body>,
    body_base64: Option<String>,
    group: Option<String>,
    group_base64: Option<String>,
    headers: Option<BTreeMap<String, Option<String>>>,
    content_type: Option<String>,
    deduplication_id: Option<String>,
    correlation_id: Option<String>,
    reply_to: Option<String>,
    traceparent: Option<String>,
    routing_key: Option<String>,
    delay_ms: Option<WholeNumber>,
    deliver_at_ms: Option<WholeNumber>,
    ttl_ms: Option<WholeNumber>,
    priority: Option<WholeNumber>,
    #[serde(rename = "sequence")]
    _sequence: Option<IgnoredAny>,
    #[serde(rename = "token")]
    _token: Option<IgnoredAny>,
    #[serde(rename = "attempt")]
    _attempt: Option<IgnoredAny>,
    #[serde(rename = "enqueued_ms")]
    _enqueued_ms: Option<IgnoredAny>,
    #[serde(rename = "partition")]
    _partition: Option<IgnoredAny>,
    #[serde(rename = "offset")]
    _offset: Option<IgnoredAny>,
    #[serde(rename = "time_ms")]
    _time_ms: Option<IgnoredAny>,
    #[serde(rename = "attempts")]
    _attempts: Option<IgnoredAny>,
    #[serde(rename = "unproven_attempts")]
    _unproven_attempts: Option<IgnoredAny>,
    #[serde(rename = "parked_reason")]
    _parked_reason: Option<IgnoredAny>,
    #[serde(rename = "properties")]
    _properties: Option<IgnoredAny>,
    #[serde(rename = "dead_letter")]
    _dead_letter: Option<IgnoredAny>,
    #[serde(rename = "body_text")]
    _body_text: Option<IgnoredAny>,
    #[serde(rename = "past")]
    _past: Option<IgnoredAny>,
    #[serde(rename = "returned")]
    _returned: Option<IgnoredAny>,
    #[serde(rename = "state")]
    _state: Option<IgnoredAny>,
    #[serde(rename = "left_ms")]
    _left_ms: Option<IgnoredAny>,
    #[serde(rename = "ttl_left_ms")]
    _ttl_left_ms: Option<IgnoredAny>,
    #[serde(rename = "holder")]
    _holder: Option<IgnoredAny>,
    #[serde(rename = "group_state", alias = "group_state_base64")]
    _group_state: Option<IgnoredAny>,
}

/// A string, or the text of an object or array. That is not parsed, which could round numbers and reorder
/// keys.
struct Body(String);

impl<'de> Deserialize<'de> for Body {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let json = Box::<RawValue>::deserialize(deserializer)?;
        if json.get().starts_with(['{', '[']) {
            return Ok(Self(json.get().to_owned()));
        }
        let text = serde_json::from_str(json.get());
        text.map(Self).map_err(|error| de::Error::custom(InvalidMessage::from(error).why))
    }
}

/// A whole number, written as an integer or as a float.
struct WholeNumber(u64);

impl<'de> Deserialize<'de> for WholeNumber {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct WholeNumberVisitor;
        impl Visitor<'_> for WholeNumberVisitor {
            type Value = WholeNumber;
            fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str("a whole number")
            }
            fn visit_u64<E: de::Error>(self, number: u64) -> Result<WholeNumber, E> {
                Ok(WholeNumber(number))
            }
            fn visit_f64<E: de::Error>(self, number: f64) -> Result<WholeNumber, E> {
                // Up to 2^53, a float represents every whole number exactly.
                let is_whole = number.fract() == 0.0 && (0.0..=9_007_199_254_740_992.0).contains(&number);
                if is_whole {
                    Ok(WholeNumber(number as u64))
                } else {
                    Err(E::invalid_value(Unexpected::Float(number), &self))
                }
            }
        }
        deserializer.deserialize_u64(WholeNumberVisitor)
    }
}

/// Why some JSON is not a valid message.
#[derive(Debug, PartialEq, Eq)]
pub struct InvalidMessage {
    /// What is wrong with the message.
    pub why: String,
    /// Line and column of the fault in the JSON, from 1; `None`: it concerns the whole message.
    pub position: Option<(u64, u64)>,
}

impl From<serde_json::Error> for InvalidMessage {
    fn from(error: serde_json::Error) -> Self {
        let line = error.line();
        let column = error.column();
        let why = error.to_string();
        let why = why.strip_suffix(&format!(" at line {line} column {column}")).unwrap_or(&why).to_owned();
        Self { why, position: (line > 0).then_some((line as u64, column as u64)) }
    }
}

impl From<String> for InvalidMessage {
    fn from(why: String) -> Self {
        Self { why, position: None }
    }
}

/// Reads a message from the next JSON object, and nothing after it.
///
/// # Errors
/// When the JSON is not a valid message.
pub fn read(from: impl Read) -> Result<Message, InvalidMessage> {
    let described = MessageJson::deserialize(&mut serde_json::Deserializer::from_reader(from))?;
    Ok(message(described)?)
}

fn message(described: MessageJson) -> Result<Message, String> {
    let body = decode_field("body", described.body.map(|body| body.0), described.body_base64)?
        .ok_or_else(|| "it has neither body nor body_base64".to_owned())?;
    let priority = described.priority.map_or(0, |priority| priority.0);
    let mut message = Message::new(body)
        .content_type(described.content_type.unwrap_or_default())
        .deduplication_id(described.deduplication_id.unwrap_or_default())
        .correlation_id(described.correlation_id.unwrap_or_default())
        .reply_to(described.reply_to.unwrap_or_default())
        .traceparent(described.traceparent.unwrap_or_default())
        .routing_key(described.routing_key.unwrap_or_default())
        .priority(u32::try_from(priority).map_err(|_| format!("priority {priority} is too large"))?);
    message.delay = described.delay_ms.map(|ms| Duration::from_millis(ms.0));
    message.ttl = described.ttl_ms.map(|ms| Duration::from_millis(ms.0));
    if let Some(WholeNumber(time_ms)) = described.deliver_at_ms {
        let time = SystemTime::UNIX_EPOCH.checked_add(Duration::from_millis(time_ms));
        message =
            message.deliver_at(time.ok_or_else(|| "deliver_at_ms is too far in the future".to_owned())?);
    }
    if let Some(group) = decode_field("group", described.group, described.group_base64)? {
        message = message.group(group);
    }
    let headers = described.headers.unwrap_or_default();
    for (name, value) in &headers {
        let Some(value) = value else { continue };
        let has_encoded_copy =
            || headers.get(&format!("{name}_base64")) == Some(&Some(STANDARD.encode(value)));
        message = match name.strip_suffix("_base64") {
            Some(_) if has_encoded_copy() => continue,
            Some(plain) => message.header(plain, decode(name, value)?),
            None => message.header(name, value.clone()),
        };
    }
    Ok(message)
}

fn decode_field(name: &str, text: Option<String>, base64: Option<String>) -> Result<Option<Vec<u8>>, String> {
    match (text, base64) {
        (Some(_), Some(_)) => Err(format!("it has both {name} and {name}_base64")),
        (Some(text), None) => Ok(Some(text.into_bytes())),
        (None, Some(base64)) => decode(&format!("{name}_base64"), &base64).map(Some),
        (None, None) => Ok(None),
    }
}

fn decode(name: &str, text: &str) -> Result<Vec<u8>, String> {
    STANDARD.decode(text).map_err(|error| format!("{name}: {error}"))
}

#[cfg(test)]
mod tests {
    use serde_json::{Map, Value, json};

    use super::*;
    use crate::terminal::messages::print;

    fn parse(text: &str) -> Result<Message, InvalidMessage> {
        read(text.as_bytes())
    }

    #[track_caller]
    fn reads_back(original: &Message) {
        let mut object = Map::new();
        object.insert("sequence".to_owned(), json!(7));
        print::message(&mut object, original);
        assert_eq!(parse(&Value::Object(object).to_string()).as_ref(), Ok(original));
    }

    #[test]
    fn what_is_printed_as_json_reads_back_as_the_same_message() {
        reads_back(&Message::new("nothing but a body"));
        reads_back(&Message::new(""));
        let full = Message::new(vec![0xff, 0])
            .group("customer-7")
            .header("tenant", "acme")
            .header("raw", vec![0xfe])
            .header("raw_base64", "text")
            .header("photo_base64", "YQ==")
            .content_type("text/plain")
            .deduplication_id("d")
            .correlation_id("c")
            .reply_to("r")
            .traceparent("t")
            .routing_key("k")
            .priority(31);
        reads_back(&full);
    }

    #[test]
    fn an_object_or_array_is_the_body_exactly_as_it_is_written() {
        for body in [r#"{"z": 1.10, "a": 123456789012345678901234567890}"#, "[1,\n \"\\u00e4\"]"] {
            let message = parse(&format!(r#"{{"body": {body} , "group": "g"}}"#));
            assert_eq!(message, Ok(Message::new(body).group("g")));
        }
    }

    #[test]
    fn a_message_may_say_when_it_is_to_be_offered() {
        let message = parse(r#"{"body":"a","delay_ms":0,"deliver_at_ms":1500.0,"ttl_ms":9}"#);
        let time = SystemTime::UNIX_EPOCH + Duration::from_millis(1_500);
        let expected = Message::new("a").delay(Duration::ZERO).deliver_at(time).ttl(Duration::from_millis(9));
        assert_eq!(message, Ok(expected));
    }

    #[test]
    fn null_is_a_field_that_is_absent_and_a_whole_number_may_be_written_as_a_float() {
        let message = parse(
            r#"{"body":"a","body_base64":null,"group":null,"headers":{"a":null,"b":"1"},"ttl_ms":null,"priority":3.0}"#,
        );
        assert_eq!(message, Ok(Message::new("a").header("b", "1").priority(3)));
        assert_eq!(parse(r#"{"body":"a","headers":null,"content_type":null}"#), Ok(Message::new("a")));
    }

    #[test]
    fn what_is_no_message_says_why_and_where() {
        let why = |text: &str| parse(text).unwrap_err().why;
        assert!(why("{}").contains("neither body"));
        assert!(why(r#"{"body":"a","boody":"b"}"#).contains("boody"));
        assert!(why(r#"{"body":"a","body_base64":"YQ=="}"#).contains("both"));
        assert!(why(r#"{"body_base64":"*"}"#).contains("body_base64"));
        assert!(why(r#"{"body":"a","priority":1.5}"#).contains("1.5"));
        assert!(why(r#"{"body":"a","priority":-1}"#).contains("-1"));
        assert!(why(r#"{"body":"a","headers":{"n":1}}"#).contains("integer `1`"));
        let error = parse("{\n  \"body\": \"a\"\n  \"group\": 1}").unwrap_err();
        assert_eq!((error.why.as_str(), error.position), ("expected `,` or `}`", Some((3, 3))));
    }
}
