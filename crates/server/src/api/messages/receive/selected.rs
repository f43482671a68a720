//! A unary receive with a selector.
//!
//! The state machine does not evaluate selectors. So the leader first searches for matching messages, and
//! then proposes a receive that names them by sequence. If another consumer has taken them in between, it
//! searches again.

use std::sync::Arc;

use phalanx_state_machine::command::Receive;
use phalanx_state_machine::machine::Selector;
use phalanx_state_machine::reply::Delivery;
use tokio::time::Instant;
use tonic::Status;

use super::{ReceiveParams, finds_nothing, propose, selector};
use crate::replica::selectors::SearchKind;
use crate::routing::node_state::NodeState;
use crate::routing::router::LocalQueue;
use crate::status;

/// Leases messages that match `selector`. Returns no deliveries only after all messages were examined.
pub(super) async fn lease(
    state: &NodeState,
    local: &LocalQueue,
    params: &mut ReceiveParams,
    selector: &Arc<Selector>,
) -> Result<Vec<Delivery>, Status> {
    selector::check_queue(local)?;
    params.include_ready = true;
    params.sequences = Receive::NO_MESSAGES.into();
    // Begin with a receive that names no message. It surfaces a rejection or the result of an earlier
    // attempt, and makes the search see everything that was confirmed before this call.
    if (params.repeated || !finds_nothing(local, params).await)
        && let (deliveries, true) = propose(local, params, false).await?
    {
        return Ok(deliveries);
    }
    loop {
        let waits = Instant::now() < params.wait_until;
        let kind = SearchKind::Receive {
            consumer: params.consumer,
            mode: params.group_mode,
            count_max: params.messages_max as usize,
            waits,
        };
        let search = state.dispatcher.search(&local.replica, local.uid, selector, kind);
        let search = tokio::time::timeout_at(if waits { params.wait_until } else { params.deadline }, search);
        let found = match state.stop.run_until_cancelled(search).await {
            None => return Err(status::unavailable("the node is stopping")),
            Some(Ok(found)) => found?,
            // The wait is over. Search once more without waiting, to finish examining the backlog.
            Some(Err(_)) if waits => continue,
            Some(Err(_)) => return Err(status::unavailable("the backlog is still being searched")),
        };
        if found.sequences.is_empty() {
            break;
        }
        params.sequences.clone_from(&found.sequences);
        let (deliveries, repeated) = propose(local, params, false).await?;
        if repeated || !deliveries.is_empty() {
            return Ok(deliveries);
        }
    }
    if !params.repeated {
        return Ok(Vec::new());
    }
    // A retry must record its empty result, so that a late earlier attempt leases nothing.
    params.sequences = Receive::NO_MESSAGES.into();
    Ok(propose(local, params, true).await?.0)
}
