//! Arguments of `import`.

use std::path::PathBuf;

use clap::Subcommand;

/// Subcommands of `import`.
#[derive(Debug, Subcommand)]
pub enum ImportCommand {
    /// Create the virtual hosts, exchanges, queues, bindings, policies, users and permissions of a RabbitMQ
    /// cluster. Fails if something was left out, and says what.
    Rabbitmq {
        /// The JSON that `rabbitmqctl export_definitions` writes. Default: standard input.
        file: Option<PathBuf>,
        /// Put everything into this virtual host, and leave out users and permissions.
        #[arg(long, value_name = "NAME")]
        vhost: Option<String>,
    },
}
