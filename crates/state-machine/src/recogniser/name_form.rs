//! Maps between the names that clients use and the names under which gateways store those objects (ADR 0088).
//!
//! The forms are in this crate because access rules must mean the same on every node, whichever gateways it
//! runs.

use phalanx_levels::Trait;

use super::stored::{
    KAFKA_GROUP_PREFIX, KAFKA_PARTITION_ANNOTATION, KAFKA_TOPIC_RECORD_KIND, KAFKA_TRANSACTION_PREFIX,
    KEPT_NAME_BYTES_MIN, PUBSUB_SNAPSHOT_PREFIX, SERVICE_BUS_ENTITY_ANNOTATION,
    SERVICE_BUS_SOURCE_ANNOTATION, SERVICE_BUS_SUBSCRIPTIONS_SEGMENT, SNS_TOPIC_SUFFIX, SQS_FIFO_SUFFIX,
    TOPIC_STRING_PREFIX, TOPIC_TREE_NAME,
};
use crate::catalog::{Catalog, QueueEntry};
use crate::command::QueueKind;

/// How a stored name is made from the name that clients use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NameForm {
    /// `~kafka.group.NAME`.
    Group,
    /// `~kafka.transaction.NAME`.
    TransactionalId,
    /// `topic:NAME`.
    TopicString,
    /// `/snapshot:NAME`.
    Snapshot,
    /// `/NAME`.
    Subscription,
    /// `NAME~0`, `NAME~1` and so on.
    Partition,
    /// `NAME.topic`, a topic of SNS.
    NotificationTopic,
}

/// What a row says about its other names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NameMarks {
    /// The row's kind. It is fixed at creation, so no caller can remove it to evade a rule.
    pub kind: QueueKind,
    /// Whether the Kafka gateway created the row.
    pub is_partition: bool,
    /// Whether Kafka's clients may reach the row by the name of a topic. It is fixed at creation.
    pub may_be_partition: bool,
    /// Whether the Service Bus gateway created the row. From feature level 11 on, no caller can remove this.
    pub is_entity: bool,
}

impl NameForm {
    /// All forms, in the order in which a stored name is tried.
    pub const ALL: [Self; 7] = [
        Self::Group,
        Self::TransactionalId,
        Self::TopicString,
        Self::Snapshot,
        Self::Subscription,
        Self::Partition,
        Self::NotificationTopic,
    ];

    /// The form of a stored name without a scope, and the name that clients use.
    #[must_use]
    pub fn parse(stored: &str) -> Option<(Self, &str)> {
        Self::ALL.into_iter().find_map(|form| Some((form, form.client_name(stored)?)))
    }

    /// The stored name of the object that clients call `name`. For a Kafka topic, it is the first partition.
    #[must_use]
    pub fn stored_name(self, name: &str) -> String {
        let (prefix, suffix) = self.affixes();
        format!("{prefix}{name}{suffix}")
    }

    /// How a rule names this object and none of its namesakes.
    #[must_use]
    pub fn rule_name(self, name: &str) -> String {
        if self == Self::Partition { format!("{name}~*") } else { self.stored_name(name) }
    }

    /// What people call such an object.
    #[must_use]
    pub fn title(self) -> &'static str {
        match self {
            Self::Group => "Kafka group",
            Self::TransactionalId => "transactional id",
            Self::TopicString => "topic string",
            Self::Snapshot => "snapshot",
            Self::Subscription => "subscription",
            Self::Partition => "Kafka topic",
            Self::NotificationTopic => "SNS topic",
        }
    }

    /// The kind of its row. `None`: such objects have no row.
    #[must_use]
    pub fn kind(self) -> Option<QueueKind> {
        match self {
            Self::Group | Self::TransactionalId | Self::TopicString => None,
            Self::Snapshot | Self::Subscription => Some(QueueKind::Subscription),
            Self::Partition | Self::NotificationTopic => Some(QueueKind::Topic),
        }
    }

    /// Whether a row with a name of this form is such an object, and not only named like one.
    #[must_use]
    pub fn fits(self, marks: NameMarks) -> bool {
        self.kind() == Some(marks.kind) && !marks.is_entity && (self != Self::Partition || marks.is_partition)
    }

    fn affixes(self) -> (&'static str, &'static str) {
        match self {
            Self::Group => (KAFKA_GROUP_PREFIX, ""),
            Self::TransactionalId => (KAFKA_TRANSACTION_PREFIX, ""),
            Self::TopicString => (TOPIC_STRING_PREFIX, ""),
            Self::Snapshot => (PUBSUB_SNAPSHOT_PREFIX, ""),
            Self::Subscription => ("/", ""),
            Self::Partition => ("", "~0"),
            Self::NotificationTopic => ("", SNS_TOPIC_SUFFIX),
        }
    }

    fn client_name(self, stored: &str) -> Option<&str> {
        let (prefix, suffix) = self.affixes();
        let name = match self {
            Self::Partition => {
                let (name, number) = stored.rsplit_once('~')?;
                (number.parse::<u32>().is_ok() && is_plain(name)).then_some(name)
            }
            Self::NotificationTopic => stored.strip_suffix(suffix).filter(|name| {
                // Only a shortened name has another dot.
                is_plain(name)
                    && (name.len() > KEPT_NAME_BYTES_MIN
                        || !name.trim_end_matches(SQS_FIFO_SUFFIX).contains('.'))
            }),
            Self::Snapshot | Self::Subscription => {
                stored.strip_prefix(prefix).filter(|name| !name.starts_with('~') && !name.contains('/'))
            }
            Self::Group | Self::TransactionalId | Self::TopicString => stored.strip_prefix(prefix),
        };
        name.filter(|name| !name.is_empty())
    }
}

/// Whether a name has only the letters that Kafka allows in that of a topic.
#[must_use]
pub fn is_plain(name: &str) -> bool {
    name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
}

/// Whether the name of a native topic corresponds to a topic string of AMQP 1.0 and IBM MQ.
#[must_use]
pub fn may_be_topic_string(topic: &str) -> bool {
    topic != TOPIC_TREE_NAME && !topic.starts_with('~')
}

/// The stored names that a path of Service Bus can reach: `Events/Subscriptions/Billing` is `Events/Billing`
/// or `events/billing`.
#[must_use]
pub fn stored_paths(path: &str) -> [String; 2] {
    let plain = without_subscriptions_segment(path);
    let lower = plain.to_lowercase();
    [plain, lower]
}

/// `Events/Billing` for `Events/Subscriptions/Billing`.
pub(crate) fn without_subscriptions_segment(path: &str) -> String {
    let mut plain = path.to_owned();
    if let Some(start) = path.to_ascii_lowercase().rfind(SERVICE_BUS_SUBSCRIPTIONS_SEGMENT) {
        plain.replace_range(start..start + SERVICE_BUS_SUBSCRIPTIONS_SEGMENT.len(), "/");
    }
    plain
}

impl QueueEntry {
    /// What the row says about its other names.
    #[must_use]
    pub fn name_marks(&self) -> NameMarks {
        let kind = self.kind();
        let Some(declaration) = &self.declaration else {
            let is_partition = self.annotations.contains_key(KAFKA_PARTITION_ANNOTATION);
            let is_entity = self.was_entity || self.has_entity_mark();
            return NameMarks { kind, is_partition, may_be_partition: true, is_entity };
        };
        // Only partitions declare this trait.
        let is_partition = declaration.traits().has(Trait::LimitsOnlyBytes);
        let may_be_partition = is_partition || self.stands_in_for_partition;
        NameMarks {
            kind,
            is_partition,
            may_be_partition,
            is_entity: declaration.traits().has(Trait::IgnoresCase),
        }
    }

    /// Whether the Service Bus gateway has created or updated the row, as far as its annotations tell.
    pub(crate) fn has_entity_mark(&self) -> bool {
        let marks = [SERVICE_BUS_ENTITY_ANNOTATION, SERVICE_BUS_SOURCE_ANNOTATION];
        marks.iter().any(|key| self.annotations.contains_key(*key))
    }
}

impl Catalog {
    /// Whether a new row that is no partition has the name of one whose Kafka topic exists. The gateway finds
    /// partitions by name, so it would serve this row in place of a deleted one.
    pub(crate) fn would_stand_in_for_partition(&self, new: &QueueEntry) -> bool {
        let topic = NameForm::Partition.client_name(&new.name).filter(|_| new.kind() == QueueKind::Topic);
        topic.is_some_and(|topic| self.record(&new.namespace, KAFKA_TOPIC_RECORD_KIND, topic).is_some())
            && !new.name_marks().may_be_partition
    }
}
