//! Opens the streams of producers and consumers.

use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;

use crate::backoff::Backoff;
use crate::client::Shared;
use crate::error::Error;
use crate::leader_probe::LeaderProbe;
use crate::limits;
use crate::metrics::{QueueMetrics, StreamKind};
use crate::router::{QueueKey, Target};
use crate::status::{ErrorClass, Failure};

/// Creates the request channel of a new stream, with `first` already queued.
pub(crate) fn frames_from<T>(first: T) -> (mpsc::Sender<T>, ReceiverStream<T>) {
    let (frames, outgoing) = mpsc::channel(limits::FRAMES_QUEUED);
    frames.try_send(first).expect("a new channel has room for one frame");
    (frames, ReceiverStream::new(outgoing))
}

impl Shared {
    /// Opens a stream on the best node, and reports success or failure to the router.
    pub(crate) async fn open_stream<S, F>(
        &self,
        queue: &QueueKey,
        open: impl FnOnce(Target) -> F,
    ) -> Result<S, Failure>
    where
        F: Future<Output = Result<S, Failure>>,
    {
        let target = self.router.target(queue).await;
        let limit = self.stall_timeout();
        let begin = Instant::now();
        let mut leader_probe = LeaderProbe::new(&self.router, queue, &target);
        leader_probe.set_waiting(true);
        let failure = tokio::select! {
            biased;
            outcome = tokio::time::timeout(limit, open(target.clone())) => match outcome {
                Ok(Ok(stream)) => {
                    self.router.record_success(&target);
                    self.stall_backoff.record(begin.elapsed(), self.settings.stall_timeout);
                    return Ok(stream);
                }
                Ok(Err(failure)) => failure,
                Err(_) => Failure::stalled(&target.address, limit),
            },
            () = leader_probe.leader_changed() => Failure::leader_changed(&target.address),
        };
        self.update_router(Some(queue), &target, &failure);
        Err(failure)
    }

    /// Opens the first stream of a producer or consumer, which shows whether the queue can be used. Retries
    /// `attempt` until it succeeds, is rejected, or reaches the deadline.
    pub(crate) async fn open_first_stream<S, F>(
        &self,
        (kind, metrics): (StreamKind, &QueueMetrics),
        deadline: Duration,
        mut attempt: impl FnMut() -> F,
    ) -> Result<S, Error>
    where
        F: Future<Output = Result<S, Failure>>,
    {
        let deadline = Instant::now() + deadline;
        let mut backoff = Backoff::default();
        let mut last_error = Error::Unavailable { message: String::from("no node responded") };
        loop {
            let failure = match tokio::time::timeout_at(deadline, attempt()).await {
                Ok(Ok(stream)) => return Ok(stream),
                Ok(Err(failure)) => failure,
                Err(_) => return Err(last_error),
            };
            metrics.report_stream_failure(kind, &failure.error);
            if failure.class == ErrorClass::Refused {
                return Err(failure.error);
            }
            let pause = backoff.next(&self.entropy, failure.retry_after);
            // Opening a stream has no lasting effect, so its outcome cannot be unknown.
            last_error = match failure.error {
                Error::OutcomeUnknown { message } => Error::Unavailable { message },
                error => error,
            };
            if Instant::now() + pause >= deadline {
                return Err(last_error);
            }
            tokio::time::sleep(pause).await;
        }
    }
}
