//! One consumer group: its members and its committed offsets. The current time is passed in.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::consumers::Consumers;
use super::embedded::Subscription;
use super::rows::{GroupRow, MemberRow, OffsetRow};
use crate::codec::ErrorCode;
use crate::codec::messages::{DescribedGroup, DescribedGroupMember, JoinGroupResponse, SyncGroupResponse};

pub(crate) struct Group {
    /// The group's journal row, with an empty `members` field.
    pub(super) row: GroupRow,
    pub(super) phase: GroupPhase,
    pub(super) members: BTreeMap<String, Member>,
    /// Replaces `members` while the group uses the consumer protocol. It then holds the classic members too.
    pub(super) consumers: Consumers,
    /// The pending member ids that new members were told to rejoin with (KIP-394), and when each expires.
    pub(super) offered_ids: HashMap<String, Instant>,
    pub(super) offsets: BTreeMap<(String, i32), OffsetRow>,
    /// Whether the group's journal row is stale.
    pub(super) is_changed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GroupPhase {
    Empty,
    /// Kafka's `PreparingRebalance`. Waits for all members to rejoin, and for new ones until `not_before`.
    Joining {
        not_before: Instant,
        deadline: Instant,
        /// Whether the group was empty before this rebalance.
        is_initial: bool,
    },
    /// Kafka's `CompletingRebalance`. Waits for the leader's assignments.
    Syncing {
        deadline: Instant,
    },
    Stable,
}

pub(super) struct Member {
    pub(super) row: MemberRow,
    pub(super) heard_at: Instant,
    /// Whether the member was restored from the journal, and has not contacted this coordinator yet.
    pub(super) is_restored: bool,
    /// The deadline for the member's `SyncGroup`. Without one, nobody might ever read its partitions.
    pub(super) sync_due: Option<Instant>,
    /// The member's requests that wait for other members. A member does not time out while it has one.
    pub(super) held_join: Option<oneshot::Sender<JoinGroupResponse>>,
    pub(super) held_sync: Option<oneshot::Sender<SyncGroupResponse>>,
}

/// The member id, instance id and generation that a request claims.
#[derive(Clone, Copy)]
pub(crate) struct MemberClaim<'a> {
    pub(crate) member: &'a str,
    pub(crate) instance: Option<&'a str>,
    pub(crate) generation: i32,
}

impl MemberClaim<'_> {
    /// Whether the request claims no membership, as the commits of tools and of consumers with manually
    /// assigned partitions do.
    pub(super) fn is_outsider(&self) -> bool {
        self.generation < 0 && self.member.is_empty() && self.instance.is_none()
    }
}

impl Member {
    pub(super) fn new(row: MemberRow, now: Instant) -> Self {
        Self { row, heard_at: now, is_restored: false, sync_due: None, held_join: None, held_sync: None }
    }

    pub(super) fn metadata(&self, protocol: &str) -> Option<&Bytes> {
        self.row.protocols.iter().find(|known| known.name == protocol).map(|known| &known.metadata)
    }

    pub(super) fn is_silent(&self, now: Instant) -> bool {
        self.held_join.is_none()
            && self.held_sync.is_none()
            && now >= self.heard_at + Duration::from_millis(self.row.session_timeout_ms.into())
    }

    pub(super) fn refuse_held(&mut self, error: ErrorCode) {
        if let Some(held) = self.held_join.take() {
            let _ = held.send(JoinGroupResponse { error_code: error, ..Default::default() });
        }
        if let Some(held) = self.held_sync.take() {
            let _ = held.send(SyncGroupResponse { error_code: error, ..Default::default() });
        }
    }
}

impl Group {
    pub(super) fn new(id: &str) -> Self {
        let row = GroupRow { id: id.to_owned(), ..GroupRow::default() };
        Self {
            row,
            phase: GroupPhase::Empty,
            members: BTreeMap::new(),
            consumers: Consumers::default(),
            offered_ids: HashMap::new(),
            offsets: BTreeMap::new(),
            is_changed: false,
        }
    }

    /// Restores the group from its row. Members continue without a rebalance, and each has a full session
    /// timeout to find this coordinator.
    pub(super) fn restore(&mut self, mut row: GroupRow, now: Instant) {
        let members = std::mem::take(&mut row.members).into_iter();
        self.members = members
            .map(|row| (row.id.clone(), Member { is_restored: true, ..Member::new(row, now) }))
            .collect();
        self.phase = if self.members.is_empty() { GroupPhase::Empty } else { GroupPhase::Stable };
        self.row = row;
        if self.row.leader.is_empty() && !self.members.is_empty() {
            self.begin_rebalance(Duration::ZERO, now);
        }
    }

    pub(super) fn to_row(&self) -> GroupRow {
        GroupRow {
            members: self.members.values().map(|member| member.row.clone()).collect(),
            ..self.row.clone()
        }
    }

    /// The current member id of a static member.
    pub(super) fn id_of_instance(&self, instance: Option<&str>) -> Option<String> {
        let instance = instance?;
        let member = self.members.values().find(|member| member.row.instance.as_deref() == Some(instance))?;
        Some(member.row.id.clone())
    }

    pub(super) fn member(&mut self, id: &str, instance: Option<&str>) -> Result<&mut Member, ErrorCode> {
        let is_known = self.members.get(id).is_some_and(|member| member.row.instance.as_deref() == instance);
        if !is_known && let Some(holder) = self.id_of_instance(instance) {
            // The journal lacks ids that were issued during a rebalance, so the caller may be the newer
            // incarnation.
            let is_in_doubt = self.members[&holder].is_restored;
            return Err(if is_in_doubt { ErrorCode::UnknownMemberId } else { ErrorCode::FencedInstanceId });
        }
        self.members.get_mut(id).filter(|_| is_known || instance.is_none()).ok_or(ErrorCode::UnknownMemberId)
    }

    /// Checks that a request comes from a member of this generation, and restarts that member's session.
    pub(super) fn hear(&mut self, claim: MemberClaim<'_>, now: Instant) -> Result<&mut Member, ErrorCode> {
        let generation = self.row.generation;
        let member = self.member(claim.member, claim.instance)?;
        if claim.generation != generation {
            return Err(ErrorCode::IllegalGeneration);
        }
        member.heard_at = now;
        member.is_restored = false;
        Ok(member)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.phase == GroupPhase::Empty && self.consumers.is_empty()
    }

    /// Whether a member may be reading this topic.
    pub(super) fn is_subscribed_to(&self, topic: &str) -> bool {
        let mut subscriptions = self.members.values().flat_map(|member| &member.row.protocols);
        self.consumers.is_subscribed_to(topic)
            || subscriptions.any(|protocol| {
                Subscription::read(&protocol.metadata).is_none_or(|read| read.topics.contains(topic))
            })
    }

    /// Kafka's name for the state of the group.
    pub(super) fn state(&self) -> &'static str {
        match self.phase {
            _ if !self.consumers.is_empty() => self.consumers.state(self.row.generation),
            GroupPhase::Empty => "Empty",
            GroupPhase::Joining { .. } => "PreparingRebalance",
            GroupPhase::Syncing { .. } => "CompletingRebalance",
            GroupPhase::Stable => "Stable",
        }
    }

    pub(super) fn describe(&self) -> DescribedGroup {
        if !self.consumers.is_empty() {
            return self.consumers.describe_as_classic(self.row.generation);
        }
        let is_stable = self.phase == GroupPhase::Stable;
        let describe = |member: &Member| DescribedGroupMember {
            member_id: member.row.id.clone(),
            group_instance_id: member.row.instance.clone(),
            client_id: member.row.client_id.clone(),
            client_host: member.row.client_host.clone(),
            member_metadata: member
                .metadata(&self.row.protocol)
                .filter(|_| is_stable)
                .cloned()
                .unwrap_or_default(),
            member_assignment: member.row.assignment.clone(),
        };
        DescribedGroup {
            group_state: self.state().to_owned(),
            protocol_type: self.row.protocol_type.clone(),
            protocol_data: if is_stable { self.row.protocol.clone() } else { String::new() },
            members: self.members.values().map(describe).collect(),
            ..Default::default()
        }
    }

    /// Approximate memory of the group.
    pub(super) fn bytes(&self) -> usize {
        let members = self.members.values().map(|member| size_of::<Member>() + member.row.encoded_len());
        let offered = self.offered_ids.keys().map(|id| size_of::<Member>() + id.len());
        size_of::<Self>()
            + self.row.id.len()
            + self.row.encoded_len()
            + self.consumers.bytes()
            + members.chain(offered).chain(self.offsets.values().map(OffsetRow::bytes)).sum::<usize>()
    }
}
