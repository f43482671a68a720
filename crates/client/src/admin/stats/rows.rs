//! The statistics of individual queues, and their totals.

use std::fmt;
use std::time::{Duration, SystemTime};

use phalanx_proto::v1;

use crate::admin::system_time;
use crate::admin::types::non_zero;

/// One page of queue statistics.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct QueueStatsPage {
    /// The statistics of queues and subscriptions, in the order of the query.
    pub queues: Vec<QueueStats>,
    /// The number of queues that match the query, across all pages.
    pub matching: u64,
    /// The totals of all queues in the namespace that the caller may observe, regardless of the query.
    pub totals: QueueTotals,
    /// The shards whose leaders did not respond within a second. Their queues are missing from the rows and
    /// totals.
    pub missing_shards: Vec<u64>,
    /// Whether [`QueueStatsReader`](crate::QueueStatsReader) estimated the page from the responses of older
    /// nodes.
    pub is_estimate: bool,
}

/// Statistics summed over many queues.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct QueueTotals {
    /// The number of queues and subscriptions.
    pub queues: u64,
    /// The number of queues in any condition other than [`QueueCondition::Well`].
    pub in_trouble: u64,
    /// The number of messages waiting for a consumer, excluding delayed ones.
    pub waiting: u64,
    /// The number of messages in flight.
    pub in_flight: u64,
    /// The number of parked messages.
    pub parked: u64,
    /// The number of messages in dead-letter targets.
    pub dead_letters: u64,
    /// Messages sent per second. A topic's message counts once for each subscription that receives it.
    pub sent_per_second: f64,
    /// Messages acknowledged per second.
    pub acked_per_second: f64,
}

/// The statistics of a queue or subscription. Rates are averages over the last 60 to 90 s, or over the
/// lifetime of a younger queue.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct QueueStats {
    /// The name of the queue, or `topic/name` for a subscription.
    pub name: String,
    /// The unique id. A queue that is recreated under the same name gets a new one.
    pub uid: u64,
    /// Shard that holds the queue.
    pub shard: u64,
    /// Whether this is a subscription.
    pub is_subscription: bool,
    /// The number of messages waiting for a consumer, excluding delayed ones.
    pub waiting: u64,
    /// The number of delayed messages.
    pub delayed: u64,
    /// The number of messages in flight.
    pub in_flight: u64,
    /// The number of messages that are hidden from consumers until they are redriven.
    pub parked: u64,
    /// The number of parked messages that were deferred. A consumer will ask for them, so they do not count
    /// as a problem. It is 0 below feature level 10.
    pub deferred: u64,
    /// The payload bytes of the queue's messages.
    pub bytes: u64,
    /// The part of `bytes` that is bodies. `None` for a subscription, and from a node of 0.3 or earlier.
    pub body_bytes: Option<u64>,
    /// The number of ordering groups that have messages.
    pub groups: u64,
    /// The age of the oldest message, or `None` if the queue is empty.
    pub oldest_age: Option<Duration>,
    /// The number of attached consumers, plus polling clients that have messages in flight or recently had
    /// some.
    pub consumers: u32,
    /// Messages sent per second.
    pub sent_per_second: f64,
    /// Deliveries per second, including redeliveries.
    pub delivered_per_second: f64,
    /// Messages acknowledged per second.
    pub acked_per_second: f64,
    /// The highest utilisation of any of `length_max`, `bytes_max`, `ready_max` and `ready_bytes_max`, from 0
    /// to 1. A subscription has the limits of its topic.
    pub fullness: f64,
    /// The number of schedules.
    pub schedules: u32,
    /// The dead-letter target. Empty if there is none.
    pub dead_letter: String,
    /// Whether this is the dead-letter target of any queue or subscription.
    pub is_dead_letter_target: bool,
    /// The health of the queue.
    pub condition: QueueCondition,
    /// The number of waiting messages over the known part of the last hour, in at most 24 points. The last
    /// point is the current value.
    pub trend: Vec<u64>,
    /// When a consumer was last seen. `None` if the queue has a consumer, or if none was seen.
    pub no_consumer_since: Option<SystemTime>,
    /// Since when the backlog has been growing, if it is.
    pub growing_since: Option<SystemTime>,
    /// The number of messages sent since the queue was created.
    pub sent_total: u64,
    /// The number of deliveries since the queue was created.
    pub delivered_total: u64,
    /// The number of messages acknowledged since the queue was created.
    pub acked_total: u64,
    /// When these statistics were read. Together with the totals, it lets you compute rates between two
    /// reads.
    pub read_at: Option<SystemTime>,
}

/// The health of a queue, ordered from best to worst. A queue has the worst condition that applies to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum QueueCondition {
    /// The queue is healthy: no other condition applies.
    #[default]
    Well,
    /// The queue is a dead-letter target and has messages.
    DeadLetters,
    /// The queue has parked messages.
    Parked,
    /// The queue has consumers, but its backlog has grown for two minutes, and a message has waited for one
    /// minute.
    FallingBehind,
    /// The queue has consumers and deliverable messages, but nothing was acknowledged for a minute.
    Stalled,
    /// The queue has no consumer, a message has waited for 10 s, and nothing was delivered in the last
    /// minute. This does not apply to dead-letter targets.
    NoConsumer,
    /// The queue's fullness is 0.8 or more, and it rejects sends when it is full.
    NearlyFull,
}

impl fmt::Display for QueueCondition {
    /// Writes the condition in words, such as `no consumer`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Well => "well",
            Self::DeadLetters => "dead letters",
            Self::Parked => "parked",
            Self::FallingBehind => "falling behind",
            Self::Stalled => "stalled",
            Self::NoConsumer => "no consumer",
            Self::NearlyFull => "nearly full",
        })
    }
}

impl QueueStatsPage {
    pub(super) fn from_wire(page: v1::ListQueueStatsResponse) -> Self {
        let totals = page.totals.unwrap_or_default();
        Self {
            queues: page.queues.into_iter().map(QueueStats::from_wire).collect(),
            matching: page.matching,
            totals: QueueTotals {
                queues: totals.queues,
                in_trouble: totals.in_trouble,
                waiting: totals.waiting,
                in_flight: totals.in_flight,
                parked: totals.parked,
                dead_letters: totals.dead_letters,
                sent_per_second: totals.sent_per_second,
                acked_per_second: totals.acked_per_second,
            },
            missing_shards: page.missing_shards,
            is_estimate: false,
        }
    }
}

impl QueueStats {
    pub(super) fn from_wire(row: v1::QueueStats) -> Self {
        let condition = match row.condition() {
            v1::QueueCondition::Well => QueueCondition::Well,
            v1::QueueCondition::DeadLetters => QueueCondition::DeadLetters,
            v1::QueueCondition::Parked => QueueCondition::Parked,
            v1::QueueCondition::FallingBehind => QueueCondition::FallingBehind,
            v1::QueueCondition::Stalled => QueueCondition::Stalled,
            v1::QueueCondition::NoConsumer => QueueCondition::NoConsumer,
            v1::QueueCondition::NearlyFull => QueueCondition::NearlyFull,
        };
        Self {
            name: row.name,
            uid: row.uid,
            shard: row.shard,
            is_subscription: row.is_subscription,
            waiting: row.waiting,
            delayed: row.delayed,
            in_flight: row.in_flight,
            parked: row.parked,
            deferred: row.deferred,
            bytes: row.bytes,
            body_bytes: row.body_bytes,
            groups: row.groups,
            oldest_age: non_zero(row.oldest_age_ms).map(Duration::from_millis),
            consumers: row.consumers,
            sent_per_second: row.sent_per_second,
            delivered_per_second: row.delivered_per_second,
            acked_per_second: row.acked_per_second,
            fullness: row.fullness,
            schedules: row.schedules,
            dead_letter: row.dead_letter,
            is_dead_letter_target: row.is_dead_letter_target,
            condition,
            trend: row.trend,
            sent_total: row.sent_total,
            delivered_total: row.delivered_total,
            acked_total: row.acked_total,
            read_at: non_zero(row.read_at_ms).map(system_time),
            no_consumer_since: non_zero(row.no_consumer_since_ms).map(system_time),
            growing_since: non_zero(row.growing_since_ms).map(system_time),
        }
    }
}
