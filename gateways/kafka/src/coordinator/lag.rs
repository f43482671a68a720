//! Consumer lag: how far groups are behind the log end offsets of their partitions.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use phalanx_client::LogBounds;
use tokio::time::{Instant, sleep, timeout_at};

use super::Coordinator;
use super::progress::SAMPLE_INTERVAL;
use super::snapshot::{Commit, GroupSnapshot};
use crate::api::in_order;
use crate::codec::{ErrorCode, Uuid};
use crate::gateway::GatewayState;
use crate::metrics::LagMetrics;
use crate::partitions::TopicBounds;
use crate::share::ShareProgress;
use crate::topics::KafkaTopic;

/// Maximum groups, and maximum committed offsets, that are exported as metrics.
const SERIES_MAX: usize = 10_000;
/// Timeout for all reads of one sample.
const SAMPLE_WAIT_MAX: Duration = Duration::from_secs(30);

/// The topics that a set of groups consumes, without deleted topics.
pub(crate) struct ConsumedTopics {
    /// The bounds of each topic, or `None` if the catalog did not respond.
    by_name: HashMap<String, Option<TopicBounds>>,
    /// The progress of each share group by topic id and partition, as far as it could be read.
    shares: HashMap<String, HashMap<(Uuid, i32), Option<ShareProgress>>>,
}

/// The position of one group in one partition.
pub(crate) struct PartitionLag<'a> {
    pub(crate) topic: &'a KafkaTopic,
    pub(crate) partition: i32,
    pub(crate) bounds: Option<LogBounds>,
    pub(crate) commit: Option<Commit>,
    /// The members that own the partition, as indexes into the group's members.
    pub(crate) owners: Vec<usize>,
    /// The progress of a share group, which has its own counts because it may have settled records past its
    /// start offset.
    share: Option<ShareProgress>,
}

impl PartitionLag<'_> {
    /// The number of records that the group has not read and that still exist.
    pub(crate) fn lag(&self) -> Option<u64> {
        let removed = if self.share.is_some() { 0 } else { self.missed_count() };
        Some(self.offset_lag()?.saturating_sub(removed))
    }

    /// The lag as Kafka's tools count it, including removed records. A group without a commit has read
    /// nothing.
    fn offset_lag(&self) -> Option<u64> {
        let bounds = self.bounds?;
        // Many clients commit the offset after their last record, and so never get past a marker.
        let end_offset = bounds.hidden_from.unwrap_or(bounds.end_offset);
        let position = self.commit.map_or(bounds.first_offset, |commit| commit.offset);
        Some(self.share.map_or(end_offset.saturating_sub(position), |share| share.lag))
    }

    /// The number of offsets between the group's position and the log start offset.
    pub(crate) fn missed_count(&self) -> u64 {
        let Some((bounds, commit)) = self.bounds.zip(self.commit) else { return 0 };
        self.share.map_or(bounds.first_offset.saturating_sub(commit.offset), |share| share.missed_count)
    }
}

impl ConsumedTopics {
    /// Looks up the groups' topics, without reading their bounds.
    pub(crate) async fn find(gateway: &GatewayState, groups: &[GroupSnapshot], deadline: Instant) -> Self {
        let names: BTreeSet<String> = groups.iter().flat_map(|group| group.topics.keys()).cloned().collect();
        let missing = [ErrorCode::UnknownTopicOrPartition, ErrorCode::InvalidTopic];
        let find = |name: String| async move {
            let found = timeout_at(deadline, Box::pin(gateway.topics.get(&name))).await;
            match found {
                Ok(Ok(topic)) => Some((
                    name,
                    Some(TopicBounds { partitions: vec![None; topic.partitions as usize], topic }),
                )),
                Ok(Err(refusal)) if missing.contains(&refusal.code) => None,
                _ => Some((name, None)),
            }
        };
        let by_name = in_order(names.into_iter().map(find)).await.into_iter().flatten().collect();
        Self { by_name, shares: HashMap::new() }
    }

    /// Reads the bounds that these groups need.
    pub(crate) async fn read(&mut self, gateway: &GatewayState, groups: &[GroupSnapshot], deadline: Instant) {
        let used = groups.iter().flat_map(|group| self.topics_of(group));
        let used: HashMap<_, _> = used.map(|one| (&one.topic.name, &one.topic)).collect();
        let topics: Vec<_> = used.into_values().cloned().collect();
        for bounds in TopicBounds::read(&gateway.own, &topics, deadline).await {
            self.by_name.insert(bounds.topic.name.clone(), Some(bounds));
        }
        for group in groups {
            if group.is_share_group {
                self.read_share_group(gateway, group, deadline).await;
            }
        }
    }

    async fn read_share_group(&mut self, gateway: &GatewayState, group: &GroupSnapshot, deadline: Instant) {
        let mut reads = Vec::new();
        for TopicBounds { topic, .. } in self.topics_of(group) {
            reads.extend((0..topic.partitions).map(|index| async move {
                let read = Box::pin(ShareProgress::read(&gateway.own, &group.id, topic, index));
                let read = (Instant::now() < deadline).then_some(read)?;
                Some(((topic.uuid, index), timeout_at(deadline, read).await.ok()?.ok()?))
            }));
        }
        let progress = in_order(reads).await.into_iter().flatten().collect();
        self.shares.insert(group.id.clone(), progress);
    }

    /// Whether all of the group's topics could be looked up, so that [`Self::topics_of`] is complete.
    pub(crate) fn is_complete_for(&self, group: &GroupSnapshot) -> bool {
        group.topics.keys().all(|name| self.by_name.get(name).is_none_or(Option::is_some))
    }

    pub(crate) fn topics_of(&self, group: &GroupSnapshot) -> Vec<&TopicBounds> {
        let current = group.topics.iter().filter_map(|(name, used)| {
            let bounds = self.by_name.get(name)?.as_ref()?;
            // Ignore offsets that were committed for a deleted topic of the same name.
            let has_commit = used.commits.values().any(|commit| commit.topic_id == bounds.topic.id);
            (has_commit || used.shared_ids.contains(&bounds.topic.uuid) || !used.owners.is_empty())
                .then_some(bounds)
        });
        current.collect()
    }

    /// The group's position in every partition of its topics.
    pub(crate) fn lags_of(&self, group: &GroupSnapshot) -> Vec<PartitionLag<'_>> {
        let mut lags = Vec::new();
        for TopicBounds { topic, partitions } in self.topics_of(group) {
            let used = &group.topics[&topic.name];
            for (partition, bounds) in (0..).zip(partitions) {
                let read = self.shares.get(&group.id).and_then(|read| read.get(&(topic.uuid, partition)));
                let share = read.copied().flatten();
                let start = share.map(|share| Commit {
                    topic_id: topic.id,
                    offset: share.start_offset,
                    time_ms: None,
                });
                let commit = used.commits.get(&partition).filter(|commit| commit.topic_id == topic.id);
                lags.push(PartitionLag {
                    topic,
                    partition,
                    bounds: bounds.filter(|_| !group.is_share_group || read.is_some()),
                    commit: commit.copied().or(start),
                    owners: used.owners.get(&partition).cloned().unwrap_or_default(),
                    share,
                });
            }
        }
        lags
    }
}

impl Coordinator {
    /// Samples the lag periodically, and updates the metrics, the lag history and the books. Never returns.
    pub(super) async fn sample_lag(&self, gateway: &GatewayState) {
        loop {
            let started_at = Instant::now();
            let deadline = started_at + SAMPLE_WAIT_MAX;
            let groups: Vec<GroupSnapshot> = self.snapshots().take(SERIES_MAX).collect();
            let mut topics = ConsumedTopics::find(gateway, &groups, deadline).await;
            topics.read(gateway, &groups, deadline).await;
            report(&gateway.metrics.lag, &groups, &topics);
            self.history.lock().add_sample(&groups, &topics, started_at);
            self.book_sample(gateway, &groups, &topics).await;
            sleep(SAMPLE_INTERVAL).await;
        }
    }
}

fn report(metrics: &LagMetrics, groups: &[GroupSnapshot], topics: &ConsumedTopics) {
    metrics.clear();
    for group in groups {
        metrics.members.with_label_values(&[&group.id]).set(group.described.members.len() as i64);
    }
    let all = groups.iter().flat_map(|group| topics.lags_of(group).into_iter().map(move |one| (group, one)));
    // Like `kafka_exporter`, these count only partitions with a commit.
    for (group, one) in all.filter(|(_, one)| one.commit.is_some()).take(SERIES_MAX) {
        let (Some(commit), Some(bounds), Some(lag)) = (one.commit, one.bounds, one.offset_lag()) else {
            continue;
        };
        let labels = [&group.id, &one.topic.name, &one.partition.to_string()];
        metrics.committed.with_label_values(&labels).set(commit.offset as i64);
        metrics.lag.with_label_values(&labels).set(lag as i64);
        metrics.lag_sum.with_label_values(&labels[..2]).add(lag as i64);
        metrics.end.with_label_values(&labels[1..]).set(bounds.end_offset as i64);
    }
}
