//! Encodes the body of a Raft log entry: one byte for its kind, then the payload.

use std::fmt;

use bytes::{BufMut as _, Bytes, BytesMut};
use openraft::EntryPayload;
use phalanx_state_machine::command::Batch;
use prost::Message as _;

use super::{CodecError, membership};
use crate::types::{Entry, Membership, log_id};

/// The maximum body size of one entry, in bytes: enough for a batch of 20 MiB and its framing.
pub const ENTRY_BYTES_MAX: usize = 24 * 1024 * 1024;

/// A no-op entry, which a new leader appends to start its term.
const KIND_BLANK: u8 = 1;
/// A batch of commands.
const KIND_BATCH: u8 = 2;
/// A membership change.
const KIND_MEMBERSHIP: u8 = 3;

/// The encoded body of an entry that carries a batch of commands.
#[derive(Clone, PartialEq, Eq)]
pub struct Body(Bytes);

impl Body {
    /// Encodes a batch.
    #[must_use]
    pub fn encode(batch: &Batch) -> Self {
        let mut bytes = BytesMut::with_capacity(1 + batch.encoded_len());
        bytes.put_u8(KIND_BATCH);
        batch.encode(&mut bytes).expect("the buffer has room for the encoded length");
        Self(bytes.freeze())
    }

    /// Decodes the batch. Its message payloads are slices of this body, not copies.
    ///
    /// # Errors
    /// When the bytes are not a valid batch.
    pub fn decode(&self) -> Result<Batch, CodecError> {
        Batch::decode(self.0.slice(1..)).map_err(|error| CodecError::new("batch", error))
    }

    /// Replaces the owner of the body's buffer. `wrap` must return the same bytes that it is given.
    pub(crate) fn wrapped(self, wrap: impl FnOnce(Bytes) -> Bytes) -> Self {
        Self(wrap(self.0))
    }

    /// Stored size, bytes.
    #[must_use]
    #[allow(clippy::len_without_is_empty)] // never empty: there is always the kind
    pub fn len(&self) -> usize {
        self.0.len()
    }
}

impl fmt::Debug for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Body({} bytes)", self.0.len())
    }
}

impl fmt::Display for Body {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "batch of {} bytes", self.0.len())
    }
}

/// Encodes an entry's payload for the log and the wire.
pub(crate) fn encode_payload(payload: &EntryPayload<Body, Membership>) -> Bytes {
    match payload {
        EntryPayload::Blank => Bytes::from_static(&[KIND_BLANK]),
        EntryPayload::Normal(body) => body.0.clone(),
        EntryPayload::Membership(members) => {
            let record = membership::membership_record(None, members);
            let mut bytes = BytesMut::with_capacity(1 + record.encoded_len());
            bytes.put_u8(KIND_MEMBERSHIP);
            record.encode(&mut bytes).expect("the buffer has room for the encoded length");
            bytes.freeze()
        }
    }
}

/// Decodes an entry from its position and encoded body.
pub(crate) fn decode_entry(term: u64, index: u64, body: Bytes) -> Result<Entry, CodecError> {
    let payload = match body.first() {
        Some(&KIND_BLANK) if body.len() == 1 => EntryPayload::Blank,
        Some(&KIND_BATCH) => EntryPayload::Normal(Body(body)),
        Some(&KIND_MEMBERSHIP) => {
            let (_, members) = membership::parse_membership(body.slice(1..))?;
            EntryPayload::Membership(members)
        }
        Some(kind) => {
            let why = format!("entry {index} has kind {kind} and {} bytes", body.len());
            return Err(CodecError::new("entry", why));
        }
        None => return Err(CodecError::new("entry", format!("entry {index} is empty"))),
    };
    Ok(Entry { log_id: log_id(term, index), payload })
}
