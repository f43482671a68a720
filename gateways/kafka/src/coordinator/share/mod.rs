//! The coordinator's part of share groups: their members, and the topics for which they have stores.
//!
//! Records never pass through here: see [`crate::share`]. As in Kafka, a share group does not expire.

mod assignor;
mod describe;
mod group;
mod rows;

use std::collections::{BTreeSet, HashMap};

use tokio::time::Instant;

use self::group::{ShareGroup, ShareMember, TOPIC_BYTES};
pub(super) use self::rows::ShareRow;
pub(crate) use self::rows::{ShareTopic, StoredUuid};
use self::rows::{group_key, member_key, topic_key};
use super::consumers::JOIN_EPOCH;
use super::rows::Row;
use super::{Coordinator, CoordinatorState};
use crate::codec::messages::*;
use crate::codec::{ErrorCode, Uuid};
use crate::error::Refusal;
use crate::group_configs::{GroupConfigs, MemberTiming, hex_digest};
use crate::limits::SHARE_PARTITIONS_MAX;

#[derive(Default)]
pub(super) struct ShareGroups {
    by_id: HashMap<String, ShareGroup>,
    /// The group ids by digest, since the name of a store contains only the digest.
    id_by_digest: HashMap<String, String>,
}

pub(crate) struct ShareHeartbeat {
    /// The request. Fields that have not changed since the last heartbeat are null.
    pub(crate) request: ShareGroupHeartbeatRequest,
    /// The topics that the member's subscription currently resolves to. `None` if they are unknown.
    pub(crate) topics: Option<BTreeSet<Uuid>>,
    pub(crate) timing: MemberTiming,
    pub(crate) client_id: String,
    pub(crate) client_host: String,
}

impl ShareGroups {
    pub(super) fn restore(&mut self, row: ShareRow, now: Instant) {
        self.id_by_digest.insert(hex_digest(&row.group), row.group.clone());
        self.by_id.entry(row.group.clone()).or_default().restore(row, now);
    }

    pub(super) fn has(&self, id: &str) -> bool {
        self.by_id.contains_key(id)
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = &String> {
        self.by_id.keys()
    }

    /// Approximate memory of all share groups.
    pub(super) fn bytes(&self) -> usize {
        self.by_id.iter().map(|(id, group)| 2 * id.len() + group.bytes()).sum()
    }

    fn find(&mut self, id: &str) -> Result<&mut ShareGroup, Refusal> {
        self.by_id.get_mut(id).ok_or_else(|| not_found(id))
    }
}

impl Coordinator {
    pub(crate) fn has_share_group(&self, id: &str) -> bool {
        self.state.lock().shares.has(id)
    }

    pub(crate) fn share_group_with_digest(&self, digest: &str) -> Option<String> {
        self.state.lock().shares.id_by_digest.get(digest).cloned()
    }

    /// Creates a share group, unless it exists.
    pub(crate) fn create_share_group(&self, id: &str) -> Result<(), Refusal> {
        let mut state = self.state.lock();
        if state.shares.has(id) {
            return Ok(());
        }
        // Committing a transaction with offsets for this id would create a consumer group.
        let mut pending = state.transactions.values().flat_map(|transaction| &transaction.row.offsets);
        if state.groups.contains_key(id) || pending.any(|row| row.group == id) {
            return Err(Refusal::new(
                ErrorCode::GroupIdNotFound,
                format!("Group {id} is not a share group."),
            ));
        }
        make_room(&mut state, size_of::<ShareGroup>() + 2 * id.len())?;
        let row = ShareRow { group: id.to_owned(), epoch: 1, ..Default::default() };
        state.shares.restore(row.clone(), Instant::now());
        self.put_share_row(row);
        Ok(())
    }

    pub(crate) fn check_share_group_is_empty(&self, id: &str) -> Result<(), Refusal> {
        let is_empty = self.state.lock().shares.find(id)?.members.is_empty();
        if is_empty { Ok(()) } else { Err(ErrorCode::NonEmptyGroup.into()) }
    }

    /// Removes a share group, which must have no members and no topics.
    pub(crate) fn remove_share_group(&self, id: &str) {
        let mut state = self.state.lock();
        state.shares.by_id.remove(id);
        state.shares.id_by_digest.remove(&hex_digest(id));
        self.journal.delete(group_key(id));
    }

    pub(crate) fn share_topics(&self, id: &str) -> Vec<ShareTopic> {
        let state = self.state.lock();
        state.shares.by_id.get(id).iter().flat_map(|group| group.topics.values()).cloned().collect()
    }

    pub(crate) fn share_topic(&self, id: &str, topic: Uuid) -> Option<ShareTopic> {
        self.state.lock().shares.by_id.get(id)?.topics.get(&topic).cloned()
    }

    /// Stores a topic of a share group, or removes it if it has no planned partitions.
    pub(crate) fn put_share_topic(&self, id: &str, topic: ShareTopic) -> Result<(), Refusal> {
        let mut state = self.state.lock();
        let topic_id = topic.id.get();
        let known = state.shares.find(id)?.topics.get(&topic_id);
        let growth = topic.planned_count - known.map_or(0, |known| known.planned_count);
        if growth > 0 {
            let all = state.shares.by_id.values().flat_map(|group| group.topics.values());
            if all.map(|topic| topic.planned_count).sum::<i32>() + growth > SHARE_PARTITIONS_MAX {
                let message = format!("all share groups can read at most {SHARE_PARTITIONS_MAX} partitions");
                return Err(Refusal::new(ErrorCode::GroupMaxSizeReached, message));
            }
            make_room(&mut state, TOPIC_BYTES + topic.name.len())?;
        }
        let group = state.shares.find(id)?;
        group.needs_targets = true;
        if topic.planned_count == 0 {
            group.topics.remove(&topic_id);
            self.journal.delete(topic_key(id, topic_id));
        } else {
            group.topics.insert(topic_id, topic.clone());
            self.put_share_row(ShareRow { topic: Some(topic), ..row_of(id, group) });
        }
        Ok(())
    }

    /// The topic names that a member subscribes to.
    pub(crate) fn share_subscription(&self, id: &str, member: &str) -> Result<Vec<String>, ErrorCode> {
        let state = self.state.lock();
        let member = state.shares.by_id.get(id).and_then(|group| group.members.get(member));
        Ok(member.ok_or(ErrorCode::UnknownMemberId)?.row.names.clone())
    }

    /// Handles a heartbeat. Returns the member epoch, and the assignment unless the member already has it.
    pub(crate) fn share_heartbeat(
        &self,
        heartbeat: ShareHeartbeat,
        members_max: usize,
    ) -> Result<(i32, Option<Assignment>), Refusal> {
        let mut state = self.state.lock();
        let ShareGroupHeartbeatRequest {
            group_id: id,
            member_id: member,
            member_epoch: epoch,
            subscribed_topic_names: topics,
            rack_id: rack,
        } = heartbeat.request.clone();
        let members = &state.shares.find(&id)?.members;
        let known = members.get(&member).map(|known| &known.row);
        if epoch == JOIN_EPOCH && known.is_none() && members.len() >= members_max {
            let message =
                format!("The share group has reached its maximum capacity of {members_max} members.");
            return Err(Refusal::new(ErrorCode::GroupMaxSizeReached, message));
        }
        if let Some(names) = topics.as_ref().filter(|names| known.is_none_or(|row| row.names != **names)) {
            let texts = names.iter().chain([&member, &heartbeat.client_id]).chain(&rack);
            let bytes: usize = texts.map(|text| TOPIC_BYTES + 2 * text.len()).sum();
            make_room(&mut state, size_of::<ShareMember>() + bytes)?;
        }
        let group = state.shares.find(&id)?;
        let before = group.hear(heartbeat, Instant::now())?;
        let row = &group.members[&member].row;
        if *row != before {
            self.put_share_row(ShareRow { member: Some(row.clone()), ..row_of(&id, group) });
        }
        // A member sends all fields when it joins, and when a response may be lost.
        let is_told = topics.is_some() || epoch != before.epoch || row.topics != before.topics;
        Ok((row.epoch, is_told.then(|| Assignment { topic_partitions: row.assignment() })))
    }

    pub(crate) fn leave_share_group(&self, id: &str, member: &str) -> Result<(), Refusal> {
        let mut state = self.state.lock();
        let group = state.shares.find(id)?;
        group.members.remove(member).ok_or(ErrorCode::UnknownMemberId)?;
        self.store_departure(id, group, member);
        Ok(())
    }

    pub(super) fn expire_share_members(&self, configs: &GroupConfigs, now: Instant) {
        let mut state = self.state.lock();
        for (id, group) in state.shares.by_id.iter_mut().filter(|(_, group)| !group.members.is_empty()) {
            let timeout = configs.get(id).share.session_timeout;
            let silent: Vec<_> =
                group.members.extract_if(.., |_, one| now >= one.heard_at + timeout).collect();
            silent.iter().for_each(|(member, _)| self.store_departure(id, group, member));
        }
    }

    fn store_departure(&self, id: &str, group: &mut ShareGroup, member: &str) {
        group.needs_targets = true;
        // The member's row may be the only one with the group's epoch.
        self.put_share_row(row_of(id, group));
        self.journal.delete(member_key(id, member));
    }

    fn put_share_row(&self, row: ShareRow) {
        let key = match (&row.member, &row.topic) {
            (Some(member), _) => member_key(&row.group, &member.id),
            (_, Some(topic)) => topic_key(&row.group, topic.id.get()),
            _ => group_key(&row.group),
        };
        self.journal.put(key, &Row { share: Some(row), ..Row::default() });
    }
}

fn row_of(id: &str, group: &ShareGroup) -> ShareRow {
    ShareRow { group: id.to_owned(), epoch: group.epoch, ..Default::default() }
}

fn make_room(state: &mut CoordinatorState, bytes: usize) -> Result<(), Refusal> {
    let full = || Refusal::new(ErrorCode::GroupMaxSizeReached, "the coordinator's memory for groups is full");
    state.grow(bytes).then_some(()).ok_or_else(full)
}

fn not_found(id: &str) -> Refusal {
    Refusal::new(ErrorCode::GroupIdNotFound, format!("Share group {id} not found."))
}
