//! Accounts in the books for records that were removed from a partition before a group had read them.
//!
//! A partition does not know its groups, so the coordinator reports the *gap* between the slowest group and
//! the log start offset. The partition counts no offset twice, so any coordinator may report a gap again. A
//! gap disappears when the group moves on, so the coordinator looks for gaps with each lag sample, and before
//! a client that has learned of one can skip it. A gap that cannot be reported in time is kept and retried.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use futures::FutureExt as _;
use phalanx_levels::Feature;
use tokio::time::timeout;

use super::lag::ConsumedTopics;
use super::snapshot::GroupSnapshot;
use super::transactions::peers::{self, PeerQuestion};
use super::{Coordinator, MemberClaim, OffsetRow, TransactionTopicRow};
use crate::api::in_order;
use crate::codec::{ErrorCode, Uuid};
use crate::error::Refusal;
use crate::gateway::GatewayState;
use crate::share::ShareProgress;
use crate::topics::KafkaTopic;

/// Maximum delay of a client's request, and the timeout for one partition. The next sample retries.
const BOOKING_WAIT_MAX: Duration = Duration::from_secs(3);
/// Timeout for all partitions of one sample.
const SAMPLE_BOOKING_WAIT_MAX: Duration = Duration::from_secs(30);
/// A client that commits at shorter intervals is a running consumer, whose fetch finds the gap.
const RUNNING_COMMIT_GAP_MS: u64 = 1_000;

/// The name of a topic, and a partition of it.
type NamedPartition = (String, i32);

/// The offset up to which this coordinator has reported, for each partition with a gap. It saves one write
/// per sample for an abandoned group. `None` until the first sample is complete.
pub(super) type ReportedOffsets = Option<HashMap<(Uuid, i32), u64>>;

/// The partitions whose report has started but not finished. The value is `None` while it is unknown whether
/// there is a gap.
pub(super) type UnbookedGaps = HashMap<NamedPartition, Option<MissedOffsets>>;

/// A gap: the offsets between the slowest group and the log start offset.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct MissedOffsets {
    topic: Uuid,
    from: u64,
    end: u64,
}

impl GatewayState {
    /// Asks the coordinator, wherever it runs, to report the gaps of these partitions.
    pub(crate) async fn note_gaps(&self, partitions: Vec<NamedPartition>) {
        if !partitions.is_empty() {
            let _ = timeout(BOOKING_WAIT_MAX, self.tell_coordinator(partitions, None).boxed()).await;
        }
    }

    /// Asks the coordinator to report the unread records of a topic that is about to be deleted, so that the
    /// books count them as unread.
    pub(crate) async fn note_deletion(&self, topic: &str) {
        let telling = self.tell_coordinator(Vec::new(), Some(topic.to_owned()));
        if timeout(peers::DELETION_WAIT_MAX, telling.boxed()).await.is_err() {
            tracing::warn!(topic, "the books may lack the unread records of a deleted topic");
        }
    }

    async fn tell_coordinator(&self, partitions: Vec<NamedPartition>, topic_to_delete: Option<String>) {
        // Without a journal there are no groups, and asking the coordinator would create a journal.
        if !self.features.has(Feature::Books) || self.has_journal().await == Some(false) {
            return;
        }
        let mut question = PeerQuestion { topic_to_delete, ..PeerQuestion::default() };
        for (name, index) in partitions {
            question.gaps.push(TransactionTopicRow { name, is_native: false, partitions: vec![index] });
        }
        let _ = peers::ask(self, &question).await;
    }
}

impl Coordinator {
    /// Reports the gaps of these partitions, within the time that a request may wait.
    pub(crate) async fn book_missed(&self, gateway: &GatewayState, partitions: Vec<NamedPartition>) {
        if !partitions.is_empty() {
            let _ = timeout(BOOKING_WAIT_MAX, Box::pin(self.book_each(gateway, partitions))).await;
        }
    }

    /// The partitions in which a commit may skip a gap that no fetch has reported to this coordinator.
    ///
    /// A tool commits without fetching, and a member may have reported to the previous coordinator. Any
    /// commit may also skip a gap if the search for it was interrupted.
    pub(crate) fn possible_jumps(&self, claim: MemberClaim<'_>, rows: &[OffsetRow]) -> Vec<NamedPartition> {
        let is_told = !claim.is_outsider() && self.reported.lock().is_some();
        if is_told && self.unbooked.lock().is_empty() {
            return Vec::new();
        }
        let state = self.state.lock();
        let jumps = rows.iter().filter(|row| {
            let earlier = state.groups.get(&row.group).and_then(|group| group.offsets.get(&row.position()));
            earlier.is_some_and(|earlier| {
                let has_paused = earlier.committed_ms + RUNNING_COMMIT_GAP_MS <= row.committed_ms;
                let is_in_doubt = self.unbooked.lock().get(&row.position()).is_some_and(Option::is_none);
                earlier.offset < row.offset && (is_in_doubt || (has_paused && !is_told))
            })
        });
        jumps.map(OffsetRow::position).collect()
    }

    pub(super) async fn book_sample(
        &self,
        gateway: &GatewayState,
        groups: &[GroupSnapshot],
        topics: &ConsumedTopics,
    ) {
        let mut overtaken = BTreeMap::new();
        for group in groups {
            for one in topics.lags_of(group) {
                if one.missed_count() > 0 {
                    overtaken
                        .insert((one.topic.uuid, one.partition), (one.topic.name.clone(), one.partition));
                }
            }
        }
        let mut partitions: BTreeSet<NamedPartition> = self.unbooked.lock().keys().cloned().collect();
        partitions.extend(overtaken.values().cloned());
        let partitions = Vec::from_iter(partitions);
        let _ = timeout(SAMPLE_BOOKING_WAIT_MAX, Box::pin(self.book_each(gateway, partitions))).await;
        self.reported.lock().get_or_insert_default().retain(|id, _| overtaken.contains_key(id));
    }

    async fn book_each(&self, gateway: &GatewayState, partitions: Vec<NamedPartition>) {
        if partitions.is_empty() || !gateway.features.has(Feature::Books) {
            return;
        }
        let mut bookings = Vec::new();
        for (name, index) in partitions {
            bookings.push(self.book_in_time(gateway, name, index));
        }
        in_order(bookings).await;
    }

    async fn book_in_time(&self, gateway: &GatewayState, name: String, index: i32) {
        let _ = timeout(BOOKING_WAIT_MAX, self.book_partition(gateway, &name, index).boxed()).await;
    }

    async fn book_partition(&self, gateway: &GatewayState, name: &str, index: i32) -> Result<(), Refusal> {
        let position = (name.to_owned(), index);
        let topic = match gateway.topics.get_with(name, index).await {
            Ok(topic) if !topic.is_only_compacted() => topic,
            Err(refusal) if refusal.code != ErrorCode::UnknownTopicOrPartition => return Err(refusal),
            _ => {
                self.unbooked.lock().remove(&position);
                return Ok(());
            }
        };
        // Report the earlier gap first, because a partition ignores offsets before its last report.
        let earlier = *self.unbooked.lock().entry(position.clone()).or_default();
        if let Some(gap) = earlier {
            self.report_gap(gateway, &topic, &position, gap).await?;
        }
        if let Some(gap) = self.find_gap(gateway, &topic, index).await? {
            let first = *self.unbooked.lock().entry(position.clone()).or_default().get_or_insert(gap);
            self.report_gap(gateway, &topic, &position, first).await?;
            if first != gap {
                self.report_gap(gateway, &topic, &position, gap).await?;
            }
        }
        self.forget_unbooked(&position, None);
        Ok(())
    }

    async fn find_gap(
        &self,
        gateway: &GatewayState,
        topic: &KafkaTopic,
        index: i32,
    ) -> Result<Option<MissedOffsets>, Refusal> {
        let log = gateway.own.log(topic.log_name(index)).uncommitted();
        // Read this before the groups: Kafka Streams deletes records as soon as it has committed them.
        let first_offset = log.bounds().await?.first_offset;
        let id = (topic.uuid, index);
        if self.reported.lock().as_ref().is_some_and(|reported| reported.get(&id) == Some(&first_offset)) {
            return Ok(None);
        }
        let from = self.slowest_offset(gateway, topic, index).await?;
        Ok((from < first_offset).then_some(MissedOffsets { topic: topic.uuid, from, end: first_offset }))
    }

    async fn report_gap(
        &self,
        gateway: &GatewayState,
        topic: &KafkaTopic,
        position: &NamedPartition,
        gap: MissedOffsets,
    ) -> Result<(), Refusal> {
        let index = position.1;
        if gap.topic == topic.uuid {
            // The groups may have advanced under another coordinator.
            self.confirm().await?;
            let log = gateway.own.log(topic.log_name(index));
            log.report_unread(gap.from, gap.end).await?;
            if let Some(reported) = self.reported.lock().as_mut() {
                reported.insert((topic.uuid, index), gap.end);
            }
        }
        self.forget_unbooked(position, Some(gap));
        Ok(())
    }

    /// Removes a partition from the pending reports, unless a concurrent report has found another gap.
    fn forget_unbooked(&self, position: &NamedPartition, booked: Option<MissedOffsets>) {
        let mut unbooked = self.unbooked.lock();
        if unbooked.get(position) == Some(&booked) {
            unbooked.remove(position);
        }
    }

    /// Reports the position of the slowest group to each partition of a topic.
    pub(super) async fn report_lags(&self, gateway: &GatewayState, name: &str) {
        let Ok(topic) = gateway.topics.get(name).await else { return };
        let mut reports = Vec::new();
        for index in 0..topic.partitions {
            reports.push(self.report_lag(gateway, &topic, index));
        }
        in_order(reports).await;
    }

    async fn report_lag(
        &self,
        gateway: &GatewayState,
        topic: &KafkaTopic,
        index: i32,
    ) -> Result<(), Refusal> {
        let slowest = self.slowest_offset(gateway, topic, index).await?;
        if slowest != u64::MAX {
            self.confirm().await?;
            let log = gateway.own.log(topic.log_name(index));
            log.report_unread(slowest, u64::MAX).await?;
        }
        Ok(())
    }

    /// The next offset of the slowest group, or `u64::MAX` if the partition has no group.
    async fn slowest_offset(
        &self,
        gateway: &GatewayState,
        topic: &KafkaTopic,
        index: i32,
    ) -> Result<u64, Refusal> {
        let id = (topic.uuid, index);
        let mut slowest = self.lowest_commit(topic, index).unwrap_or(u64::MAX);
        for group in self.share_groups_of(topic.uuid) {
            let next_offset = ShareProgress::next_offset(&gateway.own, &group, id).await?;
            slowest = slowest.min(next_offset.unwrap_or(u64::MAX));
        }
        Ok(slowest)
    }

    /// The lowest committed offset of any group. Offsets in unfinished transactions count, because their
    /// records were read.
    fn lowest_commit(&self, topic: &KafkaTopic, index: i32) -> Option<u64> {
        let state = self.state.lock();
        let position = (topic.name.clone(), index);
        let pending = state.transactions.values().flat_map(|transaction| &transaction.row.offsets);
        let pending: Vec<&OffsetRow> =
            pending.filter(|row| row.topic == topic.name && row.partition == index).collect();
        let commits = state.groups.values().filter_map(|group| group.offsets.get(&position));
        let offsets = commits.filter(|row| row.topic_id == topic.id).filter_map(|row| {
            let later = pending.iter().filter(|later| later.group == row.group);
            u64::try_from(later.fold(row.offset, |offset, later| offset.max(later.offset))).ok()
        });
        offsets.min()
    }

    fn share_groups_of(&self, topic: Uuid) -> Vec<String> {
        let mut ids: Vec<String> = self.state.lock().shares.ids().cloned().collect();
        ids.retain(|id| self.share_topic(id, topic).is_some());
        ids
    }
}
