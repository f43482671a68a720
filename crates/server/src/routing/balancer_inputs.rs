//! What a node knows that the balancer of queues needs: loads, running backups, and queues that transactions
//! use together.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use phalanx_state_machine::catalog::Catalog;
use phalanx_state_machine::command::Transaction;
use phalanx_state_machine::ids::QueueUid;
use tokio::sync::Notify;

use crate::stats::load_meter::LoadMeter;

/// See the module.
#[derive(Default)]
pub(crate) struct BalancerInputs {
    pub(crate) meter: tokio::sync::Mutex<LoadMeter>,
    /// Each running backup holds a clone.
    backups: Arc<()>,
    /// Queues of the catalog that it has yet to pin.
    to_pin: Mutex<BTreeSet<QueueUid>>,
    has_pins: Notify,
}

impl BalancerInputs {
    /// A move fails a restore, and a backup without a cut. So the balancer makes none until the result is
    /// dropped.
    pub(crate) fn hold_for_backup(&self) -> Arc<()> {
        Arc::clone(&self.backups)
    }

    pub(crate) fn is_backup_running(&self) -> bool {
        Arc::strong_count(&self.backups) > 1
    }

    /// Has the queues of a transaction pinned if they share their shard only by chance.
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
