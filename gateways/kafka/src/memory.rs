//! Memory that all connections share. Whoever needs some waits for it, in the order of arrival.

use std::sync::Arc;

use phalanx_gateway::metrics::IntGauge;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A task must not wait for a pool of which it holds a part already: that could be a deadlock.
pub(crate) struct MemoryPool {
    free: Arc<Semaphore>,
    bytes_max: usize,
    used_bytes: IntGauge,
}

/// Bytes that count until this is dropped.
pub(crate) struct Reservation {
    permit: OwnedSemaphorePermit,
    used_bytes: IntGauge,
}

impl MemoryPool {
    pub(crate) fn new(bytes_max: usize, used_bytes: IntGauge) -> Self {
        let bytes_max = bytes_max.min(u32::MAX as usize);
        Self { free: Arc::new(Semaphore::new(bytes_max)), bytes_max, used_bytes }
    }

    /// Takes the whole pool for more than it has.
    pub(crate) async fn reserve(&self, bytes: usize) -> Reservation {
        let bytes = bytes.min(self.bytes_max);
        let permit = Arc::clone(&self.free).acquire_many_owned(bytes as u32).await;
        self.used_bytes.add(bytes as i64);
        Reservation { permit: permit.expect("the pool is never closed"), used_bytes: self.used_bytes.clone() }
    }
}

impl Reservation {
    pub(crate) fn shrink_to(&mut self, bytes: usize) {
        let unused = self.permit.num_permits().saturating_sub(bytes);
        drop(self.permit.split(unused));
        self.used_bytes.sub(unused as i64);
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.used_bytes.sub(self.permit.num_permits() as i64);
    }
}
