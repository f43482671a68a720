//! Describes share groups for `ShareGroupDescribe`, `ListGroups` and the console.

use std::collections::BTreeMap;

use super::group::{ShareGroup, ShareMember};
use super::{ShareGroups, not_found};
use crate::codec::messages::*;
use crate::coordinator::Coordinator;
use crate::coordinator::snapshot::{GroupSnapshot, TopicUse};
use crate::error::Refusal;

const PROTOCOL_TYPE: &str = "share";
const ASSIGNOR: &str = "simple";

impl Coordinator {
    pub(crate) fn describe_share_group(&self, id: &str) -> Result<DescribedShareGroup, Refusal> {
        self.state.lock().shares.by_id.get(id).map(ShareGroup::describe).ok_or_else(|| not_found(id))
    }

    pub(crate) fn list_share_groups(&self) -> Vec<ListedGroup> {
        let list = |(id, group): (&String, &ShareGroup)| ListedGroup {
            group_id: id.clone(),
            protocol_type: PROTOCOL_TYPE.to_owned(),
            group_state: group.state().to_owned(),
            group_type: PROTOCOL_TYPE.to_owned(),
        };
        self.state.lock().shares.by_id.iter().map(list).collect()
    }
}

impl ShareGroups {
    pub(crate) fn snapshot(&self, id: &str) -> Option<GroupSnapshot> {
        let group = self.by_id.get(id)?;
        let mut topics: BTreeMap<String, TopicUse> = BTreeMap::new();
        for (topic_id, topic) in &group.topics {
            topics.entry(topic.name.clone()).or_default().shared_ids.push(*topic_id);
        }
        let mut members = Vec::new();
        for ShareGroupMember { member_id: member, client_id, client_host, assignment, .. } in
            group.describe().members
        {
            for DescribedTopicPartitions { topic_name: name, partitions, .. } in assignment.topic_partitions {
                let owners = &mut topics.entry(name).or_default().owners;
                partitions.iter().for_each(|index| owners.entry(*index).or_default().push(members.len()));
            }
            members.push(DescribedGroupMember {
                member_id: member,
                client_id,
                client_host,
                ..Default::default()
            });
        }
        Some(GroupSnapshot {
            id: id.to_owned(),
            state: group.state(),
            generation: group.epoch,
            has_consumer_protocol: false,
            is_share_group: true,
            described: DescribedGroup {
                protocol_type: PROTOCOL_TYPE.to_owned(),
                protocol_data: ASSIGNOR.to_owned(),
                members,
                ..Default::default()
            },
            topics,
        })
    }
}

impl ShareGroup {
    fn describe(&self) -> DescribedShareGroup {
        let with_name = |TopicIdPartitions { topic_id: id, partitions }| {
            Some(DescribedTopicPartitions {
                topic_id: id,
                topic_name: self.topics.get(&id)?.name.clone(),
                partitions,
            })
        };
        let members = self.members.values().map(|ShareMember { row, .. }| ShareGroupMember {
            member_id: row.id.clone(),
            rack_id: row.rack.clone(),
            member_epoch: row.epoch,
            client_id: row.client_id.clone(),
            client_host: row.client_host.clone(),
            subscribed_topic_names: row.names.clone(),
            assignment: DescribedAssignment {
                topic_partitions: row.assignment().into_iter().filter_map(with_name).collect(),
            },
        });
        DescribedShareGroup {
            group_state: self.state().to_owned(),
            group_epoch: self.epoch,
            assignment_epoch: self.epoch,
            assignor_name: ASSIGNOR.to_owned(),
            members: members.collect(),
            ..Default::default()
        }
    }
}
