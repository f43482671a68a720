//! Retries a unary call that certainly wrote nothing, with exponential back-off, within its caller's
//! deadline. So the client sees a change of leader only as a delay.

use std::future::Future;
use std::time::Duration;

use tokio::time::Instant;
use tonic::Status;

use crate::auth::caller::Caller;
use crate::routing::node_state::NodeState;
use crate::status::{self, Reason};

/// Initial back-off, which doubles up to [`BACKOFF_MAX`]. A leader that was just elected needs about this
/// long before it accepts commands.
const BACKOFF_MIN: Duration = Duration::from_millis(2);
/// Maximum back-off between two attempts.
const BACKOFF_MAX: Duration = Duration::from_millis(320);

/// Why an attempt failed, and whether another one may succeed.
pub(super) struct AttemptError {
    pub(super) status: Status,
    /// Nothing was written, and another attempt may succeed.
    pub(super) is_retryable: bool,
}

impl From<Status> for AttemptError {
    fn from(status: Status) -> Self {
        let retryable = [Reason::NotLeader, Reason::NoLeader, Reason::PeerUnreachable, Reason::QueueNotReady];
        let is_retryable = retryable.into_iter().any(|reason| status::has_reason(&status, reason));
        Self { status, is_retryable }
    }
}

/// Calls `attempt` until it succeeds, fails permanently, or the next back-off would end after the deadline. A
/// call that a peer has forwarded gets one attempt, because the peer does the retrying. A node that is cut
/// off does not wait for a leader either, so that its client can turn to another node.
///
/// # Errors
/// The error of the last attempt.
pub(super) async fn retry<A, F>(
    state: &NodeState,
    caller: &Caller,
    deadline: Instant,
    attempt: impl Fn() -> F,
) -> Result<A, Status>
where
    F: Future<Output = Result<A, AttemptError>>,
{
    let mut backoff = BACKOFF_MIN;
    loop {
        let error = match attempt().await {
            Ok(response) => return Ok(response),
            Err(error) => error,
        };
        let is_cut_off = status::has_reason(&error.status, Reason::NoLeader)
            && state.health.was_ready()
            && state.health.is_in_minority();
        if caller.is_forwarded || is_cut_off || !error.is_retryable || Instant::now() + backoff >= deadline {
            return Err(error.status);
        }
        tokio::time::sleep(backoff).await;
        backoff = (backoff * 2).min(BACKOFF_MAX);
    }
}

/// Time until `deadline`; zero once it has passed.
pub(super) fn time_left(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(Instant::now())
}
