//! The *books* (ledger of accepted and ended messages) of a topic. They count records, but neither
//! transaction markers nor the copies that subscriptions have made.

use std::ops::Range;

use super::Routes;
use crate::books::{BooksRow, EndReason, EndRow, QueueBooks};
use crate::command::Marker;
use crate::ids::{Offset, Sequence};
use crate::queue::Queue;
use crate::queue::store::messages::NO_GROUP;
use crate::wall_clock::ApplyTime;

/// The maximum number of runs of offsets that a topic remembers. Beyond that, the oldest gap keeps only its
/// size.
const AGED_OUT_RUNS_MAX: usize = 64;
/// The maximum number of messages that the deletion of a topic looks at. Of older ones it counts the offsets.
const LAGGING_MESSAGES_MAX: usize = 16_384;

impl Queue {
    /// The records of all live messages of a topic.
    pub(in crate::queue) fn stored_records(&self) -> u64 {
        let Some(topic) = self.topic() else { return 0 };
        (self.messages.record_count() + topic.copies.scheduled_count).saturating_sub(topic.copies.count())
    }

    /// How many of the records that are `here` nobody misses when their topic is deleted, and how they end.
    /// Subscriptions count their own backlogs, and readers of offsets must have been reported.
    pub(in crate::queue) fn settled_by_deletion(&mut self, here: u64) -> (EndReason, u64) {
        let entered = here.saturating_sub(self.topic().map_or(0, |topic| topic.copies.scheduled_count));
        if !self.keeps_log() {
            return (EndReason::Routed, entered);
        }
        let Some(from) = self.books.counts.row.lagging_from else { return (EndReason::AgedOut, entered) };
        let bounds = self.log_bounds();
        let from = from.max(bounds.first_offset);
        let mut unread = 0;
        let mut unseen = 0;
        let newest = self.messages.iter_down_from(self.messages.next_sequence());
        for (position, (sequence, _)) in newest.take(LAGGING_MESSAGES_MAX).enumerate() {
            let start = self.messages.span_of(sequence).offset(sequence);
            if !self.is_void(sequence) {
                unread += overlap([start, start + self.records_in(sequence)], [from, Offset::MAX]);
            }
            if start < from {
                break;
            }
            if position + 1 == LAGGING_MESSAGES_MAX {
                unseen = start - from;
            }
        }
        let has_gaps =
            self.log_row().transactional_end != 0 || bounds.first_offset + here != bounds.end_offset;
        self.books.counts.row.is_upper_bound |= unseen > 0 && has_gaps;
        (EndReason::AgedOut, entered.saturating_sub(unread + unseen))
    }

    /// Whether a message of a topic has yet to enter it. Until then it is hidden among the copies.
    pub(super) fn is_scheduled_original(&self, sequence: Sequence) -> bool {
        self.messages.schedule_mark(sequence).enters_later()
            && self.is_copy(sequence)
            && self.recipient_of(sequence).is_none()
    }

    /// Notes the records of the last publish that nobody will read. They are counted when records leave,
    /// which is nearly always in the same entry, so no message needs a mark.
    pub(super) fn note_unrouted(&mut self) {
        let Some(routes) = self.routes_that_may_miss() else { return };
        let unrouted = routes.sequences.clone().filter(|sequence| self.is_unrouted(*sequence));
        let count: u64 = unrouted.map(|sequence| self.records_in(sequence)).sum();
        if count > 0 {
            self.books.counts.row.unrouted_here += count;
        }
    }

    /// The routes of the last publish, unless a subscription or the log takes every message.
    pub(super) fn routes_that_may_miss(&self) -> Option<&Routes> {
        Some(&self.topic()?.routes).filter(|routes| routes.unfiltered.is_empty() && !self.keeps_log())
    }

    /// Whether no filter has taken a message of the last publish.
    pub(super) fn is_unrouted(&self, sequence: Sequence) -> bool {
        let matches = self.topic().map_or(&[][..], |topic| &topic.routes.matches);
        matches.binary_search_by_key(&sequence, |(matched, _)| *matched).is_err()
            && self.copies_of(sequence).is_empty()
    }

    /// Counts the records of a message that is about to leave its topic.
    pub(super) fn count_leaving_records(&mut self, sequence: Sequence) {
        let mut count = self.records_in(sequence);
        let reason = self.reason_to_leave(sequence);
        let unrouted_here = self.books.counts.row.unrouted_here;
        if unrouted_here > 0 {
            let unrouted = if reason.is_unread() { 0 } else { count.min(unrouted_here) };
            // An unrouted record may have been cancelled or aborted instead.
            let staying = self.stored_records().saturating_sub(count);
            self.books.counts.row.unrouted_here = staying.min(unrouted_here - unrouted);
            self.count_end(EndReason::NoRoute, unrouted);
            count -= unrouted;
        }
        self.count_end(reason, count);
        if reason == EndReason::AgedOut && count > 0 {
            let start = self.messages.span_of(sequence).offset(sequence);
            add_run(&mut self.books.counts.row, start, start + count);
            self.count_end(EndReason::Retention, overlap([start, start + count], self.awaited_offsets()));
        }
    }

    /// Counts those of these records that lie before the start of the log as unread, each at most once. Some
    /// may still be stored, for a subscription or during a large trim, and are counted when they leave.
    pub(crate) fn report_unread(&mut self, offsets: Range<Offset>, now: ApplyTime) {
        if offsets.end == Offset::MAX {
            self.books.counts.row.lagging_from = Some(offsets.start);
        }
        let awaited = self.awaited_offsets();
        let from = offsets.start.max(self.books.counts.row.reported_end);
        let end = offsets.end.min(self.log_bounds().first_offset);
        if from >= end {
            return;
        }
        let first = self.messages.iter().next().map(|(sequence, _)| sequence);
        let stored_from = first.map_or(Offset::MAX, |first| self.messages.span_of(first).offset(first));
        let trimmed_end = stored_from + self.trimmed_of_first();
        let trimmed = [stored_from, trimmed_end];
        let gone = take_runs(&mut self.books.counts.row, from, end);
        let unread = gone.saturating_add(overlap(trimmed, [from, end]) + overlap(trimmed, awaited));
        // This takes in an earlier report of the same entry.
        self.finish_books(now);
        let aged_out = self.books(now.wall_ms()).count(EndReason::AgedOut);
        self.count_end(EndReason::Retention, unread.min(aged_out));
        let still_awaits = overlap(awaited, [trimmed_end, Offset::MAX]) > 0;
        let row = &mut self.books.counts.row;
        row.awaited_from = trimmed_end.max(if still_awaits { row.awaited_from } else { from }).min(end);
        row.reported_end = end;
    }

    fn awaited_offsets(&self) -> [Offset; 2] {
        [self.books.counts.row.awaited_from, self.books.counts.row.reported_end]
    }

    /// Adds the trimmed part of the first batch to what has aged out, and takes out what was reported unread.
    pub(in crate::queue) fn split_aged_out(&self, books: &mut QueueBooks) {
        let trimmed = self.trimmed_of_first().min(books.here);
        let aged_out = books.count(EndReason::AgedOut) + trimmed;
        let unread = books.count(EndReason::Retention).min(aged_out);
        books.here -= trimmed;
        EndRow::of(&mut books.ends, EndReason::AgedOut).count = aged_out - unread;
        EndRow::of(&mut books.ends, EndReason::Retention).count = unread;
    }

    /// How many records of the first batch were trimmed. A trim can end within a batch, which stays stored as
    /// a whole.
    fn trimmed_of_first(&self) -> u64 {
        let first = self.messages.iter().next().map(|(sequence, _)| sequence);
        let Some(first) = first.filter(|first| *first == self.log_row().retain_from && !self.is_void(*first))
        else {
            return 0;
        };
        let trimmed = self.log_row().start_offset.saturating_sub(self.messages.span_of(first).offset(first));
        trimmed.min(self.records_in(first))
    }

    /// Whether its messages can be read without a subscription that matched them.
    fn keeps_log(&self) -> bool {
        self.retains() || self.is_compact()
    }

    pub(super) fn records_in(&self, sequence: Sequence) -> u64 {
        if self.is_copy(sequence) {
            return 0;
        }
        if self.record_log().is_none() {
            return 1;
        }
        let span = self.messages.span_of(sequence);
        u64::from(span.extra) + u64::from(span.marker() == Marker::None)
    }

    fn reason_to_leave(&self, sequence: Sequence) -> EndReason {
        if self.is_void(sequence) {
            return EndReason::Aborted;
        }
        if self.messages.is_cancelled(sequence) {
            return EndReason::Cancelled;
        }
        if !self.keeps_log() {
            return EndReason::Routed;
        }
        let is_replaced = self.is_compact()
            && sequence >= self.log_row().keys_from
            && self.messages.get(sequence).is_some_and(|slot| slot.group != NO_GROUP && !slot.is_tombstone());
        if is_replaced { EndReason::Superseded } else { EndReason::AgedOut }
    }
}

/// How many offsets two runs share.
fn overlap([start, end]: [Offset; 2], [other_start, other_end]: [Offset; 2]) -> u64 {
    end.min(other_end).saturating_sub(start.max(other_start))
}

/// Adds offsets to runs. Subscriptions can hold messages back, so they do not always leave in order.
fn add_run(row: &mut BooksRow, start: Offset, end: Offset) {
    let start = start.max(row.reported_end);
    if start >= end {
        return;
    }
    let BooksRow { aged_out_runs: bounds, forgotten_offsets: forgotten, .. } = row;
    let next = bounds.partition_point(|bound| *bound <= start);
    if !next.is_multiple_of(2) {
        // They lie in a forgotten gap.
        *forgotten = forgotten.saturating_sub(end - start);
        return;
    }
    match (next > 0 && bounds[next - 1] == start, bounds.get(next) == Some(&end)) {
        (true, true) => _ = bounds.drain(next - 1..=next),
        (true, false) => bounds[next - 1] = end,
        (false, true) => bounds[next] = start,
        (false, false) => {
            _ = bounds.splice(next..next, [start, end]);
            // The run with the forgotten gaps must stay the first one.
            let displaces_first = next == 0 && *forgotten > 0 && bounds.len() > 2;
            if displaces_first || bounds.len() > 2 * AGED_OUT_RUNS_MAX {
                *forgotten = forgotten.saturating_add(bounds[2].saturating_sub(bounds[1]));
                bounds.drain(1..3);
            }
        }
    }
}

/// Forgets the runs before `end`, and returns how many records they had from `from` on.
fn take_runs(row: &mut BooksRow, from: Offset, end: Offset) -> u64 {
    let bounds = std::mem::take(&mut row.aged_out_runs);
    let (runs, _) = bounds.as_chunks::<2>();
    let mut count: u64 = 0;
    for &[run_start, run_end] in runs {
        let mut records = overlap([run_start, run_end], [from, end]);
        if run_start < end && row.forgotten_offsets > 0 {
            // Of a part of this run, only the most that it can have is known.
            let length = run_end.saturating_sub(run_start);
            row.is_upper_bound |= (1..length).contains(&records);
            records = records.min(length.saturating_sub(std::mem::take(&mut row.forgotten_offsets)));
        }
        count = count.saturating_add(records);
        if run_end > end {
            row.aged_out_runs.extend([run_start.max(end), run_end]);
        }
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_records(offsets: impl IntoIterator<Item = Offset>) -> BooksRow {
        let mut row = BooksRow::default();
        offsets.into_iter().for_each(|start| add_run(&mut row, start, start + 1));
        row
    }

    #[test]
    fn runs_join_in_any_order() {
        let mut row = with_records([4, 5, 1, 0, 3, 2, 8]);
        assert_eq!(row.aged_out_runs, [0, 6, 8, 9]);
        assert_eq!(take_runs(&mut row, 1, 4), 3);
        assert_eq!(row.aged_out_runs, [4, 6, 8, 9]);
    }

    #[test]
    fn a_count_over_forgotten_gaps_is_exact_or_says_that_it_is_not() {
        let count_from = |from| {
            let mut row = with_records((10..1_000).step_by(2).chain([11, 3]));
            assert_eq!(row.aged_out_runs.len(), 2 * AGED_OUT_RUNS_MAX);
            (take_runs(&mut row, from, 1_000), row.is_upper_bound)
        };
        assert_eq!([0, 900, 100].map(count_from), [(497, false), (50, false), (497, true)]);
    }
}
