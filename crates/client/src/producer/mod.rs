//! Producers, which send pipelined, idempotent batches with back-pressure.
//!
//! `Producer::enqueue` adds a message to the `window`, whose `state` holds the `unsent` messages and the
//! numbered batches in flight. The `worker` task writes batches to a stream, and resends the unconfirmed ones
//! after a reconnect. The server deduplicates them by producer id and batch number. `outcome` turns the
//! server's responses into the results that callers await.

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
use parts::Partitioner;
use window::{Window, WindowLimits};

/// Configures and opens a [`Producer`]. Created by [`Client::producer`](crate::Client::producer).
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

    /// Sets the maximum number of messages in the window, counting both unsent and unconfirmed messages.
    /// Default: 1,024.
    ///
    /// `enqueue` waits while the window is full. Each part of a partitioned queue has its own window.
    pub fn window(mut self, messages: usize) -> Self {
        self.limits.messages = messages.max(1);
        self
    }

    /// Sets the maximum number of payload bytes in the window, counting both unsent and unconfirmed messages.
    /// An empty window accepts one message of any size. Default: 16 MiB.
    pub fn window_bytes(mut self, bytes: usize) -> Self {
        self.limits.bytes = bytes.max(1);
        self
    }

    /// Sets the maximum number of waiting messages that are combined into one batch, from 1 to 1,024.
    /// Default: 64.
    ///
    /// A batch is appended or rejected as a whole. With 1, each message gets a batch of its own.
    pub fn coalesce(mut self, messages: usize) -> Self {
        self.limits.coalesce = messages.clamp(1, limits::BATCH_MESSAGES_MAX);
        self
    }

    /// Sets the maximum number of payload bytes that are combined into one batch, from 1 byte to 1 MiB. A
    /// message of more than 16 KiB always gets a batch of its own. Default: 64 KiB.
    pub fn coalesce_bytes(mut self, bytes: usize) -> Self {
        self.limits.coalesce_bytes = bytes.clamp(1, limits::SOLO_BYTES);
        self
    }

    /// Sets how long a message may wait for others to join its batch. A longer time gives fewer and larger
    /// batches, at the cost of latency.
    ///
    /// The default is zero: only messages that are already waiting are combined. The time is capped at 1 s,
    /// and at half of the send deadline.
    ///
    /// A full batch is sent immediately. Waiting messages are also sent immediately when the window is full,
    /// and on [`flush`](Producer::flush) and [`close`](Producer::close).
    pub fn linger(mut self, linger: Duration) -> Self {
        self.limits.linger = linger.min(limits::LINGER_MAX);
        self
    }

    /// Sets the timeout from `enqueue` to the confirmation, including retries. Default: 30 s.
    ///
    /// A send that times out fails with [`Error::OutcomeUnknown`] if the message may have been sent, and
    /// otherwise with [`Error::Unavailable`].
    pub fn send_deadline(mut self, deadline: Duration) -> Self {
        self.limits.send_deadline = deadline;
        self
    }

    /// Sets the timeout of [`open`](Self::open). Default: 30 s.
    pub fn open_deadline(mut self, deadline: Duration) -> Self {
        self.open_deadline = deadline;
        self
    }

    /// Makes a topic reject a batch unless each of its messages matches a subscription.
    ///
    /// The error is [`Error::Unroutable`], or [`Error::BatchRefused`] if the batch combined messages of
    /// several calls. After a `BatchRefused`, the producer gives each message a batch of its own, so sending
    /// the messages again shows which one is unroutable.
    pub fn mandatory(mut self) -> Self {
        self.limits.mandatory = true;
        self
    }

    /// Stops the producer at the first message that the server rejects or that has an unknown outcome.
    ///
    /// The queue then has all messages before that one and none after it, so the application can fix the
    /// cause and resume from there.
    ///
    /// The rejected message fails with its own error. Later messages fail with [`Error::BatchRefused`], and
    /// the producer is closed: open a new one to continue.
    ///
    /// In this mode only one batch at a time is unconfirmed, even across leader changes. To compensate, a
    /// batch may have up to 1,024 messages or 1 MiB. A rejected batch is split in halves and retried, so that
    /// only the offending message fails. For smaller batches, call [`coalesce`](Self::coalesce) and
    /// [`coalesce_bytes`](Self::coalesce_bytes) after this method.
    pub fn stop_on_refusal(mut self) -> Self {
        self.limits.stop_on_refusal = true;
        self.limits.coalesce = limits::BATCH_MESSAGES_MAX;
        self.limits.coalesce_bytes = limits::SOLO_BYTES;
        self
    }

    /// Opens the producer and its first stream.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] or another error from the server if it rejects the producer, and
    /// [`Error::Unavailable`] if no node could serve the producer in time.
    pub async fn open(mut self) -> Result<Producer, Error> {
        // The linger time counts towards the send deadline, so leave time for the send itself.
        self.limits.linger = self.limits.linger.min(self.limits.send_deadline / 2);
        self.limits.checksums = self.shared.settings.checksums;
        self.shared.with_parts(&self.queue, |count| self.open_parts(count)).await
    }

    async fn open_parts(&self, count: u32) -> Result<Producer, Error> {
        let queues = self.queue.all_parts(count);
        let opened = try_join_all(queues.into_iter().map(|queue| self.open_window(queue))).await?;
        let (windows, _tasks) = opened.into_iter().unzip();
        let partitioner = (count > 1).then(|| Partitioner::starting_at(self.shared.random_part(count)));
        Ok(Producer { inner: Arc::new(Inner { windows, partitioner, _tasks }) })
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

/// Sends messages to one queue or topic: in order, pipelined, and without duplicates.
///
/// Messages are stored in the order of the calls to [`enqueue`](Self::enqueue), even across reconnects and
/// leader changes.
///
/// A producer is cheap to clone. It stops when its last clone is dropped, which leaves unconfirmed messages
/// with an unknown outcome, so call [`flush`](Self::flush) or [`close`](Self::close) first.
#[derive(Clone)]
pub struct Producer {
    inner: Arc<Inner>,
}

/// A message that [`Producer::try_enqueue`] did not accept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotEnqueued {
    /// The message, returned so that the caller can retry it.
    pub message: Message,
    /// The reason why the message can never be accepted, or `None` if the window is only full at the moment.
    pub error: Option<Error>,
}

struct Inner {
    /// The queue's window, or one window for each part of a partitioned queue.
    windows: Vec<Arc<Window>>,
    /// Routes messages to the parts. `None` unless the queue has several parts.
    partitioner: Option<Partitioner>,
    _tasks: Vec<AbortOnDropHandle<()>>,
}

impl Producer {
    /// Sends a message and waits for its confirmation. This is [`enqueue`](Self::enqueue) followed by
    /// awaiting the future that it returns.
    ///
    /// # Errors
    /// Returns the errors of [`enqueue`](Self::enqueue) and of [`Confirmation`].
    pub async fn send(&self, message: impl Into<Message>) -> Result<Sent, Error> {
        self.enqueue(message).await?.await
    }

    /// Adds a message to the window, waiting while the window is full. The returned future resolves when the
    /// message is confirmed. The message is sent even if you drop that future.
    ///
    /// This method is cancel safe: if you drop the call before it returns, the message is not sent.
    ///
    /// # Errors
    /// Returns [`Error::Unavailable`] if the window stays full until the send deadline, [`Error::Invalid`] if
    /// the message is too large for any queue, and [`Error::Closed`] if the producer is closed.
    pub async fn enqueue(&self, message: impl Into<Message>) -> Result<Confirmation, Error> {
        match &self.inner.partitioner {
            None => self.inner.windows[0].enqueue(message.into()).await,
            Some(partitioner) => Box::pin(partitioner.enqueue(&self.inner.windows, message.into())).await,
        }
    }

    /// Adds a message to the window if there is room, without waiting.
    ///
    /// # Errors
    /// Returns the message in a [`NotEnqueued`] if the window is full, or if the message can never be
    /// accepted. In the second case, it also holds the error.
    pub fn try_enqueue(&self, message: Message) -> Result<Confirmation, Box<NotEnqueued>> {
        match &self.inner.partitioner {
            None => self.inner.windows[0].try_enqueue(message),
            Some(partitioner) => partitioner.try_enqueue(&self.inner.windows, message),
        }
    }

    /// Adds a batch to the window, waiting while the window is full. The queue appends the batch atomically.
    ///
    /// # Errors
    /// Returns the same errors as [`enqueue`](Self::enqueue), and [`Error::Invalid`] if the batch is empty or
    /// has more than 1,024 messages or 20 MiB.
    pub async fn enqueue_batch<I>(&self, messages: I) -> Result<BatchConfirmation, Error>
    where
        I: IntoIterator,
        I::Item: Into<Message>,
    {
        let messages = messages.into_iter().map(Into::into).collect();
        match &self.inner.partitioner {
            None => self.inner.windows[0].enqueue_batch(messages).await,
            Some(partitioner) => Box::pin(partitioner.enqueue_batch(&self.inner.windows, messages)).await,
        }
    }

    /// Sends the messages of a stream as fast as the window allows. Returns a stream with the result of each
    /// message, in the same order.
    ///
    /// Messages are pulled from `messages` only while the returned stream is polled, and at most one window
    /// ahead of the results. An error applies only to its own message, and later messages are still sent.
    ///
    /// The stream stops pulling after an error that every later message would get too ([`Error::Closed`],
    /// [`Error::QueueGone`], [`Error::QueueNotFound`], [`Error::Denied`]), and with
    /// [`stop_on_refusal`](ProducerBuilder::stop_on_refusal) after any error. It still yields the results of
    /// all messages that it has pulled.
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

    /// Waits until all messages that were enqueued before this call are confirmed or have failed.
    ///
    /// # Errors
    /// Returns the first error since the last flush whose confirmation the application dropped. You can
    /// therefore drop all confirmations, and check for errors here.
    pub async fn flush(&self) -> Result<(), Error> {
        let flushes: Vec<_> = self.inner.windows.iter().map(|window| window.flush()).collect();
        join_all(flushes).await.into_iter().collect()
    }

    /// Flushes, then closes this producer and all its clones.
    ///
    /// # Errors
    /// Returns the same errors as [`flush`](Self::flush).
    pub async fn close(self) -> Result<(), Error> {
        self.inner.windows.iter().for_each(|window| window.close());
        self.flush().await
    }

    /// Returns the number of unsent and unconfirmed messages in the window.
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
