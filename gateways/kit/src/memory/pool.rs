//! A memory limit that many holders share.
//!
//! A pool only counts. What a holder does when it is full depends on the protocol: wait
//! ([`MemoryPool::reserve`]), reject ([`Reservation::try_grow`]), or take what it has already read and slow
//! down afterwards ([`Reservation::grow`], [`MemoryPool::wait_below`]).
//!
//! In a pool of the [budget](super::MemoryBudget), each size class of reservations has its own wait queue and
//! a part of the guarantee. While the others of its class use less than that part, a reservation of any size
//! succeeds. So no holder depends on another pool, and a small message never waits for a large one.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicU64, AtomicUsize};

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::budget::Allotment;
use crate::metrics::IntGauge;

/// The largest reservation of each size class but the last, bytes.
const CLASS_BYTES_MAX: [usize; 2] = [64 * 1024, 2 * 1024 * 1024];
pub(crate) const CLASS_COUNT: usize = CLASS_BYTES_MAX.len() + 1;

/// An amount of memory. Clones share it.
#[derive(Clone)]
pub struct MemoryPool(pub(super) Arc<Pool>);

/// Bytes that count in a pool until this is dropped.
pub struct Reservation {
    pool: MemoryPool,
    bytes: usize,
}

struct CountedBytes {
    bytes: Bytes,
    _memory: Reservation,
}

pub(super) struct Pool {
    bytes_max: usize,
    used_bytes: AtomicUsize,
    gauge: Option<IntGauge>,
    /// `None`: the pool has a fixed size, and uses only the first class.
    allotment: Option<Allotment>,
    classes: [SizeClass; CLASS_COUNT],
    /// Held while a reservation claims the guarantee of its class, so that two cannot both find it unused.
    guarantee_lock: Mutex<()>,
    waiters: Mutex<BTreeMap<WaiterKey, (Level, Arc<Notify>)>>,
    /// Tasks that wait, so that freeing memory takes no lock while there is none.
    waiter_count: AtomicUsize,
    next_ticket: AtomicU64,
    /// Reservations that could not grow, since the start.
    refusal_count: AtomicU64,
}

#[derive(Default)]
struct SizeClass {
    used_bytes: AtomicUsize,
    /// Held by the first task in [`MemoryPool::reserve`]. The lock is fair, so small reservations cannot
    /// starve a larger one.
    turn: tokio::sync::Mutex<()>,
    /// Wakes that task.
    freed: Notify,
}

/// A fraction of a pool, so that it moves with the pool's size.
#[derive(Clone, Copy)]
struct Level {
    bytes: u128,
    pool_bytes: u128,
}

/// The highest level comes first, because it is reached first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct WaiterKey {
    fraction: Reverse<u128>,
    ticket: u64,
}

/// Counts a task as waiting.
struct Waiter<'a> {
    pool: &'a Pool,
    /// The waiter's position among the tasks in [`MemoryPool::wait_below`].
    key: Option<WaiterKey>,
}

/// The class of a reservation of this size, from 0.
pub(crate) fn size_class(bytes: usize) -> usize {
    CLASS_BYTES_MAX.iter().filter(|max| bytes > **max).count()
}

impl MemoryPool {
    /// A pool of a fixed size, outside the budget. Its used bytes show in `gauge`, if there is one.
    #[must_use]
    pub fn new(bytes_max: usize, gauge: Option<IntGauge>) -> Self {
        Self::with_allotment(bytes_max, gauge, None)
    }

    pub(super) fn with_allotment(
        bytes_max: usize,
        gauge: Option<IntGauge>,
        allotment: Option<Allotment>,
    ) -> Self {
        Self(Arc::new(Pool {
            bytes_max,
            used_bytes: AtomicUsize::new(0),
            gauge,
            allotment,
            classes: Default::default(),
            guarantee_lock: Mutex::default(),
            waiters: Mutex::default(),
            waiter_count: AtomicUsize::new(0),
            refusal_count: AtomicU64::new(0),
            next_ticket: AtomicU64::new(0),
        }))
    }

    /// The size of the pool, bytes. That of a pool of the budget changes, and can be less than one message.
    #[must_use]
    pub fn bytes_max(&self) -> usize {
        self.0.limit_bytes(self.used_bytes())
    }

    /// The bytes of all reservations. After [`Reservation::grow`], they may be more than the pool has.
    #[must_use]
    pub fn used_bytes(&self) -> usize {
        self.0.used_bytes.load(SeqCst)
    }

    /// Whether half of the pool is used, or more.
    #[must_use]
    pub fn is_half_full(&self) -> bool {
        self.used_bytes() >= self.bytes_max() / 2
    }

    /// Whether nothing is free.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.used_bytes() >= self.bytes_max()
    }

    /// Whether a task waits for memory.
    #[must_use]
    pub fn has_waiters(&self) -> bool {
        self.0.waiter_count.load(SeqCst) > 0
    }

    pub(super) fn refusal_count(&self) -> u64 {
        self.0.refusal_count.load(SeqCst)
    }

    /// Whether holders should take less.
    #[must_use]
    pub fn is_contended(&self) -> bool {
        self.is_half_full() || self.has_waiters()
    }

    /// Takes `bytes` as [`Reservation::try_grow`] does.
    #[must_use]
    pub fn try_reserve(&self, bytes: usize) -> Option<Reservation> {
        let mut reservation = self.empty_reservation();
        reservation.try_grow(bytes).then_some(reservation)
    }

    /// A reservation of 0 bytes, which can grow.
    #[must_use]
    pub fn empty_reservation(&self) -> Reservation {
        Reservation { pool: self.clone(), bytes: 0 }
    }

    /// Waits for `bytes`, in the order of arrival. Takes no more than the largest size of the pool.
    ///
    /// A task must not wait for a pool of which it holds a part already: that could be a deadlock.
    pub async fn reserve(&self, bytes: usize) -> Reservation {
        let bytes = bytes.min(self.0.bytes_max);
        let class = &self.0.classes[self.0.class_of(bytes)];
        let mut reservation = self.empty_reservation();
        let _turn = class.turn.lock().await;
        if !reservation.try_grow(bytes) {
            let _waiter = Waiter::register(&self.0, None);
            while !reservation.try_grow(bytes) {
                class.freed.notified().await;
            }
        }
        reservation
    }

    /// Waits until fewer than `level_bytes` are used. The level moves in proportion to the pool's size. It
    /// reserves nothing.
    pub async fn wait_below(&self, level_bytes: usize) {
        let pool = &*self.0;
        let level = Level { bytes: level_bytes as u128, pool_bytes: self.bytes_max().max(1) as u128 };
        if pool.is_below(level) {
            return;
        }
        let fraction = Reverse((level.bytes << 64) / level.pool_bytes);
        let key = WaiterKey { fraction, ticket: pool.next_ticket.fetch_add(1, SeqCst) };
        let wakeup = Arc::new(Notify::new());
        pool.waiters.lock().insert(key, (level, Arc::clone(&wakeup)));
        let _waiter = Waiter::register(pool, Some(key));
        // Read after the registration: memory that is freed in between either shows here, or wakes a waiter.
        while !pool.is_below(level) {
            wakeup.notified().await;
        }
    }
}

impl Reservation {
    /// The size of the reservation, bytes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The pool that it counts in.
    #[must_use]
    pub fn pool(&self) -> &MemoryPool {
        &self.pool
    }

    /// Takes `bytes` more if the pool has them. It does not wait, and goes ahead of those who do.
    #[must_use]
    pub fn try_grow(&mut self, bytes: usize) -> bool {
        let pool = &self.pool.0;
        let grown = |used: usize| used.checked_add(bytes).filter(|sum| *sum <= pool.limit_bytes(used));
        if let Ok(used_before) = pool.used_bytes.try_update(SeqCst, SeqCst, grown) {
            pool.record(used_before, self.bytes, self.bytes + bytes);
        } else if bytes > 0 && !pool.claim_guarantee(self.bytes, self.bytes.saturating_add(bytes)) {
            pool.refusal_count.fetch_add(1, SeqCst);
            return false;
        }
        self.bytes += bytes;
        true
    }

    /// [Tries to grow](Self::try_grow) until it has at least `bytes`.
    #[must_use]
    pub fn try_grow_to(&mut self, bytes: usize) -> bool {
        bytes <= self.bytes || self.try_grow(bytes - self.bytes)
    }

    /// Takes `bytes` more, also beyond the size of the pool: for memory that is in use already.
    pub fn grow(&mut self, bytes: usize) {
        let pool = &self.pool.0;
        pool.record(pool.used_bytes.fetch_add(bytes, SeqCst), self.bytes, self.bytes + bytes);
        self.bytes += bytes;
    }

    /// Frees what it has beyond `bytes`.
    pub fn shrink_to(&mut self, bytes: usize) {
        if bytes < self.bytes {
            let pool = &self.pool.0;
            pool.record(pool.used_bytes.fetch_sub(self.bytes - bytes, SeqCst), self.bytes, bytes);
            self.bytes = bytes;
        }
    }

    /// Ties the reservation to `bytes`, so that it is released when their last slice is dropped.
    #[must_use]
    pub fn attach_to(self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(CountedBytes { bytes, _memory: self })
    }

    /// [Grows](Self::grow) or shrinks to `bytes`.
    pub fn resize(&mut self, bytes: usize) {
        if bytes > self.bytes { self.grow(bytes - self.bytes) } else { self.shrink_to(bytes) }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.shrink_to(0);
    }
}

impl AsRef<[u8]> for CountedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Pool {
    /// Each waiter wakes the next when it leaves. So thousands of them do not all run for each message that
    /// is freed.
    pub(super) fn wake(&self) {
        if self.waiter_count.load(SeqCst) == 0 {
            return;
        }
        self.classes.iter().for_each(|class| class.freed.notify_one());
        if let Some((_, (level, wakeup))) = self.waiters.lock().first_key_value()
            && self.is_below(*level)
        {
            wakeup.notify_one();
        }
    }

    fn limit_bytes(&self, used_bytes: usize) -> usize {
        let allotted = self.allotment.as_ref().map(|allotment| allotment.limit_bytes(used_bytes));
        allotted.unwrap_or(usize::MAX).min(self.bytes_max)
    }

    fn is_below(&self, level: Level) -> bool {
        let used_bytes = self.used_bytes.load(SeqCst);
        used_bytes as u128 * level.pool_bytes < level.bytes * self.limit_bytes(used_bytes).max(1) as u128
    }

    fn class_of(&self, bytes: usize) -> usize {
        self.allotment.as_ref().map_or(0, |_| size_class(bytes))
    }

    /// Grows a reservation beyond the pool's size, unless the others of its new class use their guarantee.
    fn claim_guarantee(&self, old_bytes: usize, new_bytes: usize) -> bool {
        let Some(allotment) = self.allotment.as_ref().filter(|_| new_bytes <= self.bytes_max) else {
            return false;
        };
        let class = self.class_of(new_bytes);
        let own_bytes = if self.class_of(old_bytes) == class { old_bytes } else { 0 };
        let _lock = self.guarantee_lock.lock();
        let others_bytes = self.classes[class].used_bytes.load(SeqCst) - own_bytes;
        let is_granted = others_bytes <= allotment.guaranteed_bytes / CLASS_COUNT;
        if is_granted {
            self.record(self.used_bytes.fetch_add(new_bytes - old_bytes, SeqCst), old_bytes, new_bytes);
        }
        is_granted
    }

    /// Completes the change of a reservation's size, which `used_bytes` has already.
    fn record(&self, used_before: usize, old_bytes: usize, new_bytes: usize) {
        if let Some(gauge) = &self.gauge {
            gauge.add(new_bytes as i64 - old_bytes as i64);
        }
        let old_class = self.class_of(old_bytes);
        let new_class = self.class_of(new_bytes);
        if let Some(allotment) = &self.allotment {
            if old_class == new_class {
                // Wraps around when the reservation shrinks, which subtracts the difference.
                self.classes[new_class].used_bytes.fetch_add(new_bytes.wrapping_sub(old_bytes), SeqCst);
            } else {
                self.classes[new_class].used_bytes.fetch_add(new_bytes, SeqCst);
                self.classes[old_class].used_bytes.fetch_sub(old_bytes, SeqCst);
            }
            allotment.record(used_before, used_before + new_bytes - old_bytes);
        }
        if new_bytes < old_bytes || new_class != old_class {
            self.wake();
        }
    }

    fn waiter_counts(&self) -> impl Iterator<Item = &AtomicUsize> {
        self.allotment.iter().map(Allotment::waiter_count).chain([&self.waiter_count])
    }
}

impl<'a> Waiter<'a> {
    fn register(pool: &'a Pool, key: Option<WaiterKey>) -> Self {
        for count in pool.waiter_counts() {
            count.fetch_add(1, SeqCst);
        }
        Self { pool, key }
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        for count in self.pool.waiter_counts() {
            count.fetch_sub(1, SeqCst);
        }
        if let Some(key) = &self.key {
            self.pool.waiters.lock().remove(key);
            self.pool.wake();
        }
    }
}
