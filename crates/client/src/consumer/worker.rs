//! The consumer's task: keeps a stream attached, receives deliveries, and sends settles and extensions.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::OptionFuture;
use phalanx_proto::v1;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::connect::{AttachedStream, connect};
use super::in_flight::InFlight;
use super::settle_queue::SettleQueue;
use super::shared_window::StreamProgress;
use crate::backoff::Backoff;
use crate::client::Shared;
use crate::error::Error;
use crate::id::Id;
use crate::leader_probe::LeaderProbe;
use crate::metrics::{QueueMetrics, StreamKind};
use crate::router::QueueKey;
use crate::stall::Stall;
use crate::status::{ErrorClass, Failure};

pub(super) struct ConsumerWorker {
    pub(super) shared: Arc<Shared>,
    pub(super) queue: QueueKey,
    pub(super) consumer_id: Id,
    pub(super) first_incarnation: u64,
    /// Incarnation of the next stream. Must rise with each attach.
    pub(super) incarnation: AtomicU64,
    pub(super) name: String,
    pub(super) client_address: String,
    pub(super) selector: String,
    pub(super) lease_ms: u64,
    pub(super) priority: u32,
    pub(super) auto_ack: bool,
    pub(super) exclusive: bool,
    pub(super) keep_leases: bool,
    pub(super) in_flight: Arc<InFlight>,
    pub(super) settle_queue: Arc<SettleQueue>,
    pub(super) metrics: QueueMetrics,
}

/// Whether the server has no consumer left to detach.
fn is_detached(error: &Error) -> bool {
    matches!(error, Error::QueueNotFound { .. } | Error::QueueGone { .. } | Error::ConsumerReplaced { .. })
}

/// How a stream ended.
enum ConnectionEnd {
    /// The owner closed the consumer, and all settles are answered.
    Closed,
    Failed(Failure),
}

impl ConsumerWorker {
    /// Opens the first stream, which shows whether the queue can be consumed.
    pub(super) async fn open(&self, deadline: Duration) -> Result<AttachedStream, Error> {
        let metrics = (StreamKind::Consumer, &self.metrics);
        self.shared.open_first_stream(metrics, deadline, || self.attach()).await
    }

    async fn attach(&self) -> Result<AttachedStream, Failure> {
        // A consumer that is closing attaches only to say so. It asks for the smallest window, and must not
        // acknowledge anything automatically.
        let is_closing = self.in_flight.is_closing();
        let attach = v1::ConsumerAttach {
            namespace: self.queue.namespace.to_string(),
            queue: self.queue.name.to_string(),
            consumer_id: self.consumer_id.to_bytes(),
            incarnation: self.incarnation.fetch_add(1, Ordering::Relaxed),
            name: self.name.clone(),
            client_address: self.client_address.clone(),
            selector: self.selector.clone(),
            window: Some(if is_closing {
                v1::Window { messages: 1, bytes: 1 }
            } else {
                self.in_flight.window_for_attach()
            }),
            lease_ms: self.lease_ms,
            held: self.in_flight.tokens(),
            priority: self.priority,
            auto_ack: self.auto_ack && !is_closing,
            progress: self.auto_ack.then(|| v1::ConsumerProgress {
                first_incarnation: self.first_incarnation,
                last_token: self.in_flight.last_token(),
            }),
            exclusive: self.exclusive,
            keep_leases: self.keep_leases,
            with_credit: self.in_flight.shared_window.is_some(),
            ..v1::ConsumerAttach::default()
        };
        connect(&self.shared, &self.queue, attach).await
    }

    /// Runs until the consumer is closed or the server refuses it for good.
    pub(super) async fn run(self, first: AttachedStream) -> Result<(), Error> {
        // Also if the task is dropped: holders of deliveries must learn that their leases are lost.
        let close_guard =
            CloseOnDrop { in_flight: self.in_flight.clone(), settle_queue: self.settle_queue.clone() };
        let result = tokio::select! {
            biased;
            result = self.run_streams(first) => result,
            never = self.sweep() => match never {},
        };
        if let Err(error) = &result {
            self.settle_queue.close(error);
            self.in_flight.end(Some(error.clone()));
        }
        drop(close_guard);
        result
    }

    /// Extends leases, and reports overdue settles.
    async fn sweep(&self) -> std::convert::Infallible {
        loop {
            tokio::time::sleep(self.in_flight.sweep_interval()).await;
            for lease in self.in_flight.sweep() {
                self.settle_queue.extend(&lease, 0, false);
            }
            self.settle_queue.expire(Instant::now());
        }
    }

    async fn run_streams(&self, first: AttachedStream) -> Result<(), Error> {
        let mut next_stream = Some(first);
        let mut backoff = Backoff::default();
        let mut is_reconnect = false;
        loop {
            let stream = match next_stream.take() {
                Some(stream) => Ok(stream),
                None => self.attach().await,
            };
            let failure = match stream {
                Ok(stream) => {
                    backoff.reset();
                    self.metrics.report(|metrics, queue| {
                        metrics.stream_opened(queue, StreamKind::Consumer, is_reconnect)
                    });
                    is_reconnect = true;
                    match self.run_stream(stream).await {
                        ConnectionEnd::Closed => return Ok(()),
                        ConnectionEnd::Failed(failure) => failure,
                    }
                }
                Err(failure) => failure,
            };
            self.in_flight.apply_updates(self.settle_queue.requeue_unanswered());
            tracing::debug!(queue = %self.queue.name, error = %failure.error, "stream of deliveries ended");
            self.metrics.report_stream_failure(StreamKind::Consumer, &failure.error);
            if failure.class == ErrorClass::Refused && !failure.error.is_retryable() {
                let has_left = self.in_flight.is_closing()
                    && self.settle_queue.len() == 0
                    && is_detached(&failure.error);
                return if has_left { Ok(()) } else { Err(failure.error) };
            }
            tokio::time::sleep(backoff.next(&self.shared.entropy, failure.retry_after)).await;
        }
    }

    async fn run_stream(&self, stream: AttachedStream) -> ConnectionEnd {
        let AttachedStream { target, frames, mut responses, first } = stream;
        let limit = self.shared.settings.stall_timeout;
        let mut stall = Stall::new(limit);
        let mut leader_probe = LeaderProbe::new(&self.shared.router, &self.queue, &target);
        let mut writable = true;
        let mut close_sent = false;
        let mut next = Some(first);
        let progress = watch::Sender::new(StreamProgress::default());
        let shared_window = self.in_flight.shared_window.as_ref();
        let mut pull = shared_window.map(|window| Box::pin(window.pull(self, &frames, progress.subscribe())));
        let failure = loop {
            if let Some(response) = next.take() {
                if pull.is_some() {
                    progress.send_modify(|progress| *progress = progress.after(&response));
                }
                if let Err(what) = self.apply_response(response) {
                    break Failure::broken_protocol(&target.address, what);
                }
                stall.progress();
                leader_probe.progress();
            }
            let has_unsent = self.settle_queue.has_unsent() || self.in_flight.has_changed_window();
            let awaiting_reply = self.settle_queue.has_unanswered() || close_sent;
            let close_now = self.in_flight.is_closing() && !has_unsent && !awaiting_reply;
            stall.set_waiting(awaiting_reply);
            leader_probe.set_waiting(awaiting_reply);
            tokio::select! {
                biased;
                answer = responses.message() => match answer {
                    Ok(Some(response)) => next = Some(response),
                    Ok(None) if close_sent => return ConnectionEnd::Closed,
                    Ok(None) => break Failure::stream_ended(&target.address),
                    Err(status) => break Failure::from_status(&status),
                },
                () = stall.elapsed(), if awaiting_reply => break Failure::stalled(&target.address, limit),
                () = leader_probe.leader_changed(), if awaiting_reply => break Failure::leader_changed(&target.address),
                permit = frames.reserve(), if (has_unsent || close_now) && writable => match permit {
                    Ok(permit) => close_sent = self.send_frame(permit, close_now),
                    // The call has ended. The response stream says why.
                    Err(_) => writable = false,
                },
                () = self.settle_queue.work.notified(), if !has_unsent && !close_now => {}
                Some(()) = OptionFuture::from(pull.as_mut()), if !close_sent => {
                    break Failure::stalled(&target.address, limit);
                }
            }
        };
        self.shared.update_router(Some(&self.queue), &target, &failure);
        ConnectionEnd::Failed(failure)
    }

    fn send_frame(&self, permit: mpsc::Permit<'_, v1::ConsumeRequest>, close_now: bool) -> bool {
        let window = self.in_flight.changed_window();
        let settle = self.settle_queue.next_frame();
        permit.send(v1::ConsumeRequest { attach: None, settle, window, close: close_now, credit: None });
        close_now
    }

    fn apply_response(&self, response: v1::ConsumeResponse) -> Result<(), &'static str> {
        if let Some(attached) = &response.attached {
            self.in_flight.stream_attached(attached);
        }
        if !response.settled.is_empty() {
            self.in_flight.apply_updates(self.settle_queue.apply_outcomes(&response.settled));
        }
        // Deliveries first: a frame can contain a delivery and the end of its lease.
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
