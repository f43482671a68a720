//! A producer's window, which applies back-pressure: it admits messages in call order, makes callers wait
//! while it is full, and wakes them when there is room.

use std::time::Duration;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::{Notify, oneshot};
use tokio::task::coop;
use tokio::time::Instant;
use tracing::Span;

use super::NotEnqueued;
use super::confirmation::{
    self, BatchConfirmation, Confirmation, ConfirmationReceiver, ConfirmationSender, UnreportedError,
};
use super::deferred_metrics::MetricEvent;
use super::encoder::MessageEncoder;
use super::state::State;
use super::unsent::{EnqueueWaiter, Payload, UnsentMessages};
use crate::error::Error;
use crate::id::Id;
use crate::limits;
use crate::message::Message;
use crate::metrics::QueueMetrics;
use crate::trace::{self, TraceSource};

/// Limits and options of one producer.
#[derive(Clone, Copy, Debug)]
pub(super) struct WindowLimits {
    pub(super) messages: usize,
    pub(super) bytes: usize,
    pub(super) coalesce: usize,
    pub(super) coalesce_bytes: usize,
    pub(super) linger: Duration,
    pub(super) send_deadline: Duration,
    /// Whether a topic must reject messages that match no subscription.
    pub(super) mandatory: bool,
    /// Whether [`ProducerBuilder::stop_on_refusal`](super::ProducerBuilder::stop_on_refusal) is set.
    pub(super) stop_on_refusal: bool,
    /// Whether messages get a checksum.
    pub(super) checksums: bool,
}

impl Default for WindowLimits {
    fn default() -> Self {
        Self {
            messages: limits::PRODUCER_WINDOW_MESSAGES,
            bytes: limits::PRODUCER_WINDOW_BYTES,
            coalesce: limits::COALESCE_MESSAGES,
            coalesce_bytes: limits::COALESCE_BYTES,
            linger: Duration::ZERO,
            send_deadline: limits::SEND_DEADLINE,
            mandatory: false,
            stop_on_refusal: false,
            checksums: false,
        }
    }
}

/// The start time and span of one `enqueue` call.
#[derive(Clone)]
struct SendCall {
    since: Instant,
    span: Span,
}

pub(super) struct Window {
    pub(super) limits: WindowLimits,
    pub(super) metrics: QueueMetrics,
    trace_source: Option<TraceSource>,
    encoder: MessageEncoder,
    /// A fair lock, which admits the callers of `enqueue` in the order of their calls.
    enqueue_lock: tokio::sync::Mutex<()>,
    state: Mutex<State>,
    /// The first error that no caller saw. Shared with the confirmations.
    unreported: UnreportedError,
    /// Wakes the caller that waits for room, when messages leave the window.
    room: Notify,
    /// Wakes the worker, when messages enter the window or should stop lingering, or the window is closed.
    pub(super) work: Notify,
    /// Wakes callers of `flush`, when a message is confirmed or has failed.
    progress: Notify,
}

impl Window {
    pub(super) fn new(
        limits: WindowLimits,
        producer_id: Id,
        metrics: QueueMetrics,
        trace_source: Option<TraceSource>,
    ) -> Self {
        let state = State::new(&limits, producer_id, metrics.is_enabled());
        Self {
            unreported: state.unreported.clone(),
            limits,
            metrics,
            trace_source,
            encoder: MessageEncoder::default(),
            enqueue_lock: tokio::sync::Mutex::new(()),
            state: Mutex::new(state),
            room: Notify::new(),
            work: Notify::new(),
            progress: Notify::new(),
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Adds a message to the window. It is encoded eagerly, which keeps the returned future small and cheap
    /// to move.
    pub(super) fn enqueue(&self, mut message: Message) -> impl Future<Output = Result<Confirmation, Error>> {
        let call = self.start_send(std::slice::from_mut(&mut message));
        let size = message.size();
        let payload = validate_sizes(&[size]).map(|()| Payload::Single(self.encode(message)));
        async move {
            let (sender, receiver) = oneshot::channel();
            let result = match payload {
                Ok(payload) => {
                    self.admit(self.item(payload, 1, size, ConfirmationSender::Single(sender), &call)).await
                }
                Err(error) => Err(error),
            };
            self.report_enqueued(1, &call, &result);
            result.map(|()| Confirmation(ConfirmationReceiver::new(receiver, self.unreported.clone())))
        }
    }

    pub(super) fn try_enqueue(&self, mut message: Message) -> Result<Confirmation, Box<NotEnqueued>> {
        let had_no_traceparent = message.traceparent.is_empty();
        let call = self.start_send(std::slice::from_mut(&mut message));
        let size = message.size();
        let (sender, receiver) = oneshot::channel();
        let room = validate_sizes(&[size]).map_err(Some).and_then(|()| {
            // Callers that are already waiting for room go first.
            let guard = self.enqueue_lock.try_lock().map_err(|_| None)?;
            let mut state = self.lock();
            if state.closed {
                return Err(Some(Error::Closed));
            }
            match state.has_room(&self.limits, 1, size) {
                true => Ok((guard, state)),
                false => Err(None),
            }
        });
        match room {
            Ok((_guard, mut state)) => {
                let payload = Payload::Single(self.encode(message));
                state.push(self.item(payload, 1, size, ConfirmationSender::Single(sender), &call));
                drop(state);
                self.report_enqueued(1, &call, &Ok(()));
                Ok(Confirmation(ConfirmationReceiver::new(receiver, self.unreported.clone())))
            }
            Err(error) => {
                if let Some(error) = &error {
                    self.report_enqueued(1, &call, &Err(error.clone()));
                }
                // Wake the worker: the window is full, so waiting messages should stop lingering.
                self.work.notify_one();
                // Return the message as the caller passed it, without the trace context of this attempt.
                if had_no_traceparent {
                    message.traceparent.clear();
                }
                Err(Box::new(NotEnqueued { message, error }))
            }
        }
    }

    pub(super) async fn enqueue_batch(&self, mut messages: Vec<Message>) -> Result<BatchConfirmation, Error> {
        let call = self.start_send(&mut messages);
        let sizes: Vec<usize> = messages.iter().map(Message::size).collect();
        let (sender, receiver) = oneshot::channel();
        let count = messages.len();
        let result = match validate_sizes(&sizes) {
            Ok(()) => {
                let payload =
                    Payload::Batch(messages.into_iter().map(|message| self.encode(message)).collect());
                let confirmation = ConfirmationSender::Batch(sender);
                self.admit(self.item(payload, count, sizes.iter().sum(), confirmation, &call)).await
            }
            Err(error) => Err(error),
        };
        self.report_enqueued(count, &call, &result);
        result.map(|()| BatchConfirmation(ConfirmationReceiver::new(receiver, self.unreported.clone())))
    }

    fn encode(&self, message: Message) -> Bytes {
        self.encoder.encode(message, self.limits.checksums.then_some(&self.metrics.queue))
    }

    /// Starts the span of a call, and sets the trace context of its messages.
    fn start_send(&self, messages: &mut [Message]) -> SendCall {
        let bytes = messages.iter().map(|message| message.body.len()).sum();
        let span = trace::send_span(&self.metrics.queue, messages.len(), bytes);
        for message in messages {
            trace::inject_context(self.trace_source.as_ref(), &span, message);
        }
        SendCall { since: Instant::now(), span }
    }

    /// Wakes the worker if the call's messages entered the window, and reports the result to metrics and
    /// traces.
    fn report_enqueued(&self, count: usize, call: &SendCall, result: &Result<(), Error>) {
        match result {
            Ok(()) => {
                self.work.notify_one();
                self.metrics.report(|metrics, queue| metrics.unconfirmed(queue, count as i64));
            }
            Err(error) => {
                if self.limits.stop_on_refusal {
                    // Close the window: earlier messages are still sent, but later ones are not accepted.
                    self.lock().closed = true;
                }
                trace::record_error(&call.span, error);
                self.metrics.report_send(count, call.since, result);
            }
        }
    }

    fn item(
        &self,
        payload: Payload,
        count: usize,
        bytes: usize,
        confirmation: ConfirmationSender,
        call: &SendCall,
    ) -> UnsentMessages {
        let SendCall { since, span } = call.clone();
        let deadline = since + self.limits.send_deadline;
        let linger_until = since + self.limits.linger;
        // With one batch at a time, sharing a batch saves a round trip whatever the size of the message.
        let shared_max =
            if self.limits.stop_on_refusal { limits::SOLO_BYTES } else { limits::COALESCE_MESSAGE_BYTES_MAX };
        let waiter = EnqueueWaiter { count, ordinal: 0, since, span, deadline, confirmation };
        UnsentMessages { payload, bytes, is_large: bytes > shared_max, linger_until, waiter }
    }

    /// Adds the item as soon as there is room. Cancel safe: a dropped call enqueues nothing.
    async fn admit(&self, item: UnsentMessages) -> Result<(), Error> {
        // The fast path is taken only if no other caller is waiting, which preserves the order of calls.
        let guard = self.enqueue_lock.try_lock().ok();
        if guard.is_some() {
            // A caller that always finds room must yield to the worker now and then. It yields only when a
            // batch is full, because yielding earlier would split the batch.
            if self.lock().has_full_batch() {
                coop::consume_budget().await;
            }
            let mut state = self.lock();
            if !state.closed && state.has_room(&self.limits, item.waiter.count, item.bytes) {
                state.push(item);
                return Ok(());
            }
        }
        // Box the slow path, so that its timer does not enlarge the future of every send.
        Box::pin(self.wait_for_room(item, guard)).await
    }

    /// Waits until the window has room for the item, or until the item's deadline. `guard` is `Some` if the
    /// caller already holds `enqueue_lock`.
    async fn wait_for_room(
        &self,
        item: UnsentMessages,
        guard: Option<tokio::sync::MutexGuard<'_, ()>>,
    ) -> Result<(), Error> {
        let deadline = item.waiter.deadline;
        let mut item = Some(item);
        let admitted = tokio::time::timeout_at(deadline, async {
            let _guard = match guard {
                Some(guard) => guard,
                // Without `unconstrained`, a task that has used up its budget would yield before it has
                // queued for the lock, and a later call could overtake it.
                None => coop::unconstrained(self.enqueue_lock.lock()).await,
            };
            loop {
                {
                    let mut state = self.lock();
                    if state.closed {
                        return Err(Error::Closed);
                    }
                    if let Some(next) =
                        item.take_if(|i| state.has_room(&self.limits, i.waiter.count, i.bytes))
                    {
                        state.push(next);
                        return Ok(());
                    }
                }
                self.work.notify_one();
                self.room.notified().await;
            }
        })
        .await;
        admitted.unwrap_or_else(|_| Err(not_sent()))
    }

    /// Waits until everything in the window is confirmed or has failed. Returns the first error that no
    /// caller saw.
    pub(super) async fn flush(&self) -> Result<(), Error> {
        self.wait_for_results().await;
        self.unreported.take().map_or(Ok(()), Err)
    }

    /// Waits until all messages that are in the window now have a result.
    pub(super) async fn wait_for_results(&self) {
        let target = {
            let mut state = self.lock();
            state.flush_now()
        };
        self.work.notify_one();
        loop {
            // Register before checking the state, so that a result in between is not missed.
            let progress = self.progress.notified();
            tokio::pin!(progress);
            progress.as_mut().enable();
            {
                let state = self.lock();
                if state.oldest_unresolved().is_none_or(|oldest| oldest >= target) {
                    return;
                }
            }
            progress.await;
        }
    }

    fn report(&self, entries: Vec<MetricEvent>) {
        for entry in entries {
            self.metrics.report(|metrics, queue| match entry {
                MetricEvent::LeftWindow(messages) => metrics.unconfirmed(queue, -(messages as i64)),
                MetricEvent::Sent { messages, latency } => metrics.sent(queue, messages, latency),
                MetricEvent::Failed { messages, latency, error } => {
                    metrics.send_failed(queue, messages, &error, latency);
                }
            });
        }
    }

    pub(super) fn close(&self) {
        self.lock().closed = true;
        self.room.notify_one();
        self.work.notify_one();
    }

    /// Whether a failed send has closed a producer with `stop_on_refusal`.
    pub(super) fn has_stopped(&self) -> bool {
        self.limits.stop_on_refusal && self.lock().closed
    }

    pub(super) fn used(&self) -> usize {
        self.lock().used_messages
    }

    /// Reports the buffered metrics and wakes waiting callers, after messages left the window or got a
    /// result. Must be called without holding the state's lock.
    pub(super) fn notify_progress(&self) {
        if self.metrics.is_enabled() {
            let entries = std::mem::take(&mut self.lock().deferred_metrics.entries);
            self.report(entries);
        }
        self.room.notify_one();
        self.progress.notify_waiters();
    }

    /// Fails the sends whose deadline has passed. Returns when it should be called again.
    pub(super) fn expire(&self) -> Instant {
        let now = Instant::now();
        let mut state = self.lock();
        let resolved = state.expire(now);
        let next = state.next_deadline().unwrap_or(now + self.limits.send_deadline);
        drop(state);
        if resolved {
            self.notify_progress();
        }
        next
    }
}

impl Drop for Window {
    /// Reports the remaining messages to the metrics with an unknown outcome, because their results will
    /// never arrive.
    fn drop(&mut self) {
        if self.metrics.is_enabled() {
            let state = self.state.get_mut();
            let unsent = state.unsent.drain().map(|item| item.waiter);
            let mut waiters: Vec<EnqueueWaiter> =
                state.in_flight.drain(..).flat_map(|batch| batch.waiters).collect();
            waiters.extend(unsent);
            for waiter in &mut waiters {
                waiter.fail(&confirmation::producer_dropped(), &mut state.deferred_metrics, &self.unreported);
            }
            state.deferred_metrics.add(MetricEvent::LeftWindow(state.used_messages));
            let entries = std::mem::take(&mut state.deferred_metrics.entries);
            self.report(entries);
        }
    }
}

pub(super) fn not_sent() -> Error {
    Error::Unavailable { message: String::from("the deadline passed before the message could be sent") }
}

/// Validates a batch's size before it gets a number, and rejects one that no queue would accept.
fn validate_sizes(sizes: &[usize]) -> Result<(), Error> {
    let bytes: usize = sizes.iter().sum();
    if sizes.is_empty() {
        return Err(Error::Invalid { message: String::from("a batch needs at least one message") });
    }
    if sizes.len() > limits::BATCH_MESSAGES_MAX {
        let message =
            format!("a batch has at most {} messages, not {}", limits::BATCH_MESSAGES_MAX, sizes.len());
        return Err(Error::Invalid { message });
    }
    let (what, bytes_max) = if sizes.len() == 1 {
        ("message", limits::MESSAGE_BYTES_MAX)
    } else {
        ("batch", limits::BATCH_BYTES_MAX)
    };
    if bytes > bytes_max {
        return Err(Error::Invalid {
            message: format!("a {what} has at most {bytes_max} bytes, not {bytes}"),
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use futures::{FutureExt as _, poll};

    use super::*;
    use crate::router::QueueKey;

    fn window_of(messages: usize, coalesce: usize) -> Window {
        let metrics = QueueMetrics::new(QueueKey { namespace: "default".into(), name: "q".into() }, None);
        let id = Id::from_slice(&[7; 16]).expect("16 bytes");
        Window::new(WindowLimits { messages, coalesce, ..WindowLimits::default() }, id, metrics, None)
    }

    fn use_up_budget() {
        while coop::consume_budget().now_or_never().is_some() {}
    }

    #[tokio::test]
    async fn caller_yields_only_behind_a_full_batch_and_keeps_its_place_meanwhile() {
        let window = window_of(4, 2);
        use_up_budget();
        for body in ["1", "2"] {
            assert!(window.enqueue(body.into()).now_or_never().is_some());
        }
        let mut third = pin!(window.enqueue("3".into()));
        let mut fourth = pin!(window.enqueue("4".into()));
        assert!(poll!(&mut third).is_pending());
        assert_eq!(window.lock().next_frame().len(), 1);
        assert!(poll!(&mut fourth).is_pending(), "the batch has left, but the third message comes first");
        let (fourth, third) = tokio::join!(fourth, third);
        assert!(third.is_ok() && fourth.is_ok());
        let expected = ["3", "4"].map(|body| Message::new(body).encode(None));
        assert_eq!(window.lock().next_frame()[0].messages, expected);
    }

    #[tokio::test]
    async fn caller_that_has_yielded_and_finds_no_room_is_still_first() {
        let window = window_of(1, 1);
        use_up_budget();
        assert!(window.enqueue("1".into()).now_or_never().is_some());
        let mut second = pin!(window.enqueue("2".into()));
        let mut third = pin!(window.enqueue("3".into()));
        assert!(poll!(&mut second).is_pending() && poll!(&mut third).is_pending());
        tokio::task::yield_now().await;
        assert!(poll!(&mut second).is_pending(), "the window is full");
        let first = window.lock().unsent.pop().expect("it was not sent");
        window.lock().fail_item(first, &not_sent());
        window.notify_progress();
        assert!(poll!(&mut third).is_pending() && poll!(&mut second).is_ready());
    }
}
