//! Tracks a consumer's deliveries in flight: those buffered for the application, and those it is processing.
//!
//! Invariant: every delivery that is neither settled nor lost is in `in_flight`, so that a reconnect can
//! report it to the server. Those that the application has not taken yet are also in `ready`, in the order of
//! their arrival.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::task::AtomicWaker;
use parking_lot::Mutex;
use phalanx_proto::v1;
use tokio::time::Instant;

use super::delivery::ReturnReason;
use super::lease::Lease;
use super::settle_queue::LeaseUpdate;
use super::shared_window::SharedWindow;
use crate::error::Error;
use crate::limits;
use crate::metrics::QueueMetrics;
use crate::receive::ReceivedMessage;

/// Maximum number of deliveries in flight, which only a faulty server exceeds. It is twice the largest window
/// for two reasons: a restarted consumer also gets the deliveries of its previous instance, and the server
/// refills the window before the client learns that its settles were applied.
const IN_FLIGHT_MAX: usize = 2 * limits::CONSUMER_WINDOW_MESSAGES_MAX as usize;

/// A message and its lease.
pub(super) type LeasedMessage = (Box<ReceivedMessage>, Arc<Lease>);

pub(super) struct InFlight {
    state: Mutex<State>,
    waker: AtomicWaker,
    /// How long leases are extended automatically, or `None` if they are not.
    max_processing: Option<Duration>,
    metrics: QueueMetrics,
    /// The window that all parts share. `None` unless this is a part of a partitioned queue.
    pub(super) shared_window: Option<Arc<SharedWindow>>,
    /// Whether the consumer is in at-most-once mode. The server never redelivers its messages, so the
    /// application gets them even if their leases have ended.
    pub(super) is_auto_ack: bool,
}

struct State {
    in_flight: BTreeMap<u64, InFlightLease>,
    ready: VecDeque<LeasedMessage>,
    /// The token of the latest delivery, or 0 if there was none.
    last_token: u64,
    /// The consumer's window. A window of 0 messages means that the consumer is paused.
    window: v1::Window,
    window_changed: bool,
    /// Whether the consumer was paused when its stream attached, and has stayed paused since.
    attached_paused: bool,
    lease: Duration,
    strict: bool,
    closing: bool,
    /// `Some` once the consumer has ended. It holds the error until the application has read it.
    ended: Option<Option<Error>>,
}

struct InFlightLease {
    lease: Arc<Lease>,
    extend_until: Option<Instant>,
    /// Whether an extension is outstanding.
    is_extending: bool,
}

impl InFlight {
    pub(super) fn new(window: v1::Window, max_processing: Option<Duration>, metrics: QueueMetrics) -> Self {
        let state = State {
            in_flight: BTreeMap::new(),
            ready: VecDeque::new(),
            last_token: 0,
            window,
            window_changed: false,
            attached_paused: false,
            lease: Duration::ZERO,
            strict: false,
            closing: false,
            ended: None,
        };
        Self {
            state: Mutex::new(state),
            waker: AtomicWaker::new(),
            max_processing,
            metrics,
            shared_window: None,
            is_auto_ack: false,
        }
    }

    /// Polls for the next delivery for the application. Yields `None` when the consumer has ended.
    pub(super) fn poll_next(&self, cx: &mut Context<'_>) -> Poll<Option<Result<LeasedMessage, Error>>> {
        self.waker.register(cx.waker());
        let now = Instant::now();
        let mut state = self.state.lock();
        while let Some((received, lease)) = state.ready.pop_front() {
            if !self.is_auto_ack && lease.is_lost(now) {
                lease.abandon();
                continue;
            }
            // `max_processing` starts again when the application takes the delivery.
            if let Some(entry) = state.in_flight.get_mut(&lease.token) {
                entry.extend_until = self.max_processing.map(|max| now + max);
            }
            return Poll::Ready(Some(Ok((received, lease))));
        }
        let closing = state.closing;
        match &mut state.ended {
            None if closing => Poll::Ready(None),
            None => Poll::Pending,
            Some(error) => Poll::Ready(error.take().map(Err)),
        }
    }

    /// Removes the deliveries that the application has not taken.
    pub(super) fn take_ready(&self) -> Vec<Arc<Lease>> {
        self.state.lock().ready.drain(..).map(|(_, lease)| lease).collect()
    }

    /// Processes the first frame of a stream. Drops the leases that were lost while the consumer was
    /// disconnected, except those with an outstanding settle.
    pub(super) fn stream_attached(&self, attached: &v1::ConsumerAttached) {
        let mut state = self.state.lock();
        state.lease = Duration::from_millis(attached.lease_ms);
        state.strict = attached.strict;
        let mut lost = Vec::new();
        for token in &attached.lost {
            if state.in_flight.get(token).is_some_and(|entry| !entry.lease.is_settling()) {
                lost.extend(state.in_flight.remove(token));
            }
        }
        drop(state);
        self.report_left(lost.len());
        lost.into_iter().for_each(|entry| self.mark_lost(&entry, ReturnReason::ConsumerLost));
    }

    /// Whether the whole queue is one ordering group.
    pub(super) fn is_strict(&self) -> bool {
        self.state.lock().strict
    }

    /// Adds deliveries. Returns the leases that a paused consumer must release: they arrived because it
    /// cannot attach with a window of 0. Fails if there are more deliveries than any window allows, or if one
    /// cannot be decoded.
    pub(super) fn add(&self, deliveries: Vec<v1::Delivery>) -> Result<Vec<Arc<Lease>>, &'static str> {
        let now = Instant::now();
        let mut added = Vec::with_capacity(deliveries.len());
        let mut unwanted = Vec::new();
        let mut state = self.state.lock();
        let mut result = Ok(());
        for delivery in deliveries {
            let deadline = now + Duration::from_millis(delivery.lease_left_ms);
            if let Some(entry) = state.in_flight.get(&delivery.token) {
                // The server resent a known delivery after a reconnect. Do not hand it out twice.
                entry.lease.set_deadline(deadline);
                continue;
            }
            if state.in_flight.len() >= IN_FLIGHT_MAX {
                result = Err("more deliveries than the window allows");
                break;
            }
            let token = delivery.token;
            let redelivery = delivery.redelivery;
            state.last_token = token;
            let Ok(received) = ReceivedMessage::read(delivery).map(Box::new) else {
                result = Err("a message that cannot be read");
                break;
            };
            let mut lease = Lease::new(token, deadline, state.lease);
            lease.room =
                self.shared_window.as_ref().map(|window| window.occupy(1, received.message.size() as u64));
            let lease = Arc::new(lease);
            let extend_until = self.max_processing.map(|max| now + max);
            let entry = InFlightLease { lease: lease.clone(), extend_until, is_extending: false };
            state.in_flight.insert(token, entry);
            added.push(redelivery);
            match state.attached_paused {
                true => unwanted.push(lease),
                false => state.ready.push_back((received, lease)),
            }
        }
        drop(state);
        self.waker.wake();
        self.metrics.report(|metrics, queue| {
            metrics.in_hand(queue, added.len() as i64);
            added.into_iter().for_each(|why| metrics.delivered(queue, ReturnReason::of_redelivery(why)));
        });
        result.map(|()| unwanted)
    }

    /// Records that the server has ended a lease.
    pub(super) fn lease_ended(&self, ended: &v1::LeaseEnded) {
        let held = self.state.lock().in_flight.remove(&ended.token);
        if let Some(entry) = held {
            self.report_left(1);
            self.mark_lost(&entry, ReturnReason::from_wire(ended.reason));
        }
    }

    /// Marks a lease as lost and reports it. Must be called without the lock, because it calls the metrics.
    fn mark_lost(&self, entry: &InFlightLease, reason: ReturnReason) {
        let was_in_use = entry.lease.is_in_use();
        entry.lease.mark_lost(reason);
        if was_in_use {
            self.metrics.report(|metrics, queue| metrics.lease_lost(queue, reason));
        }
    }

    /// Reports that `count` deliveries are out of flight. Must be called without the lock, because it calls
    /// the metrics.
    fn report_left(&self, count: usize) {
        if count > 0 {
            self.metrics.report(|metrics, queue| metrics.in_hand(queue, -(count as i64)));
        }
    }

    /// Applies the results of settles and extensions.
    pub(super) fn apply_updates(&self, updates: Vec<LeaseUpdate>) {
        let mut state = self.state.lock();
        let default_lease = state.lease;
        let before = state.in_flight.len();
        for update in updates {
            match update {
                LeaseUpdate::Ended { token, lost } => {
                    if let Some(entry) = state.in_flight.remove(&token)
                        && lost
                    {
                        entry.lease.mark_lost(ReturnReason::Expired);
                    }
                }
                LeaseUpdate::Extended { token, sent_at, lease_ms } => {
                    if let Some(entry) = state.in_flight.get_mut(&token) {
                        let lease =
                            if lease_ms == 0 { default_lease } else { Duration::from_millis(lease_ms) };
                        entry.is_extending = false;
                        entry.lease.set_deadline(sent_at + lease);
                    }
                }
            }
        }
        let left = before - state.in_flight.len();
        drop(state);
        self.report_left(left);
    }

    /// The tokens of all deliveries in flight, as ranges that contain no other token.
    pub(super) fn tokens(&self) -> Vec<v1::TokenRange> {
        let mut ranges: Vec<v1::TokenRange> = Vec::new();
        for token in self.state.lock().in_flight.keys().copied() {
            match ranges.last_mut() {
                Some(range) if range.last + 1 == token => range.last = token,
                _ => ranges.push(v1::TokenRange { first: token, last: token }),
            }
        }
        ranges
    }

    pub(super) fn last_token(&self) -> u64 {
        self.state.lock().last_token
    }

    /// How often to call `sweep`.
    pub(super) fn sweep_interval(&self) -> Duration {
        (self.state.lock().lease / 6).clamp(Duration::from_millis(10), Duration::from_secs(5))
    }

    /// Returns the leases that are due for extension, which is after half of their time. Also forgets
    /// deliveries that were dropped and whose leases have ended.
    pub(super) fn sweep(&self) -> Vec<Arc<Lease>> {
        let now = Instant::now();
        let mut state = self.state.lock();
        let half = state.lease / 2;
        let before = state.in_flight.len();
        state.in_flight.retain(|_, entry| {
            entry.lease.is_in_use() || entry.lease.is_settling() || entry.lease.deadline() > now
        });
        let mut due = Vec::new();
        for entry in state.in_flight.values_mut() {
            let allowed = entry.extend_until.is_some_and(|until| now < until);
            if allowed
                && !entry.is_extending
                && entry.lease.is_in_use()
                && entry.lease.deadline() <= now + half
            {
                entry.is_extending = true;
                due.push(entry.lease.clone());
            }
        }
        let left = before - state.in_flight.len();
        drop(state);
        self.report_left(left);
        due
    }

    pub(super) fn set_window(&self, window: v1::Window) {
        let mut state = self.state.lock();
        state.window = window;
        state.window_changed = true;
        state.attached_paused &= window.messages == 0;
    }

    /// The window for the next attach. In an attach, 0 messages would mean the default window, so a paused
    /// consumer asks for one message, and changes that to 0 as soon as it is attached.
    pub(super) fn window_for_attach(&self) -> v1::Window {
        let mut state = self.state.lock();
        let is_paused = state.window.messages == 0;
        state.window_changed = is_paused;
        state.attached_paused = is_paused;
        if is_paused { v1::Window { messages: 1, bytes: 1 } } else { state.window }
    }

    pub(super) fn changed_window(&self) -> Option<v1::Window> {
        let mut state = self.state.lock();
        std::mem::take(&mut state.window_changed).then_some(state.window)
    }

    pub(super) fn has_changed_window(&self) -> bool {
        self.state.lock().window_changed
    }

    /// Starts a graceful close: the application gets no more deliveries.
    pub(super) fn close(&self) {
        let mut state = self.state.lock();
        state.closing = true;
        state.ready.clear();
        drop(state);
        self.waker.wake();
    }

    pub(super) fn is_closing(&self) -> bool {
        self.state.lock().closing
    }

    /// Ends the consumer and marks all leases as lost. `error` is `None` if the application closed it.
    pub(super) fn end(&self, error: Option<Error>) {
        let mut state = self.state.lock();
        let closed_by_client = error.is_none();
        if state.ended.is_none() {
            state.ended = Some(error);
        }
        let entries = std::mem::take(&mut state.in_flight);
        drop(state);
        self.waker.wake();
        self.report_left(entries.len());
        for entry in entries.values() {
            match closed_by_client {
                true => entry.lease.mark_lost(ReturnReason::ConsumerClosed),
                false => self.mark_lost(entry, ReturnReason::ConsumerClosed),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::router::QueueKey;

    #[tokio::test]
    async fn a_delivery_whose_lease_has_ended_reaches_the_application_only_with_auto_ack() {
        for is_auto_ack in [false, true] {
            let queue = QueueKey { namespace: "default".into(), name: "q".into() };
            let mut in_flight = InFlight::new(v1::Window::default(), None, QueueMetrics::new(queue, None));
            in_flight.is_auto_ack = is_auto_ack;
            in_flight.add(vec![v1::Delivery { token: 7, ..v1::Delivery::default() }]).unwrap();
            in_flight.lease_ended(&v1::LeaseEnded { token: 7, ..v1::LeaseEnded::default() });
            let next = in_flight.poll_next(&mut Context::from_waker(std::task::Waker::noop()));
            assert_eq!((next.is_ready(), in_flight.last_token()), (is_auto_ack, 7));
        }
    }

    #[tokio::test]
    async fn what_an_earlier_self_had_in_hand_is_taken_whatever_the_window_is_now() {
        let queue = QueueKey { namespace: "default".into(), name: "q".into() };
        let in_flight =
            InFlight::new(v1::Window { messages: 1, bytes: 1 }, None, QueueMetrics::new(queue, None));
        let delivery = |token| v1::Delivery { token, lease_left_ms: 60_000, ..v1::Delivery::default() };
        let all = u64::from(limits::CONSUMER_WINDOW_MESSAGES_MAX);
        assert!(in_flight.add((1..=all).map(delivery).collect()).is_ok());
        assert_eq!(in_flight.tokens(), [v1::TokenRange { first: 1, last: all }]);
        assert!(
            in_flight.add((all + 1..=3 * all).map(delivery).collect()).is_err(),
            "no server gives so many"
        );
    }
}
