//! Asks for the leader of a queue, without waiting for addresses that have vanished.
//!
//! The address of a deleted pod or a dead machine refuses nothing, and its name may still lead there when the
//! node is back elsewhere. So a silent node's question goes to the next one too, and a leader is only used
//! once it has answered. Until then, the node that named it forwards.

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

/// Nodes that one lookup asks.
const NODES_ASKED_MAX: usize = 6;
/// A leader that has answered within this time is not checked again.
const ANSWER_AGE_MAX: Duration = Duration::from_secs(1);
/// Round trips of a first call: TCP, TLS, and the call itself.
const FIRST_CALL_ROUND_TRIPS: u32 = 3;

/// A node's answer.
struct Answer {
    /// `None`: it refused the question (the queue may be too new for it). It can still forward.
    topology: Option<v1::TopologyResponse>,
    took: Duration,
}

impl Router {
    /// The leader of the queue if it answers, otherwise a node that does.
    pub(super) fn look_up<'a>(&'a self, queue: &'a QueueKey) -> BoxFuture<'a, Target> {
        Box::pin(async move {
            let Some((seed, answer)) = self.first_answer(queue).await else { return self.any_node() };
            let Some(topology) = answer.topology else { return seed };
            if let Some(leader) = self.unchecked_leader(&topology) {
                // If it fails, it is avoided from here on.
                self.ask(&leader, queue, limits::DOUBT_AFTER + answer.took * FIRST_CALL_ROUND_TRIPS).await;
            }
            self.learn(queue, topology).unwrap_or(seed)
        })
    }

    async fn first_answer(&self, queue: &QueueKey) -> Option<(Target, Answer)> {
        let mut asked: Vec<Target> = Vec::new();
        let mut questions = FuturesUnordered::new();
        loop {
            let next = if asked.is_empty() { Some(self.any_node()) } else { self.node_beside(&asked) };
            if let Some(target) = next {
                asked.push(target.clone());
                questions.push(async move {
                    let answer = self.ask(&target, queue, Duration::MAX).await?;
                    Some((target, answer))
                });
            }
            let Ok(ended) = tokio::time::timeout(limits::DOUBT_AFTER, questions.next()).await else {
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

    /// Another node to ask. The configured ones come first: they often stand for all that are ready.
    fn node_beside(&self, asked: &[Target]) -> Option<Target> {
        let (state, now) = (self.cluster.state.lock(), Instant::now());
        let is_new = |target: &Target| asked.iter().all(|one| one.address != target.address);
        let others = state.nodes.iter().filter(|node| is_new(&node.target) && self.may_call(&node.target));
        let node =
            others.min_by_key(|node| node.is_avoided(now)).filter(|_| asked.len() < NODES_ASKED_MAX)?;
        Some(self.for_caller(node.target.clone()))
    }

    /// The leader, if it would be used and has not answered lately.
    fn unchecked_leader(&self, topology: &v1::TopologyResponse) -> Option<Target> {
        let leader = self.add_nodes(topology).filter(|leader| self.may_call(leader))?;
        let (state, now) = (self.cluster.state.lock(), Instant::now());
        let node = state.nodes.iter().find(|node| node.target.address == leader.address)?;
        let has_answered = node.answered_at.is_some_and(|at| now.duration_since(at) < ANSWER_AGE_MAX);
        (!has_answered && !node.is_avoided(now)).then(|| self.for_caller(leader))
    }

    /// Asks one node, and records whether it answered.
    async fn ask(&self, target: &Target, queue: &QueueKey, limit: Duration) -> Option<Answer> {
        let request =
            v1::TopologyRequest { namespace: queue.namespace.to_string(), queue: queue.name.to_string() };
        let (mut client, begin) = (cluster_client(target), Instant::now());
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
            node.answered_at = Some(Instant::now());
        }
        Some(Answer { topology, took: begin.elapsed() })
    }
}
