//! Payloads that are in memory, for a chunk of messages.
//!
//! They are kept apart from the messages, since most of a backlog have no payload in memory. Invariant:
//! `bytes` has a payload for each bit of `present`, in the same order.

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
    /// Which messages have their payload here.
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

    pub(super) fn take(&mut self, bit: u64) {
        let Some(index) = self.index(bit) else { return };
        self.present &= !bit;
        self.bytes.remove(index);
        // A few remaining payloads must not keep the memory of a full chunk.
        if self.bytes.capacity() > 4 * self.bytes.len() {
            self.bytes.shrink_to_fit();
        }
    }

    /// Moves the payloads of these messages into allocations of their own.
    pub(super) fn reallocate(&mut self, messages: u64) {
        for (position, payload) in bits(self.present).zip(&mut self.bytes) {
            if messages & (1 << position) != 0 {
                *payload = Bytes::copy_from_slice(payload);
            }
        }
    }
}
