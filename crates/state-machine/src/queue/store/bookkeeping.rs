//! Tracks a queue's last contribution to the machine's totals, and whether the checkpoint is up to date.
//!
//! The machine marks a queue before it changes it, and recounts it at the end of the entry. So a queue's own
//! code need not report its changes.

use crate::ids::{Sequence, TimestampMs};
use crate::memory_share::IdMemory;
use crate::queue::Queue;

/// A queue's part in the machine's totals and indexes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    pub(crate) digest: u64,
    /// See [`Queue::due_ms`].
    pub(crate) due_ms: Option<TimestampMs>,
    /// See [`Queue::wall_due_ms`].
    pub(crate) wall_due_ms: Option<TimestampMs>,
    /// See [`Queue::fired_ms`].
    pub(crate) fired_ms: Option<TimestampMs>,
    /// Payload bytes in memory.
    pub(crate) resident_bytes: u64,
    /// See [`Queue::producers_idle_since_ms`].
    pub(crate) producers_idle_since_ms: Option<TimestampMs>,
    /// See [`Queue::id_memory`].
    pub(crate) id_memory: IdMemory,
    /// About how many rows the next checkpoint writes.
    pub(crate) dirty_rows: usize,
    /// About how many bytes it writes.
    pub(crate) dirty_bytes: u64,
}

/// [`Counts`] without the padding of its options. Those 32 bytes would put each queue into the allocator's
/// next size class, which is 256 bytes larger.
#[derive(Clone, Copy, Debug, Default)]
struct PackedCounts {
    digest: u64,
    /// The four times, of which `Bookkeeping::has_time` says whether they are set.
    times_ms: [TimestampMs; 4],
    resident_bytes: u64,
    id_memory: IdMemory,
    dirty_rows: usize,
    dirty_bytes: u64,
}

#[derive(Debug)]
pub(in crate::queue) struct Bookkeeping {
    /// Whether the machine recounts the queue at the end of this entry.
    is_touched: bool,
    /// The queue's contribution at the last recount.
    counts: PackedCounts,
    has_time: [bool; 4],
    /// Changed since the last checkpoint.
    is_dirty: bool,
    /// The checkpoint has rows of it.
    is_written: bool,
    /// `start_sequence` at the last checkpoint.
    written_start_sequence: Sequence,
}

impl Bookkeeping {
    /// The bookkeeping of a new queue.
    pub(in crate::queue) fn new() -> Self {
        Self {
            is_touched: false,
            counts: PackedCounts::default(),
            has_time: [false; 4],
            is_dirty: true,
            is_written: false,
            written_start_sequence: 1,
        }
    }

    /// The bookkeeping of a queue that was loaded from a checkpoint.
    pub(in crate::queue) fn loaded(start_sequence: Sequence) -> Self {
        let written_start_sequence = start_sequence;
        Self { is_dirty: false, is_written: true, written_start_sequence, ..Self::new() }
    }

    fn counts(&self) -> Counts {
        let PackedCounts { digest, times_ms, resident_bytes, id_memory, dirty_rows, dirty_bytes } =
            self.counts;
        let time = |position: usize| self.has_time[position].then_some(times_ms[position]);
        Counts {
            digest,
            due_ms: time(0),
            wall_due_ms: time(1),
            fired_ms: time(2),
            producers_idle_since_ms: time(3),
            resident_bytes,
            id_memory,
            dirty_rows,
            dirty_bytes,
        }
    }

    fn set_counts(&mut self, counts: Counts) {
        let Counts { digest, resident_bytes, id_memory, dirty_rows, dirty_bytes, .. } = counts;
        let times = [counts.due_ms, counts.wall_due_ms, counts.fired_ms, counts.producers_idle_since_ms];
        let times_ms = times.map(Option::unwrap_or_default);
        self.has_time = times.map(|time| time.is_some());
        self.counts = PackedCounts { digest, times_ms, resident_bytes, id_memory, dirty_rows, dirty_bytes };
    }

    pub(in crate::queue) fn is_written(&self) -> bool {
        self.is_written
    }

    /// Marks the queue for the next checkpoint, after a change for which the machine may not have marked it.
    pub(in crate::queue) fn mark_dirty(&mut self) {
        self.is_dirty = true;
    }

    /// The checkpoint gets all changes now. Returns whether it has messages that were purged since.
    pub(in crate::queue) fn record_checkpoint(&mut self, start_sequence: Sequence) -> bool {
        let has_garbage = self.is_written && self.written_start_sequence < start_sequence;
        self.is_dirty = false;
        self.is_written = true;
        self.written_start_sequence = start_sequence;
        has_garbage
    }
}

impl Queue {
    /// Notes that the queue is about to change; `false` if that was noted before in this entry.
    pub(crate) fn touch(&mut self) -> bool {
        self.bookkeeping.is_dirty |= !self.bookkeeping.is_touched;
        !std::mem::replace(&mut self.bookkeeping.is_touched, true)
    }

    pub(crate) fn is_touched(&self) -> bool {
        self.bookkeeping.is_touched
    }

    /// Whether it changed since the last checkpoint.
    pub(crate) fn is_dirty(&self) -> bool {
        self.bookkeeping.is_dirty
    }

    /// Its part in the machine's totals, as last counted.
    pub(crate) fn counts(&self) -> Counts {
        self.bookkeeping.counts()
    }

    /// Recounts the queue, and returns its previous and its new counts. Unless `is_open`, it is frozen and
    /// has no timers.
    pub(crate) fn recount(&mut self, is_open: bool) -> (Counts, Counts) {
        let (dirty_rows, dirty_bytes) = self.dirty_estimate();
        let counts = Counts {
            digest: self.digest(),
            due_ms: self.due_ms().filter(|_| is_open),
            wall_due_ms: self.wall_due_ms().filter(|_| is_open),
            fired_ms: self.fired_ms().filter(|_| is_open),
            resident_bytes: self.resident_bytes(),
            producers_idle_since_ms: self.producers_idle_since_ms().filter(|_| is_open),
            id_memory: self.id_memory(),
            dirty_rows,
            dirty_bytes,
        };
        self.bookkeeping.is_touched = false;
        let before = self.bookkeeping.counts();
        self.bookkeeping.set_counts(counts);
        (before, counts)
    }
}
