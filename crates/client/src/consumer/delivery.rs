//! A delivery: a message, its lease, and the ways to settle it.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use phalanx_proto::{parts, v1};
use tokio::sync::oneshot;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::lease::Lease;
use super::settle_queue::SettleQueue;
use crate::admin::system_time;
use crate::end_reason::EndReason;
use crate::error::Error;
use crate::id::Id;
use crate::limits;
use crate::message::{Message, millis_or_default};
use crate::receive::ReceivedMessage;
use crate::reject_details::RejectDetails;
use crate::router::QueueKey;
use crate::settle::Action;
use crate::trace::TraceParent;

/// The reason why a message's lease ended and the message returned to its queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReturnReason {
    /// The server gave no reason, or one that this client does not know.
    Unspecified,
    /// The consumer returned the message.
    Nacked,
    /// The lease expired.
    Expired,
    /// The consumer disconnected and did not reconnect in time.
    ConsumerLost,
    /// An earlier message of the same ordering group was returned.
    GroupReturned,
    /// The consumer was closed or released the message.
    ConsumerClosed,
}

impl ReturnReason {
    /// Decodes the reason for a redelivery. Returns `None` for a first delivery.
    pub(crate) fn of_redelivery(reason: i32) -> Option<Self> {
        (reason != v1::ReturnReason::Unspecified as i32).then(|| Self::from_wire(reason))
    }

    pub(crate) fn from_wire(reason: i32) -> Self {
        match v1::ReturnReason::try_from(reason) {
            Ok(v1::ReturnReason::Nacked) => Self::Nacked,
            Ok(v1::ReturnReason::Expired) => Self::Expired,
            Ok(v1::ReturnReason::ConsumerLost) => Self::ConsumerLost,
            Ok(v1::ReturnReason::GroupReturned) => Self::GroupReturned,
            Ok(v1::ReturnReason::ConsumerClosed) => Self::ConsumerClosed,
            Ok(v1::ReturnReason::Unspecified) | Err(_) => Self::Unspecified,
        }
    }
}

/// A received message and its lease.
///
/// Settle it with [`ack`](Self::ack), [`nack`](Self::nack) or [`reject`](Self::reject). If you drop it
/// instead, the client stops extending its lease, and the message is redelivered when the lease ends.
///
/// While the application holds a delivery from a [`Consumer`](crate::Consumer), the client extends its lease
/// automatically, for up to [`max_processing`](crate::ConsumerBuilder::max_processing). If two workers must
/// never process the message at the same time, watch [`lost`](Self::lost), and store the fencing
/// [`token`](Self::token) with the data that you change: a later delivery has a higher token.
#[must_use = "a delivery that is dropped is delivered again when its lease ends"]
pub struct Delivery {
    /// Boxed, because it is large and a delivery is moved many times on its way to the application.
    received: Box<ReceivedMessage>,
    lease: Arc<Lease>,
    settle_queue: Arc<SettleQueue>,
    /// Keeps the settle task of a `Receiver` alive, because the delivery can outlive the receiver.
    settle_task: Option<Arc<AbortOnDropHandle<()>>>,
    /// Whether the delivery was acknowledged before the application saw it, in at-most-once mode.
    is_acked: bool,
    /// The position in the order of arrival, for `for_each_concurrent`. Tokens cannot serve, because those of
    /// different parts are not ordered.
    pub(super) arrival: u64,
}

impl Delivery {
    pub(crate) fn new(
        received: Box<ReceivedMessage>,
        lease: Arc<Lease>,
        settle_queue: Arc<SettleQueue>,
        settle_task: Option<Arc<AbortOnDropHandle<()>>>,
    ) -> Self {
        Self { received, lease, settle_queue, settle_task, is_acked: false, arrival: 0 }
    }

    /// Returns the delivery if its message matches its checksum. Otherwise nacks the message, which the queue
    /// parks after too many attempts.
    pub(crate) fn nack_if_damaged(self) -> Option<Self> {
        if !self.received.is_damaged {
            return Some(self);
        }
        let (queue, _) = self.holder();
        let sequence = self.sequence();
        tracing::error!(queue = %queue.name, sequence, "message does not match its checksum and is returned to the queue");
        drop(self.nack(limits::DAMAGED_NACK_DELAY));
        None
    }

    /// Acknowledges the delivery before the application sees it.
    pub(super) fn ack_on_receipt(self) -> Self {
        drop(self.settle_by_ref(Action::Ack));
        self.acked_by_server()
    }

    /// Marks the delivery as acknowledged by the server.
    pub(crate) fn acked_by_server(mut self) -> Self {
        self.lease.mark_settling();
        self.is_acked = true;
        self
    }

    /// Returns the message.
    #[must_use]
    pub fn message(&self) -> &Message {
        &self.received.message
    }

    /// Moves the message out of the delivery and leaves an empty one, so that a long-held delivery keeps only
    /// its lease in memory.
    pub fn take_message(&mut self) -> Message {
        std::mem::take(&mut self.received.message)
    }

    /// Returns the number of messages that were still ready after the receive, excluding delayed ones. Only a
    /// [`Receiver`](crate::Receiver) reports it; for a consumer's delivery it is 0.
    #[must_use]
    pub fn ready_count(&self) -> u64 {
        self.received.ready_count
    }

    /// Returns the body of the message.
    #[must_use]
    pub fn body(&self) -> &Bytes {
        &self.received.message.body
    }

    /// Returns the fencing token, which increases with every delivery of the queue.
    #[must_use]
    pub fn token(&self) -> u64 {
        self.lease.token
    }

    /// Returns the name of the queue that delivered the message. For a partitioned queue, it is the name of
    /// the part.
    #[must_use]
    pub fn source(&self) -> &Arc<str> {
        &self.settle_queue.holder.0.name
    }

    /// Returns the message's position in its queue.
    #[must_use]
    pub fn sequence(&self) -> u64 {
        self.received.sequence
    }

    /// Returns the number of this delivery attempt, starting at 1.
    #[must_use]
    pub fn attempt(&self) -> u32 {
        self.received.attempt
    }

    /// Returns when the message was sent, by the cluster's clock.
    #[must_use]
    pub fn enqueued(&self) -> SystemTime {
        system_time(self.received.enqueued_ms)
    }

    /// Returns the reason why the previous attempt ended, or `None` for a first delivery.
    #[must_use]
    pub fn redelivery(&self) -> Option<ReturnReason> {
        self.received.redelivery
    }

    /// Returns the state that [`Transaction::ack_and_keep`](crate::Transaction::ack_and_keep) stored with the
    /// message's ordering group. It is empty if there is none.
    ///
    /// The state is a snapshot from when the server sent the delivery. If this message was prefetched, the
    /// state may be older than the one stored for the previous message.
    #[must_use]
    pub fn group_state(&self) -> &Bytes {
        &self.received.group_state
    }

    /// Returns the trace context of the message, or `None` if it is missing or malformed.
    ///
    /// [`Consumer::for_each_concurrent`](crate::Consumer::for_each_concurrent) runs each handler in a span
    /// that has these ids in its fields `trace_id` and `parent_id`. To join the trace with the
    /// `tracing-opentelemetry` crate, pass `message().traceparent` to `TraceContextPropagator::extract` in
    /// the handler, and the result to `tracing::Span::current().set_parent`.
    #[must_use]
    pub fn traceparent(&self) -> Option<TraceParent> {
        self.received.message.traceparent.parse().ok()
    }

    /// The queue, and the consumer that holds the lease.
    pub(crate) fn holder(&self) -> (&QueueKey, Id) {
        (&self.settle_queue.holder.0, self.settle_queue.holder.1)
    }

    /// Returns the time left on the lease, by the local clock.
    #[must_use]
    pub fn lease_left(&self) -> Duration {
        self.lease.deadline().saturating_duration_since(Instant::now())
    }

    /// Returns `true` if the lease has ended. The message will be redelivered, so stop processing it.
    #[must_use]
    pub fn is_lost(&self) -> bool {
        self.lease.is_lost(Instant::now())
    }

    /// Waits until the lease ends, and returns the reason.
    pub async fn lost(&self) -> ReturnReason {
        self.lease.lost().await
    }

    /// Acknowledges the message, which removes it from the queue.
    ///
    /// The returned future resolves to the result. The client sends the ack even if you drop the future.
    pub fn ack(self) -> Settlement {
        self.settle(Action::Ack)
    }

    /// Acknowledges a message that was not processed. The [`Books`](crate::Books) count it under `reason`.
    /// Below feature level 10 it is a plain [`ack`](Self::ack).
    pub fn discard(self, reason: EndReason) -> Settlement {
        self.settle(Action::Discard(reason))
    }

    /// Returns the message to its position in the queue, to be redelivered after `delay` (at most 12 h).
    ///
    /// With a delay of zero, the queue's back-off applies; if the queue has none, the message is available
    /// immediately. The nack is sent even if you drop the returned future.
    pub fn nack(self, delay: Duration) -> Settlement {
        self.settle(Action::nack(delay))
    }

    /// Returns an unprocessed message to the queue immediately, without counting the delivery as an attempt.
    /// The release is sent even if you drop the returned future.
    pub fn release(self) -> Settlement {
        self.settle(Action::Release)
    }

    /// Parks the message until a consumer requests it by its [`sequence`](Self::sequence), with
    /// [`Receiver::receive_parked`](crate::Receiver::receive_parked).
    ///
    /// Its ordering group continues without it. The settle is sent even if you drop the returned future.
    pub fn defer(self) -> Settlement {
        self.settle(Action::Defer)
    }

    /// Parks a failed message until an operator redrives it.
    ///
    /// Unlike a deferred message, it counts as a problem in the queue's health. The settle is sent even if
    /// you drop the returned future.
    pub fn park(self) -> Settlement {
        self.settle(Action::Park)
    }

    /// Rejects the message permanently: it goes to the dead-letter target, or is dropped if the queue has
    /// none. The reject is sent even if you drop the returned future.
    pub fn reject(self) -> Settlement {
        self.settle(Action::Reject)
    }

    /// Rejects the message like [`reject`](Self::reject), and records the reason in the dead letter.
    ///
    /// If the headers exceed the limits of [`RejectDetails`], the result is [`Error::Invalid`], and the lease
    /// is left to expire.
    pub fn reject_with(mut self, details: RejectDetails) -> Settlement {
        Settlement { _settle_task: self.settle_task.take(), ..self.reject_by_ref(details) }
    }

    pub(super) fn reject_by_ref(&self, details: RejectDetails) -> Settlement {
        match details.into_wire() {
            Ok(details) => self.request_settle(Action::Reject, Some(details)),
            Err(error) => Settlement::resolved(Err(error)),
        }
    }

    /// Extends the lease to `lease` from now, or to its original length if `lease` is `None`.
    ///
    /// A [`Consumer`](crate::Consumer) extends leases automatically, so its deliveries need this only beyond
    /// `max_processing`.
    pub fn extend(&self, lease: Option<Duration>) -> Settlement {
        let receiver = self.settle_queue.extend(&self.lease, millis_or_default(lease), true);
        let settle_task = self.settle_task.clone();
        Settlement { token: self.token(), receiver, _settle_task: settle_task }
    }

    fn settle(mut self, action: Action) -> Settlement {
        let settle_task = self.settle_task.take();
        Settlement { _settle_task: settle_task, ..self.settle_by_ref(action) }
    }

    /// Settles the delivery while others still hold a reference to it.
    pub(super) fn settle_by_ref(&self, action: Action) -> Settlement {
        self.request_settle(action, None)
    }

    fn request_settle(&self, action: Action, details: Option<Box<v1::RejectDetails>>) -> Settlement {
        if self.is_acked {
            return Settlement::resolved(match action {
                Action::Ack => Ok(()),
                _ => Err(Error::LeaseOver { token: self.lease.token }),
            });
        }
        self.lease.mark_settling();
        let receiver = Some(self.settle_queue.settle_with(&self.lease, action, details));
        // Free the room only after queueing the settle, so that the settle is sent before the request for the
        // next message.
        self.lease.free_room();
        Settlement { token: self.token(), receiver, _settle_task: None }
    }

    /// Stops extending the lease, which then expires.
    pub(super) fn abandon(&self) {
        self.lease.abandon();
    }

    /// Whether the server has reported the end of the lease.
    pub(super) fn has_ended(&self) -> bool {
        self.lease.has_ended()
    }
}

impl Drop for Delivery {
    fn drop(&mut self) {
        self.lease.abandon();
    }
}

impl fmt::Debug for Delivery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Delivery")
            .field("token", &self.token())
            .field("sequence", &self.received.sequence)
            .field("attempt", &self.received.attempt)
            .field("redelivery", &self.received.redelivery)
            .field("message", &self.received.message)
            .finish_non_exhaustive()
    }
}

/// A future for the result of a settle or lease extension. It resolves to `Ok` when the server has applied
/// it. Dropping the future does not cancel the settle.
///
/// - [`Error::LeaseOver`] means that the lease had already ended, so the settle had no effect.
/// - [`Error::OutcomeUnknown`] means that no response arrived before the deadline; the client keeps retrying
///   the settle while its consumer is open. It can also mean that a retry found the lease ended, possibly by
///   the first attempt.
#[derive(Debug)]
pub struct Settlement {
    token: u64,
    receiver: Option<oneshot::Receiver<Result<(), Error>>>,
    _settle_task: Option<Arc<AbortOnDropHandle<()>>>,
}

impl Settlement {
    /// Returns `true` if this settle is guaranteed to complete after `earlier`, an earlier settle of the same
    /// consumer. Settles for different parts of a partitioned queue have no such order.
    #[must_use]
    pub fn follows(&self, earlier: &Self) -> bool {
        parts::of_token(self.token, u32::MAX) == parts::of_token(earlier.token, u32::MAX)
    }

    /// A settlement whose result is already known.
    fn resolved(result: Result<(), Error>) -> Self {
        let (sender, receiver) = oneshot::channel();
        // Cannot fail: the receiver still exists.
        let _ = sender.send(result);
        Self { token: 0, receiver: Some(receiver), _settle_task: None }
    }
}

impl Future for Settlement {
    type Output = Result<(), Error>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Some(receiver) = self.receiver.as_mut() else { return Poll::Ready(Ok(())) };
        let gone = || Error::OutcomeUnknown {
            message: String::from("the consumer ended before the response arrived"),
        };
        Poll::Ready(ready!(Pin::new(receiver).poll(cx)).unwrap_or_else(|_| Err(gone())))
    }
}
