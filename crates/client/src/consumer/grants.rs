//! Memory-based flow control: reserves memory for deliveries before the server sends them.
//!
//! A grant tells the server how many bytes it may send. An idle stream has no grant, so the server first
//! reports what its next delivery needs. A busy stream grants memory in advance, mostly in frames that it
//! sends anyway.
//!
//! Invariant: a stream that waits for memory holds no grant.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use phalanx_proto::{grant, v1};

use crate::stall::Stall;

/// A busy stream grants this multiple of its largest frame in advance, clamped to the range from
/// `AHEAD_BYTES_MIN` to `AHEAD_BYTES_MAX`.
const AHEAD_FRAMES: usize = 8;
const AHEAD_BYTES_MIN: usize = 16 * 1024;
const AHEAD_BYTES_MAX: usize = 4 * 1024 * 1024;
/// After this time without a delivery, a stream revokes its grant.
const IDLE_AFTER: Duration = Duration::from_millis(500);

/// A memory budget for a consumer's deliveries. See
/// [`ConsumerBuilder::memory`](crate::ConsumerBuilder::memory).
///
/// Each delivery is charged the size of its encoded message and its group state, plus 256 bytes. Messages
/// that arrive together share an allocation, and stay charged until the last of their bodies, header values
/// and ordering keys is dropped.
pub trait DeliveryMemory: Send + Sync {
    /// Waits until at least `bytes_min` can be reserved, and returns the number of bytes reserved.
    ///
    /// The next delivery needs `bytes_min`, and all waiting deliveries together need `bytes_max`. The client
    /// may drop the future before it completes.
    fn reserve(self: Arc<Self>, bytes_min: usize, bytes_max: usize) -> BoxFuture<'static, usize>;

    /// Reserves from 0 to `bytes_max` bytes without waiting, and returns the number of bytes reserved. The
    /// memory is for deliveries that are likely to come, and saves them a round trip.
    fn reserve_ahead(&self, bytes_max: usize) -> usize;

    /// Charges `bytes` for deliveries that arrived without a reservation, because an older node sent them.
    fn overdraw(&self, bytes: usize);

    /// Frees bytes that any of the other methods has reserved or charged.
    fn free(&self, bytes: usize);
}

pub(super) struct Grants {
    /// The memory that is reserved, and that the server has neither used nor returned.
    left: Reserved,
    /// Whether the server honours grants.
    is_supported: bool,
    unsent: Option<v1::Grant>,
    /// The reservation in progress, if any. Never locked: the mutex only makes the public streams `Sync`.
    reserving: Option<Mutex<BoxFuture<'static, usize>>>,
    /// The level to which `left` is topped up. It is 0 while the stream is idle.
    ahead_bytes: usize,
    idle: Stall,
    is_revoked: bool,
}

struct Reserved {
    memory: Arc<dyn DeliveryMemory>,
    bytes: usize,
}

struct CountedMessage {
    message: Bytes,
    _frame: Arc<Reserved>,
}

impl Grants {
    pub(super) fn new(memory: Arc<dyn DeliveryMemory>, is_supported: bool) -> Self {
        Self {
            left: Reserved { memory, bytes: 0 },
            is_supported,
            unsent: None,
            reserving: None,
            ahead_bytes: 0,
            idle: Stall::new(IDLE_AFTER),
            is_revoked: false,
        }
    }

    pub(super) fn lacks_memory(&self) -> bool {
        self.reserving.is_some()
    }

    pub(super) fn has_request(&self) -> bool {
        self.unsent.is_some()
    }

    pub(super) fn take_request(&mut self) -> Option<v1::Grant> {
        if self.left.bytes < self.ahead_bytes / 8 * 7 {
            self.grant_ahead();
        }
        self.unsent.take()
    }

    /// Asks the server to release the deliveries that wait for memory.
    pub(super) fn release_waiting(&mut self) {
        self.ahead_bytes = 0;
        if self.reserving.take().is_some() {
            self.unsent.get_or_insert_default().release = true;
        }
    }

    /// Resolves when there is a new grant or revocation to send. Cancel safe.
    pub(super) async fn work(&mut self) {
        if let Some(reserving) = &mut self.reserving {
            let bytes = reserving.get_mut().await;
            self.reserving = None;
            self.idle.progress();
            return self.grant(bytes);
        }
        if self.left.bytes == 0 || self.is_revoked {
            return std::future::pending().await;
        }
        self.idle.set_waiting(true);
        self.idle.elapsed().await;
        self.ahead_bytes = 0;
        self.is_revoked = true;
        self.unsent.get_or_insert_default().revoke = true;
    }

    /// Charges a frame's deliveries to the grant, and ties that memory to the lifetime of their messages.
    pub(super) fn count(&mut self, frame: &mut v1::ConsumeResponse) {
        let bytes = grant::bytes_of(&frame.deliveries);
        if bytes > 0 {
            let reserved = Arc::new(self.left.split_off(bytes));
            for delivery in &mut frame.deliveries {
                let message = delivery.message.take().unwrap_or_default();
                delivery.message =
                    Some(Bytes::from_owner(CountedMessage { message, _frame: Arc::clone(&reserved) }));
            }
            self.idle.progress();
            self.ahead_bytes =
                self.ahead_bytes.max(AHEAD_FRAMES * bytes).clamp(AHEAD_BYTES_MIN, AHEAD_BYTES_MAX);
        }
        if let Some(status) = frame.grant {
            drop(self.left.split_off(self.left.bytes.min(status.returned_bytes as usize)));
            // Any remaining grant is in transit to the server, which reports again if it is too small.
            self.reserving = (status.next_bytes > 0 && self.left.bytes == 0).then(|| {
                let bytes_max = status.waiting_bytes.max(status.next_bytes) as usize;
                Mutex::new(Arc::clone(&self.left.memory).reserve(status.next_bytes as usize, bytes_max))
            });
            if self.left.bytes > 0 {
                // Stop granting in advance. Otherwise a small grant could always be in transit, and none
                // would be enough.
                self.ahead_bytes = 0;
            }
        } else if bytes > 0 && self.left.bytes < self.ahead_bytes / 2 {
            self.grant_ahead();
        }
    }

    fn grant_ahead(&mut self) {
        if self.is_supported && self.reserving.is_none() {
            self.grant(self.left.memory.reserve_ahead(self.ahead_bytes - self.left.bytes));
        }
    }

    fn grant(&mut self, bytes: usize) {
        if bytes > 0 {
            self.left.bytes += bytes;
            self.is_revoked = false;
            self.unsent.get_or_insert_default().bytes += bytes as u64;
        }
    }
}

impl Reserved {
    fn split_off(&mut self, bytes: usize) -> Self {
        if bytes > self.bytes {
            self.memory.overdraw(bytes - self.bytes);
        }
        self.bytes = self.bytes.saturating_sub(bytes);
        Self { memory: Arc::clone(&self.memory), bytes }
    }
}

impl Drop for Reserved {
    fn drop(&mut self) {
        if self.bytes > 0 {
            self.memory.free(self.bytes);
        }
    }
}

impl AsRef<[u8]> for CountedMessage {
    fn as_ref(&self) -> &[u8] {
        &self.message
    }
}
