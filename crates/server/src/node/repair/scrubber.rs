//! The scrubber reads all of a node's stored data at a limited rate, so that corruption is found while intact
//! copies still exist.
//!
//! It only repairs files that can be rewritten from memory. For everything else, reading is enough: a failed
//! read records the damage for the repair task.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use phalanx_raft::damage::ScrubCursor;
use phalanx_storage::Error;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::control::replica_manager::ReplicaManager;
use crate::replica::Replica;
use crate::routing::node_state::NodeState;

/// Maximum delay before the first pass. Until then, startup and [`read_after_start`] read everything.
const FIRST_PAUSE_MAX: Duration = Duration::from_secs(60);
/// Delay before reading the pages that startup has skipped, so that elections and catching up go first.
const AFTER_START_PAUSE: Duration = Duration::from_secs(2);
/// The pages that startup has skipped are read at this multiple of the scrub rate, because nothing has
/// checked them while the node was down.
const AFTER_START_RATE_FACTOR: u64 = 8;
/// Bytes read per step. A step occupies an executor thread for about a millisecond.
const STEP_BYTES: usize = 256 * 1024;
/// For rate limiting, a step counts as at least this many bytes: small rows take longer than their size
/// suggests.
const STEP_BYTES_MIN: u64 = 32 * 1024;
/// The average rate at which scheduled passes may write to renew the engine's files, in bytes per second.
const RENEWAL_BYTES_PER_SECOND: u64 = 64 * 1024;
/// Interval between checks whether the engine's files have been renewed.
const RENEWAL_POLL: Duration = Duration::from_millis(100);

struct Scrubber<'a> {
    state: &'a NodeState,
    manager: &'a ReplicaManager,
    /// The number of rounds that the repair task has completed.
    repair_rounds: watch::Receiver<u64>,
    /// The earliest time at which a scheduled pass renews the engine's files.
    next_renewal: Instant,
    /// Whether this scrubber reads the pages that startup has skipped. It runs concurrently with the passes.
    is_after_start: bool,
}

/// Runs scrub passes, on schedule and on request. Never returns.
pub(super) async fn run(state: &NodeState, manager: &ReplicaManager, repair_rounds: watch::Receiver<u64>) {
    let mut scrubber =
        Scrubber { state, manager, repair_rounds, next_renewal: Instant::now(), is_after_start: false };
    let interval =
        Some(Duration::from_secs(state.config.scrub.interval_seconds)).filter(|pause| !pause.is_zero());
    let mut pause = interval.map(|interval| interval.min(FIRST_PAUSE_MAX));
    loop {
        let is_requested = state.scrub.begin_pass(pause).await;
        scrubber.pass(is_requested).await;
        state.scrub.end_pass();
        pause = interval;
    }
}

/// Reads each replica that was loaded from page indexes once, regardless of the scrub interval.
pub(super) async fn read_after_start(
    state: &NodeState,
    manager: &ReplicaManager,
    repair_rounds: watch::Receiver<u64>,
) {
    let mut scrubber =
        Scrubber { state, manager, repair_rounds, next_renewal: Instant::now(), is_after_start: true };
    loop {
        tokio::time::sleep(AFTER_START_PAUSE).await;
        let mut is_done =
            manager.hosted_replicas().iter().all(|hosted| state.replica(hosted.group).is_some());
        for replica in state.replicas().into_iter().filter(|replica| replica.group.unread_bytes() > 0) {
            let checked = scrubber.check_rows(&replica).await;
            if checked.is_err() && !replica.stop.is_cancelled() {
                scrubber.report(&format!("the checkpoint of group {}", replica.id()), checked);
                is_done = false;
                tokio::time::sleep(FIRST_PAUSE_MAX).await;
            }
        }
        if is_done {
            return;
        }
    }
}

impl Scrubber<'_> {
    async fn pass(&mut self, is_requested: bool) {
        let groups: Vec<u64> = self.state.replicas().iter().map(|replica| replica.id()).collect();
        self.report("the identity and the log", self.check_files_and_log().await);
        let dropped = self.state.groups.on_disk(|_, engine| {
            engine.drop_cache();
            Ok(())
        });
        self.report("the value log", dropped.await);
        for group in groups {
            // A replica that has been closed in the meantime is read when it is reopened.
            let Some(replica) = self.state.replica(group) else { continue };
            let checked = self.check_rows(&replica).await;
            if !replica.stop.is_cancelled() {
                self.report(&format!("the checkpoint of group {group}"), checked);
            }
        }
        if (is_requested || Instant::now() >= self.next_renewal) && !self.state.disk_monitor.is_low() {
            let renewed = self.renew_tree().await;
            self.report("the checkpoint engine's files", renewed);
        }
        // Wait, so that the status of a finished pass includes its findings.
        self.wait_for_repair().await;
    }

    /// Reports a failure that left data unchecked. Damage to the store is left to the repair task to report.
    fn report(&self, what: &str, outcome: Result<(), Error>) {
        match outcome {
            Err(Error::Corrupt { .. }) if self.state.groups.store_condition().damage.is_some() => {}
            Err(error) => self.state.scrub.tell(None, format!("{what} could not be checked: {error}")),
            Ok(()) => {}
        }
    }

    async fn check_files_and_log(&self) -> Result<(), Error> {
        let identity_store = Arc::clone(&self.manager.identity_store);
        let checked = self.state.groups.on_disk(move |wal, _| {
            let mut repairs = wal.check_files()?;
            let was_damaged = identity_store.repair_files();
            let failed = |error| Error::Engine { operation: "repair the identity", why: format!("{error}") };
            if was_damaged.map_err(failed)? {
                repairs.push("a file of the identity was damaged, and was written again".to_owned());
            }
            Ok((repairs, wal.begin_scrub()))
        });
        let (repairs, mut scrub) = checked.await?;
        for text in repairs {
            self.state.scrub.count_found(1);
            self.state.scrub.repaired(None, 1, text);
        }
        let row_bytes: u64 = self.state.replicas().iter().map(|replica| replica.group.stored_bytes()).sum();
        self.state.scrub.set_total_bytes(scrub.bytes_left() + row_bytes);
        while scrub.bytes_left() > 0 {
            let step = self
                .state
                .groups
                .on_disk(move |wal, _| wal.scrub_step(&mut scrub, STEP_BYTES).map(|bytes| (scrub, bytes)));
            let bytes;
            (scrub, bytes) = step.await?;
            self.pace(bytes).await;
        }
        Ok(())
    }

    async fn check_indexes(&self, replica: &Replica) -> Result<(), Error> {
        let mut from = Bytes::new();
        while let Some(checked) = replica.group.scrub_index(from).await? {
            if checked.bytes.is_none() {
                self.state.scrub.count_found(1);
                let text = "a page index was damaged, and is made again".to_owned();
                self.state.scrub.repaired(Some(replica.id()), 1, text);
            }
            self.pause_for(checked.bytes.unwrap_or(0)).await;
            from = checked.end;
        }
        Ok(())
    }

    async fn check_rows(&mut self, replica: &Replica) -> Result<(), Error> {
        self.check_indexes(replica).await?;
        let mut cursor = ScrubCursor::default();
        while let Some(bytes) = replica.group.scrub_step(&mut cursor, STEP_BYTES).await? {
            self.pace(bytes).await;
            if replica.group.has_damaged_rows() {
                self.wait_for_repair().await;
            }
        }
        Ok(())
    }

    async fn renew_tree(&mut self) -> Result<(), Error> {
        let bytes = self.state.groups.on_disk(|_, engine| Ok(engine.renew_tree())).await?;
        self.next_renewal = Instant::now() + Duration::from_secs(bytes / RENEWAL_BYTES_PER_SECOND);
        loop {
            let condition = self.state.groups.store_condition();
            if !condition.is_renewing || condition.damage.is_some() {
                return Ok(());
            }
            tokio::time::sleep(RENEWAL_POLL).await;
        }
    }

    /// Waits for the end of a repair round that begins after this call.
    async fn wait_for_repair(&mut self) {
        let wanted = *self.repair_rounds.borrow() + 2;
        // The channel cannot close early: the repair task ends only together with the scrubber.
        let _ = self.repair_rounds.wait_for(|rounds| *rounds >= wanted).await;
    }

    async fn pace(&self, bytes: u64) {
        if !self.is_after_start {
            self.state.scrub.count_read(bytes);
        }
        self.pause_for(bytes).await;
    }

    async fn pause_for(&self, bytes: u64) {
        let factor = if self.is_after_start { AFTER_START_RATE_FACTOR } else { 1 };
        let rate = self.state.config.scrub.bytes_per_second.saturating_mul(factor);
        let seconds = bytes.max(STEP_BYTES_MIN) as f64 / rate as f64;
        tokio::time::sleep(Duration::from_secs_f64(seconds)).await;
    }
}
