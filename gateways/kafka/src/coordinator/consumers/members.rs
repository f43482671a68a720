//! The members of one group of the consumer protocol, and the reconciliation of their assignments.
//!
//! Invariant: a partition is never assigned to a member while another member owns it. The current time is
//! passed in.

use std::collections::BTreeMap;
use std::mem::take;
use std::time::Duration;

use tokio::time::Instant;

use super::assignor::{Assignor, Subscriber};
use super::member::{Consumer, PARTITION_BYTES, member_bytes};
use super::{Heartbeat, JOIN_EPOCH, PAUSE_EPOCH, Partitions, SubscribedTopics};
use crate::codec::ErrorCode;
use crate::codec::messages::ConsumerGroupHeartbeatRequest;
use crate::config::Settings;
use crate::coordinator::MemberClaim;
use crate::coordinator::rows::{ConsumerRow, OffsetRow};
use crate::topics::uuid_of;

#[derive(Default)]
pub(in crate::coordinator) struct Consumers {
    pub(super) by_id: BTreeMap<String, Consumer>,
    /// Whether the target assignments are stale, because members or subscriptions have changed.
    pub(super) needs_targets: bool,
    /// When the target assignments were last computed.
    assigned_at: Option<Instant>,
    /// The group's `consumer.assignment.interval.ms`.
    pub(in crate::coordinator) assignment_interval: Duration,
    pub(super) assignor: Assignor,
    /// Whether the cluster is known to have the feature level for all fields of a member's row.
    pub(super) stores_details: bool,
    /// The ids of members whose journal rows are stale, in the order of their changes. The order matters: a
    /// partition must leave one row before it enters another.
    pub(super) changed: Vec<String>,
}

impl Consumers {
    pub(crate) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(in crate::coordinator) fn restore(&mut self, row: ConsumerRow, now: Instant) {
        self.by_id.insert(row.id.clone(), Consumer::from_row(row, now));
        self.needs_targets = true;
    }

    pub(crate) fn take_changed(&mut self) -> Vec<String> {
        self.changed.dedup();
        take(&mut self.changed)
    }

    pub(in crate::coordinator) fn row_of(&self, id: &str) -> Option<ConsumerRow> {
        self.by_id.get(id).map(|member| member.to_row(self.stores_details || member.row.classic.is_some()))
    }

    /// Validates an offset commit. A commit may race with the heartbeat that bumps the member epoch, so an
    /// earlier epoch is valid for partitions that the member has owned ever since (KIP-1251).
    pub(crate) fn check_commit(&self, claim: MemberClaim<'_>, rows: &[OffsetRow]) -> Result<(), ErrorCode> {
        let member = self.by_id.get(claim.member).ok_or(ErrorCode::UnknownMemberId)?;
        let is_own = |row: &OffsetRow| {
            member.has_held_since((uuid_of(&row.topic, row.topic_id), row.partition), claim.generation)
        };
        if claim.generation < member.row.epoch && rows.iter().all(is_own) {
            Ok(())
        } else {
            self.check_epoch(claim)
        }
    }

    /// Checks that a request comes from a member, with its current epoch.
    pub(crate) fn check_epoch(&self, claim: MemberClaim<'_>) -> Result<(), ErrorCode> {
        let row = &self.by_id.get(claim.member).ok_or(ErrorCode::UnknownMemberId)?.row;
        match row.classic {
            _ if claim.generation == row.epoch && row.epoch > JOIN_EPOCH => Ok(()),
            Some(_) => Err(ErrorCode::IllegalGeneration),
            None => Err(ErrorCode::StaleMemberEpoch),
        }
    }

    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        self.by_id.values().flat_map(|member| member.topics.values()).any(|(name, _)| name == topic)
    }

    /// Removes the members whose session has timed out, or that did not revoke partitions in time.
    pub(crate) fn expire(&mut self, session_timeout: Duration, now: Instant) {
        for (id, _) in self.by_id.extract_if(.., |_, member| member.is_late(session_timeout, now)) {
            self.changed.push(id);
            self.needs_targets = true;
        }
    }

    /// Approximate memory of all members.
    pub(crate) fn bytes(&self) -> usize {
        let bytes = |one: &Consumer| one.bytes() + PARTITION_BYTES * one.target.len().max(one.epochs.len());
        self.by_id.values().map(bytes).sum()
    }

    /// An upper bound on how much a heartbeat increases [`Self::bytes`].
    pub(super) fn growth(&self, heartbeat: &Heartbeat<'_>) -> usize {
        let request = &heartbeat.request;
        if request.member_epoch != JOIN_EPOCH && !self.by_id.contains_key(&request.member_id) {
            return 0;
        }
        let names = request.subscribed_topic_names.as_deref().unwrap_or_default();
        let optional =
            [&request.instance_id, &request.rack_id, &request.subscribed_topic_regex].into_iter().flatten();
        let texts = [&request.group_id, &request.member_id].into_iter().chain(optional).chain(names);
        let none = SubscribedTopics::new();
        let topics = heartbeat.topics.as_ref().unwrap_or(&none);
        self.growth_to(
            &request.member_id,
            member_bytes(texts.map(String::len).sum(), names.len(), topics),
            topics,
        )
    }

    /// How much [`Self::bytes`] increases if member `id` takes `bytes` and subscribes to `topics`.
    pub(super) fn growth_to(&self, id: &str, bytes: usize, topics: &SubscribedTopics) -> usize {
        let known = self.by_id.get(id);
        let is_new =
            |id| !known.into_iter().chain(self.by_id.values()).any(|one| one.topics.contains_key(id));
        let partitions: i32 = topics.iter().filter(|(id, _)| is_new(*id)).map(|(_, (_, count))| count).sum();
        bytes.saturating_sub(known.map_or(0, Consumer::bytes)) + PARTITION_BYTES * partitions as usize
    }

    /// Handles the heartbeat of a member that joins or stays.
    pub(super) fn hear(&mut self, heartbeat: Heartbeat<'_>, now: Instant) -> Result<(), ErrorCode> {
        let request = &heartbeat.request;
        let id = heartbeat.request.member_id.clone();
        let mut owned: Option<Partitions> = request.topic_partitions.as_ref().map(|topics| {
            topics
                .iter()
                .flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_id, *index)))
                .collect()
        });
        if request.member_epoch == JOIN_EPOCH {
            self.admit(request, now)?;
            owned = Some(Partitions::new());
        }
        let member = self.member(request)?;
        let has_missed_response = request.member_epoch == member.row.previous_epoch
            && member.row.epoch != PAUSE_EPOCH
            && owned.as_ref().is_some_and(|owned| owned.is_subset(&member.assigned));
        if ![JOIN_EPOCH, member.row.epoch].contains(&request.member_epoch) && !has_missed_response {
            return Err(ErrorCode::FencedMemberEpoch);
        }
        member.heard_at = now;
        let has_revoked =
            !member.revoking.is_empty() && owned.is_some_and(|owned| owned.is_disjoint(&member.revoking));
        if has_revoked {
            member.revoking.clear();
        }
        let is_updated = member.update(heartbeat);
        self.needs_targets |= is_updated;
        self.changed.extend((has_revoked || is_updated).then_some(id));
        Ok(())
    }

    pub(super) fn leave(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest,
        now: Instant,
    ) -> Result<(), ErrorCode> {
        let member = self.member(request)?;
        if request.member_epoch == PAUSE_EPOCH && member.row.instance.is_some() {
            member.row.epoch = PAUSE_EPOCH;
            member.heard_at = now;
            member.revoking.clear();
        } else {
            self.by_id.remove(&request.member_id);
            self.needs_targets = true;
        }
        self.changed.push(request.member_id.clone());
        Ok(())
    }

    /// Removes a member. Tools may identify a static member by its instance id alone.
    pub(crate) fn remove(&mut self, id: &str, instance: Option<&str>) -> Result<(), ErrorCode> {
        let id =
            self.holder(instance).filter(|_| id.is_empty()).map_or(id, |holder| &holder.row.id).to_owned();
        self.find(&id, instance)?;
        self.by_id.remove(&id);
        self.changed.push(id);
        self.needs_targets = true;
        Ok(())
    }

    /// Recomputes the target assignments if they are stale and the assignment interval has passed. Returns
    /// whether any target changed.
    pub(super) fn renew_targets(&mut self, settings: &Settings, now: Instant) -> bool {
        if self.assigned_at.is_some_and(|at| now < at + self.assignment_interval)
            || !take(&mut self.needs_targets)
        {
            return false;
        }
        self.assigned_at = Some(now);
        self.choose_assignor(settings);
        let mut members: Vec<&mut Consumer> = self.by_id.values_mut().collect();
        // Sort by instance id, so that a static member keeps its place when its member id changes.
        members.sort_by(|one, other| one.row.instance.cmp(&other.row.instance));
        let subscribers: Vec<_> =
            members.iter().map(|one| Subscriber { topics: &one.topics, earlier: &one.target }).collect();
        let mut is_changed = false;
        for (target, member) in self.assignor.assign(&subscribers).into_iter().zip(members) {
            is_changed |= member.target != target;
            member.target = target;
        }
        is_changed
    }

    /// Moves a member one step closer to its target assignment, after a request from that member.
    pub(super) fn reconcile(&mut self, id: &str, group_epoch: i32, now: Instant) -> &Consumer {
        let mut free = self.free_for(id);
        let member = self.by_id.get_mut(id).expect("it was just heard");
        let is_settled =
            member.row.epoch == group_epoch && free.is_empty() && member.assigned.is_subset(&member.target);
        if is_settled || !member.revoking.is_empty() {
            return member;
        }
        let surplus: Partitions =
            member.assigned.extract_if(.., |one| !member.target.contains(one)).collect();
        // A member that has just joined reads nothing yet, so it has nothing to revoke.
        if surplus.is_empty() || member.row.epoch <= JOIN_EPOCH {
            if member.row.epoch != group_epoch {
                member.row.previous_epoch = member.row.epoch;
                member.row.epoch = group_epoch;
            }
            member.epochs.retain(|partition, _| member.assigned.contains(partition));
            member.assigned.append(&mut free);
            for partition in &member.assigned {
                member.epochs.entry(*partition).or_insert(group_epoch);
            }
        } else {
            member.revoking = surplus;
            member.revoking_since = now;
        }
        self.changed.push(id.to_owned());
        member
    }

    /// The partitions in a member's target that no member owns.
    pub(super) fn free_for(&self, id: &str) -> Partitions {
        let mut free: Partitions = &self.by_id[id].target - &self.by_id[id].assigned;
        if !free.is_empty() {
            for held in self.by_id.values().flat_map(Consumer::held) {
                free.remove(held);
            }
        }
        free
    }

    /// Chooses the assignor that most members request. A tie goes to the one listed first in the settings.
    pub(super) fn choose_assignor(&mut self, settings: &Settings) {
        let votes = |name: &&String| {
            self.by_id.values().filter(|one| one.row.assignor.as_ref() == Some(name)).count()
        };
        let chosen = settings.consumer_assignors.iter().rev().max_by_key(votes);
        self.assignor = chosen.and_then(|name| Assignor::named(name)).unwrap_or_default();
    }

    /// Adds a joining member. A static member replaces its previous incarnation, but only if that one has
    /// left or is a classic member, which does not announce that it leaves.
    fn admit(&mut self, request: &ConsumerGroupHeartbeatRequest, now: Instant) -> Result<(), ErrorCode> {
        let earlier_id = match self.holder(request.instance_id.as_deref()) {
            Some(Consumer { row, .. })
                if row.id != request.member_id && row.epoch != PAUSE_EPOCH && row.classic.is_none() =>
            {
                return Err(ErrorCode::UnreleasedInstanceId);
            }
            holder => holder.map_or(&request.member_id, |holder| &holder.row.id).clone(),
        };
        self.begin_life(&request.member_id, earlier_id, now);
        Ok(())
    }

    /// Adds a member that reads nothing yet. It inherits the partitions of `earlier_id`, if that is a member.
    pub(super) fn begin_life(&mut self, id: &str, earlier_id: String, now: Instant) {
        if self.is_empty() {
            self.assigned_at = None;
        }
        let mut member = Consumer::from_row(ConsumerRow::default(), now);
        if let Some(Consumer { row, topics, target, assigned, .. }) = self.by_id.remove(&earlier_id) {
            member = Consumer { topics, target, assigned, ..member };
            // The previous incarnation is fenced by its member id, so the group needs no new epoch.
            member.row.epoch = if earlier_id == id { row.epoch.min(JOIN_EPOCH) } else { PAUSE_EPOCH };
        }
        self.by_id.insert(id.to_owned(), member);
        self.changed.push(earlier_id);
    }

    /// The static member that has this instance id.
    pub(super) fn holder(&self, instance: Option<&str>) -> Option<&Consumer> {
        instance?;
        self.by_id.values().find(|member| member.row.instance.as_deref() == instance)
    }

    pub(super) fn find(&mut self, id: &str, instance: Option<&str>) -> Result<&mut Consumer, ErrorCode> {
        if instance.is_some() && self.by_id.get(id).is_none_or(|one| one.row.instance.as_deref() != instance)
        {
            let is_replaced = self.holder(instance).is_some_and(|holder| !holder.is_in_doubt);
            return Err(if is_replaced { ErrorCode::FencedInstanceId } else { ErrorCode::UnknownMemberId });
        }
        self.by_id.get_mut(id).ok_or(ErrorCode::UnknownMemberId)
    }

    fn member(&mut self, request: &ConsumerGroupHeartbeatRequest) -> Result<&mut Consumer, ErrorCode> {
        // A member that was just admitted does not have its instance id yet.
        let member = self.find(
            &request.member_id,
            request.instance_id.as_deref().filter(|_| request.member_epoch != JOIN_EPOCH),
        )?;
        if member.row.classic.is_some() { Err(ErrorCode::UnknownMemberId) } else { Ok(member) }
    }
}
