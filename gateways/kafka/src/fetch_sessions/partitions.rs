//! The partitions of one fetch session: where the consumer reads, and what it was last told.

use std::collections::BTreeMap;

use crate::codec::messages::*;
use crate::codec::{ErrorCode, Uuid};

/// What a partition counts in the limits, bytes: its share of a half-empty node of its map.
const PARTITION_BYTES: usize = 128;
/// What a topic counts in addition to its name, bytes. Its map has at least one whole node.
const TOPIC_BYTES: usize = 1024;
/// The high watermark of a partition that was not read, because the fetch ran out of room or time.
const UNKNOWN_OFFSET: i64 = -1;

#[derive(Default)]
pub(super) struct CachedPartitions {
    /// By id and name. A version of the protocol has only one of them.
    topics: BTreeMap<(Uuid, String), BTreeMap<i32, CachedPartition>>,
    last_rank: u64,
}

#[derive(Default)]
struct CachedPartition {
    offset: i64,
    bytes_max: i32,
    /// The lowest is read first. A partition gets the highest when it is added, brings records or fails.
    rank: u64,
    /// The start, stable offset and high watermark that the consumer knows.
    reported: Option<[i64; 3]>,
}

impl CachedPartitions {
    pub(super) fn is_empty(&self) -> bool {
        self.topics.is_empty()
    }

    pub(super) fn bytes(&self) -> usize {
        self.topics.iter().map(|((_, name), partitions)| topic_bytes(name, partitions.len())).sum()
    }

    /// Adds partitions, or moves their positions.
    pub(super) fn update(&mut self, topics: &[FetchTopic]) {
        for topic in topics.iter().filter(|topic| !topic.partitions.is_empty()) {
            let partitions = self.topics.entry((topic.id, topic.name.clone())).or_default();
            for wanted in &topic.partitions {
                self.last_rank += 1;
                let added = CachedPartition { rank: self.last_rank, ..CachedPartition::default() };
                let cached = partitions.entry(wanted.index).or_insert(added);
                cached.offset = wanted.offset;
                cached.bytes_max = wanted.bytes_max;
            }
        }
    }

    pub(super) fn forget(&mut self, topics: &[ForgottenTopic]) {
        for topic in topics {
            let key = (topic.id, topic.name.clone());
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
                index: *index,
                offset: cached.offset,
                bytes_max: cached.bytes_max,
                ..FetchPartition::default()
            });
            topics.push(FetchTopic { name: name.clone(), id: *id, partitions: partitions.collect() });
        }
        topics
    }

    /// The rank of each partition of [`Self::to_request`], by topic.
    pub(super) fn ranks(&self) -> Vec<Vec<u64>> {
        self.topics.values().map(|partitions| partitions.values().map(|one| one.rank).collect()).collect()
    }

    /// Remembers what a response says. From an incremental one, it removes what the consumer knows already.
    pub(super) fn note_response(&mut self, topics: &mut Vec<FetchedTopic>, is_incremental: bool) {
        let all = || topics.iter().flat_map(|topic| &topic.partitions);
        let is_stalled = all().any(is_unread) && all().all(|one| one.records.is_empty());
        for topic in topics.iter_mut() {
            let Some(partitions) = self.topics.get_mut(&(topic.id, topic.name.clone())) else { continue };
            topic.partitions.retain(|fetched| {
                let Some(cached) = partitions.get_mut(&fetched.index) else { return true };
                let has_records = !fetched.records.is_empty();
                // Partitions that use up the time of a fetch, as those without a leader do, must not
                // stay ahead of the others.
                let has_failed = fetched.error != ErrorCode::None;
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
    /// Returns whether the consumer must be told of the error or the bounds.
    fn note_state(&mut self, fetched: &FetchedPartition) -> bool {
        if fetched.error != ErrorCode::None {
            // The consumer must also learn when the error has ended.
            self.reported = None;
            return true;
        }
        let bounds = [fetched.start_offset, fetched.last_stable_offset, fetched.high_watermark];
        !is_unread(fetched) && self.reported.replace(bounds) != Some(bounds)
    }
}

/// The most that these partitions add to [`CachedPartitions::bytes`].
pub(super) fn bytes_of(topics: &[FetchTopic]) -> usize {
    topics.iter().map(|topic| topic_bytes(&topic.name, topic.partitions.len())).sum()
}

fn is_unread(fetched: &FetchedPartition) -> bool {
    fetched.error == ErrorCode::None && fetched.high_watermark == UNKNOWN_OFFSET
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
            let partitions = (0..2).map(|index| FetchPartition { index, ..Default::default() }).collect();
            cached.update(&[FetchTopic { partitions, ..Default::default() }]);
            let slow = FetchedPartition { error, high_watermark, ..Default::default() };
            let unread = FetchedPartition { index: 1, ..Default::default() };
            let mut topics =
                vec![FetchedTopic { partitions: vec![slow.clone(), unread], ..Default::default() }];
            cached.note_response(&mut topics, true);
            assert_eq!(topics[0].partitions, [slow]);
            assert_eq!(cached.ranks(), [[3, 2]]);
        }
    }
}
