//! Deliveries of one queue or part by credit, over reconnects and leader changes.
//!
//! Invariant: the application gets rising tokens. So the last of them tells a new stream which leases to
//! deliver again, and the surplus of a broken stream can be forgotten.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use phalanx_proto::v1;
use tokio_util::task::AbortOnDropHandle;

use super::connect::{AttachedStream, connect};
use super::credit::CreditState;
use super::{ConsumerBuilder, CreditEvent, ReturnReason};
use crate::backoff::Backoff;
use crate::error::Error;
use crate::id::Id;
use crate::limits;
use crate::metrics::{QueueMetrics, StreamKind};
use crate::parts::Pace;
use crate::receive::ReceivedMessage;
use crate::settle::Action;
use crate::stall::Stall;
use crate::status::{ErrorClass, Failure};

/// Its methods are those of [`CreditStream`](super::CreditStream).
pub(super) struct QueueStream {
    source: Arc<StreamSource>,
    queue_uid: u64,
    connection: Connection,
    backoff: Backoff,
    stall: Stall,
    credit: CreditState,
    /// Deliveries of the last frame that the application has not got, by token.
    buffered: BTreeMap<u64, ReceivedMessage>,
    /// Tokens to release: those that came beyond the credit, and all behind them, to keep the order.
    surplus: BTreeSet<u64>,
    /// Of the last delivery that the application has got.
    last_token: u64,
}

/// All that an attach needs.
struct StreamSource {
    options: ConsumerBuilder,
    consumer_id: Id,
    incarnation: AtomicU64,
    metrics: QueueMetrics,
}

enum Connection {
    Attached(Box<AttachedStream>),
    /// A task, so that the attempt goes on when the future of `next` is dropped.
    Attaching(AbortOnDropHandle<Result<AttachedStream, Error>>),
    Ended(Error),
}

impl ConsumerBuilder {
    pub(super) async fn open_queue_stream(self, consumer_id: Id) -> Result<QueueStream, Error> {
        let stall = Stall::new(self.shared.settings.stall_timeout);
        let source = Arc::new(StreamSource {
            consumer_id,
            incarnation: AtomicU64::new(self.first_incarnation()),
            metrics: self.shared.queue_metrics(&self.queue),
            options: self.keep_leases(true),
        });
        let stream = Box::pin(source.attach(0, false)).await?;
        Ok(QueueStream {
            source,
            queue_uid: queue_uid(&stream),
            connection: Connection::Attached(Box::new(stream)),
            backoff: Backoff::default(),
            stall,
            credit: CreditState::default(),
            buffered: BTreeMap::new(),
            surplus: BTreeSet::new(),
            last_token: 0,
        })
    }
}

impl QueueStream {
    pub(super) fn wait_for_offer(&self, pace: Pace) -> impl Future<Output = Pace> + Send + use<> {
        let StreamSource { options, consumer_id, .. } = &*self.source;
        Arc::clone(&options.shared).wait_for_offer(options.queue.clone(), *consumer_id, pace)
    }

    pub(super) fn set_credit(&mut self, messages: u32) {
        self.credit.set(messages);
    }

    pub(super) fn drain(&mut self) {
        self.credit.drain();
    }

    pub(super) async fn next(&mut self) -> Result<CreditEvent, Error> {
        loop {
            let count = self.credit.take(self.buffered.len());
            let taken = (0..count).filter_map(|_| self.buffered.pop_first());
            let messages: Vec<ReceivedMessage> = taken.map(|(_, message)| message).collect();
            if let Some(last) = messages.last() {
                self.last_token = last.token;
                return Ok(CreditEvent::Deliveries(messages));
            }
            if self.credit.finish_drain() {
                return Ok(CreditEvent::Drained);
            }
            self.give_up_buffered();
            self.step(!self.surplus.is_empty()).await?;
        }
    }

    pub(super) async fn stop(&mut self) -> Result<(), Error> {
        self.credit.set(0);
        self.give_up_buffered();
        let release = async {
            while self.credit.is_flowing() {
                self.step(true).await?;
                self.give_up_buffered();
            }
            let StreamSource { options, consumer_id, .. } = &*self.source;
            while !self.surplus.is_empty() {
                let items = release_last(&mut self.surplus);
                options.shared.settle(&options.queue, *consumer_id, items, &AtomicBool::new(false)).await?;
            }
            Ok(())
        };
        close_in_time(Box::pin(release)).await
    }

    pub(super) async fn detach(mut self) -> Result<(), Error> {
        let detach = async {
            loop {
                let Connection::Attached(stream) = &mut self.connection else {
                    self.step(true).await?;
                    continue;
                };
                match stream.close().await {
                    Ok(()) => return Ok(()),
                    Err(failure) => self.reconnect(failure),
                }
            }
        };
        close_in_time(Box::pin(detach)).await
    }

    fn give_up_buffered(&mut self) {
        self.surplus.extend(std::mem::take(&mut self.buffered).into_keys());
    }

    /// Writes or reads one frame, or completes a reconnect. Cancel safe.
    async fn step(&mut self, must_stop: bool) -> Result<(), Error> {
        let stream = match &mut self.connection {
            Connection::Ended(error) => return Err(error.clone()),
            Connection::Attached(stream) => &mut **stream,
            Connection::Attaching(task) => {
                self.connection = match task.await.unwrap_or(Err(Error::Closed)) {
                    Ok(stream) if queue_uid(&stream) == self.queue_uid => {
                        Connection::Attached(Box::new(stream))
                    }
                    Ok(_) => Connection::Ended(Error::QueueGone { message: "it was created again".into() }),
                    Err(error) => Connection::Ended(error),
                };
                return Ok(());
            }
        };
        if stream.first.attached.is_some() {
            let first = std::mem::take(&mut stream.first);
            self.read(first);
            return Ok(());
        }
        // Only when nothing is on its way: a later delivery of the same group would overtake the released.
        let releases = !self.surplus.is_empty() && !self.credit.is_flowing();
        // The drain behind a release shows `close` that it was applied.
        let credit = self.credit.to_send(must_stop);
        self.stall.set_waiting(self.credit.awaits_drained());
        let frame = tokio::select! {
            biased;
            // This fails if the call has ended. The responses say why.
            Ok(permit) = stream.frames.reserve(), if credit.is_some() => {
                let settle = if releases { release_last(&mut self.surplus) } else { Vec::new() };
                permit.send(v1::ConsumeRequest { settle, credit, ..v1::ConsumeRequest::default() });
                if let Some(credit) = credit {
                    self.credit.sent(credit);
                }
                return Ok(());
            }
            frame = stream.responses.message() => match frame {
                Ok(frame) => frame.ok_or_else(|| Failure::stream_ended(&stream.target.address)),
                Err(status) => Err(Failure::from_status(&status)),
            },
            () = self.stall.elapsed(), if self.credit.awaits_drained() => {
                Err(Failure::stalled(&stream.target.address, self.source.stall_timeout()))
            }
        };
        self.stall.progress();
        match frame {
            Ok(frame) => {
                self.backoff.reset();
                self.read(frame);
            }
            Err(failure) => self.reconnect(failure),
        }
        Ok(())
    }

    fn read(&mut self, frame: v1::ConsumeResponse) {
        self.credit.received(&frame);
        for delivery in frame.deliveries.into_iter().filter(|one| one.token > self.last_token) {
            let token = delivery.token;
            let redelivery = ReturnReason::of_redelivery(delivery.redelivery);
            self.source.metrics.report(|metrics, queue| metrics.delivered(queue, redelivery));
            match (ReceivedMessage::read(delivery), &self.connection) {
                (Ok(received), _) if !received.is_damaged => {
                    let queue_uid = Some(self.queue_uid);
                    self.buffered.insert(token, ReceivedMessage { queue_uid, ..received });
                }
                (_, Connection::Attached(stream)) => stream.nack_damaged(&self.source.options.queue, token),
                _ => {}
            }
        }
        for ended in frame.ended {
            self.buffered.remove(&ended.token);
        }
        if !self.surplus.is_empty() {
            self.give_up_buffered();
        }
    }

    fn reconnect(&mut self, failure: Failure) {
        let ConsumerBuilder { shared, queue, .. } = &self.source.options;
        if let Connection::Attached(stream) = &self.connection {
            shared.update_router(Some(queue), &stream.target, &failure);
        }
        self.source.metrics.report_stream_failure(StreamKind::Consumer, &failure.error);
        self.surplus.clear();
        self.credit.restart();
        if failure.class == ErrorClass::Refused {
            self.connection = Connection::Ended(failure.error);
            return;
        }
        let pause = self.backoff.next(&shared.entropy, failure.retry_after);
        let (source, last_token) = (Arc::clone(&self.source), self.last_token);
        self.connection = Connection::Attaching(AbortOnDropHandle::new(tokio::spawn(async move {
            tokio::time::sleep(pause).await;
            source.attach(last_token, true).await
        })));
    }
}

impl StreamSource {
    async fn attach(&self, received_up_to: u64, is_reconnect: bool) -> Result<AttachedStream, Error> {
        let ConsumerBuilder { shared, queue, open_deadline, .. } = &self.options;
        let attach = || v1::ConsumerAttach {
            incarnation: self.incarnation.fetch_add(1, Ordering::Relaxed),
            with_credit: true,
            received_up_to,
            ..self.options.attach_as(self.consumer_id)
        };
        let kind = StreamKind::Consumer;
        let attempt = || connect(shared, queue, attach());
        let stream = shared.open_first_stream((kind, &self.metrics), *open_deadline, attempt).await?;
        self.metrics.report(|metrics, queue| metrics.stream_opened(queue, kind, is_reconnect));
        Ok(stream)
    }

    fn stall_timeout(&self) -> Duration {
        self.options.shared.settings.stall_timeout
    }
}

async fn close_in_time(work: BoxFuture<'_, Result<(), Error>>) -> Result<(), Error> {
    let late = |_| Error::OutcomeUnknown { message: String::from("no reply to the close in time") };
    tokio::time::timeout(limits::CLOSE_DEADLINE, work).await.map_err(late)?
}

fn queue_uid(stream: &AttachedStream) -> u64 {
    stream.first.attached.as_ref().map_or(0, |attached| attached.queue_uid)
}

/// Takes out as many deliveries as one frame can release. The later ones of a group must go first, because a
/// return also ends the leases behind it.
fn release_last(surplus: &mut BTreeSet<u64>) -> Vec<v1::SettleItem> {
    let last = std::iter::from_fn(|| surplus.pop_last()).take(limits::SETTLES_PER_FRAME);
    let tokens = last.map(|token| v1::TokenRange { first: token, last: token }).collect();
    vec![Action::Release.into_wire(tokens)]
}
