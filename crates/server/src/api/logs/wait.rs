//! `Logs.WaitForRecords`: long polling at the end of a topic. It waits on the leader until the log's end
//! differs from the reader's offset, and writes nothing.
//!
//! The response has only the log's bounds, and no messages. So a connection may have many of these calls
//! open, although only a few of its calls may read messages at a time.

use std::time::Duration;

use phalanx_proto::v1;
use tokio::time::Instant;
use tonic::Status;

use super::read::bounds_for;
use crate::api::messages::limits::{RECEIVE_RESPONSE_MARGIN, RECEIVE_WAIT_MAX};
use crate::auth::caller::Caller;
use crate::replica::batcher::limits::COMMAND_DEADLINE;
use crate::replica::dispatch::{RegisterError, Wake};
use crate::routing::node_state::NodeState;
use crate::routing::router::LocalQueue;
use crate::status;

/// How long a call may wait.
#[derive(Clone, Copy)]
pub(super) struct WaitTimes {
    /// When to respond if nothing was published.
    until: Instant,
    /// The deadline of the whole call.
    pub(super) deadline: Instant,
}

impl WaitTimes {
    pub(super) fn new(caller: &Caller, wait_ms: u64) -> Result<Self, Status> {
        let wait = Duration::from_millis(wait_ms);
        if wait > RECEIVE_WAIT_MAX {
            let why = format_args!("{wait_ms} ms, at most {}", RECEIVE_WAIT_MAX.as_millis());
            return Err(status::invalid("wait_ms", why));
        }
        let allowed = caller.timeout.unwrap_or(Duration::MAX).min(wait + COMMAND_DEADLINE);
        let now = Instant::now();
        Ok(Self {
            until: now + wait.min(allowed.saturating_sub(RECEIVE_RESPONSE_MARGIN)),
            deadline: now + allowed,
        })
    }
}

pub(super) async fn serve(
    state: &NodeState,
    local: LocalQueue,
    request: &v1::WaitForRecordsRequest,
    times: WaitTimes,
) -> Result<v1::LogBounds, Status> {
    // Register before the first read, so that nothing that is published after it is missed.
    let registered = state.dispatcher.register_log_waiter(local.replica.id(), local.uid);
    let mut waiter = registered.map_err(|error| match error {
        RegisterError::NotLeading => local.replica.not_leader(),
        RegisterError::TooMany => status::overloaded(error.to_string(), status::RETRY_OVERLOAD),
    })?;
    loop {
        let bounds = bounds_for(&local, request.isolation(), request.offset, times.deadline).await?;
        if bounds.end_offset != request.offset || Instant::now() >= times.until {
            return Ok(bounds);
        }
        tokio::select! {
            biased;
            () = state.stop.cancelled() => return Err(status::unavailable("the node is stopping")),
            wake = waiter.wait_published() => match wake {
                Wake::Ready => {}
                Wake::Ended => return Err(local.replica.not_leader()),
            },
            () = tokio::time::sleep_until(times.until) => {}
        }
    }
}
