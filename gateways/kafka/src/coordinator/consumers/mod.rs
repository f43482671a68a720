//! Groups of the consumer protocol (KIP-848).
//!
//! The coordinator works out a *target* for each member, and the epoch of the group rises when that changes.
//! With its heartbeats, each member first gives up what is not in its target, then gets the group's epoch,
//! and then each partition of its target that no other member has any more. Nobody waits for the whole group.
//!
//! Targets are not stored. The next coordinator works them out from what the members have.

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
    Assignment, ConsumerHeartbeatRequest, ConsumerHeartbeatResponse, DescribedConsumers,
};
use crate::codec::{ErrorCode, Uuid};
use crate::config::Settings;
use crate::error::Refusal;
use crate::group_configs::MemberTiming;

/// The epoch of a member that joins. One that leaves has a negative one.
pub(crate) const JOIN_EPOCH: i32 = 0;
/// A static member leaves, and its partitions wait for its next life until its session is over.
pub(crate) const PAUSE_EPOCH: i32 = -2;
/// What all consumers call their protocol.
pub(super) const PROTOCOL_TYPE: &str = "consumer";

/// The name of each topic, and its number of partitions.
pub(crate) type SubscribedTopics = BTreeMap<Uuid, (String, i32)>;
/// The id and the number of partitions of each topic that was looked up. `None`: there is no such topic.
pub(crate) type TopicsByName = BTreeMap<String, Option<(Uuid, i32)>>;
type Partitions = BTreeSet<(Uuid, i32)>;

pub(crate) struct Heartbeat<'a> {
    /// What has not changed is null in it.
    pub(crate) request: ConsumerHeartbeatRequest,
    /// What the member's subscription means now. `None`: not known.
    pub(crate) topics: Option<SubscribedTopics>,
    /// What [`Coordinator::topics_to_upgrade`] has named.
    pub(crate) classic_topics: Option<TopicsByName>,
    /// Whether the cluster has the feature level for all fields of a member's row.
    pub(crate) stores_details: bool,
    pub(crate) client_id: &'a str,
    pub(crate) client_host: String,
}

impl Coordinator {
    /// The names and the pattern that a member subscribes to once this request is accepted.
    pub(crate) fn subscription_after(&self, request: &ConsumerHeartbeatRequest) -> (Vec<String>, String) {
        let state = self.state.lock();
        let group = state.groups.get(&request.group).filter(|_| request.epoch != JOIN_EPOCH);
        let known = group.and_then(|group| group.consumers.by_id.get(&request.member));
        let names = request.topics.as_ref().or(known.map(|known| &known.row.names));
        let pattern = request.pattern.as_ref().or(known.map(|known| &known.row.pattern));
        (names.cloned().unwrap_or_default(), pattern.cloned().unwrap_or_default())
    }

    pub(crate) fn consumer_heartbeat(
        &self,
        heartbeat: Heartbeat<'_>,
        timing: MemberTiming,
    ) -> Result<ConsumerHeartbeatResponse, Refusal> {
        let (mut state, request) = (self.state.lock(), &heartbeat.request);
        if state.shares.has(&request.group) {
            let message = format!("Group {} is not a consumer group.", request.group);
            return Err(Refusal::new(ErrorCode::GroupIdNotFound, message));
        }
        let group = state.groups.get(&request.group);
        // If it joined again, it would fence its own successor.
        if request.epoch > JOIN_EPOCH
            && group.is_some_and(|group| group.is_classic_with(request.instance.as_deref(), &self.settings))
        {
            let message = format!(
                "Group {} is not a consumer group. A classic member has this instance id.",
                request.group
            );
            return Err(Refusal::new(ErrorCode::GroupIdNotFound, message));
        }
        if request.epoch != JOIN_EPOCH && group.is_none_or(|group| group.consumers.is_empty()) {
            return Err(ErrorCode::UnknownMemberId.into());
        }
        let mut upgrade = None;
        if let Some(group) = group.filter(|_| request.epoch == JOIN_EPOCH) {
            group.check_room(&request.member, request.instance.as_deref(), &self.settings)?;
            upgrade =
                group.plan_upgrade(heartbeat.classic_topics.as_ref(), &self.settings, Instant::now())?;
        }
        let growth = match group {
            Some(group) => {
                group.consumers.growth(&heartbeat) + upgrade.as_ref().map_or(0, |upgrade| upgrade.bytes())
            }
            None => size_of::<Group>() + 2 * request.group.len() + Consumers::default().growth(&heartbeat),
        };
        if growth > 0 && !state.grow(growth) {
            return Err(ErrorCode::GroupMaxSizeReached.into());
        }
        let group = state.group(&request.group);
        if let Some(upgrade) = upgrade {
            self.upgrade(group, upgrade);
        }
        let outcome = group.consumer_heartbeat(heartbeat, timing, &self.settings, Instant::now());
        self.settle(group);
        Ok(outcome?)
    }

    /// After the error, clients ask for a classic group.
    pub(crate) fn describe_consumers(&self, id: &str) -> Result<DescribedConsumers, Refusal> {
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
    /// A member that takes the place of another one always has room.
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
    ) -> Result<ConsumerHeartbeatResponse, ErrorCode> {
        let (id, epoch) = (heartbeat.request.member.clone(), heartbeat.request.epoch);
        self.consumers.assignment_interval = timing.assignment_interval;
        self.consumers.stores_details |= heartbeat.stores_details;
        if epoch < JOIN_EPOCH {
            self.consumers.leave(&heartbeat.request, now)?;
            return Ok(ConsumerHeartbeatResponse { member: Some(id), epoch, ..Default::default() });
        }
        // A member sends all fields when it joins, and when a response may be lost.
        let is_whole = heartbeat.request.rebalance_timeout_ms >= 0;
        self.consumers.hear(heartbeat, now)?;
        // A member that joins again gets a new epoch, which fences what it has sent before.
        let is_new_life = epoch == JOIN_EPOCH && self.consumers.by_id[&id].row.epoch != PAUSE_EPOCH;
        if self.consumers.renew_targets(settings, now) || is_new_life {
            self.raise_epoch();
        }
        let before = self.consumers.by_id[&id].assigned.clone();
        let Consumer { row, assigned, .. } = self.consumers.reconcile(&id, self.row.generation, now);
        Ok(ConsumerHeartbeatResponse {
            member: Some(id),
            epoch: row.epoch,
            // Not shorter while it waits for partitions: librdkafka gives a heartbeat up after this time.
            interval_ms: timing.heartbeat_interval.as_millis() as i32,
            // Not otherwise: librdkafka would take a late repetition for that of its next subscription.
            assignment: (is_whole || *assigned != before).then(|| Assignment { topics: by_topic(assigned) }),
            ..Default::default()
        })
    }
}
