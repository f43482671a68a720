//! Charges responses to the memory pool until the connection has written their last byte.

use bytes::Bytes;
use phalanx_gateway::{MemoryPool, MemoryShare, Reservation};
use tonic::Status;

/// Small responses of unary calls have a pool of their own, so that clients that do not read their messages
/// keep nobody from publishing.
const SMALL_BYTES_MAX: usize = 32 * 1024;
/// What a queued frame takes in addition to its data, bytes.
const FRAME_OVERHEAD_BYTES: usize = 512;

#[derive(Clone)]
pub(crate) struct ResponseMemory {
    small: MemoryPool,
    pub(super) large: MemoryPool,
}

impl ResponseMemory {
    pub(crate) fn new(memory: &MemoryShare, large: &MemoryPool) -> Self {
        Self { small: memory.pool("replies", None), large: large.clone() }
    }

    /// Charges a response that already exists, and so cannot wait for memory.
    pub(crate) fn hold(&self, response: Bytes) -> Result<Bytes, Status> {
        let mut memory = self.pool(response.len()).empty_reservation();
        if !memory.try_grow(response.len() + FRAME_OVERHEAD_BYTES) {
            return Err(Status::unavailable("Too many responses wait for their clients. Try again."));
        }
        Ok(memory.attach_to(response))
    }

    pub(crate) async fn reserve(&self, bytes: usize) -> Reservation {
        self.large.reserve(bytes + FRAME_OVERHEAD_BYTES).await
    }

    pub(super) fn pool(&self, bytes: usize) -> &MemoryPool {
        if bytes <= SMALL_BYTES_MAX { &self.small } else { &self.large }
    }
}
