//! The reconnect logic that all kinds of consumer share: keeps one stream attached to one queue or part,
//! across lost connections and leader changes.
//!
//! [`StreamCore`] is a state machine that [`StreamCore::next`] drives. When the attached stream breaks, the
//! core waits for the back-off delay, attaches again with a higher incarnation, and continues. The owner adds
//! its own state to each attach, such as the deliveries in flight, so that the server knows what to resend.

use std::pin::Pin;
use std::sync::Arc;

use phalanx_proto::v1;
use tokio::time::{Instant, Sleep, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::connect::{AttachedStream, Interest, Permit, Step};
use super::grants::Grants;
use super::{ConsumerBuilder, EncodedDelivery, ReturnReason};
use crate::backoff::Backoff;
use crate::error::Error;
use crate::id::Id;
use crate::limits;
use crate::metrics::{QueueMetrics, StreamKind};
use crate::settle::SettleItem;
use crate::status::{ErrorClass, Failure};

/// The policy for reconnecting after a stream breaks.
#[derive(Clone, Copy)]
pub(super) enum Reconnect {
    Never,
    /// Reconnect until the server rejects the consumer, or no node has served it for the `open_deadline`.
    WithinDeadline,
    /// Reconnect until the server rejects the consumer permanently.
    Always,
}

/// A consumer's connection to one queue or part, which outlives the individual streams.
pub(super) struct StreamCore {
    pub(super) options: Arc<ConsumerBuilder>,
    pub(super) consumer_id: Id,
    /// The uid of the queue at the first attach, or 0 if the node is too old to report it.
    pub(super) queue_uid: u64,
    /// The incarnation of the last attach. It increases with each attempt, so that the server can tell a
    /// delayed older attach from the current one.
    incarnation: u64,
    metrics: QueueMetrics,
    reconnect: Reconnect,
    connection: Connection,
    backoff: Backoff,
    /// When the last attached stream broke. [`Reconnect::WithinDeadline`] counts from here.
    broken_at: Instant,
}

/// The state of the connection. A reconnect goes through the first three states in a cycle.
enum Connection {
    Attached(Box<AttachedStream>),
    /// Waiting for the back-off delay before the next attach.
    BackingOff(Pin<Box<Sleep>>),
    /// An attach is in progress. It runs in a task, so that it continues while nobody polls the stream.
    Attaching(AbortOnDropHandle<Result<Box<AttachedStream>, Failure>>),
    /// The consumer has ended permanently. Every further call of `next` returns this error.
    Ended(Error),
}

impl StreamCore {
    /// Opens the first stream, with retries, so that opening a consumer fails if the queue cannot be
    /// consumed. `fill_attach` adds the fields that are specific to this kind of consumer.
    pub(super) async fn open(
        options: ConsumerBuilder,
        consumer_id: Id,
        reconnect: Reconnect,
        credit: Option<v1::Credit>,
        fill_attach: impl Fn(&mut v1::ConsumerAttach),
    ) -> Result<Self, Error> {
        let metrics = options.shared.queue_metrics(&options.queue);
        // Each attempt increments the incarnation first, so start one below.
        let mut incarnation = options.first_incarnation().saturating_sub(1);
        let attempt = || {
            incarnation += 1;
            let first = attach_request(&options, consumer_id, incarnation, &fill_attach);
            Box::pin(AttachedStream::connect(&options, v1::ConsumeRequest { credit, ..first }))
        };
        let kind = StreamKind::Consumer;
        let stream =
            options.shared.open_first_stream((kind, &metrics), options.open_deadline, attempt).await?;
        metrics.report(|metrics, queue| metrics.stream_opened(queue, kind, false));
        Ok(Self {
            options: Arc::new(options),
            consumer_id,
            queue_uid: stream.queue_uid,
            incarnation,
            metrics,
            reconnect,
            connection: Connection::Attached(stream),
            backoff: Backoff::default(),
            broken_at: Instant::now(),
        })
    }

    /// Waits for the next event on the stream, and reconnects first if the stream is broken. `fill_attach`
    /// adds the owner's current state to each new attach.
    ///
    /// An error means that the consumer has ended. Cancel safe, because all progress is kept in `connection`.
    pub(super) async fn next(
        &mut self,
        interest: Interest,
        fill_attach: impl Fn(&mut v1::ConsumerAttach),
    ) -> Result<Step, Error> {
        loop {
            match &mut self.connection {
                Connection::Ended(error) => return Err(error.clone()),
                Connection::Attached(stream) => {
                    // Report a break before reconnecting, so that the owner can requeue its outstanding
                    // settles.
                    return Ok(stream.next(interest).await.unwrap_or_else(|failure| {
                        self.fail(|_| failure);
                        Step::Broken
                    }));
                }
                Connection::BackingOff(delay) => {
                    delay.await;
                    self.incarnation += 1;
                    let options = Arc::clone(&self.options);
                    let first = attach_request(&options, self.consumer_id, self.incarnation, &fill_attach);
                    let attempt = tokio::spawn(async move { AttachedStream::connect(&options, first).await });
                    self.connection = Connection::Attaching(AbortOnDropHandle::new(attempt));
                }
                Connection::Attaching(attempt) => match attempt.await {
                    Ok(Ok(stream)) => {
                        self.metrics.report(|metrics, queue| {
                            metrics.stream_opened(queue, StreamKind::Consumer, true)
                        });
                        self.backoff.reset();
                        self.connection = Connection::Attached(stream);
                    }
                    Ok(Err(failure)) => self.schedule_reconnect(failure),
                    // The task panicked, or the runtime is shutting down.
                    Err(_) => self.end(Error::Closed),
                },
            }
        }
    }

    /// The attached stream, or `None` while reconnecting and after the end.
    pub(super) fn stream(&mut self) -> Option<&mut AttachedStream> {
        if let Connection::Attached(stream) = &mut self.connection { Some(stream) } else { None }
    }

    /// Sends a request with the permit from a [`Step::Writable`].
    pub(super) fn send(&mut self, permit: Permit, request: v1::ConsumeRequest) {
        if let Some(stream) = self.stream() {
            stream.send(permit, request);
        }
    }

    /// Whether deliveries are waiting for a memory reservation.
    pub(super) fn lacks_memory(&self) -> bool {
        let Connection::Attached(stream) = &self.connection else { return false };
        stream.grants.as_ref().is_some_and(Grants::lacks_memory)
    }

    /// Reports the deliveries to the metrics, and yields those that the application may see. For each damaged
    /// delivery it calls `nack` with the settle that returns it to the queue.
    pub(super) fn filter_intact(
        &self,
        deliveries: impl Iterator<Item = v1::Delivery>,
        mut nack: impl FnMut(SettleItem),
    ) -> impl Iterator<Item = EncodedDelivery> {
        deliveries.filter_map(move |delivery| {
            let v1::Delivery { token, redelivery, .. } = delivery;
            self.metrics
                .report(|metrics, queue| metrics.delivered(queue, ReturnReason::of_redelivery(redelivery)));
            let intact = EncodedDelivery::if_intact(delivery, self.queue_uid);
            if intact.is_none() {
                let queue = &self.options.queue.name;
                tracing::error!(%queue, token, "a damaged message is returned to the queue");
                nack(SettleItem::nack(token, Some(limits::DAMAGED_NACK_DELAY)));
            }
            intact
        })
    }

    /// Abandons the current stream as failed, and reconnects if the policy allows it. `failure_at` builds the
    /// failure from the address of the stream's node.
    pub(super) fn fail(&mut self, failure_at: impl FnOnce(&str) -> Failure) {
        let Connection::Attached(stream) = &self.connection else { return };
        let failure = failure_at(&stream.target.address);
        self.options.shared.update_router(Some(&self.options.queue), &stream.target, &failure);
        self.broken_at = Instant::now();
        self.schedule_reconnect(failure);
    }

    /// Reconnects in order to apply changed options. This does not count as a failure of the node.
    pub(super) fn restart(&mut self) {
        if !self.has_ended() {
            self.connection = Connection::BackingOff(Box::pin(sleep(limits::BACKOFF_MIN)));
        }
    }

    pub(super) fn is_attached(&self) -> bool {
        matches!(self.connection, Connection::Attached(_))
    }

    pub(super) fn has_ended(&self) -> bool {
        matches!(self.connection, Connection::Ended(_))
    }

    /// Ends the consumer permanently with `error`.
    pub(super) fn end(&mut self, error: Error) {
        self.connection = Connection::Ended(error);
    }

    /// Handles a broken stream or a failed attach: schedules the next attach, or ends the consumer.
    fn schedule_reconnect(&mut self, Failure { error, class, retry_after, .. }: Failure) {
        tracing::debug!(queue = %self.options.queue.name, %error, "stream of deliveries ended");
        self.metrics.report_stream_failure(StreamKind::Consumer, &error);
        let delay = self.backoff.next(&self.options.shared.entropy, retry_after);
        let is_rejected = class == ErrorClass::Refused;
        let is_past_deadline = self.broken_at.elapsed() >= self.options.open_deadline;
        match self.reconnect {
            Reconnect::Never => self.end(error),
            // Some rejections are temporary, such as too many consumers or an exclusive one, and are retried.
            Reconnect::Always if is_rejected && !error.is_retryable() => self.end(error),
            Reconnect::WithinDeadline if is_rejected || is_past_deadline => self.end(match error {
                // Opening a stream has no lasting effect, so its outcome cannot be unknown.
                Error::OutcomeUnknown { message } => Error::Unavailable { message },
                error => error,
            }),
            _ => self.connection = Connection::BackingOff(Box::pin(sleep(delay))),
        }
    }
}

/// Builds the first frame of a stream.
fn attach_request(
    options: &ConsumerBuilder,
    consumer_id: Id,
    incarnation: u64,
    fill_attach: &impl Fn(&mut v1::ConsumerAttach),
) -> v1::ConsumeRequest {
    let mut attach = v1::ConsumerAttach { incarnation, ..options.attach_fields(consumer_id) };
    fill_attach(&mut attach);
    v1::ConsumeRequest { attach: Some(attach), ..v1::ConsumeRequest::default() }
}
