//! The core of every kind of consumer: keeps one stream attached to one queue or part, over leader changes.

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

/// When a stream that broke is attached again.
#[derive(Clone, Copy)]
pub(super) enum Reconnect {
    Never,
    /// Until the server refuses it, or no node has served it for the `open_deadline`.
    WithinDeadline,
    /// Until the server refuses it permanently.
    Always,
}

pub(super) struct StreamCore {
    pub(super) options: Arc<ConsumerBuilder>,
    pub(super) consumer_id: Id,
    /// Uid of the queue at the first attach; 0 from an older node.
    pub(super) queue_uid: u64,
    /// Incarnation of the last attach. It must rise with each.
    incarnation: u64,
    metrics: QueueMetrics,
    reconnect: Reconnect,
    connection: Connection,
    backoff: Backoff,
    broken_at: Instant,
}

enum Connection {
    Attached(Box<AttachedStream>),
    Pausing(Pin<Box<Sleep>>),
    /// A task, so that the attempt goes on while nobody polls the stream.
    Attaching(AbortOnDropHandle<Result<Box<AttachedStream>, Failure>>),
    Ended(Error),
}

impl StreamCore {
    /// Opens the first stream, which shows whether the queue can be consumed. `complete` adds to the attach
    /// what only this kind of consumer knows.
    pub(super) async fn open(
        options: ConsumerBuilder,
        consumer_id: Id,
        reconnect: Reconnect,
        credit: Option<v1::Credit>,
        complete: impl Fn(&mut v1::ConsumerAttach),
    ) -> Result<Self, Error> {
        let metrics = options.shared.queue_metrics(&options.queue);
        let mut incarnation = options.first_incarnation().saturating_sub(1);
        let attempt = || {
            incarnation += 1;
            let first = attach_request(&options, consumer_id, incarnation, &complete);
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

    /// Cancel safe. After an error, the consumer has ended.
    pub(super) async fn next(
        &mut self,
        interest: Interest,
        complete: impl Fn(&mut v1::ConsumerAttach),
    ) -> Result<Step, Error> {
        loop {
            match &mut self.connection {
                Connection::Ended(error) => return Err(error.clone()),
                Connection::Attached(stream) => {
                    return Ok(stream.next(interest).await.unwrap_or_else(|failure| {
                        self.fail(|_| failure);
                        Step::Broken
                    }));
                }
                Connection::Pausing(pause) => {
                    pause.await;
                    self.incarnation += 1;
                    let options = Arc::clone(&self.options);
                    let first = attach_request(&options, self.consumer_id, self.incarnation, &complete);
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
                    Ok(Err(failure)) => self.retry_after(failure),
                    Err(_) => self.end(Error::Closed),
                },
            }
        }
    }

    pub(super) fn stream(&mut self) -> Option<&mut AttachedStream> {
        if let Connection::Attached(stream) = &mut self.connection { Some(stream) } else { None }
    }

    pub(super) fn send(&mut self, permit: Permit, request: v1::ConsumeRequest) {
        if let Some(stream) = self.stream() {
            stream.send(permit, request);
        }
    }

    /// Whether deliveries wait for memory.
    pub(super) fn lacks_memory(&self) -> bool {
        let Connection::Attached(stream) = &self.connection else { return false };
        stream.grants.as_ref().is_some_and(Grants::lacks_memory)
    }

    /// The deliveries that the application may see. `nack` gets what returns each damaged one.
    pub(super) fn screen(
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

    /// Gives the present stream up. `failure_at` gets the address of its node.
    pub(super) fn fail(&mut self, failure_at: impl FnOnce(&str) -> Failure) {
        let Connection::Attached(stream) = &self.connection else { return };
        let failure = failure_at(&stream.target.address);
        self.options.shared.update_router(Some(&self.options.queue), &stream.target, &failure);
        self.broken_at = Instant::now();
        self.retry_after(failure);
    }

    /// Replaces the stream by one that has the present options.
    pub(super) fn restart(&mut self) {
        if !self.has_ended() {
            self.connection = Connection::Pausing(Box::pin(sleep(limits::BACKOFF_MIN)));
        }
    }

    pub(super) fn has_ended(&self) -> bool {
        matches!(self.connection, Connection::Ended(_))
    }

    pub(super) fn end(&mut self, error: Error) {
        self.connection = Connection::Ended(error);
    }

    fn retry_after(&mut self, Failure { error, class, retry_after, .. }: Failure) {
        tracing::debug!(queue = %self.options.queue.name, %error, "stream of deliveries ended");
        self.metrics.report_stream_failure(StreamKind::Consumer, &error);
        let pause = self.backoff.next(&self.options.shared.entropy, retry_after);
        let is_refused = class == ErrorClass::Refused;
        let is_late = self.broken_at.elapsed() >= self.options.open_deadline;
        match self.reconnect {
            Reconnect::Never => self.end(error),
            Reconnect::Always if is_refused && !error.is_retryable() => self.end(error),
            Reconnect::WithinDeadline if is_refused || is_late => self.end(match error {
                // Opening a stream has no lasting effect, so its outcome cannot be unknown.
                Error::OutcomeUnknown { message } => Error::Unavailable { message },
                error => error,
            }),
            _ => self.connection = Connection::Pausing(Box::pin(sleep(pause))),
        }
    }
}

fn attach_request(
    options: &ConsumerBuilder,
    consumer_id: Id,
    incarnation: u64,
    complete: &impl Fn(&mut v1::ConsumerAttach),
) -> v1::ConsumeRequest {
    let mut attach = v1::ConsumerAttach { incarnation, ..options.attach_as(consumer_id) };
    complete(&mut attach);
    v1::ConsumeRequest { attach: Some(attach), ..v1::ConsumeRequest::default() }
}
