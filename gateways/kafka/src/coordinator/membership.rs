//! The rebalance protocol of classic groups.
//!
//! A rebalance has two phases. `JoinGroup` responses are held until all members have joined; then one member,
//! the leader, receives every member's metadata. `SyncGroup` responses are held until the leader has sent the
//! assignments. The coordinator passes metadata and assignments on unchanged.

use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::embedded::Subscription;
use super::group::{Group, GroupPhase, Member, MemberClaim};
use super::join::Join;
use super::rows::{MemberRow, ProtocolRow};
use crate::codec::ErrorCode;
use crate::codec::messages::{
    JoinGroupResponse, JoinGroupResponseMember, SyncGroupRequestAssignment, SyncGroupResponse,
};
use crate::config::Settings;
use crate::limits::{MEMBER_BYTES_MAX, MEMBERS_MAX};

impl Group {
    pub(super) fn join(
        &mut self,
        join: Join,
        settings: &Settings,
        now: Instant,
    ) -> Result<oneshot::Receiver<JoinGroupResponse>, ErrorCode> {
        // The member that this join replaces: itself, or the previous incarnation of a static member.
        let earlier_id = if join.is_new {
            self.id_of_instance(join.row.instance.as_deref())
        } else if self.take_offer(&join.row) {
            None
        } else {
            Some(self.member(&join.row.id, join.row.instance.as_deref())?.row.id.clone())
        };
        self.check_fits(&join.row, &join.protocol_type, earlier_id.as_deref(), settings)?;
        if join.needs_id() {
            return self.offer_id(join.row, now).map(at_once);
        }
        let can_skip_assignment = join.can_skip_assignment();
        let Join { mut row, is_new, protocol_type, .. } = join;
        self.row.protocol_type = protocol_type;
        self.row.has_consumer_protocol = false;
        let id = row.id.clone();
        if let Some(mut earlier) = earlier_id.and_then(|id| self.members.remove(&id)) {
            earlier.refuse_held(if is_new {
                ErrorCode::FencedInstanceId
            } else {
                ErrorCode::RebalanceInProgress
            });
            let is_settled = self.needs_no_rebalance(&earlier.row, &row);
            row.assignment = earlier.row.assignment;
            let earlier_leader = self.row.leader.clone();
            if earlier_leader == earlier.row.id {
                self.row.leader.clone_from(&id);
            }
            self.members.insert(id.clone(), Member::new(row.clone(), now));
            // A rolling restart of static members may change the assignor that most of them prefer.
            if is_settled && (!is_new || self.choose_protocol() == self.row.protocol) {
                self.is_changed |= is_new;
                // Only the leader watches for new partitions, so its next incarnation must know that it is
                // the leader. An older client would then compute an unused assignment, so it gets the old id.
                let skips_assignment = is_new && can_skip_assignment && id == self.row.leader;
                let leader = if skips_assignment { id.clone() } else { earlier_leader };
                return Ok(at_once(JoinGroupResponse {
                    skip_assignment: skips_assignment,
                    ..self.join_response(&id, leader)
                }));
            }
        }
        let (held, response) = oneshot::channel();
        self.members.insert(id, Member { held_join: Some(held), ..Member::new(row, now) });
        match &mut self.phase {
            GroupPhase::Empty => self.begin_rebalance(settings.initial_rebalance_delay, now),
            // Each additional member of a new group extends the initial rebalance delay.
            GroupPhase::Joining { not_before, .. } if *not_before > now => {
                *not_before = now + settings.initial_rebalance_delay
            }
            _ => self.begin_rebalance(Duration::ZERO, now),
        }
        self.end_joining_if_due(now);
        Ok(response)
    }

    pub(super) fn offer_id(&mut self, row: MemberRow, now: Instant) -> Result<JoinGroupResponse, ErrorCode> {
        if self.offered_ids.len() >= MEMBERS_MAX {
            return Err(ErrorCode::GroupMaxSizeReached);
        }
        self.offered_ids.insert(row.id.clone(), now + Duration::from_millis(row.session_timeout_ms.into()));
        Ok(JoinGroupResponse {
            error_code: ErrorCode::MemberIdRequired,
            member_id: row.id,
            ..Default::default()
        })
    }

    /// Removes the member's id from the pending ids, and returns whether it was one of them.
    pub(super) fn take_offer(&mut self, row: &MemberRow) -> bool {
        row.instance.is_none() && self.offered_ids.remove(&row.id).is_some()
    }

    pub(crate) fn sync(
        &mut self,
        claim: MemberClaim<'_>,
        [protocol_type, protocol]: [Option<String>; 2],
        assignments: Vec<SyncGroupRequestAssignment>,
        now: Instant,
    ) -> Result<oneshot::Receiver<SyncGroupResponse>, ErrorCode> {
        if !self.consumers.is_empty() {
            return self.sync_mixed(claim, protocol_type, protocol, now).map(at_once);
        }
        let phase = self.phase;
        let (held, response) = oneshot::channel();
        let is_other_protocol = protocol_type.is_some_and(|named| named != self.row.protocol_type)
            || protocol.is_some_and(|named| named != self.row.protocol);
        let member = self.hear(claim, now)?;
        if matches!(phase, GroupPhase::Joining { .. }) {
            return Err(ErrorCode::RebalanceInProgress);
        }
        if is_other_protocol {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        member.held_sync = Some(held);
        member.sync_due = None;
        if phase != GroupPhase::Stable && claim.member == self.row.leader {
            for SyncGroupRequestAssignment { member_id: member, assignment } in assignments {
                if let Some(member) = self.members.get_mut(&member) {
                    member.row.assignment = Bytes::copy_from_slice(&assignment);
                }
            }
            self.phase = GroupPhase::Stable;
            self.is_changed = true;
        }
        if self.phase == GroupPhase::Stable {
            for member in self.members.values_mut() {
                if let Some(held) = member.held_sync.take() {
                    member.heard_at = now;
                    let _ = held.send(SyncGroupResponse {
                        protocol_type: Some(self.row.protocol_type.clone()),
                        protocol_name: Some(self.row.protocol.clone()),
                        assignment: member.row.assignment.clone(),
                        ..Default::default()
                    });
                }
            }
        }
        Ok(response)
    }

    pub(super) fn heartbeat(&mut self, claim: MemberClaim<'_>, now: Instant) -> Result<(), ErrorCode> {
        self.hear(claim, now)?;
        if matches!(self.phase, GroupPhase::Joining { .. }) {
            Err(ErrorCode::RebalanceInProgress)
        } else {
            Ok(())
        }
    }

    /// Handles `LeaveGroup` for one member. Tools may identify a static member by its instance id alone.
    pub(crate) fn leave(&mut self, id: &str, instance: Option<&str>, now: Instant) -> Result<(), ErrorCode> {
        if self.offered_ids.remove(id).is_some() {
            self.end_joining_if_due(now);
            return Ok(());
        }
        if !self.consumers.is_empty() {
            return self.consumers.remove(id, instance);
        }
        let id = self.id_of_instance(instance).filter(|_| id.is_empty()).unwrap_or_else(|| id.to_owned());
        self.member(&id, instance)?.refuse_held(ErrorCode::UnknownMemberId);
        self.members.remove(&id);
        self.begin_rebalance(Duration::ZERO, now);
        self.end_joining_if_due(now);
        Ok(())
    }

    /// Removes members that missed their session timeout or `SyncGroup` deadline, and ends an overdue join
    /// phase.
    pub(super) fn expire(&mut self, now: Instant) {
        self.offered_ids.retain(|_, until| *until > now);
        let count = self.members.len();
        let is_sync_over = matches!(self.phase, GroupPhase::Syncing { deadline } if now >= deadline);
        let is_late = |member: &Member| {
            is_sync_over && member.held_sync.is_none() || member.sync_due.is_some_and(|due| now >= due)
        };
        self.members.retain(|_, member| !member.is_silent(now) && !is_late(member));
        if self.members.len() < count {
            self.begin_rebalance(Duration::ZERO, now);
        }
        self.end_joining_if_due(now);
    }

    fn needs_no_rebalance(&self, earlier: &MemberRow, joining: &MemberRow) -> bool {
        let is_same = earlier.protocols == joining.protocols;
        match self.phase {
            // A static member has restarted. Its metadata includes owned partitions, so compare only topics.
            GroupPhase::Stable if earlier.id != joining.id => {
                let topics = |row: &MemberRow| {
                    let chosen = row.protocols.iter().find(|protocol| protocol.name == self.row.protocol);
                    chosen.map(|protocol| Subscription::read(&protocol.metadata).map(|read| read.topics))
                };
                topics(earlier) == topics(joining)
            }
            // The leader joins again when the partitions of the topics have changed.
            GroupPhase::Stable => is_same && joining.id != self.row.leader,
            // The response was lost.
            GroupPhase::Syncing { .. } => is_same && earlier.id == joining.id,
            GroupPhase::Empty | GroupPhase::Joining { .. } => false,
        }
    }

    fn check_fits(
        &self,
        row: &MemberRow,
        protocol_type: &str,
        earlier_id: Option<&str>,
        settings: &Settings,
    ) -> Result<(), ErrorCode> {
        let others = || self.members.values().filter(|member| Some(member.row.id.as_str()) != earlier_id);
        let is_shared =
            |protocol: &ProtocolRow| others().all(|member| member.metadata(&protocol.name).is_some());
        if !row.protocols.iter().any(is_shared)
            || others().next().is_some() && protocol_type != self.row.protocol_type
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let joined_bytes = |row: &MemberRow| row.encoded_len() - row.assignment.len();
        let bytes = others().map(|member| joined_bytes(&member.row)).sum::<usize>() + joined_bytes(row);
        let is_one_more =
            earlier_id.is_none() && self.members.len() as i64 >= settings.groups.classic_members;
        if is_one_more || bytes > MEMBER_BYTES_MAX { Err(ErrorCode::GroupMaxSizeReached) } else { Ok(()) }
    }

    /// Starts a rebalance. Does nothing if one is already in its join phase.
    pub(super) fn begin_rebalance(&mut self, delay: Duration, now: Instant) {
        if matches!(self.phase, GroupPhase::Joining { .. }) {
            return;
        }
        for member in self.members.values_mut() {
            member.sync_due = None;
            if let Some(held) = member.held_sync.take() {
                member.heard_at = now;
                let _ = held.send(SyncGroupResponse {
                    error_code: ErrorCode::RebalanceInProgress,
                    ..Default::default()
                });
            }
        }
        self.phase = GroupPhase::Joining {
            not_before: now + delay,
            deadline: now + self.rebalance_timeout(),
            is_initial: self.phase == GroupPhase::Empty,
        };
    }

    fn end_joining_if_due(&mut self, now: Instant) {
        let GroupPhase::Joining { not_before, deadline, is_initial } = self.phase else { return };
        let have_all_joined = self.members.values().all(|member| member.held_join.is_some());
        // A member that was offered an id is about to join, and would cause another rebalance at once.
        let expects_more = now < not_before || !is_initial && !self.offered_ids.is_empty();
        if now < deadline && !(have_all_joined && (!expects_more || self.members.is_empty())) {
            return;
        }
        // A static member that did not rejoin stays until its session times out.
        self.members.retain(|_, member| member.held_join.is_some() || member.row.instance.is_some());
        let joined = |member: &&Member| member.held_join.is_some();
        let leader =
            self.members.get(&self.row.leader).filter(joined).or_else(|| self.members.values().find(joined));
        let leader = leader.map(|member| member.row.id.clone());
        if leader.is_none() && !self.members.is_empty() {
            return;
        }
        self.row.generation = self.row.generation.checked_add(1).unwrap_or(1);
        self.row.protocol = self.choose_protocol();
        self.row.leader = leader.unwrap_or_default();
        if self.members.is_empty() {
            self.phase = GroupPhase::Empty;
            self.is_changed = true;
            return;
        }
        let deadline = now + self.rebalance_timeout();
        self.phase = GroupPhase::Syncing { deadline };
        let mut held = Vec::new();
        for (id, member) in &mut self.members {
            member.row.assignment = Bytes::new();
            member.sync_due = Some(deadline);
            if let Some(join) = member.held_join.take() {
                member.heard_at = now;
                held.push((id.clone(), join));
            }
        }
        for (id, join) in held {
            let _ = join.send(self.join_response(&id, self.row.leader.clone()));
        }
    }

    /// Chooses the group's protocol. Each member votes for its first protocol that all members support.
    fn choose_protocol(&self) -> String {
        let offered = self.members.values().next().into_iter().flat_map(|member| &member.row.protocols);
        let shared: Vec<&String> = offered
            .map(|protocol| &protocol.name)
            .filter(|name| self.members.values().all(|member| member.metadata(name).is_some()))
            .collect();
        let votes = |name: &&&String| {
            let is_first = |member: &&Member| {
                member.row.protocols.iter().map(|one| &one.name).find(|one| shared.contains(one))
                    == Some(**name)
            };
            self.members.values().filter(is_first).count()
        };
        // A tie does not change the protocol, whichever member's id comes first.
        shared
            .iter()
            .rev()
            .max_by_key(|name| (votes(name), ***name == self.row.protocol))
            .map(|name| (*name).clone())
            .unwrap_or_default()
    }

    fn join_response(&self, id: &str, leader: String) -> JoinGroupResponse {
        let protocol = self.row.protocol.clone();
        let members = self.members.values().filter(|_| id == leader).map(|member| JoinGroupResponseMember {
            member_id: member.row.id.clone(),
            group_instance_id: member.row.instance.clone(),
            metadata: member.metadata(&protocol).cloned().unwrap_or_default(),
        });
        let members = members.collect();
        let generation = self.row.generation;
        JoinGroupResponse {
            generation_id: generation,
            protocol_type: Some(self.row.protocol_type.clone()),
            protocol_name: Some(protocol),
            leader,
            member_id: id.to_owned(),
            members,
            ..Default::default()
        }
    }

    fn rebalance_timeout(&self) -> Duration {
        let longest = self.members.values().map(|member| member.row.rebalance_timeout_ms).max();
        Duration::from_millis(longest.unwrap_or(0).into())
    }
}

/// Wraps a response that need not wait for other members.
pub(super) fn at_once<T>(response: T) -> oneshot::Receiver<T> {
    let (sender, receiver) = oneshot::channel();
    let _ = sender.send(response);
    receiver
}
