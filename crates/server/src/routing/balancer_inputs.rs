//! The inputs that a node collects for the queue balancer, which moves queues between shards: the load of the
//! queues, whether a backup is running, and which queues transactions use together.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use phalanx_state_machine::catalog::Catalog;
use phalanx_state_machine::command::Transaction;
use phalanx_state_machine::ids::QueueUid;
use tokio::sync::Notify;

use crate::stats::load_meter::LoadMeter;

/// This node's inputs to the queue balancer.
#[derive(Default)]
pub(crate) struct BalancerInputs {
    pub(crate) meter: tokio::sync::Mutex<LoadMeter>,
    /// A reference count of the running backups and restores: each holds a clone.
    backups: Arc<()>,
    /// Queues that have yet to be pinned in the catalog, so that the balancer does not move them.
    to_pin: Mutex<BTreeSet<QueueUid>>,
    has_pins: Notify,
}

impl BalancerInputs {
    /// Pauses the balancer until the returned guard is dropped. Moving a queue would fail a restore, and also
    /// a backup that is not a consistent cut.
    pub(crate) fn hold_for_backup(&self) -> Arc<()> {
        Arc::clone(&self.backups)
    }

    pub(crate) fn is_backup_running(&self) -> bool {
        Arc::strong_count(&self.backups) > 1
    }

    /// Schedules the queues of a transaction for pinning if they share their shard only by chance, rather
    /// than by colocation. The transaction needs them on one shard, so the balancer must not separate them.
    pub(crate) fn note_transaction(&self, catalog: &Catalog, transaction: &Transaction) {
        let settled = transaction.settles.iter().map(|part| part.uid);
        let taken = transaction.takes.iter().chain(&transaction.cancels).map(|part| part.uid);
        let held = transaction.held_states.iter().map(|part| part.uid);
        let sent = transaction.sends.iter().filter(|part| part.outbox_target == 0).map(|part| part.uid);
        let roots: Vec<_> =
            settled.chain(taken).chain(held).chain(sent).filter_map(|uid| catalog.root_of(uid)).collect();
        if roots.iter().all(|root| root.colocation_uid() == roots[0].colocation_uid()) {
            return;
        }
        for root in roots.iter().filter(|root| root.is_balanced) {
            self.to_pin.lock().insert(root.uid);
            self.has_pins.notify_one();
        }
    }

    /// Waits for the next queue to pin.
    pub(crate) async fn next_to_pin(&self) -> QueueUid {
        loop {
            let next = self.to_pin.lock().pop_first();
            match next {
                Some(uid) => return uid,
                None => self.has_pins.notified().await,
            }
        }
    }
}
