//! Encodes a message from borrowed parts, to the same bytes that prost would write.

use bytes::BufMut;
use prost::encoding::{encode_varint, encoded_len_varint};

use super::{MessageFields, key};

impl MessageFields<'_> {
    /// How many bytes [`encode`](Self::encode) writes.
    pub fn encoded_len<'h>(&self, headers: impl IntoIterator<Item = (&'h str, &'h [u8])>) -> usize {
        let mut length = Length(0);
        self.write(headers, &mut length);
        length.0
    }

    /// Writes the message with these fields and headers.
    pub fn encode<'h>(
        &self,
        headers: impl IntoIterator<Item = (&'h str, &'h [u8])>,
        buffer: &mut impl BufMut,
    ) {
        self.write(headers, &mut Buffer(buffer));
    }

    fn write<'h>(&self, headers: impl IntoIterator<Item = (&'h str, &'h [u8])>, sink: &mut impl Sink) {
        sink.bytes(key::BODY, self.body);
        for (name, value) in headers {
            let mut length = Length(0);
            length.header(name, value);
            sink.varint(key::HEADER, length.0 as u64);
            sink.header(name, value);
        }
        sink.bytes(key::CONTENT_TYPE, self.content_type.as_bytes());
        sink.bytes(key::GROUP, self.group);
        sink.bytes(key::DEDUPLICATION_ID, self.deduplication_id.as_bytes());
        sink.bytes(key::CORRELATION_ID, self.correlation_id.as_bytes());
        sink.bytes(key::REPLY_TO, self.reply_to.as_bytes());
        sink.bytes(key::TRACEPARENT, self.traceparent.as_bytes());
        sink.bytes(key::ROUTING_KEY, self.routing_key.as_bytes());
        if let Some(delay_ms) = self.delay_ms {
            sink.varint(key::DELAY, delay_ms);
        }
        sink.number(key::DELIVER_AT, self.deliver_at_ms);
        sink.number(key::TTL, self.ttl_ms);
        sink.number(key::PRIORITY, self.priority.into());
        if let Some(checksum) = self.checksum {
            sink.raw(&[key::CHECKSUM]);
            sink.raw(&checksum.to_le_bytes());
        }
        sink.bytes(key::SENT_TO, self.sent_to.as_bytes());
    }
}

/// Measuring and writing share one description of the format. Default values are left out.
trait Sink {
    fn raw(&mut self, bytes: &[u8]);

    fn varint(&mut self, key: u8, value: u64);

    #[inline]
    fn number(&mut self, key: u8, value: u64) {
        if value != 0 {
            self.varint(key, value);
        }
    }

    #[inline]
    fn bytes(&mut self, key: u8, value: &[u8]) {
        if !value.is_empty() {
            self.varint(key, value.len() as u64);
            self.raw(value);
        }
    }

    #[inline]
    fn header(&mut self, name: &str, value: &[u8]) {
        self.bytes(key::HEADER_NAME, name.as_bytes());
        self.bytes(key::HEADER_VALUE, value);
    }
}

struct Length(usize);

impl Sink for Length {
    #[inline]
    fn raw(&mut self, bytes: &[u8]) {
        self.0 += bytes.len();
    }

    #[inline]
    fn varint(&mut self, _: u8, value: u64) {
        self.0 += 1 + encoded_len_varint(value);
    }
}

struct Buffer<'a, B>(&'a mut B);

impl<B: BufMut> Sink for Buffer<'_, B> {
    #[inline]
    fn raw(&mut self, bytes: &[u8]) {
        self.0.put_slice(bytes);
    }

    #[inline]
    fn varint(&mut self, key: u8, value: u64) {
        self.0.put_u8(key);
        encode_varint(value, self.0);
    }
}
