//! What the outcomes of section 3.4 do to a message.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use parking_lot::Mutex;
use phalanx_amqp10_wire::{DeliveryState, Map, ReceiverSettleMode, Value};
use phalanx_client::headers::amqp10::ANNOTATIONS;
use phalanx_client::{Error as ClientError, HeaderChanges, Peek, RejectDetails, SettleOutcome, unix_ms};
use phalanx_gateway::LogLimit;
use phalanx_gateway::deliver::outlast_outage;
use phalanx_gateway_amqp10_kit::connection::{Disposition, Link};
use phalanx_gateway_amqp10_kit::delivery::{Action, Leases, Outcomes, Settlement, settle_run};
use phalanx_gateway_amqp10_kit::message::merge_annotations;
use phalanx_gateway_amqp10_kit::rabbitmq::limit_retry_delay;
use phalanx_gateway_amqp10_kit::send::provisional;
use phalanx_gateway_amqp10_kit::transactions::{SettleStep, Step};
use phalanx_levels::Feature;

use super::rejects::{self, Rejects};
use super::tag::DeliveryTag;
use super::{default_outcome, source_error};
use crate::terminus::SourceQueue;
use crate::{Condition, Error, Scope, requeues, transactions};

/// Messages that a link remembers as `undeliverable-here`. Beyond them it forgets the oldest.
const UNDELIVERABLE_COUNT_MAX: usize = 16_384;
/// All annotations that outcomes add to one message, encoded. A queue keeps 256 KiB of changes for each.
const ANNOTATIONS_BYTES_MAX: usize = 255 * 1024;
/// Most bytes of annotations that outcomes may add to one message below [`Feature::MessageLimits`].
const OLDER_ANNOTATIONS_BYTES_MAX: usize = 47 * 1024;
/// The annotation that says why others are missing.
const ANNOTATIONS_REFUSED: &str = "x-opt-annotations-refused";

pub(super) struct LinkOutcomes<'a> {
    scope: &'a Scope,
    link: &'a Link,
    queue: &'a SourceQueue,
    leases: &'a Arc<Leases>,
    /// A return ends no other lease, which needs feature level 10.
    pub(super) keeps_leases: bool,
    /// The sequences of the messages that are undeliverable on this link.
    undeliverable: Mutex<BTreeSet<u64>>,
    rejects: Rejects,
}

impl<'a> LinkOutcomes<'a> {
    pub(super) fn new(
        scope: &'a Scope,
        link: &'a Link,
        queue: &'a SourceQueue,
        leases: &'a Arc<Leases>,
        keeps_leases: bool,
    ) -> Self {
        Self {
            scope,
            link,
            queue,
            leases,
            keeps_leases,
            undeliverable: Mutex::default(),
            rejects: Rejects::default(),
        }
    }

    pub(super) fn is_undeliverable(&self, sequence: u64) -> bool {
        self.undeliverable.lock().contains(&sequence)
    }

    /// Whether messages return as in RabbitMQ: in their order, and marked as redelivered.
    pub(super) fn requeues(&self) -> bool {
        self.keeps_leases && self.queue.follows_rabbitmq()
    }

    /// How a message returns that has not failed. As in RabbitMQ 4.3, that does not count towards the
    /// delivery limit of a quorum queue. A classic queue has no such limit.
    fn on_release(&self, token: u64, outcome: Option<&DeliveryState>) -> Action {
        let is_attempt = !self.queue.is_quorum
            || (self.leases.must_count_release(token, &self.scope.state.features)
                && outcome.and_then(delivery_time_ms).is_none());
        if self.requeues() && is_attempt { Action::Requeue } else { Action::Release }
    }

    async fn settlement(
        &self,
        tag: DeliveryTag,
        outcome: Option<&DeliveryState>,
    ) -> Result<Settlement, Error> {
        if let (Some(entity), Some(outcome)) = (&self.queue.entity, outcome)
            && let Some(settlement) = entity.settlement(outcome).await?
        {
            return Ok(settlement);
        }
        if matches!(outcome, Some(DeliveryState::Rejected(_)))
            && Box::pin(self.rejects.are_parked(self.scope, self.link, self.queue)).await
        {
            return Ok(Action::Park.into());
        }
        Ok(match outcome {
            Some(DeliveryState::Accepted) => Action::Complete.into(),
            Some(DeliveryState::Released) => with_headers(self.on_release(tag.token, outcome), tag, None),
            Some(DeliveryState::Rejected(None)) => Action::DeadLetter.into(),
            Some(DeliveryState::Rejected(Some(error))) => {
                let separator = if error.description.is_empty() { "" } else { ": " };
                let cause = format!("{}{separator}{}", error.condition, error.description);
                let bytes = cause.len();
                Settlement::with_changes(
                    Action::DeadLetter,
                    HeaderChanges::new(),
                    RejectDetails::new(cause),
                    bytes,
                )
            }
            Some(DeliveryState::Modified { delivery_failed, undeliverable_here, message_annotations }) => {
                let mut action =
                    if *delivery_failed { Action::Abandon } else { self.on_release(tag.token, outcome) };
                if *undeliverable_here && Box::pin(self.dead_letters_undeliverable()).await {
                    action = Action::DeadLetter;
                } else if *undeliverable_here {
                    self.note_undeliverable(tag.sequence);
                }
                if message_annotations.is_empty() {
                    return Ok(with_headers(action, tag, None));
                }
                Box::pin(self.with_annotations(action, tag, message_annotations)).await?
            }
            _ => self.leases.on_failure().into(),
        })
    }

    /// An older queue of RabbitMQ does so under its bare name only if that drops nothing.
    async fn dead_letters_undeliverable(&self) -> bool {
        if self.queue.is_older_rabbitmq() {
            return !self.rejects.are_parked(self.scope, self.link, self.queue).await;
        }
        self.queue.follows_rabbitmq()
    }

    /// Adds the delayed retry of RabbitMQ's quorum queues. A time in the outcome goes before their settings.
    fn delayed(&self, settlement: Settlement, token: u64, outcome: Option<&DeliveryState>) -> Settlement {
        if !self.queue.is_quorum || !settlement.action.returns() {
            return settlement;
        }
        let delay = match outcome.and_then(requested_delay) {
            Some(delay) => Some(limit_retry_delay(&self.queue.name, delay)),
            None => self.leases.retry_delay(token, settlement.action == Action::Abandon),
        };
        if settlement.action == Action::Release && self.keeps_leases {
            return settlement.with_retry(self.leases.earlier_retries(token)).with_delay(delay);
        }
        settlement.with_delay(delay)
    }

    fn note_undeliverable(&self, sequence: u64) {
        let mut sequences = self.undeliverable.lock();
        if sequences.len() >= UNDELIVERABLE_COUNT_MAX {
            sequences.pop_first();
        }
        sequences.insert(sequence);
    }

    async fn with_annotations(
        &self,
        action: Action,
        tag: DeliveryTag,
        added: &Map,
    ) -> Result<Settlement, Error> {
        let mut annotations = Map::new();
        if tag.is_annotated {
            // Reading them again is rare, and spares the memory for those of all unsettled messages.
            let peek = Peek { sequences: vec![tag.sequence], body_bytes_max: Some(0), ..Peek::default() };
            let admin = self.scope.own_client().admin();
            let page =
                outlast_outage(|| !self.link.has_ended(), |_| admin.peek(&self.queue.name, peek.clone()))
                    .await?;
            let stored = page.messages.first().and_then(|peeked| peeked.message.headers.get(ANNOTATIONS));
            if let Some(Ok(Value::Map(earlier))) = stored.map(Value::decode) {
                annotations = earlier;
            }
        }
        merge_annotations(&mut annotations, added.clone());
        let is_large = self.scope.state.features.has(Feature::MessageLimits);
        let bytes_max = if is_large { ANNOTATIONS_BYTES_MAX } else { OLDER_ANNOTATIONS_BYTES_MAX };
        Ok(with_headers(action, tag, Some(encode_within_limit(annotations, bytes_max))))
    }

    fn enlist(&self, txn_id: &[u8], disposition: &Disposition, token: u64, settlement: Settlement) {
        let state = provisional(txn_id, settlement.action.state());
        let step = Step::Settle(SettleStep {
            queue: self.queue.name.clone(),
            consumer: self.leases.consumer(),
            token,
            settlement,
            delivery: (!disposition.settled).then(|| (self.link.handle(), disposition.delivery)),
            needs_renewal: self.queue.has_expiring_locks(),
        });
        // The discharge reports a refusal, and rolls back.
        let _ = transactions::enlist(self.scope, txn_id, vec![step]);
        self.link.update(disposition.delivery, state);
    }

    /// Waits for the cluster for as long as the link lives. An outcome counts also if the queue has no room
    /// for its annotations: the protocol cannot refuse it, and the message must not stay with the link.
    async fn store(&self, run: &[(u64, &Settlement)]) -> Result<Vec<SettleOutcome>, ClientError> {
        static REFUSALS: LogLimit = LogLimit::new();
        match (self.store_as_it_is(run).await, run) {
            (
                Err(error @ (ClientError::QueueFull { .. } | ClientError::Invalid { .. })),
                [(token, settlement)],
            ) if !settlement.is_plain() => {
                if let Some(silent) = REFUSALS.admit() {
                    tracing::warn!(queue = self.queue.name, %error, silent, "annotations were refused");
                }
                let cause = format!("The annotations of its outcome were refused: {error}");
                let bare = settlement.without_headers(cause);
                self.store_as_it_is(&[(*token, &bare)]).await
            }
            (stored, _) => stored,
        }
    }

    async fn store_as_it_is(&self, run: &[(u64, &Settlement)]) -> Result<Vec<SettleOutcome>, ClientError> {
        let attempt = |is_repeated| async move {
            let mut outcomes =
                settle_run(self.leases.client(), &self.queue.name, self.leases.consumer(), run).await?;
            for outcome in &mut outcomes {
                if is_repeated && *outcome == SettleOutcome::LeaseOver {
                    *outcome = SettleOutcome::OutcomeUnknown;
                }
            }
            Ok(outcomes)
        };
        outlast_outage(|| !self.link.has_ended(), attempt).await
    }

    /// `rejected` would say what became of the message, so a failure ends the link instead. If its cause
    /// passes, it ends the connection, because clients recover only that.
    fn fail<T>(&self, error: Error) -> Option<T> {
        if error.is_transient() && !self.link.has_ended() {
            self.link.end_connection(error);
        } else {
            self.link.end(error);
        }
        None
    }
}

/// The time until the `x-opt-delivery-time` of an outcome, if that is ahead.
fn requested_delay(outcome: &DeliveryState) -> Option<Duration> {
    delivery_time_ms(outcome)?.checked_sub(unix_ms(SystemTime::now())).map(Duration::from_millis)
}

fn delivery_time_ms(outcome: &DeliveryState) -> Option<u64> {
    let DeliveryState::Modified { message_annotations, .. } = outcome else { return None };
    let time = message_annotations.get("x-opt-delivery-time")?;
    u64::try_from(time.as_timestamp().or(time.as_i64())?).ok()
}

/// A settlement with the headers that it must store, if any.
fn with_headers(action: Action, tag: DeliveryTag, annotations: Option<Bytes>) -> Settlement {
    let (mut headers, mut bytes) = if action == Action::Requeue {
        requeues::change(tag.requeues.saturating_add(1), tag.sequence, tag.enqueued_ms)
    } else {
        (HeaderChanges::new(), 0)
    };
    if let Some(encoded) = annotations {
        bytes += encoded.len();
        headers = headers.set(ANNOTATIONS, encoded);
    }
    Settlement::with_changes(action, headers, RejectDetails::new(""), bytes)
}

/// Leaves out the annotations that do not fit, and says so in their place.
fn encode_within_limit(mut annotations: Map, bytes_max: usize) -> Bytes {
    let count = annotations.0.len();
    let mut room = bytes_max;
    annotations.0.retain(|(key, value)| {
        room.checked_sub(key.to_bytes().len() + value.to_bytes().len()).map(|left| room = left).is_some()
    });
    if annotations.0.len() < count {
        let reason = format!("Outcomes may add {bytes_max} bytes of annotations to a message.");
        annotations.remove(ANNOTATIONS_REFUSED);
        annotations.push(Value::symbol(ANNOTATIONS_REFUSED), reason);
    }
    Value::Map(annotations).to_bytes()
}

impl Outcomes for LinkOutcomes<'_> {
    type Lock = DeliveryTag;

    async fn read(&self, disposition: &Disposition) -> Option<(DeliveryTag, Settlement)> {
        let tag = DeliveryTag::parse(&disposition.tag)?;
        let (txn_id, outcome) = disposition.transaction_and_outcome();
        let is_enlisted = disposition.settled && self.leases.note_settled(tag.token);
        if outcome.is_none() && (is_enlisted || !disposition.settled) {
            if let Some(txn_id) = txn_id {
                // A commit expects to hear of every frame that names it.
                let _ = transactions::enlist(self.scope, txn_id, Vec::new());
            }
            return None;
        }
        let settlement = match self.settlement(tag, outcome.or(default_outcome(self.link))).await {
            Ok(settlement) => self.delayed(settlement, tag.token, outcome),
            Err(error) => return self.fail(error),
        };
        let Some(txn_id) = txn_id else { return Some((tag, settlement)) };
        if !self.scope.connection.transactions.hold(txn_id, self.leases, tag.token) {
            // Its transaction has ended, so it can only return.
            return Some((tag, self.delayed(self.leases.on_failure().into(), tag.token, None)));
        }
        self.enlist(txn_id, disposition, tag.token, settlement);
        None
    }

    async fn settle(&self, settlements: &[(DeliveryTag, Settlement)]) -> Vec<Option<DeliveryState>> {
        let mut ordered: Vec<_> = settlements.iter().enumerate().collect();
        if !self.keeps_leases {
            // A return ends the later leases of its group. So returns come last, the newest first.
            ordered.sort_by_key(|(_, (tag, settlement))| {
                settlement.action.returns().then_some(Reverse(tag.token))
            });
        }
        let mut parked = Vec::new();
        let mut states = vec![None; settlements.len()];
        for run in ordered.chunk_by(|(_, (_, one)), (_, (_, next))| one.is_plain() && next.is_plain()) {
            let items: Vec<_> = run.iter().map(|(_, (tag, settlement))| (tag.token, settlement)).collect();
            let called = self.store(&items).await;
            let Some(outcomes) = called.map_or_else(|error| self.fail(source_error(error)), Some) else {
                break;
            };
            for ((position, (tag, settlement)), outcome) in run.iter().zip(outcomes) {
                self.leases.remove(tag.token);
                if settlement.action == Action::Park && outcome == SettleOutcome::Nacked {
                    parked.push(tag.sequence);
                }
                states[*position] = match outcome {
                    _ if outcome == settlement.action.expected_outcome() => Some(settlement.action.state()),
                    SettleOutcome::Acked => Some(DeliveryState::Accepted),
                    SettleOutcome::Rejected => Some(DeliveryState::Rejected(None)),
                    // It had returned to its queue before.
                    SettleOutcome::Nacked | SettleOutcome::LeaseOver => Some(DeliveryState::Released),
                    // Its lease is over either way, and this client waits for no answer.
                    _ if self.link.attach().rcv_settle_mode == ReceiverSettleMode::First => None,
                    _ => self.fail(Error::new(Condition::Timeout, "An outcome may or may not be stored.")),
                };
            }
        }
        if !parked.is_empty() {
            Box::pin(rejects::make_room(self.scope, &self.queue.name, &parked)).await;
        }
        states
    }
}
