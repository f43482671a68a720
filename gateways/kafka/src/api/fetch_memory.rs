//! Memory accounting for the records of a fetch response.
//!
//! Each partition returns its first batch whatever its size, so a fetch cannot know in advance how much
//! memory it needs. It claims memory for each page as the page arrives, and drops the page if there is none.

use parking_lot::Mutex;
use phalanx_gateway::{MemoryPool, Reservation};

/// Bytes that a fetch waits for when the pool cannot supply all that the client allows.
const SCARCE_BYTES_MAX: usize = 64 * 1024;

pub(crate) struct FetchMemory(Mutex<Claims>);

struct Claims {
    reservation: Reservation,
    claimed_bytes: usize,
    refused_bytes: usize,
}

impl FetchMemory {
    /// Waits for `bytes_min`, then grows the reservation to `bytes_max` if the pool has that much free. A
    /// consumer of small batches therefore does not wait behind consumers that hold large ones.
    pub(crate) async fn reserve(pool: &MemoryPool, bytes_min: usize, bytes_max: usize) -> Self {
        let mut reservation = pool.reserve(bytes_min.max(bytes_max.min(SCARCE_BYTES_MAX))).await;
        let _ = reservation.try_grow_to(bytes_max);
        Self(Mutex::new(Claims { reservation, claimed_bytes: 0, refused_bytes: 0 }))
    }

    pub(crate) fn bytes(&self) -> usize {
        self.0.lock().reservation.bytes()
    }

    /// Claims memory for a page. Returns `false` if there is none, and the page must be dropped.
    pub(crate) fn claim(&self, bytes: usize) -> bool {
        let claims = &mut *self.0.lock();
        let has_room = claims.reservation.try_grow_to(claims.claimed_bytes + bytes);
        if has_room {
            claims.claimed_bytes += bytes;
        } else {
            claims.refused_bytes = claims.claimed_bytes + bytes;
        }
        has_room
    }

    /// The bytes that the last dropped page would have needed, including the pages before it. 0 if no page
    /// was dropped.
    pub(crate) fn refused_bytes(&self) -> usize {
        self.0.lock().refused_bytes
    }

    pub(crate) fn into_reservation(self) -> Reservation {
        self.0.into_inner().reservation
    }
}
