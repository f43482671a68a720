//! A copy of one group, which can be compared with the partitions without the coordinator's lock.

use std::collections::BTreeMap;

use super::Coordinator;
use super::consumers::PROTOCOL_TYPE;
use super::embedded::ClassicAssignment;
use super::group::Group;
use crate::codec::Uuid;
use crate::codec::messages::DescribedGroup;

pub(crate) struct GroupSnapshot {
    pub(crate) id: String,
    pub(crate) state: &'static str,
    pub(crate) generation: i32,
    pub(crate) has_consumer_protocol: bool,
    pub(crate) is_share_group: bool,
    pub(crate) described: DescribedGroup,
    /// The topics for which the group has an offset or an assignment.
    pub(crate) topics: BTreeMap<String, TopicUse>,
}

/// A group's commits and owners in one topic. The maps are keyed by partition.
#[derive(Default)]
pub(crate) struct TopicUse {
    pub(crate) commits: BTreeMap<i32, Commit>,
    /// The members that own each partition, as indexes into the group's members.
    pub(crate) owners: BTreeMap<i32, Vec<usize>>,
    /// The ids of the topics with this name for which a share group has stores instead of commits.
    pub(crate) shared_ids: Vec<Uuid>,
}

#[derive(Clone, Copy)]
pub(crate) struct Commit {
    pub(crate) topic_id: u64,
    pub(crate) offset: u64,
    /// When the offset was committed. `None` for a share group.
    pub(crate) time_ms: Option<u64>,
}

impl Coordinator {
    pub(crate) fn snapshot(&self, id: &str) -> Option<GroupSnapshot> {
        let state = self.state.lock();
        state.groups.get(id).map(GroupSnapshot::of).or_else(|| state.shares.snapshot(id))
    }

    /// Snapshots of all groups, sorted by id. The lock is released between groups, so clients are not
    /// blocked.
    pub(crate) fn snapshots(&self) -> impl Iterator<Item = GroupSnapshot> {
        let mut ids: Vec<String> = self.state.lock().groups.keys().cloned().collect();
        ids.extend(self.state.lock().shares.ids().cloned());
        ids.sort_unstable();
        ids.into_iter().filter_map(|id| self.snapshot(&id))
    }
}

impl GroupSnapshot {
    fn of(group: &Group) -> Self {
        let mut topics: BTreeMap<String, TopicUse> = BTreeMap::new();
        for row in group.offsets.values() {
            // Clients treat a negative offset as no offset.
            let Ok(offset) = u64::try_from(row.offset) else { continue };
            let commit = Commit { topic_id: row.topic_id, offset, time_ms: Some(row.committed_ms) };
            topics.entry(row.topic.clone()).or_default().commits.insert(row.partition, commit);
        }
        let described = group.describe();
        // Other protocol types, such as Kafka Connect's, assign something other than partitions.
        let consumers = described.members.iter().filter(|_| described.protocol_type == PROTOCOL_TYPE);
        for (position, member) in consumers.enumerate() {
            for (topic, partitions) in
                ClassicAssignment::read(&member.member_assignment).unwrap_or_default().partitions
            {
                let owned = partitions.into_iter().map(|partition| (partition, vec![position]));
                topics.entry(topic).or_default().owners.extend(owned);
            }
        }
        Self {
            id: group.row.id.clone(),
            state: group.state(),
            generation: group.row.generation,
            has_consumer_protocol: group.row.has_consumer_protocol,
            is_share_group: false,
            described,
            topics,
        }
    }
}
