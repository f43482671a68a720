//! `CheckpointStore`: async access to one replica's checkpoint. It writes checkpoints, reads rows and
//! installs snapshots on blocking threads, and keeps these operations from interfering with each other.
//!
//! A checkpoint is incremental. The state machine hands over the rows that have changed, and then forgets
//! that they were dirty. So a checkpoint that fails cannot simply be skipped: the next one would lack those
//! rows. A received snapshot is instead written to a new *generation* of rows, which replaces the old one
//! atomically.
//!
//! Invariants:
//! - Changes taken from the state machine become durable as one batch, or no later checkpoint builds on them.
//! - A checkpoint of the old state machine is never written after a received snapshot has been installed.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use phalanx_state_machine::machine::{Changes, LoadError, Machine, MachineKind};
use phalanx_storage::checkpoint::{
    CheckpointInstall, Manifest, ManifestFields, NewSummary, ReplicaCheckpoint, SplitRow,
};
use phalanx_storage::fail_point::FailPoint;
use phalanx_storage::wal::{DurableCallback, Wal};

use crate::blocking;
use crate::checkpoint::payload_budget::PayloadBudget;
use crate::checkpoint::payload_origins::PayloadOrigins;
use crate::context::{Executor, FatalError};
use crate::snapshot::copies::Copies;

/// The pause before a write is retried on a full disk.
const DISK_FULL_BACKOFF: Duration = Duration::from_millis(500);
/// The number of rows that one step of garbage collection deletes. A step takes the engine a few
/// milliseconds.
const GARBAGE_ROWS: usize = 5_000;
/// The number of rows in each write when the catalog's whole checkpoint is rewritten.
const INSTALL_ROWS: usize = 1_000;

/// The `operation` in the error of a closed store. [`CheckpointStore::report_fatal`] recognizes that error by
/// it.
const CLOSED: &str = "use a closed checkpoint";

/// One replica's checkpoint, with the locks and bookkeeping that writing it needs.
pub(crate) struct CheckpointStore {
    group: u64,
    kind: MachineKind,
    rows: Arc<ReplicaCheckpoint>,
    wal: Arc<Wal>,
    executor: Arc<dyn Executor>,
    chunk_bytes: usize,
    payload_budget: Arc<PayloadBudget>,
    /// Held while a checkpoint is written or a received snapshot is installed.
    write_lock: Arc<tokio::sync::Mutex<()>>,
    /// The manifests of the two newest durable checkpoints.
    durable: Mutex<DurableCheckpoints>,
    /// The state of the snapshot transfers that this replica sends and receives.
    copies: Copies,
    /// Which log entries the large payloads came from, so that they need not be written twice.
    pub(crate) origins: PayloadOrigins,
    /// The size of the message pages that startup has skipped. It becomes 0 once the scrubber has read them
    /// all.
    pub(crate) unread_bytes: AtomicU64,
    /// Whether startup failed with the page indexes, and succeeded without them.
    pub(crate) had_wrong_index: AtomicBool,
    /// Why checkpoints are suspended, if they are. Corruption has lost changes that the state machine has
    /// already forgotten, so nothing may build on the stored rows until they are all replaced.
    breakage: Mutex<Option<phalanx_storage::Error>>,
    /// Each blocking job holds a read lock, so that closing waits for it. Once the value is `false`, the
    /// replica is closed, and another instance may be using its rows.
    is_open: Arc<tokio::sync::RwLock<bool>>,
    on_fatal: Arc<dyn Fn(FatalError) + Send + Sync>,
    waits_for_space: bool,
}

#[derive(Default)]
struct DurableCheckpoints {
    current: Option<ManifestFields>,
    /// The checkpoint before `current`. The log may be purged up to its index.
    previous: Option<ManifestFields>,
}

/// A guard that grants the exclusive right to write the next checkpoint.
pub(crate) struct WriteTurn {
    _lock: tokio::sync::OwnedMutexGuard<()>,
}

/// The contents of one checkpoint: its manifest fields and the changed rows.
pub(crate) struct CheckpointBatch {
    pub fields: ManifestFields,
    pub changes: Changes,
}

/// What all checkpoint stores of a node share.
pub(crate) struct StoreContext {
    pub wal: Arc<Wal>,
    pub executor: Arc<dyn Executor>,
    pub chunk_bytes: usize,
    pub payload_budget: Arc<PayloadBudget>,
    pub on_fatal: Arc<dyn Fn(FatalError) + Send + Sync>,
    /// Whether a checkpoint is retried on a full disk, instead of failing.
    pub waits_for_space: bool,
}

impl CheckpointStore {
    /// Wraps an opened checkpoint. `current` comes from its manifest, and is `None` if there is no checkpoint
    /// or it failed verification.
    pub(crate) fn new(
        group: u64,
        kind: MachineKind,
        rows: ReplicaCheckpoint,
        current: Option<ManifestFields>,
        shared: StoreContext,
    ) -> Arc<Self> {
        Arc::new(Self {
            group,
            kind,
            copies: Copies::new(group, kind, rows.clone(), &shared),
            origins: PayloadOrigins::default(),
            unread_bytes: rows.summarized_bytes().into(),
            had_wrong_index: AtomicBool::new(false),
            rows: Arc::new(rows),
            wal: shared.wal,
            executor: shared.executor,
            chunk_bytes: shared.chunk_bytes,
            payload_budget: shared.payload_budget,
            write_lock: Arc::default(),
            durable: Mutex::new(DurableCheckpoints { current, previous: None }),
            breakage: Mutex::new(None),
            is_open: Arc::new(tokio::sync::RwLock::new(true)),
            on_fatal: shared.on_fatal,
            waits_for_space: shared.waits_for_space,
        })
    }

    /// The memory budget that all groups of the node share.
    pub(crate) fn payload_budget(&self) -> &Arc<PayloadBudget> {
        &self.payload_budget
    }

    /// The newest durable checkpoint.
    pub(crate) fn durable(&self) -> Option<ManifestFields> {
        self.durable.lock().current.clone()
    }

    /// The checkpoint before the newest one: the log may be purged up to its index.
    pub(crate) fn previous(&self) -> Option<ManifestFields> {
        self.durable.lock().previous.clone()
    }

    pub(crate) fn copies(&self) -> &Copies {
        &self.copies
    }

    /// Direct access to the checkpoint, only for calls that do no I/O.
    pub(crate) fn rows(&self) -> &ReplicaCheckpoint {
        &self.rows
    }

    /// The error that has suspended checkpoints, if any.
    pub(crate) fn breakage(&self) -> Option<phalanx_storage::Error> {
        self.breakage.lock().clone()
    }

    /// Suspends checkpoints until all rows are replaced. Waits for a checkpoint that is being written.
    pub(crate) async fn suspend(&self, why: phalanx_storage::Error) {
        let _write_guard = self.write_lock.lock().await;
        self.breakage.lock().get_or_insert(why);
    }

    /// Waits for the running jobs, and rejects later ones.
    pub(crate) async fn close(&self) {
        *self.is_open.write().await = false;
    }

    /// Runs a blocking operation on the checkpoint, on the node's executor. Fails if the replica is closed.
    pub(crate) async fn run_job<T: Send + 'static>(
        &self,
        job: impl FnOnce(&ReplicaCheckpoint) -> Result<T, phalanx_storage::Error> + Send + 'static,
    ) -> Result<T, phalanx_storage::Error> {
        let rows = Arc::clone(&self.rows);
        let is_open = Arc::clone(&self.is_open).read_owned().await;
        if !*is_open {
            return Err(phalanx_storage::Error::Engine {
                operation: CLOSED,
                why: "the replica was closed".to_owned(),
            });
        }
        let job = move || {
            // The job holds the lock, because it keeps running if its caller is cancelled.
            let _running = is_open;
            job(&rows)
        };
        let outcome = blocking::run(&self.executor, job).await;
        outcome.unwrap_or_else(|failed| {
            Err(phalanx_storage::Error::Engine { operation: "checkpoint", why: failed.to_string() })
        })
    }

    /// Waits for the exclusive right to write a checkpoint.
    pub(crate) async fn write_turn(&self) -> WriteTurn {
        WriteTurn { _lock: Arc::clone(&self.write_lock).lock_owned().await }
    }

    /// Writes the changes that `take` returns as a checkpoint, and calls `done` once it is durable. Returns
    /// `None` if `take` has nothing to write.
    ///
    /// On a full disk, it retries if `waits_for_space` is set, and otherwise returns the error. Corruption
    /// suspends checkpoints, and any other failure stops the process. This future is not cancel safe:
    /// dropping it loses the changes.
    pub(crate) async fn write_checkpoint(
        &self,
        _turn: &WriteTurn,
        take: impl FnOnce(Option<&ManifestFields>) -> Option<CheckpointBatch> + Send,
        done: impl FnOnce() + Send,
    ) -> Result<Option<ManifestFields>, phalanx_storage::Error> {
        self.breakage().map_or(Ok(()), Err)?;
        let durable = self.durable();
        let Some(CheckpointBatch { fields, changes }) = take(durable.as_ref()) else { return Ok(None) };
        let mut rows: Vec<(Bytes, Option<SplitRow>)> =
            changes.rows.into_iter().map(|change| (change.key, change.value.map(SplitRow::from))).collect();
        // Pages with a large payload come in parts, so that the payload is not copied, and can be found in
        // the WAL by its address.
        let mut payloads = Vec::with_capacity(changes.split_pages.len());
        for (key, page) in changes.split_pages {
            payloads.push((key.clone(), page.payload.clone()));
            rows.push((key, Some(SplitRow::new(page.head, page.payload, page.tail))));
        }
        let garbage = changes.garbage;
        let bodies = Arc::new(self.origins.take(self.group, fields.index, payloads));
        let mut has_warned = false;
        loop {
            let fields = fields.clone();
            let rows = rows.clone();
            let garbage = garbage.clone();
            let bodies = Arc::clone(&bodies);
            match self.run_job(move |store| store.commit_logged(fields, rows, garbage, &bodies)).await {
                Ok(manifest) => {
                    self.record_durable(manifest.fields.clone(), manifest.batch);
                    done();
                    return Ok(Some(manifest.fields));
                }
                Err(error) if error.is_retryable() && !self.waits_for_space => return Err(error),
                Err(error) if error.is_retryable() => {
                    if !std::mem::replace(&mut has_warned, true) {
                        tracing::warn!(group_id = self.group, %error, "a checkpoint waits for disk space");
                    }
                    tokio::time::sleep(DISK_FULL_BACKOFF).await;
                }
                // The state machine has already marked these rows as clean, so a later checkpoint would lack
                // them.
                Err(error @ phalanx_storage::Error::Corrupt { .. }) => {
                    tracing::error!(group_id = self.group, %error, "no checkpoint is written until the replica is repaired");
                    *self.breakage.lock() = Some(error.clone());
                    return Err(error);
                }
                Err(error) => {
                    self.report_fatal("checkpoint", &error);
                    return Err(error);
                }
            }
        }
    }

    /// Stores the page indexes that `make` returns, between two checkpoints. Returns how many were stored.
    /// This future is not cancel safe.
    pub(crate) async fn write_indexes(
        &self,
        make: impl FnOnce() -> Vec<NewSummary> + Send + 'static,
    ) -> Result<usize, phalanx_storage::Error> {
        let _write_guard = self.write_lock.lock().await;
        self.breakage().map_or(Ok(()), Err)?;
        self.run_job(move |rows| rows.add_summaries(make())).await.inspect_err(|error| {
            if error.is_fatal() {
                self.report_fatal("write page indexes", error);
            }
        })
    }

    /// Replaces all rows with those that `take` returns, in a new generation. Until that has succeeded, no
    /// other checkpoint is written. This future is not cancel safe.
    pub(crate) async fn write_anew(
        &self,
        take: impl FnOnce() -> Option<CheckpointBatch> + Send,
        done: impl FnOnce() + Send,
    ) -> Result<(), phalanx_storage::Error> {
        let _write_guard = self.write_lock.lock().await;
        if let Some(CheckpointBatch { fields, changes }) = take() {
            let written = self.install_rows(fields, changes).await;
            let manifest = written.inspect_err(|error| match error.is_fatal() {
                true => self.report_fatal("write a checkpoint anew", error),
                false => *self.breakage.lock() = Some(error.clone()),
            })?;
            self.record_durable(manifest.fields, manifest.batch);
            done();
        }
        *self.breakage.lock() = None;
        Ok(())
    }

    async fn install_rows(
        &self,
        fields: ManifestFields,
        changes: Changes,
    ) -> Result<Manifest, phalanx_storage::Error> {
        let rows: Vec<(Bytes, Bytes)> =
            changes.joined().rows.into_iter().filter_map(|row| Some((row.key, row.value?))).collect();
        let mut install = self.begin_install().await?;
        for chunk in rows.chunks(INSTALL_ROWS) {
            install = self.put_rows(install, chunk.to_vec()).await?;
        }
        self.run_job(move |_| install.finish(fields, rows.len() as u64)).await
    }

    /// Records a durable checkpoint, and saves its batch number in the WAL. A restart compares the two, to
    /// detect a checkpoint store that has rolled back.
    fn record_durable(&self, fields: ManifestFields, batch: u64) {
        let mut durable = self.durable.lock();
        durable.previous = durable.current.replace(fields);
        drop(durable);
        let group = self.group;
        let on_fatal = Arc::clone(&self.on_fatal);
        let done: DurableCallback = Box::new(move |result| {
            if let Err(error) = result {
                on_fatal(FatalError {
                    group: Some(group),
                    why: format!("note a checkpoint in the log: {error}"),
                });
            }
        });
        self.wal.save_checkpoint_batch(self.group, batch, done);
    }

    /// Passes a fail point of a write to the disk.
    pub(crate) fn hit_fail_point(&self, point: FailPoint) -> Result<(), phalanx_storage::Error> {
        self.wal.hit_fail_point(point)
    }

    /// Stops the process, unless the error only says that the replica was closed.
    pub(crate) fn report_fatal(&self, what: &str, error: &phalanx_storage::Error) {
        if matches!(error, phalanx_storage::Error::Engine { operation: CLOSED, .. }) {
            return;
        }
        (self.on_fatal)(FatalError { group: Some(self.group), why: format!("{what}: {error}") });
    }

    /// Reads one row.
    pub(crate) async fn get(&self, key: Bytes) -> Result<Option<Bytes>, phalanx_storage::Error> {
        self.run_job(move |rows| rows.get(&key)).await
    }

    /// Reads the row `first` and those after it, until `bytes_max` is reached.
    pub(crate) async fn rows_from(
        &self,
        first: Bytes,
        bytes_max: usize,
    ) -> Result<Vec<(Bytes, Bytes)>, phalanx_storage::Error> {
        self.run_job(move |rows| rows.rows_from(&first, bytes_max)).await
    }

    /// Does one step of garbage collection. Returns the number of rows deleted.
    pub(crate) async fn collect_garbage(&self) -> Result<usize, phalanx_storage::Error> {
        // This is called often and usually has nothing to do, so avoid the hop to another thread.
        if !self.rows.has_garbage() {
            return Ok(0);
        }
        self.run_job(|rows| rows.collect_garbage(GARBAGE_ROWS)).await
    }

    pub(crate) async fn begin_install(&self) -> Result<CheckpointInstall, phalanx_storage::Error> {
        self.run_job(ReplicaCheckpoint::begin_install).await
    }

    pub(crate) async fn put_rows(
        &self,
        mut install: CheckpointInstall,
        rows: Vec<(Bytes, Bytes)>,
    ) -> Result<CheckpointInstall, phalanx_storage::Error> {
        self.run_job(move |_| install.put(rows).map(|()| install)).await
    }

    /// Builds a state machine from the rows of a received snapshot, before it is installed.
    pub(crate) async fn load_install(
        &self,
        install: CheckpointInstall,
    ) -> Result<(CheckpointInstall, Result<Machine, LoadError>), phalanx_storage::Error> {
        let kind = self.kind;
        let chunk_bytes = self.chunk_bytes;
        let loadable_bytes = self.payload_budget.loadable_bytes(self.group);
        self.run_job(move |_| {
            let machine = load_rows(kind, loadable_bytes, |after| install.rows(after, chunk_bytes))?;
            Ok((install, machine))
        })
        .await
    }

    /// Makes a received snapshot the replica's checkpoint. `swap` replaces the state machine, and runs before
    /// any other checkpoint can be written.
    pub(crate) async fn finish_install(
        &self,
        install: CheckpointInstall,
        fields: ManifestFields,
        row_count: u64,
        swap: impl FnOnce(),
    ) -> Result<(), phalanx_storage::Error> {
        let _write_guard = self.write_lock.lock().await;
        match self.finish_with_space(install, fields, row_count).await {
            Ok(manifest) => {
                swap();
                *self.breakage.lock() = None;
                self.record_durable(manifest.fields, manifest.batch);
                Ok(())
            }
            Err(error) => {
                self.report_fatal("take a snapshot into use", &error);
                Err(error)
            }
        }
    }

    /// Finishes the install, and retries while the disk is full. Raft has already accepted the snapshot, so
    /// giving up is not an option.
    async fn finish_with_space(
        &self,
        mut install: CheckpointInstall,
        fields: ManifestFields,
        row_count: u64,
    ) -> Result<Manifest, phalanx_storage::Error> {
        let mut has_warned = false;
        loop {
            let fields = fields.clone();
            match self.run_job(move |_| Ok((install.try_finish(fields, row_count), install))).await? {
                (Err(error @ phalanx_storage::Error::DiskFull { .. }), kept) if self.waits_for_space => {
                    if !std::mem::replace(&mut has_warned, true) {
                        tracing::warn!(group_id = self.group, %error, "a snapshot waits for disk space");
                    }
                    install = kept;
                    tokio::time::sleep(DISK_FULL_BACKOFF).await;
                }
                (outcome, _) => return outcome,
            }
        }
    }
}

/// Builds a state machine from rows, with at most `resident_bytes_max` of payloads in memory.
fn build_machine(
    kind: MachineKind,
    rows: impl Iterator<Item = (Bytes, Bytes)>,
    resident_bytes_max: u64,
) -> Result<Machine, LoadError> {
    let mut rows = rows.peekable();
    if rows.peek().is_none() {
        // A checkpoint from before the first batch. Its row count and digest prove that no row was lost.
        return Ok(Machine::new(kind));
    }
    Machine::load_within(kind, rows, resident_bytes_max)
}

/// Like [`build_machine`], from rows that are read in chunks.
fn load_rows(
    kind: MachineKind,
    resident_bytes_max: u64,
    mut read: impl FnMut(Option<&[u8]>) -> Result<Vec<(Bytes, Bytes)>, phalanx_storage::Error>,
) -> Result<Result<Machine, LoadError>, phalanx_storage::Error> {
    let mut failure = None;
    let mut after = None::<Bytes>;
    let chunks = std::iter::from_fn(|| {
        let rows = read(after.as_deref()).map_err(|error| failure = Some(error)).ok()?;
        after = Some(rows.last()?.0.clone());
        Some(rows)
    });
    let machine = build_machine(kind, chunks.flatten(), resident_bytes_max);
    failure.map_or(Ok(machine), Err)
}
