//! A machine of the simulation: what survives its crashes, and how its process is started.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_levels::LEVEL;
use phalanx_raft::{Dialer, Executor, RaftOptions};
use phalanx_server::auth::access::AccessControl;
use phalanx_server::auth::authorize::AllowAll;
use phalanx_server::config::{NodeConfig, PeerConfig};
use phalanx_server::control::placement::shards;
use phalanx_server::net::transport::Listen;
use phalanx_server::node::Node;
use phalanx_server::node::platform::Platform;
use phalanx_server::platform::SystemEntropy;
use phalanx_server::routing::node_state::NodeState;
use phalanx_server::routing::remote_command::run_on_leader;
use phalanx_state_machine::command::{Command, CommandKind, MoveQueue, NodeState as Life, SetNode};
use phalanx_state_machine::ids::Id128;
use phalanx_storage::checkpoint::{Engine as _, SimStore, ValueLogLimits};
use phalanx_storage::disk::{Disk, SimDisk};
use tokio::sync::Notify;

use super::clock::{SimClock, WallError};
use super::slow::DiskSpeed;
use crate::net::{HostNetwork, Network};
use crate::random::Random;
use crate::trace;

/// Deadline of a command that the catalog's leader must carry out.
const CHANGE_DEADLINE: Duration = Duration::from_secs(2);

/// Where a node keeps its data, its log, and its value log.
pub(super) const DATA: &str = "/data";
pub(super) const WAL: &str = "/data/wal";
pub(super) const VALUES: &str = "/data/checkpoint/values";

/// How the nodes of a cluster are set up.
#[derive(Clone, Debug)]
pub struct Setup {
    /// Nodes that found the cluster.
    pub nodes: u64,
    /// There is one more node, which may join later.
    pub has_spare: bool,
    /// Further nodes, which follow the cluster as a standby region.
    pub standbys: u64,
    /// If not 0, a last machine is a cluster of its own with so many shards. It is down at first.
    pub empty_cluster_shards: u64,
    /// Replicas of each shard.
    pub replicas: u64,
    /// Groups that hold queues: few, so that a run stays short.
    pub shards: u64,
    /// Size of a log segment, bytes.
    pub segment_bytes: u64,
    /// Disk space for the log, bytes.
    pub budget_bytes: u64,
    /// Largest request, bytes.
    pub request_bytes: u64,
    /// Messages are refused when less of a disk is free, bytes; 0: as by default.
    pub disk_free_bytes: u64,
    /// Intervals and limits of the groups.
    pub raft: RaftOptions,
    /// Sizes of the value log.
    pub value_log: ValueLogLimits,
    /// The feature level at which the cluster is founded.
    pub level: u32,
}

impl Setup {
    /// The founders and the spare node. Their ids come first.
    pub fn members(&self) -> u64 {
        self.nodes + u64::from(self.has_spare)
    }
}

/// What the process on a machine shares with the world outside.
#[derive(Default)]
pub struct ProcessState {
    /// The node, once it has started.
    pub node: Option<Weak<NodeState>>,
    /// Why it must stop.
    pub fatal: Option<String>,
    /// Why it did not start.
    pub refused: Option<String>,
    /// Processes started so far.
    pub starts: u64,
    /// Commands that it has not carried out yet.
    pub commands: Vec<AdminCommand>,
}

/// A command to a process, as an operator would give it.
#[derive(Clone, Copy, Debug)]
pub enum AdminCommand {
    /// Add shards up to a total.
    AddShards(u64),
    /// Hand the leadership of a group to a node.
    Transfer(u64, u64),
    /// Set the state of the node with this disk in the catalog.
    Change(u64, Life, Id128),
    /// Move a queue to a shard.
    Move(u64, u64),
}

/// What survives a crash, and the world's handles to it. Clones are of the same machine.
#[derive(Clone)]
pub struct SimMachine {
    id: u64,
    config: NodeConfig,
    raft: RaftOptions,
    founding_level: u32,
    pub disk: Arc<SimDisk>,
    pub(super) speed: DiskSpeed,
    /// Its checkpoints.
    pub store: Arc<SimStore>,
    network: Arc<dyn HostNetwork>,
    /// Its wall clock.
    pub wall: WallError,
    /// What its process shares with the world.
    pub process: Arc<Mutex<ProcessState>>,
    ordered: Arc<Notify>,
}

impl SimMachine {
    /// Machine `id`, with an empty disk.
    pub fn new(id: u64, setup: &Setup, seed: u64, network: &mut dyn Network) -> Self {
        let peer = |id| PeerConfig {
            id,
            peer: format!("{}:7520", name(id)),
            client: format!("{}:7420", name(id)),
            zone: String::new(),
        };
        let peers = (1..=setup.nodes).map(peer).collect();
        let mut config = NodeConfig { insecure: true, peers, ..NodeConfig::default() };
        config.node.id = id;
        config.node.data_dir = PathBuf::from(DATA);
        config.client.listen = "0.0.0.0:7420".to_owned();
        config.peer.listen = "0.0.0.0:7520".to_owned();
        config.admin.listen = "0.0.0.0:7620".to_owned();
        config.cluster.shards = setup.shards;
        config.cluster.replicas = setup.replicas;
        let standbys = setup.members() + 1..=setup.members() + setup.standbys;
        if setup.has_spare {
            // Two founders share a machine, so the spare one is given replicas and a vote by itself.
            config.node.machine = name(id.max(2));
        }
        let is_empty_cluster = id > *standbys.end();
        if is_empty_cluster {
            config.peers = vec![peer(id)];
            config.cluster.replicas = 1;
            config.cluster.shards = setup.empty_cluster_shards;
        } else if standbys.contains(&id) {
            config.peers = standbys.map(peer).collect();
            // Two standbys have different shards, so each must ask the other how far those are.
            config.cluster.replicas =
                if setup.standbys == 2 { 1 } else { setup.replicas.min(setup.standbys) };
            // They find the others in the catalog.
            config.cluster.standby_of = [peer(1).peer, peer(2).peer].join(",");
        } else if id > setup.nodes {
            config.peers.clear();
            config.cluster.replicas = 0;
            config.cluster.join = (1..=setup.nodes).map(|id| peer(id).peer).collect::<Vec<_>>().join(",");
            config.client.advertise = peer(id).client;
            config.peer.advertise = peer(id).peer;
        }
        config.wal.segment_bytes = setup.segment_bytes;
        config.wal.budget_bytes = setup.budget_bytes;
        config.limits.request_bytes = setup.request_bytes;
        config.limits.disk_free_bytes = setup.disk_free_bytes;
        let disk = SimDisk::new(seed.wrapping_mul(31).wrapping_add(id));
        Self {
            id,
            config,
            raft: setup.raft.clone(),
            founding_level: if is_empty_cluster { LEVEL } else { setup.level },
            store: Arc::new(SimStore::new(disk.clone(), Path::new(VALUES), setup.value_log)),
            disk: Arc::new(disk),
            speed: DiskSpeed::new(Random::new(seed, 300 + id)),
            network: network.host_network(&name(id)),
            wall: WallError::default(),
            process: Arc::default(),
            ordered: Arc::default(),
        }
    }

    /// Its host name in the simulated network.
    pub fn name(&self) -> String {
        name(self.id)
    }

    /// Its address for clients.
    pub fn address(&self) -> String {
        format!("http://{}:7420", self.name())
    }

    /// The process has been killed: what it wrote stays, synced or not.
    pub fn killed(&self) {
        self.disk.kill();
        self.ended();
    }

    /// The power has failed: what was not synced is lost, all or part of it.
    pub fn power_failed(&self) {
        self.disk.power_cut();
        // A real engine may flush at any time. Every other process has just done so.
        if self.process.lock().starts.is_multiple_of(2) {
            self.store.tree().flush().expect("the power is back");
        }
        self.store.tree().power_cut();
        self.ended();
    }

    fn ended(&self) {
        let mut telling = self.process.lock();
        telling.node = None;
        telling.fatal = None;
        telling.refused = None;
        telling.commands.clear();
    }

    /// The node, while it runs.
    pub fn node(&self) -> Option<Arc<NodeState>> {
        self.process.lock().node.as_ref()?.upgrade()
    }

    /// Erases everything that it has stored.
    pub fn erase(&self) {
        self.disk.wipe();
        self.store.tree().wipe();
    }

    /// Gives its process a command.
    pub fn send_command(&self, order: AdminCommand) {
        self.process.lock().commands.push(order);
        self.ordered.notify_one();
    }

    /// Says why the process does not start, and waits until the simulation ends it.
    async fn refuse<T>(&self, error: &dyn std::error::Error) -> T {
        trace::record(&format!("refused {}: {error}", self.name()));
        self.process.lock().refused = Some(describe(error));
        std::future::pending().await
    }

    /// Runs the node's process until the simulation ends it.
    pub async fn run(self) -> Result<(), Box<dyn std::error::Error>> {
        trace::record(&format!("start {}", self.name()));
        self.process.lock().starts += 1;
        let (name, telling) = (self.name(), Arc::clone(&self.process));
        let executor: Arc<dyn Executor> = Arc::new(self.speed.clone());
        let engine = match self.store.open() {
            Ok(engine) => engine,
            Err(error) => return self.refuse(&error).await,
        };
        let platform = Platform {
            clock: Arc::new(SimClock::new(self.wall.clone())),
            entropy: Arc::new(SystemEntropy),
            disk: Arc::clone(&self.disk) as Arc<dyn Disk>,
            engine,
            dialer: Arc::clone(&self.network) as Arc<dyn Dialer>,
            tls: None,
            listen: Arc::clone(&self.network) as Arc<dyn Listen>,
            descriptors: None,
            access: AccessControl::off(Arc::clone(&executor)),
            executor,
            log_driver: Arc::new(self.speed.log_driver()),
            authorizer: Arc::new(AllowAll),
            span_sink: None,
            resident_bytes: || None,
            raft: self.raft.clone(),
            founding_level: self.founding_level,
            on_fatal: Arc::new(move |why| {
                trace::record(&format!("fatal {name}: {why}"));
                telling.lock().fatal.get_or_insert(why);
            }),
        };
        let node = match Node::start(self.config.clone(), platform).await {
            Ok(node) => node,
            Err(error) => return self.refuse(&error).await,
        };
        self.process.lock().node = Some(Arc::downgrade(node.state()));
        loop {
            self.ordered.notified().await;
            let orders = std::mem::take(&mut self.process.lock().commands);
            for order in orders {
                match order {
                    AdminCommand::Transfer(group, to) => hand_over(node.state(), group, to).await,
                    AdminCommand::Change(struck, life, store) => {
                        change(node.state(), struck, life, store).await
                    }
                    AdminCommand::AddShards(total) => {
                        drop(tokio::spawn(add_shards(Arc::clone(node.state()), total)))
                    }
                    AdminCommand::Move(uid, shard) => move_queue(node.state(), uid, shard).await,
                }
            }
        }
    }
}

fn describe(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text.push_str(": ");
        text.push_str(&cause.to_string());
        source = cause.source();
    }
    text
}

async fn change(state: &NodeState, node: u64, life: Life, store: Id128) {
    let command = Command::from(CommandKind::SetNode(SetNode {
        node,
        state: life.into(),
        is_dead: false,
        disk_id: Some(store),
    }));
    let result =
        run_on_leader(state, 0, command, CHANGE_DEADLINE).await.map_err(|error| error.message().to_owned());
    trace::record(&format!("node {node} shall be {life:?}: {result:?}"));
}

async fn add_shards(state: Arc<NodeState>, total: u64) {
    let result = shards::grow_to(&state, total).await.map_err(|error| error.message().to_owned());
    trace::record(&format!("there shall be {total} shards: {result:?}"));
}

async fn move_queue(state: &NodeState, uid: u64, shard: u64) {
    let command = state.catalog().group.read(|machine| {
        let entry = machine.catalog_state()?.queue(uid)?;
        let (namespace, name) = (entry.namespace.clone(), entry.name.clone());
        Some(CommandKind::MoveQueue(MoveQueue { namespace, name, shard }))
    });
    let Some(command) = command else { return };
    let result = run_on_leader(state, 0, Command::from(command), CHANGE_DEADLINE).await;
    let result = result.map_err(|error| error.message().to_owned());
    trace::record(&format!("queue {uid} shall be on shard {shard}: {result:?}"));
}

async fn hand_over(state: &NodeState, group: u64, to: u64) {
    let Some(shard) = state.replica(group) else { return };
    let voters = shard.group.status().voters;
    let Some(replica) = voters.into_iter().find(|(_, peer)| peer.node == to).map(|(replica, _)| replica)
    else {
        return;
    };
    let result = shard.group.transfer_leader(replica).await;
    trace::record(&format!("handed group {group} to node {to}: {result:?}"));
}

fn name(id: u64) -> String {
    format!("node-{id}")
}
