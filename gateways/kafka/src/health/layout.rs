//! The leader, replicas and ISR of each partition, as reported to the clients of one listener.

use std::collections::HashMap;
use std::sync::Arc;

use super::shards::{ClusterHealth, ShardHealth};
use crate::brokers::BrokerView;
use crate::codec::ErrorCode;
use crate::codec::messages::MetadataResponsePartition;
use crate::connection::Session;
use crate::topics::KafkaTopic;

pub(crate) struct Layout {
    pub(crate) view: Arc<BrokerView>,
    pub(crate) health: Arc<ClusterHealth>,
    shard_of_log: Arc<HashMap<String, u64>>,
    /// The least healthy shard. It stands in for a partition whose shard is unknown, so that no partition
    /// looks healthier than it is.
    worst: ShardHealth,
}

impl Layout {
    /// Reads the current layout. The shard of each log is read only if `for_partitions` is set and the shards
    /// differ in health or placement.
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

    pub(crate) fn partition(&self, topic: &KafkaTopic, index: i32) -> MetadataResponsePartition {
        let shard = self.shard(topic, index);
        let (error, leader) = if shard.is_unavailable {
            (ErrorCode::LeaderNotAvailable, -1)
        } else {
            (ErrorCode::None, self.nearest_broker(shard, (topic.id as usize).wrapping_add(index as usize)))
        };
        // The first replica is the preferred leader. List the leader first: the cluster balances leaders
        // itself.
        let from_leader = |nodes: &[i32]| {
            let (lower, rest) = nodes.split_at(nodes.partition_point(|node| *node < leader));
            [rest, lower].concat()
        };
        MetadataResponsePartition {
            error_code: error,
            partition_index: index,
            leader_id: leader,
            replica_nodes: from_leader(&shard.replicas),
            isr_nodes: from_leader(&shard.in_sync),
            offline_replicas: shard.offline.clone(),
            ..Default::default()
        }
    }

    /// The broker to report as leader. Any gateway serves any partition, but the one on the shard's leader
    /// saves a network hop.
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
