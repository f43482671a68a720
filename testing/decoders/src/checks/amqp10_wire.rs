//! Checks the decoders of AMQP 1.0.

use bytes::{Bytes, BytesMut};
use phalanx_amqp10_wire::{
    AMQP_HEADER, Connection, DecodeError, DeliveryState, Event, Frame, Message, SaslCode, Settings,
};

/// A message that was decoded can be encoded, and that encoding is stable.
pub fn message(data: &[u8]) -> bool {
    let Ok(message) = Message::decode(&Bytes::copy_from_slice(data)) else { return false };
    let encoded = message.to_bytes();
    match Message::decode(&encoded) {
        // Bytes are compared, because a NaN does not equal itself.
        Ok(again) => assert_eq!(again.to_bytes(), encoded),
        // A shorter encoding has a smaller budget for elements without width.
        Err(error) => assert!(matches!(error, DecodeError::TooManyElements { .. }), "{error}"),
    }
    true
}

/// Whatever a client sends, the server writes whole frames, and holds nothing once the links are gone.
pub fn connection(data: &[u8]) -> bool {
    let sasl_mechanisms = vec!["ANONYMOUS".into(), "PLAIN".into()];
    let mut connection = Connection::new(Settings { sasl_mechanisms, ..Settings::default() });
    let mut links = Vec::new();
    let mut accepted = false;
    connection.receive(data);
    while let Some(event) = connection.next_event() {
        match event {
            Event::Sasl(_) => connection.answer_sasl(SaslCode::Ok),
            Event::Open(_) => accepted = true,
            Event::Attach { link, attach } => {
                links.push(link);
                // Some links stay without a response, so that their frames are kept.
                if links.len() % 3 != 0 {
                    connection.accept(link, attach.answer());
                    connection.add_credit(link, 2);
                }
            }
            Event::Flow { link, credit, .. } => {
                let sent = connection.send(link, Bytes::new(), false, Bytes::from_static(&[0; 600]));
                assert!(credit > 0 || sent.is_err(), "a message was sent without credit");
                connection.drained(link);
            }
            Event::Transfer { delivery, .. } | Event::Disposition { delivery, .. } => {
                connection.settle(delivery, DeliveryState::Accepted);
            }
            Event::Detached { link, .. } => connection.answer_detach(link),
            Event::Closed { by_peer, .. } => accepted = by_peer,
        }
    }
    for link in links {
        connection.detach(link, None);
    }
    assert_eq!((connection.buffered_bytes(), connection.waiting_bytes()), (0, 0));
    assert_whole_frames(connection.take_output().into());
    accepted
}

fn assert_whole_frames(mut output: BytesMut) {
    while !output.is_empty() {
        if output.starts_with(b"AMQP") {
            output = output.split_off(AMQP_HEADER.len());
            continue;
        }
        let frame = Frame::decode(&mut output, u32::MAX);
        // An echoed terminus gains the fields that the client left out.
        assert!(matches!(frame, Ok(Some(_)) | Err(DecodeError::TooManyElements { .. })), "{frame:?}");
    }
}
