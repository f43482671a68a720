//! Estimates a queue's statistics from what older nodes report, and from earlier reads.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use phalanx_proto::queue_stats::{QueueSymptoms, fullness};
use phalanx_proto::v1;
use tokio::time::Instant;

use crate::admin::{Overflow, QueueInfo};

/// Shortest time between two reads that are kept for rates. One page may make several at once.
const RATE_SPAN_MIN: Duration = Duration::from_secs(1);
/// How long after a delivery a queue counts as having a consumer.
const DELIVERY_REMEMBERED: Duration = Duration::from_secs(60);
/// Most queues that are remembered.
const QUEUES_REMEMBERED_MAX: usize = 10_000;

/// What the lists of queues and topics say about a queue.
#[derive(Debug, Default)]
pub(super) struct ListedQueue {
    pub(super) name: String,
    pub(super) is_subscription: bool,
    pub(super) is_dead_letter_target: bool,
    /// The limits on messages and bytes. A subscription has those of its topic.
    pub(super) limits: (Option<u64>, Option<u64>),
}

/// What earlier reads have seen, by uid.
#[derive(Debug, Default)]
pub(super) struct EarlierReads(BTreeMap<u64, QueueReads>);

#[derive(Debug)]
struct QueueReads {
    /// Rates are averages since this read.
    older: ReadTotals,
    newer: ReadTotals,
    /// When a delivery was last noticed. At first one is assumed, if there ever was one.
    delivered_at: Option<Instant>,
    /// When it was last seen to be empty, or to have a new acknowledgement.
    progressed_at: Instant,
}

#[derive(Clone, Copy, Debug)]
struct ReadTotals {
    at: Instant,
    sent: u64,
    delivered: u64,
    acked: u64,
}

impl EarlierReads {
    /// Estimates the statistics of a queue, except its number of schedules.
    pub(super) fn estimate(&mut self, queue: &ListedQueue, info: &QueueInfo, now: Instant) -> v1::QueueStats {
        let totals = ReadTotals {
            at: now,
            sent: info.sent_total,
            delivered: info.delivered_total,
            acked: info.acked_total,
        };
        let waiting = info.ready.saturating_sub(info.delayed);
        let reads = self.record(info.queue.uid, totals, waiting + info.leased == 0);
        let [sent_per_second, delivered_per_second, acked_per_second] = totals.rates_since(&reads.older);
        let length =
            (info.ready + info.leased + info.parked + info.leaving, queue.limits.0.unwrap_or(u64::MAX));
        let consumers = info.consumers.iter().filter(|one| one.attached || one.window_messages == 0);
        let mut row = v1::QueueStats {
            name: queue.name.clone(),
            uid: info.queue.uid,
            shard: info.queue.shard,
            is_subscription: queue.is_subscription,
            waiting,
            delayed: info.delayed,
            in_flight: info.leased,
            parked: info.parked,
            bytes: info.bytes,
            groups: info.groups,
            oldest_age_ms: info.oldest_age.map_or(0, millis),
            consumers: consumers.count() as u32,
            sent_per_second,
            delivered_per_second,
            acked_per_second,
            fullness: fullness(length, (info.bytes, queue.limits.1.unwrap_or(u64::MAX))),
            dead_letter: info.queue.settings.dead_letter.clone().unwrap_or_default(),
            is_dead_letter_target: queue.is_dead_letter_target,
            trend: vec![waiting],
            sent_total: info.sent_total,
            delivered_total: info.delivered_total,
            acked_total: info.acked_total,
            read_at_ms: SystemTime::UNIX_EPOCH.elapsed().map_or(0, millis),
            ..v1::QueueStats::default()
        };
        let offered_age = info.priorities.iter().map(|priority| priority.oldest_age).max();
        let symptoms = QueueSymptoms {
            waited_ms: offered_age.or(info.oldest_age).map_or(0, millis),
            has_deliverable: offered_age.is_some() || info.leased > 0,
            was_delivering: reads.delivered_at.is_some_and(|at| now - at < DELIVERY_REMEMBERED),
            unacknowledged_ms: millis(now - reads.progressed_at),
            growing_ms: 0,
            drops_oldest: info.queue.settings.overflow != Overflow::Reject,
        };
        symptoms.diagnose(&mut row);
        row
    }

    fn record(&mut self, uid: u64, now: ReadTotals, is_empty: bool) -> &QueueReads {
        if self.0.len() >= QUEUES_REMEMBERED_MAX && !self.0.contains_key(&uid) {
            self.0.retain(|_, reads| now.at - reads.newer.at < DELIVERY_REMEMBERED);
            if self.0.len() >= QUEUES_REMEMBERED_MAX {
                self.0.clear();
            }
        }
        let delivered_at = (now.delivered > 0).then_some(now.at);
        let first = QueueReads { older: now, newer: now, delivered_at, progressed_at: now.at };
        let reads = self.0.entry(uid).or_insert(first);
        if now.delivered > reads.newer.delivered {
            reads.delivered_at = Some(now.at);
        }
        if is_empty || now.acked > reads.newer.acked {
            reads.progressed_at = now.at;
        }
        if now.at - reads.newer.at >= RATE_SPAN_MIN {
            reads.older = reads.newer;
            reads.newer = now;
        }
        reads
    }
}

impl ReadTotals {
    fn rates_since(&self, older: &Self) -> [f64; 3] {
        let seconds = (self.at - older.at).as_secs_f64();
        let rate =
            |now: u64, then: u64| if seconds > 0.0 { now.saturating_sub(then) as f64 / seconds } else { 0.0 };
        [rate(self.sent, older.sent), rate(self.delivered, older.delivered), rate(self.acked, older.acked)]
    }
}

fn millis(duration: Duration) -> u64 {
    duration.as_millis() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A queue with one consumer and a message that has waited for an hour.
    fn info(sent_total: u64, acked_total: u64) -> QueueInfo {
        QueueInfo::from_wire(v1::QueueInfo {
            ready: 1,
            sent_total,
            acked_total,
            priorities: vec![v1::PriorityInfo { priority: 0, oldest_age_ms: 3_600_000 }],
            consumers: vec![v1::ConsumerInfo { attached: true, ..Default::default() }],
            ..Default::default()
        })
        .base
    }

    #[test]
    fn reads_in_quick_succession_have_the_same_earlier_read() {
        let mut earlier = EarlierReads::default();
        let start = Instant::now();
        let mut rate = |ms, sent| {
            earlier
                .estimate(&ListedQueue::default(), &info(sent, 0), start + Duration::from_millis(ms))
                .sent_per_second
        };
        assert_eq!(
            [rate(0, 500), rate(2_000, 700), rate(2_500, 750), rate(4_000, 700)],
            [0.0, 100.0, 100.0, 0.0]
        );
    }

    #[test]
    fn a_queue_is_stalled_only_after_a_minute_of_reads_without_an_acknowledgement() {
        let mut earlier = EarlierReads::default();
        let start = Instant::now();
        let mut is_stalled = |second, acked| {
            let row = earlier.estimate(
                &ListedQueue::default(),
                &info(9, acked),
                start + Duration::from_secs(second),
            );
            row.condition() == v1::QueueCondition::Stalled
        };
        assert_eq!(
            [is_stalled(0, 1), is_stalled(59, 1), is_stalled(60, 1), is_stalled(61, 2)],
            [false, false, true, false]
        );
    }
}
