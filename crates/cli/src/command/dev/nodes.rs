//! Runs the nodes: a single one in this process, and three as child processes that can be killed.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use phalanx_client::{Client, ConditionKind};
use phalanx_host::Config;
use phalanx_host::dev::{DevConnection, EmbeddedNode};
use phalanx_host::node::ProcessOptions;
use phalanx_local_cluster::{LocalCluster, Node, START_DEADLINE};
use tokio::time::{sleep, timeout};

use super::layout::Layout;
use crate::command::server::exit;
use crate::terminal::output::{Failure, Outcome, note};

/// Pause between two checks whether the nodes still run.
const WATCH_PAUSE: Duration = Duration::from_millis(500);
/// Pause between two checks whether the cluster serves.
const SERVING_PAUSE: Duration = Duration::from_millis(5);
/// A node with kept data is killed if it has not stopped by then. All that it has confirmed is synced.
const STOP_DEADLINE: Duration = Duration::from_secs(3);

/// The nodes of `phalanx dev`.
pub struct Nodes {
    cluster: LocalCluster,
    embedded: Option<EmbeddedNode>,
    /// The addresses that clients are told.
    servers: Vec<String>,
    is_kept: bool,
}

impl Nodes {
    /// Starts them without waiting until they are ready.
    pub async fn start(layout: Layout) -> Result<Self, Failure> {
        let mut cluster = LocalCluster::prepare_on(layout.reservation, &layout.options)?;
        let embedded = if let [only] = cluster.nodes() {
            note("starting one node ...");
            Some(embed(only).await?)
        } else {
            note("starting three nodes ...");
            cluster.nodes().iter_mut().try_for_each(Node::spawn)?;
            None
        };
        Ok(Self { cluster, embedded, servers: layout.servers, is_kept: layout.is_kept })
    }

    /// In the order of their numbers.
    pub fn all(&mut self) -> &[Node] {
        self.cluster.nodes()
    }

    /// Waits until a client's first call would be served at once.
    pub async fn wait_ready(&mut self) -> Result<DevConnection, Failure> {
        // Together: the others wait in vain for one that has ended.
        try_join_all(self.cluster.nodes().iter_mut().map(|node| node.wait_ready(START_DEADLINE))).await?;
        let connection = match &self.embedded {
            Some(node) => node.connect()?,
            None => {
                let addresses = self.cluster.addresses();
                let hosts = addresses.iter().map(|address| address.trim_start_matches("http://"));
                let advertised_as_given = hosts.eq(&self.servers);
                DevConnection::to(addresses, advertised_as_given)?
            }
        };
        for id in 1..=self.servers.len() as u64 {
            let waited = timeout(START_DEADLINE, self.wait_serving(&connection.client, id)).await;
            waited
                .map_err(|_| Failure::new(format!("node {id} did not learn all leaders and addresses")))??;
        }
        Ok(connection)
    }

    /// Tells a single node that the files are applied, so that it serves clients.
    pub fn admit_clients(&self) {
        if let Some(node) = &self.embedded {
            node.admit_clients();
        }
    }

    /// Reports each child that ends. Returns when no node is left, not even one that was started by hand.
    pub async fn watch(&mut self) -> Failure {
        if self.embedded.is_some() {
            return std::future::pending().await;
        }
        let nodes = self.cluster.nodes();
        let mut ended = BTreeSet::new();
        loop {
            sleep(WATCH_PAUSE).await;
            for node in nodes.iter_mut() {
                if let Some(status) = node.exited()
                    && ended.insert(node.id())
                {
                    node.remove_pid_file();
                    let log = node.log_path();
                    note(&format!("node {} ended ({status}); its log is {}", node.id(), log.display()));
                }
            }
            if ended.len() == nodes.len()
                && !join_all(nodes.iter().map(Node::is_listening)).await.contains(&true)
            {
                return Failure::new("no node is left");
            }
        }
    }

    /// Stops them, and waits.
    pub async fn stop(mut self) -> Outcome {
        if let Some(node) = self.embedded {
            node.stop().await;
        }
        if self.is_kept {
            // Together: the last of them would try in vain to hand over its leaderships.
            try_join_all(self.cluster.nodes().iter_mut().map(|node| node.stop(STOP_DEADLINE))).await?;
        }
        for node in self.cluster.nodes() {
            node.kill().await?;
            node.remove_pid_file();
            if self.servers.len() > 1 && node.is_listening().await {
                note(&format!("node {} was started by hand, and still runs: stop it, too", node.id()));
            }
        }
        Ok(())
    }

    async fn wait_serving(&self, client: &Client, id: u64) -> Outcome {
        loop {
            let report = client.admin().report_of(id).await?;
            let status = &report.status;
            let has_leaders = status.groups.iter().all(|group| group.leader_node.is_some());
            // The addresses of an earlier run may be another cluster's by now.
            let has_addresses = status.nodes.iter().all(|node| {
                self.servers.get(node.node as usize - 1).is_none_or(|server| *server == node.client_address)
            });
            if has_leaders && has_addresses {
                let is_full = report.conditions.iter().any(|found| found.kind == ConditionKind::DiskFull);
                return if is_full { self.report_full_disk(id) } else { Ok(()) };
            }
            sleep(SERVING_PAUSE).await;
        }
    }

    fn report_full_disk(&self, id: u64) -> Outcome {
        let problem = format!("node {id} has too little disk space to accept messages");
        if !self.is_kept {
            return Err(Failure::new(format!("{problem}: choose another place with TMPDIR or --data")));
        }
        // It must run, so that the messages which fill the disk can be consumed.
        note(&problem);
        Ok(())
    }
}

async fn embed(node: &Node) -> Result<EmbeddedNode, Failure> {
    let text = std::fs::read_to_string(node.config_path())?;
    let config = Config::load(&text, Vec::new()).map_err(|error| Failure::new(error.to_string()))?;
    let options = ProcessOptions { version: crate::VERSION, is_log_json: false, is_supervised: true, exit };
    let embedded = EmbeddedNode::start(config, node.open_log()?, options).await?;
    node.write_pid_file(std::process::id())?;
    Ok(embedded)
}
