//! The state of a producer's window: the unsent messages and the batches in flight.
//!
//! Invariants: messages leave `unsent` in FIFO order, and batches leave `in_flight` in the order of their
//! numbers, which are consecutive. `used_messages` and `used_bytes` cover both. A numbered batch is retried
//! until the server responds, even if its callers have already timed out with an unknown outcome.

use std::collections::VecDeque;

use bytes::Bytes;
use phalanx_proto::v1;
use tokio::time::Instant;

use super::confirmation::UnreportedError;
use super::deferred_metrics::{DeferredMetrics, MetricEvent};
use super::unsent::{EnqueueWaiter, Payload, UnsentMessages, UnsentQueue};
use super::window::{WindowLimits, not_sent};
use crate::error::Error;
use crate::id::Id;
use crate::limits;

/// Messages that are sent under one batch number.
pub(super) struct Batch {
    pub(super) number: u64,
    /// The encoded messages.
    pub(super) messages: Vec<Bytes>,
    pub(super) bytes: usize,
    pub(super) waiters: Vec<EnqueueWaiter>,
    /// Whether the batch was sent on a stream that ended without confirming it, so that it may have been
    /// appended.
    pub(super) outcome_unknown: bool,
}

pub(super) struct State {
    pub(super) producer_id: Id,
    pub(super) next_number: u64,
    pub(super) unsent: UnsentQueue,
    pub(super) in_flight: VecDeque<Batch>,
    /// How many batches at the front of `in_flight` were sent on the current stream.
    pub(super) sent_count: usize,
    pub(super) coalesce: usize,
    mandatory: bool,
    /// Whether [`ProducerBuilder::stop_on_refusal`](super::ProducerBuilder::stop_on_refusal) is set.
    pub(super) stop_on_refusal: bool,
    /// Whether a failed send has stopped the producer, because of `stop_on_refusal`.
    pub(super) has_stopped: bool,
    coalesce_bytes: usize,
    /// Messages with a lower ordinal are being flushed, and do not linger.
    flush_before: u64,
    /// Whether a caller found the window full. Lingering is then useless, because no message can join a batch
    /// before another leaves the window.
    window_full: bool,
    /// The number of consecutive streams that ended with a gap in the batch numbers.
    pub(super) gap_count: u32,
    pub(super) used_messages: usize,
    pub(super) used_bytes: usize,
    next_ordinal: u64,
    pub(super) unreported: UnreportedError,
    pub(super) closed: bool,
    pub(super) deferred_metrics: DeferredMetrics,
}

impl State {
    /// Creates an empty window state. `has_metrics` says whether metric events are collected.
    pub(super) fn new(limits: &WindowLimits, producer_id: Id, has_metrics: bool) -> Self {
        Self {
            producer_id,
            next_number: 1,
            unsent: UnsentQueue::default(),
            in_flight: VecDeque::new(),
            sent_count: 0,
            coalesce: limits.coalesce,
            coalesce_bytes: limits.coalesce_bytes,
            mandatory: limits.mandatory,
            stop_on_refusal: limits.stop_on_refusal,
            has_stopped: false,
            flush_before: 0,
            window_full: false,
            gap_count: 0,
            used_messages: 0,
            used_bytes: 0,
            next_ordinal: 0,
            unreported: UnreportedError::default(),
            closed: false,
            deferred_metrics: DeferredMetrics { is_enabled: has_metrics, ..DeferredMetrics::default() },
        }
    }

    /// Ends the lingering of all waiting messages. Returns the ordinal of the next message.
    pub(super) fn flush_now(&mut self) -> u64 {
        self.flush_before = self.next_ordinal;
        self.next_ordinal
    }

    /// Whether the producer is closed and its window is empty.
    pub(super) fn is_finished(&self) -> bool {
        self.closed && self.unsent.is_empty() && self.in_flight.is_empty()
    }

    /// Whether the window has room for `count` messages of `bytes` in total. If not, waiting messages stop
    /// lingering.
    pub(super) fn has_room(&mut self, limits: &WindowLimits, count: usize, bytes: usize) -> bool {
        // An empty window accepts any size. Otherwise a batch larger than the window would wait forever.
        let messages = self.used_messages == 0 || self.used_messages + count <= limits.messages;
        let bytes = self.used_bytes == 0 || self.used_bytes + bytes <= limits.bytes;
        self.window_full = !(messages && bytes);
        messages && bytes
    }

    pub(super) fn push(&mut self, mut item: UnsentMessages) {
        item.waiter.ordinal = self.next_ordinal;
        self.next_ordinal += 1;
        self.used_messages += item.waiter.count;
        self.used_bytes += item.bytes;
        self.unsent.push(item);
    }

    /// Whether a batch can be sent on the current stream right now.
    pub(super) fn has_batch_to_send(&self, now: Instant) -> bool {
        if self.stop_on_refusal && self.sent_count > 0 {
            return false;
        }
        match self.in_flight.get(self.sent_count) {
            Some(next) => self.can_follow(next.bytes),
            None if self.in_flight.len() >= limits::BATCHES_IN_FLIGHT_MAX => false,
            None => self.unsent.front().is_some_and(|item| {
                self.can_follow(item.bytes) && self.lingers_until().is_none_or(|due| due <= now)
            }),
        }
    }

    /// When the first unsent message stops lingering. `None` if it does not linger, or if there is none.
    pub(super) fn lingers_until(&self) -> Option<Instant> {
        let first = self.unsent.front()?;
        let skips_linger = self.window_full || self.closed || first.waiter.ordinal < self.flush_before;
        (!self.has_full_batch() && !skips_linger).then_some(first.linger_until)
    }

    /// Whether the next batch is complete, so that waiting for more messages would gain nothing.
    pub(super) fn has_full_batch(&self) -> bool {
        self.unsent.len() >= self.coalesce
            || self.unsent.bytes() >= self.coalesce_bytes
            || self.unsent.has_solo()
    }

    /// Whether a batch of this size may be pipelined behind the previous one. Large batches are sent alone,
    /// so that a frame that is rejected for its size identifies the batch.
    fn can_follow(&self, bytes: usize) -> bool {
        let before = self.sent_count.checked_sub(1).and_then(|last| self.in_flight.get(last));
        before.is_none_or(|before| before.bytes <= limits::SOLO_BYTES && bytes <= limits::SOLO_BYTES)
    }

    /// Whether there is anything to send or resend, so that a stream is needed.
    pub(super) fn has_work(&self) -> bool {
        !self.in_flight.is_empty() || !self.unsent.is_empty()
    }

    /// Builds the next frame, up to the target frame size: first the batches to resend from earlier streams,
    /// then new batches of unsent messages.
    pub(super) fn next_frame(&mut self) -> Vec<v1::ProducerBatch> {
        let now = Instant::now();
        let mut frame = Vec::new();
        let mut bytes = 0;
        while bytes < limits::FRAME_BYTES && self.has_batch_to_send(now) {
            if self.sent_count == self.in_flight.len() {
                self.start_next_batch();
            }
            let batch = &self.in_flight[self.sent_count];
            bytes += batch.bytes;
            frame.push(v1::ProducerBatch {
                number: batch.number,
                messages: batch.messages.clone(),
                mandatory: self.mandatory,
            });
            self.sent_count += 1;
        }
        frame
    }

    /// Combines the first unsent messages into a new numbered batch.
    fn start_next_batch(&mut self) {
        let first = self.unsent.pop().expect("the caller checked that there is one");
        let can_share = first.can_share_batch();
        let calls_max = if can_share { self.coalesce.min(1 + self.unsent.len()) } else { 1 };
        let mut batch = Batch {
            number: self.next_number,
            messages: Vec::with_capacity(calls_max),
            bytes: first.bytes,
            waiters: Vec::with_capacity(calls_max),
            outcome_unknown: false,
        };
        batch.waiters.push(first.waiter);
        match first.payload {
            Payload::Batch(messages) => batch.messages = messages,
            Payload::Single(message) => {
                batch.messages.push(message);
                if can_share {
                    self.coalesce_into(&mut batch);
                }
            }
        }
        self.next_number += 1;
        self.in_flight.push_back(batch);
    }

    fn coalesce_into(&mut self, batch: &mut Batch) {
        while batch.messages.len() < self.coalesce {
            let fits = |item: &UnsentMessages| {
                item.can_share_batch() && batch.bytes + item.bytes <= self.coalesce_bytes
            };
            let Some(item) = self.unsent.pop_if(fits) else { return };
            if let Payload::Single(message) = item.payload {
                batch.messages.push(message);
            }
            batch.bytes += item.bytes;
            batch.waiters.push(item.waiter);
        }
    }

    /// Frees the room that a batch takes in the window.
    pub(super) fn release(&mut self, batch: &Batch) {
        self.used_messages -= batch.messages.len();
        self.used_bytes -= batch.bytes;
        self.deferred_metrics.add(MetricEvent::LeftWindow(batch.messages.len()));
    }

    /// Fails a message that never got a batch number.
    pub(super) fn fail_item(&mut self, mut item: UnsentMessages, error: &Error) {
        self.used_messages -= item.waiter.count;
        self.used_bytes -= item.bytes;
        self.deferred_metrics.add(MetricEvent::LeftWindow(item.waiter.count));
        item.waiter.fail(error, &mut self.deferred_metrics, &self.unreported);
    }

    /// The ordinal of the oldest `enqueue` call that has no result yet.
    pub(super) fn oldest_unresolved(&self) -> Option<u64> {
        let is_unresolved = |waiter: &&EnqueueWaiter| waiter.confirmation.is_unresolved();
        let numbered = self.in_flight.iter().flat_map(|batch| &batch.waiters).find(is_unresolved);
        numbered.or_else(|| self.unsent.front().map(|item| &item.waiter)).map(|waiter| waiter.ordinal)
    }

    /// The deadline of the oldest `enqueue` call that has no result yet.
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        let is_unresolved = |waiter: &&EnqueueWaiter| waiter.confirmation.is_unresolved();
        let numbered = self.in_flight.iter().flat_map(|batch| &batch.waiters).find(is_unresolved);
        numbered.or_else(|| self.unsent.front().map(|item| &item.waiter)).map(|waiter| waiter.deadline)
    }

    /// Fails all sends whose deadline has passed, and returns whether there were any. Deadlines increase in
    /// the order of enqueuing, except for callers that waited for room.
    pub(super) fn expire(&mut self, now: Instant) -> bool {
        let mut resolved = false;
        let unknown =
            || Error::OutcomeUnknown { message: String::from("no confirmation before the deadline") };
        // The callers time out, but their batch stays in flight: dropping it would leave a gap in the
        // numbers.
        for waiter in self.in_flight.iter_mut().flat_map(|batch| &mut batch.waiters) {
            if waiter.confirmation.is_unresolved() && waiter.deadline <= now {
                waiter.fail(&unknown(), &mut self.deferred_metrics, &self.unreported);
                resolved = true;
            }
        }
        while let Some(item) = self.unsent.pop_if(|item| item.waiter.deadline <= now) {
            self.fail_item(item, &not_sent());
            resolved = true;
        }
        if resolved {
            self.stop();
        }
        resolved
    }
}
