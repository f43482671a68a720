//! Writes a `basic.deliver` and its content from borrowed parts.

use bytes::BytesMut;

use super::field::Writer;
use super::frame::{METHOD, write_body, write_frame, write_header};
use super::method::BasicDeliver;
use super::{Properties, write_content, write_method};

/// What the channel says about a delivery.
pub(crate) struct Envelope<'a> {
    pub(crate) channel: u16,
    pub(crate) frame_max: usize,
    pub(crate) consumer_tag: &'a str,
    pub(crate) delivery_tag: u64,
    pub(crate) redelivered: bool,
}

/// A message whose strings are all short.
pub(crate) struct Content<'a> {
    pub(crate) exchange: &'a str,
    pub(crate) routing_key: &'a str,
    pub(crate) properties: BorrowedProperties<'a>,
    pub(crate) body: &'a [u8],
}

pub(crate) enum BorrowedProperties<'a> {
    Encoded(&'a [u8]),
    /// An empty string is left out.
    Fields {
        content_type: &'a str,
        delivery_mode: u8,
        correlation_id: &'a str,
        reply_to: &'a str,
    },
}

impl Envelope<'_> {
    pub(crate) fn write(&self, buffer: &mut BytesMut, content: &Content<'_>) {
        write_frame(buffer, METHOD, self.channel, |writer| {
            writer.write(&BasicDeliver::ID.class).write(&BasicDeliver::ID.method);
            writer.short_bytes(self.consumer_tag.as_bytes());
            writer.write(&self.delivery_tag).write(&self.redelivered);
            writer.short_bytes(content.exchange.as_bytes());
            writer.short_bytes(content.routing_key.as_bytes());
        });
        write_header(buffer, self.channel, content.body.len() as u64, |writer| {
            content.properties.write(writer)
        });
        write_body(buffer, self.channel, content.body, self.frame_max);
    }

    pub(crate) fn write_decoded(
        &self,
        buffer: &mut BytesMut,
        exchange: String,
        routing_key: String,
        properties: &Properties,
        body: &[u8],
    ) {
        let Self { channel, delivery_tag, redelivered, .. } = *self;
        let consumer_tag = self.consumer_tag.to_owned();
        let method = BasicDeliver { consumer_tag, delivery_tag, redelivered, exchange, routing_key };
        write_method(buffer, channel, &method.into());
        write_content(buffer, channel, properties, body, self.frame_max);
    }
}

impl BorrowedProperties<'_> {
    fn write(&self, writer: &mut Writer<'_>) {
        let flag = |text: &str, bit: u8| u16::from(!text.is_empty()) << bit;
        let write_if_set = |writer: &mut Writer<'_>, text: &str| {
            if !text.is_empty() {
                writer.short_bytes(text.as_bytes());
            }
        };
        match *self {
            Self::Encoded(bytes) => writer.raw(bytes),
            Self::Fields { content_type, delivery_mode, correlation_id, reply_to } => {
                writer.write(
                    &(flag(content_type, 15) | 1 << 12 | flag(correlation_id, 10) | flag(reply_to, 9)),
                );
                write_if_set(writer, content_type);
                writer.write(&delivery_mode);
                write_if_set(writer, correlation_id);
                write_if_set(writer, reply_to);
            }
        }
    }
}
