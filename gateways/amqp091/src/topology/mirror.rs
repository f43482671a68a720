//! This gateway's copy of the records of a virtual host.
//!
//! Invariant: a message is routed with every change that was answered before the message arrived, through
//! whichever gateway. A copy routes only messages that arrived at most [`STALENESS_MAX`] after it was last
//! known to be complete, and a change is answered only when it is that old.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::{RwLock, RwLockReadGuard};
use phalanx_client::{Error, RecordChange, RecordWatch, Records};
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};

use super::RETRY_PAUSE;
use super::errors::Result;
use super::records::KIND;
use super::table::Table;
use crate::error::{ReplyCode, ReplyError};

/// See the invariant. Gateways of all versions must agree on it.
const STALENESS_MAX: Duration = Duration::from_millis(20);
/// Allows for clocks that run at different rates.
const CLOCK_MARGIN: Duration = Duration::from_millis(1);
/// Time for the watch to bring a version that exists. It never does if the change was in another namespace.
const WATCH_WAIT: Duration = Duration::from_millis(5);
/// Longest wait for the catalog.
const SYNC_WAIT: Duration = Duration::from_secs(30);

pub(super) struct Mirror {
    table: RwLock<Table>,
    /// When the table last changed.
    changed_at: watch::Sender<Instant>,
    /// Number of the last request for a check.
    requested: AtomicU64,
    wake: Notify,
    checked: watch::Sender<Check>,
}

/// A comparison with the catalog: the table has all changes that were made before it began.
#[derive(Clone, Copy, Default)]
struct Check {
    /// It answers the requests up to this number.
    request: u64,
    began_at: Option<Instant>,
}

impl Mirror {
    pub(super) fn new() -> Self {
        Self {
            table: RwLock::new(Table::predeclared()),
            changed_at: watch::Sender::new(Instant::now()),
            requested: AtomicU64::new(0),
            wake: Notify::new(),
            checked: watch::Sender::default(),
        }
    }

    pub(super) fn read(&self) -> RwLockReadGuard<'_, Table> {
        self.table.read()
    }

    pub(super) fn changes(&self) -> watch::Receiver<Instant> {
        self.changed_at.subscribe()
    }

    /// Waits until the table has all changes that were made before this call. Concurrent calls share a read.
    pub(super) async fn sync(&self) -> Result<()> {
        let request = self.request_check();
        self.wait_for(|check| check.request >= request).await
    }

    /// Waits until the table may route a message that arrived at this time.
    pub(super) async fn sync_for(&self, arrived_at: Instant) -> Result<()> {
        let age = |check: &Check| check.began_at.map_or(Duration::MAX, |at| arrived_at.duration_since(at));
        let last = *self.checked.borrow();
        if age(&last) >= STALENESS_MAX {
            self.request_check();
            return self.wait_for(|check| age(check) < STALENESS_MAX).await;
        }
        // A steady publisher never waits, because the next check begins early.
        if age(&last) >= STALENESS_MAX / 2 && self.requested.load(Ordering::SeqCst) == last.request {
            self.request_check();
        }
        Ok(())
    }

    /// Waits until all gateways route with the changes that this table has.
    pub(super) async fn wait_until_effective(&self) {
        let effective_at = *self.changed_at.borrow() + STALENESS_MAX + CLOCK_MARGIN;
        if effective_at > Instant::now() {
            tokio::time::sleep_until(effective_at).await;
        }
    }

    fn request_check(&self) -> u64 {
        let request = self.requested.fetch_add(1, Ordering::SeqCst) + 1;
        self.wake.notify_one();
        request
    }

    async fn wait_for(&self, is_enough: impl FnMut(&Check) -> bool) -> Result<()> {
        timeout(SYNC_WAIT, self.checked.subscribe().wait_for(is_enough)).await.map(drop).map_err(|_| {
            let text = "this node cannot read exchanges and bindings from the cluster: its log says why";
            ReplyError::new(ReplyCode::InternalError, text)
        })
    }

    /// Keeps the table up to date. Never returns.
    pub(super) async fn follow(&self, records: Records) {
        let watch = records.watch(KIND, "");
        let mut follower =
            Follower { mirror: self, records, watch, version: 0, loading: Some(Table::predeclared()) };
        let mut has_warned = false;
        loop {
            let outcome = tokio::select! {
                outcome = follower.apply_next() => outcome,
                () = self.wake.notified() => follower.check().await,
            };
            if let Err(error) = &outcome {
                if !has_warned {
                    tracing::warn!(%error, "exchanges and bindings cannot be read at the moment");
                }
                tokio::time::sleep(RETRY_PAUSE).await;
                follower.reopen();
                self.wake.notify_one();
            }
            has_warned = outcome.is_err();
        }
    }
}

struct Follower<'a> {
    mirror: &'a Mirror,
    records: Records,
    watch: RecordWatch,
    /// The table has all changes up to this version.
    version: u64,
    /// Replaces the table when it is complete.
    loading: Option<Table>,
}

impl Follower<'_> {
    async fn check(&mut self) -> Result<(), Error> {
        let check =
            Check { request: self.mirror.requested.load(Ordering::SeqCst), began_at: Some(Instant::now()) };
        // No key has this prefix: the empty page only tells the newest version.
        let newest = self.records.list_page(KIND, "/", 1, None).await?.version;
        match timeout(WATCH_WAIT, self.apply_through(newest)).await {
            Ok(outcome) => outcome?,
            Err(_) => {
                // A new watch always begins by telling its version.
                self.reopen();
                self.apply_through(newest).await?;
            }
        }
        self.mirror.checked.send_replace(check);
        Ok(())
    }

    fn reopen(&mut self) {
        if self.version == 0 {
            self.loading = Some(Table::predeclared());
        }
        self.watch = self.records.watch_after(KIND, "", self.version);
    }

    async fn apply_through(&mut self, version: u64) -> Result<(), Error> {
        while self.version < version {
            self.apply_next().await?;
        }
        Ok(())
    }

    /// Loses no change if it is cancelled.
    async fn apply_next(&mut self) -> Result<(), Error> {
        match self.watch.next().await.ok_or(Error::Closed)?? {
            RecordChange::Put(record) => match serde_json::from_slice(&record.value) {
                Ok(entry) => self.change(|table| table.insert(record.key, record.version, entry)),
                Err(error) => tracing::warn!(%error, key = record.key, "a record is not understood"),
            },
            RecordChange::Deleted { key, .. } => self.change(|table| table.remove(&key)),
            RecordChange::Restarted => (self.version, self.loading) = (0, Some(Table::predeclared())),
            RecordChange::CaughtUp { version } => {
                self.version = version;
                if let Some(loaded) = self.loading.take() {
                    self.change(|table| *table = loaded);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn change(&mut self, apply: impl FnOnce(&mut Table)) {
        if let Some(table) = &mut self.loading {
            return apply(table);
        }
        // Under the lock, so that whoever sees the change also sees its time.
        let mut table = self.mirror.table.write();
        apply(&mut table);
        self.mirror.changed_at.send_replace(Instant::now());
    }
}
