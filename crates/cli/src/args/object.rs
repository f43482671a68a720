//! Arguments of the commands for objects that clients created through a gateway.

use clap::{Args, Subcommand};
use phalanx_formats::parse::header;

/// Which objects to list.
#[derive(Debug, Args)]
pub struct ObjectListArgs {
    /// List only objects whose name, URL or ARN contains this text (case-insensitive).
    pub search: Option<String>,
    /// List the objects of all namespaces that you may see.
    #[arg(long, short = 'A')]
    pub all_namespaces: bool,
    /// List only the objects of this gateway.
    #[arg(long, value_name = "NAME")]
    pub protocol: Option<String>,
    /// List only objects that need attention.
    #[arg(long)]
    pub in_trouble: bool,
    /// List only objects that use this queue or subscription.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["topic", "all_namespaces"])]
    pub queue: Option<String>,
    /// List only objects that use this topic or belong to it.
    #[arg(long, value_name = "NAME", conflicts_with = "all_namespaces")]
    pub topic: Option<String>,
}

/// Identifies one object.
#[derive(Debug, Args)]
pub struct ObjectNameArgs {
    /// Name, URL or ARN of the object.
    pub name: String,
    /// Gateway of the object, if several gateways have one with this name.
    #[arg(long, value_name = "NAME")]
    pub protocol: Option<String>,
}

/// Identifies an object to change. The change is previewed first.
#[derive(Debug, Args)]
pub struct ObjectChangeArgs {
    #[command(flatten)]
    pub object: ObjectNameArgs,
    /// Show what would happen, without changing anything.
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long, short = 'y')]
    pub yes: bool,
}

/// The commands that each kind of object has.
#[derive(Debug, Subcommand)]
pub enum ViewCommand {
    /// List the objects, with their statistics.
    #[command(visible_alias = "ls")]
    List(ObjectListArgs),
    /// Show the details of one object.
    #[command(visible_aliases = ["show", "describe"])]
    Info(ObjectNameArgs),
}

/// Commands of `phalanx group`.
#[derive(Debug, Subcommand)]
pub enum GroupCommand {
    #[command(flatten)]
    View(ViewCommand),
    /// Reset the offsets of a group that has no members. Shows a preview first.
    #[command(visible_aliases = ["seek", "reset-offsets"])]
    Reset {
        #[command(flatten)]
        change: ObjectChangeArgs,
        /// Where to move the offsets: earliest, latest, how long ago (such as 1h), a date, an offset, or a
        /// shift (such as -100).
        #[arg(long, value_name = "PLACE", allow_hyphen_values = true)]
        to: String,
        /// Reset only the offsets in this topic.
        #[arg(long, value_name = "NAME")]
        topic: Option<String>,
        /// Reset only these partitions, comma-separated.
        #[arg(long, visible_alias = "partitions", value_name = "N")]
        partition: Vec<String>,
    },
    /// Delete a group with its offsets.
    #[command(visible_aliases = ["rm", "remove"])]
    Delete(ObjectChangeArgs),
}

/// Commands of `phalanx exchange`.
#[derive(Debug, Subcommand)]
pub enum ExchangeCommand {
    #[command(flatten)]
    View(ViewCommand),
    /// Show where a message would be routed, and why the other bindings do not match. Nothing is sent.
    Route {
        #[command(flatten)]
        object: ObjectNameArgs,
        /// Routing key of the message.
        routing_key: Option<String>,
        /// Header of the message; may be repeated.
        #[arg(long, short = 'H', value_name = "NAME=VALUE")]
        header: Vec<String>,
    },
    /// Delete an exchange with its bindings.
    #[command(visible_aliases = ["rm", "remove"])]
    Delete(ObjectChangeArgs),
}

/// Commands of `phalanx connection` and `phalanx channel`.
#[derive(Debug, Subcommand)]
pub enum ConnectionCommand {
    #[command(flatten)]
    View(ViewCommand),
    /// Close a connection or channel. Its client may reconnect.
    #[command(visible_alias = "kill")]
    Close {
        #[command(flatten)]
        change: ObjectChangeArgs,
        /// Reason to send to the client, if its protocol supports that.
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
    },
}

/// Commands of `phalanx object`.
#[derive(Debug, Subcommand)]
pub enum ObjectCommand {
    /// List the kinds of objects of all protocols.
    Kinds,
    /// List the objects of a kind, with their statistics.
    #[command(visible_alias = "ls")]
    List {
        /// Kind of the objects, as KIND or PROTOCOL.KIND; see `object kinds`.
        kind: String,
        #[command(flatten)]
        list: ObjectListArgs,
    },
    /// Show the details of an object, and the actions that it offers.
    #[command(visible_aliases = ["show", "describe"])]
    Info {
        /// Kind of the object, as KIND or PROTOCOL.KIND; see `object kinds`.
        kind: String,
        #[command(flatten)]
        object: ObjectNameArgs,
    },
    /// Run an action on an object. Changes are previewed first.
    Run {
        /// Kind of the object, as KIND or PROTOCOL.KIND; see `object kinds`.
        kind: String,
        #[command(flatten)]
        change: ObjectChangeArgs,
        /// One of the actions that `object info` shows.
        action: String,
        /// Inputs of the action.
        #[arg(value_name = "KEY=VALUE", value_parser = header)]
        inputs: Vec<(String, String)>,
    },
    /// Delete an object with all its parts and messages.
    #[command(visible_aliases = ["rm", "remove"])]
    Delete {
        /// Kind of the object, as KIND or PROTOCOL.KIND; see `object kinds`.
        kind: String,
        #[command(flatten)]
        change: ObjectChangeArgs,
    },
}

/// Arguments of `find`.
#[derive(Debug, Args)]
pub struct FindArgs {
    /// Text to find: part of a name (case-insensitive), a URL or an ARN. With --message: a message id, or
    /// part of a body, header or key.
    pub text: String,
    /// Search messages instead of objects, in all queues, subscriptions and logs. Exit status: 0 found, 1 not
    /// found, 3 not found but the search was incomplete.
    #[arg(long, short = 'm', conflicts_with = "internal", help_heading = "Message search")]
    pub message: bool,
    /// Search only the queues and topics whose names contain this text.
    #[arg(long, value_name = "NAME", requires = "message", help_heading = "Message search")]
    pub within: Option<String>,
    /// Stop after examining this many messages [default: 1000000].
    #[arg(long, value_name = "N", requires = "message", help_heading = "Message search")]
    pub messages_max: Option<u64>,
    /// Stop after this long [default: 30s].
    #[arg(help_heading = "Message search")]
    #[arg(long, value_name = "DURATION", requires = "message", value_parser = super::seconds_in(1..=86_400))]
    pub time_max: Option<u64>,
    /// Include the internal queues and topics of gateways.
    #[arg(long)]
    pub internal: bool,
}

/// Arguments of `export`.
#[derive(Debug, Args)]
pub struct ExportArgs {
    /// Export all namespaces that you may see.
    #[arg(long, short = 'A')]
    pub all_namespaces: bool,
    /// If a gateway or a shard does not respond, export the rest instead of failing.
    #[arg(long)]
    pub partial: bool,
    /// Include the tokens and passwords in the URLs of push endpoints, instead of masking them with `****`.
    #[arg(long)]
    pub with_secrets: bool,
}
