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
    /// Create a queue. Does nothing if it already exists with the same settings.
    Create {
        /// Name of the queue.
        name: String,
        /// Put the queue on the same shard as this queue or topic, so that one transaction can cover both.
        #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
        colocate_with: String,
        /// Delete the new queue automatically when this other queue is deleted or expires.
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
        /// Include the internal queues of gateways.
        #[arg(long, visible_alias = "all")]
        internal: bool,
    },
    /// List queues and subscriptions with their condition, depth and rates, to find those in trouble.
    Stats(QueueStatsArgs),
    /// Show depth, rates and consumers over the last hour.
    History {
        /// Name of the queue. Default: all queues of the namespace together.
        name: Option<String>,
    },
    /// Show a queue's settings, depth and consumers. The counts are exact.
    #[command(visible_aliases = ["show", "describe"])]
    Info {
        /// Name of the queue.
        name: String,
    },
    /// Change settings. Those that you do not specify keep their values.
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
        /// Delete the queue even if it belongs to a gateway.
        #[arg(long)]
        force: bool,
    },
    /// Show messages without consuming them. Order, delivery counts and leases are not affected.
    Peek(PeekArgs),
    /// Print all or selected messages as JSON lines or CSV, without consuming them.
    Export(MessageExportArgs),
    /// Count the dead letters in a queue or subscription, by source and reason.
    DeadLetters {
        /// The queue.
        name: String,
        #[command(flatten)]
        selection: SelectionArgs,
    },
    /// Delete messages by sequence or by selection, except those in flight. This also cancels delayed
    /// messages.
    DeleteMessages {
        #[command(flatten)]
        job: SelectionJobArgs,
        /// Select only parked messages, such as those that have reached the delivery limit.
        #[arg(long, help_heading = "Selection")]
        parked: bool,
        /// Delete all messages that are not in flight.
        #[arg(long, help_heading = "Selection")]
        all: bool,
        /// Do not ask for confirmation.
        #[arg(long, short = 'y')]
        yes: bool,
    },
    /// Make parked messages deliverable again, with their delivery count reset: all of them, or by sequence
    /// or selection. Deferred Service Bus messages are skipped unless you give their sequences.
    Redrive {
        #[command(flatten)]
        job: SelectionJobArgs,
        /// Also redrive deferred Service Bus messages. Their applications can then no longer receive them by
        /// sequence.
        #[arg(long, help_heading = "Selection")]
        include_deferred: bool,
    },
    /// Return messages in flight to the queue as if their leases had expired, for example after their worker
    /// has died.
    EndLease {
        #[command(flatten)]
        job: SelectionJobArgs,
        /// End the leases of all messages in flight.
        #[arg(long, help_heading = "Selection")]
        all: bool,
    },
    /// Move messages to another queue, or dead letters back to their source: all of them, or by sequence or
    /// selection. Messages in flight are skipped.
    Move {
        #[command(flatten)]
        job: SelectionJobArgs,
        /// Queue, topic or subscription to move the messages to.
        #[arg(long, value_name = "NAME", required_unless_present = "back")]
        to: Option<String>,
        /// Return each dead letter to the queue that it came from.
        #[arg(long, conflicts_with = "to")]
        back: bool,
        /// Select only parked messages, such as those that have reached the delivery limit.
        #[arg(long, help_heading = "Selection")]
        parked: bool,
    },
    /// Atomically remove a message and send a copy with a new body, for example to correct a dead letter. The
    /// message must not be in flight. Without --to, a dead letter returns to its source, as with `queue move
    /// --back`.
    Replace(ReplaceArgs),
    /// Copy messages to another queue, optionally in another cluster. The originals and their consumers are
    /// not affected.
    Copy(CopyArgs),
    /// List ordering groups with their backlog, age and consumer.
    Groups(GroupsArgs),
    /// List the ordering keys that have messages or a state.
    GroupKeys {
        /// Name of the queue.
        name: String,
        /// Maximum number of keys to show.
        #[arg(long, short = 'n', default_value_t = 1_000)]
        count: usize,
    },
    /// Show the state of an ordering group, and which consumer holds it.
    GroupState {
        /// Name of the queue.
        name: String,
        /// The ordering key.
        group: String,
    },
    /// Cancel delayed messages that are not due yet. Fails if one of them is already due or no longer exists.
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
        /// Keep the messages that are in flight or being moved to another queue.
        #[arg(long)]
        keep_in_flight: bool,
        /// Also clear the deduplication ids, so that the queue accepts messages with those ids again.
        #[arg(long)]
        forget_deduplication_ids: bool,
        /// Do not ask for confirmation.
        #[arg(long, short = 'y')]
        yes: bool,
        /// Purge the queue even if it belongs to a gateway.
        #[arg(long)]
        force: bool,
    },
}

/// Options that select messages by their content.
#[derive(Clone, Debug, Default, Args)]
pub struct SelectionArgs {
    /// Select messages with this ordering key.
    #[arg(help_heading = "Selection")]
    #[arg(long, short = 'g', value_name = "KEY", default_value = "", hide_default_value = true)]
    pub group: String,
    /// Select messages whose headers or properties match this filter, such as "region = 'eu' and message_id =
    /// 'm-3'".
    #[arg(help_heading = "Selection")]
    #[arg(long, short = 'f', value_name = "EXPRESSION", default_value = "", hide_default_value = true)]
    pub filter: String,
    /// Select dead letters with this reason, as shown by `queue dead-letters`.
    #[arg(long, value_name = "REASON", help_heading = "Selection")]
    pub reason: Option<String>,
    /// Select messages whose body begins with this text.
    #[arg(help_heading = "Selection")]
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    pub body_prefix: String,
    /// Select messages whose body contains this text.
    #[arg(help_heading = "Selection")]
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    pub body_contains: String,
    /// Select messages in this state.
    #[arg(long, value_enum, help_heading = "Selection")]
    pub state: Option<StateArg>,
    /// Select messages that were sent at least this long ago, such as 15m.
    #[arg(long, value_name = "DURATION", value_parser = duration_ms, help_heading = "Selection")]
    pub older: Option<u64>,
    /// Select messages that were sent at most this long ago.
    #[arg(long, value_name = "DURATION", value_parser = duration_ms, help_heading = "Selection")]
    pub newer: Option<u64>,
}

/// States that messages are selected by.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum StateArg {
    /// Waiting for a consumer, or for earlier messages of its ordering group.
    Ready,
    /// Not due yet.
    Delayed,
    /// In flight.
    Leased,
    /// Set aside until it is redriven.
    Parked,
}

/// Formats in which messages are exported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum MessageFormatArg {
    /// One JSON object per line, in the format that `send --json` reads.
    #[value(alias = "json", alias = "ndjson")]
    Jsonl,
    /// For spreadsheets. Values that could be mistaken for a formula or a number are prefixed with an
    /// apostrophe.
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
    pub selection: SelectionArgs,
    /// Export format.
    #[arg(long, value_enum, ignore_case = true, default_value = "jsonl")]
    pub format: MessageFormatArg,
}

/// Arguments of `topic search`.
#[derive(Debug, Args)]
#[command(arg(tls_key()))]
pub struct LogSearchArgs {
    /// The topic.
    pub name: String,
    /// Select messages whose headers or properties match this filter, such as "region = 'eu' and offset >=
    /// 100".
    #[arg(long, short = 'f', value_name = "EXPRESSION", help_heading = "Selection")]
    pub filter: Option<String>,
    /// Select messages whose body contains this text. Compressed bodies are searched too.
    #[arg(long, value_name = "TEXT", help_heading = "Selection")]
    pub body_contains: Option<String>,
    /// Select records with this key, or messages with this ordering key.
    #[arg(id = "record_key", long = "key", value_name = "KEY", help_heading = "Selection")]
    pub key: Option<String>,
    /// Maximum number of messages to show. Default: all.
    #[arg(long, short = 'n', help_heading = "Output")]
    pub count: Option<usize>,
    /// Also show headers and properties.
    #[arg(long, help_heading = "Output")]
    pub headers: bool,
    /// Export the messages in this format.
    #[arg(long, value_enum, ignore_case = true, help_heading = "Output")]
    pub format: Option<MessageFormatArg>,
}

/// The global `--key` under another name, for a command that has a `--key` of its own. This works because
/// clap treats an option with the id of a global option as that global option.
fn tls_key() -> clap::Arg {
    clap::Arg::new("key")
        .long("tls-key")
        .value_name("FILE")
        .value_parser(clap::value_parser!(std::path::PathBuf))
        .help("Private key of the client certificate (PEM file): the same as --key before the command")
        .help_heading(super::help::GLOBAL_OPTIONS)
}

/// Arguments of `queue replace`.
#[derive(Debug, Args)]
pub struct ReplaceArgs {
    /// Queue that contains the message.
    #[arg(value_name = "QUEUE")]
    pub name: String,
    /// Sequence of the message, as `queue peek` shows it.
    pub sequence: u64,
    /// Queue, topic or subscription to send the new message to. Default: the source of a dead letter, or the
    /// same queue for any other message.
    #[arg(long, value_name = "TARGET")]
    pub to: Option<String>,
    /// Body of the new message.
    pub body: String,
}

/// Arguments of `queue delete-messages`, `redrive`, `end-lease` and `move`.
#[derive(Clone, Debug, Args)]
pub struct SelectionJobArgs {
    /// The queue.
    pub name: String,
    /// Sequences of the messages, as `queue peek` shows them.
    #[arg(value_name = "SEQUENCE")]
    pub sequences: Vec<u64>,
    #[command(flatten)]
    pub selection: SelectionArgs,
    /// Show what would be done and what would fail, without changing anything.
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
    /// Start at this sequence, for example to resume an interrupted copy. Default: the oldest message.
    #[arg(help_heading = "Selection")]
    #[arg(long, value_name = "SEQUENCE", default_value_t = 0, hide_default_value = true)]
    pub from: u64,
    #[command(flatten)]
    pub selection: SelectionArgs,
    /// Select only parked messages, such as those that have reached the delivery limit.
    #[arg(long, help_heading = "Selection")]
    pub parked: bool,
    /// Copy to the cluster that `phalanx context add` saved under this name.
    #[arg(long, value_name = "NAME", conflicts_with = "to_servers", help_heading = "Target")]
    pub to_context: Option<String>,
    /// Copy to the cluster with these nodes, comma-separated.
    #[arg(long, value_name = "SERVERS", value_delimiter = ',', help_heading = "Target")]
    pub to_servers: Option<Vec<String>>,
    /// Copy to this namespace.
    #[arg(long, value_name = "NAMESPACE", help_heading = "Target")]
    pub to_namespace: Option<String>,
}

/// Arguments of `queue peek`.
#[derive(Debug, Args)]
pub struct PeekArgs {
    /// The queue.
    pub name: String,
    /// Maximum number of messages to show.
    #[arg(long, short = 'n', default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    pub count: u64,
    /// Start at this sequence. Default: the oldest message, or the newest with --newest-first.
    #[arg(help_heading = "Selection")]
    #[arg(long, value_name = "SEQUENCE", default_value_t = 0, hide_default_value = true)]
    pub from: u64,
    #[command(flatten)]
    pub selection: SelectionArgs,
    /// Select the message with this sequence; may be repeated.
    #[arg(long, value_name = "SEQUENCE", help_heading = "Selection")]
    pub sequence: Vec<u64>,
    /// Select only delayed messages, in the order in which they become due.
    #[arg(help_heading = "Selection")]
    #[arg(long, conflicts_with_all = [
        "from", "group", "parked", "filter", "body_prefix", "body_contains", "state", "older", "newer",
        "sequence", "newest_first", "reason",
    ])]
    pub delayed: bool,
    /// Select only parked messages, such as those that have reached the delivery limit.
    #[arg(long, help_heading = "Selection")]
    pub parked: bool,
    /// Show the newest messages first.
    #[arg(long)]
    pub newest_first: bool,
    /// Truncate each body to this size, such as 1KiB; 0 hides the bodies.
    #[arg(help_heading = "Output")]
    #[arg(long, value_name = "BYTES", value_parser = super::bytes_in(0..=u32::MAX))]
    pub body_bytes: Option<u32>,
    /// Also show headers and the other message fields.
    #[arg(long, help_heading = "Output")]
    pub headers: bool,
    /// Show the last 16 unsuccessful deliveries of each message: the consumer, how long it held the message,
    /// and why the message was returned.
    #[arg(long, help_heading = "Output")]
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
    /// Maximum number of groups to show.
    #[arg(long, short = 'n', default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub count: u32,
    /// Sort order of the groups.
    #[arg(long, value_enum, default_value_t = GroupOrder::Backlog)]
    pub sort: GroupOrder,
    /// Show the oldest groups first, sorted by the cluster. Faster than --sort age if there are many groups,
    /// but shows at most 1,000.
    #[arg(long, conflicts_with = "sort")]
    pub oldest: bool,
}

/// Arguments of `apply`.
#[derive(Debug, Args)]
pub struct ApplyArgs {
    /// File to read (TOML, YAML or JSON); `-` for standard input.
    #[arg(long, short = 'f', value_name = "FILE")]
    pub file: PathBuf,
    /// Show what would change and what would fail, without changing anything.
    #[arg(long)]
    pub dry_run: bool,
    /// Delete everything that is not in the file, including its messages. Policies, schedules and the objects
    /// of a protocol are deleted only if the file has their section, or lists it in `covers`.
    #[arg(long)]
    pub prune: bool,
    /// Do not ask for confirmation before deleting.
    #[arg(long, short = 'y')]
    pub yes: bool,
}
