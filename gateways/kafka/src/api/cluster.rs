//! What tools call about brokers and replicas.
//!
//! The cluster places replicas and leaders itself. A call that asks for what is so already succeeds, and any
//! other is refused.

use std::collections::{BTreeSet, HashMap};

use phalanx_client::AccessAction;

use super::acls::cluster_operations;
use super::{in_order, metadata};
use crate::codec::ErrorCode;
use crate::codec::messages::*;
use crate::connection::Session;
use crate::error::Refusal;

/// The only log directory of each broker. Clients are not told the real one.
const LOG_DIR: &str = "/phalanx";
/// The type of endpoint that is no controller of KRaft.
const BROKERS: i8 = 1;

pub(crate) async fn describe(session: &Session, request: DescribeClusterRequest) -> DescribeClusterResponse {
    if request.endpoint_type != BROKERS {
        let message = Some("there are only brokers: use bootstrap.servers".to_owned());
        return DescribeClusterResponse {
            error: ErrorCode::MismatchedEndpointType,
            message,
            ..Default::default()
        };
    }
    let (settings, view) = (&session.gateway.settings, session.gateway.brokers.view(session.network).await);
    let brokers = view.listed().map(|one| DescribedBroker {
        id: one.id,
        host: one.host.clone(),
        port: one.port.into(),
        rack: None,
    });
    DescribeClusterResponse {
        cluster_id: settings.cluster_id.clone(),
        controller: view.coordinator.as_ref().map_or(settings.broker_id, |broker| broker.id),
        brokers: brokers.collect(),
        operations: cluster_operations(session, request.with_operations),
        ..Default::default()
    }
}

pub(crate) async fn describe_log_dirs(
    session: &Session,
    request: DescribeLogDirsRequest,
) -> DescribeLogDirsResponse {
    let mut dir = LogDir { path: LOG_DIR.to_owned(), ..Default::default() };
    match sizes(session, request.topics).await {
        Ok(topics) => dir.topics = topics,
        Err(refusal) => dir.error = refusal.code,
    }
    DescribeLogDirsResponse { dirs: vec![dir], ..Default::default() }
}

/// Of the partitions that the caller may see, and whose metadata names this broker as a replica.
async fn sizes(session: &Session, wanted: Option<Vec<TopicPartitions>>) -> Result<Vec<TopicSizes>, Refusal> {
    let gateway = &session.gateway;
    let (view, shards) = (gateway.brokers.view(session.network).await, gateway.topics.shards().await);
    let mut named: HashMap<&str, BTreeSet<i32>> = HashMap::new();
    wanted.iter().flatten().for_each(|topic| named.entry(&topic.name).or_default().extend(&topic.partitions));
    let mut topics = Vec::new();
    for topic in &gateway.topics.list().await? {
        let is_shown = |index: &i32| {
            (wanted.is_none() || named.get(topic.name.as_str()).is_some_and(|named| named.contains(index)))
                && session.allows(AccessAction::Observe, &topic.log_name(*index), None)
                && metadata::partition(session, topic, *index, &view, &shards)
                    .replicas
                    .contains(&gateway.settings.broker_id)
        };
        let read = |index| async move {
            match session.client.admin().topic_info(&topic.log_name(index)).await {
                Ok(info) => Some(Ok(PartitionSize { index, bytes: info.bytes as i64, ..Default::default() })),
                Err(error) => (!error.is_queue_missing()).then_some(Err(error)),
            }
        };
        let shown: Vec<i32> = (0..topic.partitions).filter(is_shown).collect();
        let partitions: Vec<_> =
            in_order(shown.into_iter().map(read)).await.into_iter().flatten().collect::<Result<_, _>>()?;
        if !partitions.is_empty() {
            topics.push(TopicSizes { name: topic.name.clone(), partitions });
        }
    }
    Ok(topics)
}

pub(crate) async fn alter_log_dirs(
    session: &Session,
    request: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    let mut response = AlterReplicaLogDirsResponse::default();
    for WantedLogDir { path, topics } in request.dirs {
        for topic in topics {
            let verdict = if path == LOG_DIR { ErrorCode::None } else { ErrorCode::LogDirNotFound };
            let TopicOutcomes { name, partitions } = answer_each(session, topic, verdict).await;
            let partitions =
                partitions.iter().map(|one| PartitionError { index: one.index, error: one.error });
            response.topics.push(TopicErrors { name, partitions: partitions.collect() });
        }
    }
    response
}

/// In the metadata, the leader is always the first replica, which is the preferred one.
pub(crate) async fn elect_leaders(session: &Session, request: ElectLeadersRequest) -> ElectLeadersResponse {
    let topics = request
        .topics
        .unwrap_or_default()
        .into_iter()
        .map(|topic| answer_each(session, topic, ErrorCode::ElectionNotNeeded));
    ElectLeadersResponse { topics: in_order(topics).await, ..Default::default() }
}

/// Gives the verdict to each partition that exists, and that the caller may manage.
async fn answer_each(session: &Session, wanted: TopicPartitions, verdict: ErrorCode) -> TopicOutcomes {
    let topic = session.topic(&wanted.name).await;
    let answer = |index| {
        let error = session
            .log_of(&topic, index, AccessAction::Manage)
            .map_or_else(|refusal| refusal.code, |_| verdict);
        PartitionOutcome { index, error, message: None }
    };
    TopicOutcomes { name: wanted.name, partitions: wanted.partitions.into_iter().map(answer).collect() }
}

pub(crate) async fn reassign(
    session: &Session,
    request: AlterReassignmentsRequest,
) -> AlterReassignmentsResponse {
    let gateway = &session.gateway;
    let (view, shards) = (gateway.brokers.view(session.network).await, gateway.topics.shards().await);
    let mut response = AlterReassignmentsResponse::default();
    for WantedTopicReplicas { name, partitions } in request.topics {
        let topic = session.topic(&name).await;
        let check = |index, wanted: Option<Vec<i32>>| {
            let (topic, _) = session.log_of(&topic, index, AccessAction::Manage)?;
            let wanted = wanted.ok_or(ErrorCode::NoReassignmentInProgress)?;
            let current = metadata::partition(session, &topic, index, &view, &shards).replicas;
            if wanted.len() == current.len() && current.iter().all(|broker| wanted.contains(broker)) {
                return Ok(());
            }
            Err(Refusal::new(ErrorCode::InvalidReplicaAssignment, "the cluster places replicas itself"))
        };
        let partitions = partitions.into_iter().map(|WantedReplicas { index, brokers }| {
            let (error, message) = Refusal::split(check(index, brokers));
            PartitionOutcome { index, error, message }
        });
        response.topics.push(TopicOutcomes { name, partitions: partitions.collect() });
    }
    response
}

/// [`reassign`] never begins one.
pub(crate) fn list_reassignments() -> ListReassignmentsResponse {
    ListReassignmentsResponse::default()
}
