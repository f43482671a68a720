//! Detects a client that waits for more messages than it or its queue may have in flight.
//!
//! A slow worker without a prefetch count also reaches that limit, and must not be interrupted. So a client
//! counts as stalled only when it has neither received nor settled anything for some time, although messages
//! are waiting. The counts come from the cluster, because messages can also be settled through other nodes.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use phalanx_client::limits::{CONSUMER_WINDOW_MESSAGES_MAX, QUEUE_IN_FLIGHT_MAX};
use phalanx_client::{Client, Id};
use tokio::time::{Instant, sleep};

use super::Tenure;
use super::state::Shared;

/// How long a client may be stalled, if reporting the stall requeues its messages. Programs that acknowledge
/// every 15 minutes are unaffected, and the report still comes before RabbitMQ's default consumer timeout.
pub const STALL_MAX: Duration = Duration::from_secs(20 * 60);
const CHECK_INTERVAL: Duration = Duration::from_secs(4 * 60);
/// How long a client may be stalled if it keeps its messages, and gets more through its next consumer.
const SHORT_STALL_MAX: Duration = Duration::from_secs(10);
const SHORT_CHECK_INTERVAL: Duration = Duration::from_secs(5);
const WINDOW_MAX: u64 = CONSUMER_WINDOW_MESSAGES_MAX as u64;
/// A consumer that holds fewer messages is not the reason why its queue is at the limit, since a queue has at
/// most 16,384 streams.
const HELD_COUNT_MIN: u64 = QUEUE_IN_FLIGHT_MAX / 16_384;

/// The in-flight limit that has stalled a client. `Display` gives the explanation for that client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stall {
    /// The consumer's limit: another consumer would still get messages.
    Consumer,
    /// The queue's limit: no consumer gets more messages.
    Queue,
}

pub(super) struct StallCheck {
    pub(super) own: Client,
    pub(super) queue: String,
    pub(super) consumer: Id,
    pub(super) tenure: Tenure,
    /// The client's own limit of messages in flight.
    pub(super) wanted_count: u64,
    /// Upper bound of the consumer's in-flight count: the count at the last read, plus all deliveries since.
    pub(super) held_count_max: u64,
}

impl StallCheck {
    pub(super) async fn run(mut self, shared: Arc<Shared>) {
        let is_short = self.tenure == Tenure::Deadline && self.wanted_count > WINDOW_MAX;
        let mut progressed_at = Instant::now();
        let mut read_at = Instant::now();
        loop {
            sleep(if is_short { SHORT_CHECK_INTERVAL } else { CHECK_INTERVAL }).await;
            let (received_count, wants_more) = shared.state.lock().take_activity();
            self.held_count_max += received_count;
            if received_count > 0 || !wants_more || self.held_count_max < HELD_COUNT_MIN {
                progressed_at = Instant::now();
                read_at = progressed_at;
                continue;
            }
            if self.held_count_max < WINDOW_MAX && read_at.elapsed() < CHECK_INTERVAL {
                continue;
            }
            let held_before = self.held_count_max;
            let stall = Box::pin(self.read()).await;
            read_at = Instant::now();
            let Some(stall) = stall.filter(|_| self.held_count_max == held_before) else {
                progressed_at = read_at;
                continue;
            };
            let stall_max = if is_short && stall == Stall::Consumer { SHORT_STALL_MAX } else { STALL_MAX };
            let mut state = shared.state.lock();
            if progressed_at.elapsed() >= stall_max && state.received_count == 0 {
                state.stall = Some(stall);
                state.unreported_stall = Some(stall);
                return state.wake_gateway();
            }
        }
    }

    /// Reads the counts, and returns the limit that is reached. Returns `None` during an outage, in which the
    /// client cannot settle.
    async fn read(&mut self) -> Option<Stall> {
        let admin = self.own.admin();
        // The list of consumers can be long, so check the queue's statistics first.
        let stats = admin.queue_stats_of(&self.queue).await.ok()?;
        self.held_count_max = self.held_count_max.min(stats.in_flight);
        if stats.waiting == 0 || (self.held_count_max < WINDOW_MAX && stats.in_flight < QUEUE_IN_FLIGHT_MAX) {
            return None;
        }
        let info = admin.queue_info(&self.queue).await.ok()?;
        let consumer = info.consumers.iter().find(|one| one.consumer_id == Some(self.consumer))?;
        self.held_count_max = consumer.in_hand.into();
        Stall::at(self.held_count_max, self.wanted_count, info.leased)
    }
}

impl Stall {
    fn at(held_count: u64, wanted_count: u64, queue_count: u64) -> Option<Self> {
        if !(HELD_COUNT_MIN..wanted_count).contains(&held_count) {
            None
        } else if queue_count >= QUEUE_IN_FLIGHT_MAX {
            Some(Self::Queue)
        } else {
            (held_count >= WINDOW_MAX).then_some(Self::Consumer)
        }
    }
}

impl fmt::Display for Stall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (who, count) = match self {
            Self::Consumer => ("consumer", WINDOW_MAX),
            Self::Queue => ("queue", QUEUE_IN_FLIGHT_MAX),
        };
        write!(f, "the {who} is at its limit of {count} unacknowledged messages, and more are waiting")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_limit_that_the_client_has_not_chosen_is_a_stall() {
        for (held_count, wanted_count, queue_count, stall) in [
            (65_535, u64::MAX, 999_999, None),
            (65_536, 65_536, 65_536, None),
            (65_536, 65_537, 65_536, Some(Stall::Consumer)),
            (1, u64::MAX, 1_000_000, None),
            (1_000, 1_000, 1_000_000, None),
            (1_000, u64::MAX, 1_000_000, Some(Stall::Queue)),
        ] {
            assert_eq!(
                Stall::at(held_count, wanted_count, queue_count),
                stall,
                "{held_count} of {wanted_count}"
            );
        }
    }
}
