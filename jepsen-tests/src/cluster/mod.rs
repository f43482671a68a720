//! A cluster of real `phalanx server` processes.

mod node;
mod ready;

pub use node::Node;

use std::fmt::Write as _;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::net::{Gateway, Network, PORTS};

/// A node may take this long to start, also after a fault.
pub const START_DEADLINE: Duration = Duration::from_secs(60);
/// Pause between two questions whether a node is ready.
const READY_PAUSE: Duration = Duration::from_millis(50);

/// The configuration of a cluster.
#[derive(Clone, Debug)]
pub struct ClusterConfig {
    /// The `phalanx` binary.
    pub binary: PathBuf,
    /// Holds a directory for each node.
    pub dir: PathBuf,
    /// The data directory of each node, by its number.
    pub data_dirs: Vec<PathBuf>,
    /// Groups that hold queues.
    pub shards: u64,
    /// Replicas of each shard.
    pub copies: usize,
    /// Checkpoint engine: `sled` or `redb`.
    pub engine: &'static str,
    /// The gateways of each node.
    pub gateways: Vec<Gateway>,
    /// Whether a standby is prepared, too. It has the number after the last member's.
    pub has_standby: bool,
}

/// Logs are small, so that segments are recycled and checkpoints made all the time. Little memory for bodies
/// makes leaders read them back from their checkpoints.
const CONFIG: &str = "[wal]\nsegment_bytes = 4194304\nbudget_bytes = 20971520\n\n\
                      [limits]\nrequest_bytes = 1572864\npayload_memory_bytes = 1048576\n";

/// A cluster of child processes. Dropping it kills them.
pub struct Cluster {
    /// Its standby, not started. It is none of its nodes.
    pub standby: Option<Node>,
    nodes: Vec<Node>,
    network: Arc<Network>,
    copies: usize,
}

fn config(spec: &ClusterConfig, network: &Network, id: u64, data_dir: &Path) -> String {
    let [client, peer, admin] = PORTS;
    let host = network.listen_host(id);
    let members = 1..=spec.data_dirs.len() as u64;
    // The standby is a region of one node.
    let (peers, copies) = if members.contains(&id) { (members, spec.copies) } else { (id..=id, 1) };
    let mut text = String::from("insecure = true\n");
    let data_dir = data_dir.display();
    let _ = write!(
        text,
        "\n[node]\nid = {id}\ndata_dir = '{data_dir}'\n\n[client]\nlisten = \"{host}:{client}\"\n\n\
         [peer]\nlisten = \"{host}:{peer}\"\n\n[admin]\nlisten = \"{host}:{admin}\"\n\n\
         [cluster]\nshards = {}\nreplicas = {}\n\n[checkpoint]\nengine = \"{}\"\n",
        spec.shards, copies, spec.engine,
    );
    for node in peers {
        let host = network.host(node);
        let _ = write!(
            text,
            "\n[[peers]]\nid = {node}\npeer = \"{host}:{peer}\"\nclient = \"{host}:{client}\"\n"
        );
    }
    for gateway @ Gateway { name, port } in &spec.gateways {
        let _ = writeln!(text, "\n[gateway.{name}]\nlisten = \"{host}:{port}\"");
        if *gateway == Gateway::KAFKA {
            let _ = writeln!(text, "advertise = \"{}:{port}\"", network.host(id));
            text.push_str("initial_rebalance_delay_ms = 0\n");
        }
    }
    text.push('\n');
    text.push_str(CONFIG);
    text
}

impl Cluster {
    /// Writes directories and configurations, and starts nothing.
    ///
    /// # Errors
    /// When files cannot be written.
    pub fn prepare(spec: &ClusterConfig, network: Network) -> io::Result<Self> {
        let node = |id: u64| {
            let dir = spec.dir.join(format!("node-{id}"));
            let data_dir = &spec.data_dirs.get(id as usize - 1).cloned().unwrap_or_else(|| dir.join("data"));
            let config = config(spec, &network, id, data_dir);
            Node::new(id, &dir, data_dir, &config, network.wrapper(id), &spec.binary)
        };
        let size = spec.data_dirs.len() as u64;
        let nodes = (1..=size).map(node).collect::<io::Result<_>>()?;
        let standby = spec.has_standby.then(|| node(size + 1)).transpose()?;
        Ok(Self { standby, nodes, network: Arc::new(network), copies: spec.copies })
    }

    /// The network.
    pub fn network(&self) -> &Arc<Network> {
        &self.network
    }

    /// All nodes, by their number.
    pub fn nodes(&mut self) -> &mut [Node] {
        &mut self.nodes
    }

    /// All nodes, and the standby.
    pub fn nodes_and_standby(&mut self) -> impl Iterator<Item = &mut Node> {
        self.nodes.iter_mut().chain(&mut self.standby)
    }

    /// One node; they count from 1.
    ///
    /// # Panics
    /// When there is no such node.
    pub fn node(&mut self, id: u64) -> &mut Node {
        &mut self.nodes[id as usize - 1]
    }

    /// How many replicas a shard has.
    pub fn copies(&self) -> usize {
        self.copies
    }

    /// Addresses at which a node finds its peers, separated by commas.
    pub fn peers_of(&self, id: u64) -> String {
        let others = (1..=self.size()).filter(|other| *other != id);
        others.map(|other| format!("{}:{}", self.network.host(other), PORTS[1])).collect::<Vec<_>>().join(",")
    }

    /// How many nodes.
    pub fn size(&self) -> u64 {
        self.nodes.len() as u64
    }

    /// Where clients reach the nodes.
    pub fn addresses(&self) -> Vec<String> {
        self.nodes
            .iter()
            .map(|node| format!("http://{}:{}", self.network.host(node.id()), PORTS[0]))
            .collect()
    }

    /// Starts a node that does not run.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn start(&mut self, id: u64) -> io::Result<()> {
        if self.node(id).is_running() {
            return Ok(());
        }
        let pid = self.node(id).spawn()?;
        self.network.started(id, pid);
        Ok(())
    }

    /// The value of a node's counter; `None` if the node does not tell it.
    pub async fn counter(&mut self, id: u64, name: &str) -> Option<u64> {
        let address = format!("{}:{}", self.network.listen_host(id), PORTS[2]);
        ready::counter(&address, name).await
    }

    /// Waits until a node serves.
    ///
    /// # Errors
    /// When its process ended, or after `deadline`: what it said last.
    pub async fn wait_ready(&mut self, id: u64, deadline: Duration) -> io::Result<()> {
        let address = format!("{}:{}", self.network.listen_host(id), PORTS[2]);
        let begin = Instant::now();
        loop {
            if !self.node(id).is_running() {
                return Err(io::Error::other(format!("node {id} does not run")));
            }
            match ready::ready(&address).await {
                Ok(()) => return Ok(()),
                Err(said) if begin.elapsed() >= deadline => {
                    let log = self.node(id).log_path();
                    let why =
                        format!("node {id} is not ready after {deadline:?}: {said}; see {}", log.display());
                    return Err(io::Error::other(why));
                }
                Err(_) => tokio::time::sleep(READY_PAUSE).await,
            }
        }
    }

    /// Starts all nodes and waits until all serve.
    ///
    /// # Errors
    /// The first that does not.
    pub async fn start_all(&mut self) -> io::Result<()> {
        for id in 1..=self.size() {
            self.start(id)?;
        }
        for id in 1..=self.size() {
            self.wait_ready(id, START_DEADLINE).await?;
        }
        Ok(())
    }

    /// Asks all to stop, all at once.
    ///
    /// # Errors
    /// When the kernel refuses.
    pub async fn stop_all(&mut self) -> io::Result<()> {
        for node in &mut self.nodes {
            node.resume()?;
        }
        for result in futures::future::join_all(self.nodes.iter_mut().map(Node::stop)).await {
            result?;
        }
        Ok(())
    }
}
