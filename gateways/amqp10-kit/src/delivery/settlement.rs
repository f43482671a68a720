//! The settlement that a client requests for a delivered message.

use std::time::Duration;

use phalanx_amqp10_wire::{DeliveryState, Map};
use phalanx_client::{
    Client, Error, HeaderChanges, Id, RejectDetails, SettleItem, SettleOutcome, Transaction,
};

use crate::rabbitmq::retries;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Complete,
    Abandon,
    /// The delivery does not count, as when the application has not seen the message.
    Release,
    /// A release that counts as an attempt, so that RabbitMQ's clients see the message as redelivered.
    Requeue,
    Defer,
    DeadLetter,
    /// A reject that keeps its message for an operator, in a queue without a dead-letter queue.
    Park,
}

#[derive(Clone, Debug)]
pub struct Settlement {
    pub action: Action,
    /// How long the message waits if it returns. 0: as its queue says.
    delay_ms: u32,
    /// Whether it releases a message that the application has seen.
    is_seen: bool,
    changes: Option<Box<Changes>>,
}

#[derive(Clone, Debug)]
struct Changes {
    headers: HeaderChanges,
    /// The reason of a dead letter, where the console and other protocols look for it.
    details: RejectDetails,
    bytes: usize,
}

impl Action {
    /// Whether the message goes back to its place in the queue.
    pub fn returns(self) -> bool {
        matches!(self, Self::Abandon | Self::Release | Self::Requeue)
    }

    /// The state that confirms it. The SDKs want the kind that they have sent.
    pub fn state(self) -> DeliveryState {
        match self {
            Self::Complete => DeliveryState::Accepted,
            Self::Release | Self::Requeue => DeliveryState::Released,
            Self::DeadLetter | Self::Park => DeliveryState::Rejected(None),
            Self::Abandon | Self::Defer => DeliveryState::Modified {
                delivery_failed: true,
                undeliverable_here: self == Self::Defer,
                message_annotations: Map::new(),
            },
        }
    }

    pub(super) fn item(self, token: u64, delay: Option<Duration>) -> SettleItem {
        let delay = delay.filter(|delay| !delay.is_zero());
        match self {
            Self::Complete => SettleItem::ack(token),
            Self::Abandon | Self::Requeue => SettleItem::nack(token, delay),
            Self::Release => match delay {
                Some(delay) => SettleItem::release_after(token, delay),
                None => SettleItem::release(token),
            },
            Self::Defer => SettleItem::defer(token),
            Self::Park => SettleItem::park(token),
            Self::DeadLetter => SettleItem::reject(token),
        }
    }

    pub fn expected_outcome(self) -> SettleOutcome {
        match self {
            Self::Complete => SettleOutcome::Acked,
            Self::Abandon | Self::Release | Self::Requeue | Self::Defer | Self::Park => SettleOutcome::Nacked,
            Self::DeadLetter => SettleOutcome::Rejected,
        }
    }
}

impl From<Action> for Settlement {
    fn from(action: Action) -> Self {
        Self { action, delay_ms: 0, is_seen: false, changes: None }
    }
}

impl Settlement {
    /// `bytes` is the size of the changes; 0 if there are none.
    pub fn with_changes(
        action: Action,
        headers: HeaderChanges,
        details: RejectDetails,
        bytes: usize,
    ) -> Self {
        Self {
            action,
            delay_ms: 0,
            is_seen: false,
            changes: (bytes > 0).then(|| Box::new(Changes { headers, details, bytes })),
        }
    }

    /// Makes a release also increment the [`retries::count`] of the message, and keep its turn.
    pub fn with_retry(self, earlier_count: u32) -> Self {
        let (headers, bytes) = match self.changes {
            Some(changes) => (changes.headers, changes.bytes),
            None => (HeaderChanges::new(), 0),
        };
        let headers = retries::add_one(headers, earlier_count);
        let changes =
            Changes { headers, details: RejectDetails::new(""), bytes: bytes + size_of::<Changes>() };
        Self { is_seen: true, changes: Some(Box::new(changes)), ..self }
    }

    /// The same settlement without its headers, which the queue has refused. A dead letter shows `cause`.
    pub fn without_headers(&self, cause: String) -> Self {
        let bytes = cause.len();
        let changes = Changes { headers: HeaderChanges::new(), details: RejectDetails::new(cause), bytes };
        Self { changes: Some(Box::new(changes)), ..*self }
    }

    /// Lets the message wait if it [returns](Action::returns).
    pub fn with_delay(self, delay: Option<Duration>) -> Self {
        let delay_ms = u32::try_from(delay.unwrap_or_default().as_millis()).unwrap_or(u32::MAX);
        Self { delay_ms, ..self }
    }

    pub fn delay(&self) -> Option<Duration> {
        (self.delay_ms > 0).then_some(Duration::from_millis(u64::from(self.delay_ms)))
    }

    /// Whether it changes nothing in the message, and so can share a call.
    pub fn is_plain(&self) -> bool {
        self.changes.is_none()
    }

    /// About its memory.
    pub fn bytes(&self) -> usize {
        size_of::<(Id, Self)>() + self.changes.as_ref().map_or(0, |changes| changes.bytes)
    }

    fn item(&self, token: u64) -> SettleItem {
        if self.is_seen {
            return SettleItem::release_seen(token, self.delay().unwrap_or_default());
        }
        self.action.item(token, self.delay())
    }

    pub(crate) fn add_to(
        self,
        transaction: Transaction,
        queue: &str,
        consumer: Id,
        token: u64,
    ) -> Transaction {
        let item = self.item(token);
        match self.changes {
            None => transaction.settle_as(queue, consumer, item),
            Some(changes) if self.action == Action::DeadLetter => {
                transaction.reject_with_headers(queue, consumer, token, changes.details, changes.headers)
            }
            Some(changes) => transaction.settle_with_headers(queue, consumer, item, changes.headers),
        }
    }
}

/// One call: for a settlement with changes, or for any number without. Each comes with its token.
pub async fn settle_run(
    client: &Client,
    queue: &str,
    consumer: Id,
    run: &[(u64, &Settlement)],
) -> Result<Vec<SettleOutcome>, Error> {
    let items: Vec<_> = run.iter().map(|(token, settlement)| settlement.item(*token)).collect();
    let [(token, Settlement { action, changes: Some(changes), .. })] = run else {
        return client.settle_as(queue, consumer, &items).await;
    };
    let Changes { headers, details, .. } = Changes::clone(changes);
    Ok(vec![match action {
        Action::DeadLetter => client.reject_with_headers(queue, consumer, *token, details, headers).await?,
        _ => client.settle_with_headers(queue, consumer, items[0], headers).await?,
    }])
}
