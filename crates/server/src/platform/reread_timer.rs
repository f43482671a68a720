//! Says when a file of the configuration is read again, such as certificates that are replaced while the node
//! runs.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Time between two reads, while the file is used.
pub(crate) const REREAD_INTERVAL: Duration = Duration::from_secs(10);

/// When a file was last read.
#[derive(Debug)]
pub struct RereadTimer(Mutex<Instant>);

impl RereadTimer {
    /// For a file that was read just now.
    #[must_use]
    pub fn start() -> Self {
        Self(Mutex::new(Instant::now()))
    }

    /// Whether the caller is to read the file again. That is the first caller after ten seconds; the others
    /// go on with what was read before.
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
