//! The async runtime for openraft: tokio, with the timers of all groups coalesced.
//!
//! openraft wakes each replica every fifth of a heartbeat, each at its own phase. A node with nine groups
//! would wake hundreds of times per second to find nothing to do. Here, timers fire on a grid that the whole
//! process shares, so that one wake-up serves all groups, and their heartbeats are sent together (see
//! `transport::heartbeat`). openraft also uses timers of 1 µs to batch notifications of synced entries; such
//! short timers stay exact.
//!
//! Invariant: a wait never ends early, and ends at most [`GRID`] late. Timeouts are exact.

use std::future::Future;
use std::sync::OnceLock;
use std::time::Duration;

use futures::FutureExt as _;
use openraft_rt::{AsyncRuntime, Instant as _};
use openraft_rt_tokio::{TokioInstant, TokioRuntime};
use tokio::task::JoinHandle;
use tokio::time::{Instant, Sleep};

/// The spacing of the grid. Elections begin at most this much later. Heartbeats are sent at multiples of it:
/// with the default interval of 100 ms at every second one, even if a timer fires up to 10 ms late.
pub(crate) const GRID: Duration = Duration::from_millis(55);

/// Shorter waits are not put on the grid.
const EXACT_BELOW: Duration = Duration::from_millis(1);

/// A tokio runtime whose `sleep_until` rounds deadlines up to the shared grid.
#[derive(Debug)]
pub struct Runtime(TokioRuntime);

/// The first moment of the grid that is not before `deadline`. The grids of different nodes are not aligned,
/// because their processes do not start together.
fn next_on_grid(deadline: Instant) -> Instant {
    static ORIGIN: OnceLock<Instant> = OnceLock::new();
    let origin = *ORIGIN.get_or_init(Instant::now);
    let since = deadline.saturating_duration_since(origin).as_nanos();
    let steps = since.div_ceil(GRID.as_nanos());
    u32::try_from(steps).map_or(deadline, |steps| origin + GRID * steps)
}

/// Like `tokio::spawn`, but boxes the future to save compile time. tokio's task code is then instantiated
/// once for each output type instead of once for each future.
pub(crate) fn spawn<T: Send + 'static>(task: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(task.boxed())
}

/// Waits for at least `duration`, until the next moment of the grid.
pub(crate) async fn until_tick_after(duration: Duration) {
    tokio::time::sleep_until(next_on_grid(Instant::now() + duration)).await;
}

impl AsyncRuntime for Runtime {
    type JoinError = <TokioRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: Send + 'static> = <TokioRuntime as AsyncRuntime>::JoinHandle<T>;
    type Sleep = Sleep;
    type Instant = TokioInstant;
    type TimeoutError = <TokioRuntime as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + Send> = <TokioRuntime as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = <TokioRuntime as AsyncRuntime>::ThreadLocalRng;
    type Mpsc = <TokioRuntime as AsyncRuntime>::Mpsc;
    type Watch = <TokioRuntime as AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: Send + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + Send + 'static,
        T::Output: Send + 'static,
    {
        spawn(future)
    }

    fn sleep(duration: Duration) -> Sleep {
        TokioRuntime::sleep(duration)
    }

    fn sleep_until(deadline: TokioInstant) -> Sleep {
        let left = deadline.saturating_duration_since(TokioInstant::now());
        if left < EXACT_BELOW {
            return TokioRuntime::sleep_until(deadline);
        }
        tokio::time::sleep_until(next_on_grid(Instant::now() + left))
    }

    fn timeout<R, F: Future<Output = R> + Send>(duration: Duration, future: F) -> Self::Timeout<R, F> {
        TokioRuntime::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + Send>(deadline: TokioInstant, future: F) -> Self::Timeout<R, F> {
        TokioRuntime::timeout_at(deadline, future)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        TokioRuntime::is_panic(error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        TokioRuntime::thread_rng()
    }

    fn new(threads: usize) -> Self {
        Self(TokioRuntime::new(threads))
    }

    fn block_on<F, T>(&mut self, future: F) -> T
    where
        F: Future<Output = T>,
    {
        self.0.block_on(future)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn waits_that_begin_apart_end_together_and_never_early() {
        let mut ends = Vec::new();
        for _ in 0..4 {
            tokio::time::advance(Duration::from_millis(7)).await;
            let deadline = TokioInstant::now() + Duration::from_millis(20);
            let wait = Runtime::sleep_until(deadline);
            let begin = Instant::now();
            assert!(wait.deadline() >= begin + Duration::from_millis(20));
            assert!(wait.deadline() < begin + Duration::from_millis(20) + GRID);
            ends.push(wait.deadline());
        }
        ends.dedup();
        assert!(ends.len() <= 2, "28 ms are on at most two moments of the grid");
    }

    #[test]
    fn it_is_a_runtime_as_openraft_wants_it() {
        let mut runtime = Runtime::new(1);
        assert_eq!(runtime.block_on(async { Runtime::spawn(async { 7 }).await.ok() }), Some(7));
    }
}
