//! The single task that updates a mirror's table and runs its freshness checks.

use std::sync::atomic::Ordering;
use std::time::Duration;

use phalanx_client::{Error, RecordChange, RecordWatch};
use tokio::time::{Instant, timeout};

use super::{Check, RecordMirror, RecordTable};

/// Time for the watch to bring a version that exists. It never does if the change was of another kind, or in
/// another namespace.
const WATCH_WAIT: Duration = Duration::from_millis(5);
/// Pause after an error.
const RETRY_PAUSE: Duration = Duration::from_millis(250);

pub(super) struct Follower<'a, T> {
    mirror: &'a RecordMirror<T>,
    watch: RecordWatch,
    /// The table has all changes up to this version.
    version: u64,
    /// Replaces the table when it is complete.
    loading: Option<T>,
}

impl<'a, T: RecordTable> Follower<'a, T> {
    pub(super) fn new(mirror: &'a RecordMirror<T>) -> Self {
        let watch = mirror.records.watch(mirror.kind, "");
        Self { mirror, watch, version: 0, loading: Some(mirror.read().empty()) }
    }

    pub(super) async fn run(mut self) {
        let mirror = self.mirror;
        let mut has_warned = false;
        loop {
            let outcome = tokio::select! {
                outcome = self.apply_next() => outcome,
                () = mirror.wake.notified() => self.check().await,
            };
            if let Err(error) = &outcome {
                if !has_warned {
                    tracing::warn!(%error, kind = mirror.kind, "a gateway cannot read its records now");
                }
                tokio::time::sleep(RETRY_PAUSE).await;
                self.reopen();
                // Callers may wait for the check that has failed.
                mirror.wake.notify_one();
            }
            has_warned = outcome.is_err();
        }
    }

    async fn check(&mut self) -> Result<(), Error> {
        let mirror = self.mirror;
        let check =
            Check { request: mirror.requested.load(Ordering::SeqCst), began_at: Some(Instant::now()) };
        let asked = mirror.queues.begin_check();
        let (newest, missing) = mirror.records.check_copy(mirror.kind, &asked).await?;
        mirror.queues.finish_check(&asked, &missing);
        match timeout(WATCH_WAIT, self.apply_through(newest)).await {
            Ok(outcome) => outcome?,
            Err(_) => {
                // A new watch always begins by telling its version.
                self.reopen();
                self.apply_through(newest).await?;
            }
        }
        mirror.checked.send_replace(check);
        Ok(())
    }

    fn reopen(&mut self) {
        // A watch from version 0 tells no deletions, so a half-loaded table would keep deleted records.
        if self.version == 0 {
            self.load_anew();
        }
        self.watch = self.mirror.records.watch_after(self.mirror.kind, "", self.version);
    }

    fn load_anew(&mut self) {
        self.version = 0;
        self.loading = Some(self.mirror.read().empty());
    }

    async fn apply_through(&mut self, version: u64) -> Result<(), Error> {
        while self.version < version {
            self.apply_next().await?;
        }
        Ok(())
    }

    /// Loses no change if it is cancelled.
    async fn apply_next(&mut self) -> Result<(), Error> {
        let change = self.watch.next().await.ok_or(Error::Closed)??;
        self.apply(change);
        Ok(())
    }

    pub(super) fn apply(&mut self, change: RecordChange) {
        match change {
            RecordChange::Put(record) => self.edit(|table| table.put(record)),
            RecordChange::Deleted { key, .. } => self.edit(|table| table.remove(&key)),
            RecordChange::Restarted => self.load_anew(),
            RecordChange::CaughtUp { version } => {
                self.version = version;
                if let Some(loaded) = self.loading.take() {
                    self.edit(|table| *table = loaded);
                }
            }
            _ => {}
        }
    }

    fn edit(&mut self, edit: impl FnOnce(&mut T)) {
        if let Some(table) = &mut self.loading {
            return edit(table);
        }
        // Under the lock, so that whoever sees the change also sees its time.
        let mut table = self.mirror.table.write();
        edit(&mut table);
        self.mirror.changed_at.send_replace(Instant::now());
    }
}
