//! Arguments of `phalanx queue ...` and `apply`.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use phalanx_client::QueueSettings;
use phalanx_formats::parse::duration_ms;

use super::settings::SettingsArgs;
use super::stats::QueueStatsArgs;
use crate::annotations::AnnotationArgs;

/// Commands of `phalanx queue`.
#[derive(Debug, Subcommand)]
pub enum QueueCommand {
    /// Create a queue. If one with the same settings exists, nothing changes.
    Create {
        /// Name of the queue.
        name: String,
        /// Put it on the same shard as this queue or topic, so that one transaction can cover both.
        #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
        colocate_with: String,
        /// Delete it when this other queue is deleted or expires.
        #[arg(long, value_name = "QUEUE", conflicts_with = "colocate_with")]
        owner: Option<String>,
        #[command(flatten)]
        settings: SettingsArgs<QueueSettings>,
        #[command(flatten)]
        annotations: AnnotationArgs,
    },
    /// List the queues of the namespace.
    #[command(visible_alias = "ls")]
    List {
        /// Also list what gateways keep for themselves.
        #[arg(long, visible_alias = "all")]
        internal: bool,
    },
    /// List queues and subscriptions with their condition, depth and rates; find those in trouble.
    Stats(QueueStatsArgs),
    /// Show depth, rates and consumers over the last hour.
    History {
        /// Name of the queue. Default: all queues of the namespace together.
        name: Option<String>,
    },
    /// Show settings, depth and consumers. The figures are exact.
    #[command(visible_aliases = ["show", "describe"])]
    Info {
        /// Name of the queue.
        name: String,
    },
    /// Change some settings.
    Update {
        /// Name of the queue.
        name: String,
        #[command(flatten)]
        settings: SettingsArgs<QueueSettings>,
        #[command(flatten)]
        annotations: AnnotationArgs,
    },
    /// Delete a queue and its messages.
    #[command(visible_aliases = ["rm", "remove"])]
    Delete {
        /// Name of the queue.
        name: String,
        /// Do not ask for confirmation.
        #[arg(long, short = 'y')]
        yes: bool,
        /// Also if it belongs to a gateway.
        #[arg(long)]
        force: bool,
    },
    /// Show messages without taking them: order, delivery counts and leases stay as they are.
    Peek(PeekArgs),
    /// Print all messages, or a selection, as JSON lines or CSV, without taking them.
    Export(MessageExportArgs),
    /// Count the dead letters in a queue or subscription, by source and reason.
    DeadLetters {
        /// The queue.
        name: String,
        #[command(flatten)]
        which: SelectionArgs,
    },
    /// Delete messages that are not in flight, by sequence or by selection. This also cancels delayed
    /// messages.
    DeleteMessages {
        #[command(flatten)]
        sift: SelectionJobArgs,
        /// Only parked messages, such as those that have used up their deliveries.
        #[arg(long)]
        parked: bool,
        /// All messages that are not in flight.
        #[arg(long)]
        all: bool,
        /// Do not ask for confirmation.
        #[arg(long, short = 'y')]
        yes: bool,
    },
    /// Deliver parked messages again, with a fresh delivery count: all, by sequence, or by selection.
    /// Deferred messages of Service Bus stay, unless their sequences are given.
    Redrive {
        #[command(flatten)]
        sift: SelectionJobArgs,
        /// Also deferred messages of Service Bus. Their programs will not find them by sequence.
        #[arg(long)]
        include_deferred: bool,
    },
    /// Free messages in flight, as if their leases had run out: for example after their worker has died.
    EndLease {
        #[command(flatten)]
        sift: SelectionJobArgs,
        /// All messages in flight.
        #[arg(long)]
        all: bool,
    },
    /// Move messages that are not in flight to another queue, or dead letters back to where they came from:
    /// all, by sequence, or by selection.
    Move {
        #[command(flatten)]
        sift: SelectionJobArgs,
        /// Queue, topic or subscription to move the messages to.
        #[arg(long, value_name = "NAME", required_unless_present = "back")]
        to: Option<String>,
        /// Return each message to the queue that it came from as a dead letter.
        #[arg(long, conflicts_with = "to")]
        back: bool,
        /// Only parked messages, such as those that have used up their deliveries.
        #[arg(long)]
        parked: bool,
    },
    /// Remove a message that is not in flight and send one with another body, both or neither: for example to
    /// correct a dead letter. Without --to, it goes back as with `queue move --back`.
    Replace(ReplaceArgs),
    /// Copy messages to another queue, which may be in another cluster. The originals stay, and consumers do
    /// not notice.
    Copy(CopyArgs),
    /// List ordering groups with their backlog, age and consumer.
    Groups(GroupsArgs),
    /// List the ordering keys that have messages or a state.
    GroupKeys {
        /// Name of the queue.
        name: String,
        /// Most keys to show.
        #[arg(long, short = 'n', default_value_t = 1_000)]
        count: usize,
    },
    /// Show the state of an ordering group, and who has a hold on it.
    GroupState {
        /// Name of the queue.
        name: String,
        /// The ordering key.
        group: String,
    },
    /// Cancel delayed messages that are not due yet. Fails if one of them is due or gone.
    Cancel {
        /// Name of the queue, or of a topic with --keep-scheduled.
        name: String,
        /// Sequences of the messages.
        #[arg(required = true)]
        sequences: Vec<u64>,
    },
    /// List the consumers of a queue.
    Consumers {
        /// Name of the queue.
        name: String,
    },
    /// Delete all messages of a queue, including those in flight.
    Purge {
        /// Name of the queue.
        name: String,
        /// Leave the messages that are in flight, or on their way to another queue.
        #[arg(long)]
        keep_in_flight: bool,
        /// Accept messages again whose deduplication ids the queue has seen.
        #[arg(long)]
        forget_deduplication_ids: bool,
        /// Do not ask for confirmation.
        #[arg(long, short = 'y')]
        yes: bool,
        /// Also if it belongs to a gateway.
        #[arg(long)]
        force: bool,
    },
}

/// Options that select messages by their content.
#[derive(Clone, Debug, Default, Args)]
pub struct SelectionArgs {
    /// Only messages with this ordering key.
    #[arg(long, short = 'g', value_name = "KEY", default_value = "", hide_default_value = true)]
    pub group: String,
    /// Only messages whose headers or properties match, such as "region = 'eu' and message_id = 'm-3'".
    #[arg(long, short = 'f', value_name = "EXPRESSION", default_value = "", hide_default_value = true)]
    pub filter: String,
    /// Only dead letters with this reason, as `queue dead-letters` shows it.
    #[arg(long, value_name = "REASON")]
    pub reason: Option<String>,
    /// Only messages whose body begins with this text.
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    pub body_prefix: String,
    /// Only messages whose body contains this text.
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    pub body_contains: String,
    /// Only messages in this state.
    #[arg(long, value_enum)]
    pub state: Option<StateArg>,
    /// Only messages sent at least this long ago, such as 15m.
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    pub older: Option<u64>,
    /// Only messages sent at most this long ago.
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    pub newer: Option<u64>,
}

/// States that messages are selected by.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum StateArg {
    /// Waits for a consumer, or for earlier messages of its group.
    Ready,
    /// Waits for a time.
    Delayed,
    /// In flight.
    Leased,
    /// Waits until it is redriven.
    Parked,
}

/// Formats in which messages are exported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum MessageFormatArg {
    /// A JSON object on each line, which `send --json` reads.
    #[value(alias = "json", alias = "ndjson")]
    Jsonl,
    /// For spreadsheets. What they would take for a formula or a number begins with an apostrophe.
    Csv,
}

/// Arguments of `queue export`.
#[derive(Debug, Args)]
pub struct MessageExportArgs {
    /// The queue.
    pub name: String,
    /// Sequences of the messages, as `queue peek` shows them.
    #[arg(value_name = "SEQUENCE")]
    pub sequences: Vec<u64>,
    #[command(flatten)]
    pub which: SelectionArgs,
    /// Format of the output.
    #[arg(long, value_enum, ignore_case = true, default_value = "jsonl")]
    pub format: MessageFormatArg,
}

/// Arguments of `topic search`.
#[derive(Debug, Args)]
#[command(arg(tls_key()))]
pub struct LogSearchArgs {
    /// The topic.
    pub name: String,
    /// Only messages whose headers or properties match, such as "region = 'eu' and offset >= 100".
    #[arg(long, short = 'f', value_name = "EXPRESSION")]
    pub filter: Option<String>,
    /// Only messages whose body contains this text, also if it is compressed.
    #[arg(long, value_name = "TEXT")]
    pub body_contains: Option<String>,
    /// Only records with this key, or messages with this ordering key.
    #[arg(id = "record_key", long = "key", value_name = "KEY")]
    pub key: Option<String>,
    /// Most messages to show. Default: all.
    #[arg(long, short = 'n')]
    pub count: Option<usize>,
    /// Show headers and properties, too.
    #[arg(long)]
    pub headers: bool,
    /// Export them in this format.
    #[arg(long, value_enum, ignore_case = true)]
    pub format: Option<MessageFormatArg>,
}

/// The global `--key` under another name, for a command that has a `--key` of its own. clap takes an option
/// with the id of a global one for that one.
fn tls_key() -> clap::Arg {
    clap::Arg::new("key")
        .long("tls-key")
        .value_name("FILE")
        .value_parser(clap::value_parser!(std::path::PathBuf))
        .help("The private key of your client certificate: the same as --key before the command")
}

/// Arguments of `queue replace`.
#[derive(Debug, Args)]
pub struct ReplaceArgs {
    /// The queue that has the message.
    #[arg(value_name = "QUEUE")]
    pub name: String,
    /// Sequence of the message, as `queue peek` shows it.
    pub sequence: u64,
    /// Queue, topic or subscription to send the new message to. Default: where a dead letter came from, and
    /// otherwise the same queue.
    #[arg(long, value_name = "TARGET")]
    pub to: Option<String>,
    /// Body of the new message.
    pub body: String,
}

/// Arguments of `queue delete-messages`, `redrive` and `move`.
#[derive(Clone, Debug, Args)]
pub struct SelectionJobArgs {
    /// The queue.
    pub name: String,
    /// Sequences of the messages, as `queue peek` shows them.
    #[arg(value_name = "SEQUENCE")]
    pub sequences: Vec<u64>,
    #[command(flatten)]
    pub which: SelectionArgs,
    /// Say what would be done and what would be refused, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// Process at most this many messages per second.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub rate: Option<u32>,
}

/// Arguments of `queue copy`.
#[derive(Debug, Args)]
pub struct CopyArgs {
    /// Queue to copy from.
    pub source: String,
    /// Queue or topic to copy to.
    pub target: String,
    /// Start at this sequence, such as the one that an interrupted copy names. Default: the oldest message.
    #[arg(long, value_name = "SEQUENCE", default_value_t = 0, hide_default_value = true)]
    pub from: u64,
    #[command(flatten)]
    pub which: SelectionArgs,
    /// Only parked messages, such as those that have used up their deliveries.
    #[arg(long)]
    pub parked: bool,
    /// The target is in the cluster saved under this name by `phalanx context add`.
    #[arg(long, value_name = "NAME", conflicts_with = "to_servers")]
    pub to_context: Option<String>,
    /// The target is in the cluster of these nodes, comma-separated.
    #[arg(long, value_name = "SERVERS", value_delimiter = ',')]
    pub to_servers: Option<Vec<String>>,
    /// The target is in this namespace.
    #[arg(long, value_name = "NAMESPACE")]
    pub to_namespace: Option<String>,
}

/// Arguments of `queue peek`.
#[derive(Debug, Args)]
pub struct PeekArgs {
    /// The queue.
    pub name: String,
    /// Most messages to show.
    #[arg(long, short = 'n', default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    pub count: u64,
    /// Start at this sequence. Default: the oldest message, or the newest with --newest-first.
    #[arg(long, value_name = "SEQUENCE", default_value_t = 0, hide_default_value = true)]
    pub from: u64,
    #[command(flatten)]
    pub which: SelectionArgs,
    /// Only the message with this sequence; may be repeated.
    #[arg(long, value_name = "SEQUENCE")]
    pub sequence: Vec<u64>,
    /// Only delayed messages, the next due first.
    #[arg(long, conflicts_with_all = [
        "from", "group", "parked", "filter", "body_prefix", "body_contains", "state", "older", "newer",
        "sequence", "newest_first", "reason",
    ])]
    pub delayed: bool,
    /// Only parked messages, such as those that have used up their deliveries.
    #[arg(long)]
    pub parked: bool,
    /// Begin with the newest message, and go on to older ones.
    #[arg(long)]
    pub newest_first: bool,
    /// Show only this much of each body, such as 1KiB; 0 for none.
    #[arg(long, value_name = "BYTES", value_parser = super::bytes_in(0..=u32::MAX))]
    pub body_bytes: Option<u32>,
    /// Show headers and the other fields of a message, too.
    #[arg(long)]
    pub headers: bool,
    /// Show the last 16 unsuccessful deliveries of each message: the consumer, how long it had the message,
    /// and why it came back.
    #[arg(long)]
    pub history: bool,
}

/// Orders in which `queue groups` lists groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum GroupOrder {
    /// Most messages first.
    Backlog,
    /// Oldest first.
    Age,
    /// Ordering key.
    Key,
}

/// Arguments of `queue groups`.
#[derive(Debug, Args)]
pub struct GroupsArgs {
    /// The queue.
    pub name: String,
    /// Most groups to show.
    #[arg(long, short = 'n', default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub count: u32,
    /// Order of the groups.
    #[arg(long, value_enum, default_value_t = GroupOrder::Backlog)]
    pub sort: GroupOrder,
    /// Oldest first, found by the cluster: quicker than --sort age if there are many groups. Shows at most
    /// 1,000.
    #[arg(long, conflicts_with = "sort")]
    pub oldest: bool,
}

/// Arguments of `apply`.
#[derive(Debug, Args)]
pub struct ApplyArgs {
    /// File to read (TOML, YAML or JSON); `-` for standard input.
    #[arg(long, short = 'f', value_name = "FILE")]
    pub file: PathBuf,
    /// Show what would change or be refused, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// Delete what the file does not name, with its messages. Policies, schedules and the objects of a
    /// protocol are deleted only if the file has their section, or names it in `covers`.
    #[arg(long)]
    pub prune: bool,
    /// Do not ask for confirmation before deleting.
    #[arg(long, short = 'y')]
    pub yes: bool,
}
