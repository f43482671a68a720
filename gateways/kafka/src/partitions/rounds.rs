//! Lets the requests of a producer with a backlog share their Raft log entries (ADR 0092).
//!
//! Such a producer keeps a window of requests in flight, and sends a new request for each response. If each
//! were appended on arrival, the window would stay split over several entries, and an entry costs more than
//! the batches in it. So its requests are held until the whole window has arrived, and start as one *round*.
//!
//! Invariants: items start in the order in which they were pushed. No request is held for longer than
//! [`EARLIER_WAIT_MAX`] plus [`REFILL_WAIT_MAX`].

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep, timeout};

/// Kafka's idempotent producers have up to five requests in flight. One with fewer has no backlog.
const WINDOW_REQUESTS: u64 = 5;
/// A producer whose request is smaller has no backlog. This is half of Java's default batch size.
const BACKLOG_BYTES_MIN: usize = 8 * 1024;
/// A round of this size starts immediately.
const ROUND_BYTES_MAX: usize = 2 * 1024 * 1024;
/// How long a round waits for the responses to earlier rounds. A leaderless shard must not block the others.
const EARLIER_WAIT_MAX: Duration = Duration::from_millis(100);
/// How long a round waits, after the earlier responses, for the requests that refill the window.
const REFILL_WAIT_MAX: Duration = Duration::from_millis(8);
/// The window of a producer that has had nothing in flight for this long is forgotten.
const IDLE_AFTER: Duration = Duration::from_millis(50);

/// The rounds of one connection.
pub(super) struct ProduceRounds<T>(Arc<Mutex<RoundState<T>>>);

/// Counts a request as in flight until it is dropped.
pub(super) struct UnansweredProduce<T>(Arc<Mutex<RoundState<T>>>);

struct RoundState<T> {
    /// Runs under the lock, so that a round cannot overtake another.
    start: Box<dyn Fn(Vec<T>) + Send>,
    held: Vec<T>,
    held_bytes: usize,
    /// The number of requests read so far.
    read_count: u64,
    /// The number of requests whose rounds have started.
    started_count: u64,
    /// The number of requests that have their responses.
    answered_count: u64,
    /// The most requests that were in flight since the last round started.
    window: u64,
    /// Whether the producer has ever had more than [`WINDOW_REQUESTS`] in flight. Such a producer sends at
    /// its own pace, not in reaction to responses, so each held request would only widen the window that it
    /// waits for.
    has_exceeded_window: bool,
    started_at: Instant,
    answered_at: Instant,
    /// The timer that starts the round if the window does not fill.
    timer: Option<AbortHandle>,
    /// Dropped to tell the timer that all earlier rounds have their responses.
    earlier_rounds: Option<oneshot::Sender<()>>,
}

impl<T: Send + 'static> ProduceRounds<T> {
    pub(super) fn new(start: impl Fn(Vec<T>) + Send + 'static) -> Self {
        let now = Instant::now();
        Self(Arc::new(Mutex::new(RoundState {
            start: Box::new(start),
            held: Vec::new(),
            held_bytes: 0,
            read_count: 0,
            started_count: 0,
            answered_count: 0,
            window: 0,
            has_exceeded_window: false,
            started_at: now,
            answered_at: now,
            timer: None,
            earlier_rounds: None,
        })))
    }

    /// Adds an item of the request that is being read.
    pub(super) fn push(&self, item: T) {
        self.0.lock().held.push(item);
    }

    /// Ends a request of `bytes`. Its items start now, or are held for the next round.
    pub(super) fn end_request(&self, bytes: usize) -> UnansweredProduce<T> {
        let mut state = self.0.lock();
        if state.in_flight_count() == 0 && state.answered_at.elapsed() >= IDLE_AFTER {
            state.window = 0;
        }
        state.read_count += 1;
        state.held_bytes += bytes;
        state.window = state.window.max(state.in_flight_count());
        if state.window > WINDOW_REQUESTS {
            state.has_exceeded_window = true;
        }
        let has_backlog =
            state.window == WINDOW_REQUESTS && !state.has_exceeded_window && bytes >= BACKLOG_BYTES_MIN;
        let held_count = state.read_count - state.started_count;
        if !has_backlog || held_count >= state.window || state.held_bytes >= ROUND_BYTES_MAX {
            state.start_round();
        } else if state.timer.is_none() {
            let (earlier_rounds, answered) = oneshot::channel();
            state.earlier_rounds = (state.answered_count < state.started_count).then_some(earlier_rounds);
            state.timer = Some(tokio::spawn(start_late(Arc::clone(&self.0), answered)).abort_handle());
        }
        UnansweredProduce(Arc::clone(&self.0))
    }

    /// Starts the held items now.
    pub(super) fn flush(&self) {
        let mut state = self.0.lock();
        if !state.held.is_empty() {
            state.start_round();
        }
    }

    pub(super) fn has_requests_in_flight(&self) -> bool {
        self.0.lock().in_flight_count() > 0
    }
}

/// The timer task of a round. If it is aborted too late, it starts the next round early, which is harmless.
async fn start_late<T>(state: Arc<Mutex<RoundState<T>>>, earlier_answered: oneshot::Receiver<()>) {
    let _ = timeout(EARLIER_WAIT_MAX, earlier_answered).await;
    let wait = state.lock().refill_wait();
    sleep(wait).await;
    state.lock().start_round();
}

impl<T> RoundState<T> {
    fn in_flight_count(&self) -> u64 {
        self.read_count - self.answered_count
    }

    /// How long to wait for the window to refill. Waiting longer than the last round took would be slower
    /// than running two rounds.
    fn refill_wait(&self) -> Duration {
        self.answered_at.saturating_duration_since(self.started_at).min(REFILL_WAIT_MAX)
    }

    fn start_round(&mut self) {
        if let Some(timer) = self.timer.take() {
            timer.abort();
        }
        self.earlier_rounds = None;
        self.held_bytes = 0;
        self.started_count = self.read_count;
        self.started_at = Instant::now();
        self.window = self.in_flight_count();
        let items = std::mem::take(&mut self.held);
        (self.start)(items);
    }
}

impl<T> Drop for UnansweredProduce<T> {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        state.answered_count += 1;
        state.answered_at = Instant::now();
        if state.answered_count >= state.started_count {
            drop(state.earlier_rounds.take());
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    const FULL: usize = 16 * 1024;
    const MS: Duration = Duration::from_millis(1);

    struct WindowedProducer {
        rounds: ProduceRounds<()>,
        sizes: Arc<Mutex<Vec<usize>>>,
        in_flight: VecDeque<UnansweredProduce<()>>,
    }

    impl WindowedProducer {
        fn new() -> Self {
            let sizes = Arc::new(Mutex::new(Vec::new()));
            let noted = Arc::clone(&sizes);
            let rounds = ProduceRounds::new(move |items: Vec<()>| noted.lock().push(items.len()));
            Self { rounds, sizes, in_flight: VecDeque::new() }
        }

        /// A producer whose window of five has just started as one round.
        async fn with_backlog() -> Self {
            let mut producer = Self::new();
            assert_eq!(producer.send(5, FULL).await, [1; 4]);
            producer.answer(4).await;
            assert_eq!(producer.send(4, FULL).await, [5]);
            producer
        }

        /// Returns the sizes of the rounds that have started since the last call.
        async fn send(&mut self, count: usize, bytes: usize) -> Vec<usize> {
            for _ in 0..count {
                self.rounds.push(());
                self.in_flight.push_back(self.rounds.end_request(bytes));
                sleep(MS).await;
            }
            std::mem::take(&mut *self.sizes.lock())
        }

        async fn answer(&mut self, count: usize) {
            sleep(20 * MS).await;
            drop(self.in_flight.drain(..count));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_full_window_stays_one_round_and_its_last_requests_are_not_left_behind() {
        let mut producer = WindowedProducer::with_backlog().await;
        producer.answer(5).await;
        assert_eq!(producer.send(5, FULL).await, [5]);
        producer.answer(5).await;
        assert!(producer.send(2, FULL).await.is_empty());
        sleep(REFILL_WAIT_MAX).await;
        assert_eq!(producer.send(1, FULL).await, [2, 1]);
    }

    #[tokio::test(start_paused = true)]
    async fn small_requests_very_large_ones_and_those_after_a_pause_never_wait() {
        for bytes in [BACKLOG_BYTES_MIN - 1, ROUND_BYTES_MAX] {
            assert_eq!(WindowedProducer::new().send(9, bytes).await, [1; 9]);
        }
        let mut producer = WindowedProducer::with_backlog().await;
        producer.answer(5).await;
        sleep(IDLE_AFTER).await;
        assert_eq!(producer.send(1, FULL).await, [1]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_producer_that_does_not_stop_at_the_window_is_never_held_again() {
        let mut producer = WindowedProducer::new();
        assert_eq!(producer.send(8, FULL).await, [1, 1, 1, 1, 2, 1, 1]);
        producer.answer(8).await;
        assert_eq!(producer.send(5, FULL).await, [1; 5]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_round_that_is_not_answered_holds_the_next_one_only_for_a_while() {
        let mut producer = WindowedProducer::with_backlog().await;
        producer.answer(2).await;
        assert!(producer.send(2, FULL).await.is_empty());
        sleep(EARLIER_WAIT_MAX + REFILL_WAIT_MAX).await;
        assert_eq!(producer.send(0, FULL).await, [2]);
    }
}
