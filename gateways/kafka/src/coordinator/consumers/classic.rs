//! Classic members in a group of the consumer protocol.
//!
//! No member is the leader, and none waits for the others. `Heartbeat` reports a rebalance when the member
//! can get closer to its target assignment. With `JoinGroup` the member reports the partitions that it still
//! owns, and is reconciled one step. `SyncGroup` returns its assignment. Its generation is its member epoch.

use std::collections::BTreeSet;

use prost::Message as _;
use tokio::time::Instant;

use super::member::{Consumer, member_bytes};
use super::{Consumers, MigrationPolicy, PROTOCOL_TYPE, Partitions, SubscribedTopics, TopicsByName};
use crate::codec::ErrorCode;
use crate::codec::messages::{JoinGroupResponse, SyncGroupResponse};
use crate::config::Settings;
use crate::coordinator::embedded::{NamedPartitions, Subscription};
use crate::coordinator::group::Group;
use crate::coordinator::rows::{ClassicRow, ConsumerRow, MemberRow, ProtocolRow};
use crate::coordinator::{Coordinator, Join, MemberClaim};
use crate::limits::MEMBER_BYTES_MAX;

impl Coordinator {
    /// The topics that the caller must look up for this join. `None` if the group is a classic one.
    pub(crate) fn topics_to_join(&self, join: &Join) -> Option<BTreeSet<String>> {
        self.state.lock().groups.get(&join.group).filter(|group| !group.consumers.is_empty())?;
        Some(subscription_of(&join.row).unwrap_or_default().into_names().collect())
    }

    /// The topics that the caller must look up for a classic member's heartbeat. The group has no leader, so
    /// the coordinator must notice new partitions. `None` if the member is not in such a group.
    pub(crate) fn topics_to_watch(&self, group: &str, member: &str) -> Option<BTreeSet<String>> {
        Some(
            self.state
                .lock()
                .groups
                .get(group)?
                .consumers
                .by_id
                .get(member)?
                .row
                .names
                .iter()
                .cloned()
                .collect(),
        )
    }
}

impl Group {
    pub(in crate::coordinator) fn join_mixed(
        &mut self,
        join: Join,
        topics: &TopicsByName,
        settings: &Settings,
        now: Instant,
    ) -> Result<JoinGroupResponse, ErrorCode> {
        let is_allowed = join.protocol_type == PROTOCOL_TYPE
            && settings.consumer_migration_policy != MigrationPolicy::Disabled;
        let subscription =
            subscription_of(&join.row).filter(|_| is_allowed).ok_or(ErrorCode::InconsistentGroupProtocol)?;
        let id = join.row.id.clone();
        let instance = join.row.instance.as_deref();
        let is_new_life = join.is_new || self.take_offer(&join.row);
        if !is_new_life {
            self.consumers.find_classic(&id, instance)?;
        }
        let earlier_id = self.consumers.holder(instance).map_or(&id, |holder| &holder.row.id).clone();
        self.check_room(&id, instance, settings)?;
        self.consumers.check_fits(&join.row, &earlier_id)?;
        if join.needs_id() {
            return self.offer_id(join.row, now);
        }
        if is_new_life {
            self.consumers.begin_life(&id, earlier_id, now);
        }
        let member = self.consumers.find(&id, None)?;
        member.row = consumer_row(&join.group, join.row, &subscription, member.row.epoch);
        member.heard_at = now;
        member.is_in_doubt = false;
        member.join_due = None;
        member.sync_due = Some(now + member.rebalance_timeout());
        self.consumers.needs_targets |= member.subscribe(subscribed(&member.row.names, topics));
        self.consumers.changed.push(id.clone());
        if self.consumers.renew_targets(settings, now) {
            self.raise_epoch();
        }
        // An eager member revokes everything before it joins, so it needs no second round.
        let owned = with_ids(&subscription.owned, topics);
        let member = self.consumers.find(&id, None)?;
        member.revoking.retain(|one| owned.contains(one));
        member.assigned.retain(|one| owned.contains(one) || member.target.contains(one));
        let member = self.consumers.reconcile(&id, self.row.generation, now);
        Ok(JoinGroupResponse {
            generation_id: member.row.epoch,
            protocol_type: Some(join.protocol_type),
            protocol_name: member.protocols().first().map(|first| first.name.clone()),
            member_id: id,
            ..Default::default()
        })
    }

    pub(in crate::coordinator) fn sync_mixed(
        &mut self,
        claim: MemberClaim<'_>,
        protocol_type: Option<String>,
        protocol: Option<String>,
        now: Instant,
    ) -> Result<SyncGroupResponse, ErrorCode> {
        let member = self.consumers.hear_classic(claim, now)?;
        if protocol_type.as_ref().is_some_and(|named| named != PROTOCOL_TYPE)
            || protocol.as_ref().is_some_and(|named| !offers(member, named))
        {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        // A member that must revoke partitions keeps its epoch until it has. It learns here which ones.
        if member.row.epoch != self.row.generation && member.revoking.is_empty() {
            return Err(ErrorCode::RebalanceInProgress);
        }
        member.sync_due = None;
        Ok(SyncGroupResponse {
            protocol_type,
            protocol_name: protocol,
            assignment: member.classic_assignment(),
            ..Default::default()
        })
    }

    pub(in crate::coordinator) fn heartbeat_mixed(
        &mut self,
        claim: MemberClaim<'_>,
        topics: Option<&TopicsByName>,
        settings: &Settings,
        now: Instant,
    ) -> Result<(), ErrorCode> {
        let member = self.consumers.hear_classic(claim, now)?;
        // The member may have joined with other topics while these were looked up.
        let topics = topics.filter(|topics| member.row.names.iter().all(|name| topics.contains_key(name)));
        if topics.is_some_and(|topics| member.subscribe(subscribed(&member.row.names, topics))) {
            self.consumers.needs_targets = true;
            self.consumers.changed.push(claim.member.to_owned());
        }
        if self.consumers.renew_targets(settings, now) {
            self.raise_epoch();
        }
        let free = self.consumers.free_for(claim.member);
        let member = self.consumers.find(claim.member, None)?;
        // Every rejoin stops an eager member, so wait until all its missing partitions are free.
        let can_complete = !free.is_empty() && member.target.difference(&member.assigned).eq(&free);
        let has_surplus = !member.revoking.is_empty() || !member.assigned.is_subset(&member.target);
        if member.row.epoch == self.row.generation && !can_complete && !has_surplus {
            member.join_due = None;
            return Ok(());
        }
        member.join_due = member.join_due.or(Some(now + member.rebalance_timeout()));
        Err(ErrorCode::RebalanceInProgress)
    }
}

impl Consumers {
    /// An upper bound on how much a join increases [`Self::bytes`].
    pub(crate) fn classic_growth(&self, join: &Join, topics: Option<&TopicsByName>) -> usize {
        let Some(named) = topics else { return 0 };
        let topics = subscribed(named.keys(), named);
        let bytes = member_bytes(join.group.len() + join.row.encoded_len(), named.len(), &topics);
        self.growth_to(&join.row.id, bytes, &topics)
    }

    /// Checks that the classic members, with this one added, could still form a classic group.
    fn check_fits(&self, row: &MemberRow, earlier_id: &str) -> Result<(), ErrorCode> {
        let others =
            || self.by_id.values().filter(|one| one.row.classic.is_some() && one.row.id != earlier_id);
        if !row.protocols.iter().any(|protocol| others().all(|other| offers(other, &protocol.name))) {
            return Err(ErrorCode::InconsistentGroupProtocol);
        }
        let bytes: usize = others().flat_map(Consumer::protocols).map(ProtocolRow::encoded_len).sum();
        if bytes + row.encoded_len() > MEMBER_BYTES_MAX {
            Err(ErrorCode::GroupMaxSizeReached)
        } else {
            Ok(())
        }
    }

    fn find_classic(&mut self, id: &str, instance: Option<&str>) -> Result<&mut Consumer, ErrorCode> {
        Some(self.find(id, instance)?)
            .filter(|member| member.row.classic.is_some())
            .ok_or(ErrorCode::UnknownMemberId)
    }

    fn hear_classic(&mut self, claim: MemberClaim<'_>, now: Instant) -> Result<&mut Consumer, ErrorCode> {
        let member = self.find_classic(claim.member, claim.instance)?;
        if claim.generation != member.row.epoch {
            return Err(ErrorCode::IllegalGeneration);
        }
        member.heard_at = now;
        member.is_in_doubt = false;
        Ok(member)
    }
}

/// The subscription of a classic member. A consumer sends the same topics and partitions with each of its
/// assignors, so the first protocol is enough.
pub(super) fn subscription_of(row: &MemberRow) -> Option<Subscription> {
    Subscription::read(&row.protocols.first()?.metadata)
}

pub(super) fn consumer_row(
    group: &str,
    row: MemberRow,
    subscription: &Subscription,
    epoch: i32,
) -> ConsumerRow {
    ConsumerRow {
        group: group.to_owned(),
        id: row.id,
        instance: row.instance,
        client_id: row.client_id,
        client_host: row.client_host,
        epoch,
        rebalance_timeout_ms: row.rebalance_timeout_ms,
        names: subscription.topics.iter().cloned().collect(),
        rack: subscription.rack.clone(),
        classic: Some(ClassicRow { session_timeout_ms: row.session_timeout_ms, protocols: row.protocols }),
        ..Default::default()
    }
}

/// The existing topics among `names`.
pub(super) fn subscribed<'a>(
    names: impl IntoIterator<Item = &'a String>,
    topics: &TopicsByName,
) -> SubscribedTopics {
    let find = |name: &String| topics.get(name)?.map(|(id, count)| (id, (name.clone(), count)));
    names.into_iter().filter_map(find).collect()
}

/// Converts topic names to topic ids, and drops the partitions of topics that do not exist.
pub(super) fn with_ids(partitions: &NamedPartitions, topics: &TopicsByName) -> Partitions {
    let found =
        partitions.iter().filter_map(|(name, indexes)| Some((topics.get(name)?.as_ref()?.0, indexes)));
    found.flat_map(|(id, indexes)| indexes.iter().map(move |index| (id, *index))).collect()
}

fn offers(member: &Consumer, protocol: &str) -> bool {
    member.protocols().iter().any(|one| one.name == protocol)
}
