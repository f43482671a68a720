//! The zero-copy fast path for publishes and acks, which come with every message, often many in one read.
//!
//! Invariant: whatever is parsed here, [`Frame::decode`](super::Frame::decode) decodes to the same values.
//! All other input is left to that function, so it alone decides what is malformed.

use bytes::Buf as _;

use super::MethodId;
use super::frame::{BODY, CONTENT_CLASS, END, HEADER, METHOD};
use super::method::{BasicAck, BasicPublish};

pub(crate) enum RunItem<'a> {
    Publish(PublishView<'a>),
    Ack(BasicAck),
}

/// The frames of one publish.
#[derive(Clone, Copy)]
pub(crate) struct PublishView<'a> {
    pub(crate) exchange: &'a str,
    /// The routing key, in the representation of [`routing_key`](super::routing_key).
    pub(crate) routing_key: &'a str,
    pub(crate) mandatory: bool,
    pub(crate) immediate: bool,
    pub(crate) properties: &'a [u8],
    pub(crate) body: &'a [u8],
}

impl<'a> RunItem<'a> {
    /// Reads an ack, or a publish whose frames follow each other and whose body has at most one. Returns its
    /// channel too, and the input behind it.
    pub(crate) fn read(mut input: &'a [u8], frame_max: usize) -> Option<(u16, Self, &'a [u8])> {
        let channel = input.get(1..)?.try_get_u16().ok()?;
        let mut next_frame = |kind: u8| {
            let head = (input.try_get_u8().ok()?, input.try_get_u16().ok()?);
            let payload = long_bytes(&mut input)?;
            (head == (kind, channel) && payload.len() <= frame_max && input.try_get_u8() == Ok(END))
                .then_some(payload)
        };
        let mut method = next_frame(METHOD)?;
        let item = match (MethodId { class: method.try_get_u16().ok()?, method: method.try_get_u16().ok()? })
        {
            BasicAck::ID => {
                let delivery_tag = method.try_get_u64().ok()?;
                let [bits] = *method else { return None };
                Self::Ack(BasicAck { delivery_tag, multiple: bits & 1 != 0 })
            }
            BasicPublish::ID => {
                let _ticket = method.try_get_u16().ok()?;
                let exchange = short_text(&mut method)?;
                let routing_key = short_text(&mut method)?;
                let [bits] = *method else { return None };
                let mut header = next_frame(HEADER)?.strip_prefix(&CONTENT_CLASS.to_be_bytes())?;
                let _weight = header.try_get_u16().ok()?;
                let body = match header.try_get_u64().ok()? {
                    0 => &[],
                    bytes => next_frame(BODY).filter(|body| body.len() as u64 == bytes)?,
                };
                Self::Publish(PublishView {
                    exchange,
                    routing_key,
                    mandatory: bits & 1 != 0,
                    immediate: bits & 2 != 0,
                    properties: header,
                    body,
                })
            }
            _ => return None,
        };
        Some((channel, item, input))
    }
}

pub(super) fn short_bytes<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::from(*input.split_off_first()?);
    input.split_off(..length)
}

pub(super) fn short_text<'a>(input: &mut &'a [u8]) -> Option<&'a str> {
    str::from_utf8(short_bytes(input)?).ok()
}

pub(super) fn long_bytes<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = input.try_get_u32().ok()? as usize;
    input.split_off(..length)
}
