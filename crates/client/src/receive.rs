//! Stateless receives: one unary call, and no handle to keep between the receive and the settle.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use phalanx_levels::Feature;
use phalanx_proto::v1;
use tokio::time::Instant;

use crate::call::Idempotency;
use crate::client::{Client, Shared, messages_client};
use crate::consumer::ReturnReason;
use crate::error::Error;
use crate::group_mode::GroupMode;
use crate::id::Id;
use crate::limits;
use crate::message::{Message, millis_or_default, to_millis};
use crate::router::QueueKey;
use crate::settle::SettleItem;
use crate::trace;

/// Options for [`Client::receive_as`].
///
/// ```
/// use std::time::Duration;
///
/// use phalanx_client::ReceiveOptions;
///
/// let mut options = ReceiveOptions::default();
/// options.messages = 10;
/// options.wait = Duration::from_secs(20);
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReceiveOptions {
    /// The idempotency key of the call. A retry with the same id returns the messages that the first attempt
    /// leased, if their leases are still valid. The server remembers ids for at least two minutes. Default:
    /// random.
    pub request_id: Option<Id>,
    /// Promises that no earlier call used this `request_id`, so that the client need not search the parts of
    /// a partitioned queue for an earlier attempt.
    pub is_first_attempt: bool,
    /// With `is_first_attempt`: fails with [`Error::AlreadyExists`] if the queue finds that another call has
    /// used the id, instead of returning that call's messages. Nodes up to version 0.3 ignore it.
    pub rejects_used_id: bool,
    /// The maximum number of messages to receive, from 1 to 1,024. Default: 1.
    pub messages: u32,
    /// How long to wait for the first message, at most 20 s. Default: zero.
    pub wait: Duration,
    /// The lease of the deliveries, at most 12 h. Default: the queue's lease.
    pub lease: Option<Duration>,
    /// Enables at-most-once delivery: the server acknowledges messages as it delivers them. If the response
    /// is lost, so are its messages.
    pub auto_ack: bool,
    /// The sequences of parked messages to receive instead of ready ones, at most 1,024. If it is set,
    /// `messages` is ignored and `wait` must be zero.
    ///
    /// A message is skipped if it is not parked, or if its ordering group has another message in flight.
    pub sequences: Vec<u64>,
    /// How long the server remembers `request_id`, from two to five minutes. Below feature level 9 it is
    /// always two minutes.
    pub remember_for: Option<Duration>,
    /// How strictly ordering groups constrain the consumer. A consumer keeps its mode while it has leases.
    pub group_mode: GroupMode,
    /// Requeues failed messages [behind the waiting ones](crate::ConsumerBuilder::returns_last).
    pub returns_last: bool,
    /// Receives only messages of the group that the consumer [holds](Client::hold_group). Their leases last
    /// as long as the hold. Requires feature level 9.
    pub held_group: bool,
    /// Parks a message again when it is returned or its lease ends. Applies only with `sequences`. Requires
    /// feature level 9.
    pub keep_parked: bool,
    /// Also receives ready messages by their sequence, unless their ordering group blocks them. Applies only
    /// with `sequences`. Requires feature level 9.
    pub include_ready: bool,
    /// Dead-letters a message that has exhausted its attempts when the next receive with this option reaches
    /// it, instead of when its last lease ends. Until then, a [late ack](SettleItem::late_ack) can still
    /// remove it.
    ///
    /// It cannot be combined with `sequences` or `selector`, and is ignored below feature level 10.
    pub dead_letter_at_receive: bool,
    /// Restarts the leases when the call is retried with the same `request_id`. No lease is shortened.
    /// Ignored below feature level 10.
    pub renew_on_repeat: bool,
    /// Makes a deferred message keep its expiry: if that has passed, the message expires and is skipped.
    /// Applies only with `sequences`. Ignored below feature level 10.
    pub expire_deferred: bool,
    /// Receives only messages that match this [selector](crate::ConsumerBuilder::selector). It cannot be
    /// combined with `sequences`. Default: empty, which matches all messages.
    pub selector: String,
}

impl Default for ReceiveOptions {
    fn default() -> Self {
        Self {
            request_id: None,
            is_first_attempt: false,
            rejects_used_id: false,
            messages: 1,
            wait: Duration::ZERO,
            lease: None,
            auto_ack: false,
            sequences: Vec::new(),
            remember_for: None,
            group_mode: GroupMode::Ordered,
            returns_last: false,
            held_group: false,
            keep_parked: false,
            include_ready: false,
            dead_letter_at_receive: false,
            renew_on_repeat: false,
            expire_deferred: false,
            selector: String::new(),
        }
    }
}

/// A received message with the metadata of its delivery.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ReceivedMessage {
    /// The fencing token, which identifies this delivery in [`Client::settle_as`]. It increases with every
    /// delivery of the queue.
    pub token: u64,
    /// The message's position in its queue.
    pub sequence: u64,
    /// The number of this delivery attempt, starting at 1.
    pub attempt: u32,
    /// When the message was sent by the cluster's clock, in milliseconds since the Unix epoch.
    pub enqueued_ms: u64,
    /// When the message expires by the cluster's clock, in milliseconds since the Unix epoch. `None` if it
    /// never expires, or if the node is too old to report it.
    pub expires_ms: Option<u64>,
    /// The time left on the lease when the message arrived.
    pub lease_left: Duration,
    /// When the lease ends by the cluster's clock, in milliseconds since the Unix epoch.
    pub deadline_ms: u64,
    /// The reason why the previous attempt ended, or `None` for a first delivery.
    pub redelivery: Option<ReturnReason>,
    /// The message.
    pub message: Message,
    /// The state that a consumer stored with the message's ordering group. Empty if there is none.
    pub group_state: Bytes,
    /// The number of messages that were still ready after this receive, excluding delayed ones.
    pub ready_count: u64,
    /// The uid of the queue that delivered the message. `None` if the node runs version 0.1.
    pub queue_uid: Option<u64>,
    /// When the message was first delivered, in milliseconds since the Unix epoch, if the server knows it.
    pub first_delivered_ms: Option<u64>,
    /// Whether the message fails its checksum, in which case the application must not see it.
    pub(crate) is_damaged: bool,
}

impl ReceivedMessage {
    pub(crate) fn read(delivery: v1::Delivery) -> Result<Self, prost::DecodeError> {
        let message = Message::decode(delivery.message.unwrap_or_default())?;
        Ok(Self {
            token: delivery.token,
            sequence: delivery.sequence,
            attempt: delivery.attempt,
            enqueued_ms: delivery.enqueued_ms,
            expires_ms: Some(delivery.expires_ms).filter(|time_ms| *time_ms != 0),
            lease_left: Duration::from_millis(delivery.lease_left_ms),
            redelivery: ReturnReason::of_redelivery(delivery.redelivery),
            deadline_ms: delivery.deadline_ms,
            ready_count: 0,
            queue_uid: None,
            first_delivered_ms: None,
            is_damaged: message.is_none(),
            message: message.unwrap_or_default(),
            group_state: delivery.group_state,
        })
    }
}

impl Client {
    /// Receives messages on behalf of `consumer` in one call. Returns an empty list if no message arrived in
    /// time.
    ///
    /// This is meant for gateways and other proxies, where the settle may come minutes later and in another
    /// process: keep the consumer id and the tokens, and call [`settle_as`](Self::settle_as). Nothing runs in
    /// the background, so leases are not extended, and dropping the messages does not return them. To process
    /// messages in your own program, use a [`Consumer`](crate::Consumer) or a [`Receiver`](crate::Receiver).
    ///
    /// Any number of processes may share a consumer id. However, one consumer can have several messages of an
    /// ordering group in flight at once, so give each worker its own id if a group's messages must be
    /// processed one at a time.
    ///
    /// Dropping the future also cancels the call on the server. Messages that it has already leased are
    /// returned by a retry with the same [`request_id`](ReceiveOptions::request_id), or are redelivered when
    /// their leases end.
    ///
    /// ```
    /// # phalanx_memory::example(async |client| {
    /// use phalanx_client::{ReceiveOptions, SettleItem, SettleOutcome};
    ///
    /// let consumer = client.random_id();
    /// let received = client.receive_as("orders", consumer, ReceiveOptions::default()).await?;
    /// let receipt = (consumer, received[0].token); // all that another process needs
    ///
    /// let outcomes = client.settle_as("orders", receipt.0, &[SettleItem::ack(receipt.1)]).await?;
    /// assert_eq!(outcomes, [SettleOutcome::Acked]);
    /// # Ok(())
    /// # });
    /// ```
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the queue does not exist, and [`Error::Invalid`] if an option
    /// exceeds its limit. Returns [`Error::OutcomeUnknown`] if no response arrived, in which case messages
    /// may have been leased.
    pub async fn receive_as(
        &self,
        queue: impl AsRef<str>,
        consumer: Id,
        options: ReceiveOptions,
    ) -> Result<Vec<ReceivedMessage>, Error> {
        if options.wait > limits::RECEIVE_WAIT_MAX {
            let wait = options.wait.as_millis();
            let max = limits::RECEIVE_WAIT_MAX.as_millis();
            return Err(Error::Invalid { message: format!("wait: {wait} ms, at most {max}") });
        }
        let key = self.key(queue);
        let receive = async { Ok(self.shared.receive(&key, consumer, &options).await?.0) };
        let received = trace::trace_receive(&key, receive).await?;
        let (damaged, whole): (Vec<_>, Vec<_>) = received.into_iter().partition(|one| one.is_damaged);
        if !damaged.is_empty() {
            let sequences: Vec<u64> = damaged.iter().map(|one| one.sequence).collect();
            tracing::error!(queue = %key.name, ?sequences, "messages that do not match their checksums are returned to the queue");
            let nack = |one: &ReceivedMessage| SettleItem::nack(one.token, Some(limits::DAMAGED_NACK_DELAY));
            let items: Vec<SettleItem> = damaged.iter().map(nack).collect();
            // If the nack fails, the messages return to the queue when their leases end.
            let _ = self.settle_as(&key.name, consumer, &items).await;
        }
        Ok(whole)
    }
}

impl Shared {
    /// Calls `Receive`, and retries it with the same request id until it gets a response. The result includes
    /// messages that fail their checksums.
    pub(crate) async fn receive_from(
        &self,
        queue: &QueueKey,
        consumer: Id,
        options: &ReceiveOptions,
    ) -> Result<Vec<ReceivedMessage>, Error> {
        if options.held_group || options.keep_parked || options.include_ready {
            self.require_level(queue, Feature::Holds, "held_group, keep_parked or include_ready").await?;
        }
        self.require_selectors(queue, &options.selector).await?;
        let by_sequence = !options.sequences.is_empty();
        let request = v1::ReceiveRequest {
            namespace: queue.namespace.to_string(),
            queue: queue.name.to_string(),
            consumer_id: consumer.to_bytes(),
            request_id: options.request_id.unwrap_or_else(|| self.entropy.id()).to_bytes(),
            max_messages: if by_sequence { limits::RECEIVE_MESSAGES_MAX } else { options.messages },
            wait_ms: 0,
            lease_ms: millis_or_default(options.lease),
            repeated: false,
            auto_ack: options.auto_ack,
            sequences: options.sequences.clone(),
            remember_ms: millis_or_default(options.remember_for),
            group_mode: options.group_mode.to_wire(),
            returns_last: options.returns_last,
            held_group: options.held_group,
            keep_parked: options.keep_parked,
            include_ready: options.include_ready,
            dead_letter_at_receive: options.dead_letter_at_receive,
            renew_on_repeat: options.renew_on_repeat,
            expire_deferred: options.expire_deferred,
            selector: options.selector.clone(),
            probe: false,
            reject_used_id: options.rejects_used_id && options.is_first_attempt,
        };
        // Set once an earlier attempt may have been executed.
        let repeated = AtomicBool::new(false);
        let wait = options.wait;
        let until = Instant::now() + wait;
        let mut call = self.to_queue(queue, Idempotency::Idempotent);
        call.deadline += wait;
        call.attempt_max += wait;
        call.poll_wait = wait;
        call.outcome_unknown = Some(&repeated);
        let response = self
            .call(call, |target, _| {
                let wait_ms = to_millis(until.saturating_duration_since(Instant::now()));
                let repeated = repeated.load(Ordering::Relaxed);
                let request = v1::ReceiveRequest { wait_ms, repeated, ..request.clone() };
                async move { messages_client(&target).receive(request).await }
            })
            .await?;
        self.queue_metrics(queue).report(|metrics, queue| {
            for delivery in &response.deliveries {
                metrics.delivered(queue, ReturnReason::of_redelivery(delivery.redelivery));
            }
        });
        let unreadable = |error| Error::OutcomeUnknown {
            message: format!("a received message cannot be decoded: {error}"),
        };
        let mut first_times = response.first_delivered_ms.into_iter();
        let read = |one| {
            Ok(ReceivedMessage {
                ready_count: response.ready,
                queue_uid: Some(response.queue_uid).filter(|uid| *uid != 0),
                first_delivered_ms: first_times.next().filter(|time_ms| *time_ms != 0),
                ..ReceivedMessage::read(one).map_err(unreadable)?
            })
        };
        response.deliveries.into_iter().map(read).collect()
    }
}
