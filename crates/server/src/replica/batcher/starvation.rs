//! Finds the queues whose consumers starve: they would take more, but their acks wait for a congested log.
//!
//! A consumer gets one window of messages for each round trip through the log, and producers with larger
//! windows lengthen that round trip. By Little's law, the time that acks have waited in a period tells how
//! many of a queue's leases were only waiting for the log. For a slow or absent consumer, that is next to
//! none, so it never slows a producer.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use phalanx_state_machine::ids::QueueUid;
use tokio::time::Instant;

use super::limits::{ENTRY_BYTES_WORTHWHILE, STARVATION_PERIOD};
use super::log::{Backlog, Log};

/// The log is congested if an entry takes this multiple of its time on an idle log. Where only distance or a
/// slow disk makes acks wait, consumers would gain nothing from fewer sends.
const CONGESTED_FACTOR: u32 = 2;
/// Consumers that together hold fewer messages, and less than a worthwhile entry, could not keep up on an
/// idle log either.
const LEASED_MESSAGES_MIN: u64 = 128;
/// Starvation begins when one in so many leases waits for the log.
const BEGIN_DIVISOR: u64 = 2;
/// It lasts while one in so many does, since yielding shortens the wait.
const LAST_DIVISOR: u64 = 4;

/// What one period has seen.
pub(super) struct Period {
    began: Instant,
    is_congested: bool,
    /// For each queue, the times from submission to commit of all its acks, summed.
    ack_waits: BTreeMap<QueueUid, Duration>,
}

impl Period {
    pub(super) fn new(now: Instant) -> Self {
        Self { began: now, is_congested: false, ack_waits: BTreeMap::new() }
    }

    pub(super) fn ends_at(&self) -> Instant {
        self.began + STARVATION_PERIOD
    }

    pub(super) fn record_entry(&mut self, took: Duration, base_time: Duration) {
        self.is_congested |= took > base_time * CONGESTED_FACTOR;
    }

    pub(super) fn record_acks(&mut self, uid: QueueUid, count: usize, waited: Duration) {
        *self.ack_waits.entry(uid).or_default() += waited * count as u32;
    }

    /// The starved queues, each with the number of its leases. `before` has those of the last period.
    pub(super) fn starved(
        self,
        log: &dyn Log,
        before: &BTreeSet<QueueUid>,
        now: Instant,
    ) -> BTreeMap<QueueUid, u64> {
        let judge = |(uid, waits): (QueueUid, Duration)| {
            let waiting_acks = waits.as_micros().checked_div((now - self.began).as_micros())? as u64;
            if !self.is_congested || waiting_acks == 0 {
                return None;
            }
            let backlog = log.backlog(uid)?;
            is_starved(backlog, waiting_acks, before.contains(&uid)).then_some((uid, backlog.leased))
        };
        self.ack_waits.into_iter().filter_map(judge).collect()
    }
}

fn is_starved(backlog: Backlog, waiting_acks: u64, was_starved: bool) -> bool {
    let Backlog { ready, leased, bytes } = backlog;
    // Less than one more window is a burst that the consumers take up by themselves.
    if ready <= leased {
        return false;
    }
    let leased_bytes = bytes / (ready + leased) * leased;
    let could_keep_up = leased >= LEASED_MESSAGES_MIN || leased_bytes >= ENTRY_BYTES_WORTHWHILE as u64;
    could_keep_up && waiting_acks * if was_starved { LAST_DIVISOR } else { BEGIN_DIVISOR } > leased
}
