//! The members of one group. No partition is ever assigned to one while another has it. Time is an argument.

use std::collections::BTreeMap;
use std::mem::take;
use std::time::Duration;

use tokio::time::Instant;

use super::assignor::{Assignor, Subscriber};
use super::member::Consumer;
use super::{Heartbeat, JOIN_EPOCH, PAUSE_EPOCH, Partitions, SubscribedTopics};
use crate::codec::ErrorCode;
use crate::codec::messages::ConsumerHeartbeatRequest;
use crate::coordinator::MemberClaim;
use crate::coordinator::rows::ConsumerRow;
use crate::limits::{ID_BYTES_MAX, MEMBERS_MAX};

/// What an entry of a set or a map takes in memory beside its text, about.
const ENTRY_BYTES: usize = 64;

#[derive(Default)]
pub(in crate::coordinator) struct Consumers {
    pub(super) by_id: BTreeMap<String, Consumer>,
    /// What the targets were worked out from has changed.
    pub(super) needs_targets: bool,
    /// When the targets were last worked out.
    assigned_at: Option<Instant>,
    /// Members that the journal does not have as they are. In the order of their changes: a partition must
    /// leave one row before it enters another.
    changed: Vec<String>,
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
        self.by_id.get(id).map(Consumer::to_row)
    }

    /// Checks a member that commits or fetches offsets.
    pub(crate) fn check(&self, claim: MemberClaim<'_>) -> Result<(), ErrorCode> {
        let epoch = self.by_id.get(claim.member).ok_or(ErrorCode::UnknownMemberId)?.row.epoch;
        if claim.generation == epoch && epoch > JOIN_EPOCH {
            Ok(())
        } else {
            Err(ErrorCode::StaleMemberEpoch)
        }
    }

    pub(crate) fn is_subscribed_to(&self, topic: &str) -> bool {
        self.by_id.values().flat_map(|member| member.topics.values()).any(|(name, _)| name == topic)
    }

    /// Removes the members that are silent, or do not give partitions up in time.
    pub(crate) fn expire(&mut self, session_timeout: Duration, now: Instant) {
        for (id, _) in self.by_id.extract_if(.., |_, member| member.is_late(session_timeout, now)) {
            self.changed.push(id);
            self.needs_targets = true;
        }
    }

    /// What they take in memory, about.
    pub(crate) fn bytes(&self) -> usize {
        let bytes = |one: &Consumer| {
            member_bytes(&one.row.names, &one.row.pattern, &one.topics)
                + ENTRY_BYTES * (one.target.len() + one.assigned.len() + one.revoking.len())
        };
        self.by_id.values().map(bytes).sum()
    }

    /// By how much a heartbeat may raise [`Self::bytes`].
    pub(super) fn growth(&self, heartbeat: &Heartbeat<'_>) -> Result<usize, ErrorCode> {
        let (request, none) = (&heartbeat.request, SubscribedTopics::new());
        let known = self.by_id.get(&request.member);
        if known.is_none() && request.epoch != JOIN_EPOCH {
            return Ok(0);
        }
        if known.is_none() && self.len() >= MEMBERS_MAX && self.holder(request).is_none() {
            return Err(ErrorCode::GroupMaxSizeReached);
        }
        let topics = heartbeat.topics.as_ref().unwrap_or(&none);
        let is_new =
            |id| !known.into_iter().chain(self.by_id.values()).any(|one| one.topics.contains_key(id));
        let partitions: i32 = topics.iter().filter(|(id, _)| is_new(*id)).map(|(_, (_, count))| count).sum();
        let before = known.map_or(0, |one| member_bytes(&one.row.names, &one.row.pattern, &one.topics));
        let after = member_bytes(
            request.topics.as_deref().unwrap_or_default(),
            request.pattern.as_deref().unwrap_or_default(),
            topics,
        );
        Ok(after.saturating_sub(before) + 2 * ENTRY_BYTES * partitions as usize)
    }

    /// Takes the heartbeat of a member that joins or stays.
    pub(super) fn hear(&mut self, heartbeat: Heartbeat<'_>, now: Instant) -> Result<(), ErrorCode> {
        let (request, id) = (&heartbeat.request, heartbeat.request.member.clone());
        let mut owned: Option<Partitions> = request.owned.as_ref().map(|topics| {
            topics.iter().flat_map(|topic| topic.partitions.iter().map(|index| (topic.id, *index))).collect()
        });
        if request.epoch == JOIN_EPOCH {
            self.admit(request, now)?;
            owned = Some(Partitions::new());
        }
        let member = self.member(request)?;
        let has_missed_response = request.epoch == member.row.previous_epoch
            && member.row.epoch != PAUSE_EPOCH
            && owned.as_ref().is_some_and(|owned| owned.is_subset(&member.assigned));
        if ![JOIN_EPOCH, member.row.epoch].contains(&request.epoch) && !has_missed_response {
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
        request: &ConsumerHeartbeatRequest,
        now: Instant,
    ) -> Result<(), ErrorCode> {
        let member = self.member(request)?;
        if request.epoch == PAUSE_EPOCH && member.row.instance.is_some() {
            (member.row.epoch, member.heard_at) = (PAUSE_EPOCH, now);
            member.revoking.clear();
        } else {
            self.by_id.remove(&request.member);
            self.needs_targets = true;
        }
        self.changed.push(request.member.clone());
        Ok(())
    }

    /// For tools, which name a static member by its instance alone.
    pub(crate) fn remove(&mut self, id: &str, instance: Option<&str>) -> Result<(), ErrorCode> {
        let is_named = |row: &ConsumerRow| {
            if id.is_empty() {
                instance.is_some() && row.instance.as_deref() == instance
            } else {
                row.id == id
            }
        };
        let (id, _) = self
            .by_id
            .extract_if(.., |_, one| is_named(&one.row))
            .next()
            .ok_or(ErrorCode::UnknownMemberId)?;
        self.changed.push(id);
        self.needs_targets = true;
        Ok(())
    }

    /// Returns whether a target has changed.
    pub(super) fn renew_targets(&mut self, interval: Duration, now: Instant) -> bool {
        if self.assigned_at.is_some_and(|at| now < at + interval) || !take(&mut self.needs_targets) {
            return false;
        }
        self.assigned_at = Some(now);
        let assignor = self.assignor();
        let mut members: Vec<&mut Consumer> = self.by_id.values_mut().collect();
        // A static member keeps its place when its id changes.
        members.sort_by(|one, other| one.row.instance.cmp(&other.row.instance));
        let subscribers: Vec<_> =
            members.iter().map(|one| Subscriber { topics: &one.topics, earlier: &one.target }).collect();
        let mut is_changed = false;
        for (target, member) in assignor.assign(&subscribers).into_iter().zip(members) {
            is_changed |= member.target != target;
            member.target = target;
        }
        is_changed
    }

    /// Brings a member that was just heard one step nearer to its target.
    pub(super) fn reconcile(&mut self, id: &str, group_epoch: i32, now: Instant) -> &Consumer {
        let mut free: Partitions = &self.by_id[id].target - &self.by_id[id].assigned;
        if !free.is_empty() {
            for held in self.by_id.values().flat_map(|one| one.assigned.iter().chain(&one.revoking)) {
                free.remove(held);
            }
        }
        let member = self.by_id.get_mut(id).expect("it was just heard");
        let is_settled =
            member.row.epoch == group_epoch && free.is_empty() && member.assigned.is_subset(&member.target);
        if is_settled || !member.revoking.is_empty() {
            return member;
        }
        let surplus: Partitions =
            member.assigned.extract_if(.., |one| !member.target.contains(one)).collect();
        // One that has just joined reads nothing yet.
        if surplus.is_empty() || member.row.epoch <= JOIN_EPOCH {
            if member.row.epoch != group_epoch {
                (member.row.previous_epoch, member.row.epoch) = (member.row.epoch, group_epoch);
            }
            member.assigned.append(&mut free);
        } else {
            (member.revoking, member.revoking_since) = (surplus, now);
        }
        self.changed.push(id.to_owned());
        member
    }

    /// The one that most members ask for.
    pub(super) fn assignor(&self) -> Assignor {
        let votes = |assignor: Assignor| {
            self.by_id.values().filter(|one| one.row.assignor.as_deref() == Some(assignor.name())).count()
        };
        if votes(Assignor::Range) > votes(Assignor::Uniform) { Assignor::Range } else { Assignor::Uniform }
    }

    /// A static member takes the place of its earlier life, but only if that has left.
    fn admit(&mut self, request: &ConsumerHeartbeatRequest, now: Instant) -> Result<(), ErrorCode> {
        if self.is_empty() {
            self.assigned_at = None;
        }
        let earlier_id = match self.holder(request) {
            Some(holder) if holder.row.id != request.member && holder.row.epoch != PAUSE_EPOCH => {
                return Err(ErrorCode::UnreleasedInstanceId);
            }
            holder => holder.map_or(&request.member, |holder| &holder.row.id).clone(),
        };
        let mut member =
            self.by_id.remove(&earlier_id).unwrap_or_else(|| Consumer::from_row(ConsumerRow::default(), now));
        member.row.epoch = member.row.epoch.min(JOIN_EPOCH);
        self.by_id.insert(request.member.clone(), member);
        self.changed.push(earlier_id);
        Ok(())
    }

    /// The static member that has the instance id of this request.
    fn holder(&self, request: &ConsumerHeartbeatRequest) -> Option<&Consumer> {
        request.instance.as_ref()?;
        self.by_id.values().find(|member| member.row.instance == request.instance)
    }

    fn member(&mut self, request: &ConsumerHeartbeatRequest) -> Result<&mut Consumer, ErrorCode> {
        if !self.by_id.contains_key(&request.member) && self.holder(request).is_some() {
            return Err(ErrorCode::FencedInstanceId);
        }
        self.by_id.get_mut(&request.member).ok_or(ErrorCode::UnknownMemberId)
    }
}

/// Without its partitions.
fn member_bytes(names: &[String], pattern: &str, topics: &SubscribedTopics) -> usize {
    let texts = names.iter().chain(topics.values().map(|(name, _)| name));
    size_of::<Consumer>()
        + 5 * ID_BYTES_MAX
        + pattern.len()
        + texts.map(|text| ENTRY_BYTES + text.len()).sum::<usize>()
}
