//! Answers a unary call on the leader of the queue's shard: here, or by forwarding the call once.
//! A call that was forwarded to this node is never forwarded again.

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

/// One unary call.
#[derive(Clone, Copy)]
pub struct QueueCall<'a> {
    /// This node.
    pub state: &'a NodeState,
    /// The caller.
    pub caller: &'a Caller,
    /// The access rule of the RPC, which also has its path.
    pub rule: &'a Rule,
    /// Namespace of the queue.
    pub namespace: &'a str,
    /// Name of the queue.
    pub queue: &'a str,
    /// The answer must be there by then.
    pub deadline: Instant,
    /// Whether the call writes: this decides what a lost answer means.
    pub kind: CallKind,
}

/// Calls `serve` if this node leads the queue's shard, or forwards `request`.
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

async fn serve_any<'a>(
    call: &QueueCall<'_>,
    request: AnyRequest<'_>,
    serve: &(dyn Fn(LocalQueue) -> LocalAnswer<'a> + Sync),
) -> Result<Response<AnyAnswer>, Status> {
    let is_new = call.state.is_allowed_without_row(call.caller, call.rule, call.namespace, call.queue);
    let mut unknown = None;
    loop {
        match retry(call.caller, call.deadline, || attempt(call, is_new, request, serve)).await {
            Err(error) if unknown.is_none() && call.may_repeat_after(&error) => unknown = Some(error),
            // A refusal of the repetition does not prove that the first attempt wrote nothing.
            answer => return answer.map_err(|error| unknown.unwrap_or(error)),
        }
    }
}

async fn attempt<'a>(
    call: &QueueCall<'_>,
    is_new: bool,
    request: AnyRequest<'_>,
    serve: &(dyn Fn(LocalQueue) -> LocalAnswer<'a> + Sync),
) -> Result<Response<AnyAnswer>, AttemptError> {
    let answer = match router::resolve(call.state, call.caller, call.namespace, call.queue).await? {
        Route::Local(local) => {
            if is_new {
                call.state.admit_again(call.caller, call.rule, call.namespace, call.queue)?;
            }
            serve(local).await.map(Response::new)
        }
        Route::Remote(remote) => {
            let limit = time_left(call.deadline);
            let answer = forward::any_unary(call.caller, &remote, call.rule, request, call.kind, limit).await;
            if let Err(error) = &answer
                && (status::has_reason(error, Reason::PeerUnreachable) || call.may_repeat_after(error))
            {
                // Half of the time is left for telling the caller what has happened.
                remote.wait_for_successor((time_left(call.deadline) / 2).min(status::RETRY_LEADER)).await;
            }
            answer
        }
    };
    match answer {
        Err(gone) if status::has_reason(&gone, Reason::QueueGone) && !call.caller.is_forwarded => {
            Err(AttemptError { is_retryable: call.has_successor().await?, status: gone })
        }
        answer => Ok(answer?),
    }
}

impl QueueCall<'_> {
    /// Whether this node repeats a write whose answer was lost. The caller would do the same, but only after
    /// a pause that is longer than most elections.
    fn may_repeat_after(&self, error: &Status) -> bool {
        self.kind == CallKind::IdempotentWrite
            && !self.caller.is_forwarded
            && status::has_reason(error, Reason::OutcomeUnknown)
            && !time_left(self.deadline).is_zero()
    }

    /// Whether the name of a queue that is gone belongs to another one now. This node's copy of the catalog
    /// may be behind, so that the next attempt finds the other one.
    async fn has_successor(&self) -> Result<bool, Status> {
        let known = router::find_queue_local(self.state, self.namespace, self.queue).map(|entry| entry.uid);
        let fresh = router::find_queue_at_leader(self.state, self.namespace, self.queue).await?;
        Ok(known != Some(fresh.uid))
    }
}
