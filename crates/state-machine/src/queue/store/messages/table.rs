//! The message table: slots and payloads by sequence, and which of them the checkpoint has.
//!
//! Messages are stored in chunks of 64. Each chunk has bit masks that say which of its messages are in a
//! *page* (a checkpoint row), where the pages start, and which messages have changed since.
//!
//! Invariant: in every chunk, `written` messages come before unwritten ones, because each checkpoint writes
//! all.

mod runs;

use bytes::Bytes;

use super::delivery_history::DeliveryHistory;
use super::expiries::Expiries;
use super::fair_queue::Rounds;
use super::notes::Notes;
use super::payloads::Payloads;
use super::rank::Rank;
use super::slot::Slot;
use super::sparse_pages::SearchMark;
use crate::ids::{Sequence, TimestampMs};
use crate::queue::collections::lazy::{Lazy, shared_default};
use crate::queue::collections::run::Run;
use crate::queue::collections::seq_map::{
    CHUNK, PackedChunk, PackedMap, bit_of, bits, bits_through, chunk_of, first_in_chunk,
};
use crate::reply::Payload;

/// The metadata of one chunk of 64 messages. Each message has a bit in each mask.
#[derive(Debug, Default)]
pub(super) struct PageMeta {
    /// *Fresh* messages: ready, never returned, and without a group, priority or round. They need no other
    /// index, and are found by scanning forward.
    pub(super) fresh: u64,
    /// Messages that are in a page, including settled ones while their page exists.
    pub(super) written: u64,
    /// The `written` messages whose page is known to be durable.
    pub(super) durable: u64,
    /// Messages at which a page starts.
    pub(super) page_starts: u64,
    /// The `page_starts` whose page has a state row.
    pub(super) state_rows: u64,
    /// The `written` messages that have changed since the last checkpoint.
    pub(super) dirty: u64,
    /// Whether the chunk is listed in `MessageTable::dirty_chunks`.
    pub(super) in_dirty_chunks: bool,
    pub(super) search_mark: SearchMark,
    pub(super) payloads: Payloads,
}

#[derive(Debug, Default)]
pub(super) struct MessageTable {
    pub(super) slots: PackedMap<Slot, PageMeta>,
    /// Payload bytes of all live messages.
    pub(super) bytes: u64,
    /// The part of `bytes` that is in memory.
    pub(super) resident_bytes: u64,
    /// The part of `bytes` that is bodies.
    pub(super) body_bytes: u64,
    /// Total body bytes of the ready messages.
    pub(super) ready_bytes: u64,
    /// Sum of the hashes of all live messages.
    pub(super) hash_sum: u64,
    /// Chunks that changed since the last checkpoint, each once. Some may be gone already.
    pub(super) dirty_chunks: Vec<u64>,
    /// Pages to delete because their chunk is gone: the first sequence of each, and whether it has a state
    /// row.
    pub(super) removed_pages: Vec<(Sequence, bool)>,
    /// Chunks whose pages are in a checkpoint that is not known to be durable yet.
    pub(super) unconfirmed_chunks: Vec<u64>,
    /// Chunks that were unpacked only to update a link. Links are not stored, so these chunks are not dirty.
    pub(super) relinked_chunks: Lazy<Vec<u64>>,
    /// Payload bytes that no page row holds yet.
    pub(super) unwritten_bytes: u64,
    /// The chunk at which the search for a fresh message starts. No earlier chunk has one.
    fresh_from: u64,
    pub(super) fresh_count: u64,
    /// The chunk at which spilling starts. No earlier chunk has a payload in memory that could be spilled.
    spill_from: u64,
    /// The sequence at which the search for a message to evict starts.
    pub(super) evictable_from: Sequence,
    pub(super) expiries: Expiries,
    pub(super) rounds: Rounds,
    pub(super) delivery_history: Lazy<DeliveryHistory>,
    pub(super) notes: Lazy<Notes>,
}

shared_default!(Vec<u64>);

impl MessageTable {
    pub(super) fn len(&self) -> u64 {
        self.slots.len() as u64
    }

    #[inline]
    pub(super) fn get(&self, sequence: Sequence) -> Option<Slot> {
        self.slots.get(sequence)
    }

    /// The position of a message in the delivery order.
    pub(super) fn rank_of(&self, sequence: Sequence) -> Option<Rank> {
        self.slots.read(sequence, |slot| self.rounds.rank(sequence, slot))
    }

    /// Appends a message. `payload` is `None` if a topic stores it. For `is_fresh`, see [`PageMeta::fresh`].
    #[inline(always)]
    pub(super) fn append(&mut self, sequence: Sequence, slot: Slot, payload: Option<Bytes>, is_fresh: bool) {
        let bytes = u64::from(slot.payload_bytes);
        let meta = self.push(sequence, slot, is_fresh);
        if let Some(payload) = payload {
            meta.payloads.push(bit_of(sequence), payload);
            self.resident_bytes += bytes;
            self.unwritten_bytes += bytes;
            self.spill_from = self.spill_from.min(chunk_of(sequence));
        }
    }

    /// The payload of a message, or its length if it is not in memory.
    pub(super) fn payload(&self, sequence: Sequence, slot: &Slot) -> Payload {
        if slot.spilled {
            return Payload::Spilled(slot.payload_bytes);
        }
        let chunk = self.slots.chunk(chunk_of(sequence));
        let payload = chunk.and_then(|chunk| chunk.meta.payloads.get(bit_of(sequence)));
        Payload::Resident(payload.cloned().unwrap_or_default())
    }

    #[inline]
    fn push(&mut self, sequence: Sequence, slot: Slot, fresh: bool) -> &mut PageMeta {
        self.hash_sum = self.hash_sum.wrapping_add(slot.hash());
        self.bytes += u64::from(slot.payload_bytes);
        self.body_bytes += u64::from(slot.body_bytes);
        self.ready_bytes += slot.ready_bytes();
        let chunk = chunk_of(sequence);
        let meta = self.slots.push(sequence, slot);
        if fresh {
            meta.fresh |= bit_of(sequence);
            if self.fresh_count == 0 {
                self.fresh_from = chunk;
            }
            self.fresh_count += 1;
        }
        if !meta.in_dirty_chunks {
            meta.in_dirty_chunks = true;
            self.dirty_chunks.push(chunk);
        }
        meta
    }

    /// Changes a message, and updates the hash sum, the totals and the dirty marks. `None` if there is no
    /// such message.
    pub(super) fn change(&mut self, sequence: Sequence, change: impl FnOnce(&mut Slot)) -> Option<&Slot> {
        let (slot, meta) = self.slots.get_with_meta(sequence)?;
        self.hash_sum = self.hash_sum.wrapping_sub(slot.hash());
        self.ready_bytes -= slot.ready_bytes();
        change(slot);
        self.ready_bytes += slot.ready_bytes();
        self.hash_sum = self.hash_sum.wrapping_add(slot.hash());
        let bit = bit_of(sequence);
        if meta.written & bit != 0 {
            meta.dirty |= bit;
            if !meta.in_dirty_chunks {
                meta.in_dirty_chunks = true;
                self.dirty_chunks.push(chunk_of(sequence));
            }
        }
        Some(slot)
    }

    /// Borrows a slot to change its chain links only. Links are neither hashed nor stored, so nothing is
    /// marked dirty.
    pub(super) fn links(&mut self, sequence: Sequence) -> &mut Slot {
        let chunk = self.slots.chunk_mut(chunk_of(sequence)).expect("a chain names live messages only");
        if chunk.is_packed() {
            self.relinked_chunks.push(chunk_of(sequence));
        }
        chunk.at_mut(sequence % CHUNK).expect("a chain names live messages only")
    }

    /// Makes the next search for a message to evict start no later than this one, whose state has changed.
    pub(super) fn allow_eviction_of(&mut self, sequence: Sequence) {
        self.evictable_from = self.evictable_from.min(sequence);
    }

    /// Removes a message permanently.
    pub(super) fn remove(&mut self, sequence: Sequence) -> Option<Slot> {
        let bit = bit_of(sequence);
        let chunk = chunk_of(sequence);
        let mut was_fresh = false;
        let mut was_written = false;
        let mut was_queued = true;
        let removed = self.slots.remove(sequence, |meta| {
            was_fresh = meta.fresh & bit != 0;
            was_written = meta.written & bit != 0;
            meta.fresh &= !bit;
            meta.payloads.take(bit);
            if was_written {
                meta.dirty |= bit;
                was_queued = meta.in_dirty_chunks;
                meta.in_dirty_chunks = true;
            }
        })?;
        if !was_queued {
            self.dirty_chunks.push(chunk);
        }
        let slot = removed.value;
        self.expiries.forget(sequence, slot.state.ttl_runs());
        self.rounds.forget(sequence);
        if let Some(history) = self.delivery_history.allocated() {
            history.forget(sequence);
        }
        if let Some(notes) = self.notes.allocated() {
            notes.forget(sequence);
        }
        self.hash_sum = self.hash_sum.wrapping_sub(slot.hash());
        self.bytes -= u64::from(slot.payload_bytes);
        self.body_bytes -= u64::from(slot.body_bytes);
        self.ready_bytes -= slot.ready_bytes();
        if !slot.spilled {
            self.resident_bytes -= u64::from(slot.payload_bytes);
        }
        if !was_written && !slot.spilled {
            self.unwritten_bytes -= u64::from(slot.payload_bytes);
        }
        self.fresh_count -= u64::from(was_fresh);
        if let Some(meta) = removed.emptied {
            for position in bits(meta.page_starts) {
                self.removed_pages.push((chunk * CHUNK + position, meta.state_rows & (1 << position) != 0));
            }
        }
        Some(slot)
    }

    /// All pages that the checkpoint has or may have: the first sequence of each, and whether it has a state
    /// row.
    pub(super) fn all_pages(&self) -> Vec<(Sequence, bool)> {
        let mut pages = self.removed_pages.clone();
        for (number, chunk) in self.slots.chunks_from(0) {
            let own = bits(chunk.meta.page_starts);
            pages.extend(own.map(|at| (number * CHUNK + at, chunk.meta.state_rows & (1 << at) != 0)));
        }
        pages
    }

    /// The first fresh message. The next search resumes at its chunk.
    pub(super) fn first_fresh(&mut self) -> Option<Sequence> {
        let first = self.peek_first_fresh()?;
        self.fresh_from = chunk_of(first);
        Some(first)
    }

    /// Like [`Self::first_fresh`], but does not advance `fresh_from`.
    pub(super) fn peek_first_fresh(&self) -> Option<Sequence> {
        if self.fresh_count == 0 {
            return None;
        }
        let (chunk, fresh) = self
            .slots
            .chunks_from(self.fresh_from)
            .map(|(number, chunk)| (number, chunk.meta.fresh))
            .find(|(_, fresh)| *fresh != 0)?;
        Some(chunk * CHUNK + u64::from(fresh.trailing_zeros()))
    }

    pub(super) fn has_fresh(&self) -> bool {
        self.fresh_count != 0
    }

    /// Marks a loaded message as fresh.
    pub(super) fn set_fresh(&mut self, sequence: Sequence) {
        if let Some(chunk) = self.slots.chunk_mut(chunk_of(sequence)) {
            chunk.meta.fresh |= bit_of(sequence);
            self.fresh_count += 1;
        }
    }

    /// Clears a message's fresh bit. Returns `false` if it was not set.
    pub(super) fn clear_fresh(&mut self, sequence: Sequence) -> bool {
        self.clear_fresh_run(Run::of(sequence))
    }

    /// Drops one payload from memory. The checkpoint must have it.
    pub(super) fn spill_one(&mut self, sequence: Sequence) {
        let Some((slot, meta)) = self.slots.get_with_meta(sequence) else { return };
        slot.spilled = true;
        self.resident_bytes -= u64::from(slot.payload_bytes);
        meta.payloads.take(bit_of(sequence));
    }

    /// Drops the durable payloads up to the sequence `through` from memory, and adds their chunks to
    /// `spilled_chunks`. Returns the bytes freed.
    pub(super) fn spill(&mut self, through: Sequence, spilled_chunks: &mut Vec<u64>) -> u64 {
        let mut freed = 0;
        let mut clean_so_far = true;
        let last = chunk_of(through);
        for (number, chunk) in self.slots.chunks_from_mut(self.spill_from) {
            if number > last {
                break;
            }
            let may_spill = chunk.meta.durable & bits_through(number, through);
            let resident = chunk.meta.payloads.present() & may_spill;
            for position in bits(resident) {
                let slot = chunk.at_mut(position).expect("only a live message has a payload");
                slot.spilled = true;
                freed += u64::from(slot.payload_bytes);
                chunk.meta.payloads.take(1 << position);
            }
            spilled_chunks.extend((resident != 0).then_some(number));
            // Later calls can skip a chunk only if it, and every chunk before it, has nothing left to spill.
            clean_so_far &= chunk.live() & !may_spill == 0;
            if clean_so_far {
                self.spill_from = number + 1;
            }
        }
        self.resident_bytes -= freed;
        freed
    }

    /// The first message from `from` on that was sent at that time or later.
    pub(super) fn first_since(&self, from: Sequence, time_ms: TimestampMs) -> Option<Sequence> {
        let is_before = |(_, chunk): &(u64, &PackedChunk<Slot, PageMeta>)| {
            let last = chunk.live().checked_ilog2().and_then(|at| chunk.at(at.into()));
            last.is_none_or(|slot| slot.enqueued_ms < time_ms)
        };
        let (number, _) = self.slots.chunks_from(chunk_of(from)).find(|chunk| !is_before(chunk))?;
        let mut rest = self.slots.iter_from(first_in_chunk(number).max(from));
        rest.find(|(_, slot)| slot.enqueued_ms >= time_ms).map(|(sequence, _)| sequence)
    }
}
