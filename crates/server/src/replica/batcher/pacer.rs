//! The common pace at which the groups of a node cut their entries under load.
//!
//! An entry costs every node a write, a sync and several messages, whatever its size. Groups that each cut as
//! soon as they can make many small entries, which then queue for the same cores and the same disk. So while
//! entries queue, the groups cut them in rounds: the entries are larger, and share a sync and a message to
//! each peer. The interval of a round follows the queueing delay, not the time of a commit, so that distant
//! nodes or a slow disk alone cause no wait. A round ends early once the clients have replaced what was
//! completed during it: clients with a window have nothing more to submit then (docs/adr/0044).
//!
//! Invariant: no command waits for its round for longer than [`PACE_INTERVAL_MAX`].

use std::time::Duration;

use parking_lot::Mutex;
use phalanx_state_machine::ids::RaftGroupId;
use tokio::sync::watch;
use tokio::time::Instant;

use super::limits::PACE_INTERVAL_MAX;

/// The interval is this multiple of the queueing delay.
const INTERVAL_PER_DELAY: u32 = 2;
/// A shorter interval is treated as zero, because timers have no finer resolution.
const INTERVAL_MIN: Duration = Duration::from_millis(1);
/// Each entry moves the mean queueing delay by this part of the difference.
const DELAY_SMOOTHING: u32 = 16;
/// Each entry raises its group's base time by this part of the difference, so that the base time follows a
/// network or a disk that has become slower.
const BASE_DRIFT: u32 = 2048;
/// A group that was the only one to cut entries for this long has no others to wait for.
const ALONE_AFTER: Duration = Duration::from_millis(20);
/// A node on which no group joined a round for this long is idle. It is well above the time from one round to
/// the next on an overloaded node.
const IDLE_AFTER: Duration = Duration::from_millis(100);
/// A round may end while this fraction of the completed operations is not replaced: a busy node also
/// completes ticks and single calls, which nobody replaces.
const STRAGGLER_DIVISOR: usize = 32;

/// Aligns the entries of all groups that a node leads into rounds. The batchers of a node share one pacer.
#[derive(Default)]
pub struct Pacer {
    state: Mutex<State>,
    round_ends: watch::Sender<()>,
}

#[derive(Default)]
struct State {
    /// Mean time by which entries took longer than the base time of their groups.
    queueing_delay: Duration,
    /// When the last entry of any group was applied.
    last_applied: Option<Instant>,
    /// The group that last joined a round, and when.
    last_joined: Option<(RaftGroupId, Instant)>,
    /// Until when several groups count as busy.
    shared_until: Option<Instant>,
    round: PaceRound,
}

/// The time between two common cuts. It has nothing to do with the rounds of a fair queue.
#[derive(Default)]
struct PaceRound {
    number: u64,
    /// Set by the first group that waits.
    deadline: Option<Instant>,
    /// Operations whose entries were applied during this round.
    completed: usize,
    /// How many completed operations were followed by a new one.
    replaced: usize,
}

/// What the pacer knows of one group.
pub(super) struct GroupPace {
    group: RaftGroupId,
    /// The time that an entry takes when it need not queue.
    base_time: Option<Duration>,
    /// The round that its next entry belongs to.
    round: Option<u64>,
}

impl GroupPace {
    pub(super) fn new(group: RaftGroupId) -> Self {
        Self { group, base_time: None, round: None }
    }

    pub(super) fn base_time(&self) -> Duration {
        self.base_time.unwrap_or_default()
    }

    /// An entry was cut. The next one joins the round that is current then.
    pub(super) fn leave_round(&mut self) {
        self.round = None;
    }
}

impl Pacer {
    /// Changes when a round ends that a group waits for.
    pub(super) fn round_ends(&self) -> watch::Receiver<()> {
        self.round_ends.subscribe()
    }

    /// Returns the latest time until which a group's next entry waits, or `None` if it may be cut now.
    /// `submitted` is the number of operations that the group has received since its last call.
    pub(super) fn wait_until(&self, pace: &mut GroupPace, submitted: usize, now: Instant) -> Option<Instant> {
        let mut state = self.state.lock();
        state.round.replaced = state.round.completed.min(state.round.replaced + submitted);
        let joined = *pace.round.get_or_insert_with(|| state.join_round(pace.group, now));
        // Even a group that is left over from an earlier round may have filled this one.
        if state.round.is_full() {
            self.end_round(&mut state.round);
        }
        if joined < state.round.number {
            return None;
        }
        let deadline = state.round.deadline.unwrap_or_else(|| now + state.interval(now));
        if now < deadline {
            return Some(*state.round.deadline.insert(deadline));
        }
        self.end_round(&mut state.round);
        None
    }

    /// Whether the entries of the groups that this node leads are queueing. `None` if there were no recent
    /// entries.
    pub(crate) fn is_queueing(&self, now: Instant) -> Option<bool> {
        let state = self.state.lock();
        let is_committing = state.last_applied.is_some_and(|at| now < at + IDLE_AFTER);
        is_committing.then_some(state.queueing_delay >= INTERVAL_MIN)
    }

    fn end_round(&self, round: &mut PaceRound) {
        if round.deadline.is_some() {
            self.round_ends.send_replace(());
        }
        *round = PaceRound { number: round.number + 1, ..PaceRound::default() };
    }

    /// Records an applied entry: the number of its operations, and the time since its proposal.
    pub(super) fn record(&self, pace: &mut GroupPace, operations: usize, took: Duration) {
        let before = pace.base_time.map_or(took, |base| base.min(took));
        // One stall must not set the pace for long.
        let delay = (took - before).min(PACE_INTERVAL_MAX);
        pace.base_time = Some(before + delay / BASE_DRIFT);
        let mut state = self.state.lock();
        state.queueing_delay = (state.queueing_delay * (DELAY_SMOOTHING - 1) + delay) / DELAY_SMOOTHING;
        state.round.completed += operations;
        state.last_applied = Some(Instant::now());
    }
}

impl State {
    /// Notes that `group` is busy, and returns the number of the round.
    fn join_round(&mut self, group: RaftGroupId, now: Instant) -> u64 {
        let last_joined = self.last_joined.replace((group, now));
        if last_joined.is_some_and(|(last, at)| last != group && now < at + IDLE_AFTER) {
            self.shared_until = Some(now + ALONE_AFTER);
        }
        self.round.number
    }

    /// How long the first group of a round waits at most.
    fn interval(&self, now: Instant) -> Duration {
        let interval = (self.queueing_delay * INTERVAL_PER_DELAY).min(PACE_INTERVAL_MAX);
        let is_shared = self.shared_until.is_some_and(|until| until > now);
        if is_shared && interval >= INTERVAL_MIN { interval } else { Duration::ZERO }
    }
}

impl PaceRound {
    /// Whether waiting longer is unlikely to bring more commands. If nothing has completed yet, the entries
    /// of the previous round are still in flight.
    fn is_full(&self) -> bool {
        self.completed > 0 && self.completed - self.replaced <= self.completed / STRAGGLER_DIVISOR
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// A pacer after one entry of group 0 that took `base` and many that took `later`, and the moment at
    /// which that group ended the round.
    fn after(base: Duration, later: Duration, count: usize) -> (Pacer, Instant) {
        let (pacer, mut pace, now) = (Pacer::default(), GroupPace::new(0), Instant::now());
        pacer.record(&mut pace, 1, base);
        (0..count).for_each(|_| pacer.record(&mut pace, 1, later));
        assert_eq!(pacer.wait_until(&mut pace, 1, now), None, "it is alone so far");
        (pacer, now)
    }

    /// How long each of these groups waits, when they ask 100 µs after each other.
    fn waits((pacer, mut now): (Pacer, Instant), groups: &[RaftGroupId]) -> Vec<Duration> {
        let mut wait = |group: &RaftGroupId| {
            now += MS / 10;
            pacer.wait_until(&mut GroupPace::new(*group), 1, now).map_or(Duration::ZERO, |until| until - now)
        };
        groups.iter().map(&mut wait).collect()
    }

    #[test]
    fn groups_whose_entries_queue_wait_for_the_same_moment() {
        let waits = waits(after(MS, 3 * MS, 100), &[1, 2]);
        assert!((3 * MS..4 * MS).contains(&waits[0]), "about twice the delay of 2 ms: {waits:?}");
        assert_eq!(waits[1] + MS / 10, waits[0]);
    }

    #[test]
    fn a_round_ends_early_when_all_but_a_few_answered_operations_are_replaced() {
        let (pacer, now) = after(MS, 5 * MS, 100);
        let (mut first, mut second, round_ends) = (GroupPace::new(1), GroupPace::new(2), pacer.round_ends());
        assert!(pacer.wait_until(&mut first, 1_000, now).is_some(), "these came before any answer");
        pacer.record(&mut first, 128, 5 * MS);
        pacer.record(&mut second, 129, 5 * MS);
        for submitted in [64, 64, 64] {
            assert!(pacer.wait_until(&mut first, submitted, now).is_some());
        }
        assert!(!round_ends.has_changed().unwrap());

        assert_eq!(pacer.wait_until(&mut second, 64, now), None);
        assert!(round_ends.has_changed().unwrap());
        assert_eq!(pacer.wait_until(&mut first, 0, now), None);
        first.leave_round();
        assert!(pacer.wait_until(&mut first, 64, now).is_some(), "this is the next round");
    }

    #[test]
    fn a_group_of_an_earlier_round_can_fill_the_current_one() {
        let (pacer, began) = after(MS, 5 * MS, 100);
        let (mut late, mut waiting) = (GroupPace::new(1), GroupPace::new(2));
        let now = pacer.wait_until(&mut late, 1, began).unwrap();
        assert_eq!(pacer.wait_until(&mut late, 0, now), None);
        pacer.record(&mut late, 2, 5 * MS);
        assert!(pacer.wait_until(&mut waiting, 1, now).is_some());
        let round_ends = pacer.round_ends();
        assert_eq!(pacer.wait_until(&mut late, 1, now), None);
        assert!(round_ends.has_changed().unwrap());
    }

    #[test]
    fn the_first_entry_of_an_idle_node_does_not_wait_but_that_of_a_slow_one_does() {
        for (pause, must_wait) in [(IDLE_AFTER, false), (2 * ALONE_AFTER, true)] {
            let (pacer, began) = after(MS, 5 * MS, 100);
            assert_eq!(pacer.wait_until(&mut GroupPace::new(1), 1, began + pause).is_some(), must_wait);
        }
    }

    #[test]
    fn nobody_waits_for_entries_that_are_slow_without_queueing() {
        assert_eq!(waits(after(40 * MS, 40 * MS, 100), &[1, 2, 3, 1]), [Duration::ZERO; 4]);
        let has_become_slower = after(MS, 4 * MS, 10_000);
        assert_eq!(waits(has_become_slower, &[1, 2, 3, 1]), [Duration::ZERO; 4]);
    }

    #[test]
    fn queueing_is_judged_by_recent_entries_and_a_slow_disk_is_none() {
        let (slow_disk, now) = after(40 * MS, 40 * MS, 100);
        assert_eq!(slow_disk.is_queueing(now), Some(false));
        let (queueing, now) = after(MS, 3 * MS, 100);
        assert_eq!(queueing.is_queueing(now), Some(true));
        assert_eq!(queueing.is_queueing(Instant::now() + IDLE_AFTER), None);
    }

    #[test]
    fn a_group_that_is_busy_alone_does_not_wait() {
        let (pacer, began) = after(MS, 5 * MS, 100);
        assert!(pacer.wait_until(&mut GroupPace::new(1), 1, began).is_some());
        for later in [ALONE_AFTER, ALONE_AFTER + MS] {
            assert_eq!(pacer.wait_until(&mut GroupPace::new(1), 1, began + later), None);
        }
    }

    #[test]
    fn stalls_make_no_entry_wait_longer_than_the_limit() {
        let groups: Vec<RaftGroupId> = (0..1_000).collect();
        let longest = waits(after(MS, 10_000 * MS, 100), &groups).into_iter().max().unwrap();
        assert!(longest > PACE_INTERVAL_MAX / 2 && longest <= PACE_INTERVAL_MAX, "{longest:?}");
    }
}
