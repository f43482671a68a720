//! Reads messages without receiving them.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use phalanx_proto::v1;

use super::replace::unsupported;
use super::{Admin, Selection, system_time};
use crate::call::Idempotency;
use crate::client::queues_client;
use crate::consumer::ReturnReason;
use crate::error::Error;
use crate::id::Id;
use crate::message::Message;

/// Selects the messages that [`Admin::peek`] returns.
///
/// ```
/// use phalanx_client::Peek;
///
/// let of_one_customer = Peek { group: "customer-7".into(), ..Peek::default() };
/// # drop(of_one_customer);
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Peek {
    /// The sequence to start at. 0 starts at the oldest message, or at the newest with `newest_first`.
    pub from_sequence: u64,
    /// The maximum number of messages per page, up to 1,000. 0 means 10.
    pub max_messages: u32,
    /// Selects messages with this ordering key. Empty matches all.
    pub group: Bytes,
    /// Selects only parked messages.
    pub parked: bool,
    /// Selects messages with these sequences, at most 1,000. Empty matches all.
    pub sequences: Vec<u64>,
    /// Selects messages whose headers match this expression, such as `region = 'eu' and amount >= 10.5`.
    /// Empty matches all.
    pub filter: String,
    /// Selects messages whose bodies have this prefix.
    pub body_prefix: Bytes,
    /// Selects messages that were sent at or after this time, by the cluster's clock.
    pub sent_from: Option<SystemTime>,
    /// Selects messages that were sent before this time.
    pub sent_until: Option<SystemTime>,
    /// Selects messages whose bodies contain these bytes.
    pub body_contains: Bytes,
    /// Selects messages in this state.
    pub state: Option<MessageState>,
    /// Truncates the returned bodies to this many bytes, after matching. `Some(0)` omits the bodies.
    pub body_bytes_max: Option<u32>,
    /// Returns messages in descending sequence order. [`PeekPage::next_sequence`] then continues with older
    /// messages.
    pub newest_first: bool,
}

impl From<Selection> for Peek {
    /// Creates a peek at the first page of the selected messages.
    fn from(which: Selection) -> Self {
        let Selection {
            sequences,
            group,
            filter,
            body_prefix,
            sent_from,
            sent_until,
            parked,
            body_contains,
            state,
        } = which;
        Self {
            sequences,
            group,
            filter,
            body_prefix,
            sent_from,
            sent_until,
            parked,
            body_contains,
            state,
            ..Self::default()
        }
    }
}

/// A state by which messages can be selected. See [`PeekState`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum MessageState {
    /// The message is waiting for a consumer, or for earlier messages of its group.
    #[default]
    Ready,
    /// The message is hidden from consumers until its delay ends.
    Delayed,
    /// The message is in flight.
    Leased,
    /// The message is hidden from consumers until it is redriven.
    Parked,
}

/// A page of peeked messages, in ascending or descending sequence order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeekPage {
    /// The messages. The work for one page is limited, so it may have fewer than requested, or none, although
    /// more follow.
    pub messages: Vec<Peeked>,
    /// The sequence at which the next page begins, or `None` if this is the last page.
    pub next_sequence: Option<u64>,
    /// The number of messages that were scanned for this page, excluding those of other groups and states.
    /// Older nodes count only the messages that they return.
    pub looked_at: u64,
}

/// A message and its state, as returned by [`Admin::peek`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peeked {
    /// Position of the message in the queue.
    pub sequence: u64,
    /// When the message was sent, by the cluster's clock.
    pub enqueued: SystemTime,
    /// The state of the message.
    pub state: PeekState,
    /// The number of delivery attempts, including the current one.
    pub attempts: u32,
    /// The number of additional deliveries that may have been attempts. They happen when a consumer is lost
    /// with several messages in flight, so that it is unknown which one it was processing.
    pub unproven_attempts: u32,
    /// The reason why the message is parked, or `None` if it is not. A message that is leased with
    /// `keep_parked` stays deferred.
    pub parked: Option<ParkedReason>,
    /// The reason why the last lease ended, or `None` if no lease has ended.
    pub returned: Option<ReturnReason>,
    /// The time until the message expires, or `None` if it never does. A message does not expire while it is
    /// leased.
    pub ttl_left: Option<Duration>,
    /// The message's last 16 finished attempts, oldest first. A queue remembers 16,384 attempts across all
    /// its messages.
    pub past: Vec<PastDelivery>,
    /// The message. Its body may be truncated: see [`Peek::body_bytes_max`].
    pub message: Message,
    /// The length of the untruncated body, in bytes.
    pub body_len: u64,
    /// When the current delivery began, by the cluster's clock. `None` if the message is not in flight, or if
    /// the node is too old to report it.
    pub delivered: Option<SystemTime>,
}

/// An earlier delivery, after which the message returned to the queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PastDelivery {
    /// The consumer that received the delivery.
    pub holder: Holder,
    /// When the delivery began, by the cluster's clock.
    pub delivered: SystemTime,
    /// When the delivery ended, by the cluster's clock.
    pub ended: SystemTime,
    /// Why the message was returned.
    pub returned: ReturnReason,
}

/// The state of a message in its queue.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PeekState {
    /// The message is waiting for a consumer, or for earlier messages of its group.
    Ready,
    /// The message is hidden from consumers until its delay ends.
    Delayed {
        /// The time until the message becomes available.
        left: Duration,
    },
    /// The message is hidden from consumers until it is redriven. See [`Peeked::parked`].
    Parked,
    /// The message is in transit to another queue, and stays in this one until it has arrived.
    Leaving,
    /// The message is in flight, that is, leased to a consumer.
    Leased {
        /// Fencing token of the delivery.
        token: u64,
        /// The consumer that holds the lease.
        holder: Option<Holder>,
        /// The time left on the lease, unless it is extended.
        left: Duration,
    },
    /// A state that this version of the client does not know.
    Other,
}

/// The reason why a message is parked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ParkedReason {
    /// The message exhausted its delivery attempts.
    MaxDeliveries,
    /// A consumer deferred the message.
    Deferred,
    /// The message was in transit to a queue that was deleted.
    TargetDeleted,
    /// The message was dead-lettered 16 times without anyone rejecting, moving or redriving it.
    DeadLetterCycle,
    /// The server gave no reason, or one that this version of the client does not know.
    Other,
    /// No replica could read the message's body when it was due for delivery.
    Damaged,
    /// A consumer or gateway could not process the message, and parked it for an operator.
    Failed,
}

/// The consumer that holds a message or an ordering group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// The id of the consumer, or `None` if the server sent no valid id.
    pub consumer_id: Option<Id>,
    /// The human-readable name of the consumer.
    pub name: String,
}

impl Admin {
    /// Reads messages of a queue without receiving them: nothing is leased, counted or reordered. The read is
    /// linearizable.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the queue does not exist, and an
    /// [unsupported](Error::is_unsupported) error if `newest_first` is set and the node is too old for it.
    pub async fn peek(&self, queue: &str, peek: Peek) -> Result<PeekPage, Error> {
        Ok(self.peek_with_expiries(queue, peek).await?.0)
    }

    /// Reads messages like [`Self::peek`], and also returns their expiry times by sequence, including those
    /// of deferred messages. A node that does not support feature level 10 returns no expiry times.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::peek`].
    pub async fn peek_with_expiries(
        &self,
        queue: &str,
        peek: Peek,
    ) -> Result<(PeekPage, BTreeMap<u64, SystemTime>), Error> {
        let key = self.client.key(queue);
        let Peek {
            sequences,
            group,
            filter,
            body_prefix,
            sent_from,
            sent_until,
            parked,
            body_contains,
            state,
            ..
        } = peek;
        let which = Selection {
            sequences,
            group,
            filter,
            body_prefix,
            sent_from,
            sent_until,
            parked,
            body_contains,
            state,
        };
        let which = which.normalized();
        let request = v1::PeekRequest {
            selection: which.to_wire(),
            namespace: self.namespace(),
            name: queue.to_owned(),
            from_sequence: peek.from_sequence,
            max_messages: peek.max_messages,
            group: which.group.clone(),
            parked: which.parked,
            body_bytes_max: peek.body_bytes_max,
            newest_first: peek.newest_first,
            ..v1::PeekRequest::default()
        };
        let response = self
            .client
            .shared
            .call(self.client.shared.to_queue(&key, Idempotency::ReadOnly), |target, _| {
                let request = request.clone();
                async move { queues_client(&target).peek(request).await }
            })
            .await?;
        let next_sequence = (response.next_sequence != 0).then_some(response.next_sequence);
        let returned = response.messages.len() as u64;
        let mut messages = response.messages;
        let is_from_older_node = response.looked_at.is_none();
        if is_from_older_node {
            if peek.newest_first {
                return Err(unsupported("a node of an older version cannot show the newest messages first"));
            }
            messages.retain(|peeked| meets_newer_conditions(peeked, &which));
        }
        let expiring = messages.iter().filter(|peeked| peeked.expires_ms != 0);
        let expiries = expiring.map(|peeked| (peeked.sequence, system_time(peeked.expires_ms))).collect();
        let mut messages: Vec<Peeked> = messages.into_iter().map(Peeked::from_wire).collect();
        if let Some(bytes_max) = peek.body_bytes_max.filter(|_| is_from_older_node) {
            messages.iter_mut().for_each(|peeked| peeked.message.body.truncate(bytes_max as usize));
        }
        let looked_at = response.looked_at.unwrap_or(returned);
        Ok((PeekPage { messages, next_sequence, looked_at }, expiries))
    }
}

/// Checks the conditions that older nodes ignore.
fn meets_newer_conditions(peeked: &v1::PeekedMessage, which: &Selection) -> bool {
    let body = peeked.message.as_ref().map_or(&[][..], |message| &message.body);
    let part = &which.body_contains;
    which.state.is_none_or(|state| state.to_wire() == peeked.state())
        && (part.is_empty() || body.windows(part.len()).any(|window| window == part))
}

impl MessageState {
    pub(super) fn to_wire(self) -> v1::PeekedState {
        match self {
            Self::Ready => v1::PeekedState::Ready,
            Self::Delayed => v1::PeekedState::Delayed,
            Self::Leased => v1::PeekedState::Leased,
            Self::Parked => v1::PeekedState::Parked,
        }
    }
}

impl Peeked {
    pub(super) fn from_wire(peeked: v1::PeekedMessage) -> Self {
        let left = Duration::from_millis(peeked.left_ms);
        let state = match peeked.state() {
            v1::PeekedState::Ready => PeekState::Ready,
            v1::PeekedState::Parked => PeekState::Parked,
            v1::PeekedState::Leaving => PeekState::Leaving,
            v1::PeekedState::Delayed => PeekState::Delayed { left },
            v1::PeekedState::Leased => {
                let holder = peeked.holder.clone().map(Holder::from_wire);
                PeekState::Leased { token: peeked.token, holder, left }
            }
            v1::PeekedState::Unspecified => PeekState::Other,
        };
        let has_reason = state == PeekState::Parked || peeked.parked_reason() == v1::ParkedReason::Deferred;
        let parked = has_reason.then(|| match peeked.parked_reason() {
            v1::ParkedReason::MaxDeliveries => ParkedReason::MaxDeliveries,
            v1::ParkedReason::Deferred => ParkedReason::Deferred,
            v1::ParkedReason::TargetDeleted => ParkedReason::TargetDeleted,
            v1::ParkedReason::DeadLetterCycle => ParkedReason::DeadLetterCycle,
            v1::ParkedReason::Damaged => ParkedReason::Damaged,
            v1::ParkedReason::Failed => ParkedReason::Failed,
            v1::ParkedReason::Unspecified => ParkedReason::Other,
        });
        let message = Message::from_wire(peeked.message.unwrap_or_default());
        Self {
            sequence: peeked.sequence,
            enqueued: system_time(peeked.enqueued_ms),
            state,
            attempts: peeked.attempts,
            unproven_attempts: peeked.unproven_attempts,
            parked,
            returned: (peeked.returned != v1::ReturnReason::Unspecified as i32)
                .then(|| ReturnReason::from_wire(peeked.returned)),
            ttl_left: (peeked.ttl_left_ms != 0).then(|| Duration::from_millis(peeked.ttl_left_ms)),
            past: peeked.past.into_iter().map(PastDelivery::from_wire).collect(),
            delivered: (peeked.delivered_ms != 0).then(|| system_time(peeked.delivered_ms)),
            // Older nodes send whole bodies, and no length.
            body_len: peeked.body_bytes.max(message.body.len() as u64),
            message,
        }
    }
}

impl PastDelivery {
    fn from_wire(past: v1::PastDelivery) -> Self {
        Self {
            holder: Holder::from_wire(past.holder.unwrap_or_default()),
            delivered: system_time(past.delivered_ms),
            ended: system_time(past.ended_ms),
            returned: ReturnReason::from_wire(past.returned),
        }
    }
}

impl Holder {
    pub(super) fn from_wire(holder: v1::Holder) -> Self {
        Self { consumer_id: Id::from_slice(&holder.consumer_id), name: holder.name }
    }
}
