//! Edits the headers of a stored payload, which is an encoded `phalanx.v1.Message`.
//!
//! Consumers can change headers when they settle a message, and dead letters get extra headers. The edits
//! work on the protobuf encoding and keep all other fields byte for byte, including fields of a newer
//! version.

use std::collections::BTreeSet;

use bytes::{Buf as _, Bytes};
use phalanx_proto::v1;
use phalanx_state_machine::command::{HeaderChange, HeaderChanges};
use prost::Message as _;
use prost::encoding::{DecodeContext, WireType, decode_key, skip_field};

/// Field number of `phalanx.v1.Message.headers`.
const HEADERS_TAG: u32 = 2;

/// An entry of the `headers` map. Only its name is decoded.
#[derive(prost::Message)]
struct HeaderName {
    #[prost(string, tag = "1")]
    name: String,
}

/// Returns the payload with the consumers' header changes applied. The state machine keeps at most one change
/// for each name.
pub(crate) fn changed(payload: &Bytes, changes: &HeaderChanges) -> Bytes {
    let names: BTreeSet<&str> = changes.changes.iter().map(|change| change.name.as_str()).collect();
    let mut changed = without(payload, None, &|name| names.contains(name), changes.bytes() as usize);
    // Protobuf merges appended map entries. Encode them one by one, so that the bytes do not depend on the
    // order of a hash map.
    for HeaderChange { name, value } in &changes.changes {
        let headers = value.iter().map(|value| (name.clone(), Bytes::copy_from_slice(value))).collect();
        v1::Message { headers, ..v1::Message::default() }.encode_raw(&mut changed);
    }
    changed.into()
}

/// Applies header changes to a decoded message.
pub(crate) fn change(message: &mut v1::Message, changes: Option<&HeaderChanges>) {
    if let Some(changes) = changes {
        let mut headers = message.headers.drain().collect();
        changes.apply_to(&mut headers);
        message.headers.extend(headers);
    }
}

/// Copies the payload without the field `dropped_tag` and without the headers that `drops_header` selects.
/// The copy has capacity for `spare_bytes` more. A malformed payload is copied unchanged.
pub(crate) fn without(
    payload: &Bytes,
    dropped_tag: Option<u32>,
    drops_header: &dyn Fn(&str) -> bool,
    spare_bytes: usize,
) -> Vec<u8> {
    let mut kept = Vec::with_capacity(payload.len() + spare_bytes);
    let mut rest = payload.clone();
    while rest.has_remaining() {
        let field = rest.clone();
        let Ok((tag, wire_type)) = decode_key(&mut rest) else { return payload.to_vec() };
        let value = rest.clone();
        if skip_field(wire_type, tag, &mut rest, DecodeContext::default()).is_err() {
            return payload.to_vec();
        }
        let is_dropped = match tag {
            HEADERS_TAG if wire_type == WireType::LengthDelimited => {
                HeaderName::decode_length_delimited(value).is_ok_and(|header| drops_header(&header.name))
            }
            _ => Some(tag) == dropped_tag,
        };
        if !is_dropped {
            kept.extend_from_slice(&field[..field.len() - rest.len()]);
        }
    }
    kept
}
