//! The numbers of queues, one by one and together.

use std::fmt;
use std::time::{Duration, SystemTime};

use phalanx_proto::v1;

use crate::admin::system_time;
use crate::admin::types::non_zero;

/// One page of queues with their numbers.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct QueueStatsPage {
    /// Queues and subscriptions, in the order of the query.
    pub queues: Vec<QueueStats>,
    /// Queues that match the query, on all pages.
    pub matching: u64,
    /// Of all queues of the namespace that the caller may observe, whatever the query.
    pub totals: QueueTotals,
    /// Shards whose leader did not answer within a second. Their queues are in no row and in no total.
    pub missing_shards: Vec<u64>,
    /// [`QueueStatsReader`](crate::QueueStatsReader) has made the page from the answers of older nodes.
    pub is_estimate: bool,
}

/// The numbers of many queues together.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct QueueTotals {
    /// Queues and subscriptions.
    pub queues: u64,
    /// Those in any condition but [`QueueCondition::Well`].
    pub in_trouble: u64,
    /// Messages that wait for a consumer, without delayed ones.
    pub waiting: u64,
    /// Messages in flight.
    pub in_flight: u64,
    /// Parked messages.
    pub parked: u64,
    /// Messages in dead-letter targets.
    pub dead_letters: u64,
    /// Messages sent. A message of a topic counts once for each subscription that gets it.
    pub sent_per_second: f64,
    /// Messages acknowledged.
    pub acked_per_second: f64,
}

/// The numbers of a queue or subscription. Rates are averages over the last 60 to 90 s, or over the life of a
/// younger queue.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct QueueStats {
    /// Name of the queue; of a subscription: `topic/name`.
    pub name: String,
    /// Unique id. A queue that is created later under the same name has another one.
    pub uid: u64,
    /// Shard that holds the queue.
    pub shard: u64,
    /// Whether it is a subscription.
    pub is_subscription: bool,
    /// Messages that wait for a consumer, without delayed ones.
    pub waiting: u64,
    /// Messages that wait for a time.
    pub delayed: u64,
    /// Messages in flight.
    pub in_flight: u64,
    /// Messages that are hidden from consumers until they are redriven.
    pub parked: u64,
    /// Of `parked`: messages that a consumer will ask for. They are no trouble. 0 below feature level 10.
    pub deferred: u64,
    /// Payload bytes of the messages.
    pub bytes: u64,
    /// Ordering groups that have messages.
    pub groups: u64,
    /// Age of the oldest message; `None` when the queue is empty.
    pub oldest_age: Option<Duration>,
    /// Attached consumers, and programs that poll and hold messages or have just had some.
    pub consumers: u32,
    /// Messages sent.
    pub sent_per_second: f64,
    /// Deliveries, including repeated ones.
    pub delivered_per_second: f64,
    /// Messages acknowledged.
    pub acked_per_second: f64,
    /// 0 to 1: the largest share used of `length_max`, `bytes_max`, `ready_max` and `ready_bytes_max`. A
    /// subscription has the limits of its topic.
    pub fullness: f64,
    /// Number of its schedules.
    pub schedules: u32,
    /// Where its dead letters go; empty: nowhere.
    pub dead_letter: String,
    /// Whether it takes the dead letters of some queue or subscription.
    pub is_dead_letter_target: bool,
    /// How it is doing.
    pub condition: QueueCondition,
    /// Waiting messages over the known part of the last hour: at most 24 points, the last one now.
    pub trend: Vec<u64>,
    /// While it has no consumer: when the last one was seen, if one was.
    pub no_consumer_since: Option<SystemTime>,
    /// Since when the backlog has grown, if it does.
    pub growing_since: Option<SystemTime>,
    /// Messages sent since the queue was created.
    pub sent_total: u64,
    /// Deliveries since the queue was created.
    pub delivered_total: u64,
    /// Messages acknowledged since the queue was created.
    pub acked_total: u64,
    /// When these numbers were read. With the totals, two reads give rates over the time between them.
    pub read_at: Option<SystemTime>,
}

/// How a queue is doing, from best to worst. It has the worst condition that applies to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum QueueCondition {
    /// None of the others applies.
    #[default]
    Well,
    /// A dead-letter target that has messages.
    DeadLetters,
    /// It has parked messages.
    Parked,
    /// It has consumers, but its backlog has grown for two minutes, and a message has waited for one.
    FallingBehind,
    /// It has consumers and messages for them, but nothing was acknowledged for a minute.
    Stalled,
    /// A message has waited for 10 s, it has no consumer, and nothing was delivered in the last minute. A
    /// dead-letter target needs no consumer.
    NoConsumer,
    /// Its fullness is 0.8 or more, and it refuses sends when it is full.
    NearlyFull,
}

impl fmt::Display for QueueCondition {
    /// In words, such as `no consumer`.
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
