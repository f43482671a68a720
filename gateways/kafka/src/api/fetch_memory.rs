//! The memory of a response with records.
//!
//! Each partition brings its first batch however large that is, so a fetch cannot know beforehand what it
//! needs. It claims each page as that arrives, and drops a page for which there is no memory.

use parking_lot::Mutex;
use phalanx_gateway::{MemoryPool, Reservation};

/// What a fetch asks for when the pool cannot give all that its client allows, bytes.
const SCARCE_BYTES_MAX: usize = 64 * 1024;

pub(crate) struct FetchMemory(Mutex<Claims>);

struct Claims {
    reservation: Reservation,
    claimed_bytes: usize,
    refused_bytes: usize,
}

impl FetchMemory {
    /// Waits for `bytes_min`, and takes `bytes_max` if the pool has that much. So a consumer of small batches
    /// does not wait behind those that hold large ones.
    pub(crate) async fn reserve(pool: &MemoryPool, bytes_min: usize, bytes_max: usize) -> Self {
        let mut reservation = pool.reserve(bytes_min.max(bytes_max.min(SCARCE_BYTES_MAX))).await;
        let _ = reservation.try_grow_to(bytes_max);
        Self(Mutex::new(Claims { reservation, claimed_bytes: 0, refused_bytes: 0 }))
    }

    pub(crate) fn bytes(&self) -> usize {
        self.0.lock().reservation.bytes()
    }

    /// Whether a page of this size may be kept.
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

    /// What a refused page would have needed together with those before it, or 0.
    pub(crate) fn refused_bytes(&self) -> usize {
        self.0.lock().refused_bytes
    }

    pub(crate) fn into_reservation(self) -> Reservation {
        self.0.into_inner().reservation
    }
}
