//! One consumer's share of the memory for deliveries.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use phalanx_client::DeliveryMemory;
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::{MemoryPool, Reservation};

/// One consumer holds at most the pool size divided by this, and at most [`SHARE_BYTES_MAX`]. A single
/// message may exceed both limits.
const SHARE_DIVISOR: usize = 8;
const SHARE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// What a consumer gets at a time while memory is short, unless one message is larger, bytes.
const SHORT_RUN_BYTES: usize = 32 * 1024;
/// How long a consumer that has never settled keeps its place in the pool's wait queue on the first attempt.
/// Later attempts use `PATIENCE`. This keeps thousands of consumers that never read from staying ahead of an
/// active or a new one.
const FIRST_PATIENCE: Duration = Duration::from_secs(10);
const PATIENCE: Duration = Duration::from_secs(1);

/// Reserves memory in a pool for the deliveries of one consumer.
pub struct FeedMemory {
    pool: MemoryPool,
    copies: usize,
    held: Mutex<Held>,
    freed: Notify,
    has_settled: AtomicBool,
}

#[derive(Default)]
struct Held {
    /// Reservations, oldest first. They are not merged, because the pool treats small and large ones
    /// differently.
    reservations: VecDeque<Reservation>,
    bytes: usize,
    /// Whether some of the held bytes were charged only after they had arrived.
    is_overdrawn: bool,
    was_overdrawn: bool,
}

impl FeedMemory {
    /// Creates a share in which each message is charged `copies` times. A message that passes through a node
    /// is briefly in memory twice.
    #[must_use]
    pub fn new(pool: &MemoryPool, copies: usize) -> Arc<Self> {
        Arc::new(Self {
            pool: pool.clone(),
            copies: copies.max(1),
            held: Mutex::default(),
            freed: Notify::new(),
            has_settled: AtomicBool::new(false),
        })
    }

    /// Records that the receiver is processing its messages, which gives it precedence while memory is short.
    pub fn note_settled(&self) {
        self.has_settled.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_short(&self) -> bool {
        self.pool.is_contended()
    }

    /// Whether a leader of an older version has sent more than the pool has room for.
    pub(super) fn is_overdrawn(&self) -> bool {
        let held = self.held.lock();
        held.is_overdrawn && self.pool.is_full()
    }

    /// Whether a leader has ever sent deliveries without a memory grant.
    pub(super) fn was_overdrawn(&self) -> bool {
        self.held.lock().was_overdrawn
    }

    /// Bytes of deliveries that can be reserved without causing memory pressure. Each consumer leaves most of
    /// the free memory to the others.
    fn spare_bytes(&self) -> usize {
        if self.is_short() {
            return 0;
        }
        let bytes_max = self.pool.bytes_max();
        let of_share =
            (bytes_max / SHARE_DIVISOR).min(SHARE_BYTES_MAX).saturating_sub(self.held.lock().bytes);
        let of_pool = (bytes_max / 8 * 3).saturating_sub(self.pool.used_bytes()) / 4;
        of_share.min(of_pool) / self.copies
    }

    fn try_hold(&self, bytes: usize) -> bool {
        bytes > 0
            && self.pool.try_reserve(bytes * self.copies).map(|memory| self.hold(memory, bytes)).is_some()
    }

    fn hold(&self, mut reservation: Reservation, bytes: usize) {
        reservation.resize(bytes * self.copies);
        let mut held = self.held.lock();
        held.bytes += reservation.bytes();
        held.reservations.push_back(reservation);
    }

    async fn wait_in_line(&self, bytes: usize) -> Reservation {
        let mut patience = FIRST_PATIENCE;
        while !self.has_settled.load(Ordering::Relaxed) {
            if let Ok(reservation) = timeout(patience, self.pool.reserve(bytes)).await {
                return reservation;
            }
            patience = PATIENCE;
        }
        self.pool.reserve(bytes).await
    }
}

impl DeliveryMemory for FeedMemory {
    fn reserve(self: Arc<Self>, bytes_min: usize, bytes_max: usize) -> BoxFuture<'static, usize> {
        Box::pin(async move {
            let run_bytes = bytes_max.min(SHORT_RUN_BYTES).max(bytes_min);
            loop {
                let freed = self.freed.notified();
                let bytes = self.spare_bytes().min(bytes_max);
                if bytes >= run_bytes && self.try_hold(bytes) {
                    return bytes;
                }
                // Only a client that has taken all it was given may compete for the rest.
                if self.held.lock().bytes == 0 {
                    break;
                }
                freed.await;
            }
            self.hold(self.wait_in_line(run_bytes * self.copies).await, run_bytes);
            run_bytes
        })
    }

    fn reserve_ahead(&self, bytes_max: usize) -> usize {
        Some(self.spare_bytes().min(bytes_max)).filter(|bytes| self.try_hold(*bytes)).unwrap_or(0)
    }

    fn overdraw(&self, bytes: usize) {
        self.hold(self.pool.empty_reservation(), bytes);
        let mut held = self.held.lock();
        held.is_overdrawn = true;
        held.was_overdrawn = true;
    }

    fn free(&self, bytes: usize) {
        let mut held = self.held.lock();
        let mut left = held.bytes.min(bytes * self.copies);
        held.bytes -= left;
        held.is_overdrawn &= held.bytes > 0;
        while let Some(oldest) = held.reservations.pop_front_if(|oldest| oldest.bytes() <= left) {
            left -= oldest.bytes();
        }
        if let Some(oldest) = held.reservations.front_mut() {
            oldest.shrink_to(oldest.bytes() - left);
        }
        drop(held);
        self.freed.notify_waiters();
    }
}
