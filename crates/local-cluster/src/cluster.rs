//! A cluster of nodes on this machine.

use std::io::PipeWriter;
use std::net::{IpAddr, Ipv6Addr};
use std::path::PathBuf;
use std::sync::Weak;
use std::time::Duration;

use crate::Error;
use crate::node::Node;
use crate::ports::{LOOPBACK, PortReservation, Ports};

/// Time limit of [`LocalCluster::start`], including the first elections.
pub const START_DEADLINE: Duration = Duration::from_secs(60);
/// Time that [`LocalCluster::stop`] gives each node to stop gracefully, before it is killed.
pub const STOP_DEADLINE: Duration = Duration::from_secs(15);

/// Settings of a local cluster.
#[derive(Clone, Debug)]
pub struct ClusterOptions {
    /// The `phalanx` binary.
    pub binary: PathBuf,
    /// Parent of the nodes' directories.
    pub dir: PathBuf,
    /// Number of nodes.
    pub nodes: usize,
    /// Ports on which the nodes listen.
    pub ports: Ports,
    /// Interface on which they listen for clients. All else stays on loopback.
    pub client_ip: IpAddr,
    /// Addresses that the nodes advertise to clients, in the order of the nodes; `None`: those on which they
    /// listen. For tests in which clients cannot use these directly.
    pub advertised: Option<Vec<String>>,
    /// Number of shards.
    pub shards: u64,
    /// Further configuration keys, before the first section.
    pub top_level_config: String,
    /// Further keys of `[node]`.
    pub node_config: String,
    /// Further configuration sections.
    pub config: String,
    /// The nodes hold this open, so that a temporary [`DataDir`](crate::DataDir) is removed after they end.
    pub janitor_pipe: Weak<PipeWriter>,
}

impl ClusterOptions {
    /// Three nodes on free ports, with data below `dir`.
    #[must_use]
    pub fn new(binary: impl Into<PathBuf>, dir: impl Into<PathBuf>) -> Self {
        Self {
            binary: binary.into(),
            dir: dir.into(),
            nodes: 3,
            ports: Ports::Free,
            client_ip: LOOPBACK,
            advertised: None,
            shards: 8,
            top_level_config: String::new(),
            node_config: String::new(),
            config: String::new(),
            janitor_pipe: Weak::new(),
        }
    }

    /// Where clients on this machine reach the nodes.
    #[must_use]
    pub fn reachable_ip(&self) -> IpAddr {
        match self.client_ip {
            ip if !ip.is_unspecified() => ip,
            IpAddr::V4(_) => LOOPBACK,
            IpAddr::V6(_) => Ipv6Addr::LOCALHOST.into(),
        }
    }
}

/// A cluster of child processes. Dropping it kills them.
#[derive(Debug)]
pub struct LocalCluster {
    nodes: Vec<Node>,
    _reservation: PortReservation,
}

impl LocalCluster {
    /// Starts all nodes and waits until all are ready.
    ///
    /// # Errors
    /// The first error. Nodes that were started are killed.
    pub async fn start(options: &ClusterOptions) -> Result<Self, Error> {
        let mut cluster = Self::prepare(options)?;
        for node in &mut cluster.nodes {
            node.spawn()?;
        }
        cluster.wait_ready(START_DEADLINE).await?;
        Ok(cluster)
    }

    /// Writes the directories and configurations without starting the nodes.
    ///
    /// # Errors
    /// When files cannot be written or ports are taken.
    pub fn prepare(options: &ClusterOptions) -> Result<Self, Error> {
        Self::prepare_on(options.ports.reserve(options.nodes, options.client_ip, &[])?, options)
    }

    /// Like [`Self::prepare`], with ports that are already reserved.
    ///
    /// # Errors
    /// When files cannot be written.
    pub fn prepare_on(reservation: PortReservation, options: &ClusterOptions) -> Result<Self, Error> {
        let ports = reservation.ports();
        let nodes = (1..=ports.len() as u64).map(|id| Node::new(id, ports, options));
        Ok(Self { nodes: nodes.collect::<Result<_, _>>()?, _reservation: reservation })
    }

    /// Adds a node, which will join the cluster when it is started, and returns its number.
    ///
    /// # Errors
    /// As [`LocalCluster::prepare`].
    pub fn add(&mut self, options: &ClusterOptions) -> Result<u64, Error> {
        let id = self.nodes.len() as u64 + 1;
        let ports = match options.ports {
            Ports::Free => Ports::Free,
            Ports::From(first) => Ports::From(first.saturating_add(self.nodes.len() as u16)),
        };
        let own = ports.choose(1)?[0];
        let others: Vec<_> = self.nodes.iter().map(Node::ports).collect();
        self.nodes.push(Node::joining(id, own, &others, options)?);
        Ok(id)
    }

    /// All nodes, in the order of their numbers.
    pub fn nodes(&mut self) -> &mut [Node] {
        &mut self.nodes
    }

    /// A node by its number, from 1.
    ///
    /// # Panics
    /// When there is no such node.
    pub fn node(&mut self, id: u64) -> &mut Node {
        &mut self.nodes[id as usize - 1]
    }

    /// Addresses of the nodes for clients.
    #[must_use]
    pub fn addresses(&self) -> Vec<String> {
        self.nodes.iter().map(Node::address).collect()
    }

    /// Waits until every running node is ready.
    ///
    /// # Errors
    /// See [`Node::wait_ready`].
    pub async fn wait_ready(&mut self, deadline: Duration) -> Result<(), Error> {
        for node in &mut self.nodes {
            if node.pid().is_some() {
                node.wait_ready(deadline).await?;
            }
        }
        Ok(())
    }

    /// Asks all nodes to stop, one after the other, and waits for each.
    ///
    /// # Errors
    /// When a process cannot be killed or waited for.
    pub async fn stop(&mut self) -> Result<(), Error> {
        for node in &mut self.nodes {
            node.stop(STOP_DEADLINE).await?;
        }
        Ok(())
    }
}
