//! Converts a stored message for delivery, whichever protocol sent it.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::{Bytes, BytesMut};
use phalanx_amqp10_wire::{Body, Map, Message as AmqpMessage, Value};
use phalanx_client::headers::{schedule, servicebus, sqs};
use phalanx_client::{Message, ParkedReason, PeekState, Peeked, ReceivedMessage, unix_ms};
use phalanx_gateway::message_ids::MessageIds;

use super::dead_letter::{DEAD_LETTER_DESCRIPTION, DEAD_LETTER_REASON, DeadLetter};
use super::{
    ENQUEUE_SEQUENCE_NUMBER, ENQUEUED_TIME, LOCK_TOKEN, LOCKED_UNTIL, MESSAGE_STATE, PARTITION_KEY,
    SCHEDULED_ENQUEUE_TIME, SEQUENCE_NUMBER, amqp, remove_server_annotations, scheduled_ms, ttl,
};
use crate::entity::{Entity, EntityKind};
use crate::locks::LockToken;
use crate::{Error, Scope, sessions};

/// About what the server adds to a message, bytes. It spares the buffer from growing.
const ADDED_BYTES: usize = 256;
const HEADER_DESCRIPTOR: u64 = 0x70;
const DELIVERY_ANNOTATIONS_DESCRIPTOR: u64 = 0x71;

/// How one entity shows its messages.
pub(crate) struct DeliveryForm {
    entity: Arc<Entity>,
    ids: Arc<MessageIds>,
}

/// The values of `x-opt-message-state`.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MessageState {
    Active = 0,
    Deferred = 1,
    Scheduled = 2,
}

/// What the queue knows of a message.
struct BrokerProperties {
    sequence: u64,
    enqueued_ms: u64,
    expires_ms: Option<u64>,
    /// Deliveries that have ended.
    delivery_count: u32,
    state: MessageState,
}

impl DeliveryForm {
    pub(crate) async fn of(scope: &Scope, entity: &Arc<Entity>) -> Result<Self, Error> {
        Ok(Self { entity: Arc::clone(entity), ids: scope.state.message_ids.ids(entity.uid).await? })
    }

    /// Call it when the message arrives: the end of its lock counts from now.
    pub(crate) fn received(
        &self,
        received: &ReceivedMessage,
        lock: Option<LockToken>,
        is_deferred: bool,
    ) -> Bytes {
        encode(self.show_received(received, lock, is_deferred), &received.message)
    }

    /// Encodes a message whose lock only its link can settle, so that it has no lock token.
    pub(crate) fn locked_by_link(&self, received: &ReceivedMessage) -> Bytes {
        let mut shown = self.show_received(received, None, false);
        shown.message_annotations.push(Value::symbol(LOCKED_UNTIL), time_after(received.lease_left));
        encode(shown, &received.message)
    }

    fn show_received(
        &self,
        received: &ReceivedMessage,
        lock: Option<LockToken>,
        is_deferred: bool,
    ) -> AmqpMessage {
        let broker = BrokerProperties {
            sequence: received.sequence,
            enqueued_ms: received.enqueued_ms,
            expires_ms: received.expires_ms,
            delivery_count: received.attempt.saturating_sub(1),
            state: if is_deferred { MessageState::Deferred } else { MessageState::Active },
        };
        let mut shown = self.show(&received.message, &broker);
        // As in Azure, a message that was scheduled still says so when it is received.
        let has_entered_late = received.message.headers.contains_key(schedule::ENQUEUE_WHEN_DUE)
            && DeadLetter::of(&received.message).is_none();
        let has_waited_here = scheduled_ms(&shown).ok().flatten() > Some(received.enqueued_ms);
        if !is_deferred && (has_entered_late || has_waited_here) {
            shown.message_annotations.push(Value::symbol(MESSAGE_STATE), MessageState::Scheduled as i32);
        }
        if let Some(lock) = lock {
            shown.delivery_annotations.push(Value::symbol(LOCK_TOKEN), Value::Uuid(lock.uuid()));
            shown.message_annotations.push(Value::symbol(LOCKED_UNTIL), time_after(received.lease_left));
        }
        shown
    }

    pub(crate) fn peeked(&self, peeked: &Peeked, expires: Option<SystemTime>, omits_body: bool) -> Bytes {
        let is_leased = matches!(peeked.state, PeekState::Leased { .. });
        let broker = BrokerProperties {
            sequence: peeked.sequence,
            enqueued_ms: unix_ms(peeked.enqueued),
            expires_ms: expires.map(unix_ms),
            delivery_count: peeked.attempts.saturating_sub(is_leased.into()),
            state: match peeked.state {
                PeekState::Delayed { .. } => MessageState::Scheduled,
                PeekState::Parked => MessageState::Deferred,
                _ if peeked.parked == Some(ParkedReason::Deferred) => MessageState::Deferred,
                _ => MessageState::Active,
            },
        };
        let mut shown = self.show(&peeked.message, &broker);
        if let PeekState::Delayed { left } = peeked.state
            && shown.message_annotations.get(SCHEDULED_ENQUEUE_TIME).is_none()
        {
            shown.message_annotations.push(Value::symbol(SCHEDULED_ENQUEUE_TIME), time_after(left));
        }
        if omits_body {
            shown.body = Body::Data(vec![Bytes::new()]);
        }
        encode(shown, &peeked.message)
    }

    fn show(&self, message: &Message, broker: &BrokerProperties) -> AmqpMessage {
        let mut shown = amqp::from_native(message);
        remove_server_annotations(&mut shown);
        normalize_types(&mut shown);
        apply_times_of_rules(&mut shown, message);
        self.add_ids(&mut shown, message, broker.sequence);

        let mut enqueued_ms = broker.enqueued_ms;
        let mut delivery_count = broker.delivery_count;
        let mut first_sequence = (self.entity.kind == EntityKind::Subscription).then_some(broker.sequence);
        if let Some(dead_letter) = DeadLetter::of(message) {
            dead_letter.describe_in(&mut shown);
            first_sequence = Some(dead_letter.origin.sequence);
            // There a message stays as it left its source. In any other queue it starts again.
            if self.entity.kind == EntityKind::DeadLetterQueue {
                enqueued_ms = dead_letter.origin.sent_ms;
                delivery_count = dead_letter.delivery_count();
            }
        }
        let active_ms = enqueued_ms.max(scheduled_ms(&shown).ok().flatten().unwrap_or(0));
        if broker.state != MessageState::Scheduled {
            enqueued_ms = active_ms;
        }
        if let Some(ttl) = self.time_to_live(&shown, broker, active_ms) {
            ttl::write(&mut shown, ttl, active_ms);
        }
        shown.header.get_or_insert_default().delivery_count = delivery_count;

        let mut annotate = |name, value: Value| shown.message_annotations.push(Value::symbol(name), value);
        annotate(ENQUEUED_TIME, Value::Timestamp(enqueued_ms as i64));
        annotate(SEQUENCE_NUMBER, Value::Long(broker.sequence as i64));
        if let Some(sequence) = first_sequence {
            annotate(ENQUEUE_SEQUENCE_NUMBER, Value::Long(sequence as i64));
        }
        if broker.state != MessageState::Active {
            annotate(MESSAGE_STATE, Value::Int(broker.state as i32));
        }
        shown
    }

    /// The time to live that the message got when it was enqueued. The entity may have another one by now.
    fn time_to_live(
        &self,
        shown: &AmqpMessage,
        broker: &BrokerProperties,
        active_ms: u64,
    ) -> Option<Duration> {
        if let Some(expires_ms) = broker.expires_ms {
            return Some(Duration::from_millis(expires_ms.saturating_sub(active_ms).max(1)));
        }
        // Older nodes name no expiry, and a scheduled message may have none yet.
        let has_current_default =
            self.entity.kind == EntityKind::DeadLetterQueue || active_ms > unix_ms(self.entity.updated);
        ttl::effective(shown, self.entity.properties.default_ttl.filter(|_| has_current_default))
    }

    fn add_ids(&self, shown: &mut AmqpMessage, message: &Message, sequence: u64) {
        let properties = shown.properties.get_or_insert_default();
        // The JavaScript SDK tracks locks by the id, and throws without one.
        properties.message_id.get_or_insert_with(|| {
            match amqp::text_header(message, sqs::TOPIC_MESSAGE_ID) {
                Some(id) => id.into(),
                None => self.ids.of_received(self.entity.uid, sequence, message).into(),
            }
        });
        if properties.group_id.is_none() && !message.group.is_empty() {
            properties.group_id = Some(sessions::id_of(&message.group));
        }
        if let Some(key) = amqp::text_header(message, servicebus::PARTITION_KEY) {
            shown.message_annotations.insert(Value::symbol(PARTITION_KEY), key);
        }
    }
}

/// Programs in Python see two habits of Azure: unset flags are null, and delivery annotations always exist.
fn encode(mut shown: AmqpMessage, stored: &Message) -> Bytes {
    let mut buffer = BytesMut::with_capacity(stored.size() + ADDED_BYTES);
    let header = shown.header.take().unwrap_or_default();
    let fields: Vec<Value> = vec![
        header.durable.then_some(true).into(),
        header.priority.into(),
        header.ttl.into(),
        header.first_acquirer.then_some(true).into(),
        header.delivery_count.into(),
    ];
    Value::described(HEADER_DESCRIPTOR, Value::List(fields)).encode(&mut buffer);
    if shown.delivery_annotations.is_empty() {
        Value::described(DELIVERY_ANNOTATIONS_DESCRIPTOR, Value::Map(Map::new())).encode(&mut buffer);
    }
    shown.encode(&mut buffer);
    buffer.freeze()
}

/// The SDKs cast these values, and Go's panics at another type. Any client of AMQP can have set them.
fn normalize_types(shown: &mut AmqpMessage) {
    let annotations = &mut shown.message_annotations;
    if annotations.get(SCHEDULED_ENQUEUE_TIME).is_some_and(|time| time.as_timestamp().is_none())
        && let Some(time_ms) = annotations.remove(SCHEDULED_ENQUEUE_TIME).and_then(|time| time.as_i64())
    {
        annotations.push(Value::symbol(SCHEDULED_ENQUEUE_TIME), Value::Timestamp(time_ms));
    }
    normalize_strings(annotations, &[PARTITION_KEY]);
    normalize_strings(&mut shown.application_properties, &[DEAD_LETTER_REASON, DEAD_LETTER_DESCRIPTION]);
}

fn normalize_strings(map: &mut Map, names: &[&str]) {
    map.0.retain_mut(|(key, value)| {
        if matches!(value, Value::String(_)) || key.as_str().is_none_or(|name| !names.contains(&name)) {
            return true;
        }
        if value.is_null() {
            return false;
        }
        *value = Value::from(match (sessions::text_of(value), value.as_i64()) {
            (Some(text), _) => text.to_owned(),
            (None, Some(number)) => number.to_string(),
            (None, None) => format!("{value:?}"),
        });
        true
    });
}

/// The queue does not tell receivers these times, so an action that changes them also writes them down.
fn apply_times_of_rules(shown: &mut AmqpMessage, message: &Message) {
    let number = |name| amqp::text_header(message, name).map(|text| text.parse::<u64>().unwrap_or(0));
    match number(servicebus::TTL_MS) {
        Some(0) => ttl::remove(shown),
        Some(ttl_ms) => ttl::write(shown, Duration::from_millis(ttl_ms), 0),
        None => {}
    }
    let annotations = &mut shown.message_annotations;
    if let Some(time_ms) = number(servicebus::SCHEDULED_MS) {
        annotations.remove(SCHEDULED_ENQUEUE_TIME);
        if time_ms > 0 {
            annotations.push(Value::symbol(SCHEDULED_ENQUEUE_TIME), Value::Timestamp(time_ms as i64));
        }
    }
}

fn time_after(duration: Duration) -> Value {
    let time_ms = u128::from(unix_ms(SystemTime::now())) + duration.as_millis();
    Value::Timestamp(time_ms.try_into().unwrap_or(i64::MAX))
}
