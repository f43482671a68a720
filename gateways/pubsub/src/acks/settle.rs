//! Applies acks and ack deadline changes, from a unary call or from a stream.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt as _;
use phalanx_client::{Error, SettleItem, SettleOutcome};
use tonic::Status;

use super::DEADLINE_SECONDS_MAX;
use super::id::{AckId, BadAckId, ConsumerId, Holder, now_seconds};
use crate::subscriber::{Subscriber, is_transient};

/// Concurrent calls for one request. Each consumer that its ids name takes one.
const CALLS_MAX: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    Ack,
    Nack,
    Extend {
        seconds: u16,
    },
    /// Finds out whether a lease lives, by starting it anew.
    Probe,
}

/// What a client asks for one delivery.
pub(crate) struct Settlement {
    pub(crate) ack_id: String,
    pub(crate) change: Change,
}

/// What became of a [`Settlement`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// Now, or by an earlier request whose response was lost.
    Done,
    /// An extension came after the client's own ack or nack.
    Overtaken,
    /// The lease is over, or the id is none.
    Invalid,
    /// An earlier message of its ordering key is not acknowledged yet.
    Early,
    /// The client must ask again.
    Unknown,
}

/// A settlement that goes to the cluster.
struct Entry {
    position: usize,
    id: AckId,
    change: Change,
}

/// When the acks of a subscription count.
#[derive(Clone, Copy, PartialEq, Eq)]
enum AckRule {
    AlsoLate,
    /// The rule for exactly-once delivery: an ack must come in time.
    InTime,
    /// The rule for ordering: all messages that followed a requeued one must be redelivered after it.
    AfterEarlier,
    /// The rule for exactly-once delivery with ordering: a successful ack is final, so it cannot wait.
    OnlyFirst,
}

impl AckRule {
    fn new(is_ordered: bool, is_exactly_once: bool) -> Self {
        match (is_ordered, is_exactly_once) {
            (false, false) => Self::AlsoLate,
            (false, true) => Self::InTime,
            (true, false) => Self::AfterEarlier,
            (true, true) => Self::OnlyFirst,
        }
    }

    fn item(self, token: u64) -> SettleItem {
        match self {
            Self::AlsoLate | Self::InTime => SettleItem::ack(token),
            Self::AfterEarlier => SettleItem::ack_after_earlier(token),
            Self::OnlyFirst => SettleItem::ack_if_first(token),
        }
    }
}

impl Change {
    pub(crate) fn of_deadline(seconds: i32) -> Result<Self, Status> {
        match seconds {
            0 => Ok(Self::Nack),
            1..=DEADLINE_SECONDS_MAX => Ok(Self::Extend { seconds: seconds as u16 }),
            _ => Err(Status::invalid_argument(format!(
                "An ack deadline has 0 to {DEADLINE_SECONDS_MAX} seconds, not {seconds}."
            ))),
        }
    }

    fn item(self, token: u64, acks: AckRule) -> SettleItem {
        match self {
            Self::Ack => acks.item(token),
            Self::Probe => SettleItem::extend(token, None),
            Self::Nack => SettleItem::nack(token, None),
            Self::Extend { seconds } => SettleItem::extend(token, Some(Duration::from_secs(seconds.into()))),
        }
    }

    fn verdict(self, outcome: SettleOutcome) -> Verdict {
        match (self, outcome) {
            (Self::Ack | Self::Probe, SettleOutcome::Acked)
            | (Self::Nack, SettleOutcome::Nacked)
            | (Self::Extend { .. } | Self::Probe, SettleOutcome::Extended { .. }) => Verdict::Done,
            (Self::Ack, SettleOutcome::Extended { .. }) => Verdict::Early,
            (Self::Extend { .. }, SettleOutcome::Acked | SettleOutcome::Nacked) => Verdict::Overtaken,
            _ => Verdict::Invalid,
        }
    }
}

/// Settles all that can be. Only with exactly-once does a client hear what became of each.
pub(crate) async fn settle(
    subscriber: &Subscriber,
    settlements: &[Settlement],
) -> Result<Option<Vec<Verdict>>, Status> {
    let ids: Vec<_> = settlements.iter().map(|one| subscriber.ack_ids.decode(&one.ack_id)).collect();
    // The gateway that made an id may have seen the setting before this one does.
    let is_exactly_once =
        subscriber.is_exactly_once() || ids.iter().flatten().any(|id| id.sequence.is_none());
    let now_seconds = now_seconds();
    let mut by_consumer: BTreeMap<ConsumerId, Vec<Entry>> = BTreeMap::new();
    let mut last_receipts: BTreeMap<ConsumerId, Entry> = BTreeMap::new();
    for (position, settlement) in settlements.iter().enumerate() {
        let Ok(id) = ids[position] else { continue };
        match settlement.change {
            Change::Extend { seconds }
                if !is_exactly_once && id.holder.is_covered_receipt(seconds, now_seconds) =>
            {
                // With ordering, the queue must know how far the client has got. The last receipt says that.
                let Holder { consumer, lease_seconds: seconds, .. } = id.holder;
                if subscriber.is_ordered()
                    && last_receipts.get(&consumer).is_none_or(|last| last.id.token < id.token)
                {
                    last_receipts
                        .insert(consumer, Entry { position, id, change: Change::Extend { seconds } });
                }
            }
            change => by_consumer.entry(id.holder.consumer).or_default().push(Entry { position, id, change }),
        }
    }
    // Clients list ids in any order.
    for entries in by_consumer.values_mut().filter(|_| subscriber.is_ordered()) {
        entries.sort_by_key(|entry| entry.id.token);
    }
    for (consumer, receipt) in last_receipts {
        by_consumer.entry(consumer).or_default().insert(0, receipt);
    }
    let acks = AckRule::new(subscriber.is_ordered(), is_exactly_once);
    let calls = futures::stream::iter(by_consumer).map(|(consumer, entries)| async move {
        let outcomes = settle_as(subscriber, consumer, &entries, acks).await;
        (entries, outcomes)
    });
    let mut calls = calls.buffer_unordered(CALLS_MAX);
    let unanswered = |id: &Result<_, _>| if id.is_ok() { Verdict::Unknown } else { Verdict::Invalid };
    let mut verdicts: Vec<_> = ids.iter().map(unanswered).collect();
    while let Some((entries, outcomes)) = calls.next().await {
        let outcomes = match outcomes.map_err(|error| subscriber.status_of(error)) {
            Err(status) if is_exactly_once && is_transient(&status) => break,
            outcomes => outcomes?,
        };
        for (entry, outcome) in entries.iter().zip(outcomes) {
            verdicts[entry.position] = entry.change.verdict(outcome);
        }
    }
    if !is_exactly_once && let Some(position) = ids.iter().position(|id| *id == Err(BadAckId::Malformed)) {
        return Err(Status::invalid_argument(format!(
            "Invalid ack id: {:.100}",
            settlements[position].ack_id
        )));
    }
    Ok(is_exactly_once.then_some(verdicts))
}

async fn settle_as(
    subscriber: &Subscriber,
    consumer: ConsumerId,
    entries: &[Entry],
    acks: AckRule,
) -> Result<Vec<SettleOutcome>, Error> {
    subscriber.receipts.note_settled(consumer);
    let queue = &subscriber.subscription.queue;
    let items: Vec<_> = entries.iter().map(|entry| entry.change.item(entry.id.token, acks)).collect();
    let outcomes = subscriber.client.settle_as(queue, consumer.into(), &items).await?;
    let extensions = entries.iter().filter(|entry| matches!(entry.change, Change::Extend { .. }));
    if let Some(token) = extensions.map(|entry| entry.id.token).max() {
        subscriber.receipts.record(consumer, token);
    }
    // Late acks take more room in the log, so they are the second try. Without them, a worker that is always
    // slower than its deadline would get the same messages for ever.
    let mut late = Vec::new();
    for (entry, outcome) in entries.iter().zip(&outcomes) {
        let has_expired = matches!(outcome, SettleOutcome::LeaseOver | SettleOutcome::OutcomeUnknown);
        if acks == AckRule::AlsoLate && has_expired && entry.change == Change::Ack {
            late.extend(
                entry.id.sequence.map(|sequence| SettleItem::late_ack(entry.id.token, sequence, u32::MAX)),
            );
        }
    }
    if !late.is_empty() {
        subscriber.client.settle_as(queue, consumer.into(), &late).await?;
    }
    Ok(outcomes)
}
