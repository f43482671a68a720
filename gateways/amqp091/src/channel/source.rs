//! What the queue of a delivery adds to its message.

use std::sync::Arc;
use std::time::Duration;

use phalanx_client::{Delivery, Message};
use phalanx_gateway::message_ids::MessageIds;

use crate::gateway::GatewayState;
use crate::message::{AmqpMessage, foreign_id};
use crate::topology::QueueStatus;

/// Without the catalog, deliveries go on after this time, and get no ids.
const IDS_WAIT: Duration = Duration::from_secs(2);

pub(super) struct DeliverySource {
    uid: u64,
    is_quorum: bool,
    ids: Option<Arc<MessageIds>>,
}

impl DeliverySource {
    pub(super) async fn of(gateway: &GatewayState, queue: &QueueStatus) -> Self {
        let ids = tokio::time::timeout(IDS_WAIT, gateway.message_ids.ids(queue.uid)).await;
        Self { uid: queue.uid, is_quorum: queue.is_quorum, ids: ids.ok().and_then(Result::ok) }
    }

    /// A message of another protocol gets the id that it has there. A quorum queue says how often a message
    /// was returned.
    pub(super) fn to_amqp(&self, message: Message, delivery: &Delivery, queue: &str) -> AmqpMessage {
        let id = foreign_id(&message, || {
            Some(self.ids.as_ref()?.of_received(self.uid, delivery.sequence(), &message))
        });
        let mut message = AmqpMessage::from_message(message, queue);
        message.properties.message_id = message.properties.message_id.or(id);
        if self.is_quorum && delivery.attempt() > 1 {
            let headers = message.properties.headers.get_or_insert_default();
            headers.set("x-delivery-count", i64::from(delivery.attempt() - 1));
        }
        message
    }
}
