//! A Phalanx cluster whose nodes serve the protocol of another system.

use std::marker::PhantomData;
use std::path::PathBuf;

use phalanx_local_cluster::Ports;

use super::{ClientOptions, PhalanxCluster, RunPaths, System};
use crate::target::{Amqp10, Phalanx, PubSub, RabbitMq, Spread, Target};
use crate::{Error, limits};

/// The client of a gateway.
pub trait GatewayTarget: Target {
    /// The gateway's name in the configuration.
    const GATEWAY: &str;

    /// Connects to the gateway of `cluster` at `host:port`.
    fn connect_to(
        cluster: &PhalanxCluster,
        address: &str,
        options: ClientOptions,
    ) -> impl Future<Output = Result<Self, Error>> + Send;
}

impl GatewayTarget for RabbitMq {
    const GATEWAY: &str = "amqp";

    async fn connect_to(
        _cluster: &PhalanxCluster,
        address: &str,
        options: ClientOptions,
    ) -> Result<Self, Error> {
        Ok(Self::connect(address).await?.with_properties(options.has_properties))
    }
}

impl GatewayTarget for PubSub {
    const GATEWAY: &str = "pubsub";

    async fn connect_to(_cluster: &PhalanxCluster, address: &str, _: ClientOptions) -> Result<Self, Error> {
        Ok(Self::at(address)?)
    }
}

impl GatewayTarget for Amqp10<Phalanx> {
    const GATEWAY: &str = "servicebus";

    async fn connect_to(cluster: &PhalanxCluster, address: &str, _: ClientOptions) -> Result<Self, Error> {
        Ok(Self::new(cluster.connect(ClientOptions::default()).await?, address.to_owned(), ""))
    }
}

/// Three nodes, each with its gateway.
#[derive(Debug)]
pub struct GatewayCluster<T> {
    cluster: PhalanxCluster,
    /// Of the gateways, by node.
    addresses: Vec<String>,
    /// The node that leads the shard of the first queue.
    first_leader: usize,
    target: PhantomData<T>,
}

impl<T: GatewayTarget> System for GatewayCluster<T> {
    type Target = Spread<T>;

    async fn start(paths: &RunPaths) -> Result<Self, Error> {
        let ports = Ports::Free.choose(limits::NODES)?;
        let addresses: Vec<String> =
            ports.iter().map(|ports| format!("127.0.0.1:{}", ports.client)).collect();
        let gateway = |address| format!("[gateway.{}]\nlisten = \"{address}\"\n", T::GATEWAY);
        let cluster = PhalanxCluster::start_with(paths, addresses.iter().map(gateway).collect()).await?;
        let native = cluster.connect(ClientOptions::default()).await?;
        native.create_queue("probe").await?;
        let first_leader = cluster.leader(&native, "probe").await?.unwrap_or_default();
        native.delete_queue("probe").await?;
        Ok(Self { cluster, addresses, first_leader, target: PhantomData })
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

    /// As with RabbitMQ, the first clients go to the leader of the first queue.
    async fn connect(&self, options: ClientOptions) -> Result<Spread<T>, Error> {
        let nodes = (0..limits::NODES).map(|turn| (self.first_leader + turn) % limits::NODES);
        let mut targets = Vec::new();
        for node in nodes.filter(|node| Some(*node) != options.avoid) {
            targets.push(T::connect_to(&self.cluster, &self.addresses[node], options).await?);
        }
        Ok(Spread::new(targets))
    }

    async fn leader(&self, _target: &Spread<T>, queue: &str) -> Result<Option<usize>, Error> {
        self.cluster.leader(&self.cluster.connect(ClientOptions::default()).await?, queue).await
    }

    async fn kill(&mut self, node: usize) -> Result<(), Error> {
        self.cluster.kill(node).await
    }

    async fn stop(self) -> Result<(), Error> {
        self.cluster.stop().await
    }
}
