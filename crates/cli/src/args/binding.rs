//! Arguments of `phalanx binding ...`.

use clap::{Args, Subcommand};
use phalanx_formats::parse::place;

use phalanx_client::Place;

use super::topic::PLACE_HELP;
use crate::annotations::AnnotationArgs;

/// Conditions that `binding create` and `binding update` take.
#[derive(Clone, Debug, Default, Args)]
pub struct ConditionArgs {
    /// Forward only messages whose routing key matches this pattern of dot-separated words: * matches one
    /// word, # any number of words. '' matches every key.
    #[arg(long, short = 'p', value_name = "PATTERN")]
    pub pattern: Option<String>,
    /// Forward only messages whose headers match this filter, such as "region = 'eu' and amount >= 10.5". ''
    /// matches every message.
    #[arg(long, short = 'f', value_name = "EXPRESSION")]
    pub filter: Option<String>,
}

/// Commands of `phalanx binding`.
#[derive(Clone, Debug, Subcommand)]
pub enum BindingCommand {
    /// Create a binding, which forwards messages published from now on to a queue or another topic.
    Create {
        /// The topic.
        topic: String,
        /// Name of the binding. It must differ from the names of the topic's subscriptions.
        name: String,
        /// Queue or topic that receives the messages.
        #[arg(long, value_name = "TARGET")]
        to: String,
        /// Position in the topic to start from.
        #[arg(long, value_name = "PLACE", value_parser = place)]
        #[arg(help = format!("Position in the topic to start from: {PLACE_HELP}"))]
        from: Option<Place>,
        #[command(flatten)]
        conditions: ConditionArgs,
        #[command(flatten)]
        annotations: AnnotationArgs,
    },
    /// List the bindings of a topic.
    #[command(visible_alias = "ls")]
    List {
        /// The topic.
        topic: String,
    },
    /// Show what a binding forwards, and its backlog. The counts are exact.
    #[command(visible_aliases = ["show", "describe"])]
    Info {
        /// The topic.
        topic: String,
        /// Name of the binding.
        name: String,
    },
    /// Change the pattern or the filter, for messages published from now on.
    Update {
        /// The topic.
        topic: String,
        /// Name of the binding.
        name: String,
        #[command(flatten)]
        conditions: ConditionArgs,
        #[command(flatten)]
        annotations: AnnotationArgs,
    },
    /// Delete a binding and its backlog. Messages that it has already forwarded are not affected.
    #[command(visible_aliases = ["rm", "remove"])]
    Delete {
        /// The topic.
        topic: String,
        /// Name of the binding.
        name: String,
        /// Do not ask for confirmation.
        #[arg(long, short = 'y')]
        yes: bool,
    },
}
