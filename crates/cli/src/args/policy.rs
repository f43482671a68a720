//! Arguments of `phalanx policy ...`.

use clap::{Args, Subcommand};
use phalanx_client::QueueSettings;

use super::settings::SettingsArgs;

/// Arguments of `policy put`.
#[derive(Debug, Args)]
pub struct PolicyArgs {
    /// Name of the policy. An existing policy of this name is replaced.
    pub name: String,
    /// Pattern for queue names, such as "orders.*". Names are split at dots: `*` matches one word, `#` any
    /// number of words.
    pub pattern: String,
    /// Resolves conflicts: if several policies set the same setting for a queue, the one with the highest
    /// precedence wins.
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub precedence: u32,
    #[command(flatten)]
    pub settings: SettingsArgs<QueueSettings>,
}

/// Commands of `phalanx policy`.
#[derive(Debug, Subcommand)]
pub enum PolicyCommand {
    /// Create or replace a policy. Its settings apply to all queues whose names match the pattern, including
    /// queues created later.
    Put(Box<PolicyArgs>),
    /// List the policies of the namespace.
    #[command(visible_alias = "ls")]
    List,
    /// Delete a policy. Queues lose the settings that it gave them.
    #[command(visible_aliases = ["rm", "remove"])]
    Delete {
        /// Name of the policy.
        name: String,
    },
}
