//! The partitions of one fetch session: their fetch offsets, and the state last reported to the consumer.

use std::collections::BTreeMap;

use crate::codec::messages::*;
use crate::codec::{ErrorCode, Uuid};

/// Memory accounted per partition: its share of a half-empty B-tree node.
const PARTITION_BYTES: usize = 128;
/// Memory accounted per topic, excluding its name. Its B-tree has at least one whole node.
const TOPIC_BYTES: usize = 1024;
/// The high watermark of a partition that was not read, because the fetch ran out of room or time.
const UNKNOWN_OFFSET: i64 = -1;

#[derive(Default)]
pub(super) struct CachedPartitions {
    /// Keyed by topic id and name. Each protocol version sets only one of the two.
    topics: BTreeMap<(Uuid, String), BTreeMap<i32, CachedPartition>>,
    last_rank: u64,
}

#[derive(Default)]
struct CachedPartition {
    offset: i64,
    bytes_max: i32,
    /// The read order, lowest first. A partition moves to the back when it is added, returns records or
    /// fails.
    rank: u64,
    /// The log start offset, last stable offset and high watermark last reported to the consumer.
    reported: Option<[i64; 3]>,
}

impl CachedPartitions {
    pub(super) fn is_empty(&self) -> bool {
        self.topics.is_empty()
    }

    pub(super) fn bytes(&self) -> usize {
        self.topics.iter().map(|((_, name), partitions)| topic_bytes(name, partitions.len())).sum()
    }

    /// Adds partitions, or updates their fetch offsets and size limits.
    pub(super) fn update(&mut self, topics: &[FetchTopic]) {
        for topic in topics.iter().filter(|topic| !topic.partitions.is_empty()) {
            let partitions = self.topics.entry((topic.topic_id, topic.topic.clone())).or_default();
            for wanted in &topic.partitions {
                self.last_rank += 1;
                let added = CachedPartition { rank: self.last_rank, ..CachedPartition::default() };
                let cached = partitions.entry(wanted.partition).or_insert(added);
                cached.offset = wanted.fetch_offset;
                cached.bytes_max = wanted.partition_max_bytes;
            }
        }
    }

    pub(super) fn forget(&mut self, topics: &[ForgottenTopic]) {
        for topic in topics {
            let key = (topic.topic_id, topic.topic.clone());
            let Some(partitions) = self.topics.get_mut(&key) else { continue };
            for index in &topic.partitions {
                partitions.remove(index);
            }
            if partitions.is_empty() {
                self.topics.remove(&key);
            }
        }
    }

    /// All partitions, as a full fetch would name them.
    pub(super) fn to_request(&self) -> Vec<FetchTopic> {
        let mut topics = Vec::with_capacity(self.topics.len());
        for ((id, name), partitions) in &self.topics {
            let partitions = partitions.iter().map(|(index, cached)| FetchPartition {
                partition: *index,
                fetch_offset: cached.offset,
                partition_max_bytes: cached.bytes_max,
                ..FetchPartition::default()
            });
            topics.push(FetchTopic { topic: name.clone(), topic_id: *id, partitions: partitions.collect() });
        }
        topics
    }

    /// The rank of each partition of [`Self::to_request`], by topic.
    pub(super) fn ranks(&self) -> Vec<Vec<u64>> {
        self.topics.values().map(|partitions| partitions.values().map(|one| one.rank).collect()).collect()
    }

    /// Records what a response reports. Removes the unchanged partitions from an incremental response.
    pub(super) fn note_response(&mut self, topics: &mut Vec<FetchableTopicResponse>, is_incremental: bool) {
        let all = || topics.iter().flat_map(|topic| &topic.partitions);
        let is_stalled = all().any(is_unread) && all().all(|one| one.records.is_empty());
        for topic in topics.iter_mut() {
            let Some(partitions) = self.topics.get_mut(&(topic.topic_id, topic.topic.clone())) else {
                continue;
            };
            topic.partitions.retain(|fetched| {
                let Some(cached) = partitions.get_mut(&fetched.partition_index) else { return true };
                let has_records = !fetched.records.is_empty();
                // Partitions that use up a fetch's time, as leaderless ones do, must not stay in front.
                let has_failed = fetched.error_code != ErrorCode::None;
                if has_records || has_failed || (is_stalled && !is_unread(fetched)) {
                    self.last_rank += 1;
                    cached.rank = self.last_rank;
                }
                cached.note_state(fetched) || has_records || !is_incremental
            });
        }
        topics.retain(|topic| !is_incremental || !topic.partitions.is_empty());
    }
}

impl CachedPartition {
    /// Records a partition's state, and returns whether its error or its offsets must be reported.
    fn note_state(&mut self, fetched: &FetchPartitionData) -> bool {
        if fetched.error_code != ErrorCode::None {
            // The consumer must also learn when the error has ended.
            self.reported = None;
            return true;
        }
        let bounds = [fetched.log_start_offset, fetched.last_stable_offset, fetched.high_watermark];
        !is_unread(fetched) && self.reported.replace(bounds) != Some(bounds)
    }
}

/// An upper bound on what these partitions add to [`CachedPartitions::bytes`].
pub(super) fn bytes_of(topics: &[FetchTopic]) -> usize {
    topics.iter().map(|topic| topic_bytes(&topic.topic, topic.partitions.len())).sum()
}

fn is_unread(fetched: &FetchPartitionData) -> bool {
    fetched.error_code == ErrorCode::None && fetched.high_watermark == UNKNOWN_OFFSET
}

fn topic_bytes(name: &str, partition_count: usize) -> usize {
    TOPIC_BYTES + name.len() + partition_count * PARTITION_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_that_was_not_reached_is_left_out_and_comes_first_next_time() {
        for (error, high_watermark) in [(ErrorCode::NotLeaderOrFollower, -1), (ErrorCode::None, 0)] {
            let mut cached = CachedPartitions::default();
            let partitions =
                (0..2).map(|index| FetchPartition { partition: index, ..Default::default() }).collect();
            cached.update(&[FetchTopic { partitions, ..Default::default() }]);
            let slow = FetchPartitionData { error_code: error, high_watermark, ..Default::default() };
            let unread = FetchPartitionData { partition_index: 1, ..Default::default() };
            let mut topics =
                vec![FetchableTopicResponse { partitions: vec![slow.clone(), unread], ..Default::default() }];
            cached.note_response(&mut topics, true);
            assert_eq!(topics[0].partitions, [slow]);
            assert_eq!(cached.ranks(), [[3, 2]]);
        }
    }
}
