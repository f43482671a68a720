//! Counts the memory for what clients have sent, and for deliveries that wait for them. A connection that has
//! sent too much is not read.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use phalanx_gateway::metrics::IntGauge;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::Connection;
use crate::limits::{BLOCKED_AFTER, CONNECTION_BYTES_MAX, CONNECTION_BYTES_MIN, RETAINED_BYTES_MAX};

/// How often a connection that waits looks whether other connections have freed memory.
const POOL_POLL: Duration = Duration::from_millis(50);

/// Memory that all connections share.
#[derive(Clone)]
pub(crate) struct MemoryPool {
    used_bytes: IntGauge,
    bytes_max: usize,
}

/// One holder's share of a pool.
pub(crate) struct Account {
    pool: MemoryPool,
    used_bytes: AtomicUsize,
    freed: Notify,
}

/// Bytes that count until this is dropped.
pub(crate) struct Charge {
    account: Arc<Account>,
    bytes: usize,
}

/// Bytes that one owner has in a pool, for memory that nobody waits for. They count until this is dropped.
pub(crate) struct PoolUsage {
    pool: MemoryPool,
    bytes: usize,
}

impl MemoryPool {
    pub(crate) fn new(used_bytes: &IntGauge, bytes_max: usize) -> Self {
        Self { used_bytes: used_bytes.clone(), bytes_max }
    }

    pub(crate) fn account(&self) -> Arc<Account> {
        Arc::new(Account { pool: self.clone(), used_bytes: AtomicUsize::new(0), freed: Notify::new() })
    }

    pub(crate) fn usage(&self) -> PoolUsage {
        PoolUsage { pool: self.clone(), bytes: 0 }
    }

    pub(crate) fn is_half_full(&self) -> bool {
        self.used_bytes.get() as usize >= self.bytes_max / 2
    }

    pub(crate) fn is_full(&self) -> bool {
        self.used_bytes.get() as usize >= self.bytes_max
    }
}

impl Account {
    pub(crate) fn charge(self: &Arc<Self>, bytes: usize) -> Charge {
        let mut charge = Charge { account: Arc::clone(self), bytes: 0 };
        charge.add(bytes);
        charge
    }

    /// For holders that cannot wait. `None`: the holder or the pool has too much.
    pub(crate) fn try_retain(self: &Arc<Self>, bytes: usize) -> Option<Charge> {
        self.has_room(bytes, RETAINED_BYTES_MAX).then(|| self.charge(bytes))
    }

    /// Waits until a connection may take `bytes` more, and reports it as blocked if that takes long.
    pub(super) async fn wait_for_room(&self, bytes: usize, connection: &Arc<Connection>) {
        let (mut since, mut blocked) = (None, None);
        while !self.has_room(bytes, CONNECTION_BYTES_MAX) {
            if since.get_or_insert_with(Instant::now).elapsed() >= BLOCKED_AFTER {
                blocked.get_or_insert_with(|| connection.block());
            }
            let _ = tokio::time::timeout(POOL_POLL, self.freed.notified()).await;
        }
    }

    pub(super) fn is_pool_full(&self) -> bool {
        self.pool.is_full()
    }

    /// The last message may exceed the limits, so that one of any size gets through.
    fn has_room(&self, bytes: usize, bytes_max: usize) -> bool {
        let used = self.used_bytes.load(Ordering::Relaxed);
        // The last eighth is for holders that have nothing. Busy ones would take all that becomes free.
        let pool_max = if used == 0 { self.pool.bytes_max } else { self.pool.bytes_max / 8 * 7 };
        used + bytes <= CONNECTION_BYTES_MIN
            || (used < bytes_max && (self.pool.used_bytes.get() as usize) < pool_max)
    }
}

impl Charge {
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn add(&mut self, bytes: usize) {
        self.bytes += bytes;
        self.account.used_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.account.pool.used_bytes.add(bytes as i64);
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.account.used_bytes.fetch_sub(self.bytes, Ordering::Relaxed);
        self.account.pool.used_bytes.sub(self.bytes as i64);
        self.account.freed.notify_one();
    }
}

impl PoolUsage {
    pub(crate) fn pool(&self) -> &MemoryPool {
        &self.pool
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn set(&mut self, bytes: usize) {
        self.pool.used_bytes.add(bytes as i64 - self.bytes as i64);
        self.bytes = bytes;
    }
}

impl Drop for PoolUsage {
    fn drop(&mut self) {
        self.set(0);
    }
}
