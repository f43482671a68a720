//! Looks up the leader of a queue with hedged requests, so that dead addresses cause little delay.
//!
//! A connection to a deleted pod or a dead machine hangs instead of failing, and a DNS name may still point
//! there when the node has restarted elsewhere. If a node does not respond quickly, the lookup therefore also
//! asks the next one. A leader is used only after it has responded itself; until then, the node that named it
//! forwards the calls.

use std::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use phalanx_proto::v1;
use tokio::time::Instant;

use super::{QueueKey, Router, Target};
use crate::client::cluster_client;
use crate::limits;
use crate::status::Failure;

/// Maximum number of nodes that one lookup asks.
const NODES_ASKED_MAX: usize = 6;
/// A leader that has responded within this time is not checked again.
const RESPONSE_AGE_MAX: Duration = Duration::from_secs(1);
/// Round trips of a first call: TCP, TLS, and the call itself.
const FIRST_CALL_ROUND_TRIPS: u32 = 3;

/// A node's response to a lookup.
struct NodeResponse {
    /// `None` if the node rejected the lookup, for example because it does not know a new queue yet. It can
    /// still forward calls.
    topology: Option<v1::TopologyResponse>,
    took: Duration,
}

impl Router {
    /// Returns the queue's leader if it responds, and otherwise a node that does.
    pub(super) fn look_up<'a>(&'a self, queue: &'a QueueKey) -> BoxFuture<'a, Target> {
        Box::pin(async move {
            let Some((seed, answer)) = self.first_response(queue).await else { return self.any_node() };
            let Some(topology) = answer.topology else { return seed };
            if let Some(leader) = self.unchecked_leader(&topology) {
                // If the leader fails this check, `learn` sees that it is avoided.
                self.ask(&leader, queue, limits::DOUBT_AFTER + answer.took * FIRST_CALL_ROUND_TRIPS).await;
            }
            self.learn(queue, topology).unwrap_or(seed)
        })
    }

    async fn first_response(&self, queue: &QueueKey) -> Option<(Target, NodeResponse)> {
        let mut asked: Vec<Target> = Vec::new();
        let mut requests = FuturesUnordered::new();
        loop {
            let next = if asked.is_empty() { Some(self.any_node()) } else { self.next_node_to_ask(&asked) };
            if let Some(target) = next {
                asked.push(target.clone());
                requests.push(async move {
                    let answer = self.ask(&target, queue, Duration::MAX).await?;
                    Some((target, answer))
                });
            }
            let Ok(ended) = tokio::time::timeout(limits::DOUBT_AFTER, requests.next()).await else {
                continue;
            };
            if let Some((target, answer)) = ended? {
                for overtaken in asked.iter().take_while(|one| one.address != target.address) {
                    self.record_failure(overtaken);
                }
                return Some((target, answer));
            }
        }
    }

    /// The next node to ask. Configured addresses come first, because they often lead to any node that is
    /// ready.
    fn next_node_to_ask(&self, asked: &[Target]) -> Option<Target> {
        let state = self.cluster.state.lock();
        let now = Instant::now();
        let is_new = |target: &Target| asked.iter().all(|one| one.address != target.address);
        let others = state.nodes.iter().filter(|node| is_new(&node.target) && self.may_call(&node.target));
        let node =
            others.min_by_key(|node| node.is_avoided(now)).filter(|_| asked.len() < NODES_ASKED_MAX)?;
        Some(self.for_caller(node.target.clone()))
    }

    /// The leader, if it would be used and has not responded recently.
    fn unchecked_leader(&self, topology: &v1::TopologyResponse) -> Option<Target> {
        let leader = self.add_nodes(topology).filter(|leader| self.may_call(leader))?;
        let state = self.cluster.state.lock();
        let now = Instant::now();
        let node = state.nodes.iter().find(|node| node.target.address == leader.address)?;
        let has_responded = node.responded_at.is_some_and(|at| now.duration_since(at) < RESPONSE_AGE_MAX);
        (!has_responded && !node.is_avoided(now)).then(|| self.for_caller(leader))
    }

    /// Asks one node for the topology, and records whether it responded.
    async fn ask(&self, target: &Target, queue: &QueueKey, limit: Duration) -> Option<NodeResponse> {
        let request =
            v1::TopologyRequest { namespace: queue.namespace.to_string(), queue: queue.name.to_string() };
        let mut client = cluster_client(target);
        let begin = Instant::now();
        let limit = limit.min(self.cluster.settings.stall_timeout);
        let topology = match tokio::time::timeout(limit, client.topology(request)).await {
            Ok(Ok(response)) => Some(response.into_inner()),
            Ok(Err(status)) if !Failure::from_status(&status).is_transport => None,
            Ok(Err(_)) | Err(_) => {
                self.record_failure(target);
                return None;
            }
        };
        let mut state = self.cluster.state.lock();
        if let Some(node) = state.nodes.iter_mut().find(|node| node.target.address == target.address) {
            node.responded_at = Some(Instant::now());
        }
        Some(NodeResponse { topology, took: begin.elapsed() })
    }
}
