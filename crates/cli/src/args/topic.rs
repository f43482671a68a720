//! Arguments of `phalanx topic ...` and `phalanx subscription ...`.

use clap::{Args, Subcommand};
use phalanx_client::{Place, SubscriptionSettings, TopicSettings};
use phalanx_formats::parse::{count, past_time_ms, place};

use super::settings::SettingsArgs;
use crate::annotations::AnnotationArgs;

/// Forms of a position in a topic's log, for help texts.
pub(super) const PLACE_HELP: &str =
    "earliest, latest, a sequence, how long ago (such as 15m), unix:SECONDS, or mark:NAME";

/// Arguments of `topic read`.
#[derive(Debug, Args)]
pub struct ReadArgs {
    /// The topic.
    pub name: String,
    /// Sequence to start at; 0 for the oldest retained message.
    #[arg(long, value_name = "SEQUENCE", default_value_t = 0, help_heading = "Start position")]
    pub from: u64,
    /// Offset to start at, in each partition. Also prints the offset and timestamp of each record.
    #[arg(help_heading = "Start position")]
    #[arg(long, value_name = "OFFSET", value_parser = count, conflicts_with = "from")]
    pub offset: Option<u64>,
    /// Start at the first record at or after this time: how long ago (such as 15m), or unix:SECONDS.
    #[arg(help_heading = "Start position")]
    #[arg(long, value_name = "TIME", value_parser = past_time_ms, conflicts_with_all = ["from", "offset"])]
    pub since: Option<u64>,
    /// Maximum number of messages to print.
    #[arg(long, short = 'n', value_name = "N")]
    pub count: Option<u64>,
    /// Keep waiting at the end of the log, and print new messages as they are published.
    #[arg(long, short = 'F')]
    pub follow: bool,
    /// Print JSON lines: the same as --output json.
    #[arg(long, help_heading = "Output")]
    pub json: bool,
    /// Also print headers and the other message fields. JSON output always includes them.
    #[arg(long, help_heading = "Output")]
    pub headers: bool,
}

/// Commands of `phalanx topic`.
#[derive(Debug, Subcommand)]
pub enum TopicCommand {
    /// Create a topic. Does nothing if it already exists with the same settings.
    Create {
        /// Name of the topic.
        name: String,
        /// Put the topic on the same shard as this queue or topic, so that one transaction can cover both.
        #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
        colocate_with: String,
        #[command(flatten)]
        settings: SettingsArgs<TopicSettings>,
        #[command(flatten)]
        annotations: AnnotationArgs,
    },
    /// List the topics of the namespace.
    #[command(visible_alias = "ls")]
    List {
        /// Include the internal topics of gateways, and list each partition.
        #[arg(long, visible_alias = "all")]
        internal: bool,
    },
    /// Show a topic's settings, subscriptions and stored messages. The counts are exact.
    #[command(visible_aliases = ["show", "describe"])]
    Info {
        /// Name of the topic.
        name: String,
    },
    /// Change settings. Those that you do not specify keep their values.
    Update {
        /// Name of the topic.
        name: String,
        #[command(flatten)]
        settings: SettingsArgs<TopicSettings>,
        #[command(flatten)]
        annotations: AnnotationArgs,
    },
    /// Read the log of a topic without settling messages.
    Read(ReadArgs),
    /// Search or export the log of a topic, across all its partitions.
    Search(super::LogSearchArgs),
    /// Publish a copy of a record or message at the end of the log. All readers of the topic get the copy.
    Resend {
        /// Name of the topic.
        name: String,
        /// Offset of the record, or sequence of the message, as `topic search` shows it.
        position: u64,
        /// The partition, if the topic has several.
        #[arg(long, value_name = "N")]
        partition: Option<usize>,
    },
    /// Show the first and end offsets of a topic's log. Offsets count records, starting at 0.
    Offsets {
        /// Name of the topic.
        name: String,
        /// Also find the first message at or after this time: how long ago (such as 15m), or unix:SECONDS.
        #[arg(long, value_name = "TIME", value_parser = past_time_ms)]
        since: Option<u64>,
    },
    /// Delete the retained records before an offset. Subscriptions keep the messages that they have not
    /// settled.
    Trim {
        /// Name of the topic.
        name: String,
        /// New first offset of the log.
        #[arg(long, value_name = "OFFSET")]
        before: u64,
        /// Do not ask for confirmation.
        #[arg(long, short = 'y')]
        yes: bool,
        /// Trim the topic even if it belongs to a gateway.
        #[arg(long)]
        force: bool,
    },
    /// Print the newest message of a key in a compacted topic.
    Latest {
        /// Name of the topic.
        name: String,
        /// The ordering key.
        #[arg(value_name = "KEY")]
        group: String,
        /// Also print headers and the other message fields. JSON output always includes them.
        #[arg(long)]
        headers: bool,
    },
    /// Delete a topic with its subscriptions, bindings and messages. Standalone subscriptions are kept.
    #[command(visible_aliases = ["rm", "remove"])]
    Delete {
        /// Name of the topic.
        name: String,
        /// Do not ask for confirmation.
        #[arg(long, short = 'y')]
        yes: bool,
        /// Delete the topic even if it belongs to a gateway, is a Kafka partition, or is the remaining log of
        /// a deleted topic.
        #[arg(long)]
        force: bool,
    },
}

/// Arguments of `subscription create` for a standalone subscription.
#[derive(Clone, Debug, Args)]
pub struct StandaloneArgs {
    /// Create a standalone subscription, which outlives its topic. Its queue is called /NAME, and other
    /// commands take '' as its topic.
    #[arg(long, help_heading = "Standalone subscriptions")]
    pub standalone: bool,
    /// Namespace of the topic, if it differs from that of the subscription.
    #[arg(help_heading = "Standalone subscriptions")]
    #[arg(long, value_name = "NAMESPACE", requires = "standalone")]
    pub topic_namespace: Option<String>,
    /// Start with exactly the messages that this other subscription of the topic has not settled.
    #[arg(help_heading = "Standalone subscriptions")]
    #[arg(long, value_name = "QUEUE", requires = "standalone", conflicts_with = "from")]
    pub backlog_of: Option<String>,
}

/// Commands of `phalanx subscription`.
#[derive(Clone, Debug, Subcommand)]
pub enum SubscriptionCommand {
    /// Create a subscription to the messages published from now on. Queue commands refer to it as TOPIC/NAME.
    Create {
        /// The topic.
        topic: String,
        /// Name of the subscription.
        name: String,
        /// Position in the topic to start from. If that message is gone, start from the next one that is
        /// retained.
        #[arg(long, value_name = "PLACE", value_parser = place)]
        #[arg(help = format!("Position in the topic to start from: {PLACE_HELP}"))]
        from: Option<Place>,
        #[command(flatten)]
        standalone: StandaloneArgs,
        #[command(flatten)]
        settings: SettingsArgs<SubscriptionSettings>,
        #[command(flatten)]
        annotations: AnnotationArgs,
    },
    /// Move a subscription to another position in its topic's log, to replay or skip messages. Its backlog is
    /// replaced by the messages from that position on.
    Seek {
        /// The topic; '' for a standalone subscription.
        topic: String,
        /// Name of the subscription.
        name: String,
        /// Position to move to.
        #[arg(value_parser = place, help = format!("Position to move to: {PLACE_HELP}"))]
        #[arg(required_unless_present = "backlog_of")]
        place: Option<Place>,
        /// Instead of a position, take exactly the messages that this other subscription of the topic has not
        /// settled.
        #[arg(long, value_name = "QUEUE", conflicts_with = "place")]
        backlog_of: Option<String>,
    },
    /// Save the current position of a subscription under a name, to seek back to it later.
    Mark {
        /// The topic; '' for a standalone subscription.
        topic: String,
        /// Name of the subscription.
        name: String,
        /// Name of the mark. An existing mark of this name is moved.
        mark: String,
        /// Delete the mark instead.
        #[arg(long)]
        remove: bool,
    },
    /// List the subscriptions of a topic.
    #[command(visible_alias = "ls")]
    List {
        /// The topic. If omitted, list the standalone subscriptions of the namespace.
        topic: Option<String>,
    },
    /// Change settings. A new pattern or filter applies to messages published from now on.
    Update {
        /// The topic; '' for a standalone subscription.
        topic: String,
        /// Name of the subscription.
        name: String,
        #[command(flatten)]
        settings: SettingsArgs<SubscriptionSettings>,
        #[command(flatten)]
        annotations: AnnotationArgs,
    },
    /// Delete a subscription and its backlog.
    #[command(visible_aliases = ["rm", "remove"])]
    Delete {
        /// The topic; '' for a standalone subscription.
        topic: String,
        /// Name of the subscription.
        name: String,
        /// Do not ask for confirmation.
        #[arg(long, short = 'y')]
        yes: bool,
        /// Delete the subscription even if it belongs to a gateway.
        #[arg(long)]
        force: bool,
    },
}
