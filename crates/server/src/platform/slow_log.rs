//! Rate-limits log lines about slow operations. An operation is slow if it takes at least a second, and at
//! most one line per second is written.

use std::time::Duration;

use phalanx_os::LogLimit;

/// An operation that takes this long is logged.
const SLOW_MIN: Duration = Duration::from_secs(1);

/// Decides which slow operations are logged. Each kind of operation has its own.
#[derive(Debug)]
pub struct SlowLog(LogLimit);

impl Default for SlowLog {
    fn default() -> Self {
        Self(LogLimit::with_burst(1))
    }
}

impl SlowLog {
    /// Records a finished operation. If a line is to be written, returns the number of slow operations that
    /// were suppressed since the last line.
    pub fn record(&self, took: Duration) -> Option<u64> {
        if took < SLOW_MIN {
            return None;
        }
        self.0.admit_at(tokio::time::Instant::now().into_std())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn slow_operations_have_one_line_a_second_that_counts_the_others() {
        let log = SlowLog::default();
        assert_eq!(log.record(SLOW_MIN - Duration::from_millis(1)), None);
        assert_eq!([log.record(SLOW_MIN), log.record(SLOW_MIN), log.record(SLOW_MIN)], [Some(0), None, None]);
        tokio::time::advance(Duration::from_secs(1)).await;
        assert_eq!([log.record(SLOW_MIN), log.record(SLOW_MIN)], [Some(2), None]);
    }
}
