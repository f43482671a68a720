//! A member of a group of the consumer protocol, and its journal row.

use std::collections::BTreeMap;
use std::mem::take;
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use tokio::time::Instant;

use super::{Heartbeat, JOIN_EPOCH, Partitions, SubscribedTopics};
use crate::codec::Uuid;
use crate::codec::messages::TopicIdPartitions;
use crate::coordinator::embedded::{ClassicAssignment, Subscription};
use crate::coordinator::join::CLIENT_ID_BYTES_MAX;
use crate::coordinator::rows::{ConsumerRow, ConsumerTopicRow, ProtocolRow};

/// Approximate memory of one entry of a set or a map, excluding its strings.
const ENTRY_BYTES: usize = 64;
/// Approximate memory of one partition: an entry each in a target, an assignment and the epochs.
pub(super) const PARTITION_BYTES: usize = 3 * ENTRY_BYTES;

pub(super) struct Consumer {
    /// The member's journal row, with an empty `topics` field.
    pub(super) row: ConsumerRow,
    pub(super) topics: SubscribedTopics,
    pub(super) target: Partitions,
    /// The partitions that the member has been assigned.
    pub(super) assigned: Partitions,
    /// The partitions that the member was told to revoke, and may still be reading.
    pub(super) revoking: Partitions,
    pub(super) revoking_since: Instant,
    pub(super) heard_at: Instant,
    /// The epoch in which the member received each assigned or revoking partition (KIP-1251).
    pub(super) epochs: BTreeMap<(Uuid, i32), i32>,
    /// The deadline for `JoinGroup` of a classic member that was told of a rebalance.
    pub(super) join_due: Option<Instant>,
    /// The deadline for `SyncGroup` of a classic member that has joined.
    pub(super) sync_due: Option<Instant>,
    /// Whether the member was restored from a classic group's row, which may lack a later incarnation of this
    /// static member.
    pub(super) is_in_doubt: bool,
}

impl Consumer {
    /// Restores a member from its row. Its timeouts restart at `now`.
    pub(super) fn from_row(mut row: ConsumerRow, now: Instant) -> Self {
        let mut topics = SubscribedTopics::new();
        let mut assigned = Partitions::new();
        let mut revoking = Partitions::new();
        let mut epochs = BTreeMap::new();
        for topic in take(&mut row.topics) {
            let id = Uuid::from(topic.id_high) << 64 | Uuid::from(topic.id_low);
            assigned.extend(topic.assigned.iter().map(|index| (id, *index)));
            revoking.extend(topic.revoking.iter().map(|index| (id, *index)));
            let held = topic.assigned.iter().chain(&topic.revoking).map(|index| (id, *index));
            // An older row has no epochs. The member epoch is an upper bound for each.
            epochs.extend(held.zip(topic.epochs.into_iter().chain(std::iter::repeat(row.epoch))));
            if !topic.name.is_empty() {
                topics.insert(id, (topic.name, topic.partition_count));
            }
        }
        Self {
            row,
            topics,
            target: assigned.clone(),
            assigned,
            revoking,
            revoking_since: now,
            heard_at: now,
            epochs,
            join_due: None,
            sync_due: None,
            is_in_doubt: false,
        }
    }

    /// The member's journal row. Without `has_details`, it has only the fields of feature level 9.
    pub(super) fn to_row(&self, has_details: bool) -> ConsumerRow {
        let mut rows: BTreeMap<Uuid, ConsumerTopicRow> = BTreeMap::new();
        for (id, (name, partition_count)) in self.topics.clone() {
            rows.insert(id, ConsumerTopicRow { name, partition_count, ..Default::default() });
        }
        self.assigned.iter().for_each(|(id, index)| rows.entry(*id).or_default().assigned.push(*index));
        self.revoking.iter().for_each(|(id, index)| rows.entry(*id).or_default().revoking.push(*index));
        for held in self.held().filter(|_| has_details) {
            rows.entry(held.0).or_default().epochs.push(*self.epochs.get(held).unwrap_or(&self.row.epoch));
        }
        let rack = self.row.rack.clone().filter(|_| has_details);
        let topics = rows.into_iter().map(|(id, row)| ConsumerTopicRow {
            id_high: (id >> 64) as u64,
            id_low: id as u64,
            ..row
        });
        ConsumerRow { topics: topics.collect(), rack, ..self.row.clone() }
    }

    /// Applies the fields of a heartbeat to the member. Returns whether anything changed.
    pub(super) fn update(&mut self, heartbeat: Heartbeat<'_>) -> bool {
        let Heartbeat { request, topics, client_id, client_host, .. } = heartbeat;
        let mut row = self.row.clone();
        if request.member_epoch == JOIN_EPOCH {
            row = ConsumerRow {
                group: request.group_id,
                id: request.member_id,
                instance: request.instance_id,
                client_id: client_id[..client_id.floor_char_boundary(CLIENT_ID_BYTES_MAX)].to_owned(),
                client_host,
                epoch: row.epoch,
                ..Default::default()
            };
        }
        row.rebalance_timeout_ms =
            u32::try_from(request.rebalance_timeout_ms).unwrap_or(row.rebalance_timeout_ms);
        row.names = request.subscribed_topic_names.unwrap_or(row.names);
        row.pattern = request.subscribed_topic_regex.unwrap_or(row.pattern);
        row.rack = request.rack_id.or(row.rack);
        row.assignor = request.server_assignor.or(row.assignor);
        let is_changed = row != self.row;
        self.row = row;
        topics.is_some_and(|topics| self.subscribe(topics)) || is_changed
    }

    /// Sets the subscribed topics. Returns whether the topics or their partition counts changed.
    pub(super) fn subscribe(&mut self, topics: SubscribedTopics) -> bool {
        if topics == self.topics {
            return false;
        }
        // Revoke unsubscribed topics without waiting for the assignor.
        self.target.retain(|(id, _)| topics.contains_key(id));
        self.topics = topics;
        true
    }

    /// The partitions that the member may be reading: those assigned and those being revoked.
    pub(super) fn held(&self) -> impl Iterator<Item = &(Uuid, i32)> {
        self.assigned.iter().chain(&self.revoking)
    }

    /// Whether the member has owned this partition without interruption since `epoch`.
    pub(super) fn has_held_since(&self, partition: (Uuid, i32), epoch: i32) -> bool {
        (self.assigned.contains(&partition) || self.revoking.contains(&partition))
            && self.epochs.get(&partition).is_some_and(|since| *since <= epoch)
    }

    /// The member's assignment, encoded as the leader of a classic group would encode it.
    pub(super) fn classic_assignment(&self) -> Bytes {
        let subscription = self.protocols().first().and_then(|first| Subscription::read(&first.metadata));
        let with_name = |TopicIdPartitions { topic_id: id, partitions }| {
            Some((self.topics.get(&id)?.0.clone(), partitions))
        };
        let partitions = by_topic(&self.assigned).into_iter().filter_map(with_name).collect();
        ClassicAssignment::write(subscription.map_or(0, |read| read.version), &partitions)
    }

    /// The protocols that the member supports. Empty unless it is a classic member.
    pub(super) fn protocols(&self) -> &[ProtocolRow] {
        self.row.classic.as_ref().map_or(&[], |classic| &classic.protocols)
    }

    pub(super) fn rebalance_timeout(&self) -> Duration {
        Duration::from_millis(self.row.rebalance_timeout_ms.into())
    }

    /// Whether the member has missed its session timeout or a rebalance deadline. A classic member has its
    /// own session timeout, which overrides `session_timeout`.
    pub(super) fn is_late(&self, session_timeout: Duration, now: Instant) -> bool {
        let own =
            self.row.classic.as_ref().map(|classic| Duration::from_millis(classic.session_timeout_ms.into()));
        now >= self.heard_at + own.unwrap_or(session_timeout)
            || !self.revoking.is_empty() && now >= self.revoking_since + self.rebalance_timeout()
            || self.join_due.into_iter().chain(self.sync_due).any(|due| now >= due)
    }

    /// Approximate memory of the member, excluding its partitions.
    pub(super) fn bytes(&self) -> usize {
        member_bytes(self.row.encoded_len() + self.row.id.len(), self.row.names.len(), &self.topics)
    }
}

/// [`Consumer::bytes`] of a member with `text_bytes` of strings and `name_count` subscribed topic names.
pub(super) fn member_bytes(text_bytes: usize, name_count: usize, topics: &SubscribedTopics) -> usize {
    let topic_bytes: usize = topics.values().map(|(name, _)| ENTRY_BYTES + name.len()).sum();
    size_of::<Consumer>() + text_bytes + ENTRY_BYTES * name_count + topic_bytes
}

pub(super) fn by_topic(partitions: &Partitions) -> Vec<TopicIdPartitions> {
    let mut topics: BTreeMap<Uuid, Vec<i32>> = BTreeMap::new();
    partitions.iter().for_each(|(id, index)| topics.entry(*id).or_default().push(*index));
    topics.into_iter().map(|(id, partitions)| TopicIdPartitions { topic_id: id, partitions }).collect()
}
