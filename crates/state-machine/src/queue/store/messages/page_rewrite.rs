//! Builds a page row again, from what is in memory of its messages and from their payloads.
//!
//! The new row has the key and the positions of the old one, so its state row stays valid. A settled message
//! leaves only its position. Invariant: a payload gets into a row only if it has its message's hash.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::Messages;
use super::rows::page_mask;
use super::slot::{Slot, base_hash};
use crate::ids::{Sequence, TimestampMs};
use crate::limits::PAGE_BYTES_MAX;
use crate::queue::collections::seq_map::{CHUNK, bit_of, bits, chunk_of, first_in_chunk};
use crate::rows::{LostBody, PageMessage, PageRow};

/// A payload that has a page of its own begins within this many bytes of the row: only tags and lengths come
/// before it.
const LARGE_BODY_START_MAX: usize = 32;

/// Tells whether some bytes are the payload of one message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BodyCheck {
    /// The message.
    pub sequence: Sequence,
    /// Length of its payload, bytes.
    pub bytes: u32,
    enqueued_ms: TimestampMs,
    group_hash: u64,
    base_hash: u64,
}

impl BodyCheck {
    /// Whether this is the payload.
    #[must_use]
    pub fn matches(&self, payload: &[u8]) -> bool {
        payload.len() == self.bytes as usize
            && base_hash(self.sequence, self.enqueued_ms, payload, self.group_hash) == self.base_hash
    }

    /// The payload, if it is intact in what is left of a damaged page. The page is not parsed, because the
    /// damage may be in a tag or a length. This hashes the payload's length for each byte of a page.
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

    /// The sequences that the durable page at `first` has, live or settled; `None` if there is no such page.
    pub(in crate::queue) fn page_sequences(&self, first: Sequence) -> Option<impl Iterator<Item = Sequence>> {
        let number = chunk_of(first);
        let meta = &self.table.slots.chunk(number)?.meta;
        if meta.page_starts & meta.durable & bit_of(first) == 0 {
            return None;
        }
        let mask = page_mask(meta.page_starts, first % CHUNK) & meta.written;
        Some(bits(mask).map(move |at| first_in_chunk(number) + at))
    }

    /// The page at `first` with these payloads; `None` if it is gone. A live message without a payload is
    /// written as lost.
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
            priority: slot.priority(),
            span: self.spans.get(sequence).map(Box::new),
            is_settled: false,
            lost: payload.is_none().then(|| Box::new(lost)),
        }
    }
}
