//! Arguments of `phalanx cluster ...`, `check`, `top` and `context ...`.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use phalanx_formats::parse::duration_ms;

/// Commands of `phalanx cluster`.
#[derive(Debug, Subcommand)]
pub enum ClusterCommand {
    /// Show the cluster's health, nodes, shards, leaders, and what is being moved.
    ///
    /// The exit status is 1 if some shard, or the catalog, is not served.
    Status(StatusArgs),
    /// Move all replicas and leaderships of a node to other nodes, and wait until that is done. The node can
    /// then be stopped for good.
    ///
    /// Interrupting the command does not stop the drain; `cluster resume` does. When the node is drained,
    /// stop it and run `cluster remove`.
    Drain {
        /// Number of the node.
        node: u64,
        /// Return at once. `cluster status` shows when the node is drained.
        #[arg(long)]
        no_wait: bool,
    },
    /// Cancel a drain: the node keeps its replicas, and can get new ones.
    Resume {
        /// Number of the node.
        node: u64,
    },
    /// Let a node that has lost its disk come back with an empty data directory. It copies its replicas from
    /// the other nodes.
    ///
    /// The cluster refuses the old disk from then on. Never start a node with it again.
    Replace {
        /// Number of the node.
        node: u64,
    },
    /// Remove a node from the cluster: one that is drained, or a dead one whose replicas fit on other nodes.
    Remove {
        /// Number of the node.
        node: u64,
    },
    /// Spread replicas and leaders evenly over zones and nodes, for instance after nodes have joined. Runs in
    /// the background.
    Rebalance,
    /// Add shards until the cluster has a total, and wait until they take queues. Safe to repeat.
    ///
    /// Shards cannot be removed. They are added 16 at a time, and an interrupted command keeps those added so
    /// far. `cluster status` shows them.
    AddShards {
        /// Number of shards that the cluster is to have, at most 256.
        #[arg(long)]
        total: u64,
    },
    /// Make a node the leader of a shard.
    TransferLeader {
        /// Number of the shard; 0 for the catalog.
        group: u64,
        /// Number of the node.
        node: u64,
    },
    /// Move a queue, or a topic with its subscriptions and bindings, to another shard, and wait until it is
    /// there.
    ///
    /// Order, leases and deduplication ids move with it. It stays open but for a moment, and the balancer
    /// leaves it there. Name its present shard to cancel a move. Below feature level 9, clients wait during
    /// the whole copy, for at most five minutes.
    MoveQueue {
        /// The queue or topic.
        name: String,
        /// Number of the target shard, as in `queue info` and `cluster status`.
        shard: u64,
    },
    /// Allow or forbid moving queues automatically from busy shards to idle ones.
    BalanceQueues {
        /// Whether the balancer may move them.
        #[arg(value_parser = ["on", "off"])]
        state: String,
        /// Only this queue or topic, with all that are colocated with it.
        #[arg(long, value_name = "NAME")]
        queue: Option<String>,
    },
    /// Make a standby region a cluster of its own, and show what it may lack. This cannot be undone.
    ///
    /// Name a standby node with --servers. The nodes go on if the command is interrupted, or if they restart.
    /// Repeat it to wait for the end, or to see the report again.
    Promote {
        /// Change nothing, and show what would be missing.
        #[arg(long)]
        dry_run: bool,
        /// Promote even if the first region serves, a standby is down, a shard was never copied, or messages
        /// would have fewer replicas. A first region that still serves is stopped.
        #[arg(long)]
        force: bool,
    },
    /// Stop reporting the lag of a standby node that is gone for good.
    ForgetStandby {
        /// Its peer address, as in `cluster status`.
        address: String,
    },
    /// Enable the features of a newer version, once all nodes run it. After that no node can return to the
    /// old version.
    ///
    /// It first shows what will change. On a terminal, it asks if that includes an existing object.
    Upgrade {
        /// Only show what would change, and which stored settings stay without effect.
        #[arg(long)]
        dry_run: bool,
        /// Do not ask for confirmation.
        #[arg(long, short = 'y')]
        yes: bool,
    },
    /// Show how far each node has checked its stored data, and what damage it has found and repaired.
    ///
    /// The exit status is 1 if a node does not answer, damage waits for its repair, or messages cannot be
    /// read.
    Scrub {
        /// Have all nodes check everything now, instead of at their next regular time.
        #[arg(long)]
        start: bool,
        /// Wait until that check has ended, and what it found is repaired.
        #[arg(long, requires = "start")]
        wait: bool,
    },
    /// Make a backup of the remaining disks of a cluster that has lost too many to serve again. Restore it
    /// into a new cluster with `backup restore`.
    ///
    /// Give it the data directories of as many stopped nodes as there are; afterwards no node starts with
    /// them again. Each shard is taken from its most recent replica. Messages that only lost disks had are
    /// gone, and the command says which shards that may concern.
    Recover(RecoverArgs),
}

/// Arguments of `status` and `cluster status`.
#[derive(Debug, Args)]
pub struct StatusArgs {
    /// Wait until every replica is in place and has caught up, so that the next node may stop.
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
    /// Confirm that the old cluster is given up. Its nodes must never serve again, because they still have
    /// messages that the new cluster has delivered since.
    #[arg(long, required = true)]
    pub force: bool,
    /// Confirm that messages which only the lost disks had are gone.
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
    /// Check that the node on this machine is ready. Needs no certificate and no login.
    Node {
        /// Port of its `admin.listen` on 127.0.0.1. Default: that of `PHALANX_ADMIN_LISTEN`, or 7620.
        #[arg(long)]
        port: Option<u16>,
    },
    /// Check depth, message age and consumers of a queue.
    Queue(CheckQueueArgs),
    /// Warn of queues in trouble: nearly full, without a consumer, stalled, falling behind, or with parked
    /// messages or dead letters. Also warn of messages that were just discarded.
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
    /// Critical when more messages than this are ready.
    #[arg(long, value_name = "N")]
    pub ready_critical: Option<u64>,
    /// Warn when the oldest message is older than this, such as 5m.
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    pub age_warning: Option<u64>,
    /// Critical when the oldest message is older than this.
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    pub age_critical: Option<u64>,
    /// Critical when fewer consumers than this are attached.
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
    /// Time between two updates.
    #[arg(long, short = 'i', default_value = "2s", value_name = "DURATION", value_parser = duration_ms)]
    pub interval: u64,
    /// Order of the queues.
    #[arg(long, value_enum, default_value_t = TopOrder::Rate)]
    pub sort: TopOrder,
    /// Print one screen as text (with --output json: one document), and exit.
    #[arg(long)]
    pub once: bool,
    /// Also show the queues that gateways keep for themselves.
    #[arg(long)]
    pub internal: bool,
}

/// Commands of `phalanx context`.
#[derive(Debug, Subcommand)]
pub enum ContextCommand {
    /// Save a cluster under a name: its --servers, and --namespace, --timeout, certificates and login if they
    /// are given.
    Add {
        /// Name of the context.
        name: String,
    },
    /// Use a context for all commands that name no other cluster.
    Use {
        /// Name of the context.
        name: String,
    },
    /// Use no context: commands go to the cluster of `phalanx dev` again.
    Clear,
    /// List the contexts. With --output json, also the file in which they are saved.
    #[command(visible_alias = "ls")]
    List,
    /// Delete a context.
    #[command(visible_aliases = ["rm", "delete"])]
    Remove {
        /// Name of the context.
        name: String,
    },
}
