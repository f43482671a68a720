//! What the message path needs to know about the node at a link's terminus.

use std::sync::Arc;

use phalanx_client::{AccessAction, Client, Message};
use phalanx_gateway_amqp10_kit::delivery::RetryDelay;
use phalanx_gateway_amqp10_kit::service_bus_jms::BusEntity;

use crate::{Scope, nodes, rabbitmq};

/// A copy of a sent message, and the queue or topic of Phalanx that stores it.
pub(crate) type Route = (Arc<str>, Message);

/// Runs before each delivery. `false`: the message is acknowledged unseen.
pub(crate) type Screen = Arc<dyn Fn(&mut Message) -> bool + Send + Sync>;

/// What a receiver reads.
#[derive(Clone, Default)]
pub(crate) struct SourceQueue {
    /// A queue or subscription of Phalanx.
    pub(crate) name: String,
    /// The selector in Phalanx's filter language. Empty selects all messages.
    pub(crate) selector: String,
    /// The link gets copies, and the messages stay.
    pub(crate) browses: bool,
    /// The link must be the only consumer.
    pub(crate) is_exclusive: bool,
    /// If set, RabbitMQ's gateway checks the permissions and converts the messages.
    pub(crate) rabbitmq: Option<Arc<rabbitmq::Node>>,
    /// If set, deliveries and outcomes follow the rules of Service Bus. For a subscription of this gateway,
    /// the entity is its topic.
    pub(crate) entity: Option<Arc<dyn BusEntity>>,
    /// Whether the source is a quorum queue at one of RabbitMQ's addresses.
    pub(crate) is_quorum: bool,
    /// The uid of the source if it is a stream.
    pub(crate) stream_uid: Option<u64>,
    pub(crate) retry_delay: Option<RetryDelay>,
    pub(crate) screen: Option<Screen>,
}

impl SourceQueue {
    /// Whether outcomes and groups follow RabbitMQ's rules.
    pub(crate) fn follows_rabbitmq(&self) -> bool {
        self.rabbitmq.as_ref().is_some_and(|node| node.follows_rabbitmq())
    }

    /// Whether it is the bare name of a queue that RabbitMQ's gateway has declared below feature level 11.
    pub(crate) fn is_older_rabbitmq(&self) -> bool {
        self.rabbitmq.as_ref().is_some_and(|node| node.is_older_queue())
    }

    /// Whether it delays any kind of return now. A policy can change that.
    pub(crate) fn has_delayed_retry(&self) -> bool {
        self.retry_delay.as_ref().is_some_and(|delay_of| delay_of(false, 0).is_some())
    }

    /// An entity of Service Bus takes a message back after its `LockDuration`, also from a live consumer.
    pub(crate) fn has_expiring_locks(&self) -> bool {
        self.entity.as_ref().is_some_and(|entity| !entity.is_topic())
    }

    pub(crate) fn client(&self, scope: &Scope, action: AccessAction) -> Client {
        match &self.rabbitmq {
            Some(node) => node.session.client().clone(),
            None => nodes::client_for(scope, [(action, self.name.as_str())]),
        }
    }
}
