//! One consumer: a stream of Phalanx, and the window that keeps it just ahead of the client.
//!
//! A prefetch count knows no bytes, and may be unlimited. The gateway keeps no body that it has written, so
//! the window is what the client holds plus a bounded read-ahead. A client that does not read costs no more.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use futures::{FutureExt as _, StreamExt as _};
use phalanx_client::limits::{BATCH_MESSAGES_MAX, MESSAGE_BYTES_MAX};
use phalanx_client::{Consumer, Error, Settlement};
use phalanx_gateway::metrics::GaugeGuard;
use phalanx_gateway::objects::Stored;
use phalanx_gateway::{ConnectionGuard, ConsumerGuard};

use super::read_ahead::ReadAhead;
use super::source::DeliverySource;
use crate::codec::method::BasicConsume;
use crate::connection::Connection;
use crate::limits::UNACKED_MAX;
use crate::topology::{DeclaredTimeout, QueueStatus};

/// The read-ahead is between one and four times this, so that the window seldom changes.
const AHEAD_BYTES: u64 = 2 * 1024 * 1024;
/// The same in messages is its bytes divided by this. It must hold the batches that are stored before the
/// window moves: what is beyond it waits in the queue, where it expires or is cut by a length limit.
const AHEAD_BYTES_PER_MESSAGE: u64 = 256;
const AHEAD_MESSAGES_MIN: u64 = BATCH_MESSAGES_MAX as u64;
const _: () = assert!(AHEAD_BYTES / AHEAD_BYTES_PER_MESSAGE >= 8 * BATCH_MESSAGES_MAX as u64);
/// In place of [`AHEAD_BYTES`] while half of the node's memory for deliveries is used.
const AHEAD_BYTES_MIN: u64 = 16 * 1024;
/// Where that memory is small, the read-ahead is at most this fraction of it. Else a few consumers would fill
/// it at once, and clients that do read would get messages that were released before.
const AHEAD_DIVISOR: u64 = 128;
/// The longest that a queue allows. Deliveries of a gateway that dies return after the queue's `resume`.
const LEASE: Duration = Duration::from_secs(12 * 3600);
/// How long leases are extended: a client may keep a delivery for as long as its channel is open.
const PROCESSING_MAX: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ConsumerState {
    Active,
    /// Other clients shall get the messages: the channel's shared prefetch count is used up, or the node has
    /// no memory for messages that this client does not read.
    Paused {
        has_missed_turn: bool,
    },
    /// Only there until the client has settled what it holds.
    Cancelled,
}

pub(super) struct QueueConsumer {
    pub(super) tag: String,
    pub(super) queue: Arc<str>,
    pub(super) no_ack: bool,
    pub(super) source: DeliverySource,
    pub(super) timeout: Option<DeclaredTimeout>,
    pub(super) state: ConsumerState,
    pub(super) waiting: ReadAhead,
    /// Deliveries that the client holds.
    pub(super) unacked_count: u32,
    pub(super) unacked_bytes: u64,
    pub(super) last_settlements: LastSettlements,
    /// Whether the window has room for the largest message.
    pub(super) is_widened: bool,
    pub(super) has_delivered_since_tick: bool,
    pub(super) is_scheduled: bool,
    /// The last releases of a consumer that is not active.
    last_releases: LastSettlements,
    pub(super) prefetch: u16,
    pub(super) is_exclusive: bool,
    pub(super) listing: ConsumerGuard,
    auto_delete: bool,
    window: (u32, u64),
    stream: Consumer,
    connection: Arc<Connection>,
    _counted: GaugeGuard,
}

/// A queue, or each of its parts, answers settles in order. So the last one of each stands for all.
#[derive(Default)]
pub(super) struct LastSettlements(Vec<Settlement>);

impl LastSettlements {
    pub(super) fn add(&mut self, settlement: Settlement) {
        match self.0.iter_mut().find(|earlier| settlement.follows(earlier)) {
            Some(earlier) => *earlier = settlement,
            None => self.0.push(settlement),
        }
    }
}

impl QueueConsumer {
    pub(super) async fn open(
        connection: &Arc<Connection>,
        channel: &ConnectionGuard,
        method: &BasicConsume,
        queue: QueueStatus,
        (prefetch, shared_prefetch): (u16, u16),
        priority: u32,
    ) -> Result<Self, Error> {
        let (prefetch, shared_prefetch) = if method.no_ack { (0, 0) } else { (prefetch, shared_prefetch) };
        let ahead = ahead_bytes(connection);
        let messages = limit(prefetch).min(limit(shared_prefetch)).min(2 * ahead_messages(ahead) as u32);
        let window = (messages, 2 * ahead);
        let builder = connection
            .session
            .client()
            .consumer(&queue.name)
            .name(&method.consumer_tag)
            .client_address(connection.entry.peer.address)
            .window(window.0)
            .window_bytes(window.1)
            .lease(LEASE)
            .max_processing(Some(PROCESSING_MAX))
            .exclusive(method.exclusive)
            .priority(priority);
        Ok(Self {
            source: DeliverySource::of(&connection.gateway, &queue).await,
            stream: builder.open().await?,
            listing: channel.consume(Stored::Queue(queue.name.clone()), &method.consumer_tag),
            tag: method.consumer_tag.clone(),
            queue: queue.name.into(),
            no_ack: method.no_ack,
            timeout: queue.timeout,
            state: ConsumerState::Active,
            waiting: ReadAhead::new(connection.gateway.delivery_memory.empty_reservation()),
            unacked_count: 0,
            unacked_bytes: 0,
            last_settlements: LastSettlements::default(),
            last_releases: LastSettlements::default(),
            is_widened: false,
            has_delivered_since_tick: false,
            is_scheduled: false,
            prefetch,
            is_exclusive: method.exclusive,
            auto_delete: queue.auto_delete,
            window,
            connection: Arc::clone(connection),
            _counted: GaugeGuard::new(&connection.gateway.metrics.consumers),
        })
    }

    /// Takes what the queue has sent. `Err`: the queue has ended the consumer.
    pub(super) fn receive(&mut self, waker: &Waker) -> Result<(), Error> {
        let mut cx = Context::from_waker(waker);
        // Looked at first: what arrived before the answer to a release must be released too, or it would
        // overtake the released messages.
        self.last_releases.0.retain_mut(|release| release.poll_unpin(&mut cx).is_pending());
        self.waiting.drop_lost();
        while let Poll::Ready(next) = self.stream.poll_next_unpin(&mut cx) {
            self.waiting.push(next.unwrap_or(Err(Error::Closed))?);
        }
        if self.state != ConsumerState::Active && !self.waiting.is_empty() {
            // The later messages of an ordering group must go first.
            for delivery in self.waiting.take_all().into_iter().rev() {
                self.last_releases.add(delivery.release());
            }
            waker.wake_by_ref();
        }
        Ok(())
    }

    /// Whether the client may get another delivery, as far as this consumer's prefetch count goes.
    pub(super) fn has_credit(&self) -> bool {
        self.state == ConsumerState::Active && self.unacked_count < limit(self.prefetch)
    }

    pub(super) fn update_window(&mut self, shared_prefetch: u16) {
        let messages_max = match self.state {
            ConsumerState::Active if self.no_ack => UNACKED_MAX,
            ConsumerState::Active => limit(self.prefetch).min(limit(shared_prefetch)),
            ConsumerState::Paused { .. } | ConsumerState::Cancelled => 0,
        };
        let ahead = ahead_bytes(&self.connection);
        let messages =
            keep_ahead(self.window.0.into(), self.unacked_count.into(), ahead_messages(ahead)) as u32;
        let held_bytes = self.unacked_bytes + if self.is_widened { MESSAGE_BYTES_MAX as u64 } else { 0 };
        let bytes = keep_ahead(self.window.1, held_bytes, ahead);
        let window = (messages.min(messages_max), bytes);
        if std::mem::replace(&mut self.window, window) != window {
            self.stream.set_window(window.0, window.1);
        }
    }

    /// Whether a paused consumer can resume without changing the order of its messages.
    pub(super) fn has_released_all(&self) -> bool {
        self.waiting.is_empty() && self.last_releases.0.is_empty()
    }

    /// Waits until the cluster has answered all settles. A delivery whose settle failed comes again.
    pub(super) async fn flush(&mut self, waker: &Waker) {
        while let Some(settlement) = self.last_settlements.0.pop() {
            let _ = settlement.await;
        }
        while let Some(release) = self.last_releases.0.pop_if(|_| self.state == ConsumerState::Cancelled) {
            let _ = release.await;
            // If the queue has ended the consumer, there is nothing more to release.
            let _ = self.receive(waker);
        }
    }

    /// Waits for the settles, and returns all other deliveries.
    pub(super) async fn close(mut self) {
        // A settle may take longer than a close would wait for it.
        self.flush(Waker::noop()).await;
        if let Err(error) = self.stream.close().await {
            tracing::debug!(queue = &*self.queue, %error, "a consumer was not closed cleanly");
        }
        if self.auto_delete {
            self.connection.session.queues().consumer_ended(&self.queue).await;
        }
    }
}

fn limit(prefetch: u16) -> u32 {
    if prefetch == 0 { UNACKED_MAX } else { prefetch.into() }
}

fn ahead_bytes(connection: &Connection) -> u64 {
    let gateway = &connection.gateway;
    if gateway.delivery_memory.is_half_full() {
        return AHEAD_BYTES_MIN;
    }
    (gateway.settings.memory_bytes as u64 / AHEAD_DIVISOR).clamp(AHEAD_BYTES_MIN, AHEAD_BYTES)
}

fn ahead_messages(ahead_bytes: u64) -> u64 {
    AHEAD_MESSAGES_MIN.max(ahead_bytes / AHEAD_BYTES_PER_MESSAGE)
}

fn keep_ahead(window: u64, held: u64, ahead: u64) -> u64 {
    if (held + ahead..=held + 4 * ahead).contains(&window) { window } else { held + 2 * ahead }
}
