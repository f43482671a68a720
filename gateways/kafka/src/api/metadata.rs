//! `Metadata` and `FindCoordinator`: where clients are to connect.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use phalanx_client::AccessAction;

use super::acls::{cluster_operations, topic_operations};
use super::in_order;
use crate::brokers::BrokerView;
use crate::codec::messages::*;
use crate::codec::{ErrorCode, Uuid};
use crate::connection::Session;
use crate::error::Refusal;
use crate::topics::configs::TopicConfigs;
use crate::topics::{KafkaTopic, is_reserved, partition_name};

/// Brokers that are named as the replicas of a partition.
pub(super) const REPLICAS_MAX: usize = 3;

/// `None`: the topics or the brokers cannot be listed. The response has no room for that error, and a short
/// list would tell clients that the others are gone.
pub(crate) async fn metadata(
    session: &Session,
    version: i16,
    request: MetadataRequest,
) -> Option<MetadataResponse> {
    let gateway = &session.gateway;
    let found = match request.topics.filter(|names| version > 0 || !names.is_empty()) {
        Some(wanted) => find_all(session, wanted, request.allows_creation).await,
        None => {
            let visible =
                gateway.topics.list().await.ok()?.into_iter().filter(|topic| session.may_see(topic));
            visible.map(|topic| (TopicName::default(), Ok(topic))).collect()
        }
    };
    let view = gateway.brokers.view(session.network).await;
    if gateway.brokers.is_premature(&view) {
        return None;
    }
    let shards = if view.brokers.len() > 1 && !found.is_empty() {
        gateway.topics.shards().await
    } else {
        Arc::default()
    };
    let topics = found.into_iter().map(|(TopicName { name, id }, topic)| match topic {
        Ok(topic) => {
            let partitions =
                (0..topic.partitions).map(|index| partition(session, &topic, index, &view, &shards));
            TopicMetadata {
                name: topic.name.clone(),
                id: topic.uuid,
                operations: topic_operations(session, &topic, request.with_topic_operations),
                partitions: partitions.collect(),
                ..Default::default()
            }
        }
        Err(error) => TopicMetadata { name, id, error, ..Default::default() },
    });
    let brokers = view.listed().map(|broker| BrokerMetadata {
        id: broker.id,
        host: broker.host.clone(),
        port: broker.port.into(),
        rack: None,
    });
    Some(MetadataResponse {
        brokers: brokers.collect(),
        cluster_id: Some(gateway.settings.cluster_id.clone()),
        controller: view.coordinator.as_ref().map_or(gateway.settings.broker_id, |broker| broker.id),
        cluster_operations: cluster_operations(session, request.with_cluster_operations),
        topics: topics.collect(),
        ..Default::default()
    })
}

async fn find_all(
    session: &Session,
    mut wanted: Vec<TopicName>,
    may_create: bool,
) -> Vec<(TopicName, Result<Arc<KafkaTopic>, ErrorCode>)> {
    let mut seen = BTreeSet::new();
    wanted
        .retain(|topic| seen.insert((topic.name.clone(), if topic.name.is_empty() { topic.id } else { 0 })));
    let (by_id, by_name): (Vec<_>, Vec<_>) =
        wanted.into_iter().partition(|topic| topic.name.is_empty() && topic.id != 0);
    let ids: Vec<Uuid> = by_id.iter().map(|topic| topic.id).collect();
    let mut found =
        in_order(by_name.iter().map(|topic| find_or_create(session, &topic.name, may_create))).await;
    found.extend(session.topics_by_id(&ids).await.into_iter().map(if_ready));
    by_name.into_iter().chain(by_id).zip(found).collect()
}

async fn find_or_create(
    session: &Session,
    name: &str,
    may_create: bool,
) -> Result<Arc<KafkaTopic>, ErrorCode> {
    let (topics, settings) = (&session.gateway.topics, &session.gateway.settings);
    let mut found = session.if_visible(name, topics.read_settled(name).await);
    let is_missing = found.as_ref().is_err_and(|refusal| refusal.code == ErrorCode::UnknownTopicOrPartition);
    if is_missing && may_create && settings.creates_topics && !is_reserved(name) {
        let logs = (0..settings.partitions).map(|index| partition_name(name, index));
        // Clients ask again and again for a topic that is missing, so only a creation is audited.
        if logs.clone().all(|log| session.allows(AccessAction::Manage, &log, None)) {
            session.check_manages(logs, "kafka/CreateTopics").map_err(|refusal| refusal.code)?;
            found = match topics
                .create(name, settings.partitions, settings.with_defaults(TopicConfigs::default()))
                .await
            {
                Ok(_) | Err(Refusal { code: ErrorCode::TopicAlreadyExists, .. }) => {
                    topics.read_settled(name).await
                }
                Err(refusal) => Err(refusal),
            };
        }
    }
    if_ready(found)
}

fn if_ready(found: Result<Arc<KafkaTopic>, Refusal>) -> Result<Arc<KafkaTopic>, ErrorCode> {
    match found.map_err(|refusal| refusal.code) {
        Err(ErrorCode::NotLeaderOrFollower | ErrorCode::RequestTimedOut) => {
            Err(ErrorCode::LeaderNotAvailable)
        }
        Ok(topic) if topic.partitions == 0 => Err(ErrorCode::LeaderNotAvailable),
        found => found,
    }
}

/// Any gateway serves any partition. The leader is the one where that takes no further hop.
pub(super) fn partition(
    session: &Session,
    topic: &KafkaTopic,
    index: i32,
    view: &BrokerView,
    shards: &HashMap<String, u64>,
) -> PartitionMetadata {
    let nearest =
        shards.get(&topic.log_name(index)).and_then(|shard| session.gateway.brokers.leader_of(*shard, view));
    let first = nearest.unwrap_or((topic.id as usize).wrapping_add(index as usize) % view.brokers.len());
    let brokers = view.brokers.iter().cycle().skip(first).take(view.brokers.len().min(REPLICAS_MAX));
    let replicas: Vec<i32> = brokers.map(|broker| broker.id).collect();
    PartitionMetadata {
        index,
        leader: replicas[0],
        in_sync_replicas: replicas.clone(),
        replicas,
        ..Default::default()
    }
}

pub(crate) async fn find_coordinator(
    session: &Session,
    version: i16,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    let view = session.gateway.brokers.view(session.network).await;
    let find = |key: String| {
        let allowed = match request.key_type {
            0 => session.check_group(AccessAction::Observe, &key, None),
            1 => session.check_transactional_id(&key),
            // The state of a share group in one partition, as `group:topic id:partition`.
            2 if version >= 6 => match key.rsplitn(3, ':').nth(2) {
                Some(group) => session.check_group(AccessAction::Observe, group, None),
                None => Err(ErrorCode::InvalidRequest),
            },
            _ => Err(ErrorCode::InvalidRequest),
        };
        match allowed.and_then(|()| view.coordinator.clone().ok_or(ErrorCode::CoordinatorNotAvailable)) {
            Ok(broker) => FoundCoordinator {
                key,
                id: broker.id,
                host: broker.host,
                port: broker.port.into(),
                ..Default::default()
            },
            Err(error) => FoundCoordinator { key, error, ..Default::default() },
        }
    };
    if version >= 4 {
        let coordinators = request.keys.into_iter().map(find).collect();
        return FindCoordinatorResponse { coordinators, ..Default::default() };
    }
    let FoundCoordinator { id, host, port, error, .. } = find(request.key);
    FindCoordinatorResponse { error, id, host, port, ..Default::default() }
}
