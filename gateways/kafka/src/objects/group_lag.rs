//! The lag of one group as one caller may see it, and whether it needs attention.

use std::cmp::Reverse;

use phalanx_client::AccessAction;
use phalanx_gateway::objects::{Problem, Severity};
use tokio::time::Instant;

use super::counted;
use crate::connection::Session;
use crate::coordinator::lag::{ConsumedTopics, PartitionLag};
use crate::coordinator::progress::{DELAY_MAX, DELAY_SAMPLES, LagHistory, Progress};
use crate::coordinator::snapshot::GroupSnapshot;

pub(super) struct GroupLag<'a> {
    pub(super) group: &'a GroupSnapshot,
    /// The partitions that the caller may describe, highest lag first.
    pub(super) partitions: Vec<PartitionLag<'a>>,
    /// Whether the bounds of all these partitions could be read.
    pub(super) is_measured: bool,
    has_hidden: bool,
    history: &'a LagHistory,
}

impl<'a> GroupLag<'a> {
    pub(super) fn new(
        session: &Session,
        group: &'a GroupSnapshot,
        topics: &'a ConsumedTopics,
        history: &'a LagHistory,
    ) -> Self {
        let mut partitions = topics.lags_of(group);
        let count = partitions.len();
        partitions
            .retain(|one| session.allows(AccessAction::Observe, &one.topic.log_name(one.partition), None));
        partitions.sort_by_key(|one| Reverse(one.lag().unwrap_or(u64::MAX)));
        Self {
            group,
            is_measured: topics.is_complete_for(group) && partitions.iter().all(|one| one.bounds.is_some()),
            has_hidden: partitions.len() < count,
            partitions,
            history,
        }
    }

    /// The group's total lag. `None` if any partition is unmeasured or hidden from the caller.
    pub(super) fn total(&self) -> Option<u64> {
        (self.is_measured && !self.has_hidden).then(|| self.known_lag())
    }

    /// The lag of one partition in each past sample, followed by its current lag.
    pub(super) fn trend_of(&self, one: &PartitionLag<'_>) -> Vec<Option<u64>> {
        self.progress(one).iter().flat_map(|progress| &progress.lags).copied().chain([one.lag()]).collect()
    }

    /// The total lag in each past sample, and now. A partition counts from when the group began to read it.
    pub(super) fn trend(&self) -> Vec<Option<u64>> {
        let mut sums = Vec::new();
        for one in &self.partitions {
            let lags = self.trend_of(one);
            sums.resize(sums.len().max(lags.len()), Some(0));
            for (sum, lag) in sums.iter_mut().zip(lags.into_iter().rev()) {
                *sum = sum.zip(lag).map(|(sum, lag)| sum + lag);
            }
        }
        sums.reverse();
        sums
    }

    pub(super) fn trouble(&self, now: Instant) -> Option<Problem> {
        // A caught-up group can be one offset short, at the last marker. Only the books can tell that from a
        // missed record.
        let gaps = self.partitions.iter().map(PartitionLag::missed_count).filter(|count| *count > 1);
        let missed: u64 = gaps.sum();
        let gap = format!("has missed {}, which retention or a deletion removed", counted(missed, "offset"));
        match (self.lag_trouble(now), missed) {
            (found, 0) => found.map(|(harm, text)| Problem::new(harm, text)),
            (Some((harm, text)), _) => Some(Problem::new(harm, format!("{gap}, {text}"))),
            (None, _) => Some(Problem::new(Severity::Idle, gap)),
        }
    }

    fn lag_trouble(&self, now: Instant) -> Option<(Severity, String)> {
        let worst = self.partitions.iter().find(|one| one.lag() > Some(0))?;
        let is_advancing =
            |one: &PartitionLag<'_>| self.progress(one).is_some_and(|past| past.is_advancing(one, now));
        let mut behind =
            self.partitions.iter().filter(|one| self.progress(one).is_some_and(|past| past.is_behind(one)));
        let is_behind = behind.clone().next().is_some();
        // Consumers with manually assigned partitions, such as Flink's, commit but never join.
        let has_consumers = !self.group.described.members.is_empty()
            || self.group.described.protocol_type.is_empty() && self.partitions.iter().any(is_advancing);
        let earlier_lag = self.trend().into_iter().nth_back(DELAY_SAMPLES).flatten();
        let is_growing = is_behind && earlier_lag.is_some_and(|earlier| earlier < self.known_lag());
        let delay_s = DELAY_MAX.as_secs();
        let (harm, cause) = if !has_consumers {
            (Severity::Idle, "has no members".to_owned())
        } else if let Some(stuck) = behind.find(|one| !is_advancing(one)) {
            (Severity::Stalled, format!("has not advanced in {} for over {delay_s} s", place(stuck)))
        } else if is_behind {
            (Severity::Idle, format!("is over {delay_s} s behind, most in {}", place(worst)))
        } else if earlier_lag > Some(0) && self.partitions.iter().all(|one| one.commit.is_none()) {
            (Severity::Idle, "has committed no offset".to_owned())
        } else {
            return None;
        };
        let bound = if self.total().is_some() { "" } else { "at least " };
        let lag = counted(self.known_lag(), "record");
        let (harm, noun) = if is_growing { (Severity::GrowingLag, "growing lag") } else { (harm, "lag") };
        Some((harm, format!("has a {noun} of {bound}{lag}, and {cause}")))
    }

    fn known_lag(&self) -> u64 {
        self.partitions.iter().filter_map(PartitionLag::lag).sum()
    }

    fn progress(&self, one: &PartitionLag<'_>) -> Option<&Progress> {
        self.history.of(&self.group.id, one)
    }
}

fn place(one: &PartitionLag<'_>) -> String {
    format!("partition {} of {}", one.partition, one.topic.name)
}
