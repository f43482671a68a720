//! A queue or topic as the destination of a link, and how it converts a transfer.

use std::sync::Arc;

use bytes::Bytes;
use phalanx_amqp10_wire::{Body, Message as AmqpMessage};
use phalanx_client::limits::SEND_MESSAGES_MAX;
use phalanx_client::{AccessAction, Message};
use phalanx_levels::Feature;

use crate::address::Address;
use crate::entity::{self, Entity, EntityKind};
use crate::{Condition, Error, Scope, message};

/// The message format in which each `data` section is a whole message.
const BATCH_FORMAT: u32 = 0x8001_3700;

pub(crate) struct Destination {
    pub(crate) entity: Arc<Entity>,
    enqueues_when_due: bool,
    takes_many_headers: bool,
}

impl Destination {
    pub(crate) async fn of(scope: &Scope, address: &Address) -> Result<Self, Error> {
        let entity = entity::authorized(scope, address, AccessAction::Send, "servicebus.Send").await?;
        Self::new(scope, entity)
    }

    /// Leaves the access rules to the send itself.
    pub(crate) async fn resolve(scope: &Scope, address: &Address) -> Result<Self, Error> {
        Self::new(scope, entity::resolve(scope, address).await?)
    }

    fn new(scope: &Scope, entity: Arc<Entity>) -> Result<Self, Error> {
        let name = &entity.address;
        if !matches!(entity.kind, EntityKind::Queue | EntityKind::Topic) {
            let kind = entity.kind.noun();
            return Err(Error::not_allowed(format!("'{name}' is a {kind}. Send to a queue or a topic.")));
        }
        if entity.is_send_disabled() {
            let reason = format!("The messaging entity '{name}' is disabled for sending.");
            return Err(Error::new(Condition::EntityDisabled, reason));
        }
        Ok(Self {
            entity,
            enqueues_when_due: scope.state.features.has(Feature::EnqueueDue),
            takes_many_headers: scope.state.features.has(Feature::MessageLimits),
        })
    }

    /// The messages of one transfer, at least one. They must be stored together.
    pub(crate) fn prepare(&self, payload: &Bytes, format: u32) -> Result<Vec<Message>, Error> {
        let bytes_max = self.entity.message_bytes_max();
        if payload.len() as u64 > bytes_max {
            let reason = format!("The message has {} bytes, at most {bytes_max}.", payload.len());
            return Err(Error::new(Condition::MessageSizeExceeded, reason));
        }
        match format {
            0 => Ok(vec![self.prepare_one(payload)?]),
            BATCH_FORMAT => self.prepare_batch(payload),
            _ => Err(Error::new(Condition::NotImplemented, format!("Unknown message format {format:#x}."))),
        }
    }

    fn prepare_one(&self, payload: &Bytes) -> Result<Message, Error> {
        message::to_native(&self.entity, payload, self.takes_many_headers, self.enqueues_when_due)
    }

    fn prepare_batch(&self, payload: &Bytes) -> Result<Vec<Message>, Error> {
        let Body::Data(parts) = AmqpMessage::decode(payload)?.body else {
            return Err(Error::argument("A batch has a data section for each message, and at least one."));
        };
        if parts.len() > SEND_MESSAGES_MAX {
            let reason = format!("The batch has {} messages, at most {SEND_MESSAGES_MAX}.", parts.len());
            return Err(Error::new(Condition::MessageSizeExceeded, reason));
        }
        parts.iter().map(|part| self.prepare_one(part)).collect()
    }
}
