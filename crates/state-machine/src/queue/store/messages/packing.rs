//! *Packs* (compresses) the slots of chunks of 64 messages whose payloads are only on disk. A message then
//! takes about 12 bytes of memory instead of 67.
//!
//! A chunk is packed when its last payload is dropped from memory, and again after each checkpoint in which
//! it changed. Replicas do this at different times, so nothing but memory use may depend on it. A command
//! unpacks at most one chunk for each message that it changes, and packs none unless it loads rows.

use super::Messages;
use super::slot::{Slot, SlotState};
use crate::ids::Sequence;
use crate::queue::collections::seq_map::first_in_chunk;

/// A chunk stays unpacked if a message's neighbour in its ordering group is further away than this, in
/// sequences. Each send and ack updates a neighbour's link, so with very many groups each would unpack
/// another chunk.
const LINK_DISTANCE_MAX: u64 = 32_768;

/// Whether a message is unlikely to change soon.
fn is_cold(sequence: Sequence, slot: &Slot) -> bool {
    let is_near = |link: Sequence| link == 0 || link.abs_diff(sequence) <= LINK_DISTANCE_MAX;
    slot.state != SlotState::Leased && is_near(slot.next) && is_near(slot.prev)
}

impl Messages {
    /// Packs a chunk if all its messages are durable and cold, and none has its payload in memory.
    pub(super) fn pack_chunk(&mut self, number: u64) {
        let Some(chunk) = self.table.slots.chunk_mut(number) else { return };
        if chunk.meta.payloads.present() != 0 || chunk.live() & !chunk.meta.durable != 0 {
            return;
        }
        chunk.pack_if(|position, slot| is_cold(first_in_chunk(number) + position, slot));
        if chunk.is_packed() {
            if let Some(spans) = self.spans.allocated() {
                spans.pack(number);
            }
            self.table.expiries.pack(number);
        }
    }

    /// Packs the chunks that were unpacked only to update a link of a group's chain.
    pub(super) fn pack_relinked(&mut self) {
        for &number in std::mem::take(&mut self.table.relinked_chunks).iter() {
            self.pack_chunk(number);
        }
    }

    /// Drops the durable payloads up to the sequence `through` from memory, and packs their chunks. Returns
    /// the bytes freed.
    pub(in crate::queue) fn spill(&mut self, through: Sequence) -> u64 {
        let mut spilled_chunks = Vec::new();
        let freed = self.table.spill(through, &mut spilled_chunks);
        spilled_chunks.into_iter().for_each(|number| self.pack_chunk(number));
        freed
    }

    /// How many messages are in packed chunks.
    pub(in crate::queue) fn packed_count(&self) -> u64 {
        let packed = self.table.slots.chunks_from(0).filter(|(_, chunk)| chunk.is_packed());
        packed.map(|(_, chunk)| u64::from(chunk.live().count_ones())).sum()
    }
}
