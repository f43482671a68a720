//! The node's injected clocks, and the machine time of a group, which is derived from them.
//!
//! Machine time is the time of the last entry plus the monotonic time since then.
//!
//! Invariant: [`MachineClock::now_ms`] never goes back while this replica leads, and runs at most 5 % fast.
//! It runs fast only to regain what a leader change has lost. (Below feature level 3, entries carry no time
//! of day, and the wall clock slews machine time in both directions.)
//!
//! Each entry carries the time of day as an offset from machine time. That offset may jump: see
//! [`crate::platform::time_of_day`].
//!
//! A follower estimates machine time from the entries that it applies. A replica that has just started does
//! not know how long it was down, so it is not *in step*: [`crate::replica::clock_sync`] asks the others for
//! the time before such a replica leads.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use parking_lot::Mutex;
use phalanx_canary::Canary;
use phalanx_levels::Feature;
use phalanx_state_machine::command::{Batch, Command};
use phalanx_state_machine::ids::TimestampMs;
use phalanx_state_machine::limits::KIND_MEMORY_BYTES_MAX;
use phalanx_state_machine::wall_clock::WallClock;

use crate::platform::time_of_day::{CORRECTION_MIN_MS, TimeOfDay, difference_ms};

/// The clocks of the computer that the node runs on.
pub trait Clock: Send + Sync + 'static {
    /// Time since a fixed point of this process, including the time that the computer slept. Never goes back.
    fn monotonic(&self) -> Duration;
    /// Wall clock, ms since the Unix epoch. It may jump in either direction.
    fn wall_ms(&self) -> u64;
}

/// The operating system's clocks.
#[derive(Debug)]
pub struct SystemClock {
    start: Duration,
}

impl Default for SystemClock {
    fn default() -> Self {
        Self { start: phalanx_os::system().since_boot() }
    }
}

impl Clock for SystemClock {
    fn monotonic(&self) -> Duration {
        phalanx_os::system().since_boot().saturating_sub(self.start)
    }

    fn wall_ms(&self) -> u64 {
        SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
    }
}

/// Tokio's time, which tests may pause and advance. Its wall clock starts at the real time.
#[derive(Debug)]
pub struct TokioClock {
    start: tokio::time::Instant,
    start_wall_ms: u64,
}

impl Default for TokioClock {
    fn default() -> Self {
        Self { start: tokio::time::Instant::now(), start_wall_ms: SystemClock::default().wall_ms() }
    }
}

impl Clock for TokioClock {
    fn monotonic(&self) -> Duration {
        self.start.elapsed()
    }

    fn wall_ms(&self) -> u64 {
        self.start_wall_ms.saturating_add(u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX))
    }
}

/// Machine time is slewed by at most one part in this many: 5 %.
const SLEW_DIVISOR: u64 = 20;
/// A follower trusts the entry that arrived with the least delay in the current window of this length and the
/// one before it. So a late entry (a resent one, the end of a partition) does not set the clock back, and a
/// leader whose clock is slewed back is still followed.
const OFFSET_WINDOW: Duration = Duration::from_secs(5);

/// The cluster's feature level, as this node's copy of the catalog has it. All groups of the node share it.
#[derive(Debug, Default)]
pub struct FeatureLevel(AtomicU32);

impl FeatureLevel {
    /// Raises the level to `level`. It never falls.
    pub fn raise_to(&self, level: u32) {
        self.0.fetch_max(level, Ordering::Relaxed);
    }

    /// The level to write into [`Batch::level`]; 0 while some node may not know that field.
    fn batch_level(&self) -> u32 {
        Some(self.0.load(Ordering::Relaxed))
            .filter(|level| Feature::LevelInBatches.is_in(*level))
            .unwrap_or(0)
    }
}

/// What this node would write into an entry of one group now: machine time, time of day, feature level, and
/// the memory for remembered ids.
pub struct MachineClock {
    clock: Arc<dyn Clock>,
    level: Arc<FeatureLevel>,
    time_of_day: Arc<TimeOfDay>,
    /// This node's wall clock is wrong and must not slew machine time: see [`crate::node::clock_skew`].
    is_wall_distrusted: AtomicBool,
    /// The value for [`Batch::memory_bytes_max`] in the next entry.
    memory_bytes_max: AtomicU64,
    state: Mutex<State>,
}

#[derive(Clone, Copy, Debug)]
struct State {
    /// Whether this replica knows how far machine time went on while its process was not running.
    in_step: bool,
    mode: Mode,
    /// The time of day relative to machine time, as of the entry applied last.
    wall: WallClock,
}

#[derive(Clone, Copy, Debug)]
enum Mode {
    Following(OffsetWindow),
    Leading(RunningTime),
}

/// Highest value of (machine time − monotonic time), µs, in the current and the previous window. An entry
/// that arrives late gives a lower value.
#[derive(Clone, Copy, Debug)]
struct OffsetWindow {
    began: Duration,
    current_max_us: i64,
    previous_max_us: i64,
}

/// Machine time of a leader, which advances with the monotonic clock.
#[derive(Clone, Copy, Debug)]
struct RunningTime {
    /// Machine time at `at`, µs. Milliseconds would be too coarse for slews of 5 % to add up.
    value_us: u64,
    at: Duration,
}

fn offset_us(time_us: u64, mono: Duration) -> i64 {
    let time_us = i64::try_from(time_us).unwrap_or(i64::MAX);
    time_us.saturating_sub(mono.as_micros() as i64)
}

impl OffsetWindow {
    fn at(time_us: u64, mono: Duration) -> Self {
        let offset = offset_us(time_us, mono);
        Self { began: mono, current_max_us: offset, previous_max_us: offset }
    }

    fn observe(&mut self, time_us: u64, mono: Duration) {
        let offset = offset_us(time_us, mono);
        if mono.saturating_sub(self.began) >= OFFSET_WINDOW {
            *self = Self { began: mono, current_max_us: offset, previous_max_us: self.current_max_us };
        } else {
            self.current_max_us = self.current_max_us.max(offset);
        }
    }

    fn time_us(&self, mono: Duration) -> u64 {
        let offset = self.current_max_us.max(self.previous_max_us);
        offset.saturating_add(mono.as_micros() as i64).max(0) as u64
    }
}

impl RunningTime {
    /// Machine time at `mono`, slewed towards `wall_us` if there is a trusted wall clock.
    fn advanced(self, mono: Duration, wall_us: Option<u64>) -> Self {
        let elapsed_us = mono.saturating_sub(self.at).as_micros() as u64;
        // A remainder too short to be slewed is left for the next call. Otherwise frequent calls would lose
        // time.
        let elapsed_us = elapsed_us - elapsed_us % SLEW_DIVISOR;
        let unslewed_us = self.value_us.saturating_add(elapsed_us);
        let slew_max_us = elapsed_us / SLEW_DIVISOR;
        let slowest_us = unslewed_us.saturating_sub(slew_max_us);
        let fastest_us = unslewed_us.saturating_add(slew_max_us);
        let value_us = wall_us.map_or(unslewed_us, |wall_us| wall_us.clamp(slowest_us, fastest_us));
        Self { value_us, at: self.at + Duration::from_micros(elapsed_us) }
    }
}

impl MachineClock {
    /// A clock that has seen no entry yet.
    #[must_use]
    pub fn new(clock: Arc<dyn Clock>, level: Arc<FeatureLevel>, time_of_day: Arc<TimeOfDay>) -> Self {
        let mode = Mode::Following(OffsetWindow::at(0, clock.monotonic()));
        let state = Mutex::new(State { in_step: false, mode, wall: WallClock::default() });
        // A replica that has just opened must not reject calls before the node has measured its memory.
        let memory_bytes_max = AtomicU64::new(KIND_MEMORY_BYTES_MAX);
        Self {
            clock,
            level,
            time_of_day,
            is_wall_distrusted: AtomicBool::new(false),
            memory_bytes_max,
            state,
        }
    }

    /// Records that an entry with this machine time was applied.
    pub fn observe(&self, entry_ms: TimestampMs) {
        let mono = self.clock.monotonic();
        let entry_us = entry_ms.saturating_mul(1000);
        let mut state = self.state.lock();
        let wall = state.wall;
        match &mut state.mode {
            Mode::Following(window) => window.observe(entry_us, mono),
            // A leader's own entries only confirm its time. But entries of the previous term may still be
            // applied in its term, and may be ahead.
            Mode::Leading(running) => {
                let now = self.advanced(*running, mono, wall);
                *running = RunningTime { value_us: now.value_us.max(entry_us), ..now };
            }
        }
    }

    /// Records the time of day that the machine has after an entry.
    pub fn observe_wall(&self, wall: WallClock) {
        self.state.lock().wall = wall;
    }

    /// The time of day relative to machine time, as of the entry applied last. Times that are shown to people
    /// are computed with it.
    #[must_use]
    pub fn wall_clock(&self) -> WallClock {
        self.state.lock().wall
    }

    /// The time of day that all groups of this node share.
    #[must_use]
    pub fn time_of_day(&self) -> &Arc<TimeOfDay> {
        &self.time_of_day
    }

    /// The offset of the time of day from machine time that the next entry will carry, in milliseconds.
    fn wall_offset_ms(&self, now_ms: TimestampMs) -> i64 {
        let known_ms = self.wall_clock().offset_ms();
        let wall_ms = self.time_of_day.at(self.clock.monotonic());
        let offset_ms = wall_ms.map_or(known_ms, |wall_ms| difference_ms(wall_ms, now_ms));
        // A small difference comes from another leader's clock, which was as good as this one.
        if offset_ms.abs_diff(known_ms) < CORRECTION_MIN_MS { known_ms } else { offset_ms }
    }

    /// Whether the clocks were set and no entry carries the new time of day yet. An entry is then due, since
    /// messages may wait for a time of day.
    #[must_use]
    pub fn has_new_wall_offset(&self) -> bool {
        let known_ms = self.wall_clock().offset_ms();
        self.level.batch_level() > 0 && self.wall_offset_ms(self.now_ms()) != known_ms
    }

    /// Whether this replica knows the current machine time, not only the time of the last entry in its log.
    #[must_use]
    pub fn is_in_step(&self) -> bool {
        self.state.lock().in_step
    }

    /// Continues machine time from the time of day, after the whole cluster has restarted. The time of day
    /// was `wall_ms` at the monotonic time `mono`.
    pub fn adopt_wall(&self, wall_ms: TimestampMs, mono: Duration) {
        self.adopt(self.wall_clock().machine_ms(wall_ms), mono);
    }

    /// Puts this replica in step: machine time was at least `time_ms` at the monotonic time `mono`, and has
    /// gone on since. Does nothing if it was in step already.
    pub fn adopt(&self, time_ms: TimestampMs, mono: Duration) {
        let mut state = self.state.lock();
        if state.in_step {
            return;
        }
        state.in_step = true;
        if let Mode::Following(window) = &mut state.mode {
            let time_us = time_ms.saturating_mul(1000).max(window.time_us(mono));
            *window = OffsetWindow::at(time_us, mono);
        }
    }

    /// Starts a term as leader: machine time runs on from its current value.
    pub fn begin_term(&self) {
        let mono = self.clock.monotonic();
        let mut state = self.state.lock();
        if let Mode::Following(window) = state.mode {
            state.mode = Mode::Leading(RunningTime { value_us: window.time_us(mono), at: mono });
        }
    }

    /// Ends the term: machine time follows applied entries again.
    pub fn end_term(&self) {
        let mono = self.clock.monotonic();
        let wall_us = self.wall_us();
        let mut state = self.state.lock();
        if let Mode::Leading(running) = state.mode {
            state.mode = Mode::Following(OffsetWindow::at(running.advanced(mono, wall_us).value_us, mono));
        }
    }

    /// Machine time now, ms.
    #[must_use]
    pub fn now_ms(&self) -> TimestampMs {
        let mono = self.clock.monotonic();
        if Canary::LeaseByWallClock.is_planted() {
            return self.clock.wall_ms();
        }
        let mut state = self.state.lock();
        let wall = state.wall;
        match &mut state.mode {
            Mode::Following(window) => window.time_us(mono) / 1000,
            Mode::Leading(running) => {
                *running = self.advanced(*running, mono, wall);
                running.value_us / 1000
            }
        }
    }

    /// Machine time, and the time of day relative to it.
    #[must_use]
    pub fn now(&self) -> (TimestampMs, WallClock) {
        (self.now_ms(), self.wall_clock())
    }

    /// Sets [`Batch::memory_bytes_max`] of the next entries.
    pub fn set_memory_bytes_max(&self, bytes: u64) {
        self.memory_bytes_max.store(bytes, Ordering::Relaxed);
    }

    /// The lowest feature level that the next log entry can have.
    #[must_use]
    pub fn level(&self) -> u32 {
        self.level.batch_level()
    }

    /// Builds the log entry for `commands`, stamped with the current time and feature level.
    #[must_use]
    pub fn batch(&self, commands: Vec<Command>) -> Batch {
        let now_ms = self.now_ms();
        let level = self.level.batch_level();
        let wall_offset_ms = if level > 0 { self.wall_offset_ms(now_ms) } else { 0 };
        let memory_bytes_max =
            if Feature::IdMemory.is_in(level) { self.memory_bytes_max.load(Ordering::Relaxed) } else { 0 };
        Batch { level, wall_offset_ms, memory_bytes_max, ..Batch::new(now_ms, commands) }
    }

    /// The node's wall clock, ms since the Unix epoch.
    #[must_use]
    pub fn wall_ms(&self) -> u64 {
        self.clock.wall_ms()
    }

    /// The node's monotonic clock.
    #[must_use]
    pub fn monotonic(&self) -> Duration {
        self.clock.monotonic()
    }

    /// Sets whether the wall clock may slew machine time. It does so only below feature level 3.
    pub fn set_wall_trusted(&self, is_trusted: bool) {
        self.is_wall_distrusted.store(!is_trusted, Ordering::Relaxed);
    }

    /// A leader's machine time at `mono`.
    ///
    /// A new leader is behind by the time that entries took to reach it. Messages would then seem older than
    /// the calls that sent them, so machine time catches up. A new offset would have the same effect, but
    /// would also shift the times of all stored messages.
    fn advanced(&self, running: RunningTime, mono: Duration, wall: WallClock) -> RunningTime {
        let even = running.advanced(mono, self.wall_us());
        let Some(day_ms) = self.time_of_day.at(mono).filter(|_| wall.is_known()) else { return even };
        let wanted_us = wall.machine_ms(day_ms).saturating_mul(1000);
        let is_behind = (1..CORRECTION_MIN_MS * 1000).contains(&wanted_us.saturating_sub(even.value_us));
        if is_behind { running.advanced(mono, Some(wanted_us)) } else { even }
    }

    fn wall_us(&self) -> Option<u64> {
        let is_trusted = self.level.batch_level() == 0 && !self.is_wall_distrusted.load(Ordering::Relaxed);
        is_trusted.then(|| self.clock.wall_ms().saturating_mul(1000))
    }
}

#[cfg(test)]
mod tests;
