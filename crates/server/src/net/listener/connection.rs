//! What one client connection may hold of this node's memory: requests that arrive, and answers that the
//! client has not read.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Waker};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use super::response_budget::{Grant, ResponseBudget};
use crate::auth::access::{CallOrigin, ConnectionLogin};
use crate::auth::authorize::Principal;

/// Messages up to this size count for their connection alone, bytes: no other connection waits for them.
pub const SMALL_BYTES_MAX: usize = 64 * 1024;
/// Small messages of one connection that are arriving, bytes.
const SMALL_BYTES_PER_CONNECTION: usize = 4 * 1024 * 1024;
/// Large messages of one connection that are arriving, bytes: more than the largest request.
const LARGE_BYTES_PER_CONNECTION: usize = 32 * 1024 * 1024;
/// Requests of one connection that may wait for memory. If more streams were not read, HTTP/2 would stop the
/// whole connection.
const WAITING_REQUESTS_MAX: usize = 2;
/// Calls of one connection that peek at messages at the same time. Others wait.
const PEEKS_MAX: usize = 4;
/// Unread answers of one connection, bytes. Beyond that, it gets no more messages.
const UNREAD_BYTES_PER_CONNECTION: usize = 32 * 1024 * 1024;
/// Unread answers of all connections, bytes. Up to that, slow readers are left alone.
const UNREAD_BYTES_MAX: usize = 64 * 1024 * 1024;
/// When all connections together are beyond that, one with more unread answers than this, bytes, is cut if it
/// has read nothing for [`STALL_MAX`].
const UNREAD_BYTES_FAIR: usize = 1024 * 1024;
/// See [`UNREAD_BYTES_FAIR`].
const STALL_MAX: Duration = Duration::from_secs(30);
/// While others wait for its memory, a client has this time to send or read [`PROGRESS_BYTES_MIN`].
pub(super) const STALL_UNDER_PRESSURE_MAX: Duration = Duration::from_secs(5);
pub(super) const PROGRESS_BYTES_MIN: usize = 256 * 1024;
/// Smallest part of an answer that is counted, bytes. The number of calls limits the others.
const COUNTED_BYTES_MIN: usize = 8 * 1024;

/// Unread answers of all connections of this process, bytes: they share its memory.
static UNREAD_BYTES: AtomicUsize = AtomicUsize::new(0);

/// What is known about the client of a connection.
#[derive(Clone, Debug, Default)]
pub struct ClientConnection {
    /// The URI in the client's certificate.
    pub certificate: Option<Arc<str>>,
    /// Why every call of this connection is refused.
    pub refusal: Option<Arc<str>>,
    /// Limits and counters of the connection.
    pub connection: Arc<Connection>,
    /// Who calls, for a call from this process. A connection never has this.
    pub stated_caller: Option<Principal>,
    /// The other end of the connection, if it has an address. For a call of a gateway: its client.
    pub address: Option<SocketAddr>,
}

impl ClientConnection {
    pub(super) fn origin(&self) -> CallOrigin<'_> {
        let remote = CallOrigin::Remote(&self.connection.login, self.certificate.as_deref(), self.address);
        self.stated_caller.as_ref().map_or(remote, CallOrigin::Local)
    }
}

/// Limits and counters of one client connection.
#[derive(Debug)]
pub struct Connection {
    /// Bytes of small messages that may still arrive.
    pub(super) small_bytes: Arc<Semaphore>,
    /// Bytes of large messages that may still arrive.
    pub(super) large_bytes: Arc<Semaphore>,
    /// Requests that may still wait for memory.
    pub(super) waiting_requests: Arc<Semaphore>,
    /// Calls that may still peek at messages.
    pub(super) peeks: Arc<Semaphore>,
    /// While the budget for responses is short, a connection has one reservation at a time.
    pub(super) response_turn: Arc<Semaphore>,
    /// The budget in which it has `grant_count` reservations.
    response_budget: OnceLock<Arc<ResponseBudget>>,
    grant_count: AtomicUsize,
    login: ConnectionLogin,
    unread_bytes: AtomicUsize,
    read_progress: Mutex<ReadProgress>,
}

#[derive(Debug, Default)]
struct ReadProgress {
    /// When the client last read something, or got something after it had read everything.
    progressed_at: Option<Instant>,
    /// Written to the socket since then. A large answer takes long on a slow link.
    written_bytes: usize,
    /// When each reservation should be written.
    grant_deadlines: Vec<Instant>,
    /// Answers that wait until the client has read others.
    wakers: Vec<Waker>,
}

impl Default for Connection {
    fn default() -> Self {
        Self {
            small_bytes: Arc::new(Semaphore::new(SMALL_BYTES_PER_CONNECTION)),
            large_bytes: Arc::new(Semaphore::new(LARGE_BYTES_PER_CONNECTION)),
            waiting_requests: Arc::new(Semaphore::new(WAITING_REQUESTS_MAX)),
            peeks: Arc::new(Semaphore::new(PEEKS_MAX)),
            response_turn: Arc::new(Semaphore::new(1)),
            response_budget: OnceLock::new(),
            grant_count: AtomicUsize::new(0),
            login: ConnectionLogin::default(),
            unread_bytes: AtomicUsize::new(0),
            read_progress: Mutex::default(),
        }
    }
}

impl Connection {
    /// Whether the connection may stay open. A client that does not read holds memory that others need.
    #[must_use]
    pub fn may_stay(&self) -> bool {
        let is_unfair = UNREAD_BYTES.load(Ordering::Relaxed) >= UNREAD_BYTES_MAX
            && self.unread_bytes.load(Ordering::Relaxed) >= UNREAD_BYTES_FAIR;
        let stall_max = match self.response_budget.get().filter(|_| self.has_grants()) {
            Some(budget) if budget.is_used_up() => {
                // The progress of other streams must not hide one that is paused.
                if self.read_progress.lock().grant_deadlines.iter().any(|deadline| *deadline < Instant::now())
                {
                    return false;
                }
                STALL_UNDER_PRESSURE_MAX
            }
            _ if is_unfair => STALL_MAX,
            _ => return true,
        };
        self.read_progress.lock().progressed_at.is_none_or(|moved_at| moved_at.elapsed() < stall_max)
    }

    pub(super) fn has_grants(&self) -> bool {
        self.grant_count.load(Ordering::Relaxed) > 0
    }

    pub(super) fn add_grant(&self, budget: &Arc<ResponseBudget>, deadline: Instant) {
        self.response_budget.get_or_init(|| Arc::clone(budget));
        let mut reader = self.read_progress.lock();
        reader.grant_deadlines.push(deadline);
        if self.grant_count.fetch_add(1, Ordering::Relaxed) == 0 {
            reader.progressed_at = Some(Instant::now());
        }
    }

    pub(super) fn remove_grant(&self, deadline: Instant) {
        let deadlines = &mut self.read_progress.lock().grant_deadlines;
        if let Some(index) = deadlines.iter().position(|known| *known == deadline) {
            deadlines.swap_remove(index);
        }
        self.grant_count.fetch_sub(1, Ordering::Relaxed);
    }

    pub(super) fn note_written(&self, bytes: usize) {
        if self.has_grants() {
            let mut reader = self.read_progress.lock();
            reader.written_bytes += bytes;
            if reader.written_bytes >= PROGRESS_BYTES_MIN {
                reader.written_bytes = 0;
                reader.progressed_at = Some(Instant::now());
            }
        }
    }

    /// Whether the connection may get more messages now. If not, the task of `cx` is woken when that may have
    /// changed.
    pub(super) fn takes_more(&self, cx: &Context<'_>) -> bool {
        // Answers that another node has made come without a reservation.
        let is_short = UNREAD_BYTES.load(Ordering::Relaxed) >= UNREAD_BYTES_MAX;
        let bytes_max = if is_short { UNREAD_BYTES_FAIR } else { UNREAD_BYTES_PER_CONNECTION };
        let has_room = || self.unread_bytes.load(Ordering::SeqCst) < bytes_max;
        if has_room() {
            return true;
        }
        // [`Connection::mark_read`] first lowers the count, and then looks under the same lock who waits.
        let mut reader = self.read_progress.lock();
        if has_room() {
            return true;
        }
        if !reader.wakers.iter().any(|known| known.will_wake(cx.waker())) {
            reader.wakers.push(cx.waker().clone());
        }
        false
    }

    /// The same bytes, counted as unread until the connection has written them.
    pub(super) fn count_unread(self: &Arc<Self>, data: Bytes, grants: Vec<Grant>) -> Bytes {
        if data.len() < COUNTED_BYTES_MIN {
            return data;
        }
        UNREAD_BYTES.fetch_add(data.len(), Ordering::Relaxed);
        if self.unread_bytes.fetch_add(data.len(), Ordering::SeqCst) == 0 {
            self.read_progress.lock().progressed_at = Some(Instant::now());
        }
        Bytes::from_owner(UnreadPart { data, connection: Arc::clone(self), _grants: grants })
    }

    fn mark_read(&self, bytes: usize) {
        UNREAD_BYTES.fetch_sub(bytes, Ordering::Relaxed);
        self.unread_bytes.fetch_sub(bytes, Ordering::SeqCst);
        let mut reader = self.read_progress.lock();
        reader.progressed_at = Some(Instant::now());
        let waiting = std::mem::take(&mut reader.wakers);
        drop(reader);
        waiting.into_iter().for_each(Waker::wake);
    }
}

/// A part of an answer that is being written.
struct UnreadPart {
    data: Bytes,
    _grants: Vec<Grant>,
    connection: Arc<Connection>,
}

impl AsRef<[u8]> for UnreadPart {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl Drop for UnreadPart {
    fn drop(&mut self) {
        self.connection.mark_read(self.data.len());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PART_BYTES: usize = 1024 * 1024;

    fn fill(connection: &Arc<Connection>) -> Vec<Bytes> {
        let cx = Context::from_waker(Waker::noop());
        let mut unread = Vec::new();
        while connection.takes_more(&cx) {
            unread.push(connection.count_unread(Bytes::from(vec![0; PART_BYTES]), Vec::new()));
        }
        unread
    }

    #[tokio::test(start_paused = true)]
    async fn s12_who_reads_nothing_gets_no_more_and_is_cut_when_others_need_the_memory() {
        let connections = [(); 3].map(|()| Arc::new(Connection::default()));
        let [one, other, last] = &connections;
        let mut unread = fill(one);
        assert_eq!(unread.len() * PART_BYTES, UNREAD_BYTES_PER_CONNECTION);
        tokio::time::advance(2 * STALL_MAX).await;
        assert!(one.may_stay(), "there is memory enough");
        let others = [fill(other), fill(last)];
        assert!(!one.may_stay() && other.may_stay(), "who has just been given something has time to read");
        drop(unread.pop());
        assert!(one.may_stay(), "it reads");
        assert_eq!(others[1].len(), 1, "the last one found the memory used up");
        drop(others);
        assert!(one.takes_more(&Context::from_waker(Waker::noop())));
        drop(unread);
        assert_eq!(one.unread_bytes.load(Ordering::Relaxed), 0);
    }
}
