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

    pub(super) fn describe(&self, epoch: i32) -> DescribedConsumers {
        let topics: HashMap<_, _> = self.by_id.values().flat_map(|member| &member.topics).collect();
        let with_name = |PartitionsById { id, partitions }| {
            Some(AssignedTopic { id, name: topics.get(&id)?.0.clone(), partitions })
        };
        let with_names = |partitions| DescribedAssignment {
            topics: by_topic(partitions).into_iter().filter_map(with_name).collect(),
        };
        let members = self.by_id.values().map(|Consumer { row, assigned, target, .. }| DescribedConsumer {
            member: row.id.clone(),
            instance: row.instance.clone(),
            epoch: row.epoch,
            client_id: row.client_id.clone(),
            client_host: row.client_host.clone(),
            topics: row.names.clone(),
            pattern: Some(row.pattern.clone()),
            assignment: with_names(assigned),
            target: with_names(target),
            rack: row.rack.clone(),
            kind: i8::from(row.classic.is_none()),
        });
        DescribedConsumers {
            state: self.state(epoch).to_owned(),
            epoch,
            assignment_epoch: epoch,
            assignor: self.assignor.name().to_owned(),
            members: members.collect(),
            ..Default::default()
        }
    }

    /// Describes the group for tools that know only `DescribeGroups`, and would otherwise consider it unused.
    pub(crate) fn describe_as_classic(&self, epoch: i32) -> DescribedGroup {
        let group = self.describe(epoch);
        let members =
            group.members.into_iter().zip(self.by_id.values()).map(|(one, member)| DescribedMember {
                metadata: Subscription::write(&one.topics),
                assignment: member.classic_assignment(),
                member: one.member,
                instance: one.instance,
                client_id: one.client_id,
                client_host: one.client_host,
            });
        DescribedGroup {
            state: if group.state == "Stable" { group.state } else { "CompletingRebalance".to_owned() },
            protocol_type: PROTOCOL_TYPE.to_owned(),
            protocol: group.assignor,
            members: members.collect(),
            ..Default::default()
        }
    }
}
