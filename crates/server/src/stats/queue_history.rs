//! What a node remembers of one queue: its samples, and what its condition depends on.

use super::MonotonicMs;
use super::reading::{RATE_SPAN_MIN_MS, Reading};
use super::sample_ring::{SAMPLE_INTERVAL_MS, Sample, SampleRing};

/// Readings that are kept for rates. The oldest is then 60 to 90 s old.
const READINGS_KEPT: usize = 3;
/// A queue that is younger than this when it is first seen gets rates over its whole life, ms.
const YOUNG_MS: u64 = READINGS_KEPT as u64 * SAMPLE_INTERVAL_MS as u64;
/// Most rounds in a row that may have missed a queue or shard. Averages fill such a gap; after a longer one
/// the history begins anew.
pub(super) const MISSED_ROUNDS_MAX: u64 = 4;

/// The number of a round of sampling on this node, from 1.
pub(super) type Round = u64;

/// The history of one queue.
#[derive(Debug)]
pub(super) struct QueueHistory {
    /// The latest readings, oldest first. Initially they are all the same.
    readings: [Reading; READINGS_KEPT],
    samples: SampleRing,
    /// The first round whose sample is known. For earlier ones `samples` has the best guess.
    first_round: Round,
    /// The round of the newest sample.
    last_round: Round,
    /// Whether the history reaches back to the queue's creation, when it was empty.
    is_from_creation: bool,
    consumer_seen_ms: Option<MonotonicMs>,
    growing_since_ms: Option<MonotonicMs>,
}

/// The recent activity of a queue.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct RecentActivity {
    /// Messages sent, delivered and acknowledged per second.
    pub(super) rates: [f64; 3],
    /// A lower bound on how long the queue has had messages without any acknowledgement, in milliseconds.
    pub(super) unacknowledged_ms: u64,
    pub(super) no_consumer_since_ms: Option<MonotonicMs>,
    pub(super) growing_since_ms: Option<MonotonicMs>,
}

impl QueueHistory {
    /// The history of a queue that is first seen after `last_round`. If it is not young, its totals are from
    /// a time that this node knows nothing of: before its start, or on another shard.
    pub(super) fn new(now: &Reading, age_ms: Option<u64>, last_round: Round) -> Self {
        let young_ms = age_ms.filter(|age_ms| *age_ms <= YOUNG_MS);
        let at_creation =
            |age_ms: u64| Reading { at_ms: now.at_ms - age_ms.cast_signed(), ..Reading::default() };
        let first = young_ms.map_or(*now, at_creation);
        Self {
            readings: [first; READINGS_KEPT],
            samples: SampleRing::steady(first.sample_since(&first, RATE_SPAN_MIN_MS)),
            first_round: last_round + 1,
            last_round,
            is_from_creation: young_ms.is_some(),
            consumer_seen_ms: None,
            growing_since_ms: None,
        }
    }

    pub(super) fn first_round(&self) -> Round {
        self.first_round
    }

    pub(super) fn last_round(&self) -> Round {
        self.last_round
    }

    pub(super) fn has_ring(&self) -> bool {
        self.samples.is_allocated()
    }

    /// The sample of a round; outside of the known ones, the best guess.
    pub(super) fn sample(&self, round: Round) -> Sample {
        self.samples.get(self.last_round.saturating_sub(round) as usize)
    }

    /// Records the reading of a round. Without `may_allocate`, a changed sample discards the earlier ones.
    pub(super) fn record(&mut self, round: Round, now: &Reading, may_allocate: bool) {
        let [_, minute_ago, previous] = self.readings;
        let rounds = round.saturating_sub(self.last_round);
        let is_first = self.last_round < self.first_round;
        if is_first && !self.is_from_creation && now.at_ms - previous.at_ms < RATE_SPAN_MIN_MS {
            // No rate is known yet.
            self.first_round = round + 1;
            self.last_round = round;
            return;
        }
        // What a queue got in its first second is spread over the round, so that sums of queues are right.
        let span_min_ms =
            if is_first && self.is_from_creation { SAMPLE_INTERVAL_MS } else { RATE_SPAN_MIN_MS };
        let sample = now.sample_since(&previous, span_min_ms);
        let lacks_room = !may_allocate && !self.has_ring() && sample != self.samples.get(0);
        if lacks_room || rounds > MISSED_ROUNDS_MAX + 1 || is_first && !self.is_from_creation {
            self.samples = SampleRing::steady(sample);
            self.first_round = round;
        } else {
            (0..rounds).for_each(|_| self.samples.push(sample));
        }
        // A dip that is made up for within a minute does not end the growth.
        self.growing_since_ms = match self.growing_since_ms {
            None => (now.waiting > previous.waiting).then_some(previous.at_ms),
            since => since.filter(|_| now.waiting > minute_ago.waiting.min(previous.waiting)),
        };
        if now.consumers > 0 || now.delivered_total > previous.delivered_total {
            // Without a consumer now, one was there at some time since the previous reading.
            let seen_ms = if now.consumers > 0 { now.at_ms } else { previous.at_ms };
            self.consumer_seen_ms = self.consumer_seen_ms.max(Some(seen_ms));
        }
        self.readings = [minute_ago, previous, *now];
        self.last_round = round;
    }

    /// Compares a reading between two rounds with the oldest one that is kept.
    pub(super) fn recent_activity(&mut self, now: &Reading) -> RecentActivity {
        let oldest = &self.readings[0];
        if now.consumers > 0 {
            self.consumer_seen_ms = Some(now.at_ms);
        }
        let is_busy = |reading: &&Reading| reading.waiting > 0 || reading.in_flight > 0;
        let silent = self.readings.iter().rev().take_while(is_busy);
        let silent_since = silent.take_while(|reading| reading.acked_total == now.acked_total).last();
        RecentActivity {
            rates: now.rates_since(oldest, RATE_SPAN_MIN_MS),
            unacknowledged_ms: silent_since
                .map_or(0, |since| (now.at_ms - since.at_ms).max(0).cast_unsigned()),
            no_consumer_since_ms: self.consumer_seen_ms.filter(|_| now.consumers == 0),
            growing_since_ms: self.growing_since_ms.filter(|_| now.waiting > oldest.waiting),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A queue at a second, with what was ever sent and acknowledged.
    fn at(second: i64, sent: u64, acked: u64) -> Reading {
        Reading {
            at_ms: second * 1_000,
            sent_total: sent,
            delivered_total: acked,
            acked_total: acked,
            waiting: (sent - acked) as u32,
            ..Reading::default()
        }
    }

    /// An old queue that was first seen by round 1 at second 0, with a reading for each round.
    fn sampled(readings: &[Reading]) -> QueueHistory {
        let mut history = QueueHistory::new(&readings[0], None, 0);
        (1..).zip(readings).for_each(|(round, reading)| history.record(round, reading, true));
        history
    }

    #[test]
    fn a_queue_that_is_seconds_old_has_rates_over_its_life() {
        let rates = |age_ms, now| QueueHistory::new(&now, Some(age_ms), 0).recent_activity(&now).rates;
        assert_eq!(rates(4_000, at(1, 400, 100)), [100.0, 25.0, 25.0]);
        assert_eq!(rates(1, at(1, 1, 0)), [1.0, 0.0, 0.0]);
    }

    #[test]
    fn totals_from_before_the_start_of_the_node_are_no_traffic() {
        let mut history = QueueHistory::new(&at(0, 9_000_000, 0), Some(3_600_000), 0);
        assert_eq!(history.recent_activity(&at(0, 9_000_000, 0)).rates, [0.0; 3]);
        history.record(1, &at(0, 9_000_000, 0), true);
        history.record(2, &at(30, 9_000_300, 0), true);
        assert_eq!((history.first_round(), history.sample(2).sent_per_second), (2, 10.0));
    }

    #[test]
    fn rates_forget_what_is_more_than_90_seconds_ago() {
        let mut history = sampled(&[at(0, 0, 0), at(30, 700, 700), at(60, 700, 700)]);
        assert_eq!(history.recent_activity(&at(70, 700, 700)).rates, [10.0; 3]);
        history.record(4, &at(90, 700, 700), true);
        assert_eq!(history.recent_activity(&at(90, 700, 700)).rates, [0.0; 3]);
    }

    #[test]
    fn a_short_gap_is_filled_with_averages_and_a_long_one_ends_the_history() {
        let mut history = sampled(&[at(0, 0, 0), at(30, 30, 30)]);
        history.record(5, &at(120, 930, 930), true);
        assert_eq!([2, 3, 4, 5].map(|round| history.sample(round).sent_per_second), [1.0, 10.0, 10.0, 10.0]);
        assert_eq!(history.first_round(), 2);
        history.record(11, &at(300, 930, 930), true);
        assert_eq!(history.first_round(), 11);
    }

    #[test]
    fn growth_outlasts_a_dip_and_ends_when_the_backlog_shrinks() {
        let mut history =
            sampled(&[at(0, 0, 0), at(30, 0, 0), at(60, 50, 0), at(90, 90, 0), at(120, 90, 10)]);
        assert_eq!(history.recent_activity(&at(125, 100, 10)).growing_since_ms, Some(30_000));
        assert_eq!(history.recent_activity(&at(125, 100, 100)).growing_since_ms, None);
        history.record(6, &at(150, 90, 20), true);
        assert_eq!(history.recent_activity(&at(155, 900, 20)).growing_since_ms, None);
    }

    #[test]
    fn time_without_acknowledgements_counts_only_while_there_were_messages() {
        let silence = |readings: &[Reading], now| sampled(readings).recent_activity(&now).unacknowledged_ms;
        assert_eq!(silence(&[at(0, 5, 1), at(30, 5, 1), at(60, 5, 1)], at(70, 5, 1)), 70_000);
        assert_eq!(silence(&[at(0, 1, 1), at(30, 1, 1), at(60, 5, 1)], at(70, 5, 1)), 10_000);
        assert_eq!(silence(&[at(0, 5, 1), at(30, 5, 1), at(60, 5, 1)], at(70, 5, 2)), 0);
    }

    #[test]
    fn a_consumer_is_missed_since_it_was_last_seen() {
        let attached = |second| Reading { consumers: 1, ..at(second, 0, 0) };
        let mut history = sampled(&[at(0, 0, 0), at(30, 0, 0)]);
        assert_eq!(history.recent_activity(&at(31, 0, 0)).no_consumer_since_ms, None);
        assert_eq!(history.recent_activity(&attached(40)).no_consumer_since_ms, None);
        history.record(3, &at(60, 1, 1), true);
        assert_eq!(history.recent_activity(&at(61, 1, 1)).no_consumer_since_ms, Some(40_000));
    }
}
