//! The semantics of the fields in `stats.proto`: conditions, filters, sort orders and totals.
//!
//! Nodes respond by these rules, and a client applies the same rules itself for nodes that are too old to do
//! so.

mod condition;
mod selector;

use std::borrow::Borrow;
use std::cmp::Ordering;

use crate::v1::{ListQueueStatsRequest, QueueCondition, QueueOrder, QueueStats, QueueTotals};

pub use condition::{QueueSymptoms, fullness};
pub use selector::QueueSelector;

/// Rows on a page when the request names no number.
const LIMIT_DEFAULT: u32 = 100;
/// Most rows on a page.
const LIMIT_MAX: u32 = 1_000;
/// How long a dead letter may take to pass through an internal queue, ms.
const TRANSIT_MS_MAX: u64 = 10_000;

impl ListQueueStatsRequest {
    /// Whether the queue of this name is left out of rows and totals.
    #[must_use]
    pub fn hides(&self, name: &str) -> bool {
        !self.hidden_prefix.is_empty() && name.starts_with(&self.hidden_prefix)
    }

    /// Whether this queue is omitted because it is internal and needs no attention.
    #[must_use]
    pub fn omits_as_internal(&self, queue: &QueueStats) -> bool {
        let is_in_transit =
            queue.condition() == QueueCondition::DeadLetters && queue.oldest_age_ms < TRANSIT_MS_MAX;
        !self.internal_prefix.is_empty()
            && queue.name.starts_with(&self.internal_prefix)
            && (is_in_transit || !queue.is_in_trouble())
    }

    /// Removes an omitted internal queue from the counts of queues in `totals`. Its messages are still
    /// counted.
    pub fn uncount_if_omitted(&self, queue: &QueueStats, totals: &mut QueueTotals) {
        if self.omits_as_internal(queue) {
            totals.queues = totals.queues.saturating_sub(1);
            totals.in_trouble = totals.in_trouble.saturating_sub(u64::from(queue.is_in_trouble()));
        }
    }

    /// Keeps the rows of this page and of all before it, in order.
    pub fn keep_through_page<R: Borrow<QueueStats>>(&self, rows: &mut Vec<R>) {
        let limit = if self.limit == 0 { LIMIT_DEFAULT } else { self.limit.min(LIMIT_MAX) };
        let count = self.offset.saturating_add(limit) as usize;
        let order = self.order();
        let by_order = |one: &R, other: &R| compare(order, self.reverse, one.borrow(), other.borrow());
        if rows.len() > count {
            rows.select_nth_unstable_by(count, by_order);
            rows.truncate(count);
        }
        rows.sort_unstable_by(by_order);
    }

    /// Keeps the rows of this page, in order.
    pub fn keep_page(&self, rows: &mut Vec<QueueStats>) {
        self.keep_through_page(rows);
        rows.drain(..rows.len().min(self.offset as usize));
    }
}

impl QueueStats {
    /// The number of messages in the queue, in any state.
    #[must_use]
    pub fn message_count(&self) -> u64 {
        self.waiting + self.delayed + self.in_flight + self.parked
    }

    /// Whether the queue's condition is anything other than `Well`.
    #[must_use]
    pub fn is_in_trouble(&self) -> bool {
        self.condition != QueueCondition::Well as i32
    }
}

impl QueueTotals {
    /// Counts a queue.
    pub fn add_queue(&mut self, queue: &QueueStats) {
        self.add_totals(&Self {
            queues: 1,
            in_trouble: u64::from(queue.is_in_trouble()),
            waiting: queue.waiting,
            in_flight: queue.in_flight,
            parked: queue.parked,
            dead_letters: if queue.is_dead_letter_target { queue.message_count() } else { 0 },
            sent_per_second: queue.sent_per_second,
            acked_per_second: queue.acked_per_second,
        });
    }

    /// Counts the queues of other totals.
    pub fn add_totals(&mut self, other: &Self) {
        self.queues += other.queues;
        self.in_trouble += other.in_trouble;
        self.waiting += other.waiting;
        self.in_flight += other.in_flight;
        self.parked += other.parked;
        self.dead_letters += other.dead_letters;
        self.sent_per_second += other.sent_per_second;
        self.acked_per_second += other.acked_per_second;
    }
}

/// Compares two rows by a sort order. `Less` means that `one` comes first.
fn compare(order: QueueOrder, reverse: bool, one: &QueueStats, other: &QueueStats) -> Ordering {
    let by_sent_rate = || other.sent_per_second.total_cmp(&one.sent_per_second);
    let by_order = match order {
        QueueOrder::Name => one.name.cmp(&other.name),
        QueueOrder::Condition => {
            (other.condition, other.waiting).cmp(&(one.condition, one.waiting)).then_with(by_sent_rate)
        }
        QueueOrder::Waiting => other.waiting.cmp(&one.waiting),
        QueueOrder::OldestAge => other.oldest_age_ms.cmp(&one.oldest_age_ms),
        QueueOrder::InFlight => other.in_flight.cmp(&one.in_flight),
        QueueOrder::Parked => other.parked.cmp(&one.parked),
        QueueOrder::SentRate => by_sent_rate(),
        QueueOrder::AckedRate => other.acked_per_second.total_cmp(&one.acked_per_second),
        QueueOrder::Consumers => other.consumers.cmp(&one.consumers),
        QueueOrder::Fullness => other.fullness.total_cmp(&one.fullness),
    };
    let by_order = if reverse { by_order.reverse() } else { by_order };
    by_order.then_with(|| (&one.name, one.uid).cmp(&(&other.name, other.uid)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(query: &ListQueueStatsRequest) -> String {
        let row =
            |(name, waiting): (&str, u64)| QueueStats { name: name.into(), waiting, ..Default::default() };
        let mut rows = [("d", 5), ("b", 0), ("a", 5), ("e", 9), ("c", 0)].map(row).to_vec();
        query.keep_page(&mut rows);
        rows.into_iter().map(|row| row.name).collect()
    }

    #[test]
    fn an_internal_queue_is_omitted_only_while_it_needs_nobody_and_its_messages_always_count() {
        let query = ListQueueStatsRequest { internal_prefix: "~".into(), ..Default::default() };
        for (condition, oldest_age_ms, is_listed) in [
            (QueueCondition::Well, TRANSIT_MS_MAX, false),
            (QueueCondition::DeadLetters, 1, false),
            (QueueCondition::DeadLetters, TRANSIT_MS_MAX, true),
            (QueueCondition::Parked, 1, true),
        ] {
            let mut row = QueueStats { name: "~q".into(), waiting: 3, oldest_age_ms, ..Default::default() };
            row.set_condition(condition);
            let mut totals = QueueTotals::default();
            totals.add_queue(&row);
            query.uncount_if_omitted(&row, &mut totals);
            assert_eq!(QueueSelector::new(&query).unwrap().selects(&row), is_listed);
            let count = u64::from(is_listed);
            assert_eq!((totals.queues, totals.in_trouble, totals.waiting), (count, count, 3));
        }
    }

    #[test]
    fn equal_queues_come_by_name_in_both_directions() {
        let waiting = ListQueueStatsRequest { order: QueueOrder::Waiting.into(), ..Default::default() };
        assert_eq!(page(&waiting), "eadbc");
        assert_eq!(page(&ListQueueStatsRequest { reverse: true, ..waiting }), "bcade");
        assert_eq!(page(&ListQueueStatsRequest { reverse: true, ..Default::default() }), "edcba");
    }

    #[test]
    fn a_page_behind_the_last_row_is_empty() {
        let at = |offset| page(&ListQueueStatsRequest { offset, limit: 2, ..Default::default() });
        assert_eq!([at(0), at(2), at(4), at(5), at(u32::MAX)], ["ab", "cd", "e", "", ""]);
    }
}
