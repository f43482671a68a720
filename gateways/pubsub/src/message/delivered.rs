//! Converts a stored message for delivery, whichever protocol sent it.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use phalanx_client::Message;
use phalanx_client::headers::{dead_letter, pubsub, user_headers};
use phalanx_gateway::message_ids::{MessageIds, Origin, dead_letter_header};
use phalanx_gateway::named_properties;
use prost::Message as _;
use prost_types::Timestamp;
use tonic::Status;

use super::{ATTRIBUTES_MAX, TRACEPARENT};
use crate::errors::OrStatus as _;
use crate::names::TopicName;
use crate::subscriptions::Subscription;
use crate::{State, api};

/// Stands before the name of a header that is not UTF-8, which an attribute must be.
const BASE64_PREFIX: &str = "phalanx-base64-";

type Attributes = BTreeMap<String, String>;

/// How one subscription shows its messages.
#[derive(Clone)]
pub(crate) struct DeliveryForm {
    ids: Arc<MessageIds>,
    topic_uid: u64,
    /// Dead letters come from the project of the topic that they go to.
    topic_project: String,
    counts_attempts: bool,
}

impl DeliveryForm {
    pub(crate) async fn of(state: &State, subscription: &Subscription) -> Result<Self, Status> {
        let topic = TopicName::parse(&subscription.resource.topic);
        Ok(Self {
            ids: state.message_ids.ids(subscription.topic_uid).await.or_status()?,
            topic_uid: subscription.topic_uid,
            topic_project: topic.map_or_else(|_| subscription.name.project.clone(), |topic| topic.project),
            counts_attempts: subscription.resource.dead_letter_policy.is_some(),
        })
    }

    pub(crate) fn message(&self, message: &Message, sequence: u64, enqueued_ms: u64) -> api::PubsubMessage {
        let mut attributes = attributes_of(message);
        for (name, value) in self.dead_letter_source(message).into_iter().flatten() {
            attributes.insert(format!("CloudPubSubDeadLetterSource{name}"), value);
        }
        add_properties(message, &mut attributes);
        let key = str::from_utf8(&message.group);
        api::PubsubMessage {
            data: message.body.clone(),
            attributes,
            // A subscription has the sequences of its topic, so this is the id that the publisher got.
            message_id: self.ids.number_of(self.topic_uid, sequence).to_string(),
            publish_time: Some(timestamp(enqueued_ms)),
            ordering_key: key.map_or_else(|_| STANDARD.encode(&message.group), str::to_owned),
        }
    }

    /// Clients take 0 to mean that there is no dead-letter policy.
    pub(crate) fn delivery_attempt(&self, attempt: u32) -> i32 {
        if self.counts_attempts { attempt.try_into().unwrap_or(i32::MAX) } else { 0 }
    }

    fn dead_letter_source(&self, message: &Message) -> Option<[(&'static str, String); 4]> {
        let published_ms = Origin::of_dead_letter(message)?.sent_ms;
        let queue = dead_letter_header(message, dead_letter::QUEUE)?;
        Some([
            ("DeliveryCount", dead_letter_header(message, dead_letter::ATTEMPTS)?.to_owned()),
            ("Subscription", queue.trim_start_matches('/').to_owned()),
            ("SubscriptionProject", self.topic_project.clone()),
            ("TopicPublishTime", timestamp(published_ms).to_string().replace('Z', "+00:00")),
        ])
    }
}

fn attributes_of(message: &Message) -> Attributes {
    let long_keys = message.headers.get(pubsub::LONG_KEYS).cloned().map(api::PubsubMessage::decode);
    let mut attributes = long_keys.and_then(Result::ok).map(|kept| kept.attributes).unwrap_or_default();
    let mut binary = Vec::new();
    for (name, value) in user_headers(message) {
        match str::from_utf8(value) {
            Ok(text) => drop(attributes.insert(name.to_owned(), text.to_owned())),
            Err(_) => binary.push((format!("{BASE64_PREFIX}{name}"), value)),
        }
    }
    for (mut key, value) in binary {
        while attributes.contains_key(&key) {
            key.insert_str(0, BASE64_PREFIX);
        }
        attributes.insert(key, STANDARD.encode(value));
    }
    attributes
}

/// Adds what other protocols have as properties, as far as the message can still be published again.
fn add_properties(message: &Message, attributes: &mut Attributes) {
    for (key, text) in
        named_properties(message).into_iter().chain([(TRACEPARENT, message.traceparent.as_str())])
    {
        if !text.is_empty() && attributes.len() < ATTRIBUTES_MAX {
            attributes.entry(key.to_owned()).or_insert_with(|| text.to_owned());
        }
    }
}

pub(crate) fn timestamp(unix_ms: u64) -> Timestamp {
    Timestamp { seconds: (unix_ms / 1000) as i64, nanos: (unix_ms % 1000 * 1_000_000) as i32 }
}
