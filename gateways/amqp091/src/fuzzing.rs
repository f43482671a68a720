//! The check that `phalanx-decoders` and `fuzz/` run with arbitrary bytes.

use bytes::BytesMut;

use crate::codec::method::BasicPublish;
use crate::codec::run::RunItem;
use crate::codec::{DecodeError, Frame, Method, Payload, Properties};
use crate::limits::FRAME_BYTES_MAX;
use crate::message::AmqpMessage;
use crate::message::encode::PlainPublish;

/// Decodes what a client sends after the protocol header, and returns whether all of it was accepted.
///
/// # Panics
/// When a frame changes by being written and read, properties change by being stored, or the two ways to
/// read a publish differ.
#[must_use]
pub fn frames(data: &[u8]) -> bool {
    let mut input = BytesMut::from(data);
    check_frames(&mut input).is_ok() && input.is_empty()
}

/// Compares bytes, not values, because NaN differs from itself.
fn check_frames(input: &mut BytesMut) -> Result<(), DecodeError> {
    let encode = |frame: &Frame| {
        let mut buffer = BytesMut::new();
        frame.encode(&mut buffer);
        buffer
    };
    loop {
        check_in_place(input);
        let Some(frame) = Frame::decode(input, FRAME_BYTES_MAX as usize)? else { return Ok(()) };
        let again = Frame::decode(&mut encode(&frame), FRAME_BYTES_MAX as usize);
        assert_eq!(again.map(|again| again.as_ref().map(encode)), Ok(Some(encode(&frame))));
        if let Payload::Header { properties, .. } = frame.payload {
            let properties = Properties::decode(properties)?;
            let published = properties.to_bytes();
            if let Ok(stored) = (AmqpMessage { properties, ..AmqpMessage::default() }).into_message() {
                assert_eq!(AmqpMessage::from_message(stored, "queue").properties.to_bytes(), published);
            }
        }
    }
}

/// Compares what is read in place with what is decoded. Returns whether a message was encoded in both ways.
fn check_in_place(input: &[u8]) -> bool {
    let Some((channel, item, rest)) = RunItem::read(input, FRAME_BYTES_MAX as usize) else { return false };
    let mut frames = BytesMut::from(&input[..input.len() - rest.len()]);
    let mut next = || {
        let frame = Frame::decode(&mut frames, FRAME_BYTES_MAX as usize).expect("it was read in place")?;
        assert_eq!(frame.channel, channel);
        Some(frame.payload)
    };
    let (view, method) = match (item, next()) {
        (RunItem::Publish(view), Some(Payload::Method(Method::BasicPublish(method)))) => (view, method),
        (RunItem::Ack(ack), Some(Payload::Method(Method::BasicAck(decoded)))) if ack == decoded => {
            return false;
        }
        (_, other) => panic!("it is decoded as {other:?}"),
    };
    let BasicPublish { exchange, routing_key, mandatory, immediate, .. } = method;
    assert_eq!((view.mandatory, view.immediate), (mandatory, immediate));
    let Some(Payload::Header { body_bytes, properties }) = next() else { panic!("it has no header") };
    let body = if let Some(Payload::Body(body)) = next() { body } else { Default::default() };
    assert_eq!(body.len() as u64, body_bytes);
    let Some(plain) = PlainPublish::read(&view) else { return false };
    let properties = Properties::decode(properties).expect("they have a view");
    assert_eq!(plain.properties.user_id, properties.user_id.as_deref());
    assert_eq!(plain.properties.priority, properties.priority);
    let message = AmqpMessage { exchange, routing_key, blind_keys: Vec::new(), properties, body };
    let message = message.into_message().expect("it is plain");
    assert_eq!(plain.encode(message.priority), (&message).into(), "{message:?}");
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::{self, FieldTable, FieldValue};

    fn usual_properties() -> Properties {
        let mut headers = FieldTable::default();
        headers.set("traceparent", "00-1");
        headers.set("a", true);
        headers.set("b", -7);
        headers.set("c", FieldValue::I32(-7));
        headers.set("d", FieldValue::I16(-7));
        headers.set("e", FieldValue::Array(vec![FieldValue::Void, headers.clone().into()]));
        Properties {
            content_type: Some("text/plain".into()),
            headers: Some(headers),
            delivery_mode: Some(2),
            priority: Some(3),
            expiration: Some("0".into()),
            message_id: Some("id".into()),
            timestamp: Some(5),
            kind: Some("t".into()),
            user_id: Some("u".into()),
            ..Properties::default()
        }
    }

    #[test]
    fn a_publish_is_stored_alike_in_both_ways_whichever_byte_is_changed() {
        let implied =
            Properties { delivery_mode: Some(2), reply_to: Some("r".into()), ..Properties::default() };
        for (exchange, key, properties) in
            [("x", "k", usual_properties()), ("", "q", implied), ("", "", Properties::default())]
        {
            let method = BasicPublish {
                exchange: exchange.into(),
                routing_key: key.into(),
                ..BasicPublish::default()
            };
            let mut frames = BytesMut::new();
            codec::write_method(&mut frames, 1, &method.into());
            codec::write_content(&mut frames, 1, &properties, key.as_bytes(), 4096);
            assert!(check_in_place(&frames));
            for position in 0..frames.len() {
                assert!(!check_in_place(&frames[..position]));
                let mut changed = frames.clone();
                for byte in 0..=u8::MAX {
                    changed[position] = byte;
                    check_in_place(&changed);
                }
            }
        }
    }
}
