//! Matches one message against an id or a search text.

use memchr::memmem;
use phalanx_gateway::PART_MARK;
use phalanx_gateway::inspect::{InspectedMessage, Relation};

use crate::messages::MessageView;
use crate::messages::body::{DECOMPRESSED_BYTES_MAX, decompress};
use crate::messages::view::Location;

/// Context on each side of the match in an excerpt, in bytes.
const CONTEXT_BYTES: usize = 32;
/// What JMS and IBM MQ write before an id, the longest first.
const ID_PREFIXES: [&str; 6] =
    ["ID:AMQP_NO_PREFIX:", "ID:AMQP_BINARY:", "ID:AMQP_STRING:", "ID:AMQP_ULONG:", "ID:AMQP_UUID:", "ID:"];

pub(super) enum TextMatch {
    Found {
        field: String,
        excerpt: String,
    },
    Absent,
    /// No match, but only part of the message could be compared, for this reason.
    Unsure(&'static str),
}

pub(super) fn find(text: &str, location: &Location, stored: &InspectedMessage<'_>) -> TextMatch {
    let message = stored.message;
    // The cursor of such a partition reads only that record.
    if location.is_topic && record_offset(text, &location.name).is_some() {
        return TextMatch::Found { field: "offset".to_owned(), excerpt: excerpt(&message.body, 0, 0) };
    }
    let find_in = |field: &str, value: &[u8]| {
        let at = memmem::find(value, text.as_bytes())?;
        Some(TextMatch::Found { field: field.to_owned(), excerpt: excerpt(value, at, text.len()) })
    };
    let mut properties = location.properties(stored, Relation::Own);
    let is_recognized = !properties.is_empty();
    properties.extend(location.properties(stored, Relation::Possible));
    let view = MessageView { properties, dead_letter: None, is_recognized };
    // Ids and times that gateways derive would match any short number by chance. So properties are searched
    // for substrings only if the text also occurs in a header, where everything that senders wrote is stored.
    let is_stored = message.headers.values().any(|value| memmem::find(value, text.as_bytes()).is_some());
    for property in &view.properties {
        if is_same_id(&property.value, text) && property.name.to_ascii_lowercase().ends_with("id") {
            let excerpt = String::from_utf8_lossy(&property.value).into_owned();
            return TextMatch::Found { field: property.name.clone(), excerpt };
        }
        if is_stored && let Some(found) = find_in(&property.name, &property.value[..]) {
            return found;
        }
    }
    let mut fields: Vec<(&str, &[u8])> = vec![
        ("body", &message.body[..]),
        ("key", &message.group[..]),
        ("deduplication id", message.deduplication_id.as_bytes()),
        ("correlation id", message.correlation_id.as_bytes()),
        ("routing key", message.routing_key.as_bytes()),
        ("reply to", message.reply_to.as_bytes()),
        ("traceparent", message.traceparent.as_bytes()),
    ];
    fields.extend(view.headers(message).map(|(name, value)| (name.as_str(), &value[..])));
    if let Some(found) = fields.into_iter().find_map(|(field, value)| find_in(field, value)) {
        return found;
    }
    if let Some(content) = decompress(&message.body, &view, DECOMPRESSED_BYTES_MAX) {
        if let Some(found) = find_in("body", &content.bytes[..]) {
            return found;
        }
        if !content.is_whole {
            return TextMatch::Unsure("only the beginning of a compressed body was searched");
        }
    }
    if location.ids.is_err() {
        return TextMatch::Unsure("the ids that gateways give to messages could not be read");
    }
    TextMatch::Absent
}

/// The offset, if `text` names a record of this stored partition as `TOPIC-PARTITION@OFFSET`.
pub(super) fn record_offset(text: &str, stored_topic: &str) -> Option<u64> {
    let (partition, offset) = text.rsplit_once('@')?;
    if partition.rsplit_once('-')? != stored_topic.rsplit_once(PART_MARK)? {
        return None;
    }
    offset.parse().ok()
}

/// Compares ids leniently, because clients differ in the prefix and in the case of hexadecimal digits.
fn is_same_id(id: &[u8], text: &str) -> bool {
    without_prefix(id).eq_ignore_ascii_case(without_prefix(text.as_bytes()))
}

fn without_prefix(id: &[u8]) -> &[u8] {
    ID_PREFIXES.iter().find_map(|prefix| id.strip_prefix(prefix.as_bytes())).unwrap_or(id)
}

fn excerpt(value: &[u8], at: usize, length: usize) -> String {
    let start = at.saturating_sub(CONTEXT_BYTES);
    let end = value.len().min(start + length + 2 * CONTEXT_BYTES);
    let before = if start > 0 { "…" } else { "" };
    let after = if end < value.len() { "…" } else { "" };
    let text = String::from_utf8_lossy(&value[start..end]);
    // The cuts may have split multi-byte characters.
    format!("{before}{}{after}", text.trim_matches(char::REPLACEMENT_CHARACTER))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_known_in_the_spelling_of_each_client() {
        assert!(is_same_id(b"ID:414d51", "414D51"));
        assert!(is_same_id(b"0a-1b", "ID:AMQP_UUID:0a-1b"));
        assert!(!is_same_id(b"414d51", "414"));
        assert_eq!(record_offset("web-clicks-2@40", "web-clicks~2"), Some(40));
        assert_eq!(record_offset("web-clicks-2@40", "web-clicks~1"), None);
    }

    #[test]
    fn an_excerpt_has_the_text_and_only_whole_characters() {
        let body = format!("{0}4711{0}", "€".repeat(20));
        assert_eq!(excerpt(body.as_bytes(), 60, 4), format!("…{0}4711{0}…", "€".repeat(10)));
    }
}
