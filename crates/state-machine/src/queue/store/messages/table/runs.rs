//! Operations on a [`Run`]: several messages of one chunk of 64, given as a bit mask. Each operation looks
//! the chunk up and marks it dirty only once, which is what makes batches cheap.

use bytes::Bytes;

use super::{MessageTable, PageMeta};
use crate::ids::Sequence;
use crate::queue::collections::run::Run;
use crate::queue::collections::seq_map::{bit_of, bits, chunk_of, first_in_chunk};
use crate::queue::store::messages::slot::Slot;

impl PageMeta {
    /// Marks the messages of a run as changed, if they are already in a checkpoint page.
    fn mark_dirty(&mut self, run: Run, dirty_chunks: &mut Vec<u64>) {
        let changed = self.written & run.mask;
        self.dirty |= changed;
        if changed != 0 && !std::mem::replace(&mut self.in_dirty_chunks, true) {
            dirty_chunks.push(run.chunk);
        }
    }
}

impl MessageTable {
    /// The fresh messages (see `PageMeta::fresh`) of a chunk from `first` on; `None` if `first` is not fresh.
    pub(in crate::queue::store::messages) fn fresh_run(&self, first: Sequence) -> Option<Run> {
        let chunk = chunk_of(first);
        let bit = bit_of(first);
        let fresh = self.slots.chunk(chunk)?.meta.fresh;
        (fresh & bit != 0).then_some(Run { chunk, mask: fresh & !(bit - 1) })
    }

    /// Clears the fresh bits of a run. Returns `false` if none was set.
    pub(in crate::queue::store::messages) fn clear_fresh_run(&mut self, run: Run) -> bool {
        let Some(chunk) = self.slots.chunk_mut(run.chunk) else { return false };
        let cleared = chunk.meta.fresh & run.mask;
        chunk.meta.fresh &= !cleared;
        self.fresh_count -= u64::from(cleared.count_ones());
        cleared != 0
    }

    /// Calls `change` for each message of a run in order, and stops when it returns `false`, in which case it
    /// must not have changed that message. It also gets the payload, if that is in memory and not empty.
    /// Returns the messages that were changed.
    pub(in crate::queue::store::messages) fn change_run(
        &mut self,
        run: Run,
        mut change: impl FnMut(Sequence, &mut Slot, Option<&Bytes>) -> bool,
    ) -> Run {
        let mut changed = Run { mask: 0, ..run };
        let Some(chunk) = self.slots.chunk_mut(run.chunk) else { return changed };
        for sequence in run.iter() {
            let Some((slot, meta)) = chunk.entry_with_meta(sequence) else { break };
            let hash_before = slot.hash();
            let ready_before = slot.ready_bytes();
            if !change(sequence, slot, meta.payloads.get(bit_of(sequence))) {
                break;
            }
            self.hash_sum = self.hash_sum.wrapping_sub(hash_before).wrapping_add(slot.hash());
            self.ready_bytes = self.ready_bytes - ready_before + slot.ready_bytes();
            changed.mask |= bit_of(sequence);
        }
        chunk.meta.mark_dirty(changed, &mut self.dirty_chunks);
        changed
    }

    /// Removes leased messages permanently. It skips steps of the general `remove`, because leased messages
    /// are never fresh and have no expiry timer.
    pub(in crate::queue::store::messages) fn remove_leased_run(&mut self, run: Run) {
        let Some(chunk) = self.slots.chunk_mut(run.chunk) else { return };
        let is_emptied = chunk.live() == run.mask;
        for sequence in run.iter() {
            let (slot, meta) = chunk.entry_with_meta(sequence).expect("a lease always names a live message");
            let bit = bit_of(sequence);
            let bytes = u64::from(slot.payload_bytes);
            self.hash_sum = self.hash_sum.wrapping_sub(slot.hash());
            self.bytes -= bytes;
            self.body_bytes -= u64::from(slot.body_bytes);
            if !slot.spilled {
                self.resident_bytes -= bytes;
                self.unwritten_bytes -= if meta.written & bit == 0 { bytes } else { 0 };
            }
            // If the chunk becomes empty, its payloads are dropped with it.
            if !is_emptied {
                meta.payloads.take(bit);
            }
            self.expiries.forget(sequence, false);
            self.rounds.forget(sequence);
            if let Some(history) = self.delivery_history.allocated() {
                history.forget(sequence);
            }
        }
        if let Some(notes) = self.notes.allocated() {
            run.iter().for_each(|sequence| notes.forget(sequence));
        }
        chunk.meta.mark_dirty(run, &mut self.dirty_chunks);
        if let Some(meta) = self.slots.remove_run(run) {
            let page = |at: u64| (first_in_chunk(run.chunk) + at, meta.state_rows & (1 << at) != 0);
            self.removed_pages.extend(bits(meta.page_starts).map(page));
        }
    }
}
