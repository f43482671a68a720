//! Each connection's share of the gateway's memory. A connection that exceeds it is not read, which applies
//! back-pressure.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::future::BoxFuture;
use phalanx_gateway::{MemoryPool, Reservation};
use tokio::sync::{Notify, OwnedMutexGuard};

use super::Connection;
use crate::limits::{BLOCKED_AFTER, CONNECTION_BYTES_MAX, CONNECTION_BYTES_MIN, RETAINED_BYTES_MAX};

/// A permit to exceed the pool of arriving messages. The messages of one connection share it.
pub(super) type Overdraft = Arc<OwnedMutexGuard<()>>;

/// One holder's share of a pool.
pub(crate) struct Account {
    pool: MemoryPool,
    used_bytes: AtomicUsize,
    freed: Notify,
}

/// Bytes that count in an account and in its pool until this is dropped.
pub(crate) struct Charge {
    account: Arc<Account>,
    reservation: Reservation,
}

impl Account {
    pub(crate) fn new(pool: &MemoryPool) -> Arc<Self> {
        Arc::new(Self { pool: pool.clone(), used_bytes: AtomicUsize::new(0), freed: Notify::new() })
    }

    pub(crate) fn charge(self: &Arc<Self>, bytes: usize) -> Charge {
        let mut charge = Charge { account: Arc::clone(self), reservation: self.pool.empty_reservation() };
        charge.add(bytes);
        charge
    }

    /// Reserves memory for a holder that cannot wait. `None` if the holder or the pool is over its limit.
    pub(crate) fn try_retain(self: &Arc<Self>, bytes: usize) -> Option<Charge> {
        self.has_room(bytes, RETAINED_BYTES_MAX).then(|| self.charge(bytes))
    }

    /// Waits until a connection may take `bytes` more, and reports it as blocked if that takes long.
    pub(super) async fn wait_for_room(&self, bytes: usize, connection: &Arc<Connection>) {
        if self.has_room(bytes, CONNECTION_BYTES_MAX) {
            return;
        }
        wait_as_blocked(Box::pin(self.room_for(bytes)), connection).await;
    }

    /// Waits in the pool's line for messages of this size.
    pub(super) async fn reserve(self: &Arc<Self>, bytes: usize, connection: &Arc<Connection>) -> Charge {
        let mut reservation = wait_as_blocked(Box::pin(self.pool.reserve(bytes)), connection).await;
        reservation.resize(bytes);
        self.used_bytes.fetch_add(bytes, Ordering::Relaxed);
        Charge { account: Arc::clone(self), reservation }
    }

    /// Waits for the overdraft, for a holder that frees its memory only after it has got more. If all such
    /// holders waited for the pool, none could finish, so one at a time gets the overdraft instead. `None` if
    /// the pool has room.
    pub(super) async fn wait_for_overdraft(&self, connection: &Arc<Connection>) -> Option<Overdraft> {
        let turn = async {
            tokio::select! {
                () = self.pool.wait_below(self.pool_level(self.used_bytes())) => None,
                guard = Arc::clone(&connection.gateway.overdraft).lock_owned() => Some(Arc::new(guard)),
            }
        };
        wait_as_blocked(Box::pin(turn), connection).await
    }

    pub(super) fn used_bytes(&self) -> usize {
        self.used_bytes.load(Ordering::Relaxed)
    }

    /// Waits until a connection may take `bytes` more.
    async fn room_for(&self, bytes: usize) {
        while !self.has_room(bytes, CONNECTION_BYTES_MAX) {
            let used = self.used_bytes.load(Ordering::Relaxed);
            tokio::select! {
                () = self.freed.notified() => {}
                () = self.pool.wait_below(self.pool_level(used)), if used < CONNECTION_BYTES_MAX => {}
            }
        }
    }

    /// What a connection may take now without waiting, bytes.
    pub(super) fn room_bytes(&self) -> usize {
        let used = self.used_bytes.load(Ordering::Relaxed);
        let in_pool = self.pool_level(used).saturating_sub(self.pool.used_bytes());
        in_pool.min(CONNECTION_BYTES_MAX.saturating_sub(used)).max(CONNECTION_BYTES_MIN.saturating_sub(used))
    }

    pub(super) fn is_pool_full(&self) -> bool {
        self.pool.is_full() || self.pool.has_waiters()
    }

    /// The last message may exceed the limits, so that one of any size gets through.
    fn has_room(&self, bytes: usize, bytes_max: usize) -> bool {
        let used = self.used_bytes.load(Ordering::Relaxed);
        used + bytes <= CONNECTION_BYTES_MIN
            || (used < bytes_max && self.pool.used_bytes() < self.pool_level(used))
    }

    /// A holder that has `used` bytes may take more while the pool is below this level, bytes.
    fn pool_level(&self, used: usize) -> usize {
        // The last eighth is for holders that have nothing. Busy ones would take all that becomes free.
        if used == 0 { self.pool.bytes_max() } else { self.pool.bytes_max() / 8 * 7 }
    }
}

impl Charge {
    pub(crate) fn bytes(&self) -> usize {
        self.reservation.bytes()
    }

    /// Moves `bytes` to a new charge. If this one has less, the account grows.
    pub(crate) fn split_off(&mut self, bytes: usize) -> Self {
        let part = self.account.charge(bytes);
        let moved = bytes.min(self.bytes());
        self.account.used_bytes.fetch_sub(moved, Ordering::Relaxed);
        self.reservation.shrink_to(self.bytes() - moved);
        part
    }

    pub(crate) fn add(&mut self, bytes: usize) {
        self.account.used_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.reservation.grow(bytes);
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.account.used_bytes.fetch_sub(self.bytes(), Ordering::Relaxed);
        self.account.freed.notify_one();
    }
}

/// `room` is boxed, so that the future of a connection does not have its size while there is room.
async fn wait_as_blocked<T>(mut room: BoxFuture<'_, T>, connection: &Arc<Connection>) -> T {
    if let Ok(outcome) = tokio::time::timeout(BLOCKED_AFTER, &mut room).await {
        return outcome;
    }
    let _blocked = connection.block();
    room.await
}
