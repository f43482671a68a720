//! Messages in HTTP requests and responses. They are stored like JMS text messages, so REST and JMS clients
//! can read each other's messages.

pub(crate) mod ids;
pub(crate) mod properties;
mod sent;
mod stored;

pub(crate) use sent::SentMessage;
pub(crate) use stored::StoredMessage;

pub(crate) const MESSAGE_ID: &str = "ibm-mq-md-messageid";
const CORRELATION_ID: &str = "ibm-mq-md-correlationid";
const EXPIRY: &str = "ibm-mq-md-expiry";
const PERSISTENCE: &str = "ibm-mq-md-persistence";
const PRIORITY: &str = "ibm-mq-md-priority";
const REPLY_TO: &str = "ibm-mq-md-replyto";
const USER_PROPERTIES: &str = "ibm-mq-usr";

/// The annotation with the class of a JMS message, and its value for a `TextMessage`.
const JMS_TYPE: &str = "x-opt-jms-msg-type";
const JMS_TEXT: i8 = 5;

/// The version of the API. The second adds topics; the third priorities, properties and `ID:` before ids.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Version {
    V1,
    V2,
    V3,
}

/// The media type of a content type, if that stands for text in UTF-8.
fn text_media_type(content_type: &str) -> Option<String> {
    let folded = content_type.to_ascii_lowercase();
    let mut parts = folded.split(';').map(str::trim);
    let media_type = parts.next()?;
    let is_text = media_type.starts_with("text/")
        || ["/json", "+json", "/xml", "+xml"].iter().any(|end| media_type.ends_with(end));
    let is_utf8 = parts.filter_map(|part| part.split_once('=')).all(|(name, value)| {
        name.trim() != "charset" || matches!(value.trim_matches([' ', '"']), "utf-8" | "utf8" | "us-ascii")
    });
    let is_token = media_type.bytes().all(|byte| byte.is_ascii_graphic());
    (is_text && is_utf8 && is_token).then(|| media_type.to_owned())
}

fn to_hex(bytes: &[u8]) -> String {
    let nibbles = bytes.iter().flat_map(|byte| [byte >> 4, byte & 0xF]);
    nibbles.filter_map(|nibble| char::from_digit(nibble.into(), 16)).collect()
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    let (pairs, []) = text.as_bytes().as_chunks() else { return None };
    let digit = |byte: u8| char::from(byte).to_digit(16);
    pairs.iter().map(|&[high, low]| Some((digit(high)? << 4 | digit(low)?) as u8)).collect()
}
