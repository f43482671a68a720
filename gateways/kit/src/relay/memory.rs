//! Schedules memory among relays. The leader sends a message only when its relay has reserved room for it.
//!
//! One large message may be due at a thousand endpoints that hang. So relays wait in separate queues by their
//! [`Health`] and by the size that they need, and within a queue the hosts are served round-robin.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicUsize};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use phalanx_client::DeliveryMemory;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout};

use crate::memory::{CLASS_COUNT, size_class};
use crate::{MemoryPool, Reservation};

/// What a relay fetches at once, unless one message is larger, bytes. Messages that arrive together are
/// freed together.
const RUN_BYTES_MAX: usize = 256 * 1024;
/// Leased bytes while the leader may be an older node, which sends without waiting for a reservation.
const UNMETERED_WINDOW_BYTES: u64 = 512 * 1024;
/// Leased bytes otherwise. A lease alone takes no memory here.
const METERED_WINDOW_BYTES: u64 = 1 << 30;
/// How long the first failing relay lets others go ahead. Its target may have recovered.
const YIELD_MAX: Duration = Duration::from_secs(10);
/// Time between two looks at what other relays hold or want.
pub(super) const POLL: Duration = Duration::from_millis(250);

/// The memory that the relays of a gateway share. Clones share it too.
#[derive(Clone)]
pub struct RelayMemory(Arc<Shared>);

struct Shared {
    pool: MemoryPool,
    lines: Lines,
    lines_by_host: Mutex<HashMap<String, Weak<Lines>>>,
    /// Relays that wait and are not failing, by size class.
    claimants: [AtomicUsize; CLASS_COUNT],
}

/// Fair locks, by health and size class.
type Lines = [[tokio::sync::Mutex<()>; CLASS_COUNT]; 3];

/// How the last delivery of a relay has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Health {
    Working,
    Untried,
    Failing,
}

/// The memory of one relay.
pub(super) struct Account {
    shared: Arc<Shared>,
    host_lines: Arc<Lines>,
    /// Bytes that are counted for each byte of a message.
    copies: usize,
    health: Mutex<Health>,
    /// The oldest first.
    held: Mutex<VecDeque<Reservation>>,
    freed: Notify,
    /// Whether the leader waits for reservations.
    is_metered: AtomicBool,
}

/// Counts a relay among the claimants.
struct Claim<'a>(&'a AtomicUsize);

impl RelayMemory {
    /// Nothing else should use the pool, since only relays make room for each other.
    #[must_use]
    pub fn new(pool: MemoryPool) -> Self {
        Self(Arc::new(Shared {
            pool,
            lines: Lines::default(),
            lines_by_host: Mutex::default(),
            claimants: Default::default(),
        }))
    }

    pub(super) fn account(&self, host: &str, copies: usize) -> Arc<Account> {
        let mut by_host = self.0.lines_by_host.lock();
        let host_lines = by_host.get(host).and_then(Weak::upgrade).unwrap_or_else(|| {
            let lines = Arc::default();
            by_host.retain(|_, lines| lines.strong_count() > 0);
            by_host.insert(host.to_owned(), Arc::downgrade(&lines));
            lines
        });
        Arc::new(Account {
            shared: Arc::clone(&self.0),
            host_lines,
            copies,
            health: Mutex::new(Health::Untried),
            held: Mutex::default(),
            freed: Notify::new(),
            is_metered: AtomicBool::new(false),
        })
    }
}

impl Account {
    pub(super) fn pool(&self) -> &MemoryPool {
        &self.shared.pool
    }

    pub(super) fn set_health(&self, health: Health) {
        *self.health.lock() = health;
    }

    pub(super) fn window_bytes(&self) -> u64 {
        if self.is_metered.load(Relaxed) { METERED_WINDOW_BYTES } else { UNMETERED_WINDOW_BYTES }
    }

    /// Whether messages that make no progress should be given back. Failing relays do not displace each
    /// other, so that their attempts end, are counted, and lead to dead letters.
    pub(super) fn is_memory_claimed(&self) -> bool {
        self.shared.claimants.iter().any(|count| count.load(Relaxed) > 0)
    }

    /// Like [`Self::is_memory_claimed`], but ignores claims of a larger size class than this relay holds.
    /// Those have their own guarantee in the pool.
    pub(super) fn holds_claimed_memory(&self) -> bool {
        let largest_bytes = self.held.lock().iter().map(Reservation::bytes).max().unwrap_or(0);
        self.shared.claimants[..=size_class(largest_bytes)].iter().any(|count| count.load(Relaxed) > 0)
    }

    /// What this relay may take while leaving as much free as it then holds.
    fn spare_bytes(&self) -> usize {
        let held_bytes: usize = self.held.lock().iter().map(Reservation::bytes).sum();
        self.pool().bytes_max().saturating_sub(self.pool().used_bytes() + held_bytes) / 2
    }

    async fn wait_for(&self, bytes: usize) -> Reservation {
        while self.spare_bytes() < bytes && !self.held.lock().is_empty() {
            // Memory that others free sends no notification.
            let _ = timeout(POLL, self.freed.notified()).await;
        }
        let health = *self.health.lock();
        let class = size_class(bytes);
        let claimants = &self.shared.claimants[class];
        if health != Health::Failing
            && claimants.load(Relaxed) == 0
            && let Some(reservation) = self.pool().try_reserve(bytes)
        {
            return reservation;
        }
        let _claim = (health != Health::Failing).then(|| Claim::new(claimants));
        let _first_of_host = self.host_lines[health as usize][class].lock().await;
        let _first = self.shared.lines[health as usize][class].lock().await;
        let first_since = Instant::now();
        while health == Health::Failing && claimants.load(Relaxed) > 0 && first_since.elapsed() < YIELD_MAX {
            sleep(POLL).await;
        }
        let mut reservation = self.pool().reserve(bytes).await;
        // A message that is larger than the whole pool must pass too.
        reservation.resize(bytes);
        reservation
    }

    /// Keeps a reservation, enlarged for up to `bytes_max` of messages. Returns the bytes that it covers.
    fn hold(&self, mut reservation: Reservation, bytes_max: usize) -> usize {
        if !self.is_memory_claimed() {
            let bytes = bytes_max.min(RUN_BYTES_MAX).min(self.spare_bytes() / self.copies);
            // Otherwise the messages come one by one.
            let _ = reservation.try_grow_to(bytes * self.copies);
        }
        let bytes = reservation.bytes() / self.copies;
        if bytes > 0 {
            self.held.lock().push_back(reservation);
        }
        bytes
    }
}

impl DeliveryMemory for Account {
    fn reserve(self: Arc<Self>, bytes_min: usize, bytes_max: usize) -> BoxFuture<'static, usize> {
        self.is_metered.store(true, Relaxed);
        Box::pin(async move { self.hold(self.wait_for(bytes_min * self.copies).await, bytes_max) })
    }

    fn reserve_ahead(&self, bytes_max: usize) -> usize {
        let may_reserve = *self.health.lock() == Health::Working && !self.pool().is_contended();
        if may_reserve { self.hold(self.pool().empty_reservation(), bytes_max) } else { 0 }
    }

    fn overdraw(&self, bytes: usize) {
        self.is_metered.store(false, Relaxed);
        let mut reservation = self.pool().empty_reservation();
        reservation.grow(bytes * self.copies);
        self.hold(reservation, 0);
    }

    fn free(&self, bytes: usize) {
        let mut left_bytes = bytes * self.copies;
        let mut held = self.held.lock();
        while left_bytes > 0
            && let Some(oldest) = held.front_mut()
        {
            let freed_bytes = left_bytes.min(oldest.bytes());
            left_bytes -= freed_bytes;
            oldest.shrink_to(oldest.bytes() - freed_bytes);
            if oldest.bytes() == 0 {
                held.pop_front();
            }
        }
        self.freed.notify_one();
    }
}

impl<'a> Claim<'a> {
    fn new(claimants: &'a AtomicUsize) -> Self {
        claimants.fetch_add(1, Relaxed);
        Self(claimants)
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_claim_for_a_large_message_displaces_no_small_one() {
        let memory = RelayMemory::new(MemoryPool::new(1 << 20, None));
        let _claim = Claim::new(&memory.0.claimants[size_class(9_000_000)]);
        for (bytes, is_displaced) in [(100, false), (9_000_000, true)] {
            let account = memory.account("host", 2);
            account.overdraw(bytes);
            assert_eq!(account.holds_claimed_memory(), is_displaced);
        }
    }
}
