//! Arguments of `phalanx queue stats`, `books`, `check queues` and `namespace`.

use clap::{Args, Subcommand, ValueEnum};
use phalanx_client::{EndReason, QueueFilter, QueueOrder, QueueStatsQuery};

/// Which queues a command is about.
#[derive(Debug, Args)]
pub struct QueueNameArgs {
    /// Select queues whose names contain this text (case-insensitive). With `*`, the whole name must match,
    /// such as 'orders*'.
    pub name: Option<String>,
    /// Select queues whose names match this policy pattern, such as 'orders.#'.
    #[arg(long)]
    pub pattern: Option<String>,
    /// Include the internal queues of gateways, even if they are healthy.
    #[arg(long)]
    pub internal: bool,
}

/// Arguments of `check queues`.
#[derive(Debug, Args)]
pub struct CheckQueuesArgs {
    #[command(flatten)]
    pub names: QueueNameArgs,
    /// Do not warn about messages that are discarded for these reasons, such as expired,over_limit.
    #[arg(long, value_name = "REASONS", value_delimiter = ',', value_parser = discard_reason)]
    pub expected_discards: Vec<EndReason>,
}

/// Arguments of `books`.
#[derive(Debug, Args)]
pub struct BooksArgs {
    /// A queue, subscription, topic, consumer group or exchange, or a queue or topic that was deleted within
    /// the last day. Default: list the whole namespace, most discards first.
    pub name: Option<String>,
    /// Maximum number of rows to list, at most 1000.
    #[arg(long, value_name = "N", default_value_t = 100, conflicts_with = "name")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub count: u32,
}

/// Arguments of `queue stats`.
#[derive(Debug, Args)]
pub struct QueueStatsArgs {
    #[command(flatten)]
    pub names: QueueNameArgs,
    /// Show only the queues in this category.
    #[arg(long, value_enum, value_name = "KIND")]
    pub only: Option<FilterArg>,
    /// Sort order of the queues. Names are ascending; all other orders begin with the largest or worst.
    #[arg(help_heading = "Sorting and paging")]
    #[arg(long, visible_alias = "order", value_enum, value_name = "ORDER", default_value_t = OrderArg::Name)]
    pub sort: OrderArg,
    /// Reverse the sort order.
    #[arg(long, help_heading = "Sorting and paging")]
    pub reverse: bool,
    /// Maximum number of queues to show, at most 1000.
    #[arg(long, value_name = "N", default_value_t = 100, help_heading = "Sorting and paging")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub count: u32,
    /// Skip this many queues, to page through a long list.
    #[arg(long, value_name = "N", default_value_t = 0, help_heading = "Sorting and paging")]
    pub skip: u32,
}

/// Values of `queue stats --only`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum FilterArg {
    /// Queues whose condition is not `well`.
    InTrouble,
    /// Queues with waiting messages and no consumer.
    NoConsumer,
    /// Queues with parked messages.
    Parked,
    /// Queues that are at least 80 % full, and reject sends when full.
    NearlyFull,
    /// Queues that receive the dead letters of other queues.
    DeadLetters,
    /// Queues with schedules.
    Scheduled,
}

/// Values of `queue stats --sort`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum OrderArg {
    /// Name.
    Name,
    /// Condition, then waiting messages.
    Condition,
    /// Waiting messages.
    Waiting,
    /// Age of the oldest message.
    Age,
    /// Messages in flight.
    InFlight,
    /// Parked messages.
    Parked,
    /// Messages sent per second.
    Sent,
    /// Messages acknowledged per second.
    Acked,
    /// Number of consumers.
    Consumers,
    /// How full the queue is.
    Fullness,
}

/// Commands of `phalanx namespace`.
#[derive(Debug, Subcommand)]
pub enum NamespaceCommand {
    /// List the namespaces that contain a queue or topic that you may see.
    #[command(visible_alias = "ls")]
    List,
}

impl QueueNameArgs {
    /// The statistics query that selects these queues.
    pub fn query(&self) -> QueueStatsQuery {
        let mut query = QueueStatsQuery::default();
        query.name = self.name.clone().unwrap_or_default();
        query.internal_prefix = crate::gateway_data::internal_prefix(self.internal);
        query.pattern = self.pattern.clone().unwrap_or_default();
        query
    }
}

impl QueueStatsArgs {
    /// The statistics query for the requested page.
    pub fn query(&self) -> QueueStatsQuery {
        let mut query = self.names.query();
        query.reverse = self.reverse;
        query.offset = self.skip;
        query.limit = self.count;
        query.filter = match self.only {
            None => QueueFilter::All,
            Some(FilterArg::InTrouble) => QueueFilter::InTrouble,
            Some(FilterArg::NoConsumer) => QueueFilter::NoConsumer,
            Some(FilterArg::Parked) => QueueFilter::Parked,
            Some(FilterArg::NearlyFull) => QueueFilter::NearlyFull,
            Some(FilterArg::DeadLetters) => QueueFilter::DeadLetters,
            Some(FilterArg::Scheduled) => QueueFilter::Scheduled,
        };
        query.order = match self.sort {
            OrderArg::Name => QueueOrder::Name,
            OrderArg::Condition => QueueOrder::Condition,
            OrderArg::Waiting => QueueOrder::Waiting,
            OrderArg::Age => QueueOrder::OldestAge,
            OrderArg::InFlight => QueueOrder::InFlight,
            OrderArg::Parked => QueueOrder::Parked,
            OrderArg::Sent => QueueOrder::SentRate,
            OrderArg::Acked => QueueOrder::AckedRate,
            OrderArg::Consumers => QueueOrder::Consumers,
            OrderArg::Fullness => QueueOrder::Fullness,
        };
        query
    }
}

fn discard_reason(text: &str) -> Result<EndReason, String> {
    let reasons = || EndReason::ALL.iter().copied().filter(|reason| reason.is_discard());
    let wanted = text.replace('-', "_");
    reasons().find(|reason| reason.name() == wanted).ok_or_else(|| {
        format!("expected one of {}", reasons().map(EndReason::name).collect::<Vec<_>>().join(", "))
    })
}
