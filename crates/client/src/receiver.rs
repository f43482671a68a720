//! The [`Receiver`], which polls for messages with unary calls instead of a stream.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_proto::parts;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use crate::backoff::Backoff;
use crate::client::Shared;
use crate::consumer::Delivery;
use crate::consumer::lease::Lease;
use crate::consumer::settle_queue::SettleQueue;
use crate::error::Error;
use crate::group_mode::GroupMode;
use crate::id::Id;
use crate::limits;
use crate::receive::ReceiveOptions;
use crate::router::QueueKey;
use crate::trace;

/// The number of outstanding settles above which `receive` waits for their responses.
const SETTLES_WAITING_MAX: usize = 16 * 1024;
/// How often `receive` checks whether those settles have completed.
const SETTLES_POLL: Duration = Duration::from_millis(20);

/// Polls a queue for messages with unary calls. Created by [`Client::receiver`](crate::Client::receiver).
///
/// The client does *not* extend the leases of these deliveries automatically: call [`Delivery::extend`]. A
/// background task sends the settles. It runs for as long as the receiver, one of its deliveries, or one of
/// their settle futures exists.
///
/// ```
/// # phalanx_memory::example(async |client| {
/// use std::time::Duration;
///
/// let receiver = client.receiver("orders");
/// for delivery in receiver.receive(10, Duration::from_secs(5)).await? {
///     delivery.ack().await?;
/// }
/// # Ok(())
/// # });
/// ```
pub struct Receiver {
    shared: Arc<Shared>,
    queue: QueueKey,
    consumer_id: Id,
    /// The options that all receives share.
    options: ReceiveOptions,
    /// One settler for the queue or for each of its parts, started on the first delivery.
    settlers: Box<Mutex<BTreeMap<QueueKey, Settler>>>,
}

/// The settles for one queue, and the task that sends them.
#[derive(Clone)]
struct Settler {
    settle_queue: Arc<SettleQueue>,
    task: Arc<AbortOnDropHandle<()>>,
}

impl Receiver {
    pub(crate) fn new(shared: Arc<Shared>, queue: QueueKey) -> Self {
        let consumer_id = shared.entropy.id();
        Self { shared, queue, consumer_id, options: ReceiveOptions::default(), settlers: Box::default() }
    }

    fn settler(&self, queue: QueueKey) -> Settler {
        self.settlers.lock().entry(queue).or_insert_with_key(|queue| self.start_settler(queue)).clone()
    }

    fn outstanding_count(&self) -> usize {
        self.settlers.lock().values().map(|settler| settler.settle_queue.len()).sum()
    }

    fn start_settler(&self, queue: &QueueKey) -> Settler {
        let Self { ref shared, consumer_id, .. } = *self;
        let settle_queue = Arc::new(SettleQueue::new(
            (queue.clone(), consumer_id),
            limits::SETTLE_DEADLINE,
            shared.queue_metrics(queue),
        ));
        let settle_writer = SettleWriter {
            shared: shared.clone(),
            queue: queue.clone(),
            consumer_id,
            settle_queue: settle_queue.clone(),
        };
        let task = Arc::new(AbortOnDropHandle::new(tokio::spawn(settle_writer.run())));
        Settler { settle_queue, task }
    }

    /// Replaces the random consumer [`id`](Self::id), for gateways. It has no effect after the first
    /// delivery.
    #[doc(hidden)]
    #[must_use]
    pub fn consumer_id(mut self, id: Id) -> Self {
        if self.settlers.lock().is_empty() {
            self.consumer_id = id;
        }
        self
    }

    /// Sets the lease of the deliveries. Default: the queue's lease.
    #[must_use]
    pub fn lease(mut self, lease: Duration) -> Self {
        self.options.lease = Some(lease);
        self
    }

    /// Enables at-most-once delivery: the server acknowledges messages as it delivers them. If a response is
    /// lost, so are its messages.
    #[must_use]
    pub fn auto_ack(mut self) -> Self {
        self.options.auto_ack = true;
        self
    }

    /// Receives only from the group that this receiver's [`id`](Self::id) holds through
    /// [`Client::hold_group`](crate::Client::hold_group). See [`ReceiveOptions::held_group`].
    #[must_use]
    pub fn held_group(mut self, held_group: bool) -> Self {
        self.options.held_group = held_group;
        self
    }

    /// Parks a message from [`receive_parked`](Self::receive_parked) again when it is returned or its lease
    /// ends. See [`ReceiveOptions::keep_parked`].
    #[must_use]
    pub fn keep_parked(mut self, keep_parked: bool) -> Self {
        self.options.keep_parked = keep_parked;
        self
    }

    /// Lets [`receive_parked`](Self::receive_parked) also receive messages that are ready. See
    /// [`ReceiveOptions::include_ready`].
    #[must_use]
    pub fn include_ready(mut self, include_ready: bool) -> Self {
        self.options.include_ready = include_ready;
        self
    }

    /// Sets how strictly ordering groups constrain this receiver.
    #[must_use]
    pub fn group_mode(mut self, mode: GroupMode) -> Self {
        self.options.group_mode = mode;
        self
    }

    /// Receives only messages that match this [selector](crate::ConsumerBuilder::selector).
    #[must_use]
    pub fn selector(mut self, selector: impl Into<String>) -> Self {
        self.options.selector = selector.into();
        self
    }

    /// Returns the consumer id under which the receiver holds its leases.
    #[must_use]
    pub fn id(&self) -> Id {
        self.consumer_id
    }

    /// Receives up to `messages` messages (1 to 1,024). Waits up to `wait` for the first one, and returns an
    /// empty list if none arrives.
    ///
    /// The call is retried with the same request id, so the messages of a lost response are recovered.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the queue does not exist, and [`Error::Unavailable`] if no node
    /// can serve the call or too many earlier settles are outstanding. Returns [`Error::OutcomeUnknown`] if
    /// no response arrived: messages may have been leased, and are redelivered when their leases end.
    pub async fn receive(&self, messages: u32, wait: Duration) -> Result<Vec<Delivery>, Error> {
        trace::trace_receive(&self.queue, self.receive_in_time(messages, wait)).await
    }

    /// Receives up to 1,024 parked messages by their sequences. A message is parked when it was
    /// [deferred](Delivery::defer) or has exhausted its delivery attempts.
    ///
    /// A message is skipped if it is not parked, or if its ordering group has another message in flight:
    /// settle that one first. If you return a message that was received this way, it becomes available to all
    /// consumers again.
    ///
    /// # Errors
    /// Returns the same errors as [`receive`](Self::receive).
    pub async fn receive_parked(&self, sequences: &[u64]) -> Result<Vec<Delivery>, Error> {
        if sequences.is_empty() {
            return Ok(Vec::new());
        }
        trace::trace_receive(&self.queue, self.receive_once(1, Duration::ZERO, sequences)).await
    }

    async fn receive_in_time(&self, messages: u32, wait: Duration) -> Result<Vec<Delivery>, Error> {
        let settles_deadline = Instant::now() + self.shared.settings.request_deadline;
        while self.outstanding_count() > SETTLES_WAITING_MAX {
            if Instant::now() >= settles_deadline {
                let message = format!("more than {SETTLES_WAITING_MAX} settles are waiting for a response");
                return Err(Error::Unavailable { message });
            }
            tokio::time::sleep(SETTLES_POLL).await;
        }
        let until = Instant::now() + wait;
        loop {
            let left = until.saturating_duration_since(Instant::now());
            let deliveries = self.receive_once(messages, left.min(limits::RECEIVE_WAIT_MAX), &[]).await?;
            if !deliveries.is_empty() || left <= limits::RECEIVE_WAIT_MAX {
                return Ok(deliveries);
            }
        }
    }

    async fn receive_once(
        &self,
        messages: u32,
        wait: Duration,
        sequences: &[u64],
    ) -> Result<Vec<Delivery>, Error> {
        let options = ReceiveOptions {
            messages: messages.clamp(1, limits::RECEIVE_MESSAGES_MAX),
            wait,
            keep_parked: self.options.keep_parked && !sequences.is_empty(),
            include_ready: self.options.include_ready && !sequences.is_empty(),
            sequences: sequences.to_vec(),
            ..self.options.clone()
        };
        let (received, count) = self.shared.receive(&self.queue, self.consumer_id, &options).await?;
        let now = Instant::now();
        let deliveries = received.into_iter().filter_map(|received| {
            let granted = received.lease_left;
            let lease = Arc::new(Lease::new(received.token, now + granted, granted));
            let Settler { settle_queue, task } = self.settler(match count {
                0 => self.queue.clone(),
                _ => self.queue.part(parts::of_token(received.token, count), count),
            });
            let delivery =
                Delivery::new(Box::new(received), lease, settle_queue, Some(task)).nack_if_damaged()?;
            Some(if options.auto_ack { delivery.acked_by_server() } else { delivery })
        });
        Ok(deliveries.collect())
    }
}

impl fmt::Debug for Receiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Receiver").field("id", &self.consumer_id).finish_non_exhaustive()
    }
}

/// Sends the settles of a receiver, one call at a time. Settles that are added meanwhile go into the next
/// call.
struct SettleWriter {
    shared: Arc<Shared>,
    queue: QueueKey,
    consumer_id: Id,
    settle_queue: Arc<SettleQueue>,
}

impl SettleWriter {
    async fn run(self) {
        tokio::select! {
            biased;
            () = self.send_settles() => {}
            () = self.expire() => {}
        }
    }

    async fn expire(&self) {
        loop {
            tokio::time::sleep(limits::SETTLE_DEADLINE / 10).await;
            self.settle_queue.expire(Instant::now());
        }
    }

    async fn send_settles(&self) {
        let mut backoff = Backoff::default();
        loop {
            if !self.settle_queue.has_unsent() {
                self.settle_queue.work.notified().await;
                continue;
            }
            let was_retried = AtomicBool::new(false);
            let items = self.settle_queue.next_frame();
            match self.shared.settle(&self.queue, self.consumer_id, items, &was_retried).await {
                Ok(response) => {
                    backoff.reset();
                    if was_retried.into_inner() {
                        self.settle_queue.mark_retried();
                    }
                    self.settle_queue.apply_outcomes(&response.outcomes);
                    self.settle_queue.finish_unanswered();
                }
                Err(
                    error @ (Error::QueueGone { .. } | Error::QueueNotFound { .. } | Error::Denied { .. }),
                ) => {
                    self.settle_queue.close(&error);
                    return;
                }
                Err(error) => {
                    tracing::debug!(queue = %self.queue.name, %error, "settle failed");
                    self.settle_queue.requeue_for_retry();
                    tokio::time::sleep(backoff.next(&self.shared.entropy, error.retry_after())).await;
                }
            }
        }
    }
}
