//! Detects peers that hold memory and make no progress. The timeout is generous unless others need that
//! memory, because single-threaded clients do not read while their application is busy.

use std::time::Duration;

use phalanx_gateway::MemoryPool;
use tokio::time::Instant;

const STALL_MAX: Duration = Duration::from_secs(300);
/// Longest stall while the pool is contended.
const STALL_UNDER_PRESSURE_MAX: Duration = Duration::from_secs(5);
/// Less progress than this does not count, so that a trickle cannot hold memory forever.
const PROGRESS_BYTES_MIN: usize = 16 * 1024;
/// A message that grows takes more memory, so it needs this many times as much progress.
const GROWTH_DIVISOR: usize = 16;

/// A clock for the time that a peer is responsible for. It stops while the server blocks the peer.
#[derive(Default)]
pub(super) struct PeerClock {
    paused_at: Option<Instant>,
    paused_for: Duration,
}

impl PeerClock {
    pub(super) fn set_paused(&mut self, is_paused: bool) {
        if is_paused {
            self.paused_at.get_or_insert_with(Instant::now);
        } else if let Some(paused_at) = self.paused_at.take() {
            self.paused_for += paused_at.elapsed();
        }
    }

    pub(super) fn now(&self) -> Instant {
        self.paused_at.unwrap_or_else(Instant::now) - self.paused_for
    }
}

/// Watches one amount of memory that only the peer can free.
pub(super) struct StallWatch {
    pool: MemoryPool,
    held_bytes: usize,
    progress_bytes: usize,
    /// The first check since the last progress.
    stalled_at: Option<Instant>,
}

impl StallWatch {
    pub(super) fn new(pool: &MemoryPool) -> Self {
        Self { pool: pool.clone(), held_bytes: 0, progress_bytes: 0, stalled_at: None }
    }

    pub(super) fn observe(&mut self, held_bytes: usize) {
        self.progress_bytes += self.held_bytes.saturating_sub(held_bytes);
        self.held_bytes = held_bytes;
        if held_bytes == 0 || self.progress_bytes >= PROGRESS_BYTES_MIN {
            self.progress_bytes = 0;
            self.stalled_at = None;
        }
    }

    /// Records the memory held by arriving messages, which must grow before they free anything.
    pub(super) fn observe_arriving(&mut self, held_bytes: usize) {
        self.progress_bytes += held_bytes.saturating_sub(self.held_bytes) / GROWTH_DIVISOR;
        self.observe(held_bytes);
    }

    pub(super) fn is_overdue(&mut self, now: Instant) -> bool {
        let stall_max = if self.pool.is_contended() { STALL_UNDER_PRESSURE_MAX } else { STALL_MAX };
        self.held_bytes > 0 && now - *self.stalled_at.get_or_insert(now) >= stall_max
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trickle_is_overdue_once_memory_is_scarce_and_progress_is_not() {
        for (freed_bytes, used_bytes, is_overdue) in
            [(1, 0, false), (1, 50, true), (PROGRESS_BYTES_MIN, 50, false)]
        {
            let mut memory = MemoryPool::new(100, None).empty_reservation();
            memory.grow(used_bytes);
            let mut watch = StallWatch::new(memory.pool());
            let start = Instant::now();
            watch.observe(1_000_000);
            assert!(!watch.is_overdue(start));
            watch.observe(1_000_000 - freed_bytes);
            assert_eq!(watch.is_overdue(start + STALL_UNDER_PRESSURE_MAX), is_overdue);
        }
    }
}
