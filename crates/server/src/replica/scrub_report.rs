//! The progress of a node's scrubber, and the damage that was found and repaired. It is kept in memory only.
//!
//! The scrubber reads all stored data in the background, in *passes*, to find damage early. It and the repair
//! task write to this report, and operators read it as `ScrubStatus`.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_proto::v1;
use phalanx_state_machine::ids::RaftGroupId;
use tokio::sync::Notify;

use crate::platform::clock::Clock;

/// Maximum number of findings that are kept. The node's log has all of them.
const FINDINGS_MAX: usize = 32;
/// Maximum number of unreadable messages that a status lists.
pub const UNREADABLE_NAMED_MAX: usize = 100;

/// The status of a node's scrubber, and the means to request a pass.
pub struct ScrubReport {
    clock: Arc<dyn Clock>,
    state: Mutex<ScrubState>,
    request_made: Notify,
}

#[derive(Default)]
struct ScrubState {
    status: v1::ScrubStatus,
    is_requested: bool,
    read_bytes_total: u64,
}

impl ScrubReport {
    /// Creates the empty report of a node that has just started.
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, state: Mutex::default(), request_made: Notify::new() }
    }

    /// A snapshot of the current status.
    #[must_use]
    pub fn status(&self) -> v1::ScrubStatus {
        self.state.lock().status.clone()
    }

    /// Total bytes that all passes have read.
    #[must_use]
    pub fn read_bytes_total(&self) -> u64 {
        self.state.lock().read_bytes_total
    }

    /// Requests a pass that begins after this call. Returns the number of that pass.
    pub fn request_pass(&self) -> u64 {
        let mut state = self.state.lock();
        state.is_requested = true;
        self.request_made.notify_one();
        // A running pass may already be past the damage, so it does not satisfy the request.
        state.status.passes + u64::from(state.status.is_running) + 1
    }

    /// Waits until a pass is requested or `pause` has elapsed, and marks a pass as running. Without `pause`
    /// it waits only for a request. Returns whether the pass was requested.
    pub async fn begin_pass(&self, pause: Option<Duration>) -> bool {
        let requested = async {
            while !self.state.lock().is_requested {
                self.request_made.notified().await;
            }
        };
        match pause {
            Some(pause) => _ = tokio::time::timeout(pause, requested).await,
            None => requested.await,
        }
        let mut state = self.state.lock();
        state.status.is_running = true;
        state.status.read_bytes = 0;
        state.status.total_bytes = 0;
        std::mem::take(&mut state.is_requested)
    }

    /// Sets the number of bytes that the running pass has to read.
    pub fn set_total_bytes(&self, bytes: u64) {
        self.state.lock().status.total_bytes = bytes;
    }

    /// Adds to the number of bytes that the running pass has read.
    pub fn count_read(&self, bytes: u64) {
        let mut state = self.state.lock();
        state.status.read_bytes += bytes;
        state.read_bytes_total += bytes;
    }

    /// Ends the running pass.
    pub fn end_pass(&self) {
        let status = &mut self.state.lock().status;
        status.is_running = false;
        status.passes += 1;
        status.finished_ms = self.clock.wall_ms();
    }

    /// Counts damaged rows or files. Damage often comes in clusters, so this requests a pass unless one is
    /// running.
    pub fn count_found(&self, count: u64) {
        let is_running = {
            let status = &mut self.state.lock().status;
            status.found += count;
            status.is_running
        };
        if count > 0 && !is_running {
            self.request_pass();
        }
    }

    /// Counts repaired rows or files, and adds `text` as a finding.
    pub fn repaired(&self, group: Option<RaftGroupId>, count: u64, text: String) {
        self.state.lock().status.repaired += count;
        self.tell(group, text);
    }

    /// Adds a finding, and logs it.
    pub fn tell(&self, group: Option<RaftGroupId>, text: String) {
        tracing::error!(group_id = group, finding = text, "stored data was damaged");
        let findings = &mut self.state.lock().status.findings;
        if findings.len() == FINDINGS_MAX {
            findings.remove(0);
        }
        findings.push(v1::ScrubFinding { time_ms: self.clock.wall_ms(), group, text });
    }

    /// Sets the damage that is currently unrepaired.
    pub fn set_unrepaired(
        &self,
        pending: u64,
        unreadable_count: u64,
        unreadable: Vec<v1::UnreadableMessage>,
    ) {
        let status = &mut self.state.lock().status;
        status.pending = pending;
        status.unreadable_count = unreadable_count;
        status.unreadable = unreadable;
    }
}
