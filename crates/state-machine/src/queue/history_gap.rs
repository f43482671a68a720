//! A queue's share of [going back in time](crate::history_gap).

use super::store::consumers::StreamOptions;
use super::{ApplyContext, Queue};
use crate::history_gap::{NUMBERS_PER_MS, SPAN_MS_MAX};
use crate::ids::TimestampMs;
use crate::parts::SEQUENCES_PER_PART;
use crate::reply::ReturnReason;

/// No skip enters the end of a range of sequences, so that a queue can always take messages.
const SKIPPABLE_SEQUENCES: u64 = SEQUENCES_PER_PART / 10 * 9;

impl Queue {
    /// Skips the numbers that a history of `span_ms` can have given. A span of 0 is a promotion below feature
    /// level 11, which skips a fixed number of tokens and offsets, and no sequences.
    pub(crate) fn skip_numbers(&mut self, span_ms: u64, now_ms: TimestampMs) {
        let span_ms = span_ms.min(SPAN_MS_MAX);
        let room = SKIPPABLE_SEQUENCES.saturating_sub(self.messages.next_sequence() % SEQUENCES_PER_PART);
        let sequence_count = (span_ms * NUMBERS_PER_MS).min(room / 2);
        if self.topic().is_some() {
            return self.skip_positions(sequence_count, span_ms, now_ms);
        }
        self.messages.skip_tokens(span_ms * NUMBERS_PER_MS);
        // A subscription has the sequences of its topic.
        if self.subscription().is_none() {
            self.messages.skip_sequences(sequence_count);
        }
    }

    /// Ends all leases and holds. The lost history may have settled them, or given them to others.
    pub(crate) fn end_all_leases(&mut self, context: &mut ApplyContext<'_>) {
        if !self.has_consumers() {
            return;
        }
        self.detach_all(context);
        let numbers: Vec<u64> = self.consumers.iter().map(|(number, _)| number).collect();
        for number in numbers {
            if self.consumers.hold_of(number).is_some() {
                self.end_hold(context, number, ReturnReason::ConsumerLost);
            }
            self.end_leases_of(context, number, ReturnReason::ConsumerLost, usize::MAX);
            self.consumers.set_options(number, StreamOptions::default());
        }
        self.expire_consumers(context);
    }
}
