//! The coordinator's operations on consumer groups and their committed offsets.

use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

use phalanx_client::unix_ms;
use prost::Message as _;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::consumers::{PROTOCOL_TYPE, TopicsByName};
use super::group::{Group, Member, MemberClaim};
use super::join::Join;
use super::membership::at_once;
use super::rows::{ConsumerRow, GroupRow, OffsetRow, Row};
use super::{Coordinator, CoordinatorState};
use crate::codec::ErrorCode;
use crate::codec::messages::{DescribedGroup, JoinGroupResponse, ListedGroup, TopicResult};

/// A topic and a partition.
type Position = (String, i32);

impl Coordinator {
    /// Handles `JoinGroup`. `topics` are those that [`Self::topics_to_join`] asked for.
    pub(crate) fn join(
        &self,
        join: Join,
        topics: Option<TopicsByName>,
    ) -> Result<oneshot::Receiver<JoinGroupResponse>, ErrorCode> {
        let mut state = self.state.lock();
        if state.shares.has(&join.group) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let growth = match state.groups.get(&join.group) {
            Some(group) if !group.consumers.is_empty() => {
                group.consumers.classic_growth(&join, topics.as_ref())
            }
            _ if join.is_new => {
                size_of::<Group>()
                    + size_of::<Member>()
                    + 2 * join.group.len()
                    + join.protocol_type.len()
                    + join.row.encoded_len()
            }
            Some(_) => 0,
            None => return Err(ErrorCode::UnknownMemberId),
        };
        if growth > 0 && !state.grow(growth) {
            return Err(ErrorCode::GroupMaxSizeReached);
        }
        let group = state.group(&join.group);
        let outcome = match topics {
            _ if group.consumers.is_empty() => group.join(join, &self.settings, Instant::now()),
            Some(topics) => group.join_mixed(join, &topics, &self.settings, Instant::now()).map(at_once),
            // The group has changed its protocol since the caller's lookup. The client retries.
            None => Err(ErrorCode::CoordinatorLoadInProgress),
        };
        self.settle(group);
        outcome
    }

    /// Handles a classic `Heartbeat`. `topics` are those that [`Self::topics_to_watch`] asked for.
    pub(crate) fn heartbeat(
        &self,
        id: &str,
        claim: MemberClaim<'_>,
        topics: Option<TopicsByName>,
    ) -> Result<(), ErrorCode> {
        self.with_members(id, |group| {
            if group.consumers.is_empty() {
                group.heartbeat(claim, Instant::now())
            } else {
                group.heartbeat_mixed(claim, topics.as_ref(), &self.settings, Instant::now())
            }
        })
    }

    /// Runs a member's request against its group, and stores the resulting changes.
    pub(crate) fn with_members<T>(
        &self,
        id: &str,
        call: impl FnOnce(&mut Group) -> Result<T, ErrorCode>,
    ) -> Result<T, ErrorCode> {
        let mut state = self.state.lock();
        let group = state.groups.get_mut(id).ok_or(ErrorCode::UnknownMemberId)?;
        let outcome = call(group);
        self.settle(group);
        outcome
    }

    pub(crate) fn commit(
        &self,
        id: &str,
        claim: MemberClaim<'_>,
        rows: Vec<OffsetRow>,
    ) -> Result<(), ErrorCode> {
        let mut state = self.state.lock();
        state.check_commit(id, claim, &rows)?;
        state.make_room_for(&rows)?;
        self.store_offsets(&mut state, rows);
        Ok(())
    }

    /// Creates the group of a commit that was rejected with `OFFSET_METADATA_TOO_LARGE`, as Kafka does.
    pub(crate) fn note_refused(&self, id: &str, topics: &[TopicResult]) {
        let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
        if !partitions.any(|one| one.error_code == ErrorCode::OffsetMetadataTooLarge) {
            return;
        }
        let mut state = self.state.lock();
        let is_missing = !state.groups.contains_key(id) && !state.shares.has(id);
        if is_missing && state.grow(size_of::<Group>() + 2 * id.len()) {
            let group = state.group(id);
            group.is_changed = true;
            self.settle(group);
        }
    }

    /// Checks that the group has no members, and no offsets in an unfinished transaction.
    pub(crate) fn check_inactive(&self, id: &str) -> Result<(), ErrorCode> {
        self.state.lock().check_inactive(id)
    }

    /// Resets the offsets of an inactive group for an operator.
    pub(crate) fn reset(&self, id: &str, rows: Vec<OffsetRow>) -> Result<(), ErrorCode> {
        let mut state = self.state.lock();
        state.check_inactive(id)?;
        state.make_room_for(&rows)?;
        self.store_offsets(&mut state, rows);
        drop(state);
        self.history.lock().forget(id);
        Ok(())
    }

    /// The committed offsets of a group, and the partitions for which an unfinished transaction has one.
    pub(crate) async fn offsets(
        &self,
        id: &str,
        claim: Option<MemberClaim<'_>>,
    ) -> Result<(BTreeMap<Position, OffsetRow>, BTreeSet<Position>), ErrorCode> {
        let found = {
            let state = self.state.lock();
            if let Some((claim, group)) = claim.zip(state.groups.get(id))
                && group.row.has_consumer_protocol
            {
                group.consumers.check_epoch(claim)?;
            }
            let pending = state.transactions.values().flat_map(|transaction| &transaction.row.offsets);
            let pending = pending.filter(|row| row.group == id).map(OffsetRow::position).collect();
            (state.groups.get(id).map(|group| group.offsets.clone()).unwrap_or_default(), pending)
        };
        self.journal.confirm().await.map(|()| found)
    }

    /// Deletes the offsets of the partitions that have no error yet, except where a member subscribes to the
    /// topic. Those partitions get an error.
    pub(crate) fn delete_offsets(&self, id: &str, topics: &mut [TopicResult]) -> Result<(), ErrorCode> {
        let mut state = self.state.lock();
        let group = state.groups.get_mut(id).ok_or(ErrorCode::GroupIdNotFound)?;
        // Only the subscriptions of consumers can be decoded.
        if !group.is_empty() && group.row.protocol_type != PROTOCOL_TYPE {
            return Err(ErrorCode::NonEmptyGroup);
        }
        let mut deleted = BTreeSet::new();
        for TopicResult { name, partitions } in topics {
            let mut valid = partitions.iter_mut().filter(|one| one.error_code == ErrorCode::None).peekable();
            let is_subscribed = valid.peek().is_some() && group.is_subscribed_to(name);
            for one in valid {
                if is_subscribed {
                    one.error_code = ErrorCode::GroupSubscribedToTopic;
                } else {
                    deleted.insert((name.clone(), one.partition_index));
                }
            }
        }
        for row in deleted.iter().filter_map(|position| group.offsets.remove(position)) {
            self.journal.delete(row.key());
        }
        // Keep the group visible for a while after its last offset is gone, even if it never had a member.
        group.is_changed |= group.is_empty() && group.offsets.is_empty();
        self.settle(group);
        self.delete_pending_offsets(&mut state, |row| row.group == id && deleted.contains(&row.position()));
        Ok(())
    }

    pub(crate) fn delete_group(&self, id: &str) -> Result<(), ErrorCode> {
        let mut state = self.state.lock();
        let group = state.groups.get(id).ok_or(ErrorCode::GroupIdNotFound)?;
        if !group.is_empty() {
            return Err(ErrorCode::NonEmptyGroup);
        }
        group.offsets.values().for_each(|row| self.journal.delete(row.key()));
        self.journal.delete(GroupRow::key(id));
        state.groups.remove(id);
        self.delete_pending_offsets(&mut state, |row| row.group == id);
        Ok(())
    }

    /// Describes a group for `DescribeGroups`. From version 6 on, an id that is not a classic group is an
    /// error (KIP-1043).
    pub(crate) fn describe(&self, id: &str, version: i16) -> DescribedGroup {
        let dead = DescribedGroup { group_state: "Dead".to_owned(), ..Default::default() };
        let message = match self.state.lock().groups.get(id) {
            Some(group) if version < 6 || !group.row.has_consumer_protocol => return group.describe(),
            None if version < 6 => return dead,
            Some(_) => format!("Group {id} is not a classic group."),
            None => format!("Group {id} not found."),
        };
        DescribedGroup { error_code: ErrorCode::GroupIdNotFound, error_message: Some(message), ..dead }
    }

    pub(crate) fn list(&self) -> Vec<ListedGroup> {
        let list = |group: &Group| ListedGroup {
            group_id: group.row.id.clone(),
            protocol_type: group.row.protocol_type.clone(),
            group_state: group.state().to_owned(),
            group_type: if group.row.has_consumer_protocol { "consumer" } else { "classic" }.to_owned(),
        };
        self.state.lock().groups.values().map(list).collect()
    }

    pub(super) fn store_offsets(&self, state: &mut CoordinatorState, rows: Vec<OffsetRow>) {
        for row in rows {
            self.journal.put(row.key(), &Row { offset: Some(row.clone()), ..Row::default() });
            state.group(&row.group).offsets.insert(row.position(), row);
        }
    }

    /// Finishes each change of a group: downgrades it to the classic protocol if that is due, and stores it.
    pub(super) fn settle(&self, group: &mut Group) {
        group.downgrade_if_due(&self.settings, Instant::now());
        let changed = group.consumers.take_changed();
        // Offset retention starts when the last member leaves.
        let is_deserted = !changed.is_empty() && group.consumers.is_empty();
        // Store the group first, so that no member is ever stored with a later epoch than its group.
        if std::mem::take(&mut group.is_changed) || is_deserted {
            group.row.changed_ms = unix_ms(SystemTime::now());
            self.journal
                .put(GroupRow::key(&group.row.id), &Row { group: Some(group.to_row()), ..Row::default() });
        }
        self.store_consumers(group, changed);
    }

    pub(super) fn store_consumers(&self, group: &Group, changed: Vec<String>) {
        for id in changed {
            let key = ConsumerRow::key(&group.row.id, &id);
            match group.consumers.row_of(&id) {
                None => self.journal.delete(key),
                consumer => self.journal.put(key, &Row { consumer, ..Row::default() }),
            }
        }
    }

    /// Deletes the expired offsets of empty groups, and empty groups that have no offsets left.
    pub(super) fn sweep_groups(&self, now_ms: u64, retention_ms: u64) {
        /// Tools can still see a group for this long after its last member has left without a commit.
        const EMPTY_GROUP_MS: u64 = 600_000;
        let mut state = self.state.lock();
        state.groups.retain(|id, group| {
            if !group.is_empty() || !group.offered_ids.is_empty() {
                return true;
            }
            let changed_ms = group.row.changed_ms;
            let is_old = |_: &Position, row: &mut OffsetRow| {
                row.committed_ms.max(changed_ms).saturating_add(row.retention_ms.unwrap_or(retention_ms))
                    <= now_ms
            };
            group.offsets.extract_if(.., is_old).for_each(|(_, row)| self.journal.delete(row.key()));
            let is_kept = !group.offsets.is_empty() || changed_ms + EMPTY_GROUP_MS > now_ms;
            if !is_kept {
                self.journal.delete(GroupRow::key(id));
            }
            is_kept
        });
        let pending = state.transactions.values().flat_map(|transaction| &transaction.row.offsets);
        state.bytes = state.groups.values().map(Group::bytes).chain(pending.map(OffsetRow::bytes)).sum();
        state.bytes += state.shares.bytes();
    }
}

impl CoordinatorState {
    fn check_inactive(&self, id: &str) -> Result<(), ErrorCode> {
        let mut pending = self.transactions.values().flat_map(|transaction| &transaction.row.offsets);
        if !self.groups.get(id).ok_or(ErrorCode::GroupIdNotFound)?.is_empty() {
            Err(ErrorCode::NonEmptyGroup)
        } else if pending.any(|row| row.group == id) {
            Err(ErrorCode::UnstableOffsetCommit)
        } else {
            Ok(())
        }
    }

    /// Accounts for the memory of these offsets, or fails if there is none. Offsets that only replace others
    /// always fit.
    pub(super) fn make_room_for(&mut self, rows: &[OffsetRow]) -> Result<(), ErrorCode> {
        let growth = |row: &OffsetRow| match self.groups.get(&row.group) {
            Some(group) => {
                row.bytes().saturating_sub(group.offsets.get(&row.position()).map_or(0, OffsetRow::bytes))
            }
            None => row.bytes() + size_of::<Group>(),
        };
        let bytes = rows.iter().map(growth).sum();
        if bytes == 0 || self.grow(bytes) { Ok(()) } else { Err(ErrorCode::InvalidCommitOffsetSize) }
    }
}
