//! An in-memory cluster of three nodes, for Phalanx's own failover tests. Not a stable API.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join_all;
use phalanx_client::{Client, ClientBuilder};
use phalanx_proto::channel::{CallError, Channel};
use phalanx_server::RunningNode;
use tokio::time::sleep;
use tower::{ServiceExt as _, service_fn};

use crate::broker::MemoryBroker;
use crate::network::MemoryNetwork;

/// The Raft group of the only shard.
const SHARD: u64 = 1;
/// Polling interval while waiting for a leader.
const POLL: Duration = Duration::from_millis(50);
/// Maximum number of polls before a test fails.
const POLLS_MAX: usize = 1_200;

/// A cluster of the nodes 1, 2 and 3 with one shard. Its methods panic if a test cannot continue.
#[derive(Debug)]
pub struct MemoryCluster {
    nodes: [MemoryBroker; 3],
    loses_responses: Arc<AtomicBool>,
}

impl MemoryCluster {
    /// Starts an empty cluster in which node 2 leads the shard, so that node 1 forwards.
    pub async fn start() -> Self {
        let network = MemoryNetwork::default();
        let hosts = ["node-1", "node-2", "node-3"].map(|host| network.at(host));
        let nodes = [0, 1, 2].map(|index| MemoryBroker::stopped(index, &hosts));
        let mut cluster = Self { nodes, loses_responses: Arc::default() };
        cluster.heal().await;
        cluster.move_leader(2).await;
        cluster
    }

    /// Returns an in-process client like that of the gateways of `node`. It stops working when the node
    /// crashes.
    #[must_use]
    pub fn client(&self, node: u64) -> Client {
        self.client_builder(node).build().expect("the settings are valid")
    }

    /// Returns the builder that [`Self::client`] uses.
    pub fn client_builder(&self, node: u64) -> ClientBuilder {
        let api = self.running(node).expect("the node runs").local_api();
        let loses_responses = Arc::clone(&self.loses_responses);
        let channel = Channel::over(service_fn(move |request| {
            let response = api.clone().oneshot(request);
            let is_lost = loses_responses.load(Ordering::Relaxed);
            async move {
                let response = response.await?;
                if is_lost { Err(CallError::from("the response was lost")) } else { Ok(response) }
            }
        }));
        Client::builder()
            .addresses(["http://127.0.0.1:0"])
            .go_to_leader(false)
            .connector(move |_| channel.clone())
            .token(|| "anonymous".to_owned())
    }

    /// Turns response loss on or off. While it is on, new calls of all clients are executed, but end with an
    /// unknown outcome.
    pub fn lose_responses(&self, is_on: bool) {
        self.loses_responses.store(is_on, Ordering::Relaxed);
    }

    /// Waits until the shard has a leader, and returns the leader's node.
    pub async fn leader(&self) -> u64 {
        let leads = |node| Some(self.running(node)?.state().replica(SHARD)?.group.status().is_leader);
        for _ in 0..POLLS_MAX {
            if let Some(leader) = (1..=3).find(|node| leads(*node) == Some(true)) {
                return leader;
            }
            sleep(POLL).await;
        }
        panic!("the shard has no leader");
    }

    /// Transfers the shard's leadership to node `to`, and waits until that node leads.
    pub async fn move_leader(&self, to: u64) {
        for _ in 0..POLLS_MAX {
            let leader = self.leader().await;
            if leader == to {
                return;
            }
            let shard = self.running(leader).and_then(|node| node.state().replica(SHARD)).expect("it leads");
            let voters = shard.group.status().voters;
            if let Some((replica, _)) = voters.into_iter().find(|(_, peer)| peer.node == to) {
                // The next iteration checks whether the transfer has succeeded.
                let _ = shard.group.transfer_leader(replica).await;
            }
            sleep(POLL).await;
        }
        panic!("node {to} does not take over");
    }

    /// Crashes a node, like `kill -9`.
    pub async fn crash(&mut self, node: u64) {
        self.isolate(node);
        self.nodes[node as usize - 1].crash().await;
    }

    /// Crashes the nodes 2 and 3, so that the cluster loses its quorum.
    pub async fn lose_majority(&mut self) {
        self.isolate(3);
        self.crash(2).await;
        self.crash(3).await;
    }

    /// Partitions a node from the others, which continue without it.
    pub fn isolate(&self, node: u64) {
        self.nodes[node as usize - 1].network.set_isolated(true);
    }

    /// Partitions a node like [`Self::isolate`], but its connections hang instead of failing until
    /// [`Self::heal`] is called.
    pub fn silence(&self, node: u64) {
        self.nodes[0].network.is_silent.send_replace(true);
        self.isolate(node);
    }

    /// Restarts the crashed nodes, ends all partitions, and waits for a leader.
    pub async fn heal(&mut self) {
        self.nodes[0].network.is_silent.send_replace(false);
        join_all(self.nodes.iter_mut().map(async |node| {
            node.network.set_isolated(false);
            node.restart().await.expect("a node in memory starts");
        }))
        .await;
        self.leader().await;
    }

    fn running(&self, node: u64) -> Option<&RunningNode> {
        self.nodes[node as usize - 1].node.as_ref()
    }
}
