//! Events that the client reports to the application's metrics.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::consumer::ReturnReason;
use crate::error::Error;
use crate::router::QueueKey;

/// Hooks through which the client reports events to the application's metrics.
///
/// Register an implementation with [`ClientBuilder::metrics`](crate::ClientBuilder::metrics). All methods do
/// nothing by default.
///
/// The client calls these methods from its tasks, without holding a lock. They must return quickly, because a
/// slow one delays sends and deliveries.
///
/// ```
/// use std::sync::Arc;
/// use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
/// use std::time::Duration;
///
/// use phalanx_client::{Client, Error, Metrics, QueueName, SettleKind};
///
/// #[derive(Default)]
/// struct Counters {
///     sent: AtomicU64,
///     send_micros: AtomicU64,
///     unconfirmed: AtomicI64,
///     late_acks: AtomicU64,
/// }
///
/// impl Metrics for Counters {
///     fn sent(&self, _: QueueName<'_>, messages: usize, latency: Duration) {
///         self.sent.fetch_add(messages as u64, Relaxed);
///         self.send_micros.fetch_add(latency.as_micros() as u64, Relaxed);
///     }
///     fn unconfirmed(&self, _: QueueName<'_>, change: i64) {
///         self.unconfirmed.fetch_add(change, Relaxed);
///     }
///     fn settled(&self, _: QueueName<'_>, kind: SettleKind, result: Result<(), &Error>, _: Duration) {
///         if kind == SettleKind::Ack && matches!(result, Err(Error::LeaseOver { .. })) {
///             self.late_acks.fetch_add(1, Relaxed);
///         }
///     }
/// }
///
/// let counters = Arc::new(Counters::default());
/// let builder = Client::builder().metrics(counters.clone());
/// # drop(builder);
/// ```
#[expect(unused_variables, reason = "the names are documentation")]
pub trait Metrics: Send + Sync + 'static {
    /// Called when a `send`, `enqueue` or `enqueue_batch` is confirmed. `latency` is the time from the call
    /// to the confirmation.
    fn sent(&self, queue: QueueName<'_>, messages: usize, latency: Duration) {}

    /// Called when a `send`, `enqueue` or `enqueue_batch` fails, or ends with an unknown outcome
    /// ([`Error::is_outcome_unknown`]).
    fn send_failed(&self, queue: QueueName<'_>, messages: usize, error: &Error, latency: Duration) {}

    /// Called when the number of unsent and unconfirmed messages in producer windows changes by `change`.
    fn unconfirmed(&self, queue: QueueName<'_>, change: i64) {}

    /// Called when an attempt of a unary call has failed and will be retried. `queue` is `None` for calls
    /// that do not concern a queue.
    fn retried(&self, queue: Option<QueueName<'_>>, error: &Error) {}

    /// Called when a producer or consumer has opened a stream. `again` is `true` for a reconnect.
    fn stream_opened(&self, queue: QueueName<'_>, kind: StreamKind, again: bool) {}

    /// Called when a stream breaks or cannot be opened.
    fn stream_failed(&self, queue: QueueName<'_>, kind: StreamKind, error: &Error) {}

    /// Called when a delivery arrives. `redelivery` is the reason why the previous attempt ended, or `None`
    /// for a first delivery.
    fn delivered(&self, queue: QueueName<'_>, redelivery: Option<ReturnReason>) {}

    /// Called when the number of messages that consumers have in flight changes by `change`. Messages that
    /// are buffered in the client count as in flight.
    fn in_hand(&self, queue: QueueName<'_>, change: i64) {}

    /// Called when a settle or a lease extension completes, including automatic extensions.
    /// [`Error::LeaseOver`] means that it came too late. `latency` is the time from the call to the response.
    fn settled(&self, queue: QueueName<'_>, kind: SettleKind, result: Result<(), &Error>, latency: Duration) {
    }

    /// Called when the lease of a message is lost before the message was settled.
    fn lease_lost(&self, queue: QueueName<'_>, reason: ReturnReason) {}

    /// Called when a handler of `for_each_concurrent` ends. `duration` is how long it ran.
    fn handled(&self, queue: QueueName<'_>, outcome: HandlerOutcome, duration: Duration) {}
}

/// The queue to which a metrics event refers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct QueueName<'a> {
    /// Namespace of the queue.
    pub namespace: &'a str,
    /// Name of the queue.
    pub name: &'a str,
}

/// Whether a stream belongs to a producer or to a consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum StreamKind {
    /// A stream of a producer.
    Producer,
    /// A stream of a consumer.
    Consumer,
}

/// The kind of settle or lease extension that [`Metrics::settled`] reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum SettleKind {
    /// The message was acknowledged.
    Ack,
    /// The message was returned to the queue, released or deferred.
    Nack,
    /// The message was rejected permanently.
    Reject,
    /// The lease was extended.
    Extend,
}

/// How a handler of [`for_each_concurrent`](crate::Consumer::for_each_concurrent) ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum HandlerOutcome {
    /// The handler returned `Ok`.
    Done,
    /// The handler returned an error, and the message went back to the queue.
    Returned,
    /// The handler returned an error that rejects the message.
    Rejected,
    /// The handler panicked.
    Panicked,
    /// The handler was cancelled because its lease was lost.
    LeaseLost,
}

/// Reports the events of one queue to the application's [`Metrics`], if it has any.
#[derive(Clone)]
pub(crate) struct QueueMetrics {
    pub(crate) queue: QueueKey,
    metrics: Option<Arc<dyn Metrics>>,
}

impl QueueMetrics {
    pub(crate) fn new(queue: QueueKey, metrics: Option<Arc<dyn Metrics>>) -> Self {
        Self { queue, metrics }
    }

    /// Whether the application has metrics.
    pub(crate) fn is_enabled(&self) -> bool {
        self.metrics.is_some()
    }

    /// Reports an event. The caller must hold no lock.
    pub(crate) fn report(&self, event: impl FnOnce(&dyn Metrics, QueueName<'_>)) {
        if let Some(metrics) = &self.metrics {
            event(metrics.as_ref(), self.queue.as_name());
        }
    }

    /// Reports that a stream broke, or could not be opened.
    pub(crate) fn report_stream_failure(&self, kind: StreamKind, error: &Error) {
        self.report(|metrics, queue| metrics.stream_failed(queue, kind, error));
    }

    /// Reports the result of a send that began at `since`.
    pub(crate) fn report_send<T>(&self, messages: usize, since: Instant, result: &Result<T, Error>) {
        let latency = since.elapsed();
        self.report(|metrics, queue| match result {
            Ok(_) => metrics.sent(queue, messages, latency),
            Err(error) => metrics.send_failed(queue, messages, error, latency),
        });
    }
}

impl QueueKey {
    pub(crate) fn as_name(&self) -> QueueName<'_> {
        QueueName { namespace: &self.namespace, name: &self.name }
    }
}

impl fmt::Debug for QueueMetrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QueueMetrics").field("queue", &self.queue).finish_non_exhaustive()
    }
}
