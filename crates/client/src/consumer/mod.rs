//! Consumers: streams of deliveries that survive reconnects and leader changes.
//!
//! All kinds of consumer are built on `stream_core`, which keeps a stream attached. A `Consumer` adds a
//! background `worker`, which tracks the deliveries that are `in_flight`, extends their leases, and sends the
//! `settle_queue`. `DeliveryStream`, `CreditStream` and `EncodedStream` are for gateways: they have no
//! worker, and make progress only while they are polled.

mod attachment;
mod connect;
mod credit;
mod credit_parts;
mod credit_queue;
mod credit_stream;
mod delivery;
mod delivery_stream;
mod encoded_delivery;
mod encoded_stream;
mod for_each;
mod grants;
mod group_queues;
mod handlers;
mod in_flight;
pub(crate) mod lease;
mod nack;
pub(crate) mod settle_queue;
mod shared_window;
mod stream_core;
mod token_settles;
mod worker;

pub use credit_stream::{CreditEvent, CreditStream};
pub use delivery::{Delivery, ReturnReason, Settlement};
pub use delivery_stream::DeliveryStream;
pub use encoded_delivery::EncodedDelivery;
pub use encoded_stream::{EncodedStream, StreamEvent};
pub use grants::DeliveryMemory;
pub use nack::Nack;

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime};

use futures::Stream;
use futures::future::join_all;
use phalanx_proto::v1;

use crate::client::Shared;
use crate::error::Error;
use crate::group_mode::GroupMode;
use crate::id::Id;
use crate::limits;
use crate::message::millis_or_default;
use crate::metrics::QueueMetrics;
use crate::parts::check_unsupported_options;
use crate::router::QueueKey;
use attachment::Attachment;

/// Configures and opens a [`Consumer`]. Created by [`Client::consumer`](crate::Client::consumer).
///
/// ```
/// # phalanx_memory::example(async |client| {
/// use std::time::Duration;
///
/// let minute = Duration::from_secs(60);
/// let consumer = client.consumer("orders").name("billing-3").window(32).lease(minute).open().await?;
/// # drop(consumer);
/// # Ok(())
/// # });
/// ```
#[derive(Clone)]
#[must_use]
pub struct ConsumerBuilder {
    shared: Arc<Shared>,
    queue: QueueKey,
    consumer_id: Option<Id>,
    name: String,
    client_address: String,
    window: v1::Window,
    lease_ms: u64,
    max_processing: Option<Duration>,
    settle_deadline: Duration,
    open_deadline: Duration,
    priority: u32,
    negative_priority: u32,
    exclusive: bool,
    keep_leases: bool,
    held_group: bool,
    selector: String,
    auto_ack: bool,
    group_window: u32,
    group_mode: GroupMode,
    returns_last: bool,
    receipts: bool,
    resume_min_ms: u64,
    memory: Option<Arc<dyn DeliveryMemory>>,
    memory_wait: Duration,
}

impl ConsumerBuilder {
    pub(crate) fn new(shared: Arc<Shared>, queue: QueueKey) -> Self {
        let window =
            v1::Window { messages: limits::CONSUMER_WINDOW_MESSAGES, bytes: limits::CONSUMER_WINDOW_BYTES };
        Self {
            shared,
            queue,
            consumer_id: None,
            name: String::new(),
            client_address: String::new(),
            window,
            lease_ms: 0,
            max_processing: Some(limits::MAX_PROCESSING),
            settle_deadline: limits::SETTLE_DEADLINE,
            open_deadline: limits::OPEN_DEADLINE,
            priority: 0,
            negative_priority: 0,
            exclusive: false,
            keep_leases: false,
            held_group: false,
            selector: String::new(),
            auto_ack: false,
            group_window: 0,
            group_mode: GroupMode::Ordered,
            returns_last: false,
            receipts: false,
            resume_min_ms: 0,
            memory: None,
            memory_wait: limits::MEMORY_WAIT,
        }
    }

    /// Sets the window (prefetch count): the maximum number of messages in flight, including those buffered
    /// in the client. It ranges from 1 to 65,536. Default: 256.
    ///
    /// Settling a message makes room for the next. With 1, messages are processed strictly in queue order.
    pub fn window(mut self, messages: u32) -> Self {
        self.window.messages = messages.clamp(1, limits::CONSUMER_WINDOW_MESSAGES_MAX);
        self
    }

    /// Sets the maximum number of payload bytes in flight. An empty window accepts one delivery of any size.
    /// Default: 8 MiB.
    pub fn window_bytes(mut self, bytes: u64) -> Self {
        self.window.bytes = bytes.max(1);
        self
    }

    /// Sets the maximum number of messages in flight for each ordering group. Default: 0, for no limit.
    ///
    /// With a limit, the last quarter of the window is also reserved for groups that have no message in
    /// flight, so that busy groups cannot starve the others. It has no effect below feature level 10.
    pub fn group_window(mut self, messages: u32) -> Self {
        self.group_window = messages;
        self
    }

    /// Sets how strictly ordering groups constrain this consumer. Default: [`GroupMode::Ordered`].
    pub fn group_mode(mut self, mode: GroupMode) -> Self {
        self.group_mode = mode;
        self
    }

    /// Requeues a message behind the waiting messages after a nack without a delay or a lost lease, instead
    /// of at its original position. Default: off.
    ///
    /// The message stays behind them for at most a minute, and the queue's back-off does not apply. It has no
    /// effect below feature level 10.
    pub fn returns_last(mut self, returns_last: bool) -> Self {
        self.returns_last = returns_last;
        self
    }

    /// Puts a hard limit on the memory for deliveries: the server sends a delivery only after `memory` has
    /// reserved room for it.
    ///
    /// It cannot be combined with [`auto_ack`](Self::auto_ack). By default, only the window limits
    /// deliveries.
    pub fn memory(mut self, memory: Arc<dyn DeliveryMemory>) -> Self {
        self.memory = Some(memory);
        self
    }

    /// Sets how long deliveries wait for [memory](Self::memory), capped at half of their lease. Default: 2 s.
    ///
    /// After that they are released, which does not count as an attempt, and no more messages are leased
    /// until there is room.
    pub fn memory_wait(mut self, wait: Duration) -> Self {
        self.memory_wait = wait;
        self
    }

    /// Treats lease extensions as delivery receipts, so that messages which never reached the receiver are
    /// redelivered early. Default: off.
    ///
    /// Use it with [`keep_leases`](Self::keep_leases) if the receiver extends each lease as its message
    /// arrives. Once the receiver has extended a lease, the deliveries after the last one that it has
    /// extended or settled are released 5 s after the stream ends. Extending the token `u64::MAX` confirms
    /// all deliveries. It has no effect below feature level 10.
    pub fn receipts(mut self, receipts: bool) -> Self {
        self.receipts = receipts;
        self
    }

    /// Sets a minimum reconnect grace, of at most 10 minutes: after a disconnect, the consumer keeps its
    /// leases for at least this long, even if the queue's `resume` is shorter. It has no effect below feature
    /// level 10.
    ///
    /// This grace does not expire while the queue has no leader, or during about the first minute in which a
    /// node is unresponsive but not known to be dead.
    pub fn resume_min(mut self, grace: Duration) -> Self {
        self.resume_min_ms = millis_or_default(Some(grace));
        self
    }

    /// Sets the lease (visibility timeout) of the deliveries, at most 12 h. Default: the queue's lease.
    pub fn lease(mut self, lease: Duration) -> Self {
        self.lease_ms = millis_or_default(Some(lease));
        self
    }

    /// Sets a human-readable name, which is shown in listings of consumers.
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.name = name.into();
        self
    }

    /// Sets the address of the client on whose behalf a gateway consumes. It is shown in listings of
    /// consumers.
    pub fn client_address(mut self, address: Option<std::net::SocketAddr>) -> Self {
        self.client_address = address.map(|address| address.to_string()).unwrap_or_default();
        self
    }

    /// Sets a fixed consumer id, so that a restarted consumer takes over the deliveries of its previous
    /// instance. Default: random.
    ///
    /// Two consumers that run at the same time with the same id keep replacing each other.
    pub fn consumer_id(mut self, id: Id) -> Self {
        self.consumer_id = Some(id);
        self
    }

    /// Sets how long the client automatically extends a delivery's lease, or disables automatic extension
    /// with `None`. Default: 1 h.
    ///
    /// The time starts when the delivery arrives, and restarts when the application takes it from the stream.
    pub fn max_processing(mut self, limit: Option<Duration>) -> Self {
        self.max_processing = limit;
        self
    }

    /// Sets the timeout from a settle to its response. After it, the outcome is reported as unknown. Default:
    /// 30 s.
    pub fn settle_deadline(mut self, deadline: Duration) -> Self {
        self.settle_deadline = deadline;
        self
    }

    /// Sets the timeout of [`open`](Self::open). Default: 30 s.
    pub fn open_deadline(mut self, deadline: Duration) -> Self {
        self.open_deadline = deadline;
        self
    }

    /// Sets the consumer's priority. Default: 0.
    ///
    /// Consumers with a lower priority receive messages only while this consumer's window is full. On a queue
    /// with a single active consumer, they receive none.
    pub fn priority(self, priority: u32) -> Self {
        self.signed_priority(priority.into())
    }

    /// Sets the consumer's [`priority`](Self::priority) in the range from `-u32::MAX` to `u32::MAX`.
    ///
    /// A negative priority makes this consumer a fallback for consumers with the default priority. Below
    /// feature level 10, a negative priority counts as 0.
    pub fn signed_priority(mut self, priority: i64) -> Self {
        let magnitude = u32::try_from(priority.unsigned_abs()).unwrap_or(u32::MAX);
        self.priority = if priority > 0 { magnitude } else { 0 };
        self.negative_priority = if priority < 0 { magnitude } else { 0 };
        self
    }

    /// Makes this the only consumer of the queue. Default: off.
    ///
    /// [`open`](Self::open) fails if the queue has another consumer. Other consumers cannot attach until this
    /// one has closed or its reconnect grace has expired.
    pub fn exclusive(mut self, exclusive: bool) -> Self {
        self.exclusive = exclusive;
        self
    }

    /// Keeps the leases until their deadlines when the consumer is dropped or disconnected, so that any
    /// process can still settle them with [`settle_as`](crate::Client::settle_as). Default: off.
    pub fn keep_leases(mut self, keep_leases: bool) -> Self {
        self.keep_leases = keep_leases;
        self
    }

    /// Receives only messages of the group that the [consumer id](Self::consumer_id)
    /// [holds](crate::Client::hold_group). The stream ends when the hold does. Default: off.
    ///
    /// Use it with [`open_with_credit`](Self::open_with_credit) or [`open_stream`](Self::open_stream);
    /// [`open`](Self::open) does not support it.
    pub fn held_group(mut self, held_group: bool) -> Self {
        self.held_group = held_group;
        self
    }

    /// Receives only messages that match a filter expression, such as `region = 'eu'` or
    /// `@correlation_id = 'a7'`. Default: empty, which matches all messages.
    ///
    /// Other messages stay in the queue, and block the later messages of their ordering groups. Selectors
    /// require feature level 9, and fair queues do not support them.
    pub fn selector(mut self, selector: impl Into<String>) -> Self {
        self.selector = selector.into();
        self
    }

    /// Enables at-most-once delivery: each message is acknowledged before you see it. No message is delivered
    /// twice, but messages in flight are lost if this process dies.
    ///
    /// ```
    /// # phalanx_memory::example(async |client| {
    /// let mut consumer = client.consumer("orders").auto_ack().open().await?;
    /// # client.send("orders", ["a position"]).await?;
    /// let delivery = consumer.next().await.expect("there is one")?;
    /// println!("{:?}", delivery.body()); // needs no ack
    /// # Ok(())
    /// # });
    /// ```
    pub fn auto_ack(mut self) -> Self {
        self.auto_ack = true;
        self
    }

    /// Attaches the consumer to its queue.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] or another error from the server if it rejects the consumer, and
    /// [`Error::Unavailable`] if no node could serve the consumer in time.
    pub async fn open(self) -> Result<Consumer, Error> {
        if self.held_group {
            // A `Consumer` keeps a deadline for each delivery, and would not learn that the hold was renewed.
            let message = String::from("held_group: requires open_with_credit or open_stream");
            return Err(Error::Invalid { message });
        }
        self.shared.require_selectors(&self.queue, &self.selector).await?;
        let metrics = self.shared.queue_metrics(&self.queue);
        let consumer_id = self.consumer_id.unwrap_or_else(|| self.shared.entropy.id());
        let attachments =
            self.shared.with_parts(&self.queue, |count| self.attach_parts(count, consumer_id)).await?;
        let consumer = Consumer { consumer_id, attachments, next: 0, metrics };
        consumer.share_window(self.window);
        Ok(consumer)
    }

    /// Copies the options for each of the queue's `count` parts, or for the queue itself if `count` is 0.
    fn for_parts(&self, count: u32) -> Result<Vec<Self>, Error> {
        if count != 0 {
            check_unsupported_options(&[
                ("exclusive", self.exclusive),
                ("priority", self.priority != 0),
                ("selector", !self.selector.is_empty()),
                ("held_group", self.held_group),
            ])?;
        }
        Ok(self.queue.all_parts(count).into_iter().map(|queue| Self { queue, ..self.clone() }).collect())
    }

    /// Builds the `ConsumerAttach` fields that come from the builder's options.
    fn attach_fields(&self, consumer_id: Id) -> v1::ConsumerAttach {
        v1::ConsumerAttach {
            namespace: self.queue.namespace.to_string(),
            queue: self.queue.name.to_string(),
            consumer_id: consumer_id.to_bytes(),
            name: self.name.clone(),
            client_address: self.client_address.clone(),
            window: Some(self.window),
            lease_ms: self.lease_ms,
            priority: self.priority,
            negative_priority: self.negative_priority,
            exclusive: self.exclusive,
            keep_leases: self.keep_leases,
            held_group: self.held_group,
            selector: self.selector.clone(),
            group_window: self.group_window,
            group_mode: self.group_mode.to_wire(),
            returns_last: self.returns_last,
            receipts: self.receipts,
            resume_min_ms: self.resume_min_ms,
            grant_wait_ms: millis_or_default(self.memory.as_ref().map(|_| self.memory_wait)),
            ..v1::ConsumerAttach::default()
        }
    }

    /// The incarnation of the first attach. With a fixed id, an earlier process may have attached already, so
    /// the wall clock is used to get a higher incarnation than it had.
    fn first_incarnation(&self) -> u64 {
        match self.consumer_id {
            None => 1,
            Some(_) => SystemTime::UNIX_EPOCH.elapsed().map_or(1, |age| age.as_millis() as u64),
        }
    }
}

/// A stream of deliveries from one queue.
///
/// The consumer reconnects automatically after lost connections and leader changes. The stream ends after
/// [`close`](Self::close), or with an error if the server rejects the consumer permanently, for example
/// because the queue was deleted or another consumer took over its id.
///
/// Dropping the consumer stops its background task immediately: its leases expire, and outstanding settles
/// may never be sent. Use [`close`](Self::close) for a graceful shutdown.
pub struct Consumer {
    consumer_id: Id,
    /// The queue's attachment, or one attachment for each part of a partitioned queue.
    attachments: Vec<Attachment>,
    /// The index of the attachment to poll first. It rotates, so that no part starves.
    next: usize,
    metrics: QueueMetrics,
}

impl Consumer {
    /// Waits for the next delivery. Returns `None` when the stream has ended. It is equivalent to
    /// `StreamExt::next`.
    pub async fn next(&mut self) -> Option<Result<Delivery, Error>> {
        std::future::poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }

    /// Returns the id of the consumer.
    #[must_use]
    pub fn id(&self) -> Id {
        self.consumer_id
    }

    /// Changes the window to `messages` messages (at most 65,536) and `bytes` payload bytes. Shrinking the
    /// window does not affect deliveries that are already in flight.
    ///
    /// A window of 0 messages pauses the consumer: it keeps its stream and its deliveries, but receives no
    /// new ones until the window grows again.
    ///
    /// ```
    /// # phalanx_memory::example(async |client| {
    /// use phalanx_client::limits::CONSUMER_WINDOW_BYTES;
    ///
    /// let consumer = client.consumer("orders").window(32).open().await?;
    /// consumer.set_window(0, CONSUMER_WINDOW_BYTES); // while the database is down
    /// consumer.set_window(32, CONSUMER_WINDOW_BYTES);
    /// # Ok(())
    /// # });
    /// ```
    pub fn set_window(&self, messages: u32, bytes: u64) {
        let messages = messages.min(limits::CONSUMER_WINDOW_MESSAGES_MAX);
        let window = v1::Window { messages, bytes: bytes.max(1) };
        self.attachments.iter().for_each(|attachment| attachment.set_window(window));
        self.share_window(window);
    }

    fn share_window(&self, window: v1::Window) {
        if let Some(shared) = &self.attachments[0].in_flight.shared_window {
            shared.set(window);
        }
    }

    /// Closes the consumer gracefully. Waits until all settles have completed, then immediately returns all
    /// unsettled deliveries to the queue, including those buffered in the client.
    ///
    /// # Errors
    /// Returns [`Error::OutcomeUnknown`] if the server does not confirm the close within 5 s.
    pub async fn close(self) -> Result<(), Error> {
        self.share_window(v1::Window::default());
        let closes: Vec<_> = self.attachments.into_iter().map(Attachment::close).collect();
        join_all(closes).await.into_iter().collect()
    }
}

impl Stream for Consumer {
    type Item = Result<Delivery, Error>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        for _ in 0..self.attachments.len() {
            let index = self.next;
            self.next = if index + 1 == self.attachments.len() { 0 } else { index + 1 };
            let Poll::Ready(item) = self.attachments[index].poll_next(cx) else { continue };
            if !matches!(item, Some(Ok(_))) {
                // When one part ends, the whole consumer ends. Keep that part, so that `close` reports why.
                self.attachments.swap(0, index);
                self.attachments.truncate(1);
                self.next = 0;
            }
            return Poll::Ready(item);
        }
        Poll::Pending
    }
}

impl fmt::Debug for Consumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Consumer").field("id", &self.consumer_id).finish_non_exhaustive()
    }
}
