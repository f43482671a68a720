//! *Withholds* all messages from the first open transaction on, so that subscriptions and compaction see only
//! committed data.
//!
//! Filters are evaluated when a message is appended, because its payload may leave memory afterwards. So a
//! subscription has a bit for each withheld message that it matches, and holds that message, but does not
//! count it as waiting. Once no open transaction starts at or before them, the messages are *released* in
//! order, a bounded number in each entry.
//!
//! Invariant: no subscription has a cursor while anything is withheld, or before a message of a transaction.

use std::ops::Range;

use super::backlog::BacklogCopy;
use crate::ids::{Sequence, TimestampMs};
use crate::limits::{FANOUT_MAX, SEND_MESSAGES_MAX};
use crate::queue::Queue;
use crate::queue::collections::seq_map::{bit_of, chunk_of};

/// Compaction ignores that messages were withheld for less than this, ms.
const WITHHELD_MS_MIN: u64 = 1_000;

impl Queue {
    /// Whether the end of this topic's log is withheld.
    pub(crate) fn is_withholding(&self) -> bool {
        self.record_log().is_some_and(|log| log.row.withheld_from != 0)
    }

    /// The first message of this topic that is withheld, or else the next sequence.
    pub(in crate::queue) fn released_end(&self) -> Sequence {
        let withheld_from = self.topic().and_then(super::Topic::withheld_from);
        withheld_from.unwrap_or(self.messages.next_sequence())
    }

    /// Whether [`Self::release_stable`] has work.
    pub(crate) fn has_releasable(&self) -> bool {
        self.is_withholding() && (self.released_end() < self.stable_sequence() || self.is_deleted_topic())
    }

    /// Releases the next messages before the first open transaction. Each subscription must then
    /// [take](Self::take_released) them.
    pub(crate) fn release_stable(&mut self, now_ms: TimestampMs) -> Range<Sequence> {
        // No marker reaches a deleted topic, and its standalone subscriptions still wait for the rest.
        if self.is_deleted_topic()
            && let Some(log) = self.record_log_mut()
        {
            log.transactions.abort_open(SEND_MESSAGES_MAX);
        }
        let subscription_count = self.topic().map_or(0, |topic| topic.subscriptions.len());
        let count_max = SEND_MESSAGES_MAX.min(FANOUT_MAX / subscription_count.max(1));
        let start = self.released_end();
        let end = self.stable_sequence().min(start + count_max as u64).min(self.next_gap(start));
        let next = self.past_gap(end);
        let withheld_from = if next < self.messages.next_sequence() { next } else { 0 };
        if let Some(log) = self.record_log_mut() {
            log.row.withheld_from = withheld_from;
        }
        if self.is_compact() {
            self.postpone_compaction(start..end, now_ms);
            (start..end).for_each(|sequence| self.compact_released(sequence));
        }
        start..end
    }

    /// Postpones compaction after a release, so that readers still get their full time for replaced messages
    /// and tombstones.
    fn postpone_compaction(&mut self, released: Range<Sequence>, now_ms: TimestampMs) {
        let withheld_ms =
            self.messages.get(released.start).map_or(0, |first| now_ms.saturating_sub(first.enqueued_ms));
        let oldest_timed =
            if self.has_kept_tombstones() { self.log_row().tombstones_from } else { self.tail_from() };
        let earlier_ms = self.postponed_ms(oldest_timed);
        if let Some(log) = self.record_log_mut().filter(|_| withheld_ms >= WITHHELD_MS_MIN) {
            log.row.postponed_ms = withheld_ms.max(earlier_ms);
            log.row.postponed_end = released.end;
        }
    }

    fn postponed_ms(&self, sequence: Sequence) -> u64 {
        self.record_log().filter(|log| sequence < log.row.postponed_end).map_or(0, |log| log.row.postponed_ms)
    }

    /// The time from which compaction counts for a message; `None` while it is withheld.
    pub(super) fn compacted_since(
        &self,
        sequence: Sequence,
        enqueued_ms: TimestampMs,
    ) -> Option<TimestampMs> {
        (sequence < self.released_end()).then(|| enqueued_ms.saturating_add(self.postponed_ms(sequence)))
    }

    /// The withheld matches of this subscription; `None` while a replay has yet to find them.
    pub(in crate::queue) fn copy_withheld(&self, topic: &Self) -> Option<BacklogCopy> {
        let is_known = self.replaying().is_none_or(|(_, replaying)| replaying.end <= topic.released_end());
        let matched = self.matches_from(topic.released_end()).filter(|at| !self.is_failed_match(*at));
        is_known.then(|| BacklogCopy::of_matches(matched))
    }

    /// Lets the committed ones of the released messages wait for this subscription, as far as it matches
    /// them. Returns whether it has changed.
    pub(crate) fn take_released(&mut self, topic: &mut Self, released: &Range<Sequence>) -> bool {
        let matched: Vec<Sequence> =
            self.matches_from(released.start).take_while(|sequence| *sequence < released.end).collect();
        for &sequence in &matched {
            let has_failed = self.is_failed_match(sequence);
            if let Some(matches) = self.subscription_mut().and_then(|own| own.matches.as_mut()) {
                matches.change(chunk_of(sequence), |bits| bits & !bit_of(sequence));
            }
            if topic.is_void(sequence) {
                topic.release(sequence);
            } else if has_failed {
                self.add_failed_match(topic, sequence);
            } else {
                self.add_published_match(topic, sequence);
            }
        }
        !matched.is_empty()
    }

    /// Lets a subscription that is at the end of its topic get the withheld messages, too: nobody has seen
    /// them yet. One that makes copies cannot take past messages.
    pub(crate) fn start_at_withheld(&mut self, topic: &mut Self) {
        if topic.is_withholding() && topic.topic().is_some_and(|topic| !topic.copies_for(self.uid())) {
            self.start_at(topic, topic.released_end());
        }
    }

    /// The matches of this subscription from a message on, whether they wait or are withheld.
    pub(super) fn matches_from(&self, from: Sequence) -> impl Iterator<Item = Sequence> {
        let matches = self.subscription().and_then(|subscription| subscription.matches.as_ref());
        matches.into_iter().flat_map(move |matches| matches.iter_from(from))
    }

    /// Whether a cursor cannot go through this topic's log from a message on. It can neither count the gaps
    /// that compaction has left, nor skip the copies of others and what transactions hide.
    pub(super) fn needs_matches_from(&self, sequence: Sequence) -> bool {
        self.is_compact()
            || self.has_copy_from(sequence)
            || self.is_withholding()
            || sequence < self.log_row().transactional_end
    }
}
