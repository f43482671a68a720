//! A shard's part of a [promotion](crate::promotion).

use std::collections::BTreeMap;

use super::{Machine, MachineKind, mark_touched, queue_mut};
use crate::command::DependOn;
use crate::effects::Effects;
use crate::ids::{QueueUid, RaftGroupId};
use crate::promotion::{HeldQueue, Inventory, Promotion, ShardCorrection};
use crate::reply::Reply;

impl Machine {
    /// For other shards: the index before which they must have all entries, or else a message that has left
    /// this shard is in neither. Only a cluster with standbys records that.
    #[must_use]
    pub fn dependencies(&self) -> &BTreeMap<RaftGroupId, u64> {
        &self.dependencies
    }

    pub(super) fn depend_on(&mut self, command: DependOn) -> Reply {
        let next_index = self.dependencies.entry(command.shard).or_default();
        *next_index = command.next_index.max(*next_index);
        Reply::Done
    }

    /// What this shard holds. Linear in its queues.
    #[must_use]
    pub fn inventory(&self) -> Inventory {
        let mut queues = self.held_queues(false);
        queues.extend(self.complete_staged().into_iter().flat_map(|staged| staged.held_queues(true)));
        let deleted: Vec<QueueUid> = self.tombstones.iter().copied().collect();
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

    /// Makes this group's changes. All its replicas must do so once, after the same entry. Linear in queues
    /// and leases.
    pub fn promote(&mut self, promotion: &Promotion) {
        let effects = &mut Effects::dropped();
        // They name entries of the first region, and the new cluster gives those indexes again.
        self.dependencies.clear();
        match self.kind {
            MachineKind::Catalog => self.catalog.promote(promotion),
            MachineKind::Shard(group) => {
                let none = ShardCorrection::default();
                let correction = promotion.shards.get(&group).unwrap_or(&none);
                self.correct(correction, effects);
                // They begin with the counters of a new queue, but clients know those of the lost one.
                for put in &correction.created {
                    (0..promotion.earlier_count).for_each(|_| self.fence(put.uid, effects));
                }
            }
        }
        let uids: Vec<QueueUid> = self.queues.keys().chain(self.topics.keys()).copied().collect();
        uids.into_iter().for_each(|uid| self.fence(uid, effects));
        self.finish_entry(effects);
    }

    /// Skips the offsets of a topic, or the tokens of anything else.
    fn fence(&mut self, uid: QueueUid, effects: &mut Effects) {
        if let Some(topic) = self.topics.get_mut(&uid) {
            mark_touched(&mut self.touched, topic);
            topic.skip_offsets();
            return;
        }
        self.with_queue(uid, effects, |queue, context| {
            queue.fence(context);
            Reply::Done
        });
    }

    fn correct(&mut self, correction: &ShardCorrection, effects: &mut Effects) {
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
                // The timers of a closed queue are registered anew.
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
