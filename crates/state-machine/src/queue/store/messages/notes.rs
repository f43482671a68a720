//! *Notes*: a side table for data that few messages have, and that would otherwise enlarge every slot.
//!
//! A note holds either the header changes that consumers have made, or the mark of a scheduled message. The
//! table also holds the positions of yielding messages.

use std::collections::BTreeMap;
use std::sync::Arc;

use prost::Message as _;

use super::yields::Yields;
use super::{DueTime, Messages};
use crate::command::HeaderChanges;
use crate::digest;
use crate::ids::{Sequence, TimestampMs};
use crate::invariants::ensure;
use crate::limits::HEADER_CHANGES_BYTES_MAX;
use crate::queue::collections::lazy::shared_default;
use crate::rows::{MessageStateRow, ScheduleMark};

#[derive(Debug)]
enum Note {
    Headers(Arc<HeaderChanges>),
    Schedule(ScheduleMark),
}

impl Note {
    fn hash(&self, sequence: Sequence) -> u64 {
        match self {
            Self::Headers(changes) => {
                digest::words(162, &[sequence, digest::bytes(&changes.encode_to_vec())])
            }
            Self::Schedule(mark) => digest::words(163, &[sequence, *mark as u64]),
        }
    }

    fn header_bytes(&self) -> u64 {
        if let Self::Headers(changes) = self { changes.bytes() } else { 0 }
    }
}

#[derive(Debug, Default)]
pub(super) struct Notes {
    by_message: BTreeMap<Sequence, Note>,
    pub(super) yields: Yields,
    header_bytes: u64,
    /// Sum of the hashes of all notes.
    pub(super) hash_sum: u64,
}

shared_default!(Notes);

impl Notes {
    pub(super) fn header_changes(&self, sequence: Sequence) -> Option<&Arc<HeaderChanges>> {
        if let Note::Headers(changes) = self.by_message.get(&sequence)? { Some(changes) } else { None }
    }

    pub(super) fn schedule_mark(&self, sequence: Sequence) -> ScheduleMark {
        match self.by_message.get(&sequence) {
            Some(Note::Schedule(mark)) => *mark,
            Some(Note::Headers(_)) | None => ScheduleMark::Unmarked,
        }
    }

    fn put(&mut self, sequence: Sequence, note: Note) {
        self.forget(sequence);
        self.hash_sum = self.hash_sum.wrapping_add(note.hash(sequence));
        self.header_bytes += note.header_bytes();
        self.by_message.insert(sequence, note);
    }

    #[inline(never)]
    pub(super) fn forget(&mut self, sequence: Sequence) {
        self.yields.forget(sequence);
        if let Some(note) = self.by_message.remove(&sequence) {
            self.hash_sum = self.hash_sum.wrapping_sub(note.hash(sequence));
            self.header_bytes -= note.header_bytes();
        }
    }

    /// Frees one entry during teardown. Returns `false` if none was left.
    pub(super) fn pop(&mut self) -> bool {
        self.by_message.pop_first().is_some() | self.yields.pop()
    }
}

impl Messages {
    #[inline]
    pub(in crate::queue) fn header_changes(&self, sequence: Sequence) -> Option<Arc<HeaderChanges>> {
        self.table.notes.if_allocated()?.header_changes(sequence).cloned()
    }

    /// The size of the header changes of all messages, counted by [`HeaderChanges::bytes`].
    pub(in crate::queue) fn header_changes_bytes(&self) -> u64 {
        self.table.notes.header_bytes
    }

    /// A hash that changes whenever any header changes do, and the header changes of all messages.
    pub(in crate::queue) fn all_header_changes(
        &self,
    ) -> (u64, impl Iterator<Item = (Sequence, &Arc<HeaderChanges>)>) {
        let notes = &*self.table.notes;
        (notes.hash_sum, notes.by_message.keys().filter_map(|at| Some((*at, notes.header_changes(*at)?))))
    }

    /// Merges `changes` into the header changes that a message already has.
    pub(in crate::queue) fn change_headers(&mut self, sequence: Sequence, changes: &HeaderChanges) {
        if !changes.changes.is_empty() && self.table.change(sequence, |_| {}).is_some() {
            let all = changes.after(self.header_changes(sequence).as_deref());
            self.table.notes.put(sequence, Note::Headers(Arc::new(all)));
        }
    }

    #[inline]
    pub(in crate::queue) fn is_cancelled(&self, sequence: Sequence) -> bool {
        self.schedule_mark(sequence) == ScheduleMark::Cancelled
    }

    #[inline]
    pub(in crate::queue) fn schedule_mark(&self, sequence: Sequence) -> ScheduleMark {
        self.table.notes.if_allocated().map_or(ScheduleMark::Unmarked, |notes| notes.schedule_mark(sequence))
    }

    /// Sets the schedule mark of a delayed message; `false` if the message is not delayed. In a topic,
    /// `delayed` has exactly the messages whose mark makes the topic hold them.
    pub(in crate::queue) fn set_schedule_mark(&mut self, sequence: Sequence, mark: ScheduleMark) -> bool {
        let Some(until) = self.get(sequence).and_then(|slot| slot.until()) else { return false };
        // The empty change marks the message's checkpoint row as dirty, because that row stores the mark.
        self.table.change(sequence, |_| {});
        self.delayed.remove(&(until.ms(), sequence));
        if mark.is_held() {
            self.delayed.insert_marked(until, sequence, mark);
        }
        match mark {
            ScheduleMark::Unmarked => self.table.notes.forget(sequence),
            _ => self.table.notes.put(sequence, Note::Schedule(mark)),
        }
        true
    }

    /// Sets the due time (machine time) and the mark of a scheduled message.
    pub(in crate::queue) fn set_schedule(
        &mut self,
        sequence: Sequence,
        due_ms: TimestampMs,
        mark: ScheduleMark,
    ) {
        let Some(before_ms) = self.get(sequence).and_then(|slot| slot.due_ms()) else { return };
        self.delayed.remove(&(before_ms, sequence));
        self.table.change(sequence, |slot| slot.delay(Some(DueTime::Machine(due_ms))));
        self.set_schedule_mark(sequence, mark);
    }

    pub(super) fn load_note(&mut self, sequence: Sequence, row: &MessageStateRow) -> Result<(), String> {
        if let Some(changes) = &row.header_changes {
            let fits = self.offers() && changes.bytes() <= HEADER_CHANGES_BYTES_MAX;
            ensure(fits, "changed headers beyond all bounds")?;
            self.change_headers(sequence, changes);
        }
        let mark = ScheduleMark::try_from(row.schedule_mark).map_err(|_| "a message with an unknown mark")?;
        let may_have_mark = !self.offers() || mark.enters_later();
        let fits =
            mark == ScheduleMark::Unmarked || (may_have_mark && self.set_schedule_mark(sequence, mark));
        ensure(fits, "a scheduled message that is not delayed, or has the mark of a topic")
    }

    /// Checks that every note has a message, and recomputes the sums: see [`crate::invariants::check`].
    pub(super) fn check_notes(&self) -> Result<(), String> {
        let notes = &*self.table.notes;
        let mut hash_sum = 0_u64;
        let mut header_bytes = 0;
        for (sequence, note) in &notes.by_message {
            ensure(self.get(*sequence).is_some(), "a note on a message that is gone")?;
            hash_sum = hash_sum.wrapping_add(note.hash(*sequence));
            header_bytes += note.header_bytes();
        }
        ensure((hash_sum, header_bytes) == (notes.hash_sum, notes.header_bytes), "sums of notes are wrong")
    }
}
