//! The consumer's background task, which keeps a stream attached, buffers its deliveries, and sends settles
//! and lease extensions.

use std::sync::{Arc, OnceLock};

use futures::future::OptionFuture;
use phalanx_proto::v1;
use tokio::sync::watch;
use tokio::time::Instant;

use super::connect::{Interest, Step};
use super::in_flight::InFlight;
use super::settle_queue::SettleQueue;
use super::shared_window::StreamProgress;
use super::stream_core::StreamCore;
use crate::client::Shared;
use crate::error::Error;
use crate::id::Id;
use crate::router::QueueKey;
use crate::status::Failure;

pub(super) struct ConsumerWorker {
    pub(super) shared: Arc<Shared>,
    pub(super) queue: QueueKey,
    pub(super) consumer_id: Id,
    pub(super) first_incarnation: OnceLock<u64>,
    pub(super) in_flight: Arc<InFlight>,
    pub(super) settle_queue: Arc<SettleQueue>,
}

/// Whether the error shows that the consumer is already gone on the server, so that there is nothing to
/// close.
fn is_detached(error: &Error) -> bool {
    matches!(error, Error::QueueNotFound { .. } | Error::QueueGone { .. } | Error::ConsumerReplaced { .. })
}

/// How a stream ended.
enum ConnectionEnd {
    /// The application closed the consumer, and all settles have completed.
    Closed,
    Broken,
}

impl ConsumerWorker {
    /// Adds the consumer's current window and its deliveries in flight to an attach.
    pub(super) fn fill_attach(&self, attach: &mut v1::ConsumerAttach) {
        // A closing consumer attaches only to send its last settles and the close. It asks for the smallest
        // window, and must not acknowledge anything automatically.
        let is_closing = self.in_flight.is_closing();
        attach.window = Some(if is_closing {
            v1::Window { messages: 1, bytes: 1 }
        } else {
            self.in_flight.window_for_attach()
        });
        attach.held = self.in_flight.tokens();
        attach.auto_ack = self.in_flight.is_auto_ack && !is_closing;
        attach.progress = self.in_flight.is_auto_ack.then(|| v1::ConsumerProgress {
            first_incarnation: *self.first_incarnation.get_or_init(|| attach.incarnation),
            last_token: self.in_flight.last_token(),
        });
        attach.with_credit = self.in_flight.shared_window.is_some();
    }

    /// Runs until the consumer is closed or the server rejects it permanently.
    pub(super) async fn run(self, mut core: StreamCore) -> Result<(), Error> {
        // A guard, so that the holders of deliveries learn of their lost leases even if the task is aborted.
        let close_guard =
            CloseOnDrop { in_flight: self.in_flight.clone(), settle_queue: self.settle_queue.clone() };
        let result = tokio::select! {
            biased;
            result = self.run_streams(&mut core) => result,
            never = self.sweep() => match never {},
        };
        if let Err(error) = &result {
            self.settle_queue.close(error);
            self.in_flight.end(Some(error.clone()));
        }
        drop(close_guard);
        result
    }

    /// Periodically extends the leases that are due, and times out overdue settles.
    async fn sweep(&self) -> std::convert::Infallible {
        loop {
            tokio::time::sleep(self.in_flight.sweep_interval()).await;
            for lease in self.in_flight.sweep() {
                self.settle_queue.extend(&lease, 0, false);
            }
            self.settle_queue.expire(Instant::now());
        }
    }

    /// Runs one stream after another, and retries the outstanding settles after each break.
    async fn run_streams(&self, core: &mut StreamCore) -> Result<(), Error> {
        loop {
            match self.run_stream(core).await {
                Ok(ConnectionEnd::Closed) => return Ok(()),
                Ok(ConnectionEnd::Broken) => {
                    self.in_flight.apply_updates(self.settle_queue.requeue_for_retry())
                }
                Err(error) => {
                    let has_left =
                        self.in_flight.is_closing() && self.settle_queue.len() == 0 && is_detached(&error);
                    return if has_left { Ok(()) } else { Err(error) };
                }
            }
        }
    }

    /// Exchanges frames with the server until the stream breaks or is closed.
    async fn run_stream(&self, core: &mut StreamCore) -> Result<ConnectionEnd, Error> {
        let progress = watch::Sender::new(StreamProgress::default());
        let mut pull = None;
        let mut close_sent = false;
        loop {
            let has_unsent = self.settle_queue.has_unsent() || self.in_flight.has_changed_window();
            let awaits_response = self.settle_queue.has_unanswered();
            // The close returns all unsettled deliveries, so it must wait until every settle has completed.
            let close = self.in_flight.is_closing() && !has_unsent && !awaits_response;
            let interest = Interest { has_request: has_unsent || close, awaits_response };
            let step = tokio::select! {
                biased;
                step = core.next(interest, |attach| self.fill_attach(attach)) => step?,
                () = self.settle_queue.work.notified(), if !interest.has_request => continue,
                // For a part of a partitioned queue: the pull loop returns only if the node has stalled.
                Some(()) = OptionFuture::from(pull.as_mut()), if !close_sent => {
                    core.fail(|address| Failure::stalled(address, self.shared.stall_timeout()));
                    Step::Broken
                }
            };
            match step {
                Step::Closed => return Ok(ConnectionEnd::Closed),
                Step::Broken => return Ok(ConnectionEnd::Broken),
                Step::Writable(permit) => {
                    let window = self.in_flight.changed_window();
                    let settle = self.settle_queue.next_frame();
                    core.send(permit, v1::ConsumeRequest { settle, window, close, ..Default::default() });
                    close_sent = close;
                }
                Step::Frame(response) => {
                    if let Some((window, stream)) = self.in_flight.shared_window.as_ref().zip(core.stream()) {
                        progress.send_modify(|progress| *progress = progress.after(&response));
                        pull.get_or_insert_with(|| {
                            Box::pin(window.pull(self, stream.frames.clone(), progress.subscribe()))
                        });
                    }
                    if let Err(what) = self.apply_response(response) {
                        core.fail(|address| Failure::broken_protocol(address, what));
                        return Ok(ConnectionEnd::Broken);
                    }
                }
            }
        }
    }

    fn apply_response(&self, response: v1::ConsumeResponse) -> Result<(), &'static str> {
        if let Some(attached) = &response.attached {
            self.in_flight.stream_attached(attached);
        }
        if !response.settled.is_empty() {
            self.in_flight.apply_updates(self.settle_queue.apply_outcomes(&response.settled));
        }
        // Apply deliveries before ended leases, because a frame can contain both for the same token.
        if !response.deliveries.is_empty() {
            self.settle_queue.release(self.in_flight.add(response.deliveries)?);
        }
        for ended in &response.ended {
            self.in_flight.lease_ended(ended);
            self.settle_queue.lease_ended(ended.token);
        }
        Ok(())
    }
}

/// Ends all leases and settles when the task ends.
struct CloseOnDrop {
    in_flight: Arc<InFlight>,
    settle_queue: Arc<SettleQueue>,
}

impl Drop for CloseOnDrop {
    fn drop(&mut self) {
        self.settle_queue.close(&Error::Closed);
        self.in_flight.end(None);
    }
}
