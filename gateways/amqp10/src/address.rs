//! Whether an address names a queue or a topic string.

use phalanx_amqp10_wire::Symbol;
use phalanx_gateway_amqp10_kit::names::{TEMPORARY_PREFIX, TEMPORARY_TOPIC_PREFIX};
use serde::{Deserialize, Serialize};

/// What an address can name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum NodeKind {
    /// A queue, an alias, or whatever else has that name in Phalanx.
    Queue,
    /// A topic string.
    Topic,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Address<'a> {
    pub(crate) kind: NodeKind,
    pub(crate) name: &'a str,
}

/// MQ Light's `private:TOPIC` or `share:NAME:TOPIC`.
#[derive(Clone, Copy)]
pub(crate) struct MqLightAddress<'a> {
    pub(crate) share: Option<&'a str>,
    pub(crate) topic: &'a str,
}

pub(crate) fn has_capability(capabilities: &[Symbol], wanted: &str) -> bool {
    capabilities.iter().any(|capability| capability.as_str() == wanted)
}

impl NodeKind {
    /// Returns the kind that a terminus's capabilities name. If they name several, a topic wins, as in IBM
    /// MQ.
    pub(crate) fn of_capabilities(capabilities: &[Symbol]) -> Option<Self> {
        let kinds = [
            ("topic", Self::Topic),
            ("temporary-topic", Self::Topic),
            ("queue", Self::Queue),
            ("temporary-queue", Self::Queue),
            ("shared", Self::Topic),
        ];
        kinds.into_iter().find(|(name, _)| has_capability(capabilities, name)).map(|(_, kind)| kind)
    }

    /// Returns the kind for a value of the annotation `x-opt-jms-dest`.
    pub(crate) fn of_jms_code(code: i64) -> Option<Self> {
        match code {
            0 | 2 => Some(Self::Queue),
            1 | 3 => Some(Self::Topic),
            _ => None,
        }
    }
}

impl<'a> Address<'a> {
    /// `kind` counts unless the text says it.
    pub(crate) fn parse(text: &'a str, kind: NodeKind) -> Self {
        let (kind, name) = match text.split_once("://") {
            // IBM has the queue manager before a third slash, and none for the local one.
            Some(("queue", name)) => (NodeKind::Queue, name.strip_prefix('/').unwrap_or(name)),
            Some(("topic", name)) => (NodeKind::Topic, name),
            _ => (kind, without_host(text)),
        };
        let kind = match name {
            _ if name.starts_with(TEMPORARY_TOPIC_PREFIX) => NodeKind::Topic,
            _ if name.starts_with(TEMPORARY_PREFIX) => NodeKind::Queue,
            _ => kind,
        };
        Self { kind, name }
    }
}

impl<'a> MqLightAddress<'a> {
    pub(crate) fn parse(text: &'a str) -> Option<Self> {
        match without_host(text).split_once(':')? {
            ("private", topic) => Some(Self { share: None, topic }),
            ("share", rest) => rest.split_once(':').map(|(name, topic)| Self { share: Some(name), topic }),
            _ => None,
        }
    }
}

fn without_host(text: &str) -> &str {
    let url = text.strip_prefix("amqp://").or_else(|| text.strip_prefix("amqps://"));
    url.and_then(|url| url.split_once('/')).map_or(text, |(_, path)| path)
}

#[cfg(test)]
mod tests {
    use super::NodeKind::{Queue, Topic};
    use super::*;

    #[test]
    fn the_text_of_an_address_overrides_its_capability() {
        for (text, given, kind, name) in [
            ("queue://a", Topic, Queue, "a"),
            ("queue:///a", Topic, Queue, "a"),
            ("topic:///a", Queue, Topic, "/a"),
            ("amqp://host:5672/a/b", Topic, Topic, "a/b"),
            ("amqp.temp.1", Topic, Queue, "amqp.temp.1"),
            ("amqp.temp.topic.1", Queue, Topic, "amqp.temp.topic.1"),
        ] {
            assert_eq!(Address::parse(text, given), Address { kind, name });
        }
    }
}
