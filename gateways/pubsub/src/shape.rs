//! Examines a request before it is decoded, for two things that the decoder would not notice:
//!
//! - A field of a newer API. Dropping it would accept a setting that has no effect.
//! - Millions of empty list elements, each with two bytes on the wire and a hundred in memory.

use bytes::Bytes;
use phalanx_gateway::http::counted_bytes;
use phalanx_gateway::{MemoryPool, Reservation};
use prost::encoding::{WireType, decode_key, decode_varint};
use prost_reflect::MessageDescriptor;
use tonic::Status;

use crate::body::{REQUEST_BYTES_MAX, refusal, too_large};

/// Elements of all lists and maps of a request: enough for 1,000 messages with 100 attributes each.
pub(crate) const ELEMENTS_MAX: usize = 128 * 1024;
/// What a decoded element takes in addition to its data, about, bytes.
const ELEMENT_BYTES: usize = 256;

/// The fields of a message. No message of the API contains itself, so this is a tree.
pub(crate) struct Shape {
    name: String,
    fields: Vec<Field>,
    allows_unknown_fields: bool,
}

struct Field {
    number: u32,
    is_repeated: bool,
    is_packed: bool,
    message: Option<Shape>,
}

/// A request that may be decoded, and the memory for that.
pub(crate) struct CheckedRequest {
    pub(crate) bytes: Bytes,
    pub(crate) memory: Reservation,
}

/// Whether only the presence of such a message is read.
pub(crate) fn is_opaque(message: &MessageDescriptor) -> bool {
    message.fields().len() == 0
}

pub(crate) fn too_many_elements() -> Status {
    Status::invalid_argument(format!("The lists and maps of a request may have {ELEMENTS_MAX} elements."))
}

impl Shape {
    pub(crate) fn of(message: &MessageDescriptor) -> Self {
        let fields = message.fields().map(|field| Field {
            number: field.number(),
            is_repeated: field.is_list() || field.is_map(),
            is_packed: field.is_list() && field.is_packed(),
            message: field.kind().as_message().map(Self::of),
        });
        Self {
            name: message.name().to_owned(),
            fields: fields.collect(),
            // Libraries fill in that request by themselves, so a refusal would break each new version.
            allows_unknown_fields: is_opaque(message) || message.name() == "StreamingPullRequest",
        }
    }

    pub(crate) fn check(&self, bytes: Bytes, pool: &MemoryPool) -> Result<CheckedRequest, Status> {
        if bytes.len() > REQUEST_BYTES_MAX {
            return Err(too_large());
        }
        // A publish is also encoded for the node.
        let decoded_bytes = 2 * bytes.len() + self.count_elements(&bytes)? * ELEMENT_BYTES;
        let memory = pool.try_reserve(counted_bytes(decoded_bytes));
        Ok(CheckedRequest {
            bytes,
            memory: memory.ok_or_else(|| refusal(http::StatusCode::SERVICE_UNAVAILABLE))?,
        })
    }

    pub(crate) fn count_elements(&self, mut bytes: &[u8]) -> Result<usize, Status> {
        let name = &self.name;
        let mut count = 0;
        while !bytes.is_empty() {
            let Some((number, value)) = next_field(&mut bytes) else {
                return Err(Status::invalid_argument(format!("The {name} is not valid protobuf.")));
            };
            let Some(field) = self.fields.iter().find(|field| field.number == number) else {
                if self.allows_unknown_fields {
                    continue;
                }
                return Err(Status::unimplemented(format!(
                    "Phalanx does not know field {number} of {name}, so it would have no effect."
                )));
            };
            count += if field.is_packed { value.len().max(1) } else { usize::from(field.is_repeated) };
            if let Some(message) = &field.message {
                count += message.count_elements(value)?;
            }
            if count > ELEMENTS_MAX {
                return Err(too_many_elements());
            }
        }
        Ok(count)
    }
}

/// The number and the bytes of a field; no bytes for a varint.
fn next_field<'a>(bytes: &mut &'a [u8]) -> Option<(u32, &'a [u8])> {
    let (number, wire_type) = decode_key(bytes).ok()?;
    let length = match wire_type {
        WireType::Varint => decode_varint(bytes).ok().map(|_| 0)?,
        WireType::ThirtyTwoBit => 4,
        WireType::SixtyFourBit => 8,
        WireType::LengthDelimited => usize::try_from(decode_varint(bytes).ok()?).ok()?,
        WireType::StartGroup | WireType::EndGroup => return None,
    };
    Some((number, bytes.split_off(..length)?))
}
