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
            group: id.clone(),
            protocol_type: PROTOCOL_TYPE.to_owned(),
            state: group.state().to_owned(),
            kind: PROTOCOL_TYPE.to_owned(),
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
        for DescribedShareMember { member, client_id, client_host, assignment, .. } in
            group.describe().members
        {
            for AssignedTopic { name, partitions, .. } in assignment.topics {
                let owners = &mut topics.entry(name).or_default().owners;
                partitions.iter().for_each(|index| owners.entry(*index).or_default().push(members.len()));
            }
            members.push(DescribedMember { member, client_id, client_host, ..Default::default() });
        }
        Some(GroupSnapshot {
            id: id.to_owned(),
            state: group.state(),
            generation: group.epoch,
            has_consumer_protocol: false,
            is_share_group: true,
            described: DescribedGroup {
                protocol_type: PROTOCOL_TYPE.to_owned(),
                protocol: ASSIGNOR.to_owned(),
                members,
                ..Default::default()
            },
            topics,
        })
    }
}

impl ShareGroup {
    fn describe(&self) -> DescribedShareGroup {
        let with_name = |PartitionsById { id, partitions }| {
            Some(AssignedTopic { id, name: self.topics.get(&id)?.name.clone(), partitions })
        };
        let members = self.members.values().map(|ShareMember { row, .. }| DescribedShareMember {
            member: row.id.clone(),
            rack: row.rack.clone(),
            epoch: row.epoch,
            client_id: row.client_id.clone(),
            client_host: row.client_host.clone(),
            topics: row.names.clone(),
            assignment: DescribedAssignment {
                topics: row.assignment().into_iter().filter_map(with_name).collect(),
            },
        });
        DescribedShareGroup {
            state: self.state().to_owned(),
            epoch: self.epoch,
            assignment_epoch: self.epoch,
            assignor: ASSIGNOR.to_owned(),
            members: members.collect(),
            ..Default::default()
        }
    }
}
