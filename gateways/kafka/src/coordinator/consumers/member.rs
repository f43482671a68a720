//! One member, and its row.

use std::collections::BTreeMap;
use std::mem::take;
use std::time::Duration;

use tokio::time::Instant;

use super::{Heartbeat, JOIN_EPOCH, Partitions, SubscribedTopics};
use crate::codec::Uuid;
use crate::codec::messages::PartitionsById;
use crate::coordinator::membership::CLIENT_ID_BYTES_MAX;
use crate::coordinator::rows::{ConsumerRow, ConsumerTopicRow};

pub(super) struct Consumer {
    /// Without its topics.
    pub(super) row: ConsumerRow,
    pub(super) topics: SubscribedTopics,
    pub(super) target: Partitions,
    /// What it is told to read.
    pub(super) assigned: Partitions,
    /// What it was told to give up, and may still read.
    pub(super) revoking: Partitions,
    pub(super) revoking_since: Instant,
    pub(super) heard_at: Instant,
}

impl Consumer {
    /// Its timeouts begin anew.
    pub(super) fn from_row(mut row: ConsumerRow, now: Instant) -> Self {
        let (mut topics, mut assigned, mut revoking) =
            (SubscribedTopics::new(), Partitions::new(), Partitions::new());
        for topic in take(&mut row.topics) {
            let id = Uuid::from(topic.id_high) << 64 | Uuid::from(topic.id_low);
            assigned.extend(topic.assigned.iter().map(|index| (id, *index)));
            revoking.extend(topic.revoking.iter().map(|index| (id, *index)));
            if !topic.name.is_empty() {
                topics.insert(id, (topic.name, topic.partition_count));
            }
        }
        Self { row, topics, target: assigned.clone(), assigned, revoking, revoking_since: now, heard_at: now }
    }

    pub(super) fn to_row(&self) -> ConsumerRow {
        let mut rows: BTreeMap<Uuid, ConsumerTopicRow> = BTreeMap::new();
        for (id, (name, partition_count)) in self.topics.clone() {
            rows.insert(id, ConsumerTopicRow { name, partition_count, ..Default::default() });
        }
        self.assigned.iter().for_each(|(id, index)| rows.entry(*id).or_default().assigned.push(*index));
        self.revoking.iter().for_each(|(id, index)| rows.entry(*id).or_default().revoking.push(*index));
        let topics = rows.into_iter().map(|(id, row)| ConsumerTopicRow {
            id_high: (id >> 64) as u64,
            id_low: id as u64,
            ..row
        });
        ConsumerRow { topics: topics.collect(), ..self.row.clone() }
    }

    /// Takes what a heartbeat says about the member. Returns whether any of it is new.
    pub(super) fn update(&mut self, heartbeat: Heartbeat<'_>) -> bool {
        let Heartbeat { request, topics, client_id, client_host } = heartbeat;
        let mut row = self.row.clone();
        if request.epoch == JOIN_EPOCH {
            row = ConsumerRow {
                group: request.group,
                id: request.member,
                instance: request.instance,
                client_id: client_id[..client_id.floor_char_boundary(CLIENT_ID_BYTES_MAX)].to_owned(),
                client_host,
                epoch: row.epoch,
                ..Default::default()
            };
        }
        row.rebalance_timeout_ms =
            u32::try_from(request.rebalance_timeout_ms).unwrap_or(row.rebalance_timeout_ms);
        row.names = request.topics.unwrap_or(row.names);
        row.pattern = request.pattern.unwrap_or(row.pattern);
        row.assignor = request.assignor.or(row.assignor);
        let is_changed = row != self.row || topics.as_ref().is_some_and(|topics| *topics != self.topics);
        self.row = row;
        if let Some(topics) = topics {
            // It gives up the topics that it has left without waiting for the assignor.
            self.target.retain(|(id, _)| topics.contains_key(id));
            self.topics = topics;
        }
        is_changed
    }

    pub(super) fn is_late(&self, session_timeout: Duration, now: Instant) -> bool {
        let rebalance_timeout = Duration::from_millis(self.row.rebalance_timeout_ms.into());
        now >= self.heard_at + session_timeout
            || !self.revoking.is_empty() && now >= self.revoking_since + rebalance_timeout
    }
}

pub(super) fn by_topic(partitions: &Partitions) -> Vec<PartitionsById> {
    let mut topics: BTreeMap<Uuid, Vec<i32>> = BTreeMap::new();
    partitions.iter().for_each(|(id, index)| topics.entry(*id).or_default().push(*index));
    topics.into_iter().map(|(id, partitions)| PartitionsById { id, partitions }).collect()
}
