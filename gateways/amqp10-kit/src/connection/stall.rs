//! Finds peers that hold memory and make no progress. They get much time unless others need that memory:
//! clients with one thread do not read while their program works.

use std::time::Duration;

use phalanx_gateway::MemoryPool;
use tokio::time::Instant;

const STALL_MAX: Duration = Duration::from_secs(300);
/// While the pool is contended.
const STALL_UNDER_PRESSURE_MAX: Duration = Duration::from_secs(5);
/// Less does not count, so that a trickle cannot keep memory for ever.
const PROGRESS_BYTES_MIN: usize = 16 * 1024;

/// Watches one amount of memory that only the peer can free.
pub(super) struct StallWatch {
    pool: MemoryPool,
    held_bytes: usize,
    freed_bytes: usize,
    /// The first check since the last progress.
    stalled_at: Option<Instant>,
}

impl StallWatch {
    pub(super) fn new(pool: &MemoryPool) -> Self {
        Self { pool: pool.clone(), held_bytes: 0, freed_bytes: 0, stalled_at: None }
    }

    pub(super) fn observe(&mut self, held_bytes: usize) {
        self.freed_bytes += self.held_bytes.saturating_sub(held_bytes);
        self.held_bytes = held_bytes;
        if held_bytes == 0 || self.freed_bytes >= PROGRESS_BYTES_MIN {
            self.freed_bytes = 0;
            self.stalled_at = None;
        }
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
