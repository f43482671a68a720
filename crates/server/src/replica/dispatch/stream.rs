//! The stream of one consumer: a bounded channel from the apply path to the task that writes to the client.
//!
//! The sender never waits. If the consumer reads too slowly, the dispatcher ends the stream instead. The end
//! has a signal of its own, so that the task notices it even while it takes no events.

use std::future::Future;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use phalanx_state_machine::ids::{Id128, QueueUid, Token};
use phalanx_state_machine::reply::{Delivery, ReturnReason};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use super::GroupRegistry;

/// Maximum number of buffered events for one stream, whatever its window. 65,536 is the largest window
/// (`WINDOW_MESSAGES_MAX`).
pub const EVENTS_MAX: usize = 2 * 65_536 + SPARE_EVENTS;
/// Capacity beyond two events for each message of the window: see [`event_limit`].
const SPARE_EVENTS: usize = 64;

/// An event for a consumer.
#[derive(Clone, Debug, PartialEq)]
pub enum StreamEvent {
    /// A message was leased to the consumer.
    Deliver(Delivery),
    /// A lease ended without a settle by the consumer, for example because it expired.
    LeaseEnded {
        /// The token of the lease.
        token: Token,
        /// Why it ended.
        reason: ReturnReason,
    },
    /// A drain of the consumer's credit is complete. All its deliveries precede this event.
    Drained,
}

/// Why the dispatcher ended a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamEnd {
    /// A newer stream of the same consumer is attached.
    Replaced,
    /// The state machine detached the consumer, for example at the start of a term. The consumer should
    /// attach again.
    Detached,
    /// The queue was deleted.
    QueueGone,
    /// The consumer's hold (its exclusive use of an ordering group) has ended.
    HoldEnded,
    /// The consumer read its events too slowly. It should attach again.
    Overflow,
    /// This node no longer leads, or the queue moves to another shard. The consumer should attach at the
    /// leader.
    LeaderChanged,
}

/// The sending half of a stream, kept by the dispatcher.
pub(super) struct StreamSender {
    /// The number of the consumer's attach, which rises with each reconnect.
    incarnation: u64,
    /// The dispatcher's id of this stream. Unlike the incarnation, it also differs for a retried attach.
    registration: u64,
    events: mpsc::Sender<StreamEvent>,
    /// The current limit on buffered events. It follows the consumer's window, while the channel's capacity
    /// is fixed.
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
        // A sender is dropped without a reason only together with the whole dispatcher.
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

    /// Buffers an event without waiting.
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

/// Creates both halves of a stream. Its limit is [`EVENTS_MAX`] until the consumer is attached.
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

/// Maximum number of buffered events for a consumer with `in_flight_count` messages in flight. Each of these
/// leases may end and be granted again before the consumer reads, which makes two events.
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

    /// Takes all buffered events without waiting.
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

    /// Whether this stream replaced one with the same incarnation. The replaced stream may already be
    /// attached, and the state machine cannot distinguish the two.
    #[must_use]
    pub fn is_replacement(&self) -> bool {
        self.is_replacement
    }

    /// Sets the limit on buffered events, once the consumer is attached with this window. Leases that are
    /// resent after a reconnect are already in the buffer, and may exceed the window.
    pub fn set_attached(&self, window_messages: u32) {
        let in_flight_count = self.events.len().max(window_messages as usize);
        self.events_max.store(event_limit(in_flight_count), Ordering::Relaxed);
    }

    /// Adapts the limit to a new window. A smaller window does not lower it, since that could end a stream
    /// that has stayed within its earlier window.
    pub fn set_window(&self, window_messages: u32) {
        self.events_max.fetch_max(event_limit(window_messages as usize), Ordering::Relaxed);
    }

    /// Why the dispatcher ended the stream, or `None` while the stream is open.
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
