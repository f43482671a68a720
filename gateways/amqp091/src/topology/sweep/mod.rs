//! Cleans up after changes that a gateway missed or could not complete: queues expire, other protocols delete
//! them, and gateways crash between two steps. Every gateway sweeps, so each write is conditional on a
//! version.

mod inventory;

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use super::dead_letters::{Renewals, store_grants};
use super::errors::Result;
use super::host::VirtualHost;
use super::queues::follow_policies;
use super::records::Entry;
pub(super) use inventory::Inventory;

/// Pause between two sweeps.
const SWEEP_PAUSE: Duration = Duration::from_secs(15);
/// A sweep lists all queues, so where there are many, the pause is this long for each.
const PAUSE_PER_QUEUE: Duration = Duration::from_micros(500);

pub(super) struct Sweeper {
    host: Arc<VirtualHost>,
    /// Versions of the records that the last sweep found without their queue or exchange.
    orphan_versions: HashSet<u64>,
    renewals: Renewals,
}

impl Sweeper {
    pub(super) fn new(host: Arc<VirtualHost>) -> Self {
        Self { host, orphan_versions: HashSet::new(), renewals: Renewals::default() }
    }

    /// Never returns.
    pub(super) async fn run(mut self) {
        let mut pause = SWEEP_PAUSE;
        loop {
            tokio::time::sleep(pause).await;
            match self.sweep().await {
                Ok(queue_count) => pause = (PAUSE_PER_QUEUE * queue_count as u32).max(SWEEP_PAUSE),
                Err(error) => {
                    let vhost = &self.host.name;
                    tracing::info!(%error, vhost, "the sweep of a virtual host will be repeated");
                }
            }
        }
    }

    /// Removes only what the last sweep found, too: a restore brings records and queues in several steps.
    /// Returns the number of queues.
    async fn sweep(&mut self) -> Result<usize> {
        let host = &self.host;
        let mut tallied_uids = host.tallies.queue_uids();
        let Inventory { queues, streams, mut orphans, .. } = Inventory::read(host).await?;
        queues.iter().for_each(|queue| _ = tallied_uids.remove(&queue.uid));
        streams.iter().for_each(|stream| _ = tallied_uids.remove(&stream.uid));
        host.tallies.forget_queues(&tallied_uids);
        let found_now = orphans.iter().map(|stored| stored.version).collect();
        let found_before = std::mem::replace(&mut self.orphan_versions, found_now);
        orphans.retain(|stored| found_before.contains(&stored.version));
        let mut removable = Vec::new();
        for stored in orphans {
            match &stored.entry {
                Entry::DeadLetterRoute(route)
                    if host.dead_letter_routes.may_have_dead_letters(&route.queue, SWEEP_PAUSE).await? => {}
                _ => removable.push(stored),
            }
        }
        host.records.remove_entries(removable).await?;
        host.owners.delete_abandoned_queues(&queues).await?;
        let queue_count = queues.len() + streams.len();
        host.policy_applier.apply(queues).await?;
        follow_policies(host, streams).await?;
        self.renewals.finish(host).await?;
        // Routes of earlier releases, rights that came later, and queues behind further exchanges.
        let dead_lettering = host.records.read().queues_with_declarer(None);
        Box::pin(store_grants(host, dead_lettering, None)).await?;
        Ok(queue_count)
    }
}
