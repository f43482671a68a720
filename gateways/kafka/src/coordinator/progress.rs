//! The lag history: how groups have advanced in their partitions while this gateway was the coordinator. The
//! current time is passed in.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use phalanx_gateway::objects::TREND_INTERVAL;
use tokio::time::Instant;

use super::lag::{ConsumedTopics, PartitionLag};
use super::snapshot::GroupSnapshot;
use crate::codec::Uuid;

pub(super) const SAMPLE_INTERVAL: Duration = TREND_INTERVAL;
/// A group is behind if a record waits this long for its commit. Kafka Connect commits once a minute.
pub(crate) const DELAY_MAX: Duration = Duration::from_secs(90);
/// The number of samples that span [`DELAY_MAX`].
pub(crate) const DELAY_SAMPLES: usize = (DELAY_MAX.as_secs() / SAMPLE_INTERVAL.as_secs()) as usize + 1;
/// Samples kept per partition: ten minutes' worth.
const SAMPLES_MAX: usize = 60;
/// Maximum partitions with a history, over all groups. Each takes about 1 KiB.
const HISTORIES_MAX: usize = 50_000;

#[derive(Default)]
pub(crate) struct LagHistory {
    groups: HashMap<String, HashMap<(Uuid, i32), Progress>>,
    /// Whether some partitions have no history because of [`HISTORIES_MAX`].
    pub(crate) is_full: bool,
}

/// The history of one group in one partition.
#[derive(Default)]
pub(crate) struct Progress {
    /// The lag in each sample, oldest first.
    pub(crate) lags: VecDeque<Option<u64>>,
    committed: Option<u64>,
    /// When a sample last found a higher committed offset.
    advanced_at: Option<Instant>,
    /// The log end offset in the first sample. A consumer that started there commits nothing until records
    /// arrive.
    first_end: Option<u64>,
    /// The log end offset in each recent sample that could read it, oldest first.
    recent_ends: VecDeque<u64>,
}

impl LagHistory {
    pub(crate) fn of(&self, group: &str, one: &PartitionLag<'_>) -> Option<&Progress> {
        self.groups.get(group)?.get(&(one.topic.uuid, one.partition))
    }

    /// Drops a group's history after an offset reset, which is neither progress nor growing lag.
    pub(crate) fn forget(&mut self, group: &str) {
        self.groups.remove(group);
    }

    pub(super) fn add_sample(&mut self, groups: &[GroupSnapshot], topics: &ConsumedTopics, now: Instant) {
        let mut earlier = std::mem::take(self).groups;
        let mut room = HISTORIES_MAX;
        for group in groups {
            let lags = topics.lags_of(group);
            if lags.len() > room {
                self.is_full = true;
                return;
            }
            room -= lags.len();
            let mut earlier = earlier.remove(&group.id).unwrap_or_default();
            let sampled = lags.iter().map(|one| {
                let key = (one.topic.uuid, one.partition);
                let mut progress = earlier.remove(&key).unwrap_or_default();
                progress.add_sample(one, now);
                (key, progress)
            });
            self.groups.insert(group.id.clone(), sampled.collect());
        }
    }
}

impl Progress {
    /// Whether the group has not yet reached the offset at which the log ended [`DELAY_MAX`] ago.
    pub(crate) fn is_behind(&self, one: &PartitionLag<'_>) -> bool {
        self.recent_ends.len() == DELAY_SAMPLES && self.position(one) < self.recent_ends.front().copied()
    }

    /// Whether the group has committed a higher offset within [`DELAY_MAX`].
    pub(crate) fn is_advancing(&self, one: &PartitionLag<'_>, now: Instant) -> bool {
        one.commit.map(|commit| commit.offset) > self.committed
            || self.advanced_at.is_some_and(|advanced_at| now - advanced_at < DELAY_MAX)
    }

    fn position(&self, one: &PartitionLag<'_>) -> Option<u64> {
        let without_commit = self.first_end.max(one.bounds.map(|bounds| bounds.first_offset));
        one.commit.map(|commit| commit.offset).or(without_commit)
    }

    fn add_sample(&mut self, one: &PartitionLag<'_>, now: Instant) {
        let committed = one.commit.map(|commit| commit.offset);
        if committed > self.committed && !self.lags.is_empty() {
            self.advanced_at = Some(now);
        }
        self.committed = committed;
        if self.lags.len() == SAMPLES_MAX {
            self.lags.pop_front();
        }
        self.lags.push_back(one.lag());
        let Some(bounds) = one.bounds else { return };
        self.first_end.get_or_insert(bounds.end_offset);
        if self.recent_ends.len() == DELAY_SAMPLES {
            self.recent_ends.pop_front();
        }
        self.recent_ends.push_back(bounds.end_offset);
    }
}
