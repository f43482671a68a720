//! Monitors the disk's free space, and reserves some for checkpoints.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use phalanx_raft::Executor;
use phalanx_storage::checkpoint::Engine;
use phalanx_storage::disk::{Disk, DiskSpace};
use tokio::sync::oneshot;

use crate::config::NodeConfig;

/// The default of `limits.disk_free_bytes`, below which sends are rejected.
const FREE_BYTES_MIN: u64 = 256 * 1024 * 1024;
/// On a small file system, the default is its size divided by this.
const FREE_DIVISOR: u64 = 16;
/// The disk space that is reserved for checkpoints, in bytes.
const RESERVE_BYTES: u64 = 64 * 1024 * 1024;
/// On a small file system, the reserve is its size divided by this.
const RESERVE_DIVISOR: u64 = 32;
/// Hysteresis: sends are accepted again only when the free space exceeds the limit by the limit divided by
/// this. Otherwise the first new messages would hit the limit again.
const RESUME_DIVISOR: u64 = 8;

/// The checkpoint store's size is measured once in this many checks, because that reads its directories.
const CHECKS_PER_STORE_SIZE: u64 = 10;

/// Watches the disk of this node.
pub struct DiskMonitor {
    disk: Arc<dyn Disk>,
    engine: Arc<dyn Engine>,
    executor: Arc<dyn Executor>,
    dir: PathBuf,
    /// `limits.disk_free_bytes`.
    configured_bytes: u64,
    /// `wal.budget_bytes`.
    log_bytes_max: u64,
    reserve_bytes_max: u64,
    free_bytes: AtomicU64,
    total_bytes: AtomicU64,
    is_low: AtomicBool,
    checkpoint_bytes: AtomicU64,
    check_count: AtomicU64,
}

/// The result of one check.
struct DiskCheck {
    /// The file system's size and free space, if the disk reports them.
    space: Option<DiskSpace>,
    /// Whether the whole reserve for checkpoints is allocated.
    is_reserve_complete: bool,
    /// The size of the checkpoint store, if this check has measured it.
    checkpoint_bytes: Option<u64>,
}

/// The free space below which sends are rejected, in bytes.
#[must_use]
pub fn free_bytes_min(configured_bytes: u64, total_bytes: u64) -> u64 {
    if configured_bytes > 0 { configured_bytes } else { FREE_BYTES_MIN.min(total_bytes / FREE_DIVISOR) }
}

fn is_low(was_low: bool, free_bytes: u64, min_bytes: u64, is_reserve_complete: bool) -> bool {
    if was_low {
        return !is_reserve_complete || free_bytes < min_bytes.saturating_add(min_bytes / RESUME_DIVISOR);
    }
    free_bytes < min_bytes
}

/// The size of the largest copy that fits. A copy passes through the log, so it needs twice its size until
/// the log has reached its maximum.
fn room_bytes(free_bytes: u64, min_bytes: u64, log_bytes_max: u64) -> u64 {
    let spare_bytes = free_bytes.saturating_sub(min_bytes.saturating_add(min_bytes / RESUME_DIVISOR));
    spare_bytes - log_bytes_max.min(spare_bytes / 2)
}

impl DiskMonitor {
    /// Watches the disk that holds the data directory.
    #[must_use]
    pub fn new(
        config: &NodeConfig,
        disk: Arc<dyn Disk>,
        engine: Arc<dyn Engine>,
        executor: Arc<dyn Executor>,
    ) -> Arc<Self> {
        Arc::new(Self {
            disk,
            engine,
            executor,
            dir: config.node.data_dir.clone(),
            configured_bytes: config.limits.disk_free_bytes,
            // While checkpoints are behind, the log grows to twice its budget.
            log_bytes_max: config.wal.budget_bytes.saturating_mul(2),
            reserve_bytes_max: if config.node.preallocate { RESERVE_BYTES } else { 0 },
            free_bytes: AtomicU64::new(u64::MAX),
            total_bytes: AtomicU64::new(0),
            is_low: AtomicBool::new(false),
            checkpoint_bytes: AtomicU64::new(0),
            check_count: AtomicU64::new(0),
        })
    }

    /// Whether sends are rejected because too little space is free.
    #[must_use]
    pub fn is_low(&self) -> bool {
        self.is_low.load(Ordering::Relaxed)
    }

    /// The free bytes of the file system, if known.
    #[must_use]
    pub fn free_bytes(&self) -> Option<u64> {
        Some(self.free_bytes.load(Ordering::Relaxed)).filter(|bytes| *bytes < u64::MAX)
    }

    /// The size of the largest copy of a queue or replica after which sends are still accepted, in bytes, if
    /// known.
    #[must_use]
    pub fn room_bytes(&self) -> Option<u64> {
        let min_bytes = self.free_bytes_min();
        let room_bytes = room_bytes(self.free_bytes()?, min_bytes, self.log_bytes_max);
        Some(if self.is_low() { 0 } else { room_bytes })
    }

    /// The size of the file system in bytes, or 0 if it is unknown.
    #[must_use]
    pub fn total_bytes(&self) -> u64 {
        self.total_bytes.load(Ordering::Relaxed)
    }

    /// The free space below which the node rejects messages, bytes.
    #[must_use]
    pub fn free_bytes_min(&self) -> u64 {
        free_bytes_min(self.configured_bytes, self.total_bytes())
    }

    /// Size of the checkpoint store on disk some seconds ago, bytes.
    #[must_use]
    pub fn checkpoint_bytes(&self) -> u64 {
        self.checkpoint_bytes.load(Ordering::Relaxed)
    }

    /// Checks the disk, on a thread that may block.
    pub async fn check(&self) {
        let disk = Arc::clone(&self.disk);
        let engine = Arc::clone(&self.engine);
        let dir = self.dir.clone();
        let (done, found) = oneshot::channel();
        let measures_store =
            self.check_count.fetch_add(1, Ordering::Relaxed).is_multiple_of(CHECKS_PER_STORE_SIZE);
        let reserve_bytes_max = self.reserve_bytes_max;
        self.executor.blocking(Box::new(move || {
            let space = disk.space(&dir).unwrap_or_else(|error| {
                tracing::debug!(%error, "failed to measure the free disk space");
                None
            });
            let reserve_bytes =
                space.map_or(0, |space| reserve_bytes_max.min(space.total_bytes / RESERVE_DIVISOR));
            let is_reserve_complete = engine.reserve_space(reserve_bytes).unwrap_or_else(|error| {
                tracing::warn!(%error, "failed to reserve disk space for checkpoints");
                true
            });
            let checkpoint_bytes = measures_store.then(|| engine.disk_bytes());
            // This fails if the node stops meanwhile.
            let _ = done.send(DiskCheck { space, is_reserve_complete, checkpoint_bytes });
        }));
        let Ok(DiskCheck { space, is_reserve_complete, checkpoint_bytes }) = found.await else { return };
        if let Some(checkpoint_bytes) = checkpoint_bytes {
            self.checkpoint_bytes.store(checkpoint_bytes, Ordering::Relaxed);
        }
        let Some(DiskSpace { free_bytes, total_bytes }) = space else {
            self.is_low.store(false, Ordering::Relaxed);
            return self.free_bytes.store(u64::MAX, Ordering::Relaxed);
        };
        self.total_bytes.store(total_bytes, Ordering::Relaxed);
        self.free_bytes.store(free_bytes, Ordering::Relaxed);
        let min_bytes = free_bytes_min(self.configured_bytes, total_bytes);
        let is_low = is_low(self.is_low(), free_bytes, min_bytes, is_reserve_complete);
        let was_low = self.is_low.swap(is_low, Ordering::Relaxed);
        let dir = self.dir.display();
        match (was_low, is_low) {
            (false, true) => tracing::warn!(
                %dir,
                free_bytes,
                min_bytes,
                "the disk is nearly full: sends are rejected until there is space; consumers keep working"
            ),
            (true, false) => tracing::info!(%dir, free_bytes, "the disk has space again: sends are accepted"),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1024 * 1024;

    #[test]
    fn small_file_systems_have_a_lower_limit_unless_one_is_configured() {
        assert_eq!(free_bytes_min(0, 1024 * 1024 * MIB), FREE_BYTES_MIN);
        assert_eq!(free_bytes_min(0, 1600 * MIB), 100 * MIB);
        assert_eq!(free_bytes_min(500 * MIB, 1600 * MIB), 500 * MIB);
    }

    #[test]
    fn a_copy_leaves_room_for_the_log_and_for_messages() {
        let room_mib = |free_mib| room_bytes(free_mib * MIB, 256 * MIB, 512 * MIB) / MIB;
        assert_eq!([200, 480, 10_000].map(room_mib), [0, 96, 9_200]);
    }

    #[test]
    fn messages_are_taken_again_only_when_there_is_room_for_some() {
        let low = |was_low, free_mib| is_low(was_low, free_mib * MIB, 80 * MIB, true);
        assert_eq!([low(false, 80), low(false, 79)], [false, true]);
        assert_eq!([low(true, 89), low(true, 90)], [true, false]);
        assert!(is_low(true, 500 * MIB, 80 * MIB, false), "what checkpoints have used is kept back first");
    }
}
