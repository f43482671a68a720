//! The common pace at which the groups of a node cut their entries under load.
//!
//! An entry costs every node a write, a sync and several messages, whatever its size. Groups that each cut as
//! soon as they can make many small entries, which then queue for the same cores and the same disk. So while
//! entries queue, the groups wait for common moments: the entries are larger, and share a sync and a message
//! to each peer. The interval follows the queueing delay, not the time of a commit, so that distant nodes or
//! a slow disk alone cause no wait (docs/adr/0044).
//!
//! Invariant: no entry waits longer than [`PACE_INTERVAL_MAX`].

use std::time::Duration;

use parking_lot::Mutex;
use phalanx_state_machine::ids::RaftGroupId;
use tokio::time::Instant;

use super::limits::PACE_INTERVAL_MAX;

/// The interval is this multiple of the queueing delay.
const INTERVAL_PER_DELAY: u32 = 2;
/// A shorter interval is none: timers have no finer resolution.
const INTERVAL_MIN: Duration = Duration::from_millis(1);
/// Each entry moves the mean queueing delay by this part of the difference.
const DELAY_SMOOTHING: u32 = 16;
/// Each entry raises its group's base time by this part of the difference, so that the base time follows a
/// network or a disk that has become slower.
const BASE_DRIFT: u32 = 2048;
/// A group that was the only one to cut entries for this long has no others to wait for.
const ALONE_AFTER: Duration = Duration::from_millis(20);

/// See the module. The batchers of a node share one.
#[derive(Default)]
pub struct Pacer {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Mean time by which entries took longer than the base time of their groups.
    queueing_delay: Duration,
    last_group: Option<RaftGroupId>,
    /// Until when several groups count as busy.
    shared_until: Option<Instant>,
    /// The newest common moment.
    cut_at: Option<Instant>,
}

/// The time that an entry of one group takes when it need not queue.
#[derive(Default)]
pub(super) struct BaseTime(Option<Duration>);

impl Pacer {
    /// When `group` may cut an entry that is due `now`.
    pub(super) fn next_cut(&self, group: RaftGroupId, now: Instant) -> Instant {
        let mut state = self.state.lock();
        if state.last_group.replace(group).is_some_and(|last| last != group) {
            state.shared_until = Some(now + ALONE_AFTER);
        }
        let interval = (state.queueing_delay * INTERVAL_PER_DELAY).min(PACE_INTERVAL_MAX);
        if interval < INTERVAL_MIN || state.shared_until.is_none_or(|until| until <= now) {
            return now;
        }
        let cut_at = match state.cut_at {
            Some(coming) if coming > now => coming,
            Some(last) => now.max(last + interval),
            None => now,
        };
        *state.cut_at.insert(cut_at)
    }

    /// Takes the time from the proposal of an entry to its replies.
    pub(super) fn record(&self, base: &mut BaseTime, took: Duration) {
        let before = base.0.map_or(took, |base| base.min(took));
        // One stall must not set the pace for long.
        let delay = (took - before).min(PACE_INTERVAL_MAX);
        base.0 = Some(before + delay / BASE_DRIFT);
        let mean = &mut self.state.lock().queueing_delay;
        *mean = (*mean * (DELAY_SMOOTHING - 1) + delay) / DELAY_SMOOTHING;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// A pacer after one entry that took `base`, and many that took `later`.
    fn after(base: Duration, later: Duration, count: usize) -> Pacer {
        let (pacer, mut base_time) = (Pacer::default(), BaseTime::default());
        pacer.record(&mut base_time, base);
        (0..count).for_each(|_| pacer.record(&mut base_time, later));
        pacer
    }

    /// How long each of these groups waits, when they ask 100 µs after each other.
    fn waits(pacer: &Pacer, groups: &[RaftGroupId]) -> Vec<Duration> {
        let mut now = Instant::now();
        let mut wait = |group: &RaftGroupId| {
            now += MS / 10;
            pacer.next_cut(*group, now) - now
        };
        groups.iter().map(&mut wait).collect()
    }

    #[test]
    fn groups_whose_entries_queue_wait_for_the_same_moment() {
        let waits = waits(&after(MS, 3 * MS, 100), &[1, 2, 3, 1]);
        assert_eq!(waits[..2], [Duration::ZERO; 2], "the first entries after a pause go at once");
        assert!((3 * MS..4 * MS).contains(&waits[2]), "about twice the delay of 2 ms: {waits:?}");
        assert_eq!(waits[3] + MS / 10, waits[2]);
    }

    #[test]
    fn nobody_waits_for_entries_that_are_slow_without_queueing() {
        assert_eq!(waits(&after(40 * MS, 40 * MS, 100), &[1, 2, 3, 1]), [Duration::ZERO; 4]);
        let has_become_slower = after(MS, 4 * MS, 10_000);
        assert_eq!(waits(&has_become_slower, &[1, 2, 3, 1]), [Duration::ZERO; 4]);
    }

    #[test]
    fn a_group_that_is_busy_alone_does_not_wait() {
        let (pacer, began) = (after(MS, 5 * MS, 100), Instant::now());
        pacer.next_cut(2, began);
        pacer.next_cut(1, began);
        for later in [ALONE_AFTER, ALONE_AFTER + MS] {
            assert_eq!(pacer.next_cut(1, began + later), began + later);
        }
    }

    #[test]
    fn stalls_make_no_entry_wait_longer_than_the_limit() {
        let groups: Vec<RaftGroupId> = (0..1_000).collect();
        let longest = waits(&after(MS, 10_000 * MS, 100), &groups).into_iter().max().unwrap();
        assert!(longest > PACE_INTERVAL_MAX / 2 && longest <= PACE_INTERVAL_MAX, "{longest:?}");
    }
}
