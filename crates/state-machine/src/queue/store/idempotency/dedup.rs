//! The log of deduplication ids. Most count for the queue's window, but two kinds are *retained* for longer:
//! ids that count while their message is queued, and *recent* ids, which count until enough newer ones have
//! come.
//!
//! A retained id at the front of the log stops the sweep, so an idle queue has no work to do. New ids move it
//! to the back, so one message that waits for days does not keep all later ids in memory.
//!
//! Recent ids are numbered within their scope. The last number of each scope is an entry of the same log, so
//! checkpoints, digests and backups need no extra state.

use phalanx_levels::Feature;

use super::id_window::WindowEntry;
use super::{IdRetention, Idempotency, Original};
use crate::ids::{Id128, TimestampMs};
use crate::limits::{DEDUP_RECENT_IDS, DEDUP_WINDOW_DEFAULT_MS};
use crate::queue::store::messages::{Messages, SlotState};

/// The id of a marker entry that invalidates all recent ids before it. Stored, like [`counter_id`].
const PURGE_ID: Id128 = Id128 { hi: u64::MAX, lo: 1 << 32 };
/// The number of scopes is unlimited. So if a log with more entries than this runs out of room, recent ids
/// lose their protection and end with their window.
const PROTECTED_ENTRIES_MAX: usize = 5 * DEDUP_RECENT_IDS as usize;

/// The id of the entry that holds the last number of a scope.
fn counter_id(scope: u32) -> Id128 {
    Id128 { hi: u64::MAX, lo: scope.into() }
}

impl Original {
    /// Whether the original message still waits or is in flight.
    pub(in crate::queue) fn is_queued(self, messages: &Messages) -> bool {
        messages
            .get(self.sequence)
            .is_some_and(|slot| !matches!(slot.state, SlotState::Parked | SlotState::Leaving))
    }
}

impl Idempotency {
    /// The original message of an id that still counts, and the end of the id's window.
    pub(in crate::queue) fn original_of(
        &self,
        id: Id128,
        messages: &Messages,
        now_ms: TimestampMs,
    ) -> Option<(Original, TimestampMs)> {
        let entry = self.dedup.newest(id)?;
        let is_in_window = entry.until_ms > now_ms && entry.value.retention != IdRetention::WhileQueued;
        (is_in_window || self.is_retained(&entry, messages)).then_some((entry.value, entry.until_ms))
    }

    /// Remembers an id. Also examines up to two old entries for each new one, so that a busy queue needs no
    /// sweep.
    pub(in crate::queue) fn remember_original(
        &mut self,
        id: Id128,
        mut original: Original,
        window_ms: u64,
        messages: &Messages,
        now_ms: TimestampMs,
    ) {
        let is_recent = original.retention == IdRetention::Recent;
        // A recent id adds two entries: itself and its scope's counter.
        let mut steps = if is_recent { 4 } else { 2 };
        self.compact_dedup(messages, now_ms, false, &mut steps);
        let until_ms = now_ms.saturating_add(window_ms);
        if is_recent {
            original.number_in_scope =
                self.last_number(original.scope).map_or(0, |last| last.wrapping_add(1));
            self.dedup.push(counter_id(original.scope), until_ms, &original);
        }
        self.dedup.push(id, until_ms, &original);
    }

    /// Invalidates all deduplication ids, except those that count while their messages are queued.
    pub(in crate::queue) fn end_dedup_ids(&mut self, now_ms: TimestampMs, level: u32) {
        if Feature::DedupOptions.is_in(level) && self.dedup.len() > 0 {
            self.dedup.push(PURGE_ID, now_ms, &Original::plain(0));
        }
        self.shorten_dedup_window(now_ms, level);
    }

    /// When the oldest entry can be evicted; `None` if there is none, or if it is retained.
    #[inline]
    pub(super) fn dedup_due_ms(&self, messages: &Messages) -> Option<TimestampMs> {
        self.dedup.at(0).filter(|first| !self.is_retained(first, messages)).map(|first| first.until_ms)
    }

    /// Evicts expired entries from the front, at most `budget`. Stops at the first retained one.
    pub(super) fn forget_dedup(&mut self, messages: &Messages, now_ms: TimestampMs, budget: &mut usize) {
        while *budget > 0 && self.dedup_due_ms(messages).is_some_and(|due_ms| due_ms <= now_ms) {
            *budget -= 1;
            self.dedup.pop();
        }
    }

    /// Like [`Self::forget_dedup`], but moves retained entries to the back instead of stopping. `is_full`
    /// says that the log is out of room.
    pub(super) fn compact_dedup(
        &mut self,
        messages: &Messages,
        now_ms: TimestampMs,
        is_full: bool,
        budget: &mut usize,
    ) {
        for _ in 0..self.dedup.len().min(*budget) {
            let Some(first) = self.dedup.at(0).filter(|first| first.until_ms <= now_ms) else { return };
            if self.is_retained(&first, messages) && self.is_newest(&first) {
                if first.value.retention == IdRetention::WhileQueued {
                    // The time of such an entry only says when it may be moved again.
                    self.dedup.push(first.id, now_ms.saturating_add(DEDUP_WINDOW_DEFAULT_MS), &first.value);
                } else if !is_full || self.dedup.len() <= PROTECTED_ENTRIES_MAX {
                    self.dedup.push(first.id, first.until_ms, &first.value);
                }
            }
            *budget -= 1;
            self.dedup.pop();
        }
    }

    fn is_retained(&self, entry: &WindowEntry<Original>, messages: &Messages) -> bool {
        match entry.value.retention {
            IdRetention::Window => false,
            IdRetention::WhileQueued => entry.value.is_queued(messages),
            IdRetention::Recent => self.is_recent(entry),
        }
    }

    fn is_recent(&self, entry: &WindowEntry<Original>) -> bool {
        let later_count = |last: u32| u64::from(last.wrapping_sub(entry.value.number_in_scope));
        self.is_newest(entry)
            && self.last_number(entry.value.scope).is_some_and(|last| later_count(last) < DEDUP_RECENT_IDS)
            && self.dedup.newest(PURGE_ID).is_none_or(|purge| purge.ordinal < entry.ordinal)
    }

    fn last_number(&self, scope: u32) -> Option<u32> {
        Some(self.dedup.newest(counter_id(scope))?.value.number_in_scope)
    }

    fn is_newest(&self, entry: &WindowEntry<Original>) -> bool {
        self.dedup.newest(entry.id).is_some_and(|newest| newest.ordinal == entry.ordinal)
    }
}
