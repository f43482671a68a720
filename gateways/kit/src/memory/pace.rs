//! Detects clients that hold memory and make no progress. They are tolerated until others need that memory,
//! because a single-threaded client does not read while its application is busy.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep};

use crate::MemoryPool;

/// How far a transfer may fall behind the slowest rate.
const GRACE: Duration = Duration::from_secs(5);
/// The slowest rate, so that a trickle cannot keep memory forever.
const BYTES_PER_SECOND_MIN: u64 = 64 * 1024;
/// How often a transfer that is behind looks at its pool.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The deadline of a transfer to or from a client. It counts only while the pool is full, somebody waits for
/// it, or somebody was just refused.
pub struct Pace {
    pool: MemoryPool,
    grace: Duration,
    is_needed: fn(&MemoryPool) -> bool,
    /// The pool's count of failed reservations at the last check.
    refusal_count: u64,
    /// `None` until the transfer waits for the first time.
    deadline: Option<Pin<Box<Sleep>>>,
}

impl Pace {
    /// Creates the deadline of a transfer that holds memory of `pool`.
    #[must_use]
    pub fn new(pool: &MemoryPool) -> Self {
        Self {
            pool: pool.clone(),
            grace: GRACE,
            is_needed: |pool| pool.is_full() || pool.has_waiters(),
            refusal_count: 0,
            deadline: None,
        }
    }

    /// Creates a deadline for streams that clients can reopen without loss. Their time counts as soon as
    /// other consumers get less memory.
    #[must_use]
    pub fn strict(pool: &MemoryPool) -> Self {
        Self { is_needed: MemoryPool::is_contended, ..Self::new(pool) }
    }

    /// Creates a deadline for clients that routinely stop reading, and lose their work with their connection.
    /// They get twice the time, and may fill a pool that nobody else asks for.
    #[must_use]
    pub fn lenient(pool: &MemoryPool) -> Self {
        Self { grace: 2 * GRACE, is_needed: MemoryPool::has_waiters, ..Self::new(pool) }
    }

    /// Waits for a step of the client. `None`: the transfer is overdue.
    pub async fn wait<T>(&mut self, step: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            outcome = step => Some(outcome),
            () = poll_fn(|context| self.poll_overdue(context)) => None,
        }
    }

    /// The client has sent or read this many bytes.
    pub fn advance(&mut self, bytes: usize) {
        if let Some(timer) = &mut self.deadline {
            let earned = Duration::from_micros(bytes as u64 * 1_000_000 / BYTES_PER_SECOND_MIN);
            let deadline = (timer.deadline() + earned).min(Instant::now() + self.grace);
            self.refusal_count = self.pool.refusal_count();
            timer.as_mut().reset(deadline);
        }
    }

    /// The transfer is complete. The next one gets the full time.
    pub fn finish(&mut self) {
        self.deadline = None;
    }

    pub(super) fn poll_overdue(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let timer = self.deadline.get_or_insert_with(|| {
            self.refusal_count = self.pool.refusal_count();
            Box::pin(sleep(self.grace))
        });
        loop {
            ready!(timer.as_mut().poll(context));
            let earlier_count = std::mem::replace(&mut self.refusal_count, self.pool.refusal_count());
            if (self.is_needed)(&self.pool) || self.refusal_count > earlier_count {
                return Poll::Ready(());
            }
            timer.as_mut().reset(Instant::now() + CHECK_INTERVAL);
        }
    }
}
