//! Finishes what a gateway did not see or could not complete. Queues expire, other protocols delete them, and
//! gateways die between two steps. Every gateway sweeps; each step names the version that it changes.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use phalanx_client::Queue;

use super::errors::Result;
use super::host::VirtualHost;
use super::records::{Binding, Destination, Entry, created_ms};
use super::table::StoredEntry;

/// Pause between two sweeps.
const SWEEP_PAUSE: Duration = Duration::from_secs(15);
/// A sweep lists all queues, so where there are many, the pause is this long for each.
const PAUSE_PER_QUEUE: Duration = Duration::from_micros(500);

/// The records of a virtual host, compared with its queues.
struct Inventory {
    queues: Vec<Queue>,
    live: Vec<Arc<StoredEntry>>,
    /// Records whose queue or exchange is gone.
    orphans: Vec<Arc<StoredEntry>>,
}

/// Never returns.
pub(super) async fn run(host: Arc<VirtualHost>) {
    let (mut orphan_versions, mut pause) = (HashSet::new(), SWEEP_PAUSE);
    loop {
        tokio::time::sleep(pause).await;
        match host.sweep(&mut orphan_versions).await {
            Ok(queue_count) => pause = (PAUSE_PER_QUEUE * queue_count as u32).max(SWEEP_PAUSE),
            Err(error) => {
                tracing::info!(%error, vhost = host.name, "the sweep of a virtual host will be repeated");
            }
        }
    }
}

impl VirtualHost {
    /// The bindings of which both ends exist.
    pub(super) async fn live_bindings(&self) -> Result<Vec<Binding>> {
        let bindings = self.inventory().await?.live.into_iter().filter_map(|stored| match &stored.entry {
            Entry::Binding(binding) => Some(binding.clone()),
            _ => None,
        });
        Ok(bindings.collect())
    }

    /// Removes only what the last sweep found, too: a restore brings records and queues in several steps.
    /// Returns the number of queues.
    async fn sweep(&self, orphan_versions: &mut HashSet<u64>) -> Result<usize> {
        let Inventory { queues, mut orphans, .. } = self.inventory().await?;
        let found_before =
            std::mem::replace(orphan_versions, orphans.iter().map(|stored| stored.version).collect());
        orphans.retain(|stored| found_before.contains(&stored.version));
        let mut removable = Vec::new();
        for stored in orphans {
            match &stored.entry {
                Entry::DeadLetterRoute(route)
                    if self.may_have_dead_letters(&route.queue, SWEEP_PAUSE).await? => {}
                _ => removable.push(stored),
            }
        }
        self.remove_entries(removable).await?;
        self.delete_abandoned_queues(&queues).await?;
        let queue_count = queues.len();
        self.apply_policies(queues).await.map(|()| queue_count)
    }

    async fn inventory(&self) -> Result<Inventory> {
        // Records are read first: their queues were created before, so they are listed unless gone.
        self.mirror.sync().await?;
        let entries: Vec<_> = self.mirror.read().entries.values().cloned().collect();
        let queues = self.client.admin().list_queues().await?;
        let created: HashMap<&String, u64> =
            queues.iter().map(|queue| (&queue.name, created_ms(queue))).collect();
        let table = self.mirror.read();
        let (live, orphans) = entries.into_iter().partition(|stored| match &stored.entry {
            Entry::Binding(binding) => {
                table.exchanges.contains_key(&binding.source)
                    && match &binding.destination {
                        Destination::Queue(name) => created.get(name) == Some(&binding.queue_created_ms),
                        Destination::Exchange(name) => table.exchanges.contains_key(name),
                    }
            }
            Entry::DeadLetterRoute(route) => created.get(&route.queue) == Some(&route.queue_created_ms),
            Entry::Host { .. } | Entry::Exchange(_) | Entry::Policy(_) => true,
        });
        Ok(Inventory { queues, live, orphans })
    }
}
