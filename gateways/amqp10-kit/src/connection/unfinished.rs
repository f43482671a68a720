//! The multi-frame messages of a connection whose last frame has not arrived.
//!
//! When there is no memory for them, the connection pauses, since closing it would lose its pre-settled
//! transfers. Only reading frees that memory, so the paused connections take turns: one at a time keeps
//! reading despite the limit.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use phalanx_gateway::Reservation;
use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::Instant;

use super::memory::{Budgets, OVERDRAFT_BYTES_MAX, SMALL_BYTES_MAX};
use super::stall::{PeerClock, StallWatch};

/// A message does not announce its size, so large ones pass through the memory for ordinary ones as they
/// grow. Up to this size, a message may exceed a full pool by [`OVERDRAFT_BYTES_MAX`], bytes.
const ORDINARY_BYTES_MAX: usize = 256 * 1024;
/// The longest turn while others wait. A peer could finish message after message while it never finishes
/// another one.
const TURN_MAX: Duration = Duration::from_secs(300);

pub(super) struct PartialTransfers {
    pub(super) clock: PeerClock,
    memory: Reservation,
    turns: Arc<Mutex<()>>,
    state: State,
    /// Whether a message has ended since the last count.
    has_finished: bool,
    stall: StallWatch,
}

enum State {
    Reading,
    /// The future is its place in the line.
    Waiting(BoxFuture<'static, OwnedMutexGuard<()>>),
    InTurn {
        start_bytes: usize,
        started_at: Instant,
        _turn: OwnedMutexGuard<()>,
    },
}

impl PartialTransfers {
    pub(super) fn new(budgets: &Budgets) -> Self {
        Self {
            clock: PeerClock::default(),
            memory: budgets.unfinished.empty_reservation(),
            turns: Arc::clone(&budgets.unfinished_turns),
            state: State::Reading,
            has_finished: false,
            stall: StallWatch::new(&budgets.unfinished),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.memory.bytes()
    }

    /// A whole message moves to another pool, and leaves `rest_bytes` of others behind.
    pub(super) fn finish_message(&mut self, message_bytes: usize, rest_bytes: usize) {
        self.memory.shrink_to(self.bytes().saturating_sub(message_bytes));
        self.stall.observe_arriving(rest_bytes);
        self.has_finished = true;
    }

    /// Counts what has been read. `false`: the connection must [wait](Self::wait) before it reads more.
    pub(super) fn count(&mut self, bytes: usize) -> bool {
        self.stall.observe_arriving(bytes);
        let fits = self.memory.try_grow_to(bytes);
        self.memory.resize(bytes);
        let has_finished = std::mem::take(&mut self.has_finished);
        let must_line_up = match &self.state {
            State::Reading => !fits,
            State::Waiting(_) => false,
            // Links can interleave their messages, and must not keep more memory after each turn.
            State::InTurn { start_bytes, .. } => {
                has_finished && bytes <= ORDINARY_BYTES_MAX.max(*start_bytes)
            }
        };
        if self.has_room() {
            self.leave_line();
        } else if must_line_up {
            self.state = State::Waiting(Box::pin(Arc::clone(&self.turns).lock_owned()));
        }
        !matches!(self.state, State::Waiting(_))
    }

    /// Waits for the turn, or for room in the pool. Cancelling it keeps the place in the line.
    pub(super) async fn wait(&mut self) {
        let State::Waiting(place) = &mut self.state else { return };
        let pool = self.memory.pool();
        let turn = tokio::select! {
            biased;
            turn = place => turn,
            () = pool.wait_below(pool.bytes_max()) => return,
        };
        self.state = State::InTurn { start_bytes: self.bytes(), started_at: self.clock.now(), _turn: turn };
    }

    pub(super) fn leave_line(&mut self) {
        self.state = State::Reading;
    }

    pub(super) fn is_overdue(&mut self) -> bool {
        let now = self.clock.now();
        let is_turn_over =
            matches!(self.state, State::InTurn { started_at, .. } if now - started_at > TURN_MAX);
        self.stall.is_overdue(now) || is_turn_over && self.memory.pool().has_waiters()
    }

    fn has_room(&self) -> bool {
        let pool = self.memory.pool();
        let overdraft_bytes = if self.bytes() <= ORDINARY_BYTES_MAX { OVERDRAFT_BYTES_MAX } else { 0 };
        self.bytes() <= SMALL_BYTES_MAX || pool.used_bytes() < pool.bytes_max() + overdraft_bytes
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use phalanx_gateway::metrics::Metrics;
    use phalanx_gateway::{MemoryPool, MemoryShare};

    use super::*;

    const LARGE_BYTES: usize = 2 * ORDINARY_BYTES_MAX;

    fn connections<const N: usize>() -> [PartialTransfers; N] {
        let pool = MemoryPool::new(100, None);
        let mut budgets =
            Budgets::new(&MemoryShare::default(), &Metrics::default().gauge("used", "Used."), &pool);
        budgets.unfinished = pool;
        std::array::from_fn(|_| PartialTransfers::new(&budgets))
    }

    fn may_read(connection: &mut PartialTransfers, bytes: usize) -> bool {
        connection.count(bytes) || connection.wait().now_or_never().is_some()
    }

    #[tokio::test]
    async fn turns_pass_in_order_once_their_memory_is_back_and_small_messages_need_none() {
        let [mut first, mut second, mut third, mut small] = connections();
        assert!(may_read(&mut first, LARGE_BYTES));
        assert!(!may_read(&mut second, LARGE_BYTES));
        assert!(!may_read(&mut third, LARGE_BYTES));
        assert!(small.count(ORDINARY_BYTES_MAX));
        first.finish_message(1, LARGE_BYTES);
        assert!(first.count(OVERDRAFT_BYTES_MAX), "another link's message does not end the turn");
        small.finish_message(ORDINARY_BYTES_MAX, 0);
        assert!(small.count(SMALL_BYTES_MAX));
        assert!(!small.count(SMALL_BYTES_MAX + 1));
        first.finish_message(OVERDRAFT_BYTES_MAX, 0);
        assert!(!may_read(&mut first, LARGE_BYTES));
        assert!(!may_read(&mut third, LARGE_BYTES));
        assert!(may_read(&mut second, LARGE_BYTES));
    }

    #[tokio::test(start_paused = true)]
    async fn an_endless_turn_is_overdue_only_if_another_connection_waits() {
        let [mut first, mut second] = connections();
        assert!(may_read(&mut first, LARGE_BYTES));
        tokio::time::advance(2 * TURN_MAX).await;
        assert!(!first.is_overdue());
        assert!(!second.count(LARGE_BYTES));
        let mut waiting = Box::pin(second.wait());
        assert!(waiting.as_mut().now_or_never().is_none());
        assert!(first.is_overdue());
    }
}
