//! Reads an encoded message in place, without copying it.
//!
//! Invariant: if a message has a view, prost decodes it to the same values. The reverse need not hold,
//! because all readers fall back to prost, which alone decides what is malformed.

use prost::encoding::decode_varint;

use super::{MessageFields, key};

/// An encoded message, read without copying it.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct MessageView<'a> {
    /// All fields except the headers.
    pub fields: MessageFields<'a>,
    headers: &'a [u8],
}

/// The names and values of headers, as they are stored. Each name is UTF-8. If one comes twice, its last
/// value counts.
#[derive(Clone, Debug)]
pub struct Headers<'a>(Reader<'a>);

impl<'a> MessageView<'a> {
    /// Reads the form that protobuf libraries write: only known fields, in the order of their numbers. `None`
    /// for any other form, which may still be valid; nodes append notes to dead letters, for example.
    #[must_use]
    pub fn parse(encoded: &'a [u8]) -> Option<Self> {
        let mut reader = Reader(encoded);
        let body = reader.bytes(key::BODY)?;
        let from_headers = reader.0;
        while reader.0.first() == Some(&key::HEADER) {
            let (name, _) = reader.header()?;
            if !name.is_ascii() {
                str::from_utf8(name).ok()?;
            }
        }
        let headers = &from_headers[..from_headers.len() - reader.0.len()];
        let fields = MessageFields {
            body,
            content_type: reader.text(key::CONTENT_TYPE)?,
            group: reader.bytes(key::GROUP)?,
            deduplication_id: reader.text(key::DEDUPLICATION_ID)?,
            correlation_id: reader.text(key::CORRELATION_ID)?,
            reply_to: reader.text(key::REPLY_TO)?,
            traceparent: reader.text(key::TRACEPARENT)?,
            routing_key: reader.text(key::ROUTING_KEY)?,
            delay_ms: if reader.take_key(key::DELAY) { Some(reader.varint()?) } else { None },
            deliver_at_ms: reader.number(key::DELIVER_AT)?,
            ttl_ms: reader.number(key::TTL)?,
            priority: reader.number(key::PRIORITY)?.try_into().ok()?,
            checksum: if reader.take_key(key::CHECKSUM) { Some(reader.fixed32()?) } else { None },
            sent_to: reader.text(key::SENT_TO)?,
        };
        reader.0.is_empty().then_some(Self { fields, headers })
    }

    /// All headers.
    #[must_use]
    pub fn headers(&self) -> Headers<'a> {
        Headers(Reader(self.headers))
    }

    /// Whether there are at most `count_max` headers, and no name comes twice.
    #[must_use]
    pub fn has_distinct_headers(&self, count_max: usize) -> bool {
        // A Bloom filter of the names seen so far, so that few names need a search.
        let mut seen = 0_u128;
        self.headers().enumerate().all(|(position, (name, _))| {
            let last = name.last().copied().unwrap_or_default();
            let bit = 1 << ((name.len() * 11 + usize::from(last)) % u128::BITS as usize);
            let is_new = seen & bit == 0 || self.headers().take(position).all(|(earlier, _)| earlier != name);
            seen |= bit;
            position < count_max && is_new
        })
    }
}

impl<'a> Iterator for Headers<'a> {
    type Item = (&'a [u8], &'a [u8]);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.0.0.is_empty() { None } else { self.0.header() }
    }
}

/// Reads fields in ascending order. A field that does not come next has its default value. `None` means that
/// the bytes are not in that form.
#[derive(Clone, Debug)]
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    #[inline]
    fn take_key(&mut self, key: u8) -> bool {
        self.0.first() == Some(&key) && self.0.split_off_first().is_some()
    }

    #[inline]
    fn varint(&mut self) -> Option<u64> {
        decode_varint(&mut self.0).ok()
    }

    fn fixed32(&mut self) -> Option<u32> {
        self.0.split_off(..size_of::<u32>())?.try_into().ok().map(u32::from_le_bytes)
    }

    fn number(&mut self, key: u8) -> Option<u64> {
        if self.take_key(key) { self.varint() } else { Some(0) }
    }

    #[inline]
    fn bytes(&mut self, key: u8) -> Option<&'a [u8]> {
        if !self.take_key(key) {
            return Some(&[]);
        }
        let length: usize = self.varint()?.try_into().ok()?;
        self.0.split_off(..length)
    }

    #[inline]
    fn text(&mut self, key: u8) -> Option<&'a str> {
        match self.bytes(key)? {
            [] => Some(""),
            bytes => str::from_utf8(bytes).ok(),
        }
    }

    #[inline]
    fn header(&mut self) -> Option<(&'a [u8], &'a [u8])> {
        let mut entry = Self(self.bytes(key::HEADER)?);
        let name = entry.bytes(key::HEADER_NAME)?;
        let value = entry.bytes(key::HEADER_VALUE)?;
        entry.0.is_empty().then_some((name, value))
    }
}
