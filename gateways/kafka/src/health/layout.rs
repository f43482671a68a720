//! Where each partition is, as the clients of one listener are told.

use std::collections::HashMap;
use std::sync::Arc;

use super::shards::{ClusterHealth, ShardHealth};
use crate::brokers::BrokerView;
use crate::codec::ErrorCode;
use crate::codec::messages::PartitionMetadata;
use crate::connection::Session;
use crate::topics::KafkaTopic;

pub(crate) struct Layout {
    pub(crate) view: Arc<BrokerView>,
    pub(crate) health: Arc<ClusterHealth>,
    shard_of_log: Arc<HashMap<String, u64>>,
    /// Stands in while the shard of a partition is not known, so that none looks healthier than it is.
    worst: ShardHealth,
}

impl Layout {
    /// The shards of logs are read only `for_partitions`, and only if they make a difference.
    pub(crate) async fn read(session: &Session, for_partitions: bool) -> Self {
        let gateway = &session.gateway;
        let view = gateway.brokers.view(session.network).await;
        let health = gateway.health.current().await;
        let shards = || health.shards.values();
        let mut worst = shards().min_by_key(|shard| shard.in_sync.len()).cloned().unwrap_or_default();
        let mut shard_of_log = Arc::default();
        if for_partitions && shards().any(|shard| *shard != worst) {
            shard_of_log = gateway.topics.shards().await;
            // A guess must neither keep clients from a partition, nor send them all to one broker.
            worst.is_unavailable = false;
            worst.last_leader = None;
        }
        Self { view, health, shard_of_log, worst }
    }

    pub(crate) fn shard(&self, topic: &KafkaTopic, index: i32) -> &ShardHealth {
        let shard = self.shard_of_log.get(&topic.log_name(index));
        shard.and_then(|shard| self.health.shards.get(shard)).unwrap_or(&self.worst)
    }

    pub(crate) fn partition(&self, topic: &KafkaTopic, index: i32) -> PartitionMetadata {
        let shard = self.shard(topic, index);
        let (error, leader) = if shard.is_unavailable {
            (ErrorCode::LeaderNotAvailable, -1)
        } else {
            (ErrorCode::None, self.nearest_broker(shard, (topic.id as usize).wrapping_add(index as usize)))
        };
        // The first replica is the preferred leader, and the cluster itself sees to their balance.
        let from_leader = |nodes: &[i32]| {
            let (lower, rest) = nodes.split_at(nodes.partition_point(|node| *node < leader));
            [rest, lower].concat()
        };
        PartitionMetadata {
            error,
            index,
            leader,
            replicas: from_leader(&shard.replicas),
            in_sync_replicas: from_leader(&shard.in_sync),
            offline_replicas: shard.offline.clone(),
            ..Default::default()
        }
    }

    /// Any gateway serves any partition. The best is the one where that takes no further hop.
    fn nearest_broker(&self, shard: &ShardHealth, spread: usize) -> i32 {
        let brokers = || self.view.brokers.iter().map(|broker| broker.id);
        if let Some(leader) = brokers().find(|id| shard.last_leader == Some(*id)) {
            return leader;
        }
        let mut candidates: Vec<i32> = brokers().filter(|id| shard.in_sync.contains(id)).collect();
        if candidates.is_empty() {
            candidates.extend(brokers());
        }
        candidates[spread % candidates.len()]
    }
}
