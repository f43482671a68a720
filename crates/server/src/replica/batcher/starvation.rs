//! Detects the queues whose consumers *starve*: they could process more, but their acks wait for a congested
//! log. Sends to those queues then [yield](super::yielding).
//!
//! A consumer gets one window of messages for each round trip through the log, and producers with larger
//! windows lengthen that round trip. By Little's law, the total time that acks have waited, divided by the
//! length of the period, is the mean number of leases that were only waiting for the log. For a slow or
//! absent consumer that number is near zero, so such a consumer never slows a producer.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use phalanx_state_machine::ids::QueueUid;
use tokio::time::Instant;

use super::limits::{ENTRY_BYTES_WORTHWHILE, STARVATION_PERIOD};
use super::log::{Backlog, Log};

/// The log is congested if an entry takes this multiple of its latency on an idle log. Where acks wait only
/// because of distance or a slow disk, consumers would gain nothing from fewer sends.
const CONGESTED_FACTOR: u32 = 2;
/// Minimum number of leases for starvation. Consumers that together hold fewer messages, and fewer than
/// `ENTRY_BYTES_WORTHWHILE` bytes, could not keep up on an idle log either.
const LEASED_MESSAGES_MIN: u64 = 128;
/// Starvation begins when more than 1/`BEGIN_DIVISOR` of the leases wait for the log.
const BEGIN_DIVISOR: u64 = 2;
/// Starvation continues while more than 1/`CONTINUE_DIVISOR` of the leases wait. This threshold is lower,
/// because yielding itself shortens the wait.
const CONTINUE_DIVISOR: u64 = 4;

/// The measurements of one [`STARVATION_PERIOD`].
pub(super) struct StarvationPeriod {
    began: Instant,
    is_congested: bool,
    /// For each queue, the sum of the latencies of all its acks, from submission to commit.
    ack_waits: BTreeMap<QueueUid, Duration>,
}

impl StarvationPeriod {
    pub(super) fn new(now: Instant) -> Self {
        Self { began: now, is_congested: false, ack_waits: BTreeMap::new() }
    }

    pub(super) fn ends_at(&self) -> Instant {
        self.began + STARVATION_PERIOD
    }

    /// Records an entry's latency. `base_time` is the latency of an entry that does not queue.
    pub(super) fn record_entry(&mut self, took: Duration, base_time: Duration) {
        self.is_congested |= took > base_time * CONGESTED_FACTOR;
    }

    pub(super) fn record_acks(&mut self, uid: QueueUid, count: usize, waited: Duration) {
        *self.ack_waits.entry(uid).or_default() += waited * count as u32;
    }

    /// Returns the starved queues, each with its number of leases. `before` has the starved queues of the
    /// previous period.
    pub(super) fn starved(
        self,
        log: &dyn Log,
        before: &BTreeSet<QueueUid>,
        now: Instant,
    ) -> BTreeMap<QueueUid, u64> {
        let check_queue = |(uid, waits): (QueueUid, Duration)| {
            // Little's law: the mean number of acks that were waiting during the period.
            let waiting_acks = waits.as_micros().checked_div((now - self.began).as_micros())? as u64;
            if !self.is_congested || waiting_acks == 0 {
                return None;
            }
            let backlog = log.backlog(uid)?;
            is_starved(backlog, waiting_acks, before.contains(&uid)).then_some((uid, backlog.leased))
        };
        self.ack_waits.into_iter().filter_map(check_queue).collect()
    }
}

fn is_starved(backlog: Backlog, waiting_acks: u64, was_starved: bool) -> bool {
    let Backlog { ready, leased, bytes } = backlog;
    // A backlog of up to one window is only a burst, which the consumers absorb without help.
    if ready <= leased {
        return false;
    }
    let leased_bytes = bytes / (ready + leased) * leased;
    let could_keep_up = leased >= LEASED_MESSAGES_MIN || leased_bytes >= ENTRY_BYTES_WORTHWHILE as u64;
    could_keep_up && waiting_acks * if was_starved { CONTINUE_DIVISOR } else { BEGIN_DIVISOR } > leased
}
