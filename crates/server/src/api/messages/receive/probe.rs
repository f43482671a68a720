//! A receive with `probe`: tells a consumer when a part of a partitioned queue has a message for it.
//!
//! A probe leases nothing and writes nothing. So a consumer can wait on all parts at once, and then receive
//! only from one that has messages.

use std::time::Duration;

use phalanx_proto::v1;
use tokio::time::Instant;
use tonic::Status;

use super::{ReceiveParams, command, register};
use crate::api::retry::time_left;
use crate::replica::dispatch::{WaitKind, Wake};
use crate::routing::catalog_reader::linearize;
use crate::routing::node_state::NodeState;
use crate::routing::router::LocalQueue;
use crate::{platform, status};

/// Time that a consumer gets to fetch a single ready message before the next waiting probe is woken.
const HEAD_START: Duration = Duration::from_millis(20);

/// Serves a probe on the leader: responds as soon as a message is available, or when the wait is over.
pub(super) async fn serve(
    state: &NodeState,
    local: &LocalQueue,
    params: &ReceiveParams,
) -> Result<v1::ReceiveResponse, Status> {
    if local.settings.parts == 0 {
        return Err(status::invalid("probe", "is only for a part of a partitioned queue"));
    }
    if params.wait_until <= Instant::now() {
        return check_without_waiting(local, params).await;
    }
    // This path needs no read barrier, because a change of leader ends the wait. A barrier would wake a
    // sleeping shard.
    let mut waiter = register(&state.dispatcher, local, params.consumer, WaitKind::Message)?;
    loop {
        let found = check_local(local, params);
        if found.available {
            if found.ready == 1 {
                // Dropping a waiter wakes the next one, so all probing consumers would race for this one
                // message.
                platform::spawn(async move {
                    tokio::time::sleep(HEAD_START).await;
                    drop(waiter);
                });
            }
            return Ok(found);
        }
        tokio::select! {
            biased;
            () = state.stop.cancelled() => return Err(status::unavailable("the node is stopping")),
            () = tokio::time::sleep_until(params.wait_until) => return Ok(found),
            wake = waiter.wait_ready() => if wake == Wake::Ended {
                return Err(local.replica.not_leader());
            },
        }
    }
}

/// Serves a probe that does not wait. A negative response, and any response to a retry, is linearizable.
async fn check_without_waiting(
    local: &LocalQueue,
    params: &ReceiveParams,
) -> Result<v1::ReceiveResponse, Status> {
    let found = check_local(local, params);
    if found.available && !params.repeated {
        return Ok(found);
    }
    linearize(&local.replica, time_left(params.deadline)).await?;
    let receive = command(local, params, false);
    let now_ms = local.replica.clock.now_ms();
    // This also counts a delay or a lease that is over, but that only the next entry will end.
    let available = !local.replica.group.read(|machine| machine.finds_nothing(&receive, now_ms));
    Ok(v1::ReceiveResponse { available, ..check_local(local, params) })
}

/// Reads from the local replica whether a message is available.
fn check_local(local: &LocalQueue, params: &ReceiveParams) -> v1::ReceiveResponse {
    let receive = command(local, params, false);
    let now_ms = local.replica.clock.now_ms();
    local.replica.group.read(|machine| v1::ReceiveResponse {
        // Report a moved or deleted queue as available: the receive that follows gets the right error.
        available: machine.has_offer_for(&receive).unwrap_or(true) || machine.is_closed_or_moved(local.uid),
        remembered: machine.remembers_receive(&receive, now_ms),
        ready: machine.ready_count(local.uid),
        ..v1::ReceiveResponse::default()
    })
}
