//! Limits the log lines about slow operations: an operation is slow if it takes a second, and at most one
//! line a second is written.

use std::time::Duration;

use super::log_limit::LogLimit;

/// An operation that takes this long is logged.
const SLOW_MIN: Duration = Duration::from_secs(1);

/// Decides which slow operations are logged. Each kind of operation has its own.
#[derive(Debug, Default)]
pub struct SlowLog(LogLimit);

impl SlowLog {
    /// Records an operation that has ended. `Some` if a line is to be written, with the number of slow
    /// operations since the last line that were not logged.
    pub fn record(&self, took: Duration) -> Option<u64> {
        if took < SLOW_MIN {
            return None;
        }
        self.0.admit()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::platform::log_limit::LINE_INTERVAL_MIN;

    #[tokio::test(start_paused = true)]
    async fn slow_operations_have_one_line_a_second_that_counts_the_others() {
        let log = SlowLog::default();
        assert_eq!(log.record(SLOW_MIN - Duration::from_millis(1)), None);
        assert_eq!([log.record(SLOW_MIN), log.record(SLOW_MIN), log.record(SLOW_MIN)], [Some(0), None, None]);
        tokio::time::advance(LINE_INTERVAL_MIN).await;
        assert_eq!([log.record(SLOW_MIN), log.record(SLOW_MIN)], [Some(2), None]);
    }
}
