//! `ElectLeaders`, `AlterPartitionReassignments` and `ListPartitionReassignments`.
//!
//! The cluster places replicas and leaders itself, and its moves are listed as reassignments. A request for
//! the current placement succeeds, and any other is rejected.

use phalanx_client::AccessAction;

use super::cluster::visible_partitions;
use crate::acl::operations::DESCRIBE_CLUSTER;
use crate::codec::ErrorCode;
use crate::codec::messages::*;
use crate::connection::Session;
use crate::error::Refusal;
use crate::health::Layout;

// Election types.
const PREFERRED: i8 = 0;
const UNCLEAN: i8 = 1;

pub(crate) async fn elect_leaders(session: &Session, request: ElectLeadersRequest) -> ElectLeadersResponse {
    match elect(session, request).await {
        Ok(topics) => ElectLeadersResponse { replica_election_results: topics, ..Default::default() },
        Err(refusal) => ElectLeadersResponse { error_code: refusal.code, ..Default::default() },
    }
}

async fn elect(
    session: &Session,
    request: ElectLeadersRequest,
) -> Result<Vec<ReassignableTopicResponse>, Refusal> {
    let impossible = match request.election_type {
        PREFERRED => ErrorCode::PreferredLeaderNotAvailable,
        UNCLEAN => ErrorCode::EligibleLeadersNotAvailable,
        _ => return Err(ErrorCode::InvalidRequest.into()),
    };
    let layout = Layout::read(session, true).await;
    let is_for_all = request.topic_partitions.is_none();
    let mut wanted = request.topic_partitions.unwrap_or_default();
    // The response to a request for all partitions has only those that need an election.
    if is_for_all {
        for (topic, mut partitions) in visible_partitions(session, None).await? {
            partitions.retain(|index| layout.shard(&topic, *index).is_unavailable);
            if !partitions.is_empty() {
                wanted.push(TopicPartitions { name: topic.name.clone(), partitions });
            }
        }
    }
    let mut topics = Vec::new();
    for TopicPartitions { name, partitions } in wanted {
        let topic = session.topic(&name).await;
        let answer = |index| {
            let Refusal { code, message } = match session.log_of(&topic, index, AccessAction::Manage) {
                Ok((topic, _)) if layout.shard(&topic, index).is_unavailable => {
                    Refusal::new(impossible, "a leader needs a majority of the replicas: see `phalanx check`")
                }
                Ok(_) => ErrorCode::ElectionNotNeeded.into(),
                Err(refusal) => refusal,
            };
            ReassignablePartitionResponse { partition_index: index, error_code: code, error_message: message }
        };
        topics.push(ReassignableTopicResponse {
            name,
            partitions: partitions.into_iter().map(answer).collect(),
        });
    }
    Ok(topics)
}

pub(crate) async fn alter(
    session: &Session,
    request: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    let layout = Layout::read(session, true).await;
    let allows_factor_change = request.allow_replication_factor_change;
    let mut response = AlterPartitionReassignmentsResponse {
        allow_replication_factor_change: allows_factor_change,
        ..Default::default()
    };
    for ReassignableTopic { name, partitions } in request.topics {
        let topic = session.topic(&name).await;
        let check = |index, mut wanted: Option<Vec<i32>>| {
            let (topic, _) = session.log_of(&topic, index, AccessAction::Manage)?;
            let shard = layout.shard(&topic, index);
            let mut target = shard.replicas.clone();
            target.retain(|node| !shard.removing.contains(node));
            wanted.iter_mut().for_each(|brokers| brokers.sort_unstable());
            let code = match wanted {
                None if !shard.is_moving() => return Err(ErrorCode::NoReassignmentInProgress.into()),
                Some(wanted) if wanted == target => return Ok(()),
                Some(wanted) if wanted.len() != target.len() && !allows_factor_change => {
                    ErrorCode::InvalidReplicationFactor
                }
                _ => ErrorCode::InvalidReplicaAssignment,
            };
            let advice = "Phalanx places replicas itself: use `phalanx cluster drain` or `rebalance`";
            Err(Refusal::new(code, advice))
        };
        let partitions = partitions.into_iter().map(
            |ReassignablePartition { partition_index: index, replicas: brokers }| {
                let (error_code, error_message) = Refusal::split(check(index, brokers));
                ReassignablePartitionResponse { partition_index: index, error_code, error_message }
            },
        );
        response.responses.push(ReassignableTopicResponse { name, partitions: partitions.collect() });
    }
    response
}

pub(crate) async fn list(
    session: &Session,
    request: ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    let mut topics = Vec::new();
    let listed = async {
        session.check_cluster_operation(&DESCRIBE_CLUSTER).await?;
        let layout = Layout::read(session, true).await;
        for (topic, mut indexes) in visible_partitions(session, request.topics).await? {
            indexes.retain(|index| layout.shard(&topic, *index).is_moving());
            let describe = |index| OngoingPartitionReassignment {
                partition_index: index,
                replicas: layout.partition(&topic, index).replica_nodes,
                adding_replicas: layout.shard(&topic, index).adding.clone(),
                removing_replicas: layout.shard(&topic, index).removing.clone(),
            };
            if !indexes.is_empty() {
                let partitions = indexes.into_iter().map(describe).collect();
                topics.push(OngoingTopicReassignment { name: topic.name.clone(), partitions });
            }
        }
        Ok(())
    };
    let (error_code, error_message) = Refusal::split(listed.await);
    ListPartitionReassignmentsResponse { throttle_time_ms: 0, error_code, error_message, topics }
}
