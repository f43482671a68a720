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

/// Why a lease of a message ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReturnReason {
    /// The server gave no reason, or one that this client does not know.
    Unspecified,
    /// The consumer returned the message.
    Nacked,
    /// The lease expired.
    Expired,
    /// The consumer disconnected and did not come back in time.
    ConsumerLost,
    /// An earlier message of its group was returned.
    GroupReturned,
    /// The consumer was closed or released the message.
    ConsumerClosed,
}

impl ReturnReason {
    /// The reason of a redelivery; `None` for a first delivery.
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
/// Settle it with [`ack`](Self::ack), [`nack`](Self::nack) or [`reject`](Self::reject). If it is dropped
/// instead, its lease is no longer extended, and the message is delivered again when the lease ends.
///
/// While the application holds a delivery of a [`Consumer`](crate::Consumer), the client extends its lease,
/// up to `max_processing`. If two workers must never process the message at the same time, watch
/// [`lost`](Self::lost), and store the [`token`](Self::token) with the data that you change: a later delivery
/// has a higher token.
#[must_use = "a delivery that is dropped is delivered again when its lease ends"]
pub struct Delivery {
    /// Boxed, because it is large and a delivery is moved many times on its way to the application.
    received: Box<ReceivedMessage>,
    lease: Arc<Lease>,
    settle_queue: Arc<SettleQueue>,
    /// Keeps the task of a receiver alive, which this delivery can outlive.
    settle_task: Option<Arc<AbortOnDropHandle<()>>>,
    /// Whether it was acknowledged before the application saw it: at-most-once mode.
    is_acked: bool,
    /// Counts the deliveries that wait for a handler. Tokens of different parts do not tell which came first.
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

    /// Returns the delivery if its message matches its checksum. Otherwise gives the message back to the
    /// queue, which parks it after too many attempts.
    pub(crate) fn nack_if_damaged(self) -> Option<Self> {
        if !self.received.is_damaged {
            return Some(self);
        }
        let ((queue, _), sequence) = (self.holder(), self.sequence());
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

    /// The message.
    #[must_use]
    pub fn message(&self) -> &Message {
        &self.received.message
    }

    /// Takes the message out and leaves an empty one, so that a delivery which is held for long keeps only
    /// its lease in memory.
    pub fn take_message(&mut self) -> Message {
        std::mem::take(&mut self.received.message)
    }

    /// Of a [`Receiver`](crate::Receiver): messages that were still ready after the receive, without delayed
    /// ones. Of a consumer: 0.
    #[must_use]
    pub fn ready_count(&self) -> u64 {
        self.received.ready_count
    }

    /// The body of the message.
    #[must_use]
    pub fn body(&self) -> &Bytes {
        &self.received.message.body
    }

    /// The fencing token. It rises with every delivery of the queue.
    #[must_use]
    pub fn token(&self) -> u64 {
        self.lease.token
    }

    /// The queue that has delivered it: in a partitioned queue, one of the parts.
    #[must_use]
    pub fn source(&self) -> &Arc<str> {
        &self.settle_queue.holder.0.name
    }

    /// Position of the message in its queue.
    #[must_use]
    pub fn sequence(&self) -> u64 {
        self.received.sequence
    }

    /// Number of this delivery attempt, from 1.
    #[must_use]
    pub fn attempt(&self) -> u32 {
        self.received.attempt
    }

    /// When the message was sent, by the cluster's clock.
    #[must_use]
    pub fn enqueued(&self) -> SystemTime {
        system_time(self.received.enqueued_ms)
    }

    /// Why the previous attempt ended; `None` for a first delivery.
    #[must_use]
    pub fn redelivery(&self) -> Option<ReturnReason> {
        self.received.redelivery
    }

    /// The state that a consumer stored with the message's ordering group, by
    /// [`Transaction::ack_and_keep`](crate::Transaction::ack_and_keep); empty if there is none. It dates from
    /// when the server sent the delivery. If this message was prefetched, the state may be older than the one
    /// that the previous message stored.
    #[must_use]
    pub fn group_state(&self) -> &Bytes {
        &self.received.group_state
    }

    /// The trace context of the message; `None` if it has none or it is malformed.
    ///
    /// [`Consumer::for_each_concurrent`](crate::Consumer::for_each_concurrent) runs each handler in a span
    /// with the ids as its fields `trace_id` and `parent_id`. To join the trace with the crate
    /// `tracing-opentelemetry`, a handler passes `message().traceparent` to
    /// `TraceContextPropagator::extract`, and the result to `tracing::Span::current().set_parent`.
    #[must_use]
    pub fn traceparent(&self) -> Option<TraceParent> {
        self.received.message.traceparent.parse().ok()
    }

    /// The queue, and the consumer that holds the lease.
    pub(crate) fn holder(&self) -> (&QueueKey, Id) {
        (&self.settle_queue.holder.0, self.settle_queue.holder.1)
    }

    /// The remaining time of the lease, by the local clock.
    #[must_use]
    pub fn lease_left(&self) -> Duration {
        self.lease.deadline().saturating_duration_since(Instant::now())
    }

    /// Whether the lease has ended. The message is then delivered again, so stop working on it.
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
    /// The client sends the settle even if you drop the returned future, which resolves to its result.
    pub fn ack(self) -> Settlement {
        self.settle(Action::Ack)
    }

    /// An [`ack`](Self::ack) of a message that was not processed: the [`Books`](crate::Books) count it under
    /// `reason`. Below feature level 10 it is a plain ack.
    pub fn discard(self, reason: EndReason) -> Settlement {
        self.settle(Action::Discard(reason))
    }

    /// Returns the message to its position in the queue, to be delivered again after `delay`, at most 12 h.
    /// With zero the queue's back-off applies, or the message is available at once if the queue has none.
    /// Sent like [`ack`](Self::ack).
    pub fn nack(self, delay: Duration) -> Settlement {
        self.settle(Action::nack(delay))
    }

    /// Returns the message at once, without counting the delivery as an attempt: for messages that were not
    /// processed. Sent like [`ack`](Self::ack).
    pub fn release(self) -> Settlement {
        self.settle(Action::Release)
    }

    /// Parks the message until somebody receives it by its [`sequence`](Self::sequence), with
    /// [`Receiver::receive_parked`](crate::Receiver::receive_parked). Its ordering group continues without
    /// it. Sent like [`ack`](Self::ack).
    pub fn defer(self) -> Settlement {
        self.settle(Action::Defer)
    }

    /// Parks a message that has failed, until an operator redrives it. Unlike a deferred one, it counts as
    /// trouble of its queue. Sent like [`ack`](Self::ack).
    pub fn park(self) -> Settlement {
        self.settle(Action::Park)
    }

    /// Rejects the message for good: it goes to the dead-letter target, or is dropped if the queue has none.
    /// Sent like [`ack`](Self::ack).
    pub fn reject(self) -> Settlement {
        self.settle(Action::Reject)
    }

    /// Like [`reject`](Self::reject), and the dead letter says why. With headers beyond the limits of
    /// [`RejectDetails`] the result is [`Error::Invalid`], and the lease runs out.
    pub fn reject_with(mut self, details: RejectDetails) -> Settlement {
        Settlement { _settle_task: self.settle_task.take(), ..self.reject_by_ref(details) }
    }

    pub(super) fn reject_by_ref(&self, details: RejectDetails) -> Settlement {
        match details.into_wire() {
            Ok(details) => self.request_settle(Action::Reject, Some(details)),
            Err(error) => Settlement::resolved(Err(error)),
        }
    }

    /// Extends the lease to `lease` from now; `None`: to its original length.
    ///
    /// A delivery of a [`Consumer`](crate::Consumer) needs this only beyond `max_processing`.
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
        // Only now, so that the settle goes ahead of the request for the next message.
        self.lease.free_room();
        Settlement { token: self.token(), receiver, _settle_task: None }
    }

    /// Stops extending the lease, which then runs out.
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

/// The result of a settle: `Ok` when the server has carried it out.
///
/// [`Error::LeaseOver`]: the lease had already ended, and nothing was changed. [`Error::OutcomeUnknown`]:
/// there was no reply before the deadline, although the client keeps repeating the settle while its consumer
/// lives; or a repetition found that the lease had ended, which may be due to the first attempt. Dropping
/// this future does not cancel the settle.
#[derive(Debug)]
pub struct Settlement {
    token: u64,
    receiver: Option<oneshot::Receiver<Result<(), Error>>>,
    _settle_task: Option<Arc<AbortOnDropHandle<()>>>,
}

impl Settlement {
    /// Whether an earlier settle of the same consumer is answered before this one. Between the parts of a
    /// partitioned queue, there is no such order.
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
        let gone =
            || Error::OutcomeUnknown { message: String::from("the consumer ended before the answer came") };
        Poll::Ready(ready!(Pin::new(receiver).poll(cx)).unwrap_or_else(|_| Err(gone())))
    }
}
