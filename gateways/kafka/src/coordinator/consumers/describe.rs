//! Describes groups of the consumer protocol for `ConsumerGroupDescribe` and `DescribeGroups`.

use std::collections::HashMap;

use super::member::{Consumer, by_topic};
use super::{Consumers, PAUSE_EPOCH, PROTOCOL_TYPE};
use crate::codec::messages::*;
use crate::coordinator::embedded::Subscription;

impl Consumers {
    /// Kafka's name for the state of the group, given the group epoch.
    pub(crate) fn state(&self, epoch: i32) -> &'static str {
        let is_settled =
            |one: &Consumer| [epoch, PAUSE_EPOCH].contains(&one.row.epoch) && one.assigned == one.target;
        if self.is_empty() {
            "Empty"
        } else if self.needs_targets {
            "Assigning"
        } else if self.by_id.values().all(is_settled) {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    pub(super) fn describe(&self, epoch: i32) -> DescribedConsumerGroup {
        let topics: HashMap<_, _> = self.by_id.values().flat_map(|member| &member.topics).collect();
        let with_name = |TopicIdPartitions { topic_id: id, partitions }| {
            Some(DescribedTopicPartitions {
                topic_id: id,
                topic_name: topics.get(&id)?.0.clone(),
                partitions,
            })
        };
        let with_names = |partitions| DescribedAssignment {
            topic_partitions: by_topic(partitions).into_iter().filter_map(with_name).collect(),
        };
        let members = self.by_id.values().map(|Consumer { row, assigned, target, .. }| ConsumerGroupMember {
            member_id: row.id.clone(),
            instance_id: row.instance.clone(),
            member_epoch: row.epoch,
            client_id: row.client_id.clone(),
            client_host: row.client_host.clone(),
            subscribed_topic_names: row.names.clone(),
            subscribed_topic_regex: Some(row.pattern.clone()),
            assignment: with_names(assigned),
            target_assignment: with_names(target),
            rack_id: row.rack.clone(),
            member_type: i8::from(row.classic.is_none()),
        });
        DescribedConsumerGroup {
            group_state: self.state(epoch).to_owned(),
            group_epoch: epoch,
            assignment_epoch: epoch,
            assignor_name: self.assignor.name().to_owned(),
            members: members.collect(),
            ..Default::default()
        }
    }

    /// Describes the group for tools that know only `DescribeGroups`, and would otherwise consider it unused.
    pub(crate) fn describe_as_classic(&self, epoch: i32) -> DescribedGroup {
        let group = self.describe(epoch);
        let members =
            group.members.into_iter().zip(self.by_id.values()).map(|(one, member)| DescribedGroupMember {
                member_metadata: Subscription::write(&one.subscribed_topic_names),
                member_assignment: member.classic_assignment(),
                member_id: one.member_id,
                group_instance_id: one.instance_id,
                client_id: one.client_id,
                client_host: one.client_host,
            });
        DescribedGroup {
            group_state: if group.group_state == "Stable" {
                group.group_state
            } else {
                "CompletingRebalance".to_owned()
            },
            protocol_type: PROTOCOL_TYPE.to_owned(),
            protocol_data: group.assignor_name,
            members: members.collect(),
            ..Default::default()
        }
    }
}
