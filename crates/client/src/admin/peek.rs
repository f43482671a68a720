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
    /// Sequence to start at; 0: the oldest message, or the newest with `newest_first`.
    pub from_sequence: u64,
    /// Most messages per page, 1 to 1,000; 0 stands for 10.
    pub max_messages: u32,
    /// Only messages with this ordering key; empty: all.
    pub group: Bytes,
    /// Only parked messages.
    pub parked: bool,
    /// Only messages with these sequences, at most 1,000; empty: all.
    pub sequences: Vec<u64>,
    /// Only messages whose headers match this expression, such as `region = 'eu' and amount >= 10.5`; empty:
    /// all.
    pub filter: String,
    /// Only messages whose bodies have this prefix.
    pub body_prefix: Bytes,
    /// Only messages that were sent at this time or later, by the cluster's clock.
    pub sent_from: Option<SystemTime>,
    /// Only messages that were sent before this time.
    pub sent_until: Option<SystemTime>,
    /// Only messages whose bodies contain these bytes.
    pub body_contains: Bytes,
    /// Only messages in this state.
    pub state: Option<MessageState>,
    /// Bodies are cut to this many bytes, after the conditions were checked; `Some(0)`: no bodies.
    pub body_bytes_max: Option<u32>,
    /// By falling sequence: [`PeekPage::next_sequence`] then continues with older messages.
    pub newest_first: bool,
}

impl From<Selection> for Peek {
    /// The first page of the selected messages.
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

/// A state that messages are selected by. See [`PeekState`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum MessageState {
    /// Waits for a consumer, or for earlier messages of its group.
    #[default]
    Ready,
    /// Hidden from consumers for some time.
    Delayed,
    /// In flight.
    Leased,
    /// Hidden from consumers until it is redriven.
    Parked,
}

/// A page of messages, by rising or falling sequence.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeekPage {
    /// There may be fewer than requested, or none, although more follow, because the work for one page is
    /// limited.
    pub messages: Vec<Peeked>,
    /// Where the next page begins; `None`: this was the last.
    pub next_sequence: Option<u64>,
    /// Messages that were compared with the conditions for this page. Those of other groups and states do not
    /// count. Older nodes count only the messages that they return.
    pub looked_at: u64,
}

/// A message of a queue, as [`Admin::peek`] shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peeked {
    /// Position of the message in the queue.
    pub sequence: u64,
    /// When the message was sent, by the cluster's clock.
    pub enqueued: SystemTime,
    /// The state of the message.
    pub state: PeekState,
    /// Delivery attempts, including the current one.
    pub attempts: u32,
    /// Further deliveries that may have been attempts: a consumer was lost with several messages in flight.
    pub unproven_attempts: u32,
    /// Why the message is parked; `None` if it is not. One that is leased with `keep_parked` stays deferred.
    pub parked: Option<ParkedReason>,
    /// Why the last lease ended; `None` if none has.
    pub returned: Option<ReturnReason>,
    /// Time until the message expires, unless it is leased then; `None`: it never expires.
    pub ttl_left: Option<Duration>,
    /// The last 16 attempts that have ended, oldest first. A queue remembers 16,384 of them for all its
    /// messages together.
    pub past: Vec<PastDelivery>,
    /// The message. Its body may be cut: see [`Peek::body_bytes_max`].
    pub message: Message,
    /// Length of the whole body, bytes.
    pub body_len: u64,
    /// For a message in flight: when its delivery began, by the cluster's clock. Older nodes do not say.
    pub delivered: Option<SystemTime>,
}

/// A delivery after which the message was returned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PastDelivery {
    /// The consumer.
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
    /// Waits for a consumer, or for earlier messages of its group.
    Ready,
    /// Hidden from consumers for some time.
    Delayed {
        /// Time until it is available.
        left: Duration,
    },
    /// Hidden from consumers until it is redriven. See [`Peeked::parked`].
    Parked,
    /// In transit to another queue. It stays here until it has arrived there.
    Leaving,
    /// In flight: leased to a consumer.
    Leased {
        /// Fencing token of the delivery.
        token: u64,
        /// The consumer.
        holder: Option<Holder>,
        /// Remaining time of the lease, unless it is extended.
        left: Duration,
    },
    /// A state that this version of the client does not know.
    Other,
}

/// Why a message is parked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ParkedReason {
    /// It has used up its deliveries.
    MaxDeliveries,
    /// A consumer deferred it.
    Deferred,
    /// It was in transit to a queue that was deleted.
    TargetDeleted,
    /// It became a dead letter 16 times without being rejected, moved or redriven by anybody.
    DeadLetterCycle,
    /// The server gave no reason, or one that this version of the client does not know.
    Other,
    /// No replica could read its body when it was to be delivered.
    Damaged,
    /// A consumer or a gateway could not process it, and has kept it for an operator.
    Failed,
}

/// The consumer of a message or an ordering group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Holder {
    /// Id of the consumer; `None` if the server sent no valid one.
    pub consumer_id: Option<Id>,
    /// Name of the consumer, for people.
    pub name: String,
}

impl Admin {
    /// Reads messages of a queue without receiving them: nothing is leased, counted or reordered.
    /// Linearizable.
    ///
    /// # Errors
    /// [`Error::QueueNotFound`]; an error that [is unsupported](Error::is_unsupported) if an older node is
    /// asked for the newest first.
    pub async fn peek(&self, queue: &str, peek: Peek) -> Result<PeekPage, Error> {
        Ok(self.peek_with_expiries(queue, peek).await?.0)
    }

    /// As [`Self::peek`], with the time at which each message expires, by sequence. That includes deferred
    /// messages. A node that does not know feature level 10 names none.
    ///
    /// # Errors
    /// As [`Self::peek`].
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
        let (returned, mut messages) = (response.messages.len() as u64, response.messages);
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
    let (body, part) =
        (peeked.message.as_ref().map_or(&[][..], |message| &message.body), &which.body_contains);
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
            // Older nodes send whole bodies, and no length.
            delivered: (peeked.delivered_ms != 0).then(|| system_time(peeked.delivered_ms)),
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
