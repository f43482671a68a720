//! Limits the memory of responses with messages, from before their bodies are read until they are written.
//!
//! Invariant: a call that waits for memory holds only what its client can free by reading.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

use super::connection::{Connection, PROGRESS_BYTES_MIN, SMALL_BYTES_MAX, STALL_UNDER_PRESSURE_MAX};

/// Reservations above this size, in bytes, have their own half of the budget and their own queue.
const MEDIUM_BYTES_MAX: usize = 4 * 1024 * 1024;

tokio::task_local! {
    /// The memory of the current call. It is task-local, because bodies are read deep inside handlers, by
    /// code that also runs for tasks without a caller.
    static CURRENT: Option<Arc<ResponseMemory>>;
}

/// Memory for the responses to all clients together.
#[derive(Debug)]
pub(super) struct ResponseBudget {
    free_bytes: [Arc<Semaphore>; 2],
    half_bytes: usize,
}

/// What one call has reserved for bodies that are not encoded yet.
#[derive(Debug)]
pub struct ResponseMemory {
    budget: Arc<ResponseBudget>,
    connection: Arc<Connection>,
    grants: Mutex<VecDeque<Grant>>,
}

/// One reservation. It ends with the frame that has its last byte.
#[derive(Debug)]
pub(super) struct Grant {
    unencoded_bytes: usize,
    deadline: Instant,
    connection: Arc<Connection>,
    _permits: [Option<OwnedSemaphorePermit>; 2],
}

/// Waits for memory before this task's unary call reads `bytes` of message bodies. A search reads one page
/// after another, so this replaces a smaller reservation instead of adding to it.
pub async fn reserve_response(bytes: u64) {
    let Some(memory) = ResponseMemory::current() else { return };
    if memory.grants.lock().front().is_none_or(|grant| grant.unencoded_bytes < bytes as usize) {
        memory.clear();
        memory.reserve(bytes as usize).await;
    }
}

/// Reserves memory for a response that another node has returned for this task's unary call. If this returns
/// `false`, the response must be dropped, and may be fetched again after [`reserve_response`].
#[must_use]
pub fn try_reserve_response(bytes: usize) -> bool {
    let Some(memory) = ResponseMemory::current().filter(|_| bytes > SMALL_BYTES_MAX) else { return true };
    let bytes = bytes.min(memory.budget.half_bytes);
    if let Some(grant) = memory.grants.lock().front_mut().filter(|grant| grant.unencoded_bytes >= bytes) {
        grant.unencoded_bytes = bytes;
        return true;
    }
    memory.clear();
    let permit = memory.budget.half_for(bytes).try_acquire_many_owned(bytes as u32);
    permit.map(|permit| memory.add_grant(bytes, [None, Some(permit)])).is_ok()
}

impl ResponseBudget {
    pub(super) fn new(bytes: u64) -> Arc<Self> {
        let half_bytes = (bytes / 2).min(u32::MAX.into()) as usize;
        Arc::new(Self { free_bytes: [(); 2].map(|()| Arc::new(Semaphore::new(half_bytes))), half_bytes })
    }

    fn half_for(&self, bytes: usize) -> Arc<Semaphore> {
        Arc::clone(&self.free_bytes[usize::from(bytes > MEDIUM_BYTES_MAX)])
    }

    /// Whether any call is waiting for memory. A waiting call takes all free permits.
    pub(super) fn is_used_up(&self) -> bool {
        self.free_bytes.iter().any(|free| free.available_permits() == 0)
    }
}

impl ResponseMemory {
    pub(super) fn new(budget: &Arc<ResponseBudget>, connection: &Arc<Connection>) -> Arc<Self> {
        Arc::new(Self {
            budget: Arc::clone(budget),
            connection: Arc::clone(connection),
            grants: Mutex::default(),
        })
    }

    /// The response memory of the call that this task handles.
    #[must_use]
    pub fn current() -> Option<Arc<Self>> {
        CURRENT.try_with(Clone::clone).ok().flatten()
    }

    /// Waits until `bytes` more are reserved. Small amounts are not counted, because the limit on calls
    /// bounds them.
    pub async fn reserve(&self, bytes: usize) {
        if bytes <= SMALL_BYTES_MAX {
            return;
        }
        let free = self.budget.half_for(bytes);
        // One connection with many slow streams must not take the other half, too.
        let turn = match free.available_permits() < self.budget.half_bytes / 2 {
            true => Arc::clone(&self.connection.response_turn).acquire_owned().await.ok(),
            false => None,
        };
        let permit = free.acquire_many_owned(bytes.min(self.budget.half_bytes) as u32).await.ok();
        self.add_grant(bytes, [turn, permit]);
    }

    fn add_grant(&self, bytes: usize, permits: [Option<OwnedSemaphorePermit>; 2]) {
        let steps = bytes.div_ceil(PROGRESS_BYTES_MIN) as u32;
        let deadline = Instant::now() + STALL_UNDER_PRESSURE_MAX * (steps + 1);
        self.connection.add_grant(&self.budget, deadline);
        let connection = Arc::clone(&self.connection);
        self.grants.lock().push_back(Grant {
            unencoded_bytes: bytes,
            deadline,
            connection,
            _permits: permits,
        });
    }

    /// Releases all reservations that no frame has taken over.
    pub fn clear(&self) {
        self.grants.lock().clear();
    }

    pub(super) fn scope<F: Future>(memory: Option<Arc<Self>>, handler: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(memory, handler)
    }

    /// The reservations that end with the next `frame_bytes` of the response.
    pub(super) fn take(&self, mut frame_bytes: usize) -> Vec<Grant> {
        let mut grants = self.grants.lock();
        let mut taken = Vec::new();
        while let Some(first) = grants.front_mut() {
            if first.unencoded_bytes > frame_bytes {
                first.unencoded_bytes -= frame_bytes;
                break;
            }
            frame_bytes -= first.unencoded_bytes;
            taken.extend(grants.pop_front());
        }
        taken
    }
}

impl Drop for Grant {
    fn drop(&mut self) {
        self.connection.remove_grant(self.deadline);
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::time::Duration;

    use futures::{FutureExt as _, poll};

    use super::*;

    const LARGE_BYTES: usize = 9_000_000;

    #[tokio::test(start_paused = true)]
    async fn s12_an_unread_response_holds_up_only_large_ones_and_its_client_is_cut_when_they_wait() {
        let budget = ResponseBudget::new(3 * LARGE_BYTES as u64);
        let [stalled, large, smaller] = [(); 3].map(|()| ResponseMemory::new(&budget, &Arc::default()));
        ResponseMemory::scope(Some(Arc::clone(&stalled)), reserve_response(LARGE_BYTES as u64)).await;
        assert!(stalled.take(1).is_empty());
        let unread = stalled.take(LARGE_BYTES);
        tokio::time::advance(Duration::from_secs(10)).await;
        assert!(stalled.connection.may_stay());
        let mut waiting = pin!(large.reserve(LARGE_BYTES));
        assert!(poll!(&mut waiting).is_pending());
        assert!(smaller.reserve(1_000_000).now_or_never().is_some());
        assert!(!stalled.connection.may_stay() && large.connection.may_stay());
        stalled.connection.note_written(1_000_000);
        assert!(stalled.connection.may_stay(), "it reads");
        tokio::time::advance(Duration::from_secs(200)).await;
        stalled.connection.note_written(1_000_000);
        assert!(!stalled.connection.may_stay(), "it reads only another stream");
        let forwarded = async { [LARGE_BYTES, 1_000_000].map(try_reserve_response) };
        assert_eq!(ResponseMemory::scope(Some(smaller), forwarded).await, [false, true]);
        drop(unread);
        assert!(poll!(&mut waiting).is_ready());
    }
}
