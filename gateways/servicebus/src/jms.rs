//! An entity as the destination of a JMS client. Its messages are stored and shown like those of the SDKs.

use std::sync::Arc;

use bytes::Bytes;
use phalanx_amqp10_wire::{Body, DeliveryState, Message as AmqpMessage, Value};
use phalanx_client::{AccessAction, Message, Peeked, ReceivedMessage, ReturnReason};
use phalanx_gateway_amqp10_kit::message::jms;
use phalanx_gateway_amqp10_kit::service_bus_jms::{Answer, BusEntity, BusForm};
use phalanx_gateway_amqp10_kit::subscriber::deciding_action;
use phalanx_levels::Feature;

use crate::address::Address;
use crate::entity::{self, Entity, EntityKind};
use crate::locks::{self, Action, Settlement, settlement};
use crate::message::{DeliveryForm, SCHEDULED_ENQUEUE_TIME};
use crate::send::Destination;
use crate::{Error, Scope, receive};

pub(crate) struct JmsEntity {
    scope: Scope,
    entity: Arc<Entity>,
}

struct JmsForm {
    form: DeliveryForm,
    shows_dead_letters: bool,
    has_expiring_locks: bool,
}

impl JmsEntity {
    pub(crate) async fn open(scope: &Scope, address: &Address, action: AccessAction) -> Result<Self, Error> {
        if action == AccessAction::Send {
            let entity = Destination::of(scope, address).await?.entity;
            return Ok(Self { scope: scope.clone(), entity });
        }
        let needed = match entity::resolve(scope, address).await {
            Ok(found) if found.kind == EntityKind::Topic && action == AccessAction::Receive => {
                deciding_action(scope, &found.name)
            }
            _ => action,
        };
        let mut entity = entity::authorized(scope, address, needed, "servicebus.Receive").await?;
        check_source(&entity)?;
        if action == AccessAction::Receive {
            receive::refuse_sessions(&entity)?;
        }
        if entity.kind == EntityKind::DeadLetterQueue {
            entity = Box::pin(entity::with_dead_letter_queue(scope, entity)).await?;
        }
        Ok(Self { scope: scope.clone(), entity })
    }
}

impl BusEntity for JmsEntity {
    fn name(&self) -> &str {
        &self.entity.name
    }

    fn is_topic(&self) -> bool {
        self.entity.kind == EntityKind::Topic
    }

    fn prepare<'a>(&'a self, payload: &'a Bytes) -> Answer<'a, Message> {
        Box::pin(async move {
            let destination = Destination::resolve(&self.scope, &self.entity.address).await?;
            let with_priority = self.scope.state.features.has(Feature::IgnoredPriorities);
            let (mut sent, body_sections) = AmqpMessage::decode_keeping_body(payload)?;
            let mut payload = payload.clone();
            if let Some(due_ms) = sent.message_annotations.get(jms::DELIVERY_TIME).and_then(time_of) {
                sent.message_annotations
                    .insert(Value::symbol(SCHEDULED_ENQUEUE_TIME), Value::Timestamp(due_ms));
                sent.body = Body::Encoded(body_sections);
                payload = sent.to_bytes();
            }
            let mut message = destination.prepare(&payload, 0)?.pop().expect("format 0 is one message");
            jms::add_selector_fields(&sent, &mut message, with_priority);
            Ok(message)
        })
    }

    fn form(&self) -> Answer<'_, Box<dyn BusForm>> {
        Box::pin(async move {
            let current = entity::resolve(&self.scope, &self.entity.address).await?;
            check_source(&current)?;
            let form: Box<dyn BusForm> = Box::new(JmsForm {
                form: DeliveryForm::of(&self.scope, &current).await?,
                shows_dead_letters: current.kind == EntityKind::DeadLetterQueue,
                has_expiring_locks: !self.is_topic(),
            });
            Ok(form)
        })
    }

    fn settlement<'a>(&'a self, outcome: &'a DeliveryState) -> Answer<'a, Option<Settlement>> {
        Box::pin(async move {
            // No SDK could fetch what a subscriber defers in a subscription of its own.
            let Some(settlement) = settlement::of_outcome(outcome).filter(|_| !self.is_topic()) else {
                return Ok(None);
            };
            let settlement = settlement?;
            // JMS cannot be told that a dead letter has nowhere to go, so it stays available.
            if settlement.action == Action::DeadLetter && self.entity.kind == EntityKind::DeadLetterQueue {
                return Ok(Some(Settlement::from(Action::Abandon)));
            }
            Box::pin(locks::check(&self.scope, &self.entity, &settlement)).await?;
            Ok(Some(settlement))
        })
    }
}

impl JmsForm {
    fn adapt(&self, encoded: Bytes, was_lost: bool) -> Bytes {
        if !self.shows_dead_letters && !was_lost {
            return encoded;
        }
        let Ok((mut shown, body_sections)) = AmqpMessage::decode_keeping_body(&encoded) else {
            return encoded;
        };
        shown.body = Body::Encoded(body_sections);
        let header = shown.header.get_or_insert_default();
        // `JMSRedelivered` must be set also if the queue has not counted the lost delivery.
        header.delivery_count = header.delivery_count.max(u32::from(was_lost));
        // JMS clients discard what has expired, so they could not read such dead letters.
        if self.shows_dead_letters {
            header.ttl = None;
            shown.properties.get_or_insert_default().absolute_expiry_time = None;
        }
        shown.to_bytes()
    }
}

impl BusForm for JmsForm {
    fn received(&self, received: &ReceivedMessage) -> Bytes {
        let was_lost =
            matches!(received.redelivery, Some(ReturnReason::Expired | ReturnReason::ConsumerLost));
        let encoded = if self.has_expiring_locks {
            self.form.locked_by_link(received)
        } else {
            self.form.received(received, None, false)
        };
        self.adapt(encoded, was_lost)
    }

    fn browsed(&self, peeked: &Peeked) -> Bytes {
        self.adapt(self.form.peeked(peeked, None, false), false)
    }
}

/// JMS also receives from a topic, through a subscription of its own.
fn check_source(entity: &Entity) -> Result<(), Error> {
    if entity.kind == EntityKind::Topic { Ok(()) } else { receive::check_source(entity) }
}

fn time_of(value: &Value) -> Option<i64> {
    value.as_timestamp().or(value.as_i64())
}
