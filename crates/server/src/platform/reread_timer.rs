//! Decides when a configured file is reloaded, such as a certificate that is replaced while the node runs.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Interval between reloads, while the file is in use.
pub(crate) const REREAD_INTERVAL: Duration = Duration::from_secs(10);

/// When a file was last read.
#[derive(Debug)]
pub struct RereadTimer(Mutex<Instant>);

impl RereadTimer {
    /// Creates the timer of a file that has just been read.
    #[must_use]
    pub fn start() -> Self {
        Self(Mutex::new(Instant::now()))
    }

    /// Whether the caller must reload the file. Only the first caller after each interval gets `true`, and
    /// the others keep using the previous content.
    #[must_use]
    pub fn is_due(&self) -> bool {
        let mut read_at = self.0.lock();
        let is_due = read_at.elapsed() >= REREAD_INTERVAL;
        if is_due {
            *read_at = Instant::now();
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn one_caller_in_ten_seconds_reads_the_file_again() {
        let timer = RereadTimer::start();
        assert!(!timer.is_due());
        tokio::time::advance(REREAD_INTERVAL).await;
        assert_eq!([timer.is_due(), timer.is_due()], [true, false]);
    }
}
