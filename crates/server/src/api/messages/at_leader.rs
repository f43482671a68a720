//! Serves a unary call on the leader of the queue's shard: locally, or by forwarding it.
//!
//! A call that was forwarded to this node is never forwarded again. The node that the client called retries
//! while the leader changes, and retries an idempotent write once if its outcome is unknown.

use std::future::Future;

use phalanx_proto::any_message::UnaryMessage;
use tokio::time::Instant;
use tonic::{Response, Status};

use crate::api::retry::{AttemptError, retry, time_left};
use crate::auth::authorize::Rule;
use crate::auth::caller::Caller;
use crate::net::any_call::{self, AnyAnswer, AnyRequest, LocalAnswer, Responding};
use crate::net::forward::{self, CallKind};
use crate::routing::node_state::NodeState;
use crate::routing::router::{self, LocalQueue, Route};
use crate::status::{self, Reason};

/// The routing parameters of one unary call about a queue.
#[derive(Clone, Copy)]
pub struct QueueCall<'a> {
    /// This node.
    pub state: &'a NodeState,
    /// The caller.
    pub caller: &'a Caller,
    /// The access rule of the RPC, which also has the RPC's gRPC path.
    pub rule: &'a Rule,
    /// Namespace of the queue.
    pub namespace: &'a str,
    /// Name of the queue.
    pub queue: &'a str,
    /// The deadline of the call, including all retries.
    pub deadline: Instant,
    /// Whether the call writes, which decides whether it can be retried after a lost response.
    pub kind: CallKind,
}

/// Calls `serve` if this node leads the queue's shard, and otherwise forwards `request` to the leader.
///
/// # Errors
/// The error of the last attempt; `OUTCOME_UNKNOWN` if an earlier one may have written.
pub fn serve_at_leader<'a, A, F>(
    call: QueueCall<'a>,
    request: &'a dyn UnaryMessage,
    serve: impl Fn(LocalQueue) -> F + Send + Sync + 'a,
) -> Responding<'a, A>
where
    A: UnaryMessage,
    F: Future<Output = Result<A, Status>> + Send + 'a,
{
    Box::pin(async move {
        let serve = |local| any_call::erase(serve(local));
        Ok(any_call::restore(serve_any(&call, AnyRequest::new::<A>(request), &serve).await?))
    })
}

/// The retry loop of [`serve_at_leader`]. Its message types are erased, so that it is compiled only once for
/// all RPCs.
async fn serve_any<'a>(
    call: &QueueCall<'_>,
    request: AnyRequest<'_>,
    serve: &(dyn Fn(LocalQueue) -> LocalAnswer<'a> + Sync),
) -> Result<Response<AnyAnswer>, Status> {
    // A call that was authorized without the queue's catalog row must be authorized again with it.
    let needs_recheck = call.state.is_allowed_without_row(call.caller, call.rule, call.namespace, call.queue);
    let mut unknown_outcome = None;
    loop {
        let next_attempt = || attempt(call, needs_recheck, request, serve);
        match retry(call.state, call.caller, call.deadline, next_attempt).await {
            Err(error) if unknown_outcome.is_none() && call.may_retry_after(&error) => {
                unknown_outcome = Some(error)
            }
            // If the retry fails, report the unknown outcome: a rejection of the retry does not prove that
            // the first attempt wrote nothing.
            result => return result.map_err(|error| unknown_outcome.unwrap_or(error)),
        }
    }
}

async fn attempt<'a>(
    call: &QueueCall<'_>,
    needs_recheck: bool,
    request: AnyRequest<'_>,
    serve: &(dyn Fn(LocalQueue) -> LocalAnswer<'a> + Sync),
) -> Result<Response<AnyAnswer>, AttemptError> {
    let result = match router::resolve(call.state, call.caller, call.namespace, call.queue).await? {
        Route::Local(local) => {
            if needs_recheck {
                call.state.admit_again(call.caller, call.rule, call.namespace, call.queue)?;
            }
            serve(local).await.map(Response::new)
        }
        Route::Remote(remote) => {
            let limit = time_left(call.deadline);
            let result = forward::any_unary(call.caller, &remote, call.rule, request, call.kind, limit).await;
            if let Err(error) = &result
                && (status::has_reason(error, Reason::PeerUnreachable) || call.may_retry_after(error))
            {
                // Wait for a new leader before the retry, but keep half of the time for reporting the failure
                // to the caller.
                remote.wait_for_successor((time_left(call.deadline) / 2).min(status::RETRY_LEADER)).await;
            }
            result
        }
    };
    match result {
        // The queue may have been deleted and created again under the same name. A retry then reaches the new
        // one.
        Err(gone) if status::has_reason(&gone, Reason::QueueGone) && !call.caller.is_forwarded => {
            Err(AttemptError { is_retryable: call.was_recreated().await?, status: gone })
        }
        result => Ok(result?),
    }
}

impl QueueCall<'_> {
    /// Whether this node retries a write whose response was lost. The client would do the same, but only
    /// after a back-off that is longer than most elections.
    fn may_retry_after(&self, error: &Status) -> bool {
        self.kind == CallKind::IdempotentWrite
            && !self.caller.is_forwarded
            && status::has_reason(error, Reason::OutcomeUnknown)
            && !time_left(self.deadline).is_zero()
    }

    /// Whether the catalog's leader has a different queue under this name than this node's copy of the
    /// catalog. If so, the copy is stale, and a retry will find the new queue.
    async fn was_recreated(&self) -> Result<bool, Status> {
        let known = router::find_queue_local(self.state, self.namespace, self.queue).map(|entry| entry.uid);
        let fresh = router::find_queue_at_leader(self.state, self.namespace, self.queue).await?;
        Ok(known != Some(fresh.uid))
    }
}
