//! Validates the replication factors and replica assignments that clients request.
//!
//! They are validated as in Kafka, but the cluster places replicas itself.

use phalanx_gateway::LogLimit;

use super::repeated;
use crate::codec::ErrorCode;
use crate::codec::messages::CreatableTopic;
use crate::connection::Session;
use crate::error::Refusal;

/// A replication factor up to this is accepted in any cluster, so that production settings work on a
/// developer's single node.
pub(super) const USUAL_REPLICAS: usize = 3;

/// The cluster's replication factor, or 1 while this node does not know its cluster yet.
pub(super) async fn replication_factor(session: &Session) -> usize {
    session.gateway.health.current().await.replication_factor().unwrap_or(1)
}

pub(super) async fn check_new_topic(session: &Session, topic: &CreatableTopic) -> Result<(), Refusal> {
    if topic.assignments.is_empty() {
        return match topic.replication_factor {
            -1 => Ok(()),
            1.. => check_factor(session, topic.replication_factor as usize).await,
            _ => Err(Refusal::new(
                ErrorCode::InvalidReplicationFactor,
                "the replication factor must be positive or -1",
            )),
        };
    }
    if topic.num_partitions != -1 || topic.replication_factor != -1 {
        let message = "with an assignment, the partition count and the replication factor must be -1";
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    let mut indexes: Vec<i32> = topic.assignments.iter().map(|one| one.partition_index).collect();
    indexes.sort_unstable();
    if !indexes.into_iter().eq(0..topic.assignments.len() as i32) {
        return Err(invalid("the partitions must be numbered from 0 on, each once"));
    }
    let lists: Vec<&[i32]> = topic.assignments.iter().map(|one| &one.broker_ids[..]).collect();
    check_lists(session, &topic.name, &lists).await
}

/// Validates a manual replica assignment. `lists` has the broker ids of each new partition.
pub(super) async fn check_lists(session: &Session, topic: &str, lists: &[&[i32]]) -> Result<(), Refusal> {
    static LOG_LIMIT: LogLimit = LogLimit::new();
    let Some(first) = lists.first() else { return Ok(()) };
    let health = session.gateway.health.current().await;
    for brokers in lists {
        if brokers.is_empty() || brokers.len() != first.len() {
            return Err(invalid("all partitions must have the same number of replicas, and at least one"));
        }
        if let Some(id) = brokers.iter().find(|id| health.node(**id).is_none()) {
            return Err(invalid(format!("the assignment has broker {id}, and there is no such node")));
        }
        if let Some(id) = repeated(brokers.iter()).first() {
            return Err(invalid(format!("the assignment has broker {id} twice for one partition")));
        }
    }
    check_factor(session, first.len()).await?;
    if let Some(silent) = LOG_LIMIT.admit() {
        tracing::warn!(topic, silent, "a Kafka client assigns replicas, but the cluster places them itself");
    }
    Ok(())
}

pub(super) fn invalid(why: impl Into<String>) -> Refusal {
    Refusal::new(ErrorCode::InvalidReplicaAssignment, why)
}

async fn check_factor(session: &Session, wanted: usize) -> Result<(), Refusal> {
    static LOG_LIMIT: LogLimit = LogLimit::new();
    if wanted <= USUAL_REPLICAS || wanted <= replication_factor(session).await {
        return Ok(());
    }
    if wanted > session.gateway.health.current().await.nodes.len() {
        let message = "the cluster has fewer nodes than this replication factor";
        return Err(Refusal::new(ErrorCode::InvalidReplicationFactor, message));
    }
    if let Some(silent) = LOG_LIMIT.admit() {
        tracing::warn!(wanted, silent, "a Kafka topic gets only cluster.replicas, fewer than requested");
    }
    Ok(())
}
