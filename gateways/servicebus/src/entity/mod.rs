//! Queues, topics and subscriptions: Phalanx objects, with an annotation for their properties (ADR 0062).

mod access;
mod authorization;
mod change;
mod dead_letter;
mod definition;
pub(crate) mod duration;
mod lookup;
mod properties;
mod settings;
mod table;
mod targets;
#[cfg(test)]
mod tests;

use std::time::SystemTime;

use phalanx_client::{Annotations, Extended, QueueSettings, SubscriptionSettings, TopicSettings};
use phalanx_gateway_amqp10_kit::stored_names::ENTITY_ANNOTATION;

pub(crate) use access::{admit_action, authorized, name_to_manage, name_to_manage_at};
pub(crate) use authorization::{AuthorizationRule, Right, authorization_rules};
pub(crate) use change::{admit_target, create, delete, require_level, save, update};
pub(crate) use dead_letter::{SOURCE_ANNOTATION, with_dead_letter_queue};
pub(crate) use definition::Definition;
pub(crate) use lookup::{
    DELETING, Entities, find, forget, list_queues, list_subscriptions, list_topics, read,
    require_unambiguous, resolve,
};
pub use properties::Tier;
pub(crate) use properties::{Properties, Status, written_name};
pub(crate) use settings::{planned_rows, spelled};
pub(crate) use table::PROPERTIES;
pub(crate) use targets::TargetRules;

use crate::address::Address;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EntityKind {
    Queue,
    Topic,
    Subscription,
    DeadLetterQueue,
    /// The transfer dead-letter queue. It is always empty, and has no Phalanx object behind it.
    TransferDeadLetterQueue,
}

/// What an address names.
#[derive(Clone, Debug)]
pub(crate) struct Entity {
    pub(crate) kind: EntityKind,
    /// The entity's address, with the names as they were written at creation.
    pub(crate) address: Address,
    /// The entity's name for calls and access rules: `queue`, `topic/subscription`, `queue/$deadletterqueue`.
    pub(crate) name: String,
    /// 0 for a sub-queue that does not exist in Phalanx.
    pub(crate) uid: u64,
    pub(crate) version: u64,
    /// Whether it is from below feature level 11, or a copy of such an object.
    pub(crate) is_recognised: bool,
    pub(crate) created: SystemTime,
    pub(crate) updated: SystemTime,
    pub(crate) properties: Properties,
    pub(crate) settings: EngineSettings,
    pub(crate) annotations: Annotations,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum EngineSettings {
    Queue(Extended<QueueSettings>),
    Topic(Extended<TopicSettings>),
    Subscription(Extended<SubscriptionSettings>),
}

impl EntityKind {
    pub(crate) fn noun(self) -> &'static str {
        match self {
            Self::Queue => "queue",
            Self::Topic => "topic",
            Self::Subscription => "subscription",
            Self::DeadLetterQueue | Self::TransferDeadLetterQueue => "dead-letter queue",
        }
    }
}

impl Entity {
    /// The names that Phalanx has for the topic and the subscription, if this is one.
    pub(crate) fn topic_and_subscription(&self) -> Option<(&str, &str)> {
        self.name.rsplit_once('/').filter(|_| self.kind == EntityKind::Subscription)
    }

    /// The name of the queue or topic. For a subscription that is its topic.
    pub(crate) fn managed_name(&self) -> &str {
        self.topic_and_subscription().map_or(&self.name, |(topic, _)| topic)
    }

    /// Whether it was created or updated through this gateway.
    pub(crate) fn is_of_service_bus(&self) -> bool {
        self.annotations.contains_key(ENTITY_ANNOTATION)
    }

    pub(crate) fn was_created_here(&self) -> bool {
        self.annotations.contains_key(change::WRITE_ID_ANNOTATION)
    }

    pub(crate) fn message_bytes_max(&self) -> u64 {
        self.properties.max_message_size_kib * 1024
    }

    pub(crate) fn is_send_disabled(&self) -> bool {
        matches!(self.properties.status, Status::Disabled | Status::SendDisabled)
    }

    pub(crate) fn is_receive_disabled(&self) -> bool {
        matches!(self.properties.status, Status::Disabled | Status::ReceiveDisabled)
    }
}
