//! The cache of topic metadata. Producers and consumers keep working from it while the catalog has no leader.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use phalanx_client::Record;
use phalanx_gateway::{LookupCache, RecordTable, Retention};
use tokio::time::timeout;

use super::KafkaTopic;
use super::ids::TopicNames;
use crate::codec::ErrorCode;
use crate::error::Refusal;

/// Maximum cached topics.
pub(super) const TOPICS_MAX: usize = 100_000;
/// How long an entry is fresh. A change of the topic's record invalidates it sooner.
const AGE_MAX: Duration = Duration::from_secs(10);
/// A stale entry is used if the catalog does not respond within this time.
const REFRESH_WAIT: Duration = Duration::from_millis(500);
/// How long to wait for the shards of logs while none are cached. The list grows with the partition count. A
/// client that gets guessed leaders instead keeps them for minutes, and most of its requests take an extra
/// hop.
const SHARDS_WAIT_MAX: Duration = Duration::from_secs(2);

/// The topic cache. Clones share their entries.
#[derive(Clone)]
pub(super) struct TopicCache {
    topics: Arc<LookupCache<String, Found>>,
    shards: Arc<LookupCache<(), Shards>>,
    pub(super) names: Arc<TopicNames>,
    all: Arc<LookupCache<(), All>>,
}

type Found = Result<Arc<KafkaTopic>, Refusal>;
/// All topics, or `None` if they cannot be read.
type All = Option<Arc<[Arc<KafkaTopic>]>>;
/// The shard of each log, or `None` if the shards cannot be read.
type Shards = Option<Arc<HashMap<String, u64>>>;

impl TopicCache {
    pub(super) fn new() -> Self {
        let of_topic = |found: &Found| match found {
            // Its partitions may not be as its record says yet.
            Ok(topic) if topic.is_changing => Retention::Discard,
            Ok(_) => Retention::Keep,
            Err(refusal) if refusal.code == ErrorCode::UnknownTopicOrPartition => Retention::Discard,
            Err(_) => Retention::KeepEarlier,
        };
        let of_shards =
            |shards: &Shards| if shards.is_some() { Retention::Keep } else { Retention::KeepEarlier };
        let of_all = |all: &All| if all.is_some() { Retention::Keep } else { Retention::KeepEarlier };
        Self {
            topics: Arc::new(LookupCache::new(TOPICS_MAX, AGE_MAX, of_topic)),
            shards: Arc::new(LookupCache::new(1, AGE_MAX, of_shards)),
            names: Arc::default(),
            all: Arc::new(LookupCache::new(1, AGE_MAX, of_all)),
        }
    }

    pub(super) async fn topic<F: Future<Output = Found>>(
        &self,
        name: &str,
        read: impl FnOnce() -> F,
    ) -> Found {
        self.topics.get_or_stale(name, REFRESH_WAIT, read).await
    }

    pub(super) async fn current_topic<F: Future<Output = Found>>(
        &self,
        name: &str,
        read: impl FnOnce() -> F,
    ) -> Found {
        self.topics.get_fresh(name, read).await
    }

    /// The shard of each log. It is only a hint, so the wait is limited even if nothing is cached.
    pub(super) async fn shards<F: Future<Output = Shards>>(&self, read: impl FnOnce() -> F) -> Shards {
        let read = || async { timeout(SHARDS_WAIT_MAX, read()).await.ok()? };
        self.shards.get_or_stale(&(), REFRESH_WAIT, read).await
    }

    pub(super) async fn all<F: Future<Output = All>>(&self, read: impl FnOnce() -> F) -> All {
        self.all.get_or_stale(&(), REFRESH_WAIT, read).await
    }

    pub(super) fn forget(&self, name: &str) {
        self.topics.forget(name);
        self.shards.forget(&());
        self.all.forget(&());
    }
}

/// Changes of records only invalidate entries. A native topic has no record, so the cache cannot mirror them.
impl RecordTable for TopicCache {
    fn empty(&self) -> Self {
        self.clone()
    }

    fn put(&mut self, record: Record) {
        self.names.note(&record.key);
        self.forget(&record.key);
    }

    fn remove(&mut self, key: &str) {
        self.names.remove(key);
        self.forget(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_deleted_topic_gives_up_its_place() {
        let mut cache = TopicCache::new();
        cache.names.note("deleted");
        cache.names.note("kept");
        RecordTable::remove(&mut cache, "deleted");
        assert_eq!(cache.names.len(), 1);
    }

    async fn list_in(time: Duration) -> Shards {
        tokio::time::sleep(time).await;
        Some(Arc::default())
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_list_of_shards_is_awaited_but_not_for_ever() {
        let cache = TopicCache::new();
        assert!(cache.shards(|| list_in(SHARDS_WAIT_MAX * 2)).await.is_none());
        assert!(cache.shards(|| list_in(REFRESH_WAIT * 2)).await.is_some());
    }
}
