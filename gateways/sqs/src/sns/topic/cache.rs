//! A cache of the topic data that publishes and relays need, kept for as long as a queue's attributes.

use std::sync::Arc;

use phalanx_client::Error;
use phalanx_gateway::{LookupCache, Retention};
use phalanx_levels::Feature;

use super::attributes::{
    self, CONTENT_DEDUPLICATION, DELIVERY_POLICY, MESSAGE_SIZE, SIGNATURE_VERSION, THROUGHPUT_SCOPE,
};
use super::namesake::ASSUMED_ANNOTATION;
use crate::gateway::State;
use crate::queue::attributes::MESSAGE_BYTES_MAX;
use crate::queue::cache::AGE_MAX;
use crate::region::creator;
use crate::sns::delivery_policy::TopicPolicy;
use crate::sns::filter::ComparedTypes;
use crate::sns::notification::TOPIC_SEQUENCE_BASE;
use crate::sns::signing::SignatureVersion;
use crate::sns::upgrade::bindings::compared_types;
use crate::sns::{AttributeTexts, TopicAddress, read_attributes};

/// Topics that are known.
const TOPICS_MAX: usize = 10_000;

type Found = Result<Arc<KnownTopic>, Error>;

/// Topics by namespace and name, read in the gateway's own name.
pub(in crate::sns) struct TopicCache(LookupCache<[String; 2], Found>);

#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub(in crate::sns) struct KnownTopic {
    pub(in crate::sns) uid: u64,
    /// Whether messages may reach a queue without passing a relay.
    pub(in crate::sns) may_have_bindings: bool,
    /// Whether it has a subscription, a binding or a retention.
    pub(in crate::sns) keeps_messages: bool,
    /// Whether the topic's creator may have meant another account.
    pub(super) is_account_assumed: bool,
    /// `None`: all regions share it.
    pub(super) region: Option<String>,
    /// What the policies of its bindings expect.
    pub(in crate::sns) binding_types: ComparedTypes,
    pub(in crate::sns) delivery_policy: TopicPolicy,
    /// If not, gateways of version 0.1 may serve publishers, too, and all must agree on ids and numbers.
    has_relays: bool,
    attributes: AttributeTexts,
}

impl TopicCache {
    pub(in crate::sns) async fn find(&self, state: &State, namespace: &str, name: &str) -> Found {
        self.0.get(&[namespace, name].map(str::to_owned), || read(state, namespace, name)).await
    }

    /// The topic that has the name now.
    pub(in crate::sns) async fn find_current(&self, state: &State, namespace: &str, name: &str) -> Found {
        self.0.get_fresh(&[namespace, name].map(str::to_owned), || read(state, namespace, name)).await
    }

    pub(in crate::sns) fn forget(&self, topic: &TopicAddress) {
        self.0.forget(&[topic.client.namespace(), &topic.name].map(str::to_owned));
    }
}

impl Default for TopicCache {
    fn default() -> Self {
        let retention = |found: &Found| if found.is_ok() { Retention::Keep } else { Retention::Discard };
        Self(LookupCache::new(TOPICS_MAX, AGE_MAX, retention))
    }
}

impl KnownTopic {
    /// A deleted topic, from its [`Self::delivery_attributes`].
    pub(in crate::sns) fn of_deleted(uid: u64, attributes: AttributeTexts) -> Self {
        let delivery_policy = attributes::delivery_policy(&attributes);
        Self {
            uid,
            may_have_bindings: false,
            keeps_messages: false,
            is_account_assumed: false,
            region: None,
            binding_types: ComparedTypes::default(),
            delivery_policy,
            has_relays: true,
            attributes,
        }
    }

    /// The attributes that relays read.
    pub(super) fn delivery_attributes(&self) -> AttributeTexts {
        let mut attributes = self.attributes.clone();
        attributes.retain(|name, _| name == DELIVERY_POLICY || name == SIGNATURE_VERSION);
        attributes
    }

    pub(in crate::sns) fn sequence_base(&self) -> u64 {
        if self.has_relays { TOPIC_SEQUENCE_BASE } else { 0 }
    }

    pub(in crate::sns) fn has_content_deduplication(&self) -> bool {
        self.attribute(CONTENT_DEDUPLICATION).eq_ignore_ascii_case("true")
    }

    pub(in crate::sns) fn deduplicates_by_group(&self) -> bool {
        self.has_relays && self.attribute(THROUGHPUT_SCOPE) == "MessageGroup"
    }

    pub(in crate::sns) fn chosen_bytes_max(&self) -> Option<usize> {
        self.attribute(MESSAGE_SIZE).parse().ok()
    }

    pub(in crate::sns) fn bytes_max(&self) -> usize {
        self.chosen_bytes_max().unwrap_or(MESSAGE_BYTES_MAX as usize)
    }

    /// `None`: its owner has not chosen one.
    pub(in crate::sns) fn signature_version(&self) -> Option<SignatureVersion> {
        serde_json::from_value(self.attribute(SIGNATURE_VERSION).into()).ok()
    }

    fn attribute(&self, name: &str) -> &str {
        self.attributes.get(name).map_or("", String::as_str)
    }
}

async fn read(state: &State, namespace: &str, name: &str) -> Found {
    let admin = state.callers.own().in_namespace(namespace).admin();
    let (info, bindings) = tokio::try_join!(admin.topic_info(name), admin.list_bindings(name))?;
    let attributes = read_attributes(&info.topic.annotations);
    let has_relays = state.features.has(Feature::SnsRelays);
    let retains = info.topic.settings.retain.is_some() || info.topic.settings.retain_bytes.is_some();
    Ok(Arc::new(KnownTopic {
        uid: info.topic.uid,
        may_have_bindings: !bindings.is_empty() || !has_relays,
        keeps_messages: info.subscriptions > 0 || !bindings.is_empty() || retains,
        is_account_assumed: info.topic.annotations.contains_key(ASSUMED_ANNOTATION),
        region: creator(&info.topic.annotations).map(str::to_owned),
        binding_types: compared_types(&bindings),
        has_relays,
        delivery_policy: attributes::delivery_policy(&attributes),
        attributes,
    }))
}
