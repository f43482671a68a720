//! Producers: pipelined, idempotent sends with back-pressure.

mod confirmation;
mod connect;
mod deferred_metrics;
mod encoder;
mod outcome;
mod parts;
mod send_all;
mod state;
mod unsent;
mod window;
mod worker;

pub use confirmation::{BatchConfirmation, Confirmation};
pub use send_all::SendAll;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use tokio_util::task::AbortOnDropHandle;

use crate::client::Shared;
use crate::error::Error;
use crate::limits;
use crate::message::{Message, Sent};
use crate::router::QueueKey;
use parts::PartChoice;
use window::{Window, WindowLimits};

/// Configures a [`Producer`].
///
/// ```
/// # phalanx_memory::example(async |client| {
/// let producer = client.producer("orders").window(256).open().await?;
/// # drop(producer);
/// # Ok(())
/// # });
/// ```
#[must_use]
pub struct ProducerBuilder {
    shared: Arc<Shared>,
    queue: QueueKey,
    limits: WindowLimits,
    open_deadline: Duration,
}

impl ProducerBuilder {
    pub(crate) fn new(shared: Arc<Shared>, queue: QueueKey) -> Self {
        Self { shared, queue, limits: WindowLimits::default(), open_deadline: limits::OPEN_DEADLINE }
    }

    /// Most messages in the window, waiting and unconfirmed together; `enqueue` waits while it is full.
    /// Default 1,024. Each part of a partitioned queue has such a window.
    pub fn window(mut self, messages: usize) -> Self {
        self.limits.messages = messages.max(1);
        self
    }

    /// Most payload bytes in the window, waiting and unconfirmed together. One message is always allowed,
    /// whatever its size. Default 16 MiB.
    pub fn window_bytes(mut self, bytes: usize) -> Self {
        self.limits.bytes = bytes.max(1);
        self
    }

    /// Most messages that share a batch if they are waiting at the same moment. A batch is appended or
    /// refused as a whole. 1 to 1,024, default 64. With 1 each message is a batch of its own.
    pub fn coalesce(mut self, messages: usize) -> Self {
        self.limits.coalesce = messages.clamp(1, limits::BATCH_MESSAGES_MAX);
        self
    }

    /// Most payload bytes that share a batch. 1 byte to 1 MiB, default 64 KiB. A message of more than 16 KiB
    /// always gets a batch of its own.
    pub fn coalesce_bytes(mut self, bytes: usize) -> Self {
        self.limits.coalesce_bytes = bytes.clamp(1, limits::SOLO_BYTES);
        self
    }

    /// How long a message may wait for others to share its batch. A longer time makes fewer and larger
    /// batches. Default 0: messages share a batch only if they are waiting at the same moment. At most 1 s,
    /// and at most half of the send deadline.
    ///
    /// A full batch is sent at once. So are waiting messages when the window is full, at
    /// [`flush`](Producer::flush) and at [`close`](Producer::close).
    pub fn linger(mut self, linger: Duration) -> Self {
        self.limits.linger = linger.min(limits::LINGER_MAX);
        self
    }

    /// Time from `enqueue` to the confirmation. After it the send fails: with an unknown outcome if the
    /// message may have been sent, otherwise with [`Error::Unavailable`]. Default 30 s.
    pub fn send_deadline(mut self, deadline: Duration) -> Self {
        self.limits.send_deadline = deadline;
        self
    }

    /// Time limit for `open`. Default 30 s.
    pub fn open_deadline(mut self, deadline: Duration) -> Self {
        self.open_deadline = deadline;
        self
    }

    /// For topics: refuses a batch unless each of its messages matches a subscription. The error is
    /// [`Error::Unroutable`], or [`Error::BatchRefused`] if messages of several calls shared the batch. After
    /// that each message gets a batch of its own, so sending them again shows which one is to blame.
    pub fn mandatory(mut self) -> Self {
        self.limits.mandatory = true;
        self
    }

    /// Stops the producer at the first message that is refused or has an unknown outcome. The queue then has
    /// all messages before that one and none after it, so the application can correct the cause and continue
    /// from there.
    ///
    /// The refused message fails with its own error. Later messages fail with [`Error::BatchRefused`], and
    /// the producer is closed: open another one to continue.
    ///
    /// Only one batch at a time is unconfirmed, also across leader changes. To make up for that, a batch may
    /// have up to 1,024 messages or 1 MiB. A refused batch is split in halves and sent again, so that only
    /// the bad message fails. For smaller batches, call [`coalesce`](Self::coalesce) and
    /// [`coalesce_bytes`](Self::coalesce_bytes) after this.
    pub fn stop_on_refusal(mut self) -> Self {
        self.limits.stop_on_refusal = true;
        self.limits.coalesce = limits::BATCH_MESSAGES_MAX;
        self.limits.coalesce_bytes = limits::SOLO_BYTES;
        self
    }

    /// Opens the producer and its first stream.
    ///
    /// # Errors
    /// [`Error::QueueNotFound`] or another refusal by the server. [`Error::Unavailable`] when no node could
    /// serve the producer in time.
    pub async fn open(mut self) -> Result<Producer, Error> {
        self.limits.linger = self.limits.linger.min(self.limits.send_deadline / 2);
        self.limits.checksums = self.shared.settings.checksums;
        self.shared.with_parts(&self.queue, |count| self.open_parts(count)).await
    }

    async fn open_parts(&self, count: u32) -> Result<Producer, Error> {
        let queues = self.queue.all_parts(count);
        let opened = try_join_all(queues.into_iter().map(|queue| self.open_window(queue))).await?;
        let (windows, _tasks) = opened.into_iter().unzip();
        let choice = (count > 1).then(|| PartChoice::starting_at(self.shared.random_part(count)));
        Ok(Producer { inner: Arc::new(Inner { windows, choice, _tasks }) })
    }

    async fn open_window(&self, queue: QueueKey) -> Result<(Arc<Window>, AbortOnDropHandle<()>), Error> {
        let metrics = self.shared.queue_metrics(&queue);
        let id = self.shared.entropy.id();
        let window = Arc::new(Window::new(self.limits, id, metrics, self.shared.traceparent.clone()));
        let worker = worker::ProducerWorker { shared: self.shared.clone(), queue, window: window.clone() };
        let first = worker.open(self.open_deadline).await?;
        Ok((window, AbortOnDropHandle::new(tokio::spawn(worker.run(first)))))
    }
}

/// Sends messages to one queue: in order, many at a time, and without duplicates.
///
/// Cheap to clone. The order of the calls to [`enqueue`](Self::enqueue) is the order in the queue, also
/// across reconnects and leader changes. The producer stops when its last clone is dropped, and unconfirmed
/// messages then have an unknown outcome: call [`flush`](Self::flush) or [`close`](Self::close) first.
#[derive(Clone)]
pub struct Producer {
    inner: Arc<Inner>,
}

/// A message that [`Producer::try_enqueue`] did not accept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotEnqueued {
    /// The message.
    pub message: Message,
    /// Why the message can never be accepted; `None`: the window is full now.
    pub error: Option<Error>,
}

struct Inner {
    /// One, or one for each part.
    windows: Vec<Arc<Window>>,
    /// With several parts.
    choice: Option<PartChoice>,
    _tasks: Vec<AbortOnDropHandle<()>>,
}

impl Producer {
    /// Sends a message and waits for its confirmation. Combines [`enqueue`](Self::enqueue) and the future
    /// that it returns.
    ///
    /// # Errors
    /// See [`Confirmation`].
    pub async fn send(&self, message: impl Into<Message>) -> Result<Sent, Error> {
        self.enqueue(message).await?.await
    }

    /// Adds a message to the window, and waits while that is full. The returned future resolves when the
    /// message is confirmed. If you drop that future, the message is sent all the same.
    ///
    /// If you drop the call before it returns, nothing is sent.
    ///
    /// # Errors
    /// [`Error::Unavailable`] when the window stayed full until the send deadline; [`Error::Invalid`] for a
    /// message that no queue accepts; [`Error::Closed`].
    pub async fn enqueue(&self, message: impl Into<Message>) -> Result<Confirmation, Error> {
        match &self.inner.choice {
            None => self.inner.windows[0].enqueue(message.into()).await,
            Some(choice) => Box::pin(choice.enqueue(&self.inner.windows, message.into())).await,
        }
    }

    /// Adds a message to the window if there is room now.
    ///
    /// # Errors
    /// Returns the message. If it can never be accepted, also says why.
    pub fn try_enqueue(&self, message: Message) -> Result<Confirmation, Box<NotEnqueued>> {
        match &self.inner.choice {
            None => self.inner.windows[0].try_enqueue(message),
            Some(choice) => choice.try_enqueue(&self.inner.windows, message),
        }
    }

    /// Adds a batch to the window, and waits while that is full. The queue appends the batch as a whole or
    /// not at all.
    ///
    /// # Errors
    /// As [`enqueue`](Self::enqueue); [`Error::Invalid`] also for an empty batch, and for more than 1,024
    /// messages or 20 MiB.
    pub async fn enqueue_batch<I>(&self, messages: I) -> Result<BatchConfirmation, Error>
    where
        I: IntoIterator,
        I::Item: Into<Message>,
    {
        let messages = messages.into_iter().map(Into::into).collect();
        match &self.inner.choice {
            None => self.inner.windows[0].enqueue_batch(messages).await,
            Some(choice) => Box::pin(choice.enqueue_batch(&self.inner.windows, messages)).await,
        }
    }

    /// Sends the messages of a stream as fast as the window allows. Returns a stream with the result of each
    /// message, in the same order.
    ///
    /// Messages are taken from `messages` only while the returned stream is polled, and at most one window
    /// ahead of the results. An error is the result of its message, and later messages are still sent.
    ///
    /// The stream ends early after an error that every later message would get too ([`Error::Closed`],
    /// [`Error::QueueGone`], [`Error::QueueNotFound`], [`Error::Denied`]), and with
    /// [`stop_on_refusal`](ProducerBuilder::stop_on_refusal) after any error. It then still returns the
    /// results of all messages that it has taken.
    ///
    /// ```
    /// # phalanx_memory::example(async |client| {
    /// # let producer = client.producer("orders").open().await?;
    /// use futures::{TryStreamExt as _, stream};
    ///
    /// let messages = (0..10_000).map(|i| format!("order {i}"));
    /// let mut sent = producer.send_all(stream::iter(messages));
    /// while let Some(sent) = sent.try_next().await? {
    ///     println!("at {}", sent.sequence);
    /// }
    /// # Ok(())
    /// # });
    /// ```
    pub fn send_all<S>(&self, messages: S) -> SendAll<S>
    where
        S: futures::Stream,
        S::Item: Into<Message>,
    {
        SendAll::new(self.clone(), messages)
    }

    /// Waits until all messages that were enqueued before are confirmed or have failed.
    ///
    /// # Errors
    /// The first error since the last flush that the application has not seen because it dropped the
    /// confirmation. So you can drop all confirmations and check for errors here.
    pub async fn flush(&self) -> Result<(), Error> {
        let flushes: Vec<_> = self.inner.windows.iter().map(|window| window.flush()).collect();
        join_all(flushes).await.into_iter().collect()
    }

    /// Flushes, then closes this producer and all its clones.
    ///
    /// # Errors
    /// As [`flush`](Self::flush).
    pub async fn close(self) -> Result<(), Error> {
        self.inner.windows.iter().for_each(|window| window.close());
        self.flush().await
    }

    /// Number of messages in the window: waiting and unconfirmed.
    #[must_use]
    pub fn in_window(&self) -> usize {
        self.inner.windows.iter().map(|window| window.used()).sum()
    }
}

impl fmt::Debug for Producer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Producer").field("in_window", &self.in_window()).finish_non_exhaustive()
    }
}
