//! AMQP frames: type, channel, size, payload and frame-end octet.

use bytes::{Buf as _, Bytes, BytesMut};

use super::field::{DecodeError, Reader, Writer};
use super::method::Method;
use super::properties::Properties;

/// The first bytes of a connection.
pub const PROTOCOL_HEADER: [u8; 8] = *b"AMQP\0\0\x09\x01";
/// Smallest `frame_max` that peers may agree on, bytes.
pub const FRAME_BYTES_MIN: u32 = 4096;

const HEAD_BYTES: usize = 7;
const OVERHEAD_BYTES: usize = HEAD_BYTES + 1;
pub(super) const END: u8 = 0xCE;
pub(super) const METHOD: u8 = 1;
pub(super) const HEADER: u8 = 2;
pub(super) const BODY: u8 = 3;
const HEARTBEAT: u8 = 8;
/// `basic`, the only class with content.
pub(super) const CONTENT_CLASS: u16 = 60;

/// One frame.
#[derive(Clone, Debug, PartialEq)]
pub struct Frame {
    /// 0: the connection itself.
    pub channel: u16,
    /// What it carries.
    pub payload: Payload,
}

/// What a frame carries. A message is a method, a header, and as many body frames as it needs.
#[derive(Clone, Debug, PartialEq)]
pub enum Payload {
    /// A method.
    Method(Method),
    /// The header of a message.
    Header {
        /// Length of the body that follows.
        body_bytes: u64,
        /// The encoded properties, which [`Properties::decode`] reads.
        properties: Bytes,
    },
    /// A part of a body.
    Body(Bytes),
    /// Shows that the peer is alive.
    Heartbeat,
}

impl Frame {
    /// Takes the first frame out of `buffer`; `None` if it has not arrived in full.
    ///
    /// The payload alone may have `frame_max` bytes. RabbitMQ allows this too, for clients that forget to
    /// subtract the frame's own eight bytes.
    ///
    /// # Errors
    /// When the frame is malformed or too large. The latter is known from its first seven bytes.
    pub fn decode(buffer: &mut BytesMut, frame_max: usize) -> Result<Option<Self>, DecodeError> {
        let Some(mut head) = buffer.get(..HEAD_BYTES) else { return Ok(None) };
        let kind = head.get_u8();
        let channel = head.get_u16();
        let length = head.get_u32() as usize;
        if length > frame_max {
            return Err(DecodeError::FrameTooLarge {
                bytes: length as u64 + OVERHEAD_BYTES as u64,
                max: frame_max,
            });
        }
        match buffer.get(HEAD_BYTES + length) {
            None => return Ok(None),
            Some(&END) => buffer.advance(HEAD_BYTES),
            Some(_) => return Err(DecodeError::FrameEnd),
        }
        // A copy, because a small value that is kept for long would otherwise keep the whole buffer.
        let bytes = Bytes::copy_from_slice(&buffer[..length]);
        buffer.advance(length + 1);
        let payload = match kind {
            METHOD => Payload::Method(Reader::new(bytes).read_all()?),
            HEADER => read_header(bytes)?,
            BODY => Payload::Body(bytes),
            HEARTBEAT => Payload::Heartbeat,
            other => return Err(DecodeError::FrameType(other)),
        };
        Ok(Some(Self { channel, payload }))
    }

    /// Appends the frame.
    pub fn encode(&self, buffer: &mut BytesMut) {
        match &self.payload {
            Payload::Method(method) => write_method(buffer, self.channel, method),
            Payload::Header { body_bytes, properties } => {
                write_header(buffer, self.channel, *body_bytes, |writer| writer.raw(properties));
            }
            Payload::Body(part) => write_frame(buffer, BODY, self.channel, |writer| writer.raw(part)),
            Payload::Heartbeat => write_frame(buffer, HEARTBEAT, self.channel, |_| {}),
        }
    }
}

/// Appends the frame of a method.
pub fn write_method(buffer: &mut BytesMut, channel: u16, method: &Method) {
    write_frame(buffer, METHOD, channel, |writer| _ = writer.write(method));
}

/// Appends the header and the body frames of a message. The protocol cannot split a header, so that one may
/// be larger than `frame_max`, which must be at least [`FRAME_BYTES_MIN`].
pub fn write_content(
    buffer: &mut BytesMut,
    channel: u16,
    properties: &Properties,
    body: &[u8],
    frame_max: usize,
) {
    write_header(buffer, channel, body.len() as u64, |writer| _ = writer.write(properties));
    write_body(buffer, channel, body, frame_max);
}

pub(super) fn write_body(buffer: &mut BytesMut, channel: u16, body: &[u8], frame_max: usize) {
    let parts = body.chunks(frame_max - OVERHEAD_BYTES);
    buffer.reserve(body.len() + parts.len() * OVERHEAD_BYTES);
    for part in parts {
        write_frame(buffer, BODY, channel, |writer| writer.raw(part));
    }
}

fn read_header(mut bytes: Bytes) -> Result<Payload, DecodeError> {
    match (bytes.try_get_u16(), bytes.try_get_u16(), bytes.try_get_u64()) {
        (Ok(CONTENT_CLASS), Ok(_weight), Ok(body_bytes)) => {
            Ok(Payload::Header { body_bytes, properties: bytes })
        }
        (Ok(class), Ok(_), Ok(_)) => Err(DecodeError::ContentClass(class)),
        _ => Err(DecodeError::Truncated),
    }
}

pub(super) fn write_header(
    buffer: &mut BytesMut,
    channel: u16,
    body_bytes: u64,
    properties: impl FnOnce(&mut Writer<'_>),
) {
    write_frame(buffer, HEADER, channel, |writer| {
        properties(writer.write(&CONTENT_CLASS).write(&0_u16).write(&body_bytes));
    });
}

pub(super) fn write_frame(
    buffer: &mut BytesMut,
    kind: u8,
    channel: u16,
    payload: impl FnOnce(&mut Writer<'_>),
) {
    let mut writer = Writer::new(buffer);
    writer.write(&kind).write(&channel).with_length(payload);
    writer.write(&END);
}
