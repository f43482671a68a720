//! The catalog's share of the [promotion](crate::promotion) of a standby region.

use super::rows::HeaderRow;
use super::{Catalog, QueueEntry, QueueState};
use crate::command::DeleteQueue;
use crate::ids::{CATALOG, replica_slot};
use crate::promotion::{Promotion, QueueCorrection};

/// The record versions that a promotion skips in addition to those of its gap.
const RECORD_VERSIONS_SKIPPED: u64 = 1 << 24;

impl Catalog {
    /// How many promotions have led to this cluster.
    #[must_use]
    pub fn promotion_count(&self) -> u32 {
        self.promotion_count
    }

    pub(crate) fn promote(&mut self, promotion: &Promotion) {
        let cluster = &promotion.cluster;
        let replicas = cluster.groups.iter().flat_map(|row| &row.replicas);
        let shards = cluster.groups.iter().filter(|row| row.group != CATALOG);
        let replica_count = shards.map(|row| row.replicas.len()).fold(self.replicas_per_shard(), usize::max);
        self.replace_header(&HeaderRow {
            cluster: Some(cluster.cluster),
            last_uid: promotion.last_uid,
            last_slot: replicas.map(|row| replica_slot(row.replica)).fold(self.last_slot(), u64::max),
            replicas_per_shard: replica_count as u32,
            balancing: false,
            promotion_count: self.promotion_count.saturating_add(1),
            restore: self.restore.filter(|range| range.done),
            ..self.header()
        });
        while let Some(&node) = self.nodes.keys().next() {
            self.remove_node(node);
        }
        cluster.nodes.iter().for_each(|row| self.put_node(row.clone()));
        cluster.groups.iter().for_each(|row| self.put_group(row.clone()));
        promotion.corrections.iter().for_each(|correction| self.correct_queue(correction));
        self.forget_arrivals();
        // Subscriptions first: a topic would keep its log for them.
        for correction in promotion.corrections.iter().rev().filter(|correction| correction.is_deleted) {
            self.delete_corrected(correction);
        }
        self.skip_gap(promotion.gap, Vec::new(), self.record_version() + RECORD_VERSIONS_SKIPPED);
        for row in promotion.records.iter().cloned() {
            let put = crate::command::PutRecord {
                namespace: row.namespace,
                kind: row.kind,
                key: row.key,
                value: row.value,
                ..Default::default()
            };
            // A full namespace must not keep a region from serving.
            _ = self.put_record(&put, self.record_room_after_gap());
        }
    }

    fn correct_queue(&mut self, correction: &QueueCorrection) {
        let Some(entry) = self.queue(correction.uid) else { return };
        self.put_queue(QueueEntry {
            group: correction.group,
            version: correction.version,
            confirmed_version: 0,
            migration: None,
            previous_shard: None,
            ..entry.clone()
        });
    }

    fn delete_corrected(&mut self, correction: &QueueCorrection) {
        // Deleting a draining row again would discard its messages.
        let Some(entry) = self.queue(correction.uid).filter(|row| !row.is_draining()).cloned() else {
            return;
        };
        let delete = DeleteQueue {
            namespace: entry.namespace.clone(),
            name: entry.name.clone(),
            kind: entry.kind,
            uid: entry.uid,
        };
        if self.delete_queue(&delete).is_err() {
            self.put_queue(QueueEntry { state: QueueState::Deleting.into(), ..entry });
        }
    }
}
