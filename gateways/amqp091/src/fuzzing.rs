//! The check that `phalanx-decoders` and `fuzz/` run with arbitrary bytes.

use bytes::BytesMut;

use crate::codec::{DecodeError, Frame, Payload, Properties};
use crate::limits::FRAME_BYTES_MAX;
use crate::message::AmqpMessage;

/// Decodes what a client sends after the protocol header, and returns whether all of it was accepted.
///
/// # Panics
/// When a frame changes by being written and read, or properties change by being stored.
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
    while let Some(frame) = Frame::decode(input, FRAME_BYTES_MAX as usize)? {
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
    Ok(())
}
