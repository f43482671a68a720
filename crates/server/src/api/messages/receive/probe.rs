//! A probe tells a consumer when a part has something for it, and writes nothing. So a consumer can wait for
//! all parts, and take messages only from one.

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

/// How long a consumer has to fetch a single message, before the next one is told of it.
const HEAD_START: Duration = Duration::from_millis(20);

pub(super) async fn serve(
    state: &NodeState,
    local: &LocalQueue,
    params: &ReceiveParams,
) -> Result<v1::ReceiveResponse, Status> {
    if local.settings.parts == 0 {
        return Err(status::invalid("probe", "is only for a part of a partitioned queue"));
    }
    if params.wait_until <= Instant::now() {
        return look_once(local, params).await;
    }
    // No read barrier: it would wake a sleeping shard, and a new leader ends the wait.
    let mut waiter = register(&state.dispatcher, local, params.consumer, WaitKind::Message)?;
    loop {
        let found = look(local, params);
        if found.available {
            if found.ready == 1 {
                // A waiter that goes away wakes the next one, so all of them would ask for this message.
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

async fn look_once(local: &LocalQueue, params: &ReceiveParams) -> Result<v1::ReceiveResponse, Status> {
    let found = look(local, params);
    if found.available && !params.repeated {
        return Ok(found);
    }
    linearize(&local.replica, time_left(params.deadline)).await?;
    let receive = command(local, params, false);
    let now_ms = local.replica.clock.now_ms();
    // This also counts a delay or a lease whose end only the next entry will notice.
    let available = !local.replica.group.read(|machine| machine.finds_nothing(&receive, now_ms));
    Ok(v1::ReceiveResponse { available, ..look(local, params) })
}

fn look(local: &LocalQueue, params: &ReceiveParams) -> v1::ReceiveResponse {
    let receive = command(local, params, false);
    let now_ms = local.replica.clock.now_ms();
    local.replica.group.read(|machine| v1::ReceiveResponse {
        // The receive that follows finds out where a queue has gone.
        available: machine.has_offer_for(&receive).unwrap_or(true) || machine.is_closed_or_moved(local.uid),
        remembered: machine.remembers_receive(&receive, now_ms),
        ready: machine.ready_count(local.uid),
        ..v1::ReceiveResponse::default()
    })
}
