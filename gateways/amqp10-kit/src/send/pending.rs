//! One transfer, from its arrival to its disposition.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use phalanx_amqp10_wire::DeliveryState;
use phalanx_client::{EncodedMessage, Message};
use phalanx_gateway::Reservation;
use phalanx_gateway::publish::{
    Entry, Outcome, OutcomeListener, Publication, QueuePin, UnroutedBooks, UnroutedOrigin,
};

use super::pipeline::Pipeline;
use super::{Recovery, provisional};
use crate::connection::{Incoming, OnPath, Path, Turn};
use crate::{Condition, Error};

/// How long a transfer may wait for its queue with [`Recovery::Retry`]. The SDKs time out after 60 s.
const WAIT_MAX: Duration = Duration::from_secs(30);
/// What a transfer, and each of its messages, takes in addition to the encoded bytes.
const TRANSFER_OVERHEAD_BYTES: usize = 512;
const MESSAGE_OVERHEAD_BYTES: usize = 128;

/// A transfer that has no outcome yet. Its link does not finish before this is dropped.
pub struct PendingTransfer {
    pub transfer: Incoming,
    pub if_unroutable: IfUnroutable,
    /// Whether its link ends if its target is not found, as one to a deleted exchange does.
    pub ends_link_if_not_found: bool,
    /// Whether its link ends if its pin breaks. A link without a target can go on.
    pub ends_link_with_pin: bool,
    /// The queue for whose rules its messages are prepared.
    pub pin: Option<Arc<QueuePin>>,
    /// The number of its turn.
    number: u64,
    message_count: u64,
    on_path: Option<OnPath>,
    /// The transfer's reservations in the pools of the link and of the gateway.
    memory: Option<[Reservation; 2]>,
    pipeline: Arc<Pipeline>,
}

/// The response to a transfer that has no queue.
pub enum IfUnroutable {
    Release,
    /// The link is attached to one queue, and ends with it. The error of the detach is the only response,
    /// because RabbitMQ's client for Go reports no error for a transfer that has an outcome.
    EndLink,
    /// The queue of this name is not found.
    Reject(Arc<str>),
}

/// The memory that these messages need in their lanes, bytes.
pub fn encoded_bytes<'a>(messages: impl IntoIterator<Item = &'a Message>) -> usize {
    let bytes = |one: &Message| one.fields().encoded_len(one.header_pairs()) + MESSAGE_OVERHEAD_BYTES;
    TRANSFER_OVERHEAD_BYTES + messages.into_iter().map(bytes).sum::<usize>()
}

impl PendingTransfer {
    pub(super) fn new(pipeline: Arc<Pipeline>, transfer: Incoming, number: u64) -> Self {
        Self {
            transfer,
            if_unroutable: IfUnroutable::Release,
            ends_link_if_not_found: false,
            ends_link_with_pin: false,
            pin: None,
            number,
            message_count: 1,
            on_path: None,
            memory: None,
            pipeline,
        }
    }

    pub fn txn_id(&self) -> Option<&Bytes> {
        match &self.transfer.state {
            Some(DeliveryState::Transactional { txn_id, .. }) => Some(txn_id),
            _ => None,
        }
    }

    /// Waits until the transfer may be enlisted in its transaction, or else be stored.
    pub async fn wait_for(&mut self, turn: &Turn) {
        let path = if self.txn_id().is_some() { Path::Transaction } else { self.pipeline.path() };
        self.wait_for_path(turn, &path).await;
    }

    /// Waits for the turn of a transfer that takes another path.
    pub async fn wait_for_path(&mut self, turn: &Turn, path: &Path) {
        self.on_path = Some(turn.enter(path).await);
    }

    /// Waits for memory. Call it only in the transfer's turn, or an earlier one may wait for this memory.
    pub async fn reserve(&mut self, bytes: usize) {
        let Pipeline { memory, intake, .. } = &*self.pipeline;
        self.memory = Some([memory.reserve(bytes).await, intake.memory.reserve(bytes).await]);
    }

    /// Accepts the transfer when each queue has stored its messages, which it does for all or for none.
    pub fn store(mut self, copies: &[(&Arc<str>, &[Message])]) {
        if let Some((queue, _)) = copies.first() {
            self.if_unroutable = IfUnroutable::Reject(Arc::clone(queue));
        }
        self.message_count = copies.iter().map(|(_, messages)| messages.len() as u64).sum();
        let pipeline = Arc::clone(&self.pipeline);
        let publication = self.into_publication();
        for (queue, messages) in copies {
            let entry = Entry {
                sender: Arc::clone(&pipeline.sender),
                publication: Arc::clone(&publication),
                messages: messages.iter().map(EncodedMessage::from).collect(),
                adapter: None,
            };
            pipeline.intake.publisher.push(Arc::clone(queue), entry);
        }
    }

    /// Returns the publication that gives the transfer its outcome.
    pub fn into_publication(mut self) -> Arc<Publication> {
        self.transfer.payload = Bytes::new();
        Publication::atomic(self)
    }

    /// Returns the publication that settles a transfer which may have no route. The sender of a pre-settled
    /// transfer does not learn that it was released, so such a transfer is counted in `unrouted`.
    pub fn into_routed_publication(
        mut self,
        unrouted: &Arc<UnroutedBooks>,
        origin: impl FnOnce() -> UnroutedOrigin,
    ) -> Arc<Publication> {
        if !self.transfer.settled || !matches!(self.if_unroutable, IfUnroutable::Release) {
            return self.into_publication();
        }
        self.transfer.payload = Bytes::new();
        let origin = origin();
        Publication::atomic(unrouted.before(self, move |_| origin.clone()))
    }

    /// Gives a transfer that is in no lane its outcome. In a transaction, the outcome holds if that commits.
    pub fn answer(self, outcome: Result<DeliveryState, Error>) {
        let state = match (outcome, self.txn_id()) {
            (Err(error), _) => return self.refuse(error),
            (Ok(outcome), Some(txn_id)) => provisional(txn_id, outcome),
            (Ok(outcome), None) => outcome,
        };
        self.pipeline.link.settle_awaited([(self.transfer.delivery, self.transfer.arrived_at, state)]);
    }

    /// The error for a transfer whose queue was replaced by one with other rules.
    pub fn broken_pin(&self) -> Option<Error> {
        let pin = self.pin.as_ref().filter(|pin| pin.is_broken())?;
        Some(Error::new(Condition::ResourceDeleted, pin.reason()))
    }

    pub fn refuse(self, error: Error) {
        if self.ends_link_with_pin && error.condition == Condition::ResourceDeleted && !self.transfer.settled
        {
            // As for `IfUnroutable::EndLink`, the detach is the only response.
            return self.pipeline.link.end(error);
        }
        if self.ends_link_if_not_found && error.condition == Condition::NotFound && !self.transfer.settled {
            self.pipeline.link.end(error);
            return self.answer(Ok(DeliveryState::Released));
        }
        self.pipeline.refuse(&self.transfer, self.number, error);
    }

    fn answer_unroutable(self) {
        let outcome = match &self.if_unroutable {
            IfUnroutable::Release => Ok(DeliveryState::Released),
            IfUnroutable::EndLink => {
                let error = Error::new(Condition::ResourceDeleted, "The target of the link was deleted.");
                return self.pipeline.link.end(error);
            }
            IfUnroutable::Reject(queue) => Err(Error::not_found(queue)),
        };
        self.answer(outcome);
    }

    fn error_of(&self, outcome: &Outcome) -> Option<Error> {
        match (outcome, self.pipeline.refusal_before(self.number)) {
            (Outcome::Stored | Outcome::Unroutable, _) => None,
            (Outcome::Full(error), _) => {
                if let phalanx_client::Error::Duplicate { message } = &**error {
                    // Refusing a settled transfer would end its link, with the messages behind it.
                    return (!self.transfer.settled).then(|| Error::not_allowed(message.clone()));
                }
                Some(Error::new(Condition::ResourceLimitExceeded, error.to_string()))
            }
            (Outcome::Refused(_), Some(earlier)) => Some(earlier.clone()),
            (Outcome::Refused(error), None) => self.broken_pin().or_else(|| Some((**error).clone().into())),
            (Outcome::Unknown(error), _) => Some((**error).clone().into()),
        }
    }
}

impl OutcomeListener for PendingTransfer {
    fn finish(self: Box<Self>, outcomes: Vec<Outcome>) {
        let outcome = match self.error_of(&outcomes[0]) {
            Some(error) => Err(error),
            None if outcomes[0] == Outcome::Unroutable => return self.answer_unroutable(),
            None => {
                self.pipeline.intake.sent.inc_by(self.message_count);
                Ok(DeliveryState::Accepted)
            }
        };
        self.answer(outcome);
    }

    fn note_failure(&self, outcome: &Outcome) {
        if let Some(error) = self.error_of(outcome)
            && (self.transfer.settled || self.pipeline.is_unknown(&error))
        {
            self.pipeline.refuse(&self.transfer, self.number, error);
        }
    }

    /// Waiting transfers stop their connection's input, with the dispositions that would make room.
    fn outlasts_pushback(&self) -> bool {
        false
    }

    fn pin(&self) -> Option<&QueuePin> {
        self.pin.as_deref()
    }

    fn is_withdrawn(&self) -> bool {
        let is_retried = self.pipeline.intake.recovery == Recovery::Retry && !self.transfer.settled;
        is_retried && self.transfer.arrived_at.elapsed() > WAIT_MAX
            || self.pipeline.refusal_before(self.number).is_some()
    }
}
