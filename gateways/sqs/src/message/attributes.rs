//! Message attributes, and the headers that they are stored in.
//!
//! An attribute is a header with the same name and value. So filters and other clients see it. The types of
//! attributes other than `String` are listed in one further header.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use phalanx_client::Message;
use phalanx_client::headers::{ESCAPE_PREFIX, stored_name, user_headers};
use phalanx_client::limits::HEADER_NAME_BYTES_MAX;
use phalanx_gateway::relay::is_relay_note;
use serde_json::{Value, json};

use super::{body, headers};
use crate::wire::Input;
use crate::wire::errors::{ApiError, INVALID_PARAMETER_VALUE};

/// Attributes of one message.
pub const ATTRIBUTES_MAX: usize = 10;
/// Name of an attribute, bytes. Longer ones do not fit a header of Phalanx.
pub const NAME_BYTES_MAX: usize = 240;
const _: () = assert!(ESCAPE_PREFIX.len() + NAME_BYTES_MAX <= HEADER_NAME_BYTES_MAX);
/// Type of an attribute with its label, characters.
const TYPE_CHARS_MAX: usize = 256;
/// The type that needs no mention.
const STRING: &str = "String";
const NUMBER_ARRAY: &str = "Number.Array";
/// The attribute that holds, as a JSON object, those that SQS would not accept.
const MORE_ATTRIBUTES: &str = "phalanx-more-attributes";

/// Attributes of a message, by name.
pub type Attributes = BTreeMap<String, AttributeValue>;

/// The value of a message attribute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AttributeValue {
    /// `String`, `Number` or `Binary`, and perhaps a label, such as `Number.int`.
    pub data_type: String,
    /// The bytes of the text, or the binary value.
    pub value: Bytes,
}

impl AttributeValue {
    pub(crate) fn of_text(text: &str) -> Self {
        Self { data_type: STRING.to_owned(), value: text.to_owned().into() }
    }

    /// Whether the value is binary.
    #[must_use]
    pub fn is_binary(&self) -> bool {
        base_type(&self.data_type) == "Binary"
    }

    /// Whether the value should be a JSON array, whose elements SNS filters by.
    pub(crate) fn is_array(&self) -> bool {
        matches!(self.data_type.as_str(), "String.Array" | NUMBER_ARRAY)
    }

    /// Removes the zeroes that do not change a `Number`, as SQS does. One with an exponent stays as it is.
    pub(crate) fn trim_zeroes(&mut self) {
        if base_type(&self.data_type) != "Number" {
            return;
        }
        let Ok(text) = std::str::from_utf8(&self.value) else { return };
        let (sign, digits) = text.split_at(usize::from(text.starts_with(['-', '+'])));
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        if whole.bytes().chain(fraction.bytes()).all(|digit| digit.is_ascii_digit()) {
            let trimmed =
                format!("{sign}{:0>1}.{}", whole.trim_start_matches('0'), fraction.trim_end_matches('0'));
            self.value = trimmed.trim_end_matches('.').to_owned().into();
        }
    }

    /// Reads an attribute of a request.
    fn read(name: &str, mut input: Input) -> Result<Self, ApiError> {
        let refused =
            |why: String| INVALID_PARAMETER_VALUE.with(format!("Message (user) attribute '{name}' {why}"));
        let data_type = input.text("DataType")?.unwrap_or_default();
        let base = base_type(&data_type);
        if !matches!(base, STRING | "Number" | "Binary") || data_type.chars().count() > TYPE_CHARS_MAX {
            return Err(refused(format!(
                "has an invalid message attribute type, the set of supported type prefixes is Binary, \
                 Number, and String, not {data_type:?}."
            )));
        }
        let value = if base == "Binary" {
            let text = input.text("BinaryValue")?.unwrap_or_default();
            let bytes = STANDARD.decode(text.as_bytes());
            Bytes::from(bytes.map_err(|_| refused("has a binary value that is no Base64.".to_owned()))?)
        } else {
            let text = input.text("StringValue")?.unwrap_or_default();
            body::check(&text).map_err(|_| refused("contains invalid characters.".to_owned()))?;
            if base == "Number" && !text.is_empty() && !fits_type(text.as_bytes(), &data_type) {
                return Err(refused(format!("has the type Number, but {text:?} is none.")));
            }
            Bytes::from(text)
        };
        if value.is_empty() {
            return Err(refused(format!("must contain a non-empty value of type '{base}'.")));
        }
        Ok(Self { data_type, value })
    }

    /// The attribute as a response has it.
    #[must_use]
    pub fn to_json(&self) -> Value {
        if self.is_binary() {
            json!({ "DataType": self.data_type, "BinaryValue": STANDARD.encode(&self.value) })
        } else {
            json!({ "DataType": self.data_type, "StringValue": String::from_utf8_lossy(&self.value) })
        }
    }
}

fn base_type(data_type: &str) -> &str {
    data_type.split('.').next().unwrap_or_default()
}

fn is_number(text: &str) -> bool {
    text.parse().is_ok_and(f64::is_finite)
}

/// Whether a sender could give this value this type.
fn fits_type(value: &[u8], data_type: &str) -> bool {
    let fits_base = match base_type(data_type) {
        STRING => body::as_text(value).is_some(),
        _ if data_type == NUMBER_ARRAY && serde_json::from_slice::<Vec<f64>>(value).is_ok() => true,
        "Number" => body::as_text(value).is_some_and(is_number),
        other => other == "Binary",
    };
    fits_base && data_type.chars().count() <= TYPE_CHARS_MAX
}

/// Reads and checks the attributes of a request.
///
/// # Errors
/// The text names the attribute that is wrong.
pub fn read(input: BTreeMap<String, Input>) -> Result<Attributes, ApiError> {
    read_within(input, ATTRIBUTES_MAX, |_| false)
}

/// Reads and checks attributes for a service that has a different limit, and defines names of its own.
pub(crate) fn read_within(
    input: BTreeMap<String, Input>,
    count_max: usize,
    is_defined: impl Fn(&str) -> bool,
) -> Result<Attributes, ApiError> {
    if input.len() > count_max {
        let text = format!(
            "Number of message attributes [{}] exceeds the allowed maximum [{count_max}].",
            input.len()
        );
        return Err(INVALID_PARAMETER_VALUE.with(text));
    }
    input.keys().filter(|name| !is_defined(name)).try_for_each(|name| check_name(name))?;
    read_values(input)
}

/// Reads attributes whose names are known to be valid.
///
/// # Errors
/// The text names the attribute that is wrong.
pub fn read_values(input: BTreeMap<String, Input>) -> Result<Attributes, ApiError> {
    let read = input.into_iter().map(|(name, value)| {
        let value = AttributeValue::read(&name, value)?;
        Ok((name, value))
    });
    read.collect()
}

pub(crate) fn is_valid_name(name: &str) -> bool {
    let lower = name.to_ascii_lowercase();
    !name.is_empty()
        && name.len() <= NAME_BYTES_MAX
        && name.chars().all(|c| c.is_alphanumeric() || matches!(c, '_' | '-' | '.'))
        && !name.starts_with('.')
        && !name.ends_with('.')
        && !name.contains("..")
        && !lower.starts_with("aws.")
        && !lower.starts_with("amazon.")
}

fn check_name(name: &str) -> Result<(), ApiError> {
    if is_valid_name(name) {
        return Ok(());
    }
    Err(INVALID_PARAMETER_VALUE.with(format!(
        "Message (user) attribute name {name:?} is invalid: it can contain letters, digits, underscore, \
         hyphen and single periods, cannot begin with AWS. or Amazon., and has at most \
         {NAME_BYTES_MAX} bytes."
    )))
}

/// Adds the attributes to the headers of a message.
pub fn write_headers(attributes: &Attributes, to: &mut BTreeMap<String, Bytes>) {
    let typed = attributes.iter().filter(|(_, attribute)| attribute.data_type != STRING);
    let types: serde_json::Map<String, Value> =
        typed.map(|(name, attribute)| (name.clone(), attribute.data_type.clone().into())).collect();
    if !types.is_empty() {
        to.insert(headers::TYPES.to_owned(), Value::Object(types).to_string().into());
    }
    to.extend(
        attributes.iter().map(|(name, attribute)| (stored_name(name).into_owned(), attribute.value.clone())),
    );
}

/// The attributes that the headers of a message stand for. A header of another client is a string if it can
/// be one.
#[must_use]
pub fn from_headers(message: &Message) -> Attributes {
    let types = message.headers.get(headers::TYPES).and_then(|types| serde_json::from_slice(types).ok());
    let types: BTreeMap<String, String> = types.unwrap_or_default();
    let attributes = user_headers(message).map(|(name, value)| {
        // A program or a reject may have changed the value since its type was noted.
        let data_type = match types.get(name).filter(|data_type| fits_type(value, data_type)) {
            Some(data_type) => data_type,
            None if body::as_text(value).is_some() => STRING,
            None => "Binary",
        };
        (name.to_owned(), AttributeValue { data_type: data_type.to_owned(), value: value.clone() })
    });
    attributes.collect()
}

/// Adds what other protocols know as properties of a message. It pushes out none of the sender's attributes.
pub(crate) fn add_properties(message: &Message, attributes: &mut Attributes) {
    for (name, text) in phalanx_gateway::named_properties(message) {
        if !text.is_empty() && attributes.len() < ATTRIBUTES_MAX && body::check(text).is_ok() {
            attributes.entry(name.to_owned()).or_insert_with(|| AttributeValue::of_text(text));
        }
    }
}

/// The attributes that a receive asks for: by name, by prefix (`app.*` also gives `apple`), or all.
#[must_use]
pub fn select(attributes: Attributes, asked: &[String]) -> Attributes {
    let is_asked = |name: &str| {
        asked.iter().any(|pattern| match pattern.strip_suffix(".*") {
            Some(prefix) => name.starts_with(prefix),
            None => pattern == "All" || pattern == "*" || pattern == name,
        })
    };
    attributes.into_iter().filter(|(name, _)| is_asked(name)).collect()
}

/// Converts attributes to a form that SQS accepts, so that a receiver can resend them. Other protocols allow
/// more headers, other names and empty values: these move into the attribute `phalanx-more-attributes`.
#[must_use]
pub fn make_valid(attributes: Attributes) -> Attributes {
    let is_valid =
        |name: &str, attribute: &AttributeValue| is_valid_name(name) && !attribute.value.is_empty();
    if attributes.len() <= ATTRIBUTES_MAX && attributes.iter().all(|(name, value)| is_valid(name, value)) {
        return attributes;
    }
    let (notes, of_sender): (Attributes, Attributes) =
        attributes.into_iter().partition(|(name, _)| is_relay_note(name));
    // Even the attribute for the notes would push out one of these.
    if of_sender.len() == ATTRIBUTES_MAX && of_sender.iter().all(|(name, value)| is_valid(name, value)) {
        return of_sender;
    }
    let mut valid = Attributes::new();
    let mut more = serde_json::Map::new();
    for (name, attribute) in of_sender.into_iter().chain(notes) {
        if valid.len() < ATTRIBUTES_MAX - 1 && is_valid(&name, &attribute) && name != MORE_ATTRIBUTES {
            valid.insert(name, attribute);
        } else {
            more.insert(name, attribute.to_json());
        }
    }
    let text = body::escape_noncharacters(&Value::Object(more).to_string());
    valid.insert(MORE_ATTRIBUTES.to_owned(), AttributeValue::of_text(&text));
    valid
}

/// What attributes count for the size of a message, bytes.
#[must_use]
pub fn size(attributes: &Attributes) -> usize {
    attributes.iter().map(|(name, value)| name.len() + value.data_type.len() + value.value.len()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given(attributes: &Value) -> Result<Attributes, ApiError> {
        read(Input::new(json!({ "A": attributes })).unwrap().structure_map("A").unwrap())
    }

    #[test]
    fn attributes_come_back_from_headers_as_they_were_sent() {
        let sent = json!({
            "text": { "DataType": "String", "StringValue": "v" },
            "label": { "DataType": "Number.java.lang.Long", "StringValue": "7" },
            "bytes": { "DataType": "Binary", "BinaryValue": "AAEC" },
            "sqs-types": { "DataType": "String.x", "StringValue": "reserved" },
        });
        let attributes = given(&sent).unwrap();
        let mut headers = BTreeMap::new();
        write_headers(&attributes, &mut headers);
        assert_eq!(headers["text"], "v");
        let received = from_headers(&Message { headers, ..Message::default() });
        assert_eq!(received, attributes);
        let json: serde_json::Map<String, Value> =
            received.iter().map(|(name, value)| (name.clone(), value.to_json())).collect();
        assert_eq!(Value::Object(json), sent);
    }

    #[test]
    fn headers_of_other_clients_are_attributes_but_those_of_nodes_are_not() {
        let headers = BTreeMap::from([
            ("color".to_owned(), Bytes::from("red")),
            ("raw".to_owned(), Bytes::from_static(&[0xFF])),
            ("phalanx-dead-letter-queue".to_owned(), Bytes::from("q")),
        ]);
        let types: Vec<(String, String)> = from_headers(&Message { headers, ..Message::default() })
            .into_iter()
            .map(|(name, value)| (name, value.data_type))
            .collect();
        assert_eq!(types, [("color".into(), "String".into()), ("raw".into(), "Binary".into())]);
    }

    #[test]
    fn what_the_service_refuses_is_refused() {
        let text = |value: &str| json!({ "DataType": "String", "StringValue": value });
        for name in ["aWs.x", "AMAZON.x", ".x", "x.", "a..b", "a!b", "", &"L".repeat(257), &"ä".repeat(200)]
        {
            assert!(given(&json!({ name: text("v") })).is_err(), "{name}");
        }
        for value in [
            text(""),
            text("\u{8}"),
            json!({ "DataType": "Invalid", "StringValue": "v" }),
            json!({ "DataType": format!("Number.{}", "L".repeat(256)), "StringValue": "1" }),
            json!({ "DataType": "Number", "StringValue": "one" }),
            json!({ "DataType": "Number", "StringValue": "NaN" }),
            json!({ "DataType": "Binary", "BinaryValue": "?" }),
            json!({ "StringValue": "v" }),
        ] {
            assert!(given(&json!({ "a": value })).is_err(), "{value}");
        }
        let many: serde_json::Map<String, Value> = (0..11).map(|n| (format!("a{n}"), text("v"))).collect();
        assert!(given(&Value::Object(many)).unwrap_err().message.contains("[11] exceeds"));
        assert!(given(&json!({ "attr.1øßä": text("v") })).is_ok());
    }

    #[test]
    fn a_receive_gets_the_attributes_that_it_asks_for() {
        let value = AttributeValue { data_type: STRING.into(), value: "v".into() };
        let all: Attributes =
            ["app", "app.a", "app.b", "application"].map(|n| (n.to_owned(), value.clone())).into();
        let names = |asked: &[&str]| {
            let asked: Vec<String> = asked.iter().map(|name| (*name).to_owned()).collect();
            select(all.clone(), &asked).into_keys().collect::<Vec<_>>()
        };
        assert!(names(&[]).is_empty());
        assert_eq!(names(&["All"]).len(), 4);
        assert_eq!(names(&[".*"]).len(), 4);
        assert_eq!(names(&["app.*"]).len(), 4);
        assert_eq!(names(&["appl.*"]), ["application"]);
        assert_eq!(names(&["app", "none"]), ["app"]);
    }
}
