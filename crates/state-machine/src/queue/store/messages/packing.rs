//! Packs the chunks of messages that wait on disk: a message then takes about 12 bytes instead of 67.
//!
//! A chunk is packed when its last payload is spilled, and again after each checkpoint that has a change of
//! it. Replicas do that at different times, so nothing but memory may depend on it. A command unpacks at most
//! one chunk for each message that it changes, and packs none unless it loads rows.

use super::Messages;
use super::slot::{Slot, SlotState};
use crate::ids::Sequence;
use crate::queue::collections::seq_map::first_in_chunk;

/// A chunk stays unpacked if a neighbour in a group's chain is more sequences away. Each send and ack changes
/// a neighbour, so with very many groups each would unpack another chunk.
const LINK_DISTANCE_MAX: u64 = 32_768;

/// Whether a message is likely to stay as it is.
fn is_cold(sequence: Sequence, slot: &Slot) -> bool {
    let is_near = |link: Sequence| link == 0 || link.abs_diff(sequence) <= LINK_DISTANCE_MAX;
    slot.state != SlotState::Leased && is_near(slot.next) && is_near(slot.prev)
}

impl Messages {
    /// Packs a chunk, if all its messages wait on disk.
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

    /// Packs the chunks that were unpacked only to change a link.
    pub(super) fn pack_relinked(&mut self) {
        for number in std::mem::take(&mut self.table.relinked_chunks) {
            self.pack_chunk(number);
        }
    }

    /// Drops payloads up to `through` that are durable. Returns the bytes freed.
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
