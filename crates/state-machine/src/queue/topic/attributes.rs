//! Decodes the parts of a message that filters and fair queues need.
//!
//! A payload is an encoded `phalanx.v1.Message`, and is otherwise mostly opaque to the machine. The fields
//! below have the same numbers as in that message.

use std::collections::BTreeMap;

use bytes::Bytes;
use phalanx_filter::{Fields, MessageCopy};
use phalanx_levels::Feature;
use prost::Message as _;
use prost::encoding::{DecodeContext, decode_key, decode_varint, skip_field};

use crate::command::HeaderChanges;
use crate::ids::{Sequence, TimestampMs};
use crate::reply::Rejection;

/// The part of a message that filters see.
#[derive(Clone, PartialEq, prost::Message)]
pub(in crate::queue) struct Attributes {
    #[prost(bytes = "bytes", tag = "1")]
    body: Bytes,
    #[prost(btree_map = "string, bytes", tag = "2")]
    headers: BTreeMap<String, Bytes>,
    #[prost(bytes = "bytes", tag = "3")]
    content_type: Bytes,
    #[prost(bytes = "bytes", tag = "4")]
    group: Bytes,
    #[prost(bytes = "bytes", tag = "5")]
    deduplication_id: Bytes,
    #[prost(bytes = "bytes", tag = "6")]
    correlation_id: Bytes,
    #[prost(bytes = "bytes", tag = "7")]
    reply_to: Bytes,
    #[prost(string, tag = "9")]
    routing_key: String,
    #[prost(uint64, tag = "11")]
    deliver_at_ms: u64,
    #[prost(uint64, tag = "12")]
    ttl_ms: u64,
    #[prost(uint32, tag = "13")]
    priority: u32,
}

impl Attributes {
    pub(in crate::queue) fn of(payload: &Bytes) -> Result<Self, Rejection> {
        let unreadable = |why| Rejection::Invalid(format!("a message that does not decode: {why}"));
        Self::decode(payload.clone()).map_err(unreadable)
    }

    pub(super) fn routing_key(&self) -> &str {
        &self.routing_key
    }

    /// Whether the message has no body.
    pub(in crate::queue) fn has_empty_body(&self) -> bool {
        self.body.is_empty()
    }

    /// The message's own time to live, ms; 0 = none.
    pub(in crate::queue) fn ttl_ms(&self) -> u64 {
        self.ttl_ms
    }

    /// A copy of the payload with this time to live. It appends the field, because in Protocol Buffers the
    /// last value wins. `ttl_ms` must not be 0.
    pub(in crate::queue) fn payload_with_ttl(payload: &[u8], ttl_ms: u64) -> Bytes {
        let field = Self { ttl_ms, ..Self::default() }.encode_to_vec();
        Bytes::from([payload, field.as_slice()].concat())
    }

    pub(in crate::queue) fn header(&self, name: &str) -> Option<&Bytes> {
        self.headers.get(name)
    }

    pub(in crate::queue) fn change_headers(&mut self, changes: &HeaderChanges) {
        changes.apply_to(&mut self.headers);
    }

    /// The system fields that filters can use. `sent_at_ms` is a wall-clock time.
    pub(in crate::queue) fn fields(&self, sequence: Sequence, sent_at_ms: TimestampMs) -> Fields {
        Fields {
            group: self.group.clone(),
            content_type: self.content_type.clone(),
            correlation_id: self.correlation_id.clone(),
            reply_to: self.reply_to.clone(),
            deduplication_id: self.deduplication_id.clone(),
            priority: self.priority,
            ttl_ms: self.ttl_ms,
            deliver_at_ms: self.deliver_at_ms,
            sent_at_ms,
            sequence,
            body_bytes: self.body.len() as u64,
        }
    }

    pub(in crate::queue) fn for_filter(&self, fields: &Fields) -> phalanx_filter::Attributes<'_> {
        phalanx_filter::Attributes::new(&self.routing_key, &self.headers).with_fields(fields.clone())
    }

    /// Like [`Self::for_filter`], where all replicas must come to the same result.
    pub(super) fn for_routing(&self, fields: &Fields, level: u32) -> phalanx_filter::Attributes<'_> {
        self.for_filter(fields).with_legacy_limits(!Feature::LongNumbers.is_in(level))
    }

    /// The payload of a changed copy. `original` is the payload with these attributes, and the parts that
    /// filters do not see are kept unchanged.
    pub(super) fn payload_of_copy(&self, original: &Bytes, copy: MessageCopy) -> Bytes {
        let MessageCopy { headers, fields, action_count, .. } = copy;
        if action_count == 0 {
            return original.clone();
        }
        let changed = Self {
            body: self.body.clone(),
            headers,
            content_type: fields.content_type,
            group: fields.group,
            deduplication_id: fields.deduplication_id,
            correlation_id: fields.correlation_id,
            reply_to: fields.reply_to,
            routing_key: self.routing_key.clone(),
            deliver_at_ms: fields.deliver_at_ms,
            ttl_ms: fields.ttl_ms,
            priority: fields.priority,
        };
        let mut payload = changed.encode_to_vec();
        let mut rest = &original[..];
        while let Some((tag, field)) = take_field(&mut rest) {
            if !matches!(tag, 1..=7 | 9 | 11..=13) {
                payload.extend_from_slice(field);
            }
        }
        payload.into_boxed_slice().into()
    }
}

/// The names and values of a payload's headers, without an allocation. Ends where the payload is malformed.
pub(in crate::queue) fn headers_of(payload: &[u8]) -> impl Iterator<Item = (&[u8], &[u8])> {
    contents(payload, 2).map(|header| {
        let part = |tag| contents(header, tag).next().unwrap_or_default();
        (part(1), part(2))
    })
}

/// The fields with this number, without their keys and lengths.
fn contents(mut encoded: &[u8], wanted: u32) -> impl Iterator<Item = &[u8]> {
    let fields = std::iter::from_fn(move || take_field(&mut encoded));
    fields.filter(move |(tag, _)| *tag == wanted).filter_map(|(_, mut field)| {
        decode_key(&mut field).ok()?;
        decode_varint(&mut field).ok()?;
        Some(field)
    })
}

/// The number of the next field, and its bytes with the key.
fn take_field<'a>(rest: &mut &'a [u8]) -> Option<(u32, &'a [u8])> {
    // At the end, decoding would allocate an error.
    if rest.is_empty() {
        return None;
    }
    let start = *rest;
    let (tag, wire_type) = decode_key(rest).ok()?;
    skip_field(wire_type, tag, rest, DecodeContext::default()).ok()?;
    Some((tag, &start[..start.len() - rest.len()]))
}
