//! How long the syncs and writes of a slow disk take.

use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The speed of a disk. The default is as fast as memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskSpeed {
    /// Each sync takes this long, ms. Syncs of different files overlap.
    pub sync_ms: u64,
    /// And up to this much more.
    pub jitter_ms: u64,
    /// What all writes together may transfer. `None`: any amount.
    pub bytes_per_second: Option<u64>,
}

/// Decides when the operations of one disk end.
#[derive(Default)]
pub(super) struct Pace {
    speed: Mutex<DiskSpeed>,
    /// When the last write that was accepted will have been transferred.
    busy_until: Mutex<Option<Instant>>,
}

impl Pace {
    pub(super) fn set(&self, speed: DiskSpeed) {
        *self.speed.lock() = speed;
        *self.busy_until.lock() = None;
    }

    pub(super) fn sync_delay(&self) -> Duration {
        let speed = *self.speed.lock();
        Duration::from_millis(speed.sync_ms + rand::random_range(0..=speed.jitter_ms))
    }

    /// A write waits for the earlier ones, and then for its own bytes.
    pub(super) fn write_delay(&self, now: Instant, bytes: usize) -> Duration {
        let Some(bytes_per_second) = self.speed.lock().bytes_per_second else { return Duration::ZERO };
        let mut busy_until = self.busy_until.lock();
        let begin = busy_until.map_or(now, |until| until.max(now));
        let end = begin + Duration::from_secs_f64(bytes as f64 / bytes_per_second as f64);
        *busy_until = Some(end);
        end - now
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_share_the_bandwidth_and_idle_time_is_not_saved_up() {
        let pace = Pace::default();
        let now = Instant::now();
        assert_eq!(pace.write_delay(now, 1_000), Duration::ZERO);
        pace.set(DiskSpeed { bytes_per_second: Some(1_000), ..DiskSpeed::default() });
        assert_eq!(pace.write_delay(now, 500), Duration::from_millis(500));
        assert_eq!(pace.write_delay(now, 1_000), Duration::from_millis(1_500));
        assert_eq!(pace.write_delay(now + Duration::from_secs(60), 250), Duration::from_millis(250));
    }
}
