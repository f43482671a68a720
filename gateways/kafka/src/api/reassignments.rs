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
        Ok(topics) => ElectLeadersResponse { topics, ..Default::default() },
        Err(refusal) => ElectLeadersResponse { error: refusal.code, ..Default::default() },
    }
}

async fn elect(session: &Session, request: ElectLeadersRequest) -> Result<Vec<TopicOutcomes>, Refusal> {
    let impossible = match request.kind {
        PREFERRED => ErrorCode::PreferredLeaderNotAvailable,
        UNCLEAN => ErrorCode::EligibleLeadersNotAvailable,
        _ => return Err(ErrorCode::InvalidRequest.into()),
    };
    let layout = Layout::read(session, true).await;
    let is_for_all = request.topics.is_none();
    let mut wanted = request.topics.unwrap_or_default();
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
            PartitionOutcome { index, error: code, message }
        };
        topics.push(TopicOutcomes { name, partitions: partitions.into_iter().map(answer).collect() });
    }
    Ok(topics)
}

pub(crate) async fn alter(
    session: &Session,
    request: AlterReassignmentsRequest,
) -> AlterReassignmentsResponse {
    let layout = Layout::read(session, true).await;
    let allows_factor_change = request.allows_factor_change;
    let mut response = AlterReassignmentsResponse { allows_factor_change, ..Default::default() };
    for WantedTopicReplicas { name, partitions } in request.topics {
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
        let partitions = partitions.into_iter().map(|WantedReplicas { index, brokers }| {
            let (error, message) = Refusal::split(check(index, brokers));
            PartitionOutcome { index, error, message }
        });
        response.topics.push(TopicOutcomes { name, partitions: partitions.collect() });
    }
    response
}

pub(crate) async fn list(session: &Session, request: ListReassignmentsRequest) -> ListReassignmentsResponse {
    let mut topics = Vec::new();
    let listed = async {
        session.check_cluster_operation(&DESCRIBE_CLUSTER).await?;
        let layout = Layout::read(session, true).await;
        for (topic, mut indexes) in visible_partitions(session, request.topics).await? {
            indexes.retain(|index| layout.shard(&topic, *index).is_moving());
            let describe = |index| Reassignment {
                index,
                replicas: layout.partition(&topic, index).replicas,
                adding: layout.shard(&topic, index).adding.clone(),
                removing: layout.shard(&topic, index).removing.clone(),
            };
            if !indexes.is_empty() {
                let partitions = indexes.into_iter().map(describe).collect();
                topics.push(TopicReassignments { name: topic.name.clone(), partitions });
            }
        }
        Ok(())
    };
    let (error, message) = Refusal::split(listed.await);
    ListReassignmentsResponse { throttle_ms: 0, error, message, topics }
}
