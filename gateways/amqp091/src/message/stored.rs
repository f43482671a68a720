//! The fast path that delivers a typical message directly from its stored form.
//!
//! Invariant: it produces the same bytes as encoding the result of
//! [`AmqpMessage::from_message`](super::AmqpMessage::from_message). Any message that the broker must extend
//! or convert is left to that function.

use phalanx_client::MessageView;
use phalanx_client::headers::stored_name;

use super::frame_limit::FRAMED_PROPERTIES_BYTES_MAX;
use super::{PERSISTENT, headers};
use crate::codec::SHORT_STRING_BYTES_MAX;
use crate::codec::delivery::{BorrowedProperties, Content};
use crate::codec::properties_view::PropertiesView;

/// A message with more headers of its publisher is decoded. One of Celery has about 20.
const USER_HEADERS_MAX: usize = 32;

/// `None` unless the message is as a client of AMQP 0-9-1 has published it.
pub(crate) fn unchanged_content<'a>(view: &MessageView<'a>) -> Option<Content<'a>> {
    let mut exchange = None;
    let mut published = None;
    let mut has_id = false;
    let mut of_user = [None; USER_HEADERS_MAX];
    let mut user_count = 0;
    for (name, value) in view.headers() {
        match str::from_utf8(name).ok()? {
            headers::PROPERTIES if value.len() > FRAMED_PROPERTIES_BYTES_MAX => return None,
            headers::PROPERTIES => published = Some(value),
            headers::EXCHANGE => exchange = Some(short(str::from_utf8(value).ok()?)?),
            headers::MESSAGE_ID => has_id = true,
            name if stored_name(name).len() != name.len() => return None,
            name => {
                *of_user.get_mut(user_count)? = Some((name, value));
                user_count += 1;
            }
        }
    }
    let fields = &view.fields;
    let properties = match published {
        Some(published) if has_all(published, &mut of_user[..user_count]) => {
            BorrowedProperties::Encoded(published)
        }
        None if user_count == 0 && !has_id && fields.traceparent.is_empty() && fields.priority == 0 => {
            BorrowedProperties::Fields {
                content_type: short(fields.content_type)?,
                delivery_mode: PERSISTENT,
                correlation_id: short(fields.correlation_id)?,
                reply_to: short(fields.reply_to)?,
            }
        }
        _ => return None,
    };
    let routing_key = short(fields.routing_key).filter(|key| !key.is_empty() || exchange.is_some())?;
    Some(Content { exchange: exchange.unwrap_or_default(), routing_key, properties, body: fields.body })
}

/// Whether the properties are well-formed, and have each of these headers. The API stores any bytes, and a
/// program that copies a message may have changed a header.
fn has_all(properties: &[u8], missing: &mut [Option<(&str, &[u8])>]) -> bool {
    let read = PropertiesView::read(properties, |name, text| {
        let header = text.as_deref().map(|text| (name, text));
        if let Some(position) = missing.iter().position(|stored| *stored == header) {
            missing[position] = None;
        }
        Some(())
    });
    read.is_some() && missing.iter().all(Option::is_none)
}

fn short(text: &str) -> Option<&str> {
    (text.len() <= SHORT_STRING_BYTES_MAX).then_some(text)
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use phalanx_client::{EncodedMessage, Message};

    use super::*;
    use crate::codec::delivery::Envelope;
    use crate::codec::{FieldTable, FieldValue, Properties};
    use crate::message::{AmqpMessage, foreign_id};

    /// Returns whether the message needs no decoding.
    fn check(message: Message) -> bool {
        let envelope =
            Envelope { channel: 3, frame_max: 4096, consumer_tag: "c", delivery_tag: 7, redelivered: true };
        let encoded = EncodedMessage::from(&message);
        let Some(content) = unchanged_content(&encoded.view()) else { return false };
        assert_eq!(foreign_id(&message, || Some("given".into())), None);
        let [mut direct, mut decoded] = [(); 2].map(|()| BytesMut::new());
        envelope.write(&mut direct, &content);
        let AmqpMessage { exchange, routing_key, properties, body, .. } =
            AmqpMessage::from_message(message, "q");
        envelope.write_decoded(&mut decoded, exchange, routing_key, &properties, &body);
        assert_eq!(direct, decoded);
        true
    }

    #[test]
    fn a_priority_of_amqp_1_0_is_shown_as_it_was_sent_although_it_does_not_count() {
        let mut message = Message::new("m").priority(9);
        phalanx_gateway_amqp10_kit::message::jms::ignore_priority(&mut message);
        assert!(!check(message.clone()));
        assert_eq!(AmqpMessage::from_message(message, "q").properties.priority, Some(9));
    }

    #[test]
    fn a_published_message_is_not_decoded_and_no_change_of_it_is_missed() {
        let table = FieldTable(vec![
            ("n".into(), 5.into()),
            ("void".into(), FieldValue::Void),
            ("a".into(), "b".into()),
        ]);
        for choice in 0..256 {
            let has = |bit: u8| choice & 1 << bit != 0;
            let text = |bit| has(bit).then(|| format!("text {bit}"));
            let properties = Properties {
                content_type: text(0).map(Into::into),
                correlation_id: text(1).map(Into::into),
                reply_to: text(2).map(Into::into),
                message_id: text(3).map(Into::into),
                headers: has(4).then(|| table.clone()),
                delivery_mode: has(5).then_some(PERSISTENT),
                ..Properties::default()
            };
            let published = AmqpMessage {
                exchange: text(6).unwrap_or_default(),
                routing_key: text(7).unwrap_or_default(),
                blind_keys: Vec::new(),
                properties,
                body: vec![1; 40 * choice].into(),
            };
            let stored = published.into_message().unwrap();
            assert!(check(stored.clone()));
            for name in [
                "n",
                "void",
                "new",
                headers::PROPERTIES,
                headers::EXCHANGE,
                headers::MESSAGE_ID,
                "sns-message-id",
            ] {
                check(stored.clone().header(name, &b"\xff"[..]));
                let mut without = stored.clone();
                without.headers.remove(name);
                check(without);
            }
            check(Message { priority: 3, ..stored.clone() });
            check(Message { traceparent: "t".into(), ..stored.clone() });
            check(Message { reply_to: "r".repeat(256), ..stored });
        }
    }
}
