//! Arguments of `phalanx binding ...`.

use clap::{Args, Subcommand};
use phalanx_formats::parse::place;

use phalanx_client::Place;

use super::topic::PLACE_HELP;
use crate::annotations::AnnotationArgs;

/// Conditions that `binding create` and `binding update` take.
#[derive(Clone, Debug, Default, Args)]
pub struct ConditionArgs {
    /// Forward only messages whose routing key matches: words between dots, * for one word, # for any number;
    /// '' for any key.
    #[arg(long, short = 'p', value_name = "PATTERN")]
    pub pattern: Option<String>,
    /// Forward only messages whose headers match, such as "region = 'eu' and amount >= 10.5"; '' for any
    /// message.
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
        /// Name of the binding. No subscription of the topic may have the same name.
        name: String,
        /// Queue or topic that receives the messages.
        #[arg(long, value_name = "TARGET")]
        to: String,
        /// Start from this position instead.
        #[arg(long, value_name = "PLACE", value_parser = place, help = format!("Start from this position instead: {PLACE_HELP}"))]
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
    /// Show what a binding forwards, and its backlog. The figures are exact.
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
    /// Delete a binding and its backlog. Messages that it has forwarded stay where they are.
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
