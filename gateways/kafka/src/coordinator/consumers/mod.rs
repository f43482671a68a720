//! Groups of the consumer protocol (KIP-848).
//!
//! The coordinator computes a *target assignment* for each member, and bumps the group epoch when one
//! changes. Each member is then reconciled through its heartbeats: it first revokes the partitions outside
//! its target, then receives the group epoch, and then each partition of its target that no other member owns
//! any more. There is no group-wide barrier.
//!
//! Targets are not stored. The next coordinator recomputes them from the members' current assignments.

mod assignor;
mod classic;
mod conversion;
mod describe;
mod member;
mod members;

use std::collections::{BTreeMap, BTreeSet};

use tokio::time::Instant;

pub(crate) use self::assignor::Assignor;
pub(crate) use self::conversion::MigrationPolicy;
use self::member::{Consumer, by_topic};
pub(super) use self::members::Consumers;
use super::Coordinator;
use super::group::Group;
use crate::codec::messages::{
    Assignment, ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, DescribedConsumerGroup,
};
use crate::codec::{ErrorCode, Uuid};
use crate::config::Settings;
use crate::error::Refusal;
use crate::group_configs::MemberTiming;

/// The member epoch of a heartbeat that joins the group. A heartbeat that leaves has a negative epoch.
pub(crate) const JOIN_EPOCH: i32 = 0;
/// The member epoch with which a static member leaves temporarily. Its partitions are kept for its next
/// incarnation until its session times out.
pub(crate) const PAUSE_EPOCH: i32 = -2;
/// The protocol type of all consumers.
pub(super) const PROTOCOL_TYPE: &str = "consumer";

/// The name and partition count of each topic, by topic id.
pub(crate) type SubscribedTopics = BTreeMap<Uuid, (String, i32)>;
/// The id and partition count of each topic that was looked up, or `None` if it does not exist.
pub(crate) type TopicsByName = BTreeMap<String, Option<(Uuid, i32)>>;
type Partitions = BTreeSet<(Uuid, i32)>;

pub(crate) struct Heartbeat<'a> {
    /// The request. Fields that have not changed since the last heartbeat are null.
    pub(crate) request: ConsumerGroupHeartbeatRequest,
    /// The topics that the member's subscription currently resolves to. `None` if they are unknown.
    pub(crate) topics: Option<SubscribedTopics>,
    /// The topics that [`Coordinator::topics_to_upgrade`] asked for.
    pub(crate) classic_topics: Option<TopicsByName>,
    /// Whether the cluster has the feature level for all fields of a member's row.
    pub(crate) stores_details: bool,
    pub(crate) client_id: &'a str,
    pub(crate) client_host: String,
}

impl Coordinator {
    /// The names and the pattern that a member subscribes to once this request is accepted.
    pub(crate) fn subscription_after(
        &self,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> (Vec<String>, String) {
        let state = self.state.lock();
        let group = state.groups.get(&request.group_id).filter(|_| request.member_epoch != JOIN_EPOCH);
        let known = group.and_then(|group| group.consumers.by_id.get(&request.member_id));
        let names = request.subscribed_topic_names.as_ref().or(known.map(|known| &known.row.names));
        let pattern = request.subscribed_topic_regex.as_ref().or(known.map(|known| &known.row.pattern));
        (names.cloned().unwrap_or_default(), pattern.cloned().unwrap_or_default())
    }

    pub(crate) fn consumer_heartbeat(
        &self,
        heartbeat: Heartbeat<'_>,
        timing: MemberTiming,
    ) -> Result<ConsumerGroupHeartbeatResponse, Refusal> {
        let mut state = self.state.lock();
        let request = &heartbeat.request;
        if state.shares.has(&request.group_id) {
            let message = format!("Group {} is not a consumer group.", request.group_id);
            return Err(Refusal::new(ErrorCode::GroupIdNotFound, message));
        }
        let group = state.groups.get(&request.group_id);
        // Fail fatally: if this member rejoined, it would fence its own successor.
        if request.member_epoch > JOIN_EPOCH
            && group
                .is_some_and(|group| group.is_classic_with(request.instance_id.as_deref(), &self.settings))
        {
            let message = format!(
                "Group {} is not a consumer group. A classic member has this instance id.",
                request.group_id
            );
            return Err(Refusal::new(ErrorCode::GroupIdNotFound, message));
        }
        if request.member_epoch != JOIN_EPOCH && group.is_none_or(|group| group.consumers.is_empty()) {
            return Err(ErrorCode::UnknownMemberId.into());
        }
        let mut upgrade = None;
        if let Some(group) = group.filter(|_| request.member_epoch == JOIN_EPOCH) {
            group.check_room(&request.member_id, request.instance_id.as_deref(), &self.settings)?;
            upgrade =
                group.plan_upgrade(heartbeat.classic_topics.as_ref(), &self.settings, Instant::now())?;
        }
        let growth = match group {
            Some(group) => {
                group.consumers.growth(&heartbeat) + upgrade.as_ref().map_or(0, |upgrade| upgrade.bytes())
            }
            None => size_of::<Group>() + 2 * request.group_id.len() + Consumers::default().growth(&heartbeat),
        };
        if growth > 0 && !state.grow(growth) {
            return Err(ErrorCode::GroupMaxSizeReached.into());
        }
        let group = state.group(&request.group_id);
        if let Some(upgrade) = upgrade {
            self.upgrade(group, upgrade);
        }
        let outcome = group.consumer_heartbeat(heartbeat, timing, &self.settings, Instant::now());
        self.settle(group);
        Ok(outcome?)
    }

    /// Describes a group of the consumer protocol. After `GROUP_ID_NOT_FOUND`, clients fall back to
    /// `DescribeGroups`.
    pub(crate) fn describe_consumers(&self, id: &str) -> Result<DescribedConsumerGroup, Refusal> {
        let message = match self.state.lock().groups.get(id) {
            Some(group) if group.row.has_consumer_protocol => {
                return Ok(group.consumers.describe(group.row.generation));
            }
            Some(_) => format!("Group {id} is not a consumer group."),
            None => format!("Group {id} not found."),
        };
        Err(Refusal::new(ErrorCode::GroupIdNotFound, message))
    }
}

impl Group {
    /// Checks the group's size limit. A member that replaces another one always fits.
    fn check_room(&self, id: &str, instance: Option<&str>, settings: &Settings) -> Result<(), ErrorCode> {
        let has_room = ((self.consumers.len() + self.members.len()) as i64)
            < settings.groups.consumer_members
            || self.consumers.by_id.contains_key(id)
            || self.consumers.holder(instance).is_some()
            || self.id_of_instance(instance).is_some();
        if has_room { Ok(()) } else { Err(ErrorCode::GroupMaxSizeReached) }
    }

    fn raise_epoch(&mut self) {
        self.row.generation = self.row.generation.checked_add(1).unwrap_or(1);
        PROTOCOL_TYPE.clone_into(&mut self.row.protocol_type);
        self.row.has_consumer_protocol = true;
        self.is_changed = true;
    }

    fn consumer_heartbeat(
        &mut self,
        heartbeat: Heartbeat<'_>,
        timing: MemberTiming,
        settings: &Settings,
        now: Instant,
    ) -> Result<ConsumerGroupHeartbeatResponse, ErrorCode> {
        let id = heartbeat.request.member_id.clone();
        let epoch = heartbeat.request.member_epoch;
        self.consumers.assignment_interval = timing.assignment_interval;
        self.consumers.stores_details |= heartbeat.stores_details;
        if epoch < JOIN_EPOCH {
            self.consumers.leave(&heartbeat.request, now)?;
            return Ok(ConsumerGroupHeartbeatResponse {
                member_id: Some(id),
                member_epoch: epoch,
                ..Default::default()
            });
        }
        // A member sends all fields when it joins, and when a response may be lost.
        let is_whole = heartbeat.request.rebalance_timeout_ms >= 0;
        self.consumers.hear(heartbeat, now)?;
        // A member that rejoins gets a new epoch, which fences its earlier requests.
        let is_new_life = epoch == JOIN_EPOCH && self.consumers.by_id[&id].row.epoch != PAUSE_EPOCH;
        if self.consumers.renew_targets(settings, now) || is_new_life {
            self.raise_epoch();
        }
        let before = self.consumers.by_id[&id].assigned.clone();
        let Consumer { row, assigned, .. } = self.consumers.reconcile(&id, self.row.generation, now);
        Ok(ConsumerGroupHeartbeatResponse {
            member_id: Some(id),
            member_epoch: row.epoch,
            // Not shortened while partitions are pending: librdkafka uses it as the heartbeat's timeout.
            heartbeat_interval_ms: timing.heartbeat_interval.as_millis() as i32,
            // Sent only then: librdkafka would mistake a late duplicate for the assignment of its next
            // subscription.
            assignment: (is_whole || *assigned != before)
                .then(|| Assignment { topic_partitions: by_topic(assigned) }),
            ..Default::default()
        })
    }
}
