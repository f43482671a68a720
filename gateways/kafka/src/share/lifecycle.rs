//! Creates, resets and deletes the stores of a share group. Runs on the coordinator.
//!
//! Each step is idempotent. It follows a write to the journal, so a coordinator that was replaced without
//! noticing never starts it.

use std::collections::HashSet;
use std::hash::{BuildHasher as _, RandomState};
use std::time::Duration;

use phalanx_levels::Feature;
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::sleep;

use super::store::ShareStore;
use super::{dead_letters, in_time};
use crate::api::in_order;
use crate::codec::ErrorCode;
use crate::coordinator::Coordinator;
use crate::coordinator::share::{ShareTopic, StoredUuid};
use crate::error::Refusal;
use crate::gateway::GatewayState;
use crate::limits::CALLS_PER_REQUEST_MAX;
use crate::topics::KafkaTopic;

/// The number of lock stripes. Groups share locks, since a lock must outlive the deletion of its group.
const LOCK_COUNT: usize = 32;
/// Pause between two searches for the stores of deleted topics.
const SWEEP_PAUSE: Duration = Duration::from_secs(60);
/// Pause before stores are looked up again after an error.
const CHECK_RETRY_PAUSE: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct GroupLocks {
    hasher: RandomState,
    locks: [Mutex<()>; LOCK_COUNT],
}

/// A locked share group. While the lock is held, no member joins and nobody else changes the group's stores.
pub(crate) struct LockedGroup<'a> {
    gateway: &'a GatewayState,
    coordinator: &'a Coordinator,
    id: &'a str,
    _lock: MutexGuard<'a, ()>,
}

impl<'a> LockedGroup<'a> {
    pub(super) async fn new(gateway: &'a GatewayState, coordinator: &'a Coordinator, id: &'a str) -> Self {
        let GroupLocks { hasher, locks } = &gateway.share_locks;
        let _lock = locks[hasher.hash_one(id) as usize % LOCK_COUNT].lock().await;
        Self { gateway, coordinator, id, _lock }
    }

    /// Locks a share group that has no members.
    pub(crate) async fn if_empty(
        gateway: &'a GatewayState,
        coordinator: &'a Coordinator,
        id: &'a str,
    ) -> Result<Self, Refusal> {
        let locked = Self::new(gateway, coordinator, id).await;
        coordinator.check_share_group_is_empty(id).map(|()| locked)
    }

    /// Creates the share group, unless it exists.
    pub(super) fn create(&self) -> Result<(), Refusal> {
        if !self.gateway.features.has(Feature::ShareGroups) {
            let message = "share groups need feature level 10: run `phalanx cluster upgrade`";
            return Err(Refusal::new(ErrorCode::UnsupportedVersion, message));
        }
        self.coordinator.create_share_group(self.id)
    }

    /// Creates a store for each partition of a topic. If it is cancelled, the next call resumes where it
    /// stopped.
    pub(crate) async fn prepare(&self, topic: &KafkaTopic) -> Result<(), Refusal> {
        let mut row = self.coordinator.share_topic(self.id, topic.uuid).unwrap_or_else(|| ShareTopic {
            id: StoredUuid::new(topic.uuid),
            name: topic.name.clone(),
            initial_count: topic.partitions,
            ..ShareTopic::default()
        });
        row.planned_count = row.planned_count.max(topic.partitions);
        self.put(row.clone()).await?;
        in_time(dead_letters::create_queue(&self.gateway.own)).await?;
        let delivery_count_max = self.gateway.group_configs.get(self.id).delivery_count_max;
        let initial_count = row.initial_count;
        let create = |index| async move {
            let store = ShareStore::new(&self.gateway.own, self.id, (topic.uuid, index));
            in_time(store.create(&topic.log_name(index), delivery_count_max)).await?;
            // As in Kafka, `latest` must not skip what an added partition gets before it is assigned.
            if index >= initial_count { in_time(store.begin_at_start()).await } else { Ok(()) }
        };
        while row.ready_count < topic.partitions {
            let end = topic.partitions.min(row.ready_count + CALLS_PER_REQUEST_MAX as i32);
            in_order((row.ready_count..end).map(create)).await.into_iter().collect::<Result<(), _>>()?;
            row.ready_count = end;
            self.put(row.clone()).await?;
        }
        Ok(())
    }

    /// Sets the start offset in a prepared topic, and forgets all deliveries.
    pub(crate) async fn reset(&self, topic: &KafkaTopic, index: i32, offset: u64) -> Result<(), Refusal> {
        let store = ShareStore::new(&self.gateway.own, self.id, (topic.uuid, index));
        if !in_time(store.reset(offset)).await? {
            return Err(Refusal::new(ErrorCode::NonEmptyGroup, "a former member is still fetching"));
        }
        self.coordinator.history.lock().forget(self.id);
        Ok(())
    }

    pub(super) async fn delete_topic(&self, mut row: ShareTopic) -> Result<(), Refusal> {
        // If the deletion stops half way, the next member must not be assigned a partition without a store.
        row.ready_count = 0;
        self.put(row.clone()).await?;
        let topic_id = row.id.get();
        let delete = |index| async move {
            in_time(ShareStore::new(&self.gateway.own, self.id, (topic_id, index)).delete()).await
        };
        while row.planned_count > 0 {
            let start = (row.planned_count - CALLS_PER_REQUEST_MAX as i32).max(0);
            in_order((start..row.planned_count).map(delete)).await.into_iter().collect::<Result<(), _>>()?;
            row.planned_count = start;
            self.put(row.clone()).await?;
        }
        Ok(())
    }

    async fn put(&self, row: ShareTopic) -> Result<(), Refusal> {
        self.coordinator.put_share_topic(self.id, row)?;
        Ok(self.coordinator.flush().await?)
    }
}

/// Deletes a share group that has no members, with its stores.
pub(crate) async fn delete_group(
    gateway: &GatewayState,
    coordinator: &Coordinator,
    id: &str,
) -> Result<(), ErrorCode> {
    let locked = LockedGroup::if_empty(gateway, coordinator, id).await.map_err(|refusal| refusal.code)?;
    for topic in coordinator.share_topics(id) {
        locked.delete_topic(topic).await.map_err(|_| ErrorCode::CoordinatorNotAvailable)?;
    }
    coordinator.remove_share_group(id);
    coordinator.flush().await
}

/// Finds stores that the journal lists but the catalog lacks, and makes heartbeats recreate them. A standby
/// copies the journal and the catalog separately, so after its promotion a group might otherwise never read
/// such a partition.
pub(super) async fn find_lost_stores(gateway: &GatewayState, coordinator: &Coordinator) {
    for listed in coordinator.list_share_groups() {
        for row in coordinator.share_topics(&listed.group_id) {
            while let Err(refusal) = check_stores(gateway, coordinator, &listed.group_id, &row).await {
                tracing::debug!(
                    group = listed.group_id,
                    ?refusal,
                    "a share group's stores cannot be checked"
                );
                sleep(CHECK_RETRY_PAUSE).await;
            }
        }
    }
}

async fn check_stores(
    gateway: &GatewayState,
    coordinator: &Coordinator,
    group: &str,
    row: &ShareTopic,
) -> Result<(), Refusal> {
    let topic_id = row.id.get();
    for index in 0..row.ready_count {
        if !in_time(ShareStore::new(&gateway.own, group, (topic_id, index)).exists()).await? {
            let locked = LockedGroup::new(gateway, coordinator, group).await;
            // The offsets may have been deleted meanwhile.
            let Some(current) = coordinator.share_topic(group, topic_id) else { break };
            return locked.put(ShareTopic { ready_count: current.ready_count.min(index), ..current }).await;
        }
    }
    Ok(())
}

/// Deletes the stores of deleted topics. Never returns.
pub(super) async fn sweep(gateway: &GatewayState, coordinator: &Coordinator) {
    let mut missing = HashSet::new();
    loop {
        sleep(SWEEP_PAUSE).await;
        // A topic must be missing in two sweeps, since it is also briefly missing during a restore.
        let missing_before = std::mem::take(&mut missing);
        for listed in coordinator.list_share_groups() {
            for row in coordinator.share_topics(&listed.group_id) {
                let id = row.id.get();
                match gateway.topics.get(&row.name).await {
                    Ok(topic) if topic.uuid == id => continue,
                    Err(refusal) if refusal.code != ErrorCode::UnknownTopicOrPartition => continue,
                    _ => missing.insert(id),
                };
                if missing_before.contains(&id) {
                    let locked = LockedGroup::new(gateway, coordinator, &listed.group_id).await;
                    if let Err(refusal) = locked.delete_topic(row).await {
                        tracing::info!(
                            group = listed.group_id,
                            ?refusal,
                            "cannot remove a deleted topic's share state"
                        );
                    }
                }
            }
        }
    }
}
