//! Which queues a page has, and in which order.

use phalanx_proto::v1;

/// What [`Admin::queue_stats`](crate::Admin::queue_stats) asks for. The default: the first 100 queues by
/// name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueStatsQuery {
    /// A part of the name, in any case. With `*`, which stands for any characters: the whole name. Empty:
    /// all.
    pub name: String,
    /// The pattern of a policy: words between dots, `*` for one word, `#` for any number. Empty: all.
    pub pattern: String,
    /// Only queues of which this is true.
    pub filter: QueueFilter,
    /// What the queues are ordered by.
    pub order: QueueOrder,
    /// Turns the order around. Equal queues still come by name.
    pub reverse: bool,
    /// Rows to skip.
    pub offset: u32,
    /// Most rows of the page, at most 1,000; 0: 100.
    pub limit: u32,
    /// Queues whose names begin with this are in no row and in no total. Empty: none. Older nodes ignore it.
    pub hidden_prefix: String,
    /// Queues whose names begin with this have a row, and count as queues, only while they are in trouble.
    /// Their messages are in every total. Empty: none. Older nodes ignore it.
    pub internal_prefix: String,
}

/// Which queues a page has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum QueueFilter {
    /// All of them.
    #[default]
    All,
    /// Those in any condition but [`Well`](crate::QueueCondition::Well).
    InTrouble,
    /// Those to which [`NoConsumer`](crate::QueueCondition::NoConsumer) applies, also if they are nearly
    /// full.
    NoConsumer,
    /// Those with parked messages.
    Parked,
    /// Those that are [`NearlyFull`](crate::QueueCondition::NearlyFull).
    NearlyFull,
    /// The dead-letter targets of queues and subscriptions, also empty ones.
    DeadLetters,
    /// Those with schedules.
    Scheduled,
}

/// The order of a page. Names rise; all other orders begin with the largest or worst. Equal queues come by
/// name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum QueueOrder {
    /// By name.
    #[default]
    Name,
    /// By condition, then by waiting messages, then by the rate of sends.
    Condition,
    /// By waiting messages.
    Waiting,
    /// By the age of the oldest message.
    OldestAge,
    /// By messages in flight.
    InFlight,
    /// By parked messages.
    Parked,
    /// By messages sent per second.
    SentRate,
    /// By messages acknowledged per second.
    AckedRate,
    /// By the number of consumers.
    Consumers,
    /// By how full they are.
    Fullness,
}

impl QueueStatsQuery {
    pub(super) fn to_wire(&self, namespace: String) -> v1::ListQueueStatsRequest {
        let filter = match self.filter {
            QueueFilter::All => v1::QueueFilter::All,
            QueueFilter::InTrouble => v1::QueueFilter::InTrouble,
            QueueFilter::NoConsumer => v1::QueueFilter::NoConsumer,
            QueueFilter::Parked => v1::QueueFilter::Parked,
            QueueFilter::NearlyFull => v1::QueueFilter::NearlyFull,
            QueueFilter::DeadLetters => v1::QueueFilter::DeadLetters,
            QueueFilter::Scheduled => v1::QueueFilter::Scheduled,
        };
        let order = match self.order {
            QueueOrder::Name => v1::QueueOrder::Name,
            QueueOrder::Condition => v1::QueueOrder::Condition,
            QueueOrder::Waiting => v1::QueueOrder::Waiting,
            QueueOrder::OldestAge => v1::QueueOrder::OldestAge,
            QueueOrder::InFlight => v1::QueueOrder::InFlight,
            QueueOrder::Parked => v1::QueueOrder::Parked,
            QueueOrder::SentRate => v1::QueueOrder::SentRate,
            QueueOrder::AckedRate => v1::QueueOrder::AckedRate,
            QueueOrder::Consumers => v1::QueueOrder::Consumers,
            QueueOrder::Fullness => v1::QueueOrder::Fullness,
        };
        v1::ListQueueStatsRequest {
            namespace,
            name: self.name.clone(),
            pattern: self.pattern.clone(),
            filter: filter.into(),
            order: order.into(),
            reverse: self.reverse,
            offset: self.offset,
            limit: self.limit,
            hidden_prefix: self.hidden_prefix.clone(),
            internal_prefix: self.internal_prefix.clone(),
        }
    }
}
