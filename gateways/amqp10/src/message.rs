//! Validates incoming messages, and adds the broker's information to delivered ones.

use std::sync::Arc;

use bytes::Bytes;
use phalanx_amqp10_wire::{Map, Message as AmqpMessage, Value};
use phalanx_client::headers::{amqp10, dead_letter, sqs};
use phalanx_client::limits::LARGE_HEADERS_BYTES_MAX;
use phalanx_client::{Message, ReturnReason};
use phalanx_gateway::message_ids::{MessageIds, dead_letter_header};
use phalanx_gateway_amqp10_kit::connection::Incoming;
use phalanx_gateway_amqp10_kit::message::{check_header_bytes, jms, text_header};
use phalanx_gateway_amqp10_kit::rabbitmq::retries;
use phalanx_levels::Feature;

use crate::overrides::Overrides;
use crate::terminus::SourceQueue;
use crate::{Condition, Error, Scope, requeues};

/// Annotations that only the server writes, and the headers of a dead letter that they show.
const DEAD_LETTER_ANNOTATIONS: [(&str, &str); 3] = [
    ("x-opt-dead-letter-queue", dead_letter::QUEUE),
    ("x-opt-dead-letter-reason", dead_letter::REASON),
    ("x-opt-dead-letter-cause", dead_letter::CAUSE),
];

pub(crate) struct SentMessage {
    pub(crate) message: Message,
    /// The annotation `x-opt-jms-dest`: the kind of node that `to` names.
    pub(crate) jms_dest: Option<i64>,
}

/// How one link shows the messages of its queue.
pub(crate) struct DeliveryForm {
    /// The queue's uid and the source of message ids. Only messages from other protocols need them.
    ids: Option<(u64, Arc<MessageIds>)>,
    is_for_jms: bool,
    queue: SourceQueue,
}

/// What the queue knows of a message.
pub(crate) struct History {
    pub(crate) sequence: u64,
    pub(crate) enqueued_ms: u64,
    pub(crate) failed_attempts: u32,
    /// Why its last delivery has ended.
    pub(crate) returned: Option<ReturnReason>,
}

pub(crate) fn decode(scope: &Scope, transfer: &Incoming, overrides: Overrides) -> Result<SentMessage, Error> {
    if transfer.message_format != 0 {
        let reason = format!("Unknown message format {:#x}.", transfer.message_format);
        return Err(Error::new(Condition::NotImplemented, reason));
    }
    let (mut sent, body_sections) = AmqpMessage::decode_keeping_body(&transfer.payload)?;
    overrides.apply(&mut sent);
    if scope.connection.service_bus.is_some() {
        // Service Bus takes any user-id, so none may be stored as checked.
        sent.properties.get_or_insert_default().user_id = None;
    }
    let user = &scope.caller.user;
    // Without access rules, a client that has not logged in is `guest`, as in RabbitMQ.
    let is_guest = user.is_empty() && !scope.state.callers.directory().is_proof_required();
    let user = if is_guest { "guest" } else { user.as_str() };
    let claimed = sent.properties.as_ref().and_then(|properties| properties.user_id.as_ref());
    if let Some(claimed) = claimed.filter(|claimed| !claimed.is_empty() && claimed[..] != *user.as_bytes()) {
        let claimed = String::from_utf8_lossy(claimed);
        return Err(Error::unauthorized(format!("The user-id is '{claimed}', but '{user}' is logged in.")));
    }
    let jms_dest = sent.message_annotations.get("x-opt-jms-dest").and_then(Value::as_i64);
    let message = jms::to_native(sent, body_sections, scope.state.features.has(Feature::MessageLimits))?;
    check_header_bytes(&message, LARGE_HEADERS_BYTES_MAX)?;
    Ok(SentMessage { message, jms_dest })
}

impl DeliveryForm {
    pub(crate) fn new(scope: &Scope, queue: &SourceQueue) -> Self {
        let product = scope.connection.open.properties.get("product").and_then(Value::as_str);
        // On Service Bus, the body that an SDK has sent stays a `BytesMessage`.
        let product = product.filter(|_| scope.connection.service_bus.is_none());
        Self { ids: None, queue: queue.clone(), is_for_jms: product.is_some_and(|name| name.contains("JMS")) }
    }

    pub(crate) fn needs_ids_for(&self, message: &Message) -> bool {
        self.ids.is_none() && jms::is_foreign(message)
    }

    pub(crate) async fn load_ids(&mut self, scope: &Scope, queue_uid: u64) -> Result<(), Error> {
        self.ids = Some((queue_uid, Box::pin(scope.state.message_ids.ids(queue_uid)).await?));
        Ok(())
    }

    pub(crate) fn encode(&self, message: &Message, history: &History) -> Bytes {
        self.show(message, history).to_bytes()
    }

    pub(crate) fn show(&self, message: &Message, history: &History) -> AmqpMessage {
        let mut shown = if self.is_for_jms { jms::from_native(message) } else { jms::restore(message) };
        // Of several leases that run out together, the queue counts none. `JMSRedelivered` must still be set.
        let was_lost = matches!(history.returned, Some(ReturnReason::Expired | ReturnReason::ConsumerLost));
        let header = shown.header.get_or_insert_default();
        let requeues = requeues::count(message, history.sequence, history.enqueued_ms);
        header.delivery_count = history.failed_attempts.saturating_sub(requeues).max(was_lost.into());
        header.first_acquirer = history.returned.is_none() && history.failed_attempts == 0;
        if jms::is_foreign(message)
            && let Some((queue_uid, ids)) = &self.ids
        {
            let properties = shown.properties.get_or_insert_default();
            properties.creation_time.get_or_insert(history.enqueued_ms.cast_signed());
            properties.message_id.get_or_insert_with(|| match text_header(message, sqs::TOPIC_MESSAGE_ID) {
                Some(id) => id.into(),
                None => ids.of_received(*queue_uid, history.sequence, message).into(),
            });
        }
        if let Some(node) = self.queue.rabbitmq.as_ref().filter(|node| !node.is_older_queue()) {
            node.session.convert(&self.queue.name, message, &mut shown);
        }
        let annotations = &mut shown.message_annotations;
        if self.queue.is_quorum {
            self.add_counts(message, history, annotations);
        }
        for (name, header) in DEAD_LETTER_ANNOTATIONS {
            annotations.0.retain(|(key, _)| key.as_str() != Some(name));
            if let Some(text) = dead_letter_header(message, header) {
                annotations.push(Value::symbol(name), text);
            }
        }
        shown
    }

    /// With a delayed retry, the annotations are those of RabbitMQ 4.3. Otherwise `x-delivery-count` has all
    /// returns, as in 4.2, because programs limit their own retries by it.
    fn add_counts(&self, message: &Message, history: &History, annotations: &mut Map) {
        let failures = i64::from(history.failed_attempts);
        let retries = if history.returned.is_some() { retries::count(message) } else { 0 };
        let returns = failures + i64::from(retries);
        if returns == 0 {
            return;
        }
        let is_delayed = self.queue.has_delayed_retry() || (retries > 0 && was_delayed_by_outcome(message));
        let delivery_count = if is_delayed { failures } else { returns };
        if delivery_count > 0 {
            annotations.insert(Value::symbol("x-delivery-count"), delivery_count);
        }
        if is_delayed {
            annotations.insert(Value::symbol(retries::ACQUIRED_COUNT), returns);
        }
    }
}

/// The same annotation from the message's sender delays no retry.
fn was_delayed_by_outcome(message: &Message) -> bool {
    let added = message.headers.get(amqp10::ANNOTATIONS).map(Value::decode);
    matches!(added, Some(Ok(Value::Map(added))) if added.get(jms::DELIVERY_TIME).is_some())
}
