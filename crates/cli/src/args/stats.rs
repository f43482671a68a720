//! Arguments of `phalanx queue stats`, `books`, `check queues` and `namespace`.

use clap::{Args, Subcommand, ValueEnum};
use phalanx_client::{EndReason, QueueFilter, QueueOrder, QueueStatsQuery};

/// Which queues a command is about.
#[derive(Debug, Args)]
pub struct QueueNameArgs {
    /// Only queues with this in their names, in any case; with `*`, the whole name, such as 'orders*'.
    pub name: Option<String>,
    /// Only queues that this pattern of a policy matches, such as 'orders.#'.
    #[arg(long)]
    pub pattern: Option<String>,
    /// Also the queues that gateways keep for themselves, even if they are well.
    #[arg(long)]
    pub internal: bool,
}

/// Arguments of `check queues`.
#[derive(Debug, Args)]
pub struct CheckQueuesArgs {
    #[command(flatten)]
    pub names: QueueNameArgs,
    /// Do not warn of messages that are discarded for these reasons, such as expired,over_limit.
    #[arg(long, value_name = "REASONS", value_delimiter = ',', value_parser = discard_reason)]
    pub expected_discards: Vec<EndReason>,
}

/// Arguments of `books`.
#[derive(Debug, Args)]
pub struct BooksArgs {
    /// A queue, subscription, topic, consumer group or exchange; or a queue or topic that was deleted within
    /// the last day. Default: a list of the namespace, the most discards first.
    pub name: Option<String>,
    /// Most rows of the list, at most 1000.
    #[arg(long, value_name = "N", default_value_t = 100, conflicts_with = "name")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub count: u32,
}

/// Arguments of `queue stats`.
#[derive(Debug, Args)]
pub struct QueueStatsArgs {
    #[command(flatten)]
    pub names: QueueNameArgs,
    /// Only queues of this kind.
    #[arg(long, value_enum, value_name = "KIND")]
    pub only: Option<FilterArg>,
    /// Order of the queues. Names rise; all other orders begin with the largest or worst.
    #[arg(long, visible_alias = "order", value_enum, value_name = "ORDER", default_value_t = OrderArg::Name)]
    pub sort: OrderArg,
    /// Turn the order around.
    #[arg(long)]
    pub reverse: bool,
    /// Most queues to show, at most 1000.
    #[arg(long, value_name = "N", default_value_t = 100)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1_000))]
    pub count: u32,
    /// Leave out this many queues at the beginning.
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub skip: u32,
}

/// Values of `queue stats --only`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum FilterArg {
    /// Their condition is not `well`.
    InTrouble,
    /// Messages wait, and nobody takes them.
    NoConsumer,
    /// They have parked messages.
    Parked,
    /// They are 80 % full, and refuse sends when they are full.
    NearlyFull,
    /// They take the dead letters of others.
    DeadLetters,
    /// They have schedules.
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
    /// How full they are.
    Fullness,
}

/// Commands of `phalanx namespace`.
#[derive(Debug, Subcommand)]
pub enum NamespaceCommand {
    /// List the namespaces that have a queue or topic which you may see.
    #[command(visible_alias = "ls")]
    List,
}

impl QueueNameArgs {
    /// A query for these queues.
    pub fn query(&self) -> QueueStatsQuery {
        let mut query = QueueStatsQuery::default();
        query.name = self.name.clone().unwrap_or_default();
        query.internal_prefix = crate::gateway_data::internal_prefix(self.internal);
        query.pattern = self.pattern.clone().unwrap_or_default();
        query
    }
}

impl QueueStatsArgs {
    /// The query for the page that is asked for.
    pub fn query(&self) -> QueueStatsQuery {
        let mut query = self.names.query();
        (query.reverse, query.offset, query.limit) = (self.reverse, self.skip, self.count);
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
