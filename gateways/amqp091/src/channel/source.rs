//! The data that a delivery's source queue adds to the message.

use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use phalanx_client::{EncodedDelivery, Message, ReceivedMessage, ReturnReason};
use phalanx_gateway::message_ids::MessageIds;
use phalanx_gateway_amqp10_kit::rabbitmq::retries;
use phalanx_levels::Feature;

use crate::codec::delivery::Envelope;
use crate::gateway::GatewayState;
use crate::message::frame_limit::fit_into_frame;
use crate::message::{AmqpMessage, foreign_id, stored};
use crate::topology::{QueueStatus, Session};

/// Longest wait for the catalog. Deliveries then proceed without message ids.
const IDS_WAIT: Duration = Duration::from_secs(2);

pub(super) struct DeliverySource {
    uid: u64,
    is_quorum: bool,
    has_delayed_retry: bool,
    pub(super) can_delay_releases: bool,
    ids: Option<Arc<MessageIds>>,
    /// The highest sequence that the consumer has been given.
    sequence_max: u64,
}

/// Whether a client may have seen the message before. A gateway releases only what it has not passed on,
/// or what it counts in `retry_count`.
pub(super) fn is_redelivered(attempt: u32, returned: Option<ReturnReason>, retry_count: u32) -> bool {
    attempt > 1 || retry_count > 0 || !matches!(returned, None | Some(ReturnReason::ConsumerClosed))
}

impl DeliverySource {
    pub(super) async fn of(gateway: &GatewayState, session: &Session, queue: &QueueStatus) -> Self {
        let ids = tokio::time::timeout(IDS_WAIT, gateway.message_ids.ids(queue.uid)).await;
        let can_delay_releases = queue.is_quorum && session.features().has(Feature::DelayedReleases);
        let delay = queue.retry.and_then(|retry| session.queues().retry_delay(&queue.name, retry, false, 0));
        Self {
            uid: queue.uid,
            is_quorum: queue.is_quorum,
            has_delayed_retry: delay.is_some(),
            can_delay_releases,
            ids: ids.ok().and_then(Result::ok),
            sequence_max: 0,
        }
    }

    /// Returns the [`retries::count`] of a delivery. A first delivery is not decoded for this.
    pub(super) fn retry_count(&self, delivery: &EncodedDelivery) -> u32 {
        let has_returned = delivery.redelivery().is_some();
        if self.is_quorum && has_returned { retries::count(&delivery.decode().message) } else { 0 }
    }

    /// Notes a consumer's next delivery, and returns its flag `redelivered`.
    ///
    /// A message that a gateway has released for another consumer was never seen, but may have been overtaken
    /// meanwhile. Then it gets the flag, because in RabbitMQ only flagged messages come out of order.
    pub(super) fn pass_on(&mut self, delivery: &EncodedDelivery) -> bool {
        let is_overtaken = delivery.redelivery().is_some() && delivery.sequence() < self.sequence_max;
        self.sequence_max = self.sequence_max.max(delivery.sequence());
        is_overtaken || is_redelivered(delivery.attempt(), delivery.redelivery(), self.retry_count(delivery))
    }

    /// Appends the frames of a delivery.
    pub(super) fn write(
        &self,
        buffer: &mut BytesMut,
        envelope: &Envelope<'_>,
        delivery: &EncodedDelivery,
        queue: &str,
    ) {
        let view = delivery.view().filter(|_| !self.is_quorum || delivery.attempt() <= 1);
        if let Some(content) = view.and_then(|view| stored::unchanged_content(&view)) {
            return envelope.write(buffer, &content);
        }
        let ReceivedMessage { message, sequence, attempt, .. } = delivery.decode();
        let AmqpMessage { exchange, routing_key, properties, body, .. } =
            self.to_amqp(message, sequence, attempt, queue);
        envelope.write_decoded(buffer, exchange, routing_key, &properties, &body);
    }

    /// A message of another protocol gets the id that it has there. A quorum queue says how often a message
    /// was returned.
    pub(super) fn to_amqp(&self, message: Message, sequence: u64, attempt: u32, queue: &str) -> AmqpMessage {
        let id = foreign_id(&message, || Some(self.ids.as_ref()?.of_received(self.uid, sequence, &message)));
        let retry_count = if self.is_quorum { retries::count(&message) } else { 0 };
        let mut message = AmqpMessage::from_message(message, queue);
        message.properties.message_id = message.properties.message_id.or(id);
        if self.is_quorum && attempt > 1 {
            let headers = message.properties.headers.get_or_insert_default();
            headers.set("x-delivery-count", i64::from(attempt - 1));
        }
        if retry_count > 0 || (self.has_delayed_retry && attempt > 1) {
            let count = i64::from(attempt.saturating_sub(1)) + i64::from(retry_count);
            message.properties.headers.get_or_insert_default().set(retries::ACQUIRED_COUNT, count);
        }
        fit_into_frame(&mut message.properties);
        message
    }
}
