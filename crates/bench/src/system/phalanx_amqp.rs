//! A Phalanx cluster whose nodes serve AMQP, for the same client that measures RabbitMQ.

use std::path::PathBuf;

use phalanx_local_cluster::Ports;

use super::{PhalanxCluster, RunPaths, System};
use crate::target::{RabbitMq, Target as _};
use crate::{Error, limits};

/// Three nodes, each with its gateway.
#[derive(Debug)]
pub struct PhalanxAmqpCluster {
    cluster: PhalanxCluster,
    /// Of the gateways, by node.
    addresses: Vec<String>,
    /// The node that leads the shard of the first queue.
    first_leader: usize,
}

impl System for PhalanxAmqpCluster {
    type Target = RabbitMq;

    async fn start(paths: &RunPaths) -> Result<Self, Error> {
        let ports = Ports::Free.choose(limits::NODES)?;
        let addresses: Vec<String> =
            ports.iter().map(|ports| format!("127.0.0.1:{}", ports.client)).collect();
        let gateway = |address| format!("[gateway.amqp]\nlisten = \"{address}\"\n");
        let cluster = PhalanxCluster::start_with(paths, addresses.iter().map(gateway).collect()).await?;
        let native = cluster.connect(None).await?;
        native.create_queue("probe").await?;
        let first_leader = cluster.leader(&native, "probe").await?.unwrap_or_default();
        native.delete_queue("probe").await?;
        Ok(Self { cluster, addresses, first_leader })
    }

    fn version(&self) -> &str {
        self.cluster.version()
    }

    fn pids(&self) -> Vec<Option<u32>> {
        self.cluster.pids()
    }

    fn data_dirs(&self) -> Vec<PathBuf> {
        self.cluster.data_dirs()
    }

    /// As with RabbitMQ, the load talks to the leader of its first queue, unless that is to be killed.
    async fn connect(&self, avoid: Option<usize>) -> Result<RabbitMq, Error> {
        let node = (self.first_leader + usize::from(avoid == Some(self.first_leader))) % limits::NODES;
        RabbitMq::connect(format!("amqp://guest:guest@{}/%2f", self.addresses[node])).await
    }

    async fn leader(&self, _target: &RabbitMq, queue: &str) -> Result<Option<usize>, Error> {
        self.cluster.leader(&self.cluster.connect(None).await?, queue).await
    }

    async fn kill(&mut self, node: usize) -> Result<(), Error> {
        self.cluster.kill(node).await
    }

    async fn stop(self) -> Result<(), Error> {
        self.cluster.stop().await
    }
}
