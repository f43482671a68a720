//! Queues of the workloads, with their classes.

use std::time::Duration;

use phalanx_client::{Backoff, Overflow, QueueSettings};

use super::backlog::{MOVING, RESTING};
use crate::check::delays::BACKOFF_MS;
use crate::check::overflow::LENGTH_MAX;

/// Queues that are deleted and created again.
pub const LIVES: [&str; 3] = ["lives-1", "lives-2", "lives-3"];
/// Exclusive queues that end with their consumer.
pub const OWNED: [&str; 3] = ["owned-1", "owned-2", "owned-3"];
/// Queues with schedules.
pub const SCHEDULED: [&str; 3] = ["schedules-1", "schedules-2", "schedules-3"];
/// Busy queues that begin on one shard.
pub const CROWDED: [&str; 4] = ["crowded-1", "crowded-2", "crowded-3", "crowded-4"];
/// The queue that has had another history. It has no consumer, so the standby must have all its messages.
pub const COLD_COPY: &str = "cold-copy";
/// What the names of the workload `steady` begin with.
pub const STEADY_PREFIX: &str = "steady";
/// Header with the tenant of a message.
pub const TENANT: &str = "tenant";
/// More deliveries of one message than any run has.
pub const DELIVERIES_MAX: u32 = 1_000_000;
/// Lease of queues with automatic acknowledgement, s. The server keeps its answers for this long, which is
/// longer than any client asks for them.
const ONCE_LEASE_S: u64 = 10;

/// Settings of a queue with this lease, in seconds.
pub fn lease(seconds: u64) -> QueueSettings {
    // Nothing is parked, however often it comes back: emptying the queue would wait for it.
    let max_deliveries = Some(DELIVERIES_MAX);
    QueueSettings { lease: Some(Duration::from_secs(seconds)), max_deliveries, ..QueueSettings::default() }
}

/// Queues that exist from the beginning of a workload and need nothing else: name, class, settings.
pub fn of(workload: &str) -> Vec<(&'static str, &'static str, QueueSettings)> {
    match workload {
        "queue" => vec![("queue", "plain", lease(8))],
        "fifo" => vec![("fifo", "fifo", lease(8))],
        "groups" => {
            let strict = QueueSettings { strict: true, ..lease(8) };
            vec![("groups", "groups", lease(8)), ("strict", "strict", strict)]
        }
        "priorities" => vec![("priorities", "ranked", lease(8))],
        "tenants" => vec![("tenants", "fair", lease(8))],
        "delays" => {
            let backoff = Some(Backoff::fixed(Duration::from_millis(BACKOFF_MS)));
            vec![("delays", "delayed", QueueSettings { backoff, ..lease(8) })]
        }
        "expiry" => vec![("expiry", "expiring", lease(8))],
        "overflow" => {
            let (length_max, overflow) = (Some(LENGTH_MAX), Overflow::DropOldest);
            vec![("overflow", "newest", QueueSettings { length_max, overflow, ..lease(8) })]
        }
        "once" => vec![
            ("once-by-calls", "once", lease(ONCE_LEASE_S)),
            ("once-by-stream", "once-streamed", lease(ONCE_LEASE_S)),
        ],
        "deferral" => vec![("deferral", "deferred", lease(8))],
        "states" => vec![("states", "stated", lease(8))],
        "schedules" => SCHEDULED.into_iter().map(|queue| (queue, "scheduled", lease(8))).collect(),
        "single-active" => {
            vec![("single-active", "single", QueueSettings { single_active: true, ..lease(8) })]
        }
        "selectors" => vec![("selectors", "selected", lease(8))],
        "standby" => vec![("standby", "plain", lease(8))],
        "cold-copy" => vec![(COLD_COPY, "plain", lease(8))],
        "balancer" => CROWDED.into_iter().map(|queue| (queue, "plain", lease(8))).collect(),
        "mutex" => vec![("mutex", "mutex", lease(3))],
        "dedup" => vec![("dedup", "dedup", lease(8))],
        "pauses" => vec![("pauses", "plain", lease(2))],
        "owned" => vec![("unowned", "plain", lease(8))],
        "bulk" => vec![("bulk", "plain", lease(8))],
        "reads" => vec![("reads", "plain", lease(8))],
        "backlog" | "archive" => {
            let settings = |class| QueueSettings { strict: class == "strict", ..lease(ONCE_LEASE_S) };
            let queues = [(RESTING, "plain")].into_iter().chain(MOVING);
            queues.map(|(queue, class)| (queue, class, settings(class))).collect()
        }
        _ => Vec::new(),
    }
}
