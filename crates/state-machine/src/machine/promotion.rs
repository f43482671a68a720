//! A machine's share of a [promotion](crate::promotion), which turns the replicas of a standby region into an
//! independent cluster.
//!
//! Each group stopped following the original region at a different moment. So each shard reports an
//! inventory, and then applies the corrections that were planned from all inventories.

use std::collections::BTreeMap;

use super::{Machine, MachineKind, mark_touched, queue_mut};
use crate::command::DependOn;
use crate::effects::Effects;
use crate::history_gap::MARGIN_MS;
use crate::ids::{QueueUid, RaftGroupId};
use crate::promotion::{HeldQueue, Inventory, Promotion, ShardCorrection};
use crate::reply::Reply;

impl Machine {
    /// For each other shard, the log index below which a standby must have all of that shard's entries.
    /// Otherwise a message that has left this shard would be in neither. Recorded only in a cluster with
    /// standbys.
    #[must_use]
    pub fn dependencies(&self) -> &BTreeMap<RaftGroupId, u64> {
        &self.dependencies
    }

    pub(super) fn depend_on(&mut self, command: DependOn) -> Reply {
        let next_index = self.dependencies.entry(command.shard).or_default();
        *next_index = command.next_index.max(*next_index);
        Reply::Done
    }

    /// Lists this shard's queues, tombstones and migrations. Takes time linear in the number of queues.
    #[must_use]
    pub fn inventory(&self) -> Inventory {
        let mut queues = self.held_queues(false);
        queues.extend(self.complete_staged().into_iter().flat_map(|staged| staged.held_queues(true)));
        let deleted: Vec<QueueUid> = self.tombstones.uids.union(&self.draining).copied().collect();
        let uids = queues.iter().map(|queue| queue.row_uid).chain(deleted.last().copied());
        let last_uid = uids.fold(self.last_restored_uid(), u64::max);
        let closed = self.queue_uids().filter(|uid| self.is_closed_or_moved(*uid)).collect();
        Inventory {
            queues,
            deleted,
            closed,
            moved: self.migrations.keys().copied().collect(),
            last_uid,
            dependencies: self.dependencies.clone(),
        }
    }

    fn held_queues(&self, is_staged: bool) -> Vec<HeldQueue> {
        let all = self.queues.values().chain(self.topics.values());
        all.map(|queue| queue.to_held(self.topic_of(queue), is_staged)).collect()
    }

    /// Applies this group's share of a promotion. Every replica must do so exactly once, after the same
    /// entry. Takes time linear in the number of queues and leases.
    pub fn promote(&mut self, promotion: &Promotion) {
        let effects = &mut Effects::dropped();
        let gap = promotion.gap.unwrap_or_default();
        // These are log indexes of the original region, and the new cluster will reuse them for other
        // entries.
        self.dependencies.clear();
        match self.kind {
            MachineKind::Catalog => self.catalog.promote(promotion),
            MachineKind::Shard(group) => {
                let none = ShardCorrection::default();
                let correction = promotion.shards.get(&group).unwrap_or(&none);
                self.apply_correction(correction, effects);
                // A recreated queue starts with fresh counters, but clients still know the tokens and offsets
                // of the lost one. So it repeats the skips of all earlier promotions.
                for put in &correction.created {
                    let shortest_ms = gap.span_ms.min(MARGIN_MS);
                    (0..promotion.earlier_count).for_each(|_| self.skip_gap(put.uid, shortest_ms, effects));
                    if gap.total_ms > gap.span_ms {
                        self.skip_gap(put.uid, gap.total_ms - gap.span_ms, effects);
                    }
                }
            }
        }
        let uids: Vec<QueueUid> = self.queues.keys().chain(self.topics.keys()).copied().collect();
        uids.into_iter().for_each(|uid| self.skip_gap(uid, gap.span_ms, effects));
        self.finish_entry(effects);
    }

    fn apply_correction(&mut self, correction: &ShardCorrection, effects: &mut Effects) {
        if correction.opens_staged {
            self.open_restored(effects);
        } else {
            self.discard_restored();
        }
        for &uid in &correction.removed {
            self.remove_queue(uid, effects);
        }
        for (uid, migration) in self.migrations.clone() {
            self.set_migration(uid, Some(migration.ended(self.queue(uid).is_some())));
            if let Some(queue) = queue_mut(&mut self.queues, &mut self.topics, uid) {
                // A closed queue had no timers. The recount registers them again.
                mark_touched(&mut self.touched, queue);
            }
        }
        for put in &correction.created {
            self.put_and_assign(put, effects);
        }
        for inbox in &correction.inboxes {
            if let Some(queue) = queue_mut(&mut self.queues, &mut self.topics, inbox.target) {
                mark_touched(&mut self.touched, queue);
                queue.correct_inbox(inbox);
            }
        }
    }
}
