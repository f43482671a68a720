//! Limits the concurrent requests of all relays. Each relay may always have one, so endpoints that hang
//! cannot starve the others.

use tokio::sync::{Semaphore, SemaphorePermit};

use crate::{MemoryPool, Reservation};

/// The estimated task and buffers of a request with its connection, bytes.
const REQUEST_BYTES: usize = 32 * 1024;

pub(super) struct Slots {
    pool: MemoryPool,
    /// Permits for the requests of a relay beyond its first.
    shared: Semaphore,
}

/// A permit to have one request open.
pub(super) struct Slot<'a> {
    _memory: Reservation,
    _permit: Option<SemaphorePermit<'a>>,
}

impl Slots {
    pub(super) fn new(pool: MemoryPool, shared_max: usize) -> Self {
        Self { pool, shared: Semaphore::new(shared_max) }
    }

    /// The requests that a relay with `open_count` may have: three quarters of what the others leave.
    pub(super) fn limit(&self, open_count: usize) -> usize {
        let affordable = self.pool.bytes_max().saturating_sub(self.pool.used_bytes()) / REQUEST_BYTES;
        ((open_count + affordable.min(self.shared.available_permits())) * 3 / 4).max(1)
    }

    pub(super) fn take(&self, open_count: usize) -> Option<Slot<'_>> {
        if open_count > 0 {
            return (open_count < self.limit(open_count)).then(|| self.take_shared()).flatten();
        }
        let mut memory = self.pool.empty_reservation();
        memory.grow(REQUEST_BYTES);
        Some(Slot { _memory: memory, _permit: None })
    }

    pub(super) fn take_shared(&self) -> Option<Slot<'_>> {
        let permit = self.shared.try_acquire().ok()?;
        Some(Slot { _memory: self.pool.try_reserve(REQUEST_BYTES)?, _permit: Some(permit) })
    }
}
