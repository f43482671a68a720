//! Decides how many nodes there are, their ports and their configuration.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::Path;

use phalanx_local_cluster::{ClusterOptions, DataDir, Error, PortReservation, Ports};
use serde::Deserialize;

use crate::args::{DevArgs, url_host};
use crate::terminal::output::{Failure, note};

/// Where clients look for the first node by default.
pub const DEFAULT_PORT: u16 = 7420;
/// More shards would only cost a single node time and memory.
const SINGLE_NODE_SHARDS: u64 = 1;
/// Limits of messages and the sync are those of production.
const CONFIG: &str = "\
[wal]
segment_bytes = 50331648
budget_bytes = 251658240

[limits]
disk_free_bytes = 33554432
streams = 20000  # one connection carries all calls of the gateways

[metrics]
queues_max = 100  # for trying out the dashboard
";

/// A cluster that is about to be started.
pub struct Layout {
    /// The nodes' configuration.
    pub options: ClusterOptions,
    /// Their ports.
    pub reservation: PortReservation,
    /// The host that clients are told, as it stands in a URL.
    pub advertised_host: String,
    /// The addresses that they are told.
    pub servers: Vec<String>,
    /// The customary ports are left to others.
    pub has_free_ports: bool,
    /// The data outlives this run.
    pub is_kept: bool,
}

/// What matters of the configuration that an earlier run has written.
#[derive(Deserialize)]
struct EarlierConfig {
    peers: Vec<EarlierPeer>,
}

#[derive(Deserialize)]
struct EarlierPeer {
    peer: SocketAddr,
}

impl Layout {
    /// Follows the arguments, and what `data` holds of an earlier run.
    pub fn choose(args: &DevArgs, data: &DataDir) -> Result<Self, Failure> {
        let first_node = data.path().join("node-1");
        let mut options = ClusterOptions::new(std::env::current_exe()?, data.path());
        options.janitor_pipe = data.janitor_pipe();
        options.client_ip = args.listen;
        options.node_config = "preallocate = false\n".to_owned();
        // redb starts smaller, but a directory stays with the engine that has written it.
        let engine = if first_node.join("data/checkpoint/sled").exists() { "sled" } else { "redb" };
        options.config = format!("{CONFIG}\n[checkpoint]\nengine = \"{engine}\"\n");

        let mut peer_ports = earlier_peer_ports(&first_node)?;
        let earlier_count = Some(peer_ports.len()).filter(|count| *count > 0);
        options.nodes = earlier_count.or(args.nodes).unwrap_or(options.nodes);
        if args.nodes.is_some_and(|wanted| wanted != options.nodes) {
            let dir = data.path().display();
            return Err(Failure::usage(format!(
                "{dir} was made with --nodes {}, which stays",
                options.nodes
            )));
        }
        if options.nodes == 1 {
            options.shards = SINGLE_NODE_SHARDS;
            // Only several nodes must find each other where they were.
            peer_ports.clear();
        }
        let reservation = reserve(args.port, &mut options, &peer_ports)?;
        let advertised_host = args.advertise.clone().unwrap_or_else(|| url_host(options.reachable_ip()));
        let ports = reservation.ports().iter();
        let servers: Vec<_> = ports.map(|ports| format!("{advertised_host}:{}", ports.client)).collect();
        options.advertised = Some(servers.clone());
        if !args.listen.is_loopback() {
            options.top_level_config = "insecure = true\n".to_owned();
            note(&format!(
                "listening on {} without login or TLS; clients are sent to {advertised_host} (--advertise)",
                args.listen
            ));
        }
        let has_free_ports = options.ports == Ports::Free;
        Ok(Self {
            options,
            reservation,
            advertised_host,
            servers,
            has_free_ports,
            is_kept: args.data.is_some(),
        })
    }
}

/// Sets `options.ports` to what was reserved.
fn reserve(
    wanted: Option<u16>,
    options: &mut ClusterOptions,
    peers: &[u16],
) -> Result<PortReservation, Failure> {
    options.ports = match wanted {
        Some(0) => Ports::Free,
        _ => Ports::From(wanted.unwrap_or(DEFAULT_PORT)),
    };
    match options.ports.reserve(options.nodes, options.client_ip, peers) {
        Err(Error::Port { port, source }) if peers.contains(&port) => {
            let dir = options.dir.display();
            Err(Failure::new(format!("the nodes in {dir} need their peer port {port} again: {source}")))
        }
        Err(Error::Port { port, source }) if wanted.is_none() && source.kind() == ErrorKind::AddrInUse => {
            let reservation = reserve(Some(0), options, peers)?;
            note(&format!(
                "port {port} is taken, so this cluster has ports of its own. Commands and programs reach it \
                 only at the addresses below"
            ));
            Ok(reservation)
        }
        reserved => Ok(reserved?),
    }
}

/// Empty if no node has run in this directory.
fn earlier_peer_ports(node_dir: &Path) -> Result<Vec<u16>, Failure> {
    if !node_dir.join("data").exists() {
        return Ok(Vec::new());
    }
    let path = node_dir.join("config.toml");
    let failed = |why: &str| Failure::new(format!("{}: {why}", path.display()));
    let text = match std::fs::read_to_string(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        read => read.map_err(|error| failed(&error.to_string()))?,
    };
    let config: EarlierConfig = toml::from_str(&text).map_err(|error| failed(error.message()))?;
    Ok(config.peers.iter().map(|earlier| earlier.peer.port()).collect())
}
