//! Books the records that have left a partition before a group had come to them.
//!
//! A partition knows no groups, so the coordinator reports the range between the slowest group and the start
//! of the log. The partition counts no offset twice, so any coordinator may repeat a report. The range is
//! forgotten when the group goes on. So it is looked for with each sample of the lag, and before a client
//! that has learned of the gap can jump over it. What cannot be reported in that time is kept for later.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use futures::FutureExt as _;
use phalanx_gateway::BOOKS_LEVEL;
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

/// Longest delay of a client's request, and longest time for one partition. The next sample tries again.
const BOOKING_WAIT_MAX: Duration = Duration::from_secs(3);
/// Longest time for all partitions of one sample.
const SAMPLE_BOOKING_WAIT_MAX: Duration = Duration::from_secs(30);
/// Whoever commits more often is a running consumer, whose fetch finds the gap, ms.
const RUNNING_COMMIT_GAP_MS: u64 = 1_000;

/// The name of a topic, and a partition of it.
type NamedPartition = (String, i32);

/// For each partition that has overtaken a group, the offset up to which this coordinator has reported. It
/// saves a write with each sample for a group that has gone away. `None`: no sample is complete yet.
pub(super) type ReportedOffsets = Option<HashMap<(Uuid, i32), u64>>;

/// The partitions whose booking has begun and not ended. `None`: it is not known yet whether there is a gap.
pub(super) type UnbookedGaps = HashMap<NamedPartition, Option<MissedOffsets>>;

/// The offsets between the slowest group and the start of a log.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct MissedOffsets {
    topic: Uuid,
    from: u64,
    end: u64,
}

impl GatewayState {
    /// Has the coordinator book what groups have missed in these partitions, wherever it runs.
    pub(crate) async fn note_gaps(&self, partitions: Vec<NamedPartition>) {
        if !partitions.is_empty() {
            let _ = timeout(BOOKING_WAIT_MAX, self.tell_coordinator(partitions, None).boxed()).await;
        }
    }

    /// Lets the records that groups have not read end unread with this topic, which is about to be deleted.
    pub(crate) async fn note_deletion(&self, topic: &str) {
        let telling = self.tell_coordinator(Vec::new(), Some(topic.to_owned()));
        if timeout(BOOKING_WAIT_MAX, telling.boxed()).await.is_err() {
            tracing::warn!(topic, "the books may lack the unread records of a deleted topic");
        }
    }

    async fn tell_coordinator(&self, partitions: Vec<NamedPartition>, topic_to_delete: Option<String>) {
        // Without a journal there are no groups, and the question would create one.
        if !self.level.is_at_least(BOOKS_LEVEL).await || self.has_journal().await == Some(false) {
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
    /// Books what groups have missed in these partitions, within the time that a request may wait.
    pub(crate) async fn book_missed(&self, gateway: &GatewayState, partitions: Vec<NamedPartition>) {
        if !partitions.is_empty() {
            let _ = timeout(BOOKING_WAIT_MAX, Box::pin(self.book_each(gateway, partitions))).await;
        }
    }

    /// The partitions in which a commit may jump over a gap that no fetch has told this coordinator of: a
    /// tool commits without fetching, and a member may have told the previous coordinator. So may any
    /// commit where the search for a gap was cut short.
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
        if partitions.is_empty() || !gateway.level.is_at_least(BOOKS_LEVEL).await {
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
        // The earlier gap goes first, because a partition ignores what lies before its last report.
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
        // Before the groups are read: Kafka Streams deletes records as soon as it has committed them.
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
            // The groups may have gone on with another coordinator.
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

    /// Keeps a gap that another booking has found meanwhile.
    fn forget_unbooked(&self, position: &NamedPartition, booked: Option<MissedOffsets>) {
        let mut unbooked = self.unbooked.lock();
        if unbooked.get(position) == Some(&booked) {
            unbooked.remove(position);
        }
    }

    /// Tells each partition of a topic where its slowest group is.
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

    /// An offset in an unfinished transaction counts, because its records were read.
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
