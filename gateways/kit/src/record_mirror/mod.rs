//! A gateway's copy of the records of one kind, which follows their changes.
//!
//! Invariant: readers never see a table that is partly loaded. A watch alone does not tell how far behind the
//! copy is, so a reader that needs to know asks for a check against the catalog.

mod follower;
mod queues;
#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{RwLock, RwLockReadGuard};
use phalanx_client::{Record, Records};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

use self::follower::Follower;
use self::queues::CheckedQueues;

/// Allows for clocks that run at different rates.
const CLOCK_MARGIN: Duration = Duration::from_millis(1);
/// Longest wait for the catalog.
const SYNC_WAIT: Duration = Duration::from_secs(30);

/// What a gateway makes of its records: decoded values with their indexes, or just entries that it drops from
/// a [`LookupCache`](crate::LookupCache). The methods run under a lock.
pub trait RecordTable {
    /// A table without records. All records are loaded into it, and then it replaces this one.
    #[must_use]
    fn empty(&self) -> Self;

    /// Adds a record, or replaces the one with its key.
    fn put(&mut self, record: Record);

    /// Removes a record. The table may not have it.
    fn remove(&mut self, key: &str);
}

/// A table that follows the records of one kind and namespace, while [`Self::follow`] runs.
///
/// Each mirror takes one of the 1,000 watches of records that a node allows.
pub struct RecordMirror<T> {
    records: Records,
    kind: &'static str,
    table: RwLock<T>,
    /// When the table last changed.
    changed_at: watch::Sender<Instant>,
    /// Number of the last request for a check.
    requested: AtomicU64,
    wake: Notify,
    checked: watch::Sender<Check>,
    queues: CheckedQueues,
}

/// A [`RecordMirror`] could not be compared with the catalog for 30 s. The log says why.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SyncTimeout;

/// A comparison with the catalog: the table has all changes that were made before it began.
#[derive(Clone, Copy, Default)]
struct Check {
    /// The check satisfies all requests up to this number.
    request: u64,
    began_at: Option<Instant>,
}

impl<T: RecordTable> RecordMirror<T> {
    /// Readers see `table` until the records are loaded.
    pub fn new(records: Records, kind: &'static str, table: T) -> Self {
        Self {
            records,
            kind,
            table: RwLock::new(table),
            changed_at: watch::Sender::new(Instant::now()),
            requested: AtomicU64::new(0),
            wake: Notify::new(),
            checked: watch::Sender::default(),
            queues: CheckedQueues::default(),
        }
    }

    /// Keeps the table up to date, over lost connections and errors. Run it once. It never returns.
    pub async fn follow(&self) {
        Follower::new(self).run().await;
    }

    /// The table as it is. Changes wait while the guard lives.
    pub fn read(&self) -> RwLockReadGuard<'_, T> {
        self.table.read()
    }

    /// When the table last changed.
    pub fn changes(&self) -> watch::Receiver<Instant> {
        self.changed_at.subscribe()
    }

    /// Waits until the table has all changes that were made before this call. Concurrent calls share a read.
    ///
    /// # Errors
    /// If the catalog cannot be read.
    pub async fn sync(&self) -> Result<(), SyncTimeout> {
        let request = self.request_check();
        self.wait_for(|check| check.request >= request).await
    }

    /// Waits until the table has all changes that were made `staleness_max` or more before `at`. This is
    /// cheap enough for each message.
    ///
    /// # Errors
    /// If the catalog cannot be read.
    pub async fn sync_for(&self, at: Instant, staleness_max: Duration) -> Result<(), SyncTimeout> {
        let age =
            |check: &Check| check.began_at.map_or(Duration::MAX, |began_at| at.duration_since(began_at));
        let last = *self.checked.borrow();
        if age(&last) >= staleness_max {
            self.request_check();
            return self.wait_for(|check| age(check) < staleness_max).await;
        }
        // A steady caller never waits, because the next check begins early.
        if age(&last) >= staleness_max / 2 && self.requested.load(Ordering::SeqCst) == last.request {
            self.request_check();
        }
        Ok(())
    }

    /// Waits until the changes in this table count on all gateways that call [`Self::sync_for`] with the same
    /// `staleness_max`.
    pub async fn wait_until_effective(&self, staleness_max: Duration) {
        let effective_at = *self.changed_at.borrow() + staleness_max + CLOCK_MARGIN;
        if effective_at > Instant::now() {
            tokio::time::sleep_until(effective_at).await;
        }
    }

    /// Whether the last check has found this queue, which is as recent as the table after [`Self::sync_for`].
    /// `false` proves nothing: checks ask only about the queues that were named here a moment before.
    pub fn has_found_queue(&self, uid: u64) -> bool {
        self.queues.is_found(uid)
    }

    fn request_check(&self) -> u64 {
        let request = self.requested.fetch_add(1, Ordering::SeqCst) + 1;
        self.wake.notify_one();
        request
    }

    async fn wait_for(&self, is_enough: impl FnMut(&Check) -> bool) -> Result<(), SyncTimeout> {
        let mut checked = self.checked.subscribe();
        timeout(SYNC_WAIT, checked.wait_for(is_enough)).await.map(drop).map_err(|_| SyncTimeout)
    }
}

impl<T> fmt::Debug for RecordMirror<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RecordMirror").field("kind", &self.kind).finish_non_exhaustive()
    }
}

impl fmt::Display for SyncTimeout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("this node cannot read records from the cluster: its log says why")
    }
}

impl std::error::Error for SyncTimeout {}
