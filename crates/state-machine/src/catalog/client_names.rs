//! Maps between the names that clients use and the names under which gateways store those objects (ADR 0088).
//!
//! Released versions have stored these forms, so they must never change. They are in this crate because
//! access rules must mean the same on every node, whichever gateways it runs.

use std::collections::BTreeMap;

use super::rows::RowId;
use super::{Catalog, QueueEntry};
use crate::command::QueueKind;

/// In a rule, this prefix names the topics that Kafka's clients see, and nothing else.
pub const KAFKA_TOPIC_PREFIX: &str = "~kafka.topic.";
/// Begins the stored names of the subscriptions of JMS.
pub const JMS_SUBSCRIPTION_PREFIX: &str = "/amqp.";
/// Gateways may store a longer name as its beginning and a hash, bytes.
pub const PLAIN_NAME_BYTES_MAX: usize = 240;
/// At least this much of such a name stays, bytes.
pub const KEPT_NAME_BYTES_MIN: usize = 100;

const PARTITION_ANNOTATION: &str = "kafka.topic-id";
const ENTITY_ANNOTATIONS: [&str; 2] = ["servicebus.entity", "servicebus.source"];
const SUBSCRIPTIONS_SEGMENT: &str = "/subscriptions/";
const ALIAS_RECORD_KIND: &str = "mq.alias";
const TOPIC_OBJECT_RECORD_KIND: &str = "mq.topic";
/// Uids that share a digest. A copy of the names reads this many rows again when one changes.
const UIDS_PER_BUCKET: u64 = 128;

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
    /// `NAME.topic`.
    SnsTopic,
}

/// What a row says about its other names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NameMarks {
    /// The row's kind. It is fixed at creation, so no caller can remove it to evade a rule.
    pub kind: QueueKind,
    /// Whether the Kafka gateway created the row.
    pub is_partition: bool,
    /// Whether the Service Bus gateway created the row.
    pub is_entity: bool,
}

/// Digests of the names and marks of all rows, by which a copy of them finds what has changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NameDigests {
    /// The digest of all rows.
    pub total: u64,
    /// The digest of each [bucket](Catalog::queues_in_bucket) that has rows.
    pub buckets: BTreeMap<u64, u64>,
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
        Self::SnsTopic,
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
            Self::SnsTopic => "SNS topic",
        }
    }

    /// The kind of its row. `None`: such objects have no row.
    #[must_use]
    pub fn kind(self) -> Option<QueueKind> {
        match self {
            Self::Group | Self::TransactionalId | Self::TopicString => None,
            Self::Snapshot | Self::Subscription => Some(QueueKind::Subscription),
            Self::Partition | Self::SnsTopic => Some(QueueKind::Topic),
        }
    }

    /// Whether a row with a name of this form is such an object, and not only named like one.
    #[must_use]
    pub fn fits(self, marks: NameMarks) -> bool {
        self.kind() == Some(marks.kind) && !marks.is_entity && (self != Self::Partition || marks.is_partition)
    }

    fn affixes(self) -> (&'static str, &'static str) {
        match self {
            Self::Group => ("~kafka.group.", ""),
            Self::TransactionalId => ("~kafka.transaction.", ""),
            Self::TopicString => ("topic:", ""),
            Self::Snapshot => ("/snapshot:", ""),
            Self::Subscription => ("/", ""),
            Self::Partition => ("", "~0"),
            Self::SnsTopic => ("", ".topic"),
        }
    }

    fn client_name(self, stored: &str) -> Option<&str> {
        let (prefix, suffix) = self.affixes();
        let name = match self {
            Self::Partition => {
                let (name, number) = stored.rsplit_once('~')?;
                (number.parse::<u32>().is_ok() && is_plain(name)).then_some(name)
            }
            Self::SnsTopic => stored.strip_suffix(suffix).filter(|name| {
                // Only a shortened name has another dot.
                is_plain(name)
                    && (name.len() > KEPT_NAME_BYTES_MIN || !name.trim_end_matches(".fifo").contains('.'))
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

/// The stored names that a path of Service Bus can reach: `Events/Subscriptions/Billing` is `Events/Billing`
/// or `events/billing`.
#[must_use]
pub fn stored_paths(path: &str) -> [String; 2] {
    let mut plain = path.to_owned();
    if let Some(start) = path.to_ascii_lowercase().rfind(SUBSCRIPTIONS_SEGMENT) {
        plain.replace_range(start..start + SUBSCRIPTIONS_SEGMENT.len(), "/");
    }
    let lower = plain.to_lowercase();
    [plain, lower]
}

impl QueueEntry {
    /// What the row says about its other names.
    #[must_use]
    pub fn name_marks(&self) -> NameMarks {
        NameMarks {
            kind: self.kind(),
            is_partition: self.annotations.contains_key(PARTITION_ANNOTATION),
            is_entity: ENTITY_ANNOTATIONS.iter().any(|key| self.annotations.contains_key(*key)),
        }
    }
}

impl NameDigests {
    /// Adds a row, or removes one that was added.
    pub(super) fn toggle(&mut self, entry: &QueueEntry) {
        let marks = entry.name_marks();
        let turn = u32::from(marks.is_partition) + 2 * u32::from(marks.is_entity);
        let hash = RowId::Queue(entry.uid).hash(entry.name.as_bytes()).rotate_left(turn);
        self.total ^= hash;
        let bucket = entry.uid / UIDS_PER_BUCKET;
        let digest = self.buckets.entry(bucket).or_default();
        *digest ^= hash;
        if *digest == 0 {
            self.buckets.remove(&bucket);
        }
    }
}

impl Catalog {
    /// The digests of all names. They change whenever a row is added, removed or renamed, or its
    /// [`NameMarks`] change.
    #[must_use]
    pub fn name_digests(&self) -> &NameDigests {
        &self.name_digests
    }

    /// The rows behind one of the [`NameDigests::buckets`].
    pub fn queues_in_bucket(&self, bucket: u64) -> impl Iterator<Item = &QueueEntry> {
        self.queues_from(bucket * UIDS_PER_BUCKET).take_while(move |row| row.uid / UIDS_PER_BUCKET == bucket)
    }

    /// What rules call the target of an alias or topic object of IBM MQ. A queue of that name hides it.
    #[must_use]
    pub fn alias_target(&self, namespace: &str, name: &str) -> Option<String> {
        if self.lookup(namespace, name).is_some() {
            return None;
        }
        let read = |kind: &str, key: &str| {
            self.record(namespace, kind, key).map(|(_, row)| String::from_utf8_lossy(&row.value).into_owned())
        };
        let alias = read(ALIAS_RECORD_KIND, name).unwrap_or_default();
        if let Some(queue) = alias.strip_prefix("queue:") {
            return Some(queue.to_owned());
        }
        let string = read(TOPIC_OBJECT_RECORD_KIND, alias.strip_prefix("topic:").unwrap_or(name))?;
        let is_native = self.lookup(namespace, &string).is_some_and(|row| row.kind() == QueueKind::Topic);
        Some(if is_native { string } else { NameForm::TopicString.stored_name(&string) })
    }
}
