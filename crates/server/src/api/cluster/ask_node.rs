//! Forwards an idempotent call to one specific node, for information or actions that are local to that node.

use std::time::Duration;

use phalanx_proto::any_message::UnaryMessage;
use phalanx_state_machine::ids::NodeId;
use tonic::Status;

use crate::api::admin_call::AdminCall;
use crate::api::retry::time_left;
use crate::auth::authorize::Rule;
use crate::net::forward::{self, CallKind};
use crate::routing::node_state::NodeState;
use crate::routing::router;
use crate::status::{self, Reason};

/// Timeout for a node that responded to the last probe. It may have to wait for silent nodes itself.
const ANSWER_DEADLINE: Duration = Duration::from_millis(2_500);
/// Timeout for a node that did not respond to the last probe. It is still called, because it may just have
/// come back.
const SILENT_DEADLINE: Duration = Duration::from_millis(500);

/// Whether a request is addressed to another node. A `node` of 0 means this one.
///
/// # Errors
/// If there is no such node, or the request was already forwarded and has reached the wrong one.
pub(super) fn is_for_other<Q>(call: &AdminCall<'_, Q>, node: NodeId) -> Result<bool, Status> {
    let own = call.state.node();
    if node == 0 || node == own {
        return Ok(false);
    }
    if call.caller.is_forwarded {
        return Err(status::unavailable(format!("node {own} has the address of node {node}")));
    }
    if call.state.peers.get(node).is_none() {
        return Err(status::invalid("node", format!("the cluster has no node {node}")));
    }
    Ok(true)
}

/// The timeout for a call that `node` serves from its local state.
pub(in crate::api) fn time_to_answer(state: &NodeState, node: NodeId) -> Duration {
    let is_reachable = state.peers.get(node).is_some_and(|peer| peer.is_reachable());
    state.groups.pace().allow_link(if is_reachable { ANSWER_DEADLINE } else { SILENT_DEADLINE })
}

/// Sends the same request to another node on behalf of the same caller, and returns its response.
///
/// # Errors
/// The node's error, or `PEER_UNREACHABLE` if it times out, is starting or is stopping.
pub(super) async fn ask<Q, A>(call: &AdminCall<'_, Q>, rule: &Rule, node: NodeId) -> Result<A, Status>
where
    Q: UnaryMessage,
    A: UnaryMessage,
{
    let deadline = time_to_answer(call.state, node).min(time_left(call.deadline));
    let remote = router::connect_to(call.state, node)?;
    match forward::unary(&call.caller, &remote, rule, &call.request, CallKind::Read, deadline).await {
        Ok(answer) => Ok(answer.into_inner()),
        Err(error) if status::is_transient(&error) => {
            tracing::debug!(node, message = error.message(), "a node did not respond to a read");
            let message = format!("node {node} does not answer node {}", call.state.node());
            Err(status::retry(Reason::PeerUnreachable, message, status::RETRY_LEADER))
        }
        Err(error) => Err(error),
    }
}
