//! Rebuilds a page (a checkpoint row of messages) from the slots in memory and from given payloads. This
//! repairs a damaged page, or compacts one that is mostly settled.
//!
//! The new row has the same key and positions as the old one, so its state row stays valid. A settled message
//! leaves only a placeholder.
//!
//! Invariant: a payload is written only if it matches its message's hash.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::Messages;
use super::rows::page_mask;
use super::slot::{Slot, base_hash};
use crate::ids::{Sequence, TimestampMs};
use crate::limits::PAGE_BYTES_MAX;
use crate::queue::collections::seq_map::{CHUNK, bit_of, bits, chunk_of, first_in_chunk};
use crate::rows::{LostBody, PageMessage, PageRow};

/// A payload that has a page of its own starts within this many bytes of the row, because only tags and
/// lengths precede it.
const LARGE_BODY_START_MAX: usize = 32;

/// Verifies bytes against the hash of one message's payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BodyCheck {
    /// The sequence of the message.
    pub sequence: Sequence,
    /// The length of the payload, bytes.
    pub bytes: u32,
    enqueued_ms: TimestampMs,
    group_hash: u64,
    base_hash: u64,
}

impl BodyCheck {
    /// Whether these bytes are the message's payload.
    #[must_use]
    pub fn matches(&self, payload: &[u8]) -> bool {
        payload.len() == self.bytes as usize
            && base_hash(self.sequence, self.enqueued_ms, payload, self.group_hash) == self.base_hash
    }

    /// Searches the bytes of a damaged page for an intact copy of the payload. The page is not parsed,
    /// because the damage may be in a tag or a length. This is slow: it hashes a candidate at every possible
    /// offset.
    #[must_use]
    pub fn find_in(&self, remains: &Bytes) -> Option<Bytes> {
        let bytes = self.bytes as usize;
        let start_max = if bytes > PAGE_BYTES_MAX { LARGE_BODY_START_MAX } else { PAGE_BYTES_MAX };
        let last_start = remains.len().checked_sub(bytes)?.min(start_max);
        let start = (0..=last_start).find(|start| self.matches(&remains[*start..][..bytes]))?;
        Some(remains.slice(start..start + bytes))
    }
}

impl Messages {
    /// The check for the payload of a live message.
    pub(in crate::queue) fn body_check(&self, sequence: Sequence) -> Option<BodyCheck> {
        let slot = self.get(sequence)?;
        Some(BodyCheck {
            sequence,
            bytes: slot.payload_bytes,
            enqueued_ms: slot.enqueued_ms,
            group_hash: self.groups.key_hash(slot.group),
            base_hash: slot.base_hash,
        })
    }

    /// The sequences in the durable page at `first`, live or settled; `None` if there is no such page.
    pub(in crate::queue) fn page_sequences(&self, first: Sequence) -> Option<impl Iterator<Item = Sequence>> {
        let number = chunk_of(first);
        let meta = &self.table.slots.chunk(number)?.meta;
        if meta.page_starts & meta.durable & bit_of(first) == 0 {
            return None;
        }
        let mask = page_mask(meta.page_starts, first % CHUNK) & meta.written;
        Some(bits(mask).map(move |at| first_in_chunk(number) + at))
    }

    /// Builds the page at `first` with these payloads; `None` if the page is gone. A live message without a
    /// payload is marked as lost.
    pub(in crate::queue) fn rebuild_page(
        &self,
        first: Sequence,
        payloads: &BTreeMap<Sequence, Bytes>,
    ) -> Option<PageRow> {
        let message = |sequence: Sequence| {
            let offset = (sequence - first) as u32;
            match self.get(sequence) {
                Some(slot) => self.page_message(offset, sequence, &slot, payloads.get(&sequence)),
                None => PageMessage { offset, is_settled: true, ..PageMessage::default() },
            }
        };
        Some(PageRow { first, messages: self.page_sequences(first)?.map(message).collect() })
    }

    fn page_message(
        &self,
        offset: u32,
        sequence: Sequence,
        slot: &Slot,
        payload: Option<&Bytes>,
    ) -> PageMessage {
        let lost = LostBody { hash: slot.base_hash, bytes: slot.payload_bytes, body_bytes: slot.body_bytes };
        PageMessage {
            offset,
            payload: payload.cloned().unwrap_or_default(),
            group: self.groups.key(slot.group),
            enqueued_ms: slot.enqueued_ms,
            is_tombstone: slot.is_tombstone(),
            priority: slot.priority().cast_unsigned(),
            span: self.spans.get(sequence).map(Box::new),
            is_settled: false,
            lost: payload.is_none().then(|| Box::new(lost)),
        }
    }
}
