//! One gateway's cache for one share partition. It only saves calls: the engine has the real state.
//!
//! The gateway's fetches take turns, so that they do not compete for the same records. A fetch that finds
//! nothing marks the partition idle, and the others make no call until something has happened.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_client::{Error, Id, LogBounds};
use phalanx_gateway::log_reader::LogEnds;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::store::ShareStore;

pub(super) struct SharePartition {
    pub(super) store: ShareStore,
    /// The last known lease of each offset in the window. The engine decides whether it still holds.
    pub(super) leases: Mutex<BTreeMap<u64, Lease>>,
    /// The delivery limit that the subscription was last seen with, or 0 if unknown.
    delivery_count_max: AtomicU32,
    activity: watch::Sender<PartitionActivity>,
}

#[derive(Clone, Copy)]
pub(super) struct Lease {
    pub(super) holder: Id,
    pub(super) token: u64,
}

#[derive(Clone, Copy, Default)]
struct PartitionActivity {
    is_locked: bool,
    /// Whether something has changed that the lock holder may not have seen.
    is_outdated: bool,
    idle: Option<Idle>,
}

#[derive(Clone, Copy)]
struct Idle {
    until: Instant,
    /// Records past these bounds end the idle period early. `None` if the window has no room for new records.
    bounds: Option<LogBounds>,
}

/// Held by the one fetch that is acquiring records.
pub(super) struct FetchLock<'a> {
    activity: &'a watch::Sender<PartitionActivity>,
    log_ends: &'a LogEnds,
    log: &'a str,
}

impl SharePartition {
    pub(super) fn new(store: ShareStore) -> Self {
        Self {
            store,
            leases: Mutex::default(),
            delivery_count_max: AtomicU32::new(0),
            activity: watch::Sender::default(),
        }
    }

    /// Updates the subscription to the group's current delivery limit.
    pub(super) async fn limit_deliveries(&self, count_max: u32) -> Result<(), Error> {
        if self.delivery_count_max.load(Ordering::Relaxed) != count_max {
            Box::pin(self.store.limit_deliveries(count_max)).await?;
            self.delivery_count_max.store(count_max, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Ends the idle period, so that waiting fetches check the partition again.
    pub(super) fn wake(&self) {
        self.activity.send_modify(|activity| {
            activity.idle = None;
            activity.is_outdated = true;
        });
    }

    /// Takes the fetch lock. `None` if another fetch holds it, or the partition is idle.
    pub(super) fn try_lock<'a>(&'a self, log_ends: &'a LogEnds, log: &'a str) -> Option<FetchLock<'a>> {
        let may_have_grown =
            |seen: LogBounds| log_ends.known(log).is_none_or(|now| now.end_offset > seen.end_offset);
        let is_over = |idle: Idle| Instant::now() >= idle.until || idle.bounds.is_some_and(may_have_grown);
        let is_taken = self.activity.send_if_modified(|activity| {
            let is_free = !activity.is_locked && activity.idle.is_none_or(is_over);
            if is_free {
                *activity = PartitionActivity { is_locked: true, ..PartitionActivity::default() };
            }
            is_free
        });
        is_taken.then(|| FetchLock { activity: &self.activity, log_ends, log })
    }

    /// Waits until [`Self::try_lock`] may succeed.
    pub(super) async fn until_active(&self, log_ends: &LogEnds, log: &str) {
        let mut activity = self.activity.subscribe();
        loop {
            let idle = activity.wait_for(|now| !now.is_locked).await.ok().and_then(|now| now.idle);
            let Some(Idle { until, bounds }) = idle else { return };
            let grown = async {
                let seen = bounds?;
                let _ = log_ends.follow(log, seen).wait_for(|now| now.end_offset > seen.end_offset).await;
                Some(())
            };
            tokio::select! {
                _ = activity.changed() => {}
                () = sleep_until(until) => return,
                Some(()) = grown => return,
            }
        }
    }
}

impl FetchLock<'_> {
    pub(super) fn note_idle(&self, time: Duration, bounds: Option<LogBounds>) {
        // Fetches that find records in other partitions never wait, and must still notice new ones here.
        if let Some(seen) = bounds {
            self.log_ends.follow(self.log, seen);
        }
        let idle = Idle { until: Instant::now() + time, bounds };
        self.activity.send_modify(|activity| activity.idle = (!activity.is_outdated).then_some(idle));
    }
}

impl Drop for FetchLock<'_> {
    fn drop(&mut self) {
        self.activity.send_modify(|activity| activity.is_locked = false);
    }
}
