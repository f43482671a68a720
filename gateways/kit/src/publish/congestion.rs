//! Decides how long a lane lingers for more messages while concurrent calls slow each other down.
//!
//! A client with a publish window replaces confirmed messages, but in many small writes. If sent immediately,
//! the first write would cost a call and a log entry of its own. The linger time follows the queueing delay,
//! not the latency of a call, so distant nodes or a slow disk alone cause no lingering (docs/adr/0044).

use std::time::Duration;

use parking_lot::Mutex;

/// The wait is the mean queueing delay divided by this.
const DELAY_DIVISOR: u32 = 2;
/// Shorter waits are skipped: they come from jitter, and timers are too coarse for them.
const WAIT_MIN: Duration = Duration::from_millis(2);
const WAIT_MAX: Duration = Duration::from_millis(16);
/// Smoothing of the moving average: each call moves the mean queueing delay by the difference divided by
/// this.
const DELAY_SMOOTHING: u32 = 16;
/// Each call raises the base latency by its delay divided by this, so that the base follows a disk that slows
/// down.
const BASE_DRIFT: u32 = 2048;
/// Batch sizes, in messages, after which a lane lingers. A smaller batch does not suggest a publish window,
/// and a larger one is worth a call of its own.
const GATHERED_COUNTS: std::ops::Range<usize> = 4..256;
/// A lane does not linger after a batch of this many bytes or more.
const GATHERED_BYTES_MAX: usize = 64 * 1024;

#[derive(Default)]
pub(super) struct CallCongestion(Mutex<CallTimes>);

#[derive(Default)]
struct CallTimes {
    /// Estimated latency of a call without queueing delay.
    base: Option<Duration>,
    queueing_delay: Duration,
}

impl CallCongestion {
    /// Records the latency of a successful call.
    pub(super) fn record(&self, took: Duration) {
        let mut times = self.0.lock();
        let base = times.base.map_or(took, |base| base.min(took));
        // One stall must not cause a wait.
        let delay = (took - base).min(WAIT_MAX * DELAY_DIVISOR);
        times.base = Some(base + delay / BASE_DRIFT);
        times.queueing_delay = (times.queueing_delay * (DELAY_SMOOTHING - 1) + delay) / DELAY_SMOOTHING;
    }

    /// Returns the longest time to wait for the messages that replace a confirmed batch of this size.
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
