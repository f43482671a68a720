//! Finds the queues that other protocols create while a policy has a dead-letter exchange. Nothing tells the
//! gateway of them, and their first messages may expire long before the next sweep.

use std::sync::Arc;
use std::time::Duration;

use super::DefaultTarget;
use crate::topology::errors::Result;
use crate::topology::host::VirtualHost;

/// Shortest pause between two looks.
const PAUSE_MIN: Duration = Duration::from_millis(500);
/// A look lists all queues, so where there are many, the pause is this long for each.
const PAUSE_PER_QUEUE: Duration = Duration::from_millis(5);

/// Returns only when the records are gone.
pub(in crate::topology) async fn route_new_queues(host: Arc<VirtualHost>) {
    let mut changes = host.records.changes();
    let mut uid_max = 0;
    let mut pause = PAUSE_MIN;
    loop {
        while !host.records.read().policies.has_dead_letter_exchange() {
            if changes.changed().await.is_err() {
                return;
            }
        }
        tokio::time::sleep(pause).await;
        match route_after(&host, &mut uid_max).await {
            Ok(queue_count) => pause = (PAUSE_PER_QUEUE * queue_count as u32).max(PAUSE_MIN),
            Err(error) => tracing::debug!(%error, vhost = host.name, "new queues will be looked for again"),
        }
    }
}

/// Routes the queues whose uids are above `uid_max`, and raises that. Returns the number of all queues.
async fn route_after(host: &VirtualHost, uid_max: &mut u64) -> Result<usize> {
    let mut queues = host.client.admin().extended().list_queues().await?;
    let queue_count = queues.len();
    let newest = queues.iter().map(|queue| queue.uid).max().unwrap_or_default();
    queues.retain(|queue| queue.uid > *uid_max && DefaultTarget::of(queue).is_some());
    if !queues.is_empty() {
        host.policy_applier.apply(queues).await?;
    }
    *uid_max = newest;
    Ok(queue_count)
}
