//! The in-memory payloads of one chunk of 64 messages.
//!
//! They are kept outside the slots, because most messages of a backlog have no payload in memory. A message
//! is addressed by its bit in the chunk, and its payload's index is the number of lower bits in `present`.
//!
//! Invariant: `bytes` has a payload for each bit of `present`, in the same order.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::queue::collections::seq_map::{CHUNK, bits};

/// The payloads of a chunk that are in memory. Empty ones are not stored.
#[derive(Debug, Default)]
pub(super) struct Payloads {
    present: u64,
    bytes: VecDeque<Bytes>,
}

impl Payloads {
    /// A bit for each message whose payload is here.
    pub(super) fn present(&self) -> u64 {
        self.present
    }

    fn index(&self, bit: u64) -> Option<usize> {
        (self.present & bit != 0).then(|| (self.present & (bit - 1)).count_ones() as usize)
    }

    /// Adds the payload of the chunk's last message.
    #[inline]
    pub(super) fn push(&mut self, bit: u64, payload: Bytes) {
        if payload.is_empty() {
            return;
        }
        let len = self.bytes.len();
        // A chunk with this many payloads is likely to fill up, so grow to the full size in one step.
        if len == self.bytes.capacity() && len >= 16 {
            self.bytes.reserve_exact(CHUNK as usize - len);
        }
        self.present |= bit;
        self.bytes.push_back(payload);
    }

    #[inline]
    pub(super) fn get(&self, bit: u64) -> Option<&Bytes> {
        self.bytes.get(self.index(bit)?)
    }

    /// Drops the payload of a message, if it is here.
    pub(super) fn take(&mut self, bit: u64) {
        let Some(index) = self.index(bit) else { return };
        self.present &= !bit;
        self.bytes.remove(index);
        // A few remaining payloads must not keep the memory of a full chunk.
        if self.bytes.capacity() > 4 * self.bytes.len() {
            self.bytes.shrink_to_fit();
        }
    }

    /// Copies the payloads of the messages in this bit mask, so that they no longer keep their log entries in
    /// memory.
    pub(super) fn reallocate(&mut self, messages: u64) {
        for (position, payload) in bits(self.present).zip(&mut self.bytes) {
            if messages & (1 << position) != 0 {
                *payload = Bytes::copy_from_slice(payload);
            }
        }
    }
}
