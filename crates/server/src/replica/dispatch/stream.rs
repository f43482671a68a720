//! The stream of one consumer: a bounded channel from the apply path to the task that writes to the client.

use std::future::Future;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use phalanx_state_machine::ids::{Id128, QueueUid, Token};
use phalanx_state_machine::reply::{Delivery, ReturnReason};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::GroupRegistry;

/// Most events that may wait for one stream, whatever its window.
pub const EVENTS_MAX: usize = 2 * 65_536 + SPARE_EVENTS;
/// Room beyond two events for each message of the window: see [`event_limit`].
const SPARE_EVENTS: usize = 64;

/// An event for a consumer.
#[derive(Clone, Debug, PartialEq)]
pub enum StreamEvent {
    /// A message was leased to the consumer.
    Deliver(Delivery),
    /// A lease ended without the consumer's doing.
    LeaseEnded {
        /// The token of the lease.
        token: Token,
        /// Why it ended.
        reason: ReturnReason,
    },
    /// All deliveries of a drain came before this.
    Drained,
}

/// Why the dispatcher ended a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamEnd {
    /// A newer stream of the same consumer is attached.
    Replaced,
    /// The machine detached the consumer, as at the start of a term. It should attach again.
    Detached,
    /// The queue was deleted.
    QueueGone,
    /// The consumer's hold on its group has ended.
    HoldEnded,
    /// The consumer read its events too slowly. It should attach again.
    Overflow,
    /// This node no longer leads, or the queue moves to another shard. The consumer should attach at the
    /// leader.
    LeaderChanged,
}

/// The sending half of a stream, kept by the dispatcher.
pub(super) struct StreamSender {
    incarnation: u64,
    registration: u64,
    events: mpsc::Sender<StreamEvent>,
    events_max: Arc<AtomicUsize>,
    end: Arc<EndSignal>,
}

#[derive(Default)]
struct EndSignal {
    reason: OnceLock<StreamEnd>,
    token: CancellationToken,
}

impl EndSignal {
    fn reason(&self) -> StreamEnd {
        // A sender is dropped only when it is ended, or together with the whole dispatcher.
        self.reason.get().copied().unwrap_or(StreamEnd::LeaderChanged)
    }
}

/// The stream's buffer is full.
pub(super) struct BufferFull;

impl StreamSender {
    pub(super) fn incarnation(&self) -> u64 {
        self.incarnation
    }

    pub(super) fn registration(&self) -> u64 {
        self.registration
    }

    pub(super) fn offer(&self, event: StreamEvent) -> Result<(), BufferFull> {
        let waiting = self.events.max_capacity() - self.events.capacity();
        if waiting >= self.events_max.load(Ordering::Relaxed) {
            return Err(BufferFull);
        }
        self.events.try_send(event).map_err(|_| BufferFull)
    }

    /// Ends the stream. If it is ended twice, the first reason counts.
    pub(super) fn end(self, reason: StreamEnd) {
        let _ = self.end.reason.set(reason);
        self.end.token.cancel();
    }
}

/// The receiving half of a stream, kept by the stream's task. Dropping it unregisters the stream.
pub struct StreamEvents {
    registry: Weak<GroupRegistry>,
    uid: QueueUid,
    consumer: Id128,
    registration: u64,
    is_replacement: bool,
    events: mpsc::Receiver<StreamEvent>,
    events_max: Arc<AtomicUsize>,
    end: Arc<EndSignal>,
}

pub(super) fn open(
    registry: Weak<GroupRegistry>,
    uid: QueueUid,
    consumer: Id128,
    incarnation: u64,
    registration: u64,
) -> (StreamSender, StreamEvents) {
    let (sender, receiver) = mpsc::channel(EVENTS_MAX);
    let events_max = Arc::new(AtomicUsize::new(EVENTS_MAX));
    let end = Arc::new(EndSignal::default());
    let slot = StreamSender {
        incarnation,
        registration,
        events: sender,
        events_max: Arc::clone(&events_max),
        end: Arc::clone(&end),
    };
    let events = StreamEvents {
        registry,
        uid,
        consumer,
        registration,
        is_replacement: false,
        events: receiver,
        events_max,
        end,
    };
    (slot, events)
}

/// Most events that may wait for a consumer with so many messages in flight. Each of these leases may end and
/// be granted again before the consumer reads.
fn event_limit(in_flight_count: usize) -> usize {
    in_flight_count.saturating_mul(2).saturating_add(SPARE_EVENTS).min(EVENTS_MAX)
}

impl StreamEvents {
    /// Takes up to `count_max` events, in order. Waits for the first one. Cancel safe.
    ///
    /// # Errors
    /// Why the stream ended. Events from before its end are returned first.
    pub async fn take(&mut self, events: &mut Vec<StreamEvent>, count_max: usize) -> Result<(), StreamEnd> {
        if self.events.recv_many(events, count_max).await > 0 { Ok(()) } else { Err(self.end.reason()) }
    }

    /// Takes all events that wait now.
    pub fn take_waiting(&mut self, events: &mut Vec<StreamEvent>) {
        events.extend(std::iter::from_fn(|| self.events.try_recv().ok()));
    }

    /// Resolves when the stream was ended by the dispatcher.
    pub fn ended(&self) -> impl Future<Output = StreamEnd> + Send + use<> {
        let end = Arc::clone(&self.end);
        async move {
            end.token.cancelled().await;
            end.reason()
        }
    }

    pub(super) fn into_replacement(mut self) -> Self {
        self.is_replacement = true;
        self
    }

    /// Whether this stream replaced one with the same incarnation. That one may be attached already, and the
    /// machine does not tell them apart.
    #[must_use]
    pub fn is_replacement(&self) -> bool {
        self.is_replacement
    }

    /// Sets the limit of waiting events, once the consumer is attached with this window. Messages that it had
    /// in flight before are waiting in the buffer by now, and may be more than the window.
    pub fn set_attached(&self, window_messages: u32) {
        let in_flight_count = self.events.len().max(window_messages as usize);
        self.events_max.store(event_limit(in_flight_count), Ordering::Relaxed);
    }

    /// Adapts the limit to a new window. A smaller window does not lower it, since that could end a stream
    /// that has kept its limits.
    pub fn set_window(&self, window_messages: u32) {
        self.events_max.fetch_max(event_limit(window_messages as usize), Ordering::Relaxed);
    }

    /// Why the dispatcher ended the stream; `None` while it has not.
    #[must_use]
    pub fn end_reason(&self) -> Option<StreamEnd> {
        self.end.reason.get().copied()
    }
}

impl Drop for StreamEvents {
    fn drop(&mut self) {
        if let Some(registry) = self.registry.upgrade() {
            registry.unregister_stream(self.uid, self.consumer, self.registration);
        }
    }
}
