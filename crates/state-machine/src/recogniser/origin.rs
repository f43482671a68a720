//! What a row of the catalog, with its annotations, says about the gateway that has created it.
//!
//! A caller can change annotations, so no denial of an access rule may depend on an [`Origin`] (ADR 0088).

use phalanx_levels::Trait;

use super::stored::{
    FEEDS_ANNOTATION, GATEWAY_WORDS, JMS_ANNOTATION, JMS_FEED_SUFFIX, KAFKA_PARTITION_ANNOTATION,
    PUBSUB_SNAPSHOT_ANNOTATION, PUBSUB_SNAPSHOT_PREFIX, SERVICE_BUS_SOURCE_ANNOTATION, SNS_ID_CHARS,
    SNS_SUCCESSOR_PREFIX, SNS_TOPIC_SUFFIX, SQS_FIFO_SUFFIX, SQS_TENANT_HEADER, TOPIC_TREE_NAME,
};
use super::traits::is_partition_name;
use crate::catalog::QueueEntry;
use crate::command::{Annotations, QueueKind, QueueSettings};
use crate::limits::GATEWAY_PREFIX;

/// What a row is to a gateway.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    /// A gateway has declared or annotated it. Older queues of SQS and partitions of Kafka may have neither
    /// mark, so without a declaration, names and settings count too.
    pub is_of_gateway: bool,
    /// It is a subscription that a second subscription may forward to.
    pub may_have_feed: bool,
    /// It is a dead-letter queue in which a gateway's clients look for the dead letters of its source.
    pub is_needed_by_source: bool,
    /// If it is only a part of an object that a gateway's clients have created: what people call that part.
    pub part_of_object: Option<&'static str>,
}

impl QueueEntry {
    /// Like [`Origin::is_of_gateway`], but a name alone does not count. Kafka annotates its partitions, and
    /// all queues of SQS count every delivery.
    pub(crate) fn has_mark_of_gateway(&self) -> bool {
        has_word_of_gateway(&self.annotations)
            || match &self.declaration {
                Some(declaration) => !declaration.gateway.is_empty(),
                None => {
                    (self.name.ends_with(SQS_FIFO_SUFFIX) && self.settings.count_all_deliveries)
                        || self.settings.fair_by == SQS_TENANT_HEADER
                }
            }
    }

    /// What the row is to a gateway.
    #[must_use]
    pub fn origin(&self) -> Origin {
        let has = |key: &str| self.annotations.contains_key(key);
        let is_of_gateway = has_word_of_gateway(&self.annotations)
            || match &self.declaration {
                Some(declaration) => !declaration.gateway.is_empty(),
                None => {
                    (self.kind() == QueueKind::Topic && is_partition_name(&self.name))
                        || self.name.ends_with(SQS_FIFO_SUFFIX)
                        || self.settings.fair_by == SQS_TENANT_HEADER
                }
            };
        let part_of_object = match self.kind() {
            QueueKind::Topic if has(KAFKA_PARTITION_ANNOTATION) => Some("a partition of a Kafka topic"),
            QueueKind::Subscription if has(PUBSUB_SNAPSHOT_ANNOTATION) => {
                Some("the backlog of a Pub/Sub snapshot")
            }
            QueueKind::Subscription if is_sns_backlog(&self.name, has(FEEDS_ANNOTATION)) => {
                Some("the backlog of an SNS subscription")
            }
            _ => None,
        };
        Origin {
            is_of_gateway,
            may_have_feed: self.is_standalone() && has(JMS_ANNOTATION),
            is_needed_by_source: has(SERVICE_BUS_SOURCE_ANNOTATION),
            part_of_object,
        }
    }
}

/// Whether a creation without a declaration comes from an older gateway, or copies one of its objects. It
/// then has a mark or a reserved name, which no native object has by chance.
#[must_use]
pub fn is_of_older_gateway(name: &str, settings: &QueueSettings, annotations: &Annotations) -> bool {
    let reserved = [GATEWAY_PREFIX, PUBSUB_SNAPSHOT_PREFIX, SNS_SUCCESSOR_PREFIX];
    has_word_of_gateway(annotations)
        || settings.fair_by == SQS_TENANT_HEADER
        || name == TOPIC_TREE_NAME
        || reserved.iter().any(|prefix| name.starts_with(prefix))
}

fn has_word_of_gateway(annotations: &Annotations) -> bool {
    annotations.keys().filter_map(|key| key.split('.').next()).any(|word| GATEWAY_WORDS.contains(&word))
}

/// The name of the feed of a subscription with [`Origin::may_have_feed`].
pub(crate) fn feed_name(subscription: &str) -> String {
    format!("{subscription}{JMS_FEED_SUFFIX}")
}

/// Whether a binding of `topic` is a subscription of IBM MQ or SNS, which names its queue.
pub(crate) fn is_binding_by_name(topic: &QueueEntry, binding: &QueueEntry) -> bool {
    topic.traits().has(Trait::FeedsByName)
        && (topic.name == TOPIC_TREE_NAME || binding.name == format!("{}/{}", topic.name, binding.target))
}

fn is_sns_backlog(name: &str, feeds_queue: bool) -> bool {
    let Some((_, own)) = name.rsplit_once(&format!("{SNS_TOPIC_SUFFIX}/")) else { return false };
    let (label, id) = own.rsplit_once('-').unwrap_or(("", own));
    id.bytes().all(|digit| digit.is_ascii_hexdigit())
        && (feeds_queue || (matches!(label, "http" | "https") && id.len() == SNS_ID_CHARS))
}
