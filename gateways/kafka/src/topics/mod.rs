//! Topic metadata: which topics exist, with their partitions and configs.
//!
//! A Kafka topic is a record in the catalog, plus a Phalanx topic `NAME~P` for each partition `P`. A *native*
//! topic, one that was created through Phalanx's own API, is a Kafka topic with one partition if Kafka allows
//! its name.

mod cache;
mod changes;
pub(crate) mod configs;
mod coverage;
pub(crate) mod defaults;
mod ids;
mod kept_bindings;
pub(crate) mod known;
mod partition;
pub(crate) mod pattern;
mod pending;
mod retention;
mod upkeep;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use parking_lot::Mutex;
use phalanx_client::{Client, Error, Extended, Record, Topic, TopicSettings, unix_ms};
use phalanx_gateway::Features;
use phalanx_gateway::RecordMirror;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use self::cache::TopicCache;
use self::configs::TopicConfigs;
pub(crate) use self::ids::{hash, uuid_of};
pub(crate) use self::kept_bindings::BindingsAfter;
pub use self::partition::TOPIC_ID_ANNOTATION;
use self::pending::PendingSettings;
use crate::codec::{ErrorCode, Uuid};
use crate::error::Refusal;

/// The kind of the catalog records. Their keys are the topic names.
pub(crate) const KIND: &str = "~gateway.kafka.topic";
/// Maximum bytes of a topic name. With `~` and a partition number appended, it is still a valid Phalanx name.
const NAME_BYTES_MAX: usize = 249;

/// The value of a topic's catalog record, as JSON. This is a stored format: fields may only be added.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TopicRow {
    /// A random id. A later topic of the same name has a different one.
    id: u64,
    /// The desired number of partitions.
    partitions: i32,
    /// The number of partitions that exist.
    ready: i32,
    #[serde(flatten)]
    pub(crate) configs: TopicConfigs,
    /// Whether the partitions may not match this row yet. Any gateway that sees this finishes the change.
    changing: bool,
    pub(crate) deleting: bool,
    /// The feature level that the partitions' settings were computed for, or 0 below level 9.
    #[serde(skip_serializing_if = "is_zero")]
    pub(crate) level: u32,
    /// What the unfinished change writes to the partitions that are ready. `None` if there is no such change,
    /// or its gateway has not stored this.
    #[serde(skip_serializing_if = "is_not_stored")]
    pending: Option<PendingSettings>,
}

#[derive(Debug)]
pub(crate) struct KafkaTopic {
    pub(crate) name: String,
    pub(crate) id: u64,
    /// The topic id that clients see.
    pub(crate) uuid: Uuid,
    pub(crate) partitions: i32,
    pub(crate) configs: TopicConfigs,
    /// Whether the partitions are compacted topics, regardless of the current cleanup policy.
    pub(crate) is_compacted: bool,
    /// Whether the topic was created as a Phalanx topic, not through Kafka.
    pub(crate) is_native: bool,
    is_changing: bool,
    /// The feature level that the partitions' settings were computed for: see [`TopicRow::level`].
    level: u32,
    /// The partitions that have rejected whole batches because they have subscriptions. Whole batches are
    /// tried again when the topic is reloaded.
    subscribed: Mutex<HashSet<i32>>,
    /// When each partition was last seen to have room for a transaction.
    pub(crate) had_room_at: Mutex<HashMap<i32, Instant>>,
    /// The cached number of subscriptions and bindings of each partition, and when it was read.
    pub(crate) fan_outs: Mutex<HashMap<i32, (usize, Instant)>>,
}

pub(crate) struct Topics {
    own: Client,
    pub(crate) features: Features,
    retention_check_ms: u64,
    cache: TopicCache,
    /// Drops topics from the cache when their records change.
    mirror: RecordMirror<TopicCache>,
    /// Held while finishing a change that another request has started.
    settling: tokio::sync::Mutex<()>,
}

impl KafkaTopic {
    /// The name of the Phalanx topic that stores this partition.
    pub(crate) fn log_name(&self, partition: i32) -> String {
        if self.is_native { self.name.clone() } else { partition_name(&self.name, partition) }
    }

    pub(crate) fn log_names(&self) -> impl Iterator<Item = String> {
        (0..self.partitions).map(|partition| self.log_name(partition))
    }

    /// The Phalanx settings that the configs imply for each partition.
    pub(crate) fn log_settings(&self) -> Extended<TopicSettings> {
        self.configs.settings(self.level)
    }

    /// Whether records are removed only when a newer record has the same key.
    pub(crate) fn is_only_compacted(&self) -> bool {
        self.configs.is_compacted() && !self.configs.deletes()
    }

    pub(crate) fn has(&self, partition: i32) -> bool {
        (0..self.partitions).contains(&partition)
    }

    /// Whether each record is stored as a message.
    pub(crate) fn stores_messages(&self, partition: i32) -> bool {
        self.always_stores_messages() || self.subscribed.lock().contains(&partition)
    }

    /// Whether each record is stored as a message even if the partition has no subscriptions.
    pub(crate) fn always_stores_messages(&self) -> bool {
        self.is_native || self.is_compacted || self.configs.wants_messages()
    }

    pub(crate) fn note_subscription(&self, partition: i32) {
        self.subscribed.lock().insert(partition);
    }

    fn from_row(name: &str, row: TopicRow) -> Self {
        Self {
            name: name.to_owned(),
            id: row.id,
            uuid: uuid_of(name, row.id),
            partitions: row.ready,
            is_compacted: row.configs.has_compacted_logs(),
            configs: row.configs,
            is_native: false,
            is_changing: row.changing,
            level: row.level,
            subscribed: Mutex::default(),
            had_room_at: Mutex::default(),
            fan_outs: Mutex::default(),
        }
    }

    fn from_native(topic: &Extended<Topic>) -> Self {
        let configs = TopicConfigs::of_native(&topic.settings());
        // A restore changes the uid, and keeps this time. Committed offsets must still belong to the topic.
        let row = TopicRow { id: unix_ms(topic.created), ready: 1, configs, ..TopicRow::default() };
        Self { is_native: true, ..Self::from_row(&topic.name, row) }
    }
}

impl Topics {
    pub(crate) fn new(own: Client, features: Features, retention_check_ms: u64) -> Self {
        let cache = TopicCache::new();
        let mirror = RecordMirror::new(own.records(), KIND, cache.clone());
        Self { own, features, retention_check_ms, cache, mirror, settling: tokio::sync::Mutex::default() }
    }

    /// Looks up a topic in the cache, which may be slightly stale. A missing topic is never cached.
    pub(crate) async fn get(&self, name: &str) -> Result<Arc<KafkaTopic>, Refusal> {
        self.cache.topic(name, || self.read_uncached(name)).await
    }

    /// Like [`Self::get`], but fails unless the topic has this partition.
    pub(crate) async fn get_with(&self, name: &str, partition: i32) -> Result<Arc<KafkaTopic>, Refusal> {
        let topic = self.get(name).await?;
        if topic.has(partition) { Ok(topic) } else { Err(ErrorCode::UnknownTopicOrPartition.into()) }
    }

    /// Reads a topic from the catalog, bypassing the cache.
    pub(crate) async fn read(&self, name: &str) -> Result<Arc<KafkaTopic>, Refusal> {
        self.cache.current_topic(name, || self.read_uncached(name)).await
    }

    async fn read_uncached(&self, name: &str) -> Result<Arc<KafkaTopic>, Refusal> {
        check_name(name)?;
        let topic = match self.read_row(name).await? {
            Some((row, _)) if row.deleting => None,
            Some((row, _)) => Some(KafkaTopic::from_row(name, row)),
            None => match self.own.admin().extended().topic_info(name).await {
                Ok(info) => Some(KafkaTopic::from_native(&info.topic())),
                Err(error) if error.is_retryable() || error.is_outcome_unknown() => return Err(error.into()),
                Err(_) => None,
            },
        };
        let unknown =
            || Refusal::new(ErrorCode::UnknownTopicOrPartition, format!("there is no topic {name}"));
        topic.inspect(|_| self.cache.names.note(name)).map(Arc::new).ok_or_else(unknown)
    }

    /// Reads all topics from the catalog, sorted by name.
    pub(crate) async fn list(&self) -> Result<Vec<Arc<KafkaTopic>>, Error> {
        let mut topics = BTreeMap::new();
        for topic in self.own.admin().extended().list_topics().await? {
            if topic.state == "live" && check_name(&topic.name).is_ok() {
                topics.insert(topic.name.clone(), KafkaTopic::from_native(&topic));
            }
        }
        for record in self.own.records().list(KIND, "").await? {
            if let Some(row) = self.decode(&record).ok().filter(|row| !row.deleting && row.ready > 0) {
                topics.insert(record.key.clone(), KafkaTopic::from_row(&record.key, row));
            }
        }
        self.cache.names.replace(topics.values());
        Ok(topics.into_values().map(Arc::new).collect())
    }

    /// The cached list of all topics. `None` if they cannot be listed.
    pub(crate) async fn recent(&self) -> Option<Arc<[Arc<KafkaTopic>]>> {
        self.cache.all(|| async { Some(self.list().await.ok()?.into()) }).await
    }

    /// The shard of each log, as far as it is known. It is used only as a hint.
    pub(crate) async fn shards(&self) -> Arc<HashMap<String, u64>> {
        let read = || async {
            let topics = self.own.admin().list_topics().await.ok()?;
            Some(Arc::new(topics.into_iter().map(|topic| (topic.name, topic.shard)).collect()))
        };
        self.cache.shards(read).await.unwrap_or_default()
    }

    /// Keeps the cache in step with the records. Never returns.
    pub(crate) async fn follow(&self) {
        self.mirror.follow().await;
    }

    /// Reads a topic's row and its version.
    async fn read_row(&self, name: &str) -> Result<Option<(TopicRow, u64)>, Error> {
        let Some(record) = self.own.records().get(KIND, name).await? else { return Ok(None) };
        Ok(Some((self.decode(&record)?, record.version)))
    }
}

pub(crate) fn partition_name(topic: &str, partition: i32) -> String {
    format!("{topic}~{partition}")
}

pub(crate) fn partition_names(topic: &str, count: i32) -> Vec<String> {
    (0..count).map(|partition| partition_name(topic, partition)).collect()
}

pub(crate) fn check_name(name: &str) -> Result<(), Refusal> {
    let is_allowed = |letter: u8| letter.is_ascii_alphanumeric() || b"._-".contains(&letter);
    if (1..=NAME_BYTES_MAX).contains(&name.len())
        && name.bytes().all(is_allowed)
        && name != "."
        && name != ".."
    {
        return Ok(());
    }
    let rule =
        format!("a topic name must have 1 to {NAME_BYTES_MAX} ASCII letters, digits, '.', '_' and '-'");
    Err(Refusal::new(ErrorCode::InvalidTopic, rule))
}

/// Whether Kafka reserves this name for an internal topic. Tools would be misled by an empty topic of that
/// name.
pub(crate) fn is_reserved(name: &str) -> bool {
    ["__consumer_offsets", "__transaction_state", "__share_group_state", "__cluster_metadata"].contains(&name)
}

#[allow(clippy::ref_option, reason = "serde passes the field")]
fn is_not_stored(pending: &Option<PendingSettings>) -> bool {
    pending.as_ref().is_none_or(|pending| pending.is_unstored)
}

fn is_zero(number: &u32) -> bool {
    *number == 0
}

/// The row as it is stored. [`Topics::decode`] also finds its dormant limits.
pub(crate) fn decode_row(record: &Record) -> Result<TopicRow, Error> {
    serde_json::from_slice(&record.value)
        .map_err(|error| Error::Invalid { message: format!("the record of topic {}: {error}", record.key) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_form_of_a_topic_stays_the_same() {
        let stored = concat!(
            r#"{"id":7,"partitions":3,"ready":2,"configs":{"retention.ms":"5"},"#,
            r#""changing":true,"deleting":false}"#
        );
        let row: TopicRow = serde_json::from_str(stored).unwrap();
        assert_eq!((row.id, row.partitions, row.ready, row.changing), (7, 3, 2, true));
        assert_eq!(serde_json::to_string(&row).unwrap(), stored);
        let upgraded = serde_json::to_string(&TopicRow { level: 9, ..row }).unwrap();
        assert!(upgraded.ends_with(r#""deleting":false,"level":9}"#));
        let newer = stored
            .replace(r#""changing""#, r#""inherited":["retention.ms"],"was_compacted":true,"changing""#);
        let row: TopicRow = serde_json::from_str(&newer).unwrap();
        assert!(row.configs.is_inherited("retention.ms") && row.configs.has_compacted_logs());
        assert_eq!(serde_json::to_string(&row).unwrap(), newer);
        let late = newer.replace("was_compacted", "compacted_late");
        let row: TopicRow = serde_json::from_str(&late).unwrap();
        assert!(row.configs.is_compacted_late());
        assert_eq!(serde_json::to_string(&row).unwrap(), late);
        assert_eq!(row.configs.allowed_skew_ms(), None);
        let of_level_10 =
            stored.replace(r#""changing""#, r#""has_old_defaults":false,"retention_check_ms":9,"changing""#);
        let row: TopicRow = serde_json::from_str(&of_level_10).unwrap();
        assert_eq!(row.configs.allowed_skew_ms(), Some(-i64::MAX..=3_600_000));
        assert_eq!(serde_json::to_string(&row).unwrap(), of_level_10);
        let dormant = stored.replace(r#""changing""#, r#""dormant":["retention.ms"],"changing""#);
        let row: TopicRow = serde_json::from_str(&dormant).unwrap();
        assert_eq!(row.configs.dormant_settings(), ["retention.ms=5"]);
        assert_eq!(serde_json::to_string(&row).unwrap(), dormant);
    }
}
