//! Detects that a response has been outstanding for too long.

use std::pin::Pin;
use std::time::Duration;

use tokio::time::{Instant, Sleep};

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
