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
    /// Sequence to start at; 0 for the oldest message that is kept.
    #[arg(long, value_name = "SEQUENCE", default_value_t = 0)]
    pub from: u64,
    /// Offset to start at, in each partition. Prints the offset and the time of each record.
    #[arg(long, value_name = "OFFSET", value_parser = count, conflicts_with = "from")]
    pub offset: Option<u64>,
    /// Start at the first record of this time or later: how long ago (such as 15m), or unix:SECONDS.
    #[arg(long, value_name = "TIME", value_parser = past_time_ms, conflicts_with_all = ["from", "offset"])]
    pub since: Option<u64>,
    /// Most messages to print.
    #[arg(long, short = 'n', value_name = "N")]
    pub count: Option<u64>,
    /// Then wait for new messages, and print them as they are published.
    #[arg(long, short = 'F')]
    pub follow: bool,
    /// Print JSON lines: the same as --output json.
    #[arg(long)]
    pub json: bool,
    /// Print headers and the other fields of a message, too. JSON always has them.
    #[arg(long)]
    pub headers: bool,
}

/// Commands of `phalanx topic`.
#[derive(Debug, Subcommand)]
pub enum TopicCommand {
    /// Create a topic. If one with the same settings exists, nothing changes.
    Create {
        /// Name of the topic.
        name: String,
        /// Put it on the same shard as this queue or topic, so that one transaction can cover both.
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
        /// Also list what gateways keep for themselves, and each partition.
        #[arg(long, visible_alias = "all")]
        internal: bool,
    },
    /// Show settings, subscriptions and stored messages. The figures are exact.
    #[command(visible_aliases = ["show", "describe"])]
    Info {
        /// Name of the topic.
        name: String,
    },
    /// Change some settings.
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
    /// Search or export the log of a topic, with all its partitions.
    Search(super::LogSearchArgs),
    /// Publish a record or message of the log again, at its end. All its readers get the copy.
    Resend {
        /// Name of the topic.
        name: String,
        /// Offset of the record, or sequence of the message, as `topic search` shows it.
        position: u64,
        /// The partition, if the topic has several.
        #[arg(long, value_name = "N")]
        partition: Option<usize>,
    },
    /// Show at which offsets the log of a topic begins and ends. Offsets count records, from 0.
    Offsets {
        /// Name of the topic.
        name: String,
        /// Also find the first message of this time or later: how long ago (such as 15m), or unix:SECONDS.
        #[arg(long, value_name = "TIME", value_parser = past_time_ms)]
        since: Option<u64>,
    },
    /// Drop the retained records before an offset. Subscriptions keep what they have not settled.
    Trim {
        /// Name of the topic.
        name: String,
        /// The offset at which the log is to begin.
        #[arg(long, value_name = "OFFSET")]
        before: u64,
        /// Do not ask for confirmation.
        #[arg(long, short = 'y')]
        yes: bool,
        /// Also if it belongs to a gateway.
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
        /// Print headers and the other fields of the message, too. JSON always has them.
        #[arg(long)]
        headers: bool,
    },
    /// Delete a topic with its subscriptions, bindings and messages. Standalone subscriptions stay.
    #[command(visible_aliases = ["rm", "remove"])]
    Delete {
        /// Name of the topic.
        name: String,
        /// Do not ask for confirmation.
        #[arg(long, short = 'y')]
        yes: bool,
        /// Also if it belongs to a gateway, is a partition of Kafka, or is the log of a deleted topic.
        #[arg(long)]
        force: bool,
    },
}

/// Arguments of `subscription create` for a standalone subscription.
#[derive(Clone, Debug, Args)]
pub struct StandaloneArgs {
    /// Call it /NAME, and let it outlive the topic. Other commands then take '' as its topic.
    #[arg(long)]
    pub standalone: bool,
    /// Namespace of the topic, if that is another one.
    #[arg(long, value_name = "NAMESPACE", requires = "standalone")]
    pub topic_namespace: Option<String>,
    /// Begin with exactly the messages that this subscription of the topic has not settled.
    #[arg(long, value_name = "QUEUE", requires = "standalone", conflicts_with = "from")]
    pub backlog_of: Option<String>,
}

/// Commands of `phalanx subscription`.
#[derive(Clone, Debug, Subcommand)]
pub enum SubscriptionCommand {
    /// Create a subscription to the messages published from now on. As a queue it is called TOPIC/NAME.
    Create {
        /// The topic.
        topic: String,
        /// Name of the subscription.
        name: String,
        /// Start from this position instead, or from the first message after it that is kept.
        #[arg(long, value_name = "PLACE", value_parser = place, help = format!("Start from this position instead: {PLACE_HELP}"))]
        from: Option<Place>,
        #[command(flatten)]
        standalone: StandaloneArgs,
        #[command(flatten)]
        settings: SettingsArgs<SubscriptionSettings>,
        #[command(flatten)]
        annotations: AnnotationArgs,
    },
    /// Move a subscription to another position in the log of its topic. The messages that wait in it are
    /// replaced by those from there on.
    Seek {
        /// The topic; '' for a standalone subscription.
        topic: String,
        /// Name of the subscription.
        name: String,
        /// Position to move to.
        #[arg(value_parser = place, help = format!("Position to move to: {PLACE_HELP}"))]
        #[arg(required_unless_present = "backlog_of")]
        place: Option<Place>,
        /// Instead, take exactly the messages that this subscription of the topic has not settled.
        #[arg(long, value_name = "QUEUE", conflicts_with = "place")]
        backlog_of: Option<String>,
    },
    /// Give the current position of a subscription a name, to seek back to it later.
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
        /// The topic. Without one: the standalone subscriptions of the namespace.
        topic: Option<String>,
    },
    /// Change some settings. A new pattern or filter applies to messages published from now on.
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
    /// Delete a subscription and the messages that wait in it.
    #[command(visible_aliases = ["rm", "remove"])]
    Delete {
        /// The topic; '' for a standalone subscription.
        topic: String,
        /// Name of the subscription.
        name: String,
        /// Do not ask for confirmation.
        #[arg(long, short = 'y')]
        yes: bool,
        /// Delete it even if a gateway keeps it for itself.
        #[arg(long)]
        force: bool,
    },
}
