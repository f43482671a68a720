//! The filter and sort order for a page of queue statistics.

use phalanx_proto::v1;

/// The filter, sort order and page for [`Admin::queue_stats`](crate::Admin::queue_stats). The default selects
/// the first 100 queues by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueStatsQuery {
    /// A case-insensitive substring of the name. If it contains `*`, which matches any characters, it must
    /// match the whole name. Empty matches all.
    pub name: String,
    /// A pattern for the name, as in a policy: words separated by dots, where `*` matches one word and `#`
    /// any number of words. Empty matches all.
    pub pattern: String,
    /// The condition that a queue must meet.
    pub filter: QueueFilter,
    /// The sort order.
    pub order: QueueOrder,
    /// Reverses the sort order. Ties are still sorted by name.
    pub reverse: bool,
    /// The number of rows to skip.
    pub offset: u32,
    /// The maximum number of rows, up to 1,000. 0 means 100.
    pub limit: u32,
    /// Excludes queues with this name prefix from the rows and totals. Empty excludes none. Older nodes
    /// ignore it.
    pub hidden_prefix: String,
    /// Marks queues with this name prefix as internal: they have a row and count as queues only while they
    /// are in trouble, but their messages always count in the totals. Empty marks none. Older nodes ignore
    /// it.
    pub internal_prefix: String,
}

/// A condition by which [`QueueStatsQuery`] selects queues.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum QueueFilter {
    /// All queues.
    #[default]
    All,
    /// Queues in any condition other than [`Well`](crate::QueueCondition::Well).
    InTrouble,
    /// Queues to which [`NoConsumer`](crate::QueueCondition::NoConsumer) applies, even if they are also
    /// nearly full.
    NoConsumer,
    /// Queues with parked messages.
    Parked,
    /// Queues that are [`NearlyFull`](crate::QueueCondition::NearlyFull).
    NearlyFull,
    /// The dead-letter targets of queues and subscriptions, including empty ones.
    DeadLetters,
    /// Queues with schedules.
    Scheduled,
}

/// The sort order of queue statistics. Names ascend, and all other orders begin with the largest or worst.
/// Ties are sorted by name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum QueueOrder {
    /// Sorts by name.
    #[default]
    Name,
    /// Sorts by condition, then by waiting messages, then by send rate.
    Condition,
    /// Sorts by the number of waiting messages.
    Waiting,
    /// Sorts by the age of the oldest message.
    OldestAge,
    /// Sorts by the number of messages in flight.
    InFlight,
    /// Sorts by the number of parked messages.
    Parked,
    /// Sorts by messages sent per second.
    SentRate,
    /// Sorts by messages acknowledged per second.
    AckedRate,
    /// Sorts by the number of consumers.
    Consumers,
    /// Sorts by [fullness](crate::QueueStats::fullness).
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
