//! Repairs that replace a replica's whole checkpoint, or the whole checkpoint store.
//!
//! A shard's replica transfers its leadership, is closed, and is reopened as at startup, which refills it
//! from a peer. The catalog is entirely in memory, so its checkpoint is rewritten from there.
//!
//! Invariant: nothing is closed or quarantined until a peer confirms that its own copy is intact. Until then
//! the replica serves what it can.

use std::sync::Arc;

use futures::future::join_all;
use phalanx_proto::health::ConditionKind;

use super::Repairer;
use crate::control::replica_manager::HostedReplica;
use crate::control::replica_tasks;
use crate::node::shutdown::hand_over_leadership;
use crate::replica::{CATALOG, Replica};

impl Repairer {
    /// Starts the refills that are needed. `replicas` lists all open replicas, each with the reason why it
    /// needs a refill, if it does.
    pub(super) async fn refill_where_needed(
        &mut self,
        replicas: Vec<(Arc<Replica>, Option<String>)>,
        store_damage: Option<String>,
    ) {
        for (replica, why) in &replicas {
            let why = store_damage.as_ref().or(why.as_ref());
            replica.group.mark_for_refill(why.is_some());
            if why.is_none() && self.reported_groups.remove(&replica.id()) {
                self.state.health.reported.clear(replica.id(), ConditionKind::Unrepaired);
                self.state.scrub.repaired(Some(replica.id()), 1, "its checkpoint is sound again".to_owned());
            }
        }
        // A replica that has been removed from this node needs no repair.
        let hosted = self.manager.hosted_replicas();
        self.reported_groups.retain(|group| hosted.iter().any(|one| one.group == *group));
        if let Some(why) = store_damage {
            let replicas: Vec<_> = replicas.into_iter().map(|(replica, _)| replica).collect();
            // A replica that is being opened uses the store, and cannot be stopped.
            let are_all_open = replicas.len() == hosted.len();
            return self.replace_store(&replicas, &why, are_all_open).await;
        }
        for (replica, why) in replicas {
            let Some(why) = why else { continue };
            self.report_once(&replica, &why);
            if replica.id() == CATALOG {
                self.rewrite_catalog(&why).await;
            } else if !replica.group.can_be_refilled().await {
                self.state.health.reported.report(replica.id(), ConditionKind::Unrepaired, &why);
            } else if self.close(&replica, &why).await {
                self.reopen(&replica, &why);
            }
        }
    }

    fn report_once(&mut self, replica: &Replica, why: &str) {
        if self.reported_groups.insert(replica.id()) {
            self.state.scrub.count_found(1);
            self.state.scrub.tell(Some(replica.id()), format!("its checkpoint must be replaced: {why}"));
        }
    }

    async fn rewrite_catalog(&mut self, why: &str) {
        let catalog = &self.state.catalog().group;
        match catalog.write_catalog_anew().await {
            Ok(()) => _ = self.rows.remove(&catalog.replica()),
            Err(error) => {
                tracing::debug!(%error, "failed to rewrite the catalog's damaged checkpoint: will retry");
                self.state.health.reported.report(CATALOG, ConditionKind::Unrepaired, why);
            }
        }
    }

    async fn replace_store(&mut self, replicas: &[Arc<Replica>], why: &str, are_all_open: bool) {
        replicas.iter().for_each(|replica| self.report_once(replica, why));
        let shards: Vec<&Arc<Replica>> = replicas.iter().filter(|replica| replica.id() != CATALOG).collect();
        let can_be_refilled = join_all(shards.iter().map(|shard| shard.group.can_be_refilled())).await;
        if !are_all_open || can_be_refilled.contains(&false) {
            let reported = &self.state.health.reported;
            return replicas
                .iter()
                .for_each(|replica| reported.report(replica.id(), ConditionKind::Unrepaired, why));
        }
        let were_closed = join_all(shards.iter().map(|shard| self.close(shard, why))).await;
        match self.state.groups.set_store_aside().await {
            Ok(path) => {
                let text =
                    format!("the checkpoint store was set aside as {}, and is refilled", path.display());
                self.state.scrub.tell(None, text);
            }
            Err(error) => {
                return (self.on_fatal)(format!("replace the damaged checkpoint store ({why}): {error}"));
            }
        }
        self.rewrite_catalog(why).await;
        for (shard, _) in shards.into_iter().zip(were_closed).filter(|(_, was_closed)| *was_closed) {
            self.reopen(shard, why);
        }
    }

    /// Closes a replica for its refill. Returns `false` if the replica is being removed anyway.
    async fn close(&self, shard: &Replica, why: &str) -> bool {
        self.state.health.reported.report(shard.id(), ConditionKind::Damaged, why);
        if shard.is_leader() {
            // If the transfer fails, the other replicas elect a leader once this one has closed.
            hand_over_leadership(&self.state, shard, |_| true).await;
        }
        let Some(taken) = replica_tasks::take(&self.state, shard.id()) else { return false };
        replica_tasks::close(&self.manager, &taken).await;
        true
    }

    fn reopen(&mut self, shard: &Replica, why: &str) {
        let hosted =
            HostedReplica { group: shard.id(), replica: shard.group.replica(), committed_at_start: 0 };
        self.rows.remove(&hosted.replica);
        self.state.health.reported.report(hosted.group, ConditionKind::Damaged, why);
        let state = Arc::clone(&self.state);
        let manager = Arc::clone(&self.manager);
        let on_fatal = Arc::clone(&self.on_fatal);
        self.reopened.spawn(async move {
            match manager.open(&hosted).await {
                Ok(opened) => {
                    state.replicas.write().insert(hosted.group, Arc::clone(&opened));
                    replica_tasks::run(state, opened).await;
                }
                Err(error) => on_fatal(format!("open group {} again: {error}", hosted.group)),
            }
        });
    }
}
