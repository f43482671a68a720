//! Unary calls and their retry loop.
//!
//! Invariants: a call that may have been executed is retried only if it is idempotent. Once an attempt of a
//! write may have been executed, a later rejection does not prove that nothing happened, so the outcome is
//! reported as unknown.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use tokio::time::Instant;
use tonic::{Response, Status};

use crate::backoff::Backoff;
use crate::client::Shared;
use crate::error::Error;
use crate::leader_probe::LeaderProbe;
use crate::router::{QueueKey, Target};
use crate::status::{ErrorClass, Failure};

/// Whether a call is safe to retry after an attempt that may have been executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Idempotency {
    /// The call changes nothing.
    ReadOnly,
    /// The server deduplicates the retry, or two calls have the same effect as one.
    Idempotent,
    /// A retry would apply the change twice.
    NotIdempotent,
    /// The call is attempted once, whatever its error. The caller decides whether to retry.
    SingleAttempt,
}

/// The routing, retry policy and timeouts of one call.
#[derive(Clone, Copy)]
pub(crate) struct Call<'a> {
    pub(crate) queue: Option<&'a QueueKey>,
    /// The only node that may serve the call.
    pub(crate) only_target: Option<&'a Target>,
    pub(crate) idempotency: Idempotency,
    pub(crate) deadline: Instant,
    /// Timeout of the first attempt.
    pub(crate) attempt_max: Duration,
    /// How long a long poll may be silent before that suggests a lost leader or a slow cluster.
    pub(crate) poll_wait: Duration,
    /// Set once an attempt may have been executed without a response.
    pub(crate) outcome_unknown: Option<&'a AtomicBool>,
}

/// The retry state of one call.
#[derive(Default)]
struct Attempts {
    backoff: Backoff,
    /// Whether any attempt so far may have been executed.
    outcome_unknown: bool,
    /// The retryable error with which the previous attempt failed, if any.
    previous_error: Option<Box<Error>>,
}

impl Shared {
    /// Calls `rpc` and retries it until it succeeds, fails permanently, or reaches the deadline.
    pub(crate) async fn call<T, F>(
        &self,
        call: Call<'_>,
        mut rpc: impl FnMut(Target, Instant) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        let mut attempts = Attempts::default();
        let mut attempt_max = call.attempt_max;
        loop {
            let target = self.find_target(call, &attempts).await?;
            let begin = Instant::now();
            let until = call.deadline.min(begin + attempt_max);
            let failure = tokio::select! {
                biased;
                outcome = tokio::time::timeout_at(until, rpc(target.clone(), until)) => match outcome {
                    Ok(Ok(response)) => {
                        self.router.record_success(&target);
                        let waited = begin.elapsed().saturating_sub(call.poll_wait);
                        self.stall_backoff.record(waited, self.settings.stall_timeout);
                        return Ok(response.into_inner());
                    }
                    Ok(Err(status)) => Failure::from_status(&status),
                    Err(_) => Failure::stalled(&target.address, until - begin),
                },
                () = self.leader_changed(call, &target) => Failure::leader_changed(&target.address),
            };
            // On a slow cluster, a retry takes as long as this attempt would have. The node may have given up
            // a little before the client.
            if failure.class == ErrorClass::OutcomeUnknown && begin.elapsed() >= attempt_max / 4 * 3 {
                attempt_max = attempt_max.saturating_mul(2);
            }
            self.prepare_retry(call, &target, failure, &mut attempts).await?;
        }
    }

    /// Decides whether to retry, and sleeps for the back-off delay. Like every step that does not depend on
    /// the RPC's types, it returns a boxed future, so that it is compiled only once.
    ///
    /// # Errors
    /// Returns the error for the caller if the call must not be retried.
    fn prepare_retry<'a>(
        &'a self,
        call: Call<'a>,
        target: &'a Target,
        mut failure: Failure,
        attempts: &'a mut Attempts,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            self.update_router(call.queue, target, &failure);
            attempts.outcome_unknown |= failure.class == ErrorClass::OutcomeUnknown;
            if let Some(flag) = call.outcome_unknown.filter(|_| attempts.outcome_unknown) {
                flag.store(true, Ordering::Relaxed);
            }
            let may_retry = match failure.class {
                _ if call.idempotency == Idempotency::SingleAttempt => false,
                ErrorClass::Refused => false,
                ErrorClass::Retryable => true,
                ErrorClass::OutcomeUnknown => call.idempotency != Idempotency::NotIdempotent,
            };
            let delay = attempts.backoff.next(&self.entropy, failure.retry_after);
            if !may_retry || Instant::now() + delay >= call.deadline {
                // The deadline may have cut this attempt short, so the previous error can be the real cause.
                if let (Error::OutcomeUnknown { message }, Some(previous_error)) =
                    (&mut failure.error, &attempts.previous_error)
                {
                    *message = format!("{message}; the previous attempt failed with \"{previous_error}\"");
                }
                return Err(final_error(call.idempotency, attempts.outcome_unknown, failure.error));
            }
            if let Some(metrics) = &self.metrics {
                metrics.retried(call.queue.map(QueueKey::as_name), &failure.error);
            }
            attempts.previous_error =
                (failure.class == ErrorClass::Retryable).then(|| Box::new(failure.error));
            tokio::time::sleep(delay).await;
            Ok(())
        })
    }

    /// Resolves when another node leads the queue of this call.
    fn leader_changed<'a>(&'a self, call: Call<'a>, target: &'a Target) -> BoxFuture<'a, ()> {
        match call.queue {
            Some(queue) if call.only_target.is_none() => Box::pin(async move {
                if !call.poll_wait.is_zero() {
                    tokio::time::sleep(call.poll_wait).await;
                }
                let mut leader_probe = LeaderProbe::new(&self.router, queue, target);
                leader_probe.set_waiting(true);
                leader_probe.leader_changed().await;
            }),
            Some(_) | None => Box::pin(std::future::pending()),
        }
    }

    fn find_target<'a>(
        &'a self,
        call: Call<'a>,
        attempts: &'a Attempts,
    ) -> BoxFuture<'a, Result<Target, Error>> {
        Box::pin(async move {
            let queue = match (call.only_target, call.queue) {
                (Some(target), _) => return Ok(target.clone()),
                (None, None) => return Ok(self.router.any_node()),
                (None, Some(queue)) => queue,
            };
            let found = tokio::time::timeout_at(call.deadline, self.router.target(queue)).await;
            let unavailable = |_| Error::Unavailable { message: "no node responded".into() };
            found
                .map_err(unavailable)
                .map_err(|error| final_error(call.idempotency, attempts.outcome_unknown, error))
        })
    }

    /// Reports a failed attempt to the router, which may then choose another node.
    pub(crate) fn update_router(&self, queue: Option<&QueueKey>, target: &Target, failure: &Failure) {
        if let Some(waited) = failure.stalled_for {
            self.stall_backoff.record(waited, self.settings.stall_timeout);
        }
        if failure.is_transport {
            self.router.record_failure(target);
        } else if failure.class != ErrorClass::Refused
            && !matches!(failure.error, Error::Overloaded { .. })
            && let Some(queue) = queue
        {
            self.router.forget_leader(queue);
        }
    }
}

fn final_error(idempotency: Idempotency, outcome_unknown: bool, error: Error) -> Error {
    match error {
        // A read changes nothing, so a missing response only means that the cluster is unavailable.
        Error::OutcomeUnknown { message } if idempotency == Idempotency::ReadOnly => {
            Error::Unavailable { message }
        }
        // An earlier attempt was rejected for the same reason, or changed a queue that has since been
        // deleted.
        error if error.is_partitioned() => error,
        error if outcome_unknown && idempotency != Idempotency::ReadOnly => error.into_unknown(),
        error => error,
    }
}
