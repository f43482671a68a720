//! Detects that a response has been outstanding for too long.

use std::pin::Pin;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, Sleep};

use crate::limits;

/// Lengthens a client's stall timeout while responses are slow. On a cluster whose commits take longer than
/// the timeout, every retry would otherwise be given up just like the first attempt.
#[derive(Default)]
pub(crate) struct StallBackoff(Mutex<Option<(u32, Instant)>>);

impl StallBackoff {
    /// The number by which the stall timeout is multiplied now.
    pub(crate) fn factor(&self) -> u32 {
        let last = *self.0.lock();
        last.filter(|(_, at)| at.elapsed() < limits::STALL_REMEMBERED).map_or(1, |(factor, _)| factor)
    }

    /// Records that a response has taken `waited`, or has not come in that time, with a stall timeout of
    /// `base`. The timeout becomes twice that time, so many calls that stall together count once.
    pub(crate) fn record(&self, waited: Duration, base: Duration) {
        let enough = (1..limits::STALL_FACTOR_MAX).find(|factor| base.saturating_mul(*factor) / 2 >= waited);
        if enough != Some(1) {
            let factor = enough.unwrap_or(limits::STALL_FACTOR_MAX).max(self.factor());
            *self.0.lock() = Some((factor, Instant::now()));
        }
    }
}

/// A response timeout that reuses one timer instead of creating one for each request.
pub(crate) struct Stall {
    limit: Duration,
    waiting_since: Option<Instant>,
    /// Never fires later than the current deadline. If it fires early, it is set again.
    timer: Pin<Box<Sleep>>,
}

impl Stall {
    pub(crate) fn new(limit: Duration) -> Self {
        Self { limit, waiting_since: None, timer: Box::pin(tokio::time::sleep(limit)) }
    }

    /// Sets whether a response is outstanding.
    pub(crate) fn set_waiting(&mut self, is_waiting: bool) {
        if !is_waiting {
            self.waiting_since = None;
        } else if self.waiting_since.is_none() {
            self.waiting_since = Some(Instant::now());
        }
    }

    /// Records that a response has arrived. If another one is outstanding, its timeout starts again.
    pub(crate) fn progress(&mut self) {
        self.waiting_since = None;
    }

    /// Resolves when a response has been outstanding for `limit`. Cancel safe.
    pub(crate) async fn elapsed(&mut self) {
        loop {
            let deadline = self.waiting_since.unwrap_or_else(Instant::now) + self.limit;
            if deadline <= Instant::now() {
                return;
            }
            self.timer.as_mut().await;
            self.timer.as_mut().reset(deadline);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_stall_doubles_the_timeout_up_to_a_limit_and_for_a_while() {
        let backoff = StallBackoff::default();
        let base = Duration::from_secs(3);
        let stall = |factor: u32| {
            backoff.record(base * factor, base);
            backoff.factor()
        };
        backoff.record(base / 2, base);
        assert_eq!(backoff.factor(), 1);
        assert_eq!([1, 1, 2, 4, 1].map(stall), [2, 2, 4, 4, 4]);
        tokio::time::advance(limits::STALL_REMEMBERED).await;
        assert_eq!(backoff.factor(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn progress_puts_the_end_off() {
        let start = Instant::now();
        let mut stall = Stall::new(Duration::from_secs(3));
        tokio::time::sleep(Duration::from_secs(10)).await;
        stall.set_waiting(true);
        assert!(tokio::time::timeout(Duration::from_secs(2), stall.elapsed()).await.is_err());
        stall.progress();
        stall.set_waiting(true);
        stall.elapsed().await;
        assert_eq!(start.elapsed().as_secs(), 15);
    }
}
