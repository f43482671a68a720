//! The members of one share group. No member owns a partition exclusively, so each receives its target
//! assignment immediately.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use prost::Message as _;
use tokio::time::Instant;

use super::assignor::{Target, assign};
use super::rows::{AssignedRow, MemberRow, ShareRow, ShareTopic, StoredUuid};
use super::{JOIN_EPOCH, ShareHeartbeat};
use crate::codec::messages::*;
use crate::codec::{ErrorCode, Uuid};

/// Approximate memory of a topic in a group or a member, excluding its name.
pub(super) const TOPIC_BYTES: usize = 256;

#[derive(Default)]
pub(in crate::coordinator) struct ShareGroup {
    pub(super) epoch: i32,
    pub(super) members: BTreeMap<String, ShareMember>,
    pub(super) topics: BTreeMap<Uuid, ShareTopic>,
    /// Whether the target assignments are stale, because members or topics have changed.
    pub(super) needs_targets: bool,
    assigned_at: Option<Instant>,
}

pub(super) struct ShareMember {
    pub(super) row: MemberRow,
    pub(super) heard_at: Instant,
    target: Target,
}

impl ShareMember {
    fn new(row: MemberRow, now: Instant) -> Self {
        let target = row.topics.iter().map(|topic| (topic.id.get(), topic.partitions.clone())).collect();
        Self { row, heard_at: now, target }
    }

    /// Sets the subscribed topics, and returns whether they changed.
    fn subscribe(&mut self, ids: &BTreeSet<Uuid>) -> bool {
        let is_changed = !self.target.keys().eq(ids);
        self.target = ids.iter().map(|id| (*id, self.target.remove(id).unwrap_or_default())).collect();
        is_changed
    }
}

impl MemberRow {
    pub(super) fn assignment(&self) -> Vec<TopicIdPartitions> {
        let assigned = self.topics.iter().filter(|topic| !topic.partitions.is_empty());
        assigned
            .map(|one| TopicIdPartitions { topic_id: one.id.get(), partitions: one.partitions.clone() })
            .collect()
    }
}

impl ShareGroup {
    /// Restores one row of the group. Each member has a full session timeout to find this coordinator.
    pub(super) fn restore(&mut self, row: ShareRow, now: Instant) {
        self.epoch = self.epoch.max(row.epoch);
        self.members.extend(row.member.map(|member| (member.id.clone(), ShareMember::new(member, now))));
        self.topics.extend(row.topic.map(|topic| (topic.id.get(), topic)));
        self.needs_targets = true;
    }

    /// Handles the heartbeat of a member that joins or stays. Returns the member's previous row.
    pub(super) fn hear(&mut self, heartbeat: ShareHeartbeat, now: Instant) -> Result<MemberRow, ErrorCode> {
        let ShareHeartbeat { request, topics, timing, client_id, client_host } = heartbeat;
        if request.member_epoch == JOIN_EPOCH && !self.members.contains_key(&request.member_id) {
            let row =
                MemberRow { id: request.member_id.clone(), client_id, client_host, ..Default::default() };
            self.members.insert(request.member_id.clone(), ShareMember::new(row, now));
            self.needs_targets = true;
        }
        let member = self.members.get_mut(&request.member_id).ok_or(ErrorCode::UnknownMemberId)?;
        if ![JOIN_EPOCH, member.row.epoch, member.row.previous_epoch].contains(&request.member_epoch) {
            return Err(ErrorCode::FencedMemberEpoch);
        }
        let before = member.row.clone();
        member.heard_at = now;
        member.row.rack = request.rack_id.or(member.row.rack.take());
        if let Some(names) = request.subscribed_topic_names {
            member.row.names = names;
        }
        self.needs_targets |= topics.is_some_and(|ids| member.subscribe(&ids));
        self.renew_targets(timing.assignment_interval, now);

        let ShareMember { row, target, .. } = self.members.get_mut(&request.member_id).expect("it was found");
        if row.epoch != self.epoch {
            row.previous_epoch = request.member_epoch;
            row.epoch = self.epoch;
        }
        let to_row = |(id, partitions)| AssignedRow { id: StoredUuid::new(id), partitions };
        row.topics = target.clone().into_iter().map(to_row).collect();
        Ok(before)
    }

    fn renew_targets(&mut self, interval: Duration, now: Instant) {
        // The interval spares large groups work, and would only keep a single member waiting.
        let is_early = self.members.len() > 1 && self.assigned_at.is_some_and(|at| now < at + interval);
        if !self.needs_targets || is_early {
            return;
        }
        let earlier: Vec<&Target> = self.members.values().map(|member| &member.target).collect();
        let targets = assign(&earlier, |id| self.topics.get(&id).map_or(0, |topic| topic.ready_count));
        for (member, target) in self.members.values_mut().zip(targets) {
            member.target = target;
        }
        self.epoch = self.epoch.checked_add(1).unwrap_or(1);
        self.needs_targets = false;
        self.assigned_at = Some(now);
    }

    /// Kafka's name for the state of the group.
    pub(super) fn state(&self) -> &'static str {
        if self.members.is_empty() { "Empty" } else { "Stable" }
    }

    /// Approximate memory of the group.
    pub(super) fn bytes(&self) -> usize {
        let members = self.members.values().map(|ShareMember { row, .. }| {
            size_of::<ShareMember>() + 2 * row.encoded_len() + TOPIC_BYTES * row.names.len()
        });
        let topics = self.topics.values().map(|topic| TOPIC_BYTES + topic.name.len());
        size_of::<Self>() + members.chain(topics).sum::<usize>()
    }
}
