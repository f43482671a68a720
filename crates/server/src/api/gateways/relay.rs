//! Finds the gateways that a question is for, here and on other nodes.
//!
//! Each node is first asked which protocols it serves. So a node that is down costs only a short wait, and a
//! change is sent only to a node that can serve it, and never twice.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::{join_all, join3};
use futures::stream::FuturesUnordered;
use phalanx_proto::v1;
use phalanx_state_machine::ids::NodeId;
use tokio::time::{Instant, timeout, timeout_at};

use crate::api::admin_call::AdminCall;
use crate::api::cluster::ask_node;
use crate::api::retry::time_left;
use crate::auth::authorize::{ASK_GATEWAY, LIST_GATEWAYS};
use crate::auth::caller::Caller;
use crate::net::forward::{self, CallKind};
use crate::routing::node_state::NodeState;
use crate::routing::router;

/// How long a silent node has to refuse a connection, on a fast cluster.
const REFUSAL_WAIT: Duration = Duration::from_millis(250);

/// An admitted call, which may outlive its handler.
pub(super) struct Relay {
    state: Arc<NodeState>,
    caller: Caller,
    deadline: Instant,
}

impl Relay {
    pub(super) fn of<Q>(call: &AdminCall<'_, Q>) -> Self {
        Self { state: Arc::clone(call.state), caller: call.caller.clone(), deadline: call.deadline }
    }

    pub(super) async fn list(&self) -> v1::ListGatewaysResponse {
        let mut protocols = self.state.gateways.protocols();
        let mut silent_nodes = Vec::new();
        let mut others = self.protocols_of_others();
        while let Some((node, served)) = others.next().await {
            match served {
                Some(served) => protocols.extend(served),
                None => silent_nodes.push(node),
            }
        }
        protocols.sort();
        protocols.dedup();
        silent_nodes.sort_unstable();
        v1::ListGatewaysResponse { protocols, silent_nodes }
    }

    /// Relays the question, and audits its outcome. Returns `None` if the node stops meanwhile.
    pub(super) async fn ask_and_audit(
        &self,
        request: &v1::AskGatewayRequest,
    ) -> Option<v1::AskGatewayResponse> {
        let response = self.state.stop.run_until_cancelled(self.ask(request)).await;
        if let Some(change) = &request.change {
            let outcome = response.as_ref().map_or(v1::GatewayOutcome::Unknown, outcome_of);
            self.state.access.audit.record_gateway_change(&self.caller, &request.protocol, change, outcome);
        }
        response
    }

    async fn ask(&self, request: &v1::AskGatewayRequest) -> v1::AskGatewayResponse {
        let own = self.state.gateways.ask(&self.caller.principal, request);
        let mut serving = Vec::new();
        let mut silent_nodes = Vec::new();
        let mut others = self.protocols_of_others();
        while (request.to_all || own.is_empty() && serving.is_empty())
            && let Some((node, served)) = others.next().await
        {
            match served {
                Some(served) if served.contains(&request.protocol) => serving.push(node),
                Some(_) => {}
                None => silent_nodes.push(node),
            }
        }
        drop(others);
        let own = own.into_iter().map(|answer| async {
            let answer = timeout_at(self.deadline, answer).await.ok().and_then(Result::ok);
            answer.unwrap_or_else(|| no_answer(self.state.node()))
        });
        let forwarded = serving.into_iter().map(|node| async move {
            self.forward(node, request).await.unwrap_or_else(|| vec![no_answer(node)])
        });
        silent_nodes.sort_unstable();
        let probes = silent_nodes.iter().filter(|_| request.to_all).map(|node| self.if_stopped(*node));
        let (mut answers, forwarded, stopped) =
            join3(join_all(own), join_all(forwarded), join_all(probes)).await;
        answers.extend(forwarded.into_iter().flatten());
        answers.sort_by_key(|answer| answer.node);
        v1::AskGatewayResponse {
            answers,
            silent_nodes,
            stopped_nodes: stopped.into_iter().flatten().collect(),
        }
    }

    async fn if_stopped(&self, node: NodeId) -> Option<NodeId> {
        let groups = &self.state.groups;
        let peer = self.state.peers.get(node)?;
        let probe = Box::pin(groups.is_process_gone(&peer.peer_address));
        timeout(groups.pace().allow_link(REFUSAL_WAIT), probe).await.ok()?.then_some(node)
    }

    /// The protocols that each other node serves, if it responds. Nothing is sent before the stream is
    /// polled.
    fn protocols_of_others(&self) -> FuturesUnordered<impl Future<Output = (NodeId, Option<Vec<String>>)>> {
        let nodes = self.state.peers.nodes().into_iter();
        let others = nodes.filter(|node| !self.caller.is_forwarded && *node != self.state.node());
        others.map(|node| async move { (node, self.protocols_of(node).await) }).collect()
    }

    async fn protocols_of(&self, node: NodeId) -> Option<Vec<String>> {
        let remote = router::connect_to(&self.state, node).ok()?;
        let limit = ask_node::time_to_answer(&self.state, node).min(time_left(self.deadline));
        let request = v1::ListGatewaysRequest {};
        let response = forward::unary(&self.caller, &remote, &LIST_GATEWAYS, &request, CallKind::Read, limit);
        let v1::ListGatewaysResponse { protocols, .. } = response.await.ok()?.into_inner();
        Some(protocols)
    }

    async fn forward(&self, node: NodeId, request: &v1::AskGatewayRequest) -> Option<Vec<v1::GatewayAnswer>> {
        let remote = router::connect_to(&self.state, node).ok()?;
        let limit = time_left(self.deadline);
        let response = forward::unary(&self.caller, &remote, &ASK_GATEWAY, request, CallKind::Write, limit);
        let v1::AskGatewayResponse { answers, .. } = response.await.ok()?.into_inner();
        // A gateway that has just stopped is no sign that the protocol is off everywhere.
        Some(answers).filter(|answers| !answers.is_empty())
    }
}

fn no_answer(node: NodeId) -> v1::GatewayAnswer {
    v1::GatewayAnswer { node, ..Default::default() }
}

/// The overall outcome of a question to several gateways. Usually one has the object and the others reject
/// the question, so any other outcome takes precedence.
fn outcome_of(response: &v1::AskGatewayResponse) -> v1::GatewayOutcome {
    use v1::GatewayOutcome::{Denied, Done, Refused, Unchanged, Unknown};
    let is_given =
        |outcome: &v1::GatewayOutcome| response.answers.iter().any(|one| one.outcome() == *outcome);
    [Done, Unknown, Denied, Unchanged].into_iter().find(is_given).unwrap_or(Refused)
}
