//! Arguments of `import`.

use std::path::PathBuf;

use clap::Subcommand;

/// Subcommands of `import`.
#[derive(Debug, Subcommand)]
pub enum ImportCommand {
    /// Create the virtual hosts, exchanges, queues, bindings, policies, users and permissions of a RabbitMQ
    /// cluster. Fails if an item could not be imported, and lists those items.
    Rabbitmq {
        /// The JSON that `rabbitmqctl export_definitions` writes. Default: standard input.
        file: Option<PathBuf>,
        /// Import everything into this virtual host, and skip users and permissions.
        #[arg(long, value_name = "NAME")]
        vhost: Option<String>,
        /// Give RabbitMQ's rules to the queues that AMQP 1.0 and JMS links create in these virtual hosts.
        #[arg(long)]
        link_queues: bool,
    },
    /// Create the local queues, aliases, topics and subscriptions of an IBM MQ queue manager. Fails if an
    /// item could not be imported, and lists those items.
    #[command(alias = "ibmmq")]
    IbmMq {
        /// The MQSC that `dmpmqcfg` writes, or a script for `runmqsc`. Default: standard input.
        file: Option<PathBuf>,
        /// Show what would be imported, without changing anything.
        #[arg(long)]
        dry_run: bool,
    },
}
