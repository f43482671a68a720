//! Arguments of the commands for what the clients of gateways made.

use clap::{Args, Subcommand};
use phalanx_formats::parse::header;

/// Which objects to list.
#[derive(Debug, Args)]
pub struct ObjectListArgs {
    /// Only those with this in their name, URL or ARN, in any case.
    pub search: Option<String>,
    /// Those of all namespaces that you may see.
    #[arg(long, short = 'A')]
    pub all_namespaces: bool,
    /// Only those of this gateway.
    #[arg(long, value_name = "NAME")]
    pub protocol: Option<String>,
    /// Only those that need attention.
    #[arg(long)]
    pub in_trouble: bool,
    /// Only those that use this queue or subscription.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["topic", "all_namespaces"])]
    pub queue: Option<String>,
    /// Only those that use this topic, or stand under it.
    #[arg(long, value_name = "NAME", conflicts_with = "all_namespaces")]
    pub topic: Option<String>,
}

/// One object.
#[derive(Debug, Args)]
pub struct ObjectNameArgs {
    /// Its name, URL or ARN.
    pub name: String,
    /// Its gateway, if several have one of this name.
    #[arg(long, value_name = "NAME")]
    pub protocol: Option<String>,
}

/// An object that is changed after a preview.
#[derive(Debug, Args)]
pub struct ObjectChangeArgs {
    #[command(flatten)]
    pub object: ObjectNameArgs,
    /// Show what would happen, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long, short = 'y')]
    pub yes: bool,
}

/// The commands that each kind of object has.
#[derive(Debug, Subcommand)]
pub enum ViewCommand {
    /// List them, with their figures.
    #[command(visible_alias = "ls")]
    List(ObjectListArgs),
    /// Show all about one.
    #[command(visible_aliases = ["show", "describe"])]
    Info(ObjectNameArgs),
}

/// Commands of `phalanx group`.
#[derive(Debug, Subcommand)]
pub enum GroupCommand {
    #[command(flatten)]
    View(ViewCommand),
    /// Move the offsets of a group that has no members, after a preview.
    #[command(visible_aliases = ["seek", "reset-offsets"])]
    Reset {
        #[command(flatten)]
        change: ObjectChangeArgs,
        /// earliest, latest, how long ago (such as 1h), a date, an offset, or a shift (such as -100).
        #[arg(long, value_name = "PLACE", allow_hyphen_values = true)]
        to: String,
        /// Only in this topic.
        #[arg(long, value_name = "NAME")]
        topic: Option<String>,
        /// Only in these partitions, comma-separated.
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
    /// Show where a message would go, and why not elsewhere. Nothing is sent.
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
    /// Close one. Its client may connect again.
    #[command(visible_alias = "kill")]
    Close {
        #[command(flatten)]
        change: ObjectChangeArgs,
        /// What to tell the client, if its protocol can.
        #[arg(long, value_name = "TEXT")]
        reason: Option<String>,
    },
}

/// Commands of `phalanx object`.
#[derive(Debug, Subcommand)]
pub enum ObjectCommand {
    /// List the kinds of objects of all protocols.
    Kinds,
    /// List the objects of a kind, with their figures.
    #[command(visible_alias = "ls")]
    List {
        /// KIND or PROTOCOL.KIND.
        kind: String,
        #[command(flatten)]
        list: ObjectListArgs,
    },
    /// Show all about an object, and its actions.
    #[command(visible_aliases = ["show", "describe"])]
    Info {
        /// KIND or PROTOCOL.KIND.
        kind: String,
        #[command(flatten)]
        object: ObjectNameArgs,
    },
    /// Run an action of an object. A change is previewed first.
    Run {
        /// KIND or PROTOCOL.KIND.
        kind: String,
        #[command(flatten)]
        change: ObjectChangeArgs,
        /// One of the actions that `object info` shows.
        action: String,
        /// Its inputs.
        #[arg(value_name = "KEY=VALUE", value_parser = header)]
        inputs: Vec<(String, String)>,
    },
    /// Delete an object with all its parts and messages.
    #[command(visible_aliases = ["rm", "remove"])]
    Delete {
        /// KIND or PROTOCOL.KIND.
        kind: String,
        #[command(flatten)]
        change: ObjectChangeArgs,
    },
}

/// Arguments of `find`.
#[derive(Debug, Args)]
pub struct FindArgs {
    /// A part of a name, in any case; or a URL or ARN. With --message: a message id, or a part of a body,
    /// header or key.
    pub text: String,
    /// Find messages in all queues, subscriptions and logs. Exit status: 0 found, 1 not there, 3 not in what
    /// could be searched.
    #[arg(long, short = 'm', conflicts_with = "internal")]
    pub message: bool,
    /// Search only the queues and topics with this in their names.
    #[arg(long, value_name = "NAME", requires = "message")]
    pub within: Option<String>,
    /// Stop after looking at this many messages [default: 1000000].
    #[arg(long, value_name = "N", requires = "message")]
    pub messages_max: Option<u64>,
    /// Stop after this long [default: 30s].
    #[arg(long, value_name = "DURATION", requires = "message", value_parser = super::seconds_in(1..=86_400))]
    pub time_max: Option<u64>,
    /// Also find what gateways keep for themselves.
    #[arg(long)]
    pub internal: bool,
}

/// Arguments of `export`.
#[derive(Debug, Args)]
pub struct ExportArgs {
    /// Export all namespaces that you may see.
    #[arg(long, short = 'A')]
    pub all_namespaces: bool,
    /// If a gateway or a shard does not answer, print the rest instead of failing.
    #[arg(long)]
    pub partial: bool,
    /// Write the tokens and passwords in the URLs of push endpoints, instead of `****`.
    #[arg(long)]
    pub with_secrets: bool,
}
