//! The interface that the Service Bus gateway offers to the general AMQP 1.0 gateway, which serves the links
//! of its JMS clients.
//!
//! Sessions, selectors, browsers, subscribers and temporary nodes are the same for all JMS clients. Service
//! Bus decides what an address names, and how a message is stored and delivered.

use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use phalanx_amqp10_wire::{Attach, DeliveryState};
use phalanx_client::{AccessAction, Message, Peeked, ReceivedMessage};

use crate::Error;
use crate::connection::Link;
use crate::delivery::Settlement;

pub type Answer<'a, T> = BoxFuture<'a, Result<T, Error>>;

/// A namespace of Service Bus, as the caller of one connection sees it.
pub trait BusNamespace: Send + Sync {
    fn name(&self) -> &str;

    /// Whether missing queues, topics and durable subscriptions are created for this client.
    fn creates_entities(&self) -> bool;

    /// The idle time after which the client wants its new durable subscriptions deleted, seconds without a
    /// consumer.
    fn subscription_idle_s(&self) -> Option<u32>;

    /// Checks no permission.
    fn exists<'a>(&'a self, address: &'a str) -> Answer<'a, bool>;

    /// The entity, if the caller may do `action` there. `is_topic` says what to create for a missing one.
    fn open<'a>(
        &'a self,
        address: &'a str,
        is_topic: bool,
        action: AccessAction,
    ) -> Answer<'a, Arc<dyn BusEntity>>;

    /// Whether a link is for a node that only Service Bus knows, such as `$management`.
    fn claims_link(&self, attach: &Attach) -> bool;

    fn serve_link(&self, link: Link) -> BoxFuture<'static, ()>;
}

/// A queue, topic, subscription or dead-letter queue. Each call goes by its current properties.
pub trait BusEntity: Send + Sync {
    /// The entity's name in Phalanx.
    fn name(&self) -> &str;

    fn is_topic(&self) -> bool;

    /// The message to store for a transfer.
    fn prepare<'a>(&'a self, payload: &'a Bytes) -> Answer<'a, Message>;

    /// Fails if the entity no longer allows receiving.
    fn form(&self) -> Answer<'_, Box<dyn BusForm>>;

    /// `None`: the outcome means the same as for any other queue.
    fn settlement<'a>(&'a self, outcome: &'a DeliveryState) -> Answer<'a, Option<Settlement>>;
}

/// Encodes the messages of an entity.
pub trait BusForm: Send + Sync {
    fn received(&self, received: &ReceivedMessage) -> Bytes;

    fn browsed(&self, peeked: &Peeked) -> Bytes;
}
