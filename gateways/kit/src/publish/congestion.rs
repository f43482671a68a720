//! How long a queue's next call waits for its publishers, while calls are slowed by each other.
//!
//! A client with a window replaces what is confirmed, but in many small writes. Sent at once, the first of
//! them would be a call and a log entry of its own. The wait follows the queueing delay, not the time of a
//! call, so distant nodes or a slow disk alone cause none (docs/adr/0044).

use std::time::Duration;

use parking_lot::Mutex;

/// The wait is this part of the mean queueing delay.
const DELAY_DIVISOR: u32 = 2;
/// A shorter wait is none: it comes from jitter, and timers are too coarse for it.
const WAIT_MIN: Duration = Duration::from_millis(2);
const WAIT_MAX: Duration = Duration::from_millis(16);
/// Each call moves the mean queueing delay by this part of the difference.
const DELAY_SMOOTHING: u32 = 16;
/// Each call raises the base time by this part of its delay, so that it follows a disk that becomes slower.
const BASE_DRIFT: u32 = 2048;
/// A smaller batch is no sign of a window, and a larger one is worth a call. Messages.
const GATHERED_COUNTS: std::ops::Range<usize> = 4..256;
/// The same upper limit, bytes.
const GATHERED_BYTES_MAX: usize = 64 * 1024;

#[derive(Default)]
pub(super) struct CallCongestion(Mutex<CallTimes>);

#[derive(Default)]
struct CallTimes {
    /// Of a call that need not queue.
    base: Option<Duration>,
    queueing_delay: Duration,
}

impl CallCongestion {
    /// Notes a call that has stored its messages.
    pub(super) fn record(&self, took: Duration) {
        let mut times = self.0.lock();
        let base = times.base.map_or(took, |base| base.min(took));
        // One stall must not cause a wait.
        let delay = (took - base).min(WAIT_MAX * DELAY_DIVISOR);
        times.base = Some(base + delay / BASE_DRIFT);
        times.queueing_delay = (times.queueing_delay * (DELAY_SMOOTHING - 1) + delay) / DELAY_SMOOTHING;
    }

    /// How long to wait, at most, until a batch of this size is replaced.
    pub(super) fn wait_after(&self, count: usize, bytes: usize) -> Option<Duration> {
        if !GATHERED_COUNTS.contains(&count) || bytes >= GATHERED_BYTES_MAX {
            return None;
        }
        Some(self.0.lock().queueing_delay / DELAY_DIVISOR).filter(|wait| *wait >= WAIT_MIN)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(congestion: &CallCongestion, calls: usize, ms: u64) {
        (0..calls).for_each(|_| congestion.record(Duration::from_millis(ms)));
    }

    #[test]
    fn distant_nodes_and_a_single_stall_cause_no_wait() {
        let congestion = CallCongestion::default();
        record(&congestion, 100, 80);
        record(&congestion, 1, 5_000);
        assert_eq!(congestion.wait_after(32, 8_000), None);
    }

    #[test]
    fn only_small_batches_of_a_window_wait_and_only_while_calls_queue() {
        let congestion = CallCongestion::default();
        record(&congestion, 1, 1);
        record(&congestion, 100, 500);
        assert!((WAIT_MAX / 2..=WAIT_MAX).contains(&congestion.wait_after(32, 8_000).unwrap()));
        for (count, bytes) in [(1, 100), (256, 8_000), (32, GATHERED_BYTES_MAX)] {
            assert_eq!(congestion.wait_after(count, bytes), None);
        }
        record(&congestion, 40, 1);
        assert_eq!(congestion.wait_after(32, 8_000), None);
    }
}
