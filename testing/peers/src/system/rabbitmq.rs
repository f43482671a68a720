//! Three RabbitMQ nodes, with an Erlang port mapper of their own.

use std::marker::PhantomData;
use std::path::PathBuf;

use phalanx_local_cluster::{NodePorts, Ports};
use tokio::process::Command;

use super::peer::{self, Peer};
use super::{ClientOptions, RunPaths, System};
use crate::target::{Amqp10, RabbitMq, Spread, Target};
use crate::{Error, limits};

const NAME: &str = "rabbitmq";
const PORT_MAPPER: &str = "epmd";
/// Shared secret of the nodes, which listen on loopback only.
const COOKIE: &str = "phalanx-bench";

/// A client of RabbitMQ, which serves both versions of AMQP on one port.
pub trait RabbitMqTarget: Target {
    /// The client for the node on `port`, to which `amqp091` is connected.
    fn on_node(amqp091: RabbitMq, port: u16) -> Self;
}

impl RabbitMqTarget for RabbitMq {
    fn on_node(amqp091: RabbitMq, _port: u16) -> Self {
        amqp091
    }
}

/// It needs RabbitMQ 4.
impl RabbitMqTarget for Amqp10<RabbitMq> {
    fn on_node(amqp091: RabbitMq, port: u16) -> Self {
        Self::new(amqp091, format!("127.0.0.1:{port}"), "/queues/")
    }
}

/// Three nodes of one cluster.
#[derive(Debug)]
pub struct RabbitMqCluster<T> {
    nodes: Vec<Option<Peer>>,
    /// The port mapper, which knows the ports of the nodes. Each run has its own, so that none is left behind
    /// and no other installation is disturbed.
    mapper: Peer,
    ports: Vec<NodePorts>,
    mapper_port: u16,
    dir: PathBuf,
    scripts: PathBuf,
    version: String,
    target: PhantomData<T>,
}

impl<T> RabbitMqCluster<T> {
    fn name(node: usize) -> String {
        format!("bench{node}@localhost")
    }

    /// A command that runs a script of the package with the environment of a node.
    fn script(&self, script: &str, node: usize) -> Command {
        let dir = self.dir.join(format!("n{node}"));
        let NodePorts { client, peer, .. } = self.ports[node];
        let mut command = Command::new(self.scripts.join(script));
        command
            .env("HOME", &self.dir)
            .env("ERL_EPMD_PORT", self.mapper_port.to_string())
            .env("ERL_EPMD_ADDRESS", "127.0.0.1")
            .env("RABBITMQ_NODENAME", Self::name(node))
            .env("RABBITMQ_NODE_IP_ADDRESS", "127.0.0.1")
            .env("RABBITMQ_NODE_PORT", client.to_string())
            .env("RABBITMQ_DIST_PORT", peer.to_string())
            .env("RABBITMQ_CONF_ENV_FILE", dir.join("env.conf"))
            .env("RABBITMQ_CONFIG_FILE", self.dir.join("rabbitmq.conf"))
            .env("RABBITMQ_ADVANCED_CONFIG_FILE", self.dir.join("advanced.config"))
            .env("RABBITMQ_ENABLED_PLUGINS_FILE", self.dir.join("enabled_plugins"))
            .env("RABBITMQ_GENERATED_CONFIG_DIR", dir.join("generated"))
            .env("RABBITMQ_MNESIA_BASE", dir.join("data"))
            .env("RABBITMQ_LOG_BASE", dir.join("log"))
            .env("RABBITMQ_PID_FILE", dir.join("pid"))
            // The port mapper is running already. The second variable makes the script replace itself with
            // the server, instead of waiting for it.
            .env(
                "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS",
                "-start_epmd false -kernel inet_dist_use_interface {127,0,0,1}",
            )
            .env("RUNNING_UNDER_SYSTEMD", "true")
            .env_remove("NOTIFY_SOCKET");
        command
    }

    fn write_files(&self) -> Result<(), Error> {
        let mut config = String::from("cluster_formation.peer_discovery_backend = classic_config\n");
        for node in 0..limits::NODES {
            config +=
                &format!("cluster_formation.classic_config.nodes.{} = {}\n", node + 1, Self::name(node));
            for part in ["data", "log", "generated"] {
                peer::make_dir(&self.dir.join(format!("n{node}")).join(part))?;
            }
        }
        peer::write(&self.dir.join("rabbitmq.conf"), &config)?;
        peer::write(&self.dir.join("enabled_plugins"), "[].\n")?;
        let cookie = self.dir.join(".erlang.cookie");
        peer::write(&cookie, COOKIE)?;
        let mode = std::os::unix::fs::PermissionsExt::from_mode(0o400);
        std::fs::set_permissions(&cookie, mode).map_err(Error::file(&cookie))
    }

    fn address(&self, node: usize) -> String {
        format!("127.0.0.1:{}", self.ports[node].client)
    }

    /// Starts all nodes together: since version 4, the first one waits for the others.
    async fn start_nodes(&mut self, place: &RunPaths) -> Result<(), Error> {
        for node in 0..limits::NODES {
            let log = self.dir.join(format!("n{node}")).join("output");
            self.nodes.push(Some(Peer::spawn(NAME, self.script("rabbitmq-server", node), log, place)?));
        }
        let addresses: Vec<String> = (0..limits::NODES).map(|node| self.address(node)).collect();
        for (started, address) in self.nodes.iter_mut().flatten().zip(addresses) {
            started.wait_ready(|| RabbitMq::connect(&address)).await?;
        }
        Ok(())
    }
}

impl<T: RabbitMqTarget> System for RabbitMqCluster<T> {
    type Target = Spread<T>;

    async fn start(place: &RunPaths) -> Result<Self, Error> {
        let ports = Ports::Free.choose(limits::NODES + 1).map_err(|error| Error::failed(NAME, error))?;
        let mapper_port = ports[limits::NODES].client;
        let mut command = Command::new(PORT_MAPPER);
        command.args(["-port", &mapper_port.to_string(), "-address", "127.0.0.1"]);
        let mapper = Peer::spawn(NAME, command, place.dir.join("mapper.log"), place)?;
        let mut cluster = Self {
            nodes: Vec::new(),
            mapper,
            ports,
            mapper_port,
            dir: place.dir.clone(),
            scripts: place.rabbitmq_scripts.clone(),
            version: String::new(),
            target: PhantomData,
        };
        cluster.write_files()?;
        let told = cluster.script("rabbitmqctl", 0).arg("version").kill_on_drop(true).output().await;
        let told =
            told.map_err(|error| Error::cannot_run(NAME, format!("{}: {error}", cluster.scripts.display())))?;
        cluster.version = format!("RabbitMQ {}", String::from_utf8_lossy(&told.stdout).trim());
        cluster.start_nodes(place).await?;
        Ok(cluster)
    }

    fn version(&self) -> &str {
        &self.version
    }

    fn pids(&self) -> Vec<Option<u32>> {
        self.nodes.iter().map(|node| node.as_ref().and_then(Peer::pid)).collect()
    }

    fn data_dirs(&self) -> Vec<PathBuf> {
        (0..limits::NODES).map(|node| self.dir.join(format!("n{node}")).join("data")).collect()
    }

    async fn connect(&self, options: ClientOptions) -> Result<Spread<T>, Error> {
        let mut targets = Vec::new();
        for node in (0..limits::NODES).filter(|node| Some(*node) != options.avoid) {
            let amqp091 = RabbitMq::connect(&self.address(node)).await?;
            targets
                .push(T::on_node(amqp091.with_properties(options.has_properties), self.ports[node].client));
        }
        Ok(Spread::new(targets))
    }

    async fn leader(&self, _target: &Spread<T>, queue: &str) -> Result<Option<usize>, Error> {
        let mut command = self.script("rabbitmqctl", 0);
        command.args(["--quiet", "list_queues", "--no-table-headers", "name", "leader"]);
        let told = command.kill_on_drop(true).output().await;
        let told = told.map_err(|error| Error::failed("rabbitmqctl", error))?;
        let text = String::from_utf8_lossy(&told.stdout);
        let leader = text
            .lines()
            .filter_map(|line| line.split_once(char::is_whitespace))
            .find(|(name, _)| *name == queue);
        let leader = leader.map(|(_, leader)| leader.trim());
        let place = (0..limits::NODES).find(|node| leader == Some(&*Self::name(*node)));
        place.map(Some).ok_or_else(|| Error::failed("rabbitmqctl", format!("no leader of {queue}: {text}")))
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
        self.mapper.kill().await
    }
}
