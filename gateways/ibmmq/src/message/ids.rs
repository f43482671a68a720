//! Message ids and correlation ids.
//!
//! An id of IBM MQ has 24 bytes. It is stored as JMS shows it: `ID:` and 48 hex digits. Ids of AMQP clients
//! may be longer, and have types. Those keep the spelling of the AMQP JMS mapping, so that a reply which
//! echoes one reaches its requester.

use bytes::Buf as _;
use phalanx_amqp10_wire::Value;
use phalanx_gateway::message_ids::MessageIds;
use phalanx_gateway_amqp10_kit::message::id_text;

use super::{Version, from_hex, to_hex};
use crate::limits::CORRELATION_ID_BYTES_MAX;

const PREFIX: &str = "ID:";
const ID_BYTES: usize = 24;
/// The first bytes of an id that a put has made, and of one that is a [`Position`].
const RANDOM_MARK: &[u8; 8] = b"AMQ PUT ";
const POSITION_MARK: &[u8; 8] = b"AMQ SEQ ";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum IdKind {
    Message,
    Correlation,
}

/// Where a message is. This is the id of one whose sender gave it none.
#[derive(Clone, Copy)]
pub(crate) struct Position {
    pub(crate) queue_uid: u64,
    pub(crate) sequence: u64,
}

impl Position {
    /// A restore gives a queue another uid. The position keeps the one that the message was sent to.
    pub(crate) fn new(ids: &MessageIds, queue_uid: u64, sequence: u64) -> Self {
        Self { queue_uid: ids.first_uid(queue_uid, sequence), sequence }
    }

    /// Whether it names a message of the queue that has this uid now, by that or by its first uid.
    pub(crate) fn is_in(self, ids: &MessageIds, queue_uid: u64) -> bool {
        [queue_uid, ids.first_uid(queue_uid, self.sequence)].contains(&self.queue_uid)
    }

    pub(crate) fn of(id: &Value) -> Option<Self> {
        let bytes = mq_bytes(id)?;
        let mut numbers = bytes.strip_prefix(POSITION_MARK)?;
        Some(Self { queue_uid: numbers.get_u64(), sequence: numbers.get_u64() })
    }

    pub(super) fn id(self) -> Value {
        prefixed(&[*POSITION_MARK, self.queue_uid.to_be_bytes(), self.sequence.to_be_bytes()].concat()).into()
    }
}

pub(crate) fn random() -> Value {
    prefixed(&[*RANDOM_MARK, rand::random(), rand::random()].concat()).into()
}

/// Whether [`random`] has made this id.
pub(crate) fn is_of_put(id: &str) -> bool {
    mq_bytes(&id.into()).is_some_and(|bytes| bytes.starts_with(RANDOM_MARK))
}

/// `None`: all bytes are zero, which is IBM's way to give no id.
pub(crate) fn parse(text: &str, kind: IdKind, version: Version) -> Result<Option<Value>, &'static str> {
    let is_correlation = kind == IdKind::Correlation;
    let suffix = text.strip_prefix(PREFIX);
    if suffix.is_none() && is_correlation && version == Version::V3 {
        let fits = (1..=CORRELATION_ID_BYTES_MAX).contains(&text.len());
        return if fits { Ok(Some(text.into())) } else { Err("must have 1 to 256 bytes") };
    }
    if let Some(bytes) = from_hex(suffix.unwrap_or(text)).filter(|bytes| bytes.len() == ID_BYTES) {
        // Before version 3, this is the only way to repeat the text that a requester has chosen.
        let chosen = unpadded(&bytes).filter(|_| is_correlation && version != Version::V3);
        let id = chosen.map_or_else(|| prefixed(&bytes), str::to_owned);
        return Ok((bytes != [0; ID_BYTES]).then(|| id.into()));
    }
    suffix.and_then(parse_foreign).map(Some).ok_or("must have 48 hex digits, or be an id that was returned")
}

/// The id of an AMQP client, without its `ID:`.
fn parse_foreign(suffix: &str) -> Option<Value> {
    Some(match suffix.split_once(':') {
        Some(("AMQP_NO_PREFIX" | "AMQP_STRING", text)) => text.into(),
        Some(("AMQP_ULONG", digits)) => Value::Ulong(digits.parse().ok()?),
        Some(("AMQP_UUID", digits)) => Value::Uuid(from_hex(&digits.replace('-', ""))?.try_into().ok()?),
        Some(("AMQP_BINARY", digits)) => Value::Binary(from_hex(digits)?.into()),
        // JMS providers put separators into their ids. Anything else is a mistyped id of IBM's.
        _ if suffix.contains([':', '-']) => format!("{PREFIX}{suffix}").into(),
        _ => return None,
    })
}

/// A spelling that is valid in a header, and by which [`parse`] finds the message again.
pub(crate) fn show(id: &Value, kind: IdKind, version: Version) -> String {
    if let Some(bytes) = mq_bytes(id) {
        return if version == Version::V3 { prefixed(&bytes) } else { to_hex(&bytes) };
    }
    let text = id_text(id);
    let reads_back = |shown: &str| parse(shown, kind, version).is_ok_and(|read| read.as_ref() == Some(id));
    match id {
        Value::Ulong(_) => format!("ID:AMQP_ULONG:{text}"),
        Value::Uuid(_) => format!("ID:AMQP_UUID:{text}"),
        Value::Binary(bytes) => format!("ID:AMQP_BINARY:{}", to_hex(bytes)),
        _ if !is_printable(&text) => format!("ID:AMQP_BINARY:{}", to_hex(text.as_bytes())),
        _ if reads_back(&text) => text,
        _ if text.starts_with(PREFIX) => format!("ID:AMQP_STRING:{text}"),
        _ => {
            let hex = padded(&text).map(|bytes| to_hex(&bytes)).filter(|hex| reads_back(hex));
            hex.unwrap_or_else(|| format!("ID:AMQP_NO_PREFIX:{text}"))
        }
    }
}

/// The strings under which a message with this id may be stored. To IBM MQ they are the same 24 bytes.
pub(crate) fn stored_forms(id: &Value) -> Vec<String> {
    let mut forms = vec![id_text(id)];
    if let Some(bytes) = mq_bytes(id).or_else(|| padded(id.as_str()?)) {
        forms.extend([prefixed(&bytes), prefixed(&bytes).to_ascii_uppercase()]);
        forms.extend(unpadded(&bytes).map(str::to_owned));
        forms.push(id_text(&Value::Binary(bytes.into())));
    }
    forms.sort();
    forms.dedup();
    forms
}

fn mq_bytes(id: &Value) -> Option<Vec<u8>> {
    let bytes = match id {
        Value::Binary(bytes) => bytes.to_vec(),
        _ => from_hex(id.as_str()?.strip_prefix(PREFIX)?)?,
    };
    (bytes.len() == ID_BYTES && bytes != [0; ID_BYTES]).then_some(bytes)
}

fn prefixed(bytes: &[u8]) -> String {
    format!("{PREFIX}{}", to_hex(bytes))
}

fn padded(text: &str) -> Option<Vec<u8>> {
    Some([text.as_bytes(), [0; ID_BYTES].get(text.len()..)?].concat())
}

fn unpadded(bytes: &[u8]) -> Option<&str> {
    let text = str::from_utf8(bytes).ok()?.strip_suffix('\0')?.trim_end_matches('\0');
    (is_printable(text) && !text.starts_with(PREFIX)).then_some(text)
}

fn is_printable(text: &str) -> bool {
    !text.is_empty() && text.trim() == text && !text.contains(char::is_control)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_that_repeats_an_id_has_its_value_and_type_in_each_version() {
        let texts = ["order-7", "ID:6f1c-4b:1:1-1", "ID:12", "ID:AMQP_ULONG:5", &"ab".repeat(24), "größe"];
        let typed = [random(), Value::Ulong(5), Value::Uuid([7; 16]), Value::Binary(vec![255, 0].into())];
        for id in texts.map(Value::from).into_iter().chain(typed) {
            for version in [Version::V2, Version::V3] {
                for kind in [IdKind::Message, IdKind::Correlation] {
                    let shown = show(&id, kind, version);
                    assert_eq!(parse(&shown, kind, version), Ok(Some(id.clone())), "{shown}");
                    assert_eq!(parse(&shown, IdKind::Correlation, version), Ok(Some(id.clone())), "{shown}");
                }
            }
        }
    }

    #[test]
    fn an_id_that_is_shown_in_another_form_still_finds_its_message() {
        let binary = |byte| Value::Binary(vec![byte; ID_BYTES].into());
        for id in ["a\nb".into(), " a".into(), binary(255), binary(b'a'), binary(0)] {
            let shown = show(&id, IdKind::Message, Version::V3);
            let read = parse(&shown, IdKind::Message, Version::V3).unwrap().unwrap();
            assert!(is_printable(&shown) && stored_forms(&read).contains(&id_text(&id)), "{shown}");
        }
    }
}
