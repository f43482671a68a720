//! Arguments of `phalanx cluster ...`, `check`, `top` and `context ...`.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use phalanx_formats::parse::duration_ms;

/// Commands of `phalanx cluster`.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Show the cluster's health, nodes, shards, leaders, and moves in progress.
    ///
    /// The exit status is 1 if a shard or the catalog is unavailable.
    Status(StatusArgs),
    /// Move all replicas and leaders off a node, so that it can be shut down permanently. Waits until the
    /// node is drained.
    ///
    /// Interrupting the command does not cancel the drain; `cluster resume` does. When the node is drained,
    /// stop it and run `cluster remove`.
    Drain {
        /// Node id.
        node: u64,
        /// Return immediately. `cluster status` shows when the node is drained.
        #[arg(long)]
        no_wait: bool,
    },
    /// Cancel a drain: the node keeps its replicas, and can be assigned new ones.
    Resume {
        /// Node id.
        node: u64,
    },
    /// Let a node that has lost its disk rejoin with an empty data directory. It copies its replicas from the
    /// other nodes.
    ///
    /// The cluster rejects the old disk from then on. Never start a node with it again.
    Replace {
        /// Node id.
        node: u64,
    },
    /// Remove a node from the cluster. It must be drained, or be dead and have replicas that fit on the other
    /// nodes.
    Remove {
        /// Node id.
        node: u64,
    },
    /// Spread replicas and leaders evenly over zones and nodes, for example after adding nodes. Runs in the
    /// background.
    Rebalance,
    /// Add shards up to a total, and wait until they accept queues. Safe to run again.
    ///
    /// Shards cannot be removed. They are added 16 at a time, and an interrupted command keeps those added so
    /// far. `cluster status` shows them.
    AddShards {
        /// Total number of shards that the cluster should have, at most 256.
        #[arg(long)]
        total: u64,
    },
    /// Make a node the leader of a shard.
    TransferLeader {
        /// Shard number; 0 for the catalog.
        group: u64,
        /// Node id.
        node: u64,
    },
    /// Move a queue, or a topic with its subscriptions and bindings, to another shard. Waits until the move
    /// is complete.
    ///
    /// Order, leases and deduplication ids are preserved. The queue stays available except for a brief pause,
    /// and the balancer leaves it on the new shard. To cancel a move, give the queue's current shard. Below
    /// feature level 9, clients wait during the whole copy, for at most five minutes.
    MoveQueue {
        /// The queue or topic.
        name: String,
        /// Target shard, numbered as in `queue info` and `cluster status`.
        shard: u64,
    },
    /// Enable or disable the balancer, which automatically moves queues from busy shards to idle ones.
    BalanceQueues {
        /// Whether the balancer may move queues.
        #[arg(value_parser = ["on", "off"])]
        state: String,
        /// Apply the setting only to this queue or topic, and to everything colocated with it.
        #[arg(long, value_name = "NAME")]
        queue: Option<String>,
    },
    /// Promote a standby region to an independent cluster, and show what data it may be missing. This cannot
    /// be undone.
    ///
    /// Pass a standby node with --servers. The promotion continues if the command is interrupted or the nodes
    /// restart. Run the command again to wait for completion, or to see the report again.
    Promote {
        /// Show what would be missing, without promoting.
        #[arg(long)]
        dry_run: bool,
        /// Promote even if a standby is down, a shard was never copied, or messages would have fewer
        /// replicas.
        #[arg(long)]
        force: bool,
        /// Promote even if the first region is still serving, and stop that region for good.
        #[arg(long)]
        stop_first_region: bool,
        /// Never stop the first region. Both clusters then deliver the same messages.
        #[arg(long, conflicts_with = "stop_first_region")]
        rehearsal: bool,
    },
    /// Stop reporting the lag of a standby node that is permanently gone.
    ForgetStandby {
        /// Peer address of the standby node, as in `cluster status`.
        address: String,
    },
    /// Enable the features of a newer version, once all nodes run it. After that, no node can be rolled back
    /// to the old version.
    ///
    /// The command first shows what will change. On a terminal, it asks for confirmation if existing objects
    /// are affected.
    Upgrade {
        /// Show what would change, and which stored settings would still have no effect, without upgrading.
        #[arg(long)]
        dry_run: bool,
        /// Do not ask for confirmation.
        #[arg(long, short = 'y')]
        yes: bool,
    },
    /// Show each node's progress in checking its stored data, and the damage that it has found and repaired.
    ///
    /// The exit status is 1 if a node does not respond, a repair is pending, or messages cannot be read.
    Scrub {
        /// Start a full check on all nodes now, instead of at the next scheduled time.
        #[arg(long)]
        start: bool,
        /// Wait until that check has finished, and the damage that it found is repaired.
        #[arg(long, requires = "start")]
        wait: bool,
    },
    /// Create a backup from the surviving disks of a cluster that has permanently lost its quorum. Restore it
    /// into a new cluster with `backup restore`.
    ///
    /// Pass the data directories of all stopped nodes that you still have; afterwards no node can start with
    /// them. Each shard is taken from its most recent replica. Messages that existed only on lost disks are
    /// gone, and the command reports which shards may be affected.
    Recover(RecoverArgs),
}

/// Arguments of `status` and `cluster status`.
#[derive(Debug, Args)]
pub struct StatusArgs {
    /// Wait until every replica is in place and has caught up, so that it is safe to stop the next node.
    #[arg(long)]
    pub wait: bool,
}

/// Arguments of `cluster recover`.
#[derive(Debug, Args)]
pub struct RecoverArgs {
    /// Data directories of stopped nodes, all of the same cluster.
    #[arg(required = true, value_name = "DATA_DIR")]
    pub dirs: Vec<PathBuf>,
    /// File to write the backup to.
    #[arg(long, value_name = "FILE")]
    pub file: PathBuf,
    /// Confirm that the old cluster is abandoned. Its nodes must never serve again, because they would still
    /// hold messages that the new cluster has since delivered.
    #[arg(long, required = true)]
    pub force: bool,
    /// Confirm that messages which existed only on the lost disks are gone.
    #[arg(long, required = true)]
    pub i_accept_data_loss: bool,
}

/// Arguments of `check`. Exit status: 0 ok, 1 warning, 2 critical, 3 unknown.
#[derive(Debug, Args)]
pub struct CheckArgs {
    /// What to check. Default: the cluster.
    #[command(subcommand)]
    pub what: Option<CheckCommand>,
}

/// Commands of `phalanx check`.
#[derive(Debug, Subcommand)]
pub enum CheckCommand {
    /// Check that all nodes are reachable, every shard has a leader, and all replicas are healthy and up to
    /// date.
    Cluster {
        /// Warn when a replica is more than this many log entries behind its leader.
        #[arg(long, value_name = "ENTRIES", default_value_t = 100_000)]
        lag_warning: u64,
    },
    /// Check that the node on this machine is ready. Requires no certificate and no login.
    Node {
        /// Port of the node's `admin.listen` address on 127.0.0.1. Default: the port in
        /// `PHALANX_ADMIN_LISTEN`, or 7620.
        #[arg(long)]
        port: Option<u16>,
    },
    /// Check depth, message age and consumers of a queue.
    Queue(CheckQueueArgs),
    /// Warn about queues that are nearly full, have no consumer, are stalled or falling behind, or hold
    /// parked messages or dead letters. Also warn about recently discarded messages.
    Queues(super::CheckQueuesArgs),
}

/// Arguments of `check queue`.
#[derive(Debug, Args)]
pub struct CheckQueueArgs {
    /// The queue.
    pub name: String,
    /// Warn when more messages than this are ready.
    #[arg(long, value_name = "N")]
    pub ready_warning: Option<u64>,
    /// Report critical when more messages than this are ready.
    #[arg(long, value_name = "N")]
    pub ready_critical: Option<u64>,
    /// Warn when the oldest message is older than this, such as 5m.
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    pub age_warning: Option<u64>,
    /// Report critical when the oldest message is older than this.
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    pub age_critical: Option<u64>,
    /// Report critical when fewer consumers than this are attached.
    #[arg(long, value_name = "N")]
    pub consumers_min: Option<u64>,
}

/// Orders in which `top` lists queues.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum TopOrder {
    /// Messages per second, sent or acknowledged.
    Rate,
    /// Messages that are ready.
    Ready,
    /// Age of the oldest message.
    Age,
    /// Name.
    Name,
}

/// Arguments of `top`.
#[derive(Debug, Args)]
pub struct TopArgs {
    /// Time between updates.
    #[arg(long, short = 'i', default_value = "2s", value_name = "DURATION", value_parser = duration_ms)]
    pub interval: u64,
    /// Sort order of the queues.
    #[arg(long, value_enum, default_value_t = TopOrder::Rate)]
    pub sort: TopOrder,
    /// Print one screen as text (with --output json: one document), and exit.
    #[arg(long)]
    pub once: bool,
    /// Include the internal queues of gateways.
    #[arg(long)]
    pub internal: bool,
}

/// Commands of `phalanx context`.
#[derive(Debug, Subcommand)]
pub enum ContextCommand {
    /// Save a context: --servers and, if they are given, --namespace, --timeout, certificates and
    /// credentials.
    Add {
        /// Name of the context.
        name: String,
    },
    /// Make a context the default for commands that do not specify a cluster.
    Use {
        /// Name of the context.
        name: String,
    },
    /// Unset the default context, so that commands connect to `phalanx dev` again.
    Clear,
    /// List the contexts. --output json also shows the file in which they are saved.
    #[command(visible_alias = "ls")]
    List,
    /// Delete a context.
    #[command(visible_aliases = ["rm", "delete"])]
    Remove {
        /// Name of the context.
        name: String,
    },
}
