//! Online migration of a group from the classic protocol to the consumer protocol (upgrade), and back
//! (downgrade).
//!
//! A migration writes several rows, and the coordinator may fail between any two. The group's row decides
//! which protocol the group has, so an upgrade writes that row last, and a downgrade writes it first. Member
//! rows whose group row is classic are leftovers.

use std::collections::BTreeSet;
use std::mem::take;
use std::time::Duration;

use prost::Message as _;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::classic::{consumer_row, subscribed, subscription_of, with_ids};
use super::member::{Consumer, PARTITION_BYTES};
use super::{Consumers, PROTOCOL_TYPE, Partitions, TopicsByName};
use crate::codec::ErrorCode;
use crate::config::Settings;
use crate::coordinator::Coordinator;
use crate::coordinator::embedded::ClassicAssignment;
use crate::coordinator::group::{Group, GroupPhase, Member};
use crate::coordinator::rows::MemberRow;
use crate::error::Refusal;
use crate::limits::{MEMBER_BYTES_MAX, REQUEST_BYTES_MAX};

/// Kafka's `group.consumer.migration.policy`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum MigrationPolicy {
    Bidirectional,
    Upgrade,
    Downgrade,
    Disabled,
}

/// A planned upgrade: the members of a classic group, converted to the consumer protocol's form.
pub(super) struct Upgrade {
    members: Vec<Consumer>,
    /// Whether a rebalance is in progress, so that all members must rejoin to learn their partitions.
    is_rebalancing: bool,
}

impl MigrationPolicy {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Bidirectional => "bidirectional",
            Self::Upgrade => "upgrade",
            Self::Downgrade => "downgrade",
            Self::Disabled => "disabled",
        }
    }

    fn allows(self, direction: Self) -> bool {
        self == direction || self == Self::Bidirectional
    }
}

impl Upgrade {
    pub(super) fn bytes(&self) -> usize {
        self.members.iter().map(|one| one.bytes() + PARTITION_BYTES * one.epochs.len()).sum()
    }
}

impl Coordinator {
    /// The topics that the caller must look up before a member of the consumer protocol joins this group.
    /// `None` unless it is a classic group with members.
    pub(crate) fn topics_to_upgrade(&self, id: &str) -> Option<BTreeSet<String>> {
        self.state.lock().groups.get(id).filter(|group| !group.members.is_empty()).map(Group::classic_topics)
    }

    /// Applies a planned upgrade, and stores the members. The caller stores the group's row afterwards.
    pub(super) fn upgrade(&self, group: &mut Group, upgrade: Upgrade) {
        for mut member in take(&mut group.members).into_values() {
            member.refuse_held(ErrorCode::RebalanceInProgress);
        }
        group.phase = GroupPhase::Empty;
        group.row.has_consumer_protocol = true;
        group.is_changed = true;
        if upgrade.is_rebalancing {
            group.raise_epoch();
        }
        group.consumers = Consumers::default();
        group.consumers.by_id = upgrade.members.into_iter().map(|one| (one.row.id.clone(), one)).collect();
        group.consumers.needs_targets = true;
        self.store_consumers(group, group.consumers.by_id.keys().cloned().collect());
    }

    /// Deletes the leftovers of the previous coordinator's migrations. Runs before any request is served.
    pub(in crate::coordinator) fn recover_conversions(&self) {
        for group in self.state.lock().groups.values_mut() {
            if !group.row.has_consumer_protocol {
                let leftovers = take(&mut group.consumers).by_id.into_keys().collect();
                self.store_consumers(group, leftovers);
            }
            group.consumers.choose_assignor(&self.settings);
        }
    }
}

impl Group {
    /// Plans an upgrade without changing the group. `None` if there are no members to convert.
    pub(super) fn plan_upgrade(
        &self,
        topics: Option<&TopicsByName>,
        settings: &Settings,
        now: Instant,
    ) -> Result<Option<Upgrade>, Refusal> {
        if self.members.is_empty() {
            return Ok(None);
        }
        if !settings.consumer_migration_policy.allows(MigrationPolicy::Upgrade) {
            return Err(self.no_upgrade("online upgrade is disabled"));
        }
        if self.row.protocol_type != PROTOCOL_TYPE {
            return Err(self.no_upgrade("its members are not consumers"));
        }
        // Members may have joined while the topics were looked up. Then the client retries.
        let topics =
            topics.filter(|topics| self.classic_topics().iter().all(|name| topics.contains_key(name)));
        let topics = topics.ok_or(ErrorCode::CoordinatorLoadInProgress)?;
        let members = self.members.values().map(|member| self.as_consumer(member, topics, now));
        let mut members: Vec<Consumer> = members.collect::<Result<_, _>>()?;
        let is_rebalancing =
            self.phase != GroupPhase::Stable || members.iter().any(|one| !one.revoking.is_empty());
        let mut taken: Partitions = members.iter().flat_map(|one| &one.assigned).copied().collect();
        for member in &mut members {
            // A member need not revoke partitions that are assigned to nobody else.
            member.assigned.extend(member.revoking.extract_if(.., |one| taken.insert(*one)));
            member.target = member.assigned.clone();
            member.epochs = member.held().map(|one| (*one, self.row.generation)).collect();
        }
        Ok(Some(Upgrade { members, is_rebalancing }))
    }

    /// Downgrades to the classic protocol once only classic members are left. They must all have the group
    /// epoch, which becomes their generation: a member with another epoch would be fenced, and lose its last
    /// commit.
    pub(in crate::coordinator) fn downgrade_if_due(&mut self, settings: &Settings, now: Instant) {
        let is_ready = |one: &Consumer| {
            one.row.classic.is_some()
                && one.row.epoch == self.row.generation
                && one.sync_due.is_none()
                && one.revoking.is_empty()
        };
        let row_bytes = |one: &Consumer| one.row.encoded_len() + size_of::<i64>() * one.assigned.len();
        let is_due = settings.consumer_migration_policy.allows(MigrationPolicy::Downgrade)
            && (1..=settings.groups.classic_members).contains(&(self.consumers.len() as i64))
            && self.consumers.by_id.values().all(is_ready)
            && self.consumers.by_id.values().map(row_bytes).sum::<usize>()
                <= MEMBER_BYTES_MAX + REQUEST_BYTES_MAX;
        if !is_due {
            return;
        }
        for (id, consumer) in take(&mut self.consumers.by_id) {
            self.consumers.changed.push(id.clone());
            self.members.insert(id, as_classic(consumer));
        }
        self.row.has_consumer_protocol = false;
        self.is_changed = true;
        // Only a rebalance tells a member that it is the leader, and must watch for new partitions.
        self.row.leader.clear();
        self.begin_rebalance(Duration::ZERO, now);
    }

    /// Whether the group has a member with this instance id, and is classic or about to be downgraded.
    pub(super) fn is_classic_with(&self, instance: Option<&str>, settings: &Settings) -> bool {
        let is_downgrading = settings.consumer_migration_policy.allows(MigrationPolicy::Downgrade)
            && self.consumers.by_id.values().all(|one| one.row.classic.is_some());
        self.id_of_instance(instance).is_some() || is_downgrading && self.consumers.holder(instance).is_some()
    }

    fn as_consumer(&self, member: &Member, topics: &TopicsByName, now: Instant) -> Result<Consumer, Refusal> {
        let embedded = subscription_of(&member.row).zip(ClassicAssignment::read(&member.row.assignment));
        let (subscription, assignment) =
            embedded.ok_or_else(|| self.no_upgrade("the embedded consumer protocol is malformed"))?;
        if assignment.has_user_data {
            return Err(self.no_upgrade("an unsupported custom assignor is in use"));
        }
        let assigned = with_ids(&assignment.partitions, topics);
        let row = consumer_row(&self.row.id, member.row.clone(), &subscription, self.row.generation);
        Ok(Consumer {
            topics: subscribed(&row.names, topics),
            // During a cooperative rebalance, a member owns more partitions than it is assigned.
            revoking: &with_ids(&subscription.owned, topics) - &assigned,
            assigned,
            sync_due: member.sync_due,
            is_in_doubt: member.is_restored,
            ..Consumer::from_row(row, now)
        })
    }

    fn classic_topics(&self) -> BTreeSet<String> {
        let names = |Member { row, .. }: &Member| {
            let assigned = ClassicAssignment::read(&row.assignment).unwrap_or_default().partitions;
            subscription_of(row)
                .unwrap_or_default()
                .into_names()
                .chain(assigned.into_iter().map(|(name, _)| name))
        };
        self.members.values().flat_map(names).collect()
    }

    fn no_upgrade(&self, why: &str) -> Refusal {
        let message =
            format!("Cannot upgrade classic group {} to consumer group because {why}.", self.row.id);
        Refusal::new(ErrorCode::GroupIdNotFound, message)
    }
}

fn as_classic(consumer: Consumer) -> Member {
    let assignment = consumer.classic_assignment();
    let classic = consumer.row.classic.unwrap_or_default();
    let row = MemberRow {
        id: consumer.row.id,
        instance: consumer.row.instance,
        client_id: consumer.row.client_id,
        client_host: consumer.row.client_host,
        session_timeout_ms: classic.session_timeout_ms,
        rebalance_timeout_ms: consumer.row.rebalance_timeout_ms,
        protocols: classic.protocols,
        assignment,
    };
    Member { is_restored: consumer.is_in_doubt, ..Member::new(row, consumer.heard_at) }
}
