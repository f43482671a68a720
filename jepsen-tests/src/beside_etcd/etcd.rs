//! etcd in the comparison, with nothing but its addresses configured. A write is a put of one key.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use tokio::process::{Child, Command};
use tonic::transport::Channel;

use super::{Contender, NODES, writer};
use crate::cluster::START_DEADLINE;
use crate::net::{Network, PORTS};

/// Pause between two looks at whether all members have caught up.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Deadline of one member's status.
const STATUS_DEADLINE: Duration = Duration::from_secs(5);

// The messages of etcd's `rpc.proto`, with the fields that are used here.

#[derive(prost::Message)]
struct PutRequest {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(string, tag = "2")]
    value: String,
}

#[derive(prost::Message)]
struct ResponseHeader {
    #[prost(uint64, tag = "2")]
    member_id: u64,
}

#[derive(prost::Message)]
struct StatusResponse {
    #[prost(message, required, tag = "1")]
    header: ResponseHeader,
    #[prost(uint64, tag = "4")]
    leader: u64,
    #[prost(uint64, tag = "7")]
    raft_applied_index: u64,
}

pub(super) struct Etcd {
    binary: PathBuf,
    data_dirs: Vec<PathBuf>,
    processes: BTreeMap<u64, Child>,
    network: Network,
}

impl Etcd {
    pub(super) fn new(binary: &Path, data_dirs: Vec<PathBuf>, network: Network) -> Self {
        Self { binary: binary.to_owned(), data_dirs, processes: BTreeMap::new(), network }
    }

    fn spawn(&self, node: u64) -> io::Result<Child> {
        let url = |node, port| format!("http://{}:{port}", self.network.host(node));
        let [client_port, peer_port, _] = PORTS;
        let members = NODES.map(|node| format!("node-{node}={}", url(node, peer_port)));
        let data_dir = &self.data_dirs[node as usize - 1];
        let log = File::options().create(true).append(true).open(data_dir.with_file_name("log"))?;
        let wrapper = self.network.wrapper(node);
        let (program, words) = wrapper.split_first().ok_or_else(|| io::Error::other("no namespaces"))?;
        let mut command = Command::new(program);
        command.args(words).arg(&self.binary).arg("--data-dir").arg(data_dir);
        command.args([format!("--name=node-{node}"), format!("--initial-cluster={}", members.join(","))]);
        for (option, port) in [
            ("listen-client-urls", client_port),
            ("advertise-client-urls", client_port),
            ("listen-peer-urls", peer_port),
            ("initial-advertise-peer-urls", peer_port),
        ] {
            command.arg(format!("--{option}={}", url(node, port)));
        }
        // etcd takes settings and proxies from the environment.
        command.env_clear().envs(std::env::var_os("PATH").map(|path| ("PATH", path)));
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).kill_on_drop(true).spawn()
    }

    async fn status(&self, node: u64) -> Option<StatusResponse> {
        let asked = async {
            let channel = writer::connect(&self.network, node).await.ok()?;
            writer::call(channel, "/etcdserverpb.Maintenance/Status", ()).await.ok()
        };
        tokio::time::timeout(STATUS_DEADLINE, asked).await.ok()?
    }

    /// Whether all members follow one leader, and have applied the same entries.
    async fn is_level(&self) -> bool {
        let statuses = futures::future::join_all(NODES.map(|node| self.status(node))).await;
        let Some(statuses) = statuses.into_iter().collect::<Option<Vec<_>>>() else { return false };
        let state = |status: &StatusResponse| (status.leader, status.raft_applied_index);
        statuses.iter().all(|status| status.leader != 0 && state(status) == state(&statuses[0]))
    }
}

impl Contender for Etcd {
    async fn write(channel: Channel) -> Result<(), tonic::Status> {
        let request = PutRequest { key: "key".to_owned(), value: "value".to_owned() };
        writer::call(channel, "/etcdserverpb.KV/Put", request).await
    }

    fn network(&self) -> &Network {
        &self.network
    }

    async fn start(&mut self) -> io::Result<()> {
        for node in NODES {
            if !self.processes.contains_key(&node) {
                self.processes.insert(node, self.spawn(node)?);
            }
        }
        let begin = Instant::now();
        while !self.is_level().await {
            if begin.elapsed() > START_DEADLINE {
                return Err(io::Error::other(format!("etcd is not level after {START_DEADLINE:?}")));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn leader(&self) -> Option<u64> {
        let statuses = futures::future::join_all(NODES.map(|node| self.status(node))).await;
        let leads = |status: &StatusResponse| status.leader == status.header.member_id;
        NODES
            .into_iter()
            .zip(statuses)
            .find(|(_, status)| status.as_ref().is_some_and(leads))
            .map(|row| row.0)
    }

    async fn kill(&mut self, node: u64) -> io::Result<()> {
        match self.processes.remove(&node) {
            Some(mut process) => process.kill().await,
            None => Ok(()),
        }
    }
}
