//! `DescribeCluster`, `DescribeLogDirs` and `AlterReplicaLogDirs`.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use phalanx_client::{AccessAction, ConditionKind};

use super::acls::cluster_operations;
use super::in_order;
use crate::acl::operations::DESCRIBE_CLUSTER;
use crate::brokers::Broker;
use crate::codec::ErrorCode;
use crate::codec::messages::*;
use crate::connection::Session;
use crate::error::Refusal;
use crate::health::Layout;
use crate::topics::KafkaTopic;

/// The only log directory of each broker. Clients are not told the real one.
pub(super) const LOG_DIR: &str = "/phalanx";
// Endpoint types.
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;
/// Kafka's value for a figure that a broker does not know.
const UNKNOWN: i64 = -1;

pub(crate) async fn describe(session: &Session, request: DescribeClusterRequest) -> DescribeClusterResponse {
    if request.endpoint_type != BROKERS {
        let error = match request.endpoint_type {
            CONTROLLERS => ErrorCode::MismatchedEndpointType,
            _ => ErrorCode::UnsupportedEndpointType,
        };
        let message = Some("there are only brokers: use bootstrap.servers".to_owned());
        return DescribeClusterResponse { error_code: error, error_message: message, ..Default::default() };
    }
    let settings = &session.gateway.settings;
    let layout = Layout::read(session, false).await;
    DescribeClusterResponse {
        cluster_id: settings.cluster_id.clone(),
        controller_id: layout.view.coordinator.as_ref().map_or(settings.broker_id, |broker| broker.id),
        brokers: brokers(&layout, request.include_fenced_brokers),
        cluster_authorized_operations: cluster_operations(
            session,
            request.include_cluster_authorized_operations,
        )
        .await,
        ..Default::default()
    }
}

fn brokers(Layout { view, health, .. }: &Layout, with_fenced: bool) -> Vec<DescribeClusterBroker> {
    let describe = |broker: &Broker, is_fenced| DescribeClusterBroker {
        broker_id: broker.id,
        host: broker.host.clone(),
        port: broker.port.into(),
        rack: health.rack_of(broker.id),
        is_fenced,
    };
    let mut brokers: Vec<_> = view.brokers.iter().map(|broker| describe(broker, false)).collect();
    if with_fenced {
        let members = view.fenced().filter(|broker| health.node(broker.id).is_some());
        brokers.extend(members.map(|broker| describe(broker, true)));
        // The gateway has no address for a node that went down before the gateway started.
        for id in health.nodes.iter().filter(|node| !node.reachable).map(|node| node.node as i32) {
            if brokers.iter().all(|broker| broker.broker_id != id) {
                let rack = health.rack_of(id);
                brokers.push(DescribeClusterBroker {
                    broker_id: id,
                    host: String::new(),
                    port: -1,
                    rack,
                    is_fenced: true,
                });
            }
        }
    }
    brokers
}

pub(crate) async fn describe_log_dirs(
    session: &Session,
    request: DescribeLogDirsRequest,
) -> DescribeLogDirsResponse {
    if let Err(refusal) = session.check_cluster_operation(&DESCRIBE_CLUSTER).await {
        return DescribeLogDirsResponse { error_code: refusal.code, ..Default::default() };
    }
    let failed = |refusal: Refusal| DescribeLogDirsResult { error_code: refusal.code, ..Default::default() };
    let dir = log_dir(session, request.topics).await.unwrap_or_else(failed);
    DescribeLogDirsResponse {
        results: vec![DescribeLogDirsResult { log_dir: LOG_DIR.to_owned(), ..dir }],
        ..Default::default()
    }
}

async fn log_dir(
    session: &Session,
    wanted: Option<Vec<TopicPartitions>>,
) -> Result<DescribeLogDirsResult, Refusal> {
    let admin = &session.gateway.own.admin();
    let broker = session.gateway.settings.broker_id;
    let report = admin.report().await?;
    if report.conditions.iter().any(|condition| condition.kind == ConditionKind::DiskHangs) {
        return Err(ErrorCode::KafkaStorageError.into());
    }
    let layout = &Layout::read(session, true).await;
    let resources = report.status.resources.unwrap_or_default();
    let mut dir = DescribeLogDirsResult {
        total_bytes: resources.disk_bytes.map_or(UNKNOWN, |bytes| bytes as i64),
        usable_bytes: resources.disk_free_bytes.map_or(UNKNOWN, |bytes| bytes as i64),
        is_cordoned: layout.health.node(broker).is_some_and(|node| node.state.starts_with("drain")),
        ..Default::default()
    };
    for (topic, indexes) in &visible_partitions(session, wanted).await? {
        let read = |index| async move {
            let shard = layout.shard(topic, index);
            // Only the shard's leader reports sizes.
            if !shard.replicas.contains(&broker) || shard.is_unavailable {
                return None;
            }
            // A replica knows its lag for the whole shard, but not for one partition.
            let lag = if shard.in_sync.contains(&broker) { 0 } else { UNKNOWN };
            match admin.topic_info(&topic.log_name(index)).await {
                Ok(info) => Some(Ok(DescribeLogDirsPartition {
                    partition_index: index,
                    partition_size: info.bytes as i64,
                    offset_lag: lag,
                    is_future_key: false,
                })),
                Err(error) => (!error.is_queue_missing()).then_some(Err(error)),
            }
        };
        let sizes = in_order(indexes.iter().copied().map(read)).await;
        let partitions: Vec<_> = sizes.into_iter().flatten().collect::<Result<_, _>>()?;
        if !partitions.is_empty() {
            dir.topics.push(DescribeLogDirsTopic { name: topic.name.clone(), partitions });
        }
    }
    Ok(dir)
}

/// The requested partitions that exist and that the caller may describe. `None` requests all.
pub(super) async fn visible_partitions(
    session: &Session,
    wanted: Option<Vec<TopicPartitions>>,
) -> Result<Vec<(Arc<KafkaTopic>, Vec<i32>)>, Refusal> {
    let mut named: HashMap<&str, BTreeSet<i32>> = HashMap::new();
    wanted.iter().flatten().for_each(|topic| named.entry(&topic.name).or_default().extend(&topic.partitions));
    let select = |topic: Arc<KafkaTopic>| {
        let is_shown = |index: &i32| {
            (wanted.is_none() || named.get(topic.name.as_str()).is_some_and(|named| named.contains(index)))
                && session.allows(AccessAction::Observe, &topic.log_name(*index), None)
        };
        let indexes: Vec<i32> = (0..topic.partitions).filter(is_shown).collect();
        (!indexes.is_empty()).then_some((topic, indexes))
    };
    Ok(session.gateway.topics.list().await?.into_iter().filter_map(select).collect())
}

pub(crate) async fn alter_log_dirs(
    session: &Session,
    request: AlterReplicaLogDirsRequest,
) -> AlterReplicaLogDirsResponse {
    let mut response = AlterReplicaLogDirsResponse::default();
    for AlterReplicaLogDir { path, topics } in request.dirs {
        let verdict = if path == LOG_DIR { ErrorCode::None } else { ErrorCode::LogDirNotFound };
        for TopicPartitions { name, partitions } in topics {
            let topic = session.topic(&name).await;
            let answer = |index| {
                let allowed = session.log_of(&topic, index, AccessAction::Manage);
                PartitionResult {
                    partition_index: index,
                    error_code: allowed.map_or_else(|refusal| refusal.code, |_| verdict),
                }
            };
            response
                .results
                .push(TopicResult { name, partitions: partitions.into_iter().map(answer).collect() });
        }
    }
    response
}
