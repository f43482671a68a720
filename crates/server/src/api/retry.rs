//! Repeats a unary call that certainly wrote nothing, within its caller's deadline. So a change of leader
//! shows as a delay.

use std::future::Future;
use std::time::Duration;

use tokio::time::Instant;
use tonic::Status;

use crate::auth::caller::Caller;
use crate::status::{self, Reason};

/// First pause between two attempts; doubles up to [`PAUSE_MAX`]. A leader that was just elected needs about
/// this long before it takes commands.
const PAUSE_MIN: Duration = Duration::from_millis(2);
/// Longest pause between two attempts.
const PAUSE_MAX: Duration = Duration::from_millis(320);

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

/// Calls `attempt` until it succeeds, fails for good, or the next pause would end after the deadline. A call
/// that a peer has forwarded gets one attempt, because the peer tries again itself.
///
/// # Errors
/// The error of the last attempt.
pub(super) async fn retry<A, F>(
    caller: &Caller,
    deadline: Instant,
    attempt: impl Fn() -> F,
) -> Result<A, Status>
where
    F: Future<Output = Result<A, AttemptError>>,
{
    let mut pause = PAUSE_MIN;
    loop {
        let error = match attempt().await {
            Ok(answer) => return Ok(answer),
            Err(error) => error,
        };
        if caller.is_forwarded || !error.is_retryable || Instant::now() + pause >= deadline {
            return Err(error.status);
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(PAUSE_MAX);
    }
}

/// Time until `deadline`; zero once it has passed.
pub(super) fn time_left(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(Instant::now())
}
