//! Idle time-outs in both directions (section 2.4.5).
//!
//! Frames only set flags, and `tick` turns them into times. So no frame needs to read a clock.

use std::mem;

use super::Connection;
use crate::{Error, condition};

/// A heartbeat comes at most two ticks after the last frame, which is half of the peer's time-out.
const TICKS_PER_TIME_OUT: u64 = 4;
const TICK_MS_MAX: u64 = 60_000;

#[derive(Default)]
pub(super) struct Heartbeat {
    /// 0 for none.
    pub(super) peer_time_out_ms: u32,
    /// The first tick after the peer's last frame.
    silent_since_ms: Option<u64>,
    /// The first tick after this end's last frame.
    written_ms: u64,
}

impl Connection {
    /// Writes a heartbeat, or closes a silent connection, if it is time. `now_ms` is from a monotonic clock.
    ///
    /// Returns the milliseconds until the next call is due. More calls do no harm.
    pub fn tick(&mut self, now_ms: u64) -> u64 {
        let time_out_ms = u64::from(self.settings.idle_time_out_ms);
        let silent_ms = now_ms.saturating_sub(*self.heartbeat.silent_since_ms.get_or_insert(now_ms));
        if time_out_ms > 0 && silent_ms >= 2 * time_out_ms {
            let description = format!("no frame came for {silent_ms} ms; idle-time-out is {time_out_ms} ms");
            // Clients connect again after this condition, and take a resource limit for a quota.
            self.close(Some(Error::new(condition::CONNECTION_FORCED, description)));
        }
        let heartbeat_ms = u64::from(self.heartbeat.peer_time_out_ms) / TICKS_PER_TIME_OUT;
        if mem::take(&mut self.output.was_taken) || self.has_output() {
            self.heartbeat.written_ms = now_ms;
        }
        let quiet_ms = now_ms.saturating_sub(self.heartbeat.written_ms);
        if heartbeat_ms > 0 && quiet_ms >= heartbeat_ms && self.phase == super::Phase::Opened {
            self.output.heartbeat();
        }
        let intervals_ms = [heartbeat_ms, time_out_ms.div_ceil(TICKS_PER_TIME_OUT)];
        intervals_ms.into_iter().filter(|interval_ms| *interval_ms > 0).fold(TICK_MS_MAX, u64::min)
    }

    /// Counts as a frame from the peer. For a caller that does not read, and so cannot see heartbeats.
    pub fn mark_alive(&mut self) {
        self.heartbeat.silent_since_ms = None;
    }
}
