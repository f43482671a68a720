//! Three `nats-server` processes with JetStream.

use std::path::PathBuf;

use phalanx_local_cluster::{NodePorts, Ports};
use tokio::process::Command;

use super::peer::{self, Peer};
use super::{ClientOptions, RunPaths, System};
use crate::target::{Nats, Target as _};
use crate::{Error, limits};

/// Time limit for a confirmation when a leader is killed. It is short, so that a lost confirmation does not
/// count as the gap.
const FAILOVER_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(2);

/// JetStream on three nodes. With `FSYNC` each write is synced, otherwise data is synced every two minutes,
/// the default. With `BATCHES`, producers send batches.
#[derive(Debug)]
pub struct NatsCluster<const FSYNC: bool, const BATCHES: bool> {
    nodes: Vec<Option<Peer>>,
    ports: Vec<NodePorts>,
    data_dirs: Vec<PathBuf>,
    version: String,
}

impl<const FSYNC: bool, const BATCHES: bool> NatsCluster<FSYNC, BATCHES> {
    const NAME: &str = if FSYNC { "nats-fsync" } else { "nats" };

    fn addresses(&self, avoid: Option<usize>) -> Vec<String> {
        let nodes = self.ports.iter().enumerate().filter(|(place, _)| Some(*place) != avoid);
        nodes.map(|(_, ports)| format!("127.0.0.1:{}", ports.client)).collect()
    }

    fn config(&self, place: usize) -> String {
        let NodePorts { client, peer, .. } = self.ports[place];
        let routes: Vec<String> =
            self.ports.iter().map(|ports| format!("\"nats://127.0.0.1:{}\"", ports.peer)).collect();
        let sync = if FSYNC { "  sync_interval: always\n" } else { "" };
        format!(
            "server_name: n{place}\nlisten: \"127.0.0.1:{client}\"\njetstream {{\n  store_dir: \"{}\"\n{sync}}}\n\
             cluster {{\n  name: bench\n  listen: \"127.0.0.1:{peer}\"\n  routes: [{}]\n}}\n",
            self.data_dirs[place].display(),
            routes.join(", "),
        )
    }
}

impl<const FSYNC: bool, const BATCHES: bool> System for NatsCluster<FSYNC, BATCHES> {
    type Target = Nats;

    async fn start(place: &RunPaths) -> Result<Self, Error> {
        let ports = Ports::Free.choose(limits::NODES).map_err(|error| Error::failed(Self::NAME, error))?;
        let mut cluster = Self {
            nodes: Vec::new(),
            ports,
            data_dirs: (0..limits::NODES).map(|node| place.dir.join(format!("n{node}"))).collect(),
            version: peer::version(Self::NAME, &place.nats_server, "--version").await?,
        };
        for node in 0..limits::NODES {
            peer::make_dir(&cluster.data_dirs[node])?;
            let config = place.dir.join(format!("n{node}.conf"));
            peer::write(&config, &cluster.config(node))?;
            let mut command = Command::new(&place.nats_server);
            command.arg("--config").arg(&config);
            let log = place.dir.join(format!("n{node}.log"));
            cluster.nodes.push(Some(Peer::spawn(Self::NAME, command, log, place)?));
        }
        // It is ready when a stream with three replicas can be created.
        let addresses = cluster.addresses(None);
        let first = cluster.nodes[0].as_mut().expect("it was just started");
        let target = first.wait_ready(|| Nats::connect(addresses.clone(), None)).await?;
        first.wait_ready(|| target.create_queue("ready")).await?;
        target.delete_queue("ready").await?;
        Ok(cluster)
    }

    fn version(&self) -> &str {
        &self.version
    }

    fn pids(&self) -> Vec<Option<u32>> {
        self.nodes.iter().map(|node| node.as_ref().and_then(Peer::pid)).collect()
    }

    fn data_dirs(&self) -> Vec<PathBuf> {
        self.data_dirs.clone()
    }

    async fn connect(&self, ClientOptions { avoid, .. }: ClientOptions) -> Result<Nats, Error> {
        Ok(Nats::connect(self.addresses(avoid), avoid.map(|_| FAILOVER_TIMEOUT)).await?.with_batches(BATCHES))
    }

    async fn leader(&self, target: &Nats, queue: &str) -> Result<Option<usize>, Error> {
        let leader = target.leader(queue).await?;
        Ok(leader.strip_prefix('n').and_then(|place| place.parse().ok()))
    }

    async fn kill(&mut self, node: usize) -> Result<(), Error> {
        match self.nodes[node].take() {
            Some(mut node) => node.kill().await,
            None => Ok(()),
        }
    }

    async fn stop(mut self) -> Result<(), Error> {
        for node in self.nodes.iter_mut().flatten() {
            node.kill().await?;
        }
        Ok(())
    }
}
