//! When a replica without a leader asks for votes next. This is arithmetic on times, and reads no clock.
//!
//! The voters take turns instead of drawing lots, and their turns are more than a round trip apart. So the
//! first one's pre-vote reaches the others before they begin, and they wait for it.

use std::time::Duration;

use phalanx_state_machine::ids::ReplicaId;
use tokio::time::Instant;

use super::lease::Revocation;
use crate::context::RaftOptions;
use crate::pace::Pace;
use crate::types::Vote;

/// Each term without a leader doubles the wait, up to this many times.
pub(super) const DOUBLINGS_MAX: u32 = 4;
/// After a leader's death, the pause between attempts doubles up to this. A first attempt often fails: the
/// other follower has not noticed the death yet, or has the longer log. A pre-vote changes nothing, so the
/// next one can follow soon.
const HURRIED_PAUSE_MAX: Duration = Duration::from_millis(40);
/// The number of such attempts in one term. After that the election timeout takes over.
const HURRIED_ATTEMPTS_MAX: u32 = 10;

/// A replica's place in the order in which the voters stand for election.
#[derive(Clone, Copy, Debug)]
pub(super) struct Turn {
    /// From 0 to `count` - 1.
    pub place: u32,
    pub count: u32,
    pub is_only_voter: bool,
}

/// What [`Schedule::due`] depends on, beside the replica's own past.
#[derive(Clone, Copy, Debug)]
pub(super) struct TimerInputs {
    /// When the present leader was last heard.
    pub heard_at: Option<Instant>,
    pub revocation: Option<Revocation>,
    /// When this replica granted a pre-vote.
    pub promised_at: Option<Instant>,
    pub turn: Turn,
    pub pace: Pace,
}

/// What a replica remembers of the elections since its last leader.
pub(super) struct Schedule {
    election_min: Duration,
    election_max: Duration,
    /// The term and the replica of the latest vote.
    voted: Option<(u64, ReplicaId)>,
    voted_at: Instant,
    last_leader: Option<ReplicaId>,
    terms_without_leader: u32,
    /// The stagger of the revocation, while a dead leader has no successor.
    hurry: Option<Duration>,
    /// The attempts since the vote has changed or the leader was heard.
    attempts: u32,
    attempted_at: Option<Instant>,
}

impl Schedule {
    pub(super) fn new(options: &RaftOptions, now: Instant) -> Self {
        Self {
            election_min: options.election_min,
            election_max: options.election_max,
            voted: None,
            voted_at: now,
            last_leader: None,
            terms_without_leader: 0,
            hurry: None,
            attempts: 0,
            attempted_at: None,
        }
    }

    /// Takes note of the replica's vote. Returns whether it is a new one.
    pub(super) fn observe(&mut self, vote: Vote, now: Instant) -> bool {
        let voted = (vote.leader_id.term, vote.leader_id.voted_for);
        let before = self.voted.replace(voted);
        if before == Some(voted) {
            return false;
        }
        if before.is_some_and(|(term, _)| term < voted.0) {
            self.terms_without_leader += 1;
        }
        self.voted_at = now;
        self.attempts = 0;
        self.attempted_at = None;
        true
    }

    /// The present term has a leader, so the elections before it are over.
    pub(super) fn note_leader(&mut self, leader: ReplicaId) {
        self.last_leader = Some(leader);
        self.terms_without_leader = 0;
        self.hurry = None;
        self.attempts = 0;
    }

    /// The present term had a leader, whose lease is revoked.
    pub(super) fn note_revocation(&mut self, leader: ReplicaId, stagger: Option<Duration>) {
        if self.hurry.is_none() && stagger.is_some() {
            self.attempted_at = None;
        }
        self.last_leader = Some(leader);
        self.terms_without_leader = 0;
        self.hurry = stagger;
    }

    pub(super) fn note_attempt(&mut self, now: Instant) {
        self.attempts = self.attempts.saturating_add(1);
        self.attempted_at = Some(now);
    }

    pub(super) fn last_leader(&self) -> Option<ReplicaId> {
        self.last_leader
    }

    /// When the present vote was first seen.
    pub(super) fn voted_at(&self) -> Instant {
        self.voted_at
    }

    /// Doubles `wait` for each term that has ended without a leader. This finds the right wait even where
    /// the pace is not known, as with a peer of an older version.
    pub(super) fn back_off(&self, wait: Duration) -> Duration {
        wait * (1 << self.terms_without_leader.saturating_sub(1).min(DOUBLINGS_MAX))
    }

    /// When the replica should ask for pre-votes next.
    pub(super) fn due(&self, inputs: &TimerInputs) -> Instant {
        let TimerInputs { heard_at, revocation, promised_at, turn, pace } = *inputs;
        if turn.is_only_voter && heard_at.is_none() && self.attempted_at.is_none() {
            return self.voted_at;
        }
        let leaderless_at = match (revocation, heard_at) {
            (Some(Revocation { at, stagger: Some(_) }), _) => at,
            // The successor that the leader has named goes first.
            (Some(Revocation { at, stagger: None }), _) => at + pace.round(),
            (None, Some(heard_at)) => heard_at + pace.allow_link(self.election_max),
            // The election of this term may still be won.
            (None, None) => self.voted_at + pace.round(),
        };
        let promise_ends_at = promised_at.map(|at| at + pace.round());
        let two_trips = pace.allow_link(Duration::ZERO);
        let answers_due_at = self.attempted_at.map(|at| at + two_trips);
        let since = [promise_ends_at, answers_due_at].into_iter().flatten().fold(leaderless_at, Instant::max);
        since + self.back_off(self.wait(turn)) + two_trips * turn.place
    }

    /// The wait on a fast cluster.
    fn wait(&self, Turn { place, count, .. }: Turn) -> Duration {
        let Some(stagger) = self.hurry.filter(|_| self.attempts < HURRIED_ATTEMPTS_MAX) else {
            let spread = self.election_max.saturating_sub(self.election_min);
            return self.election_min + spread * place / (count.max(2) - 1);
        };
        let pause_max = HURRIED_PAUSE_MAX.max(stagger);
        match self.attempts {
            _ if self.terms_without_leader > 0 => pause_max * (count + place),
            0 => stagger * place,
            attempts => (stagger * (1 << (attempts - 1))).min(pause_max) * (count + place),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::vote;

    const FAST: Pace = Pace { round_trip: Duration::ZERO, sync: Duration::ZERO };
    const SLOW: Pace = Pace { round_trip: Duration::from_millis(400), sync: Duration::from_secs(2) };

    fn inputs(place: u32, pace: Pace) -> TimerInputs {
        let turn = Turn { place, count: 2, is_only_voter: false };
        TimerInputs { heard_at: None, revocation: None, promised_at: None, turn, pace }
    }

    fn follower(now: Instant) -> Schedule {
        let mut schedule = Schedule::new(&RaftOptions::default(), now);
        schedule.observe(vote(1, 1, true), now);
        schedule.note_leader(1);
        schedule
    }

    #[test]
    fn a_silent_leader_is_waited_for_longer_only_on_long_links() {
        let now = Instant::now();
        let wait_ms = |place, pace| {
            (follower(now).due(&TimerInputs { heard_at: Some(now), ..inputs(place, pace) }) - now).as_millis()
        };
        assert_eq!([wait_ms(0, FAST), wait_ms(1, FAST)], [800, 1_000]);
        assert_eq!(wait_ms(0, Pace { sync: SLOW.sync, ..FAST }), 800);
        assert_eq!([wait_ms(0, SLOW), wait_ms(1, SLOW)], [1_600, 2_600]);
    }

    #[test]
    fn a_dead_leader_is_not_waited_for_however_slow_the_cluster_is() {
        let now = Instant::now();
        let revocation = Revocation { at: now, stagger: Some(Duration::from_millis(5)) };
        let mut schedule = follower(now);
        schedule.note_revocation(1, revocation.stagger);
        let dead = TimerInputs { heard_at: Some(now), revocation: Some(revocation), ..inputs(0, SLOW) };
        assert_eq!(schedule.due(&dead), now);
        let promised = TimerInputs { promised_at: Some(now), ..dead };
        assert_eq!(schedule.due(&promised), now + SLOW.round(), "the other candidate is syncing its vote");
        (0..HURRIED_ATTEMPTS_MAX).for_each(|_| schedule.note_attempt(now));
        assert_eq!((schedule.due(&TimerInputs { pace: FAST, ..dead }) - now).as_millis(), 300);
    }

    #[test]
    fn each_failed_election_makes_the_next_wait_longer_until_there_is_a_leader() {
        let now = Instant::now();
        let mut schedule = follower(now);
        let mut wait_ms = |term| {
            schedule.observe(vote(term, 2, false), now);
            (schedule.due(&inputs(0, FAST)) - now).as_millis()
        };
        assert_eq!([2, 3, 4, 5, 6, 7].map(&mut wait_ms), [300, 600, 1_200, 2_400, 4_800, 4_800]);
        schedule.note_leader(2);
        schedule.observe(vote(8, 3, false), now);
        assert_eq!(schedule.due(&inputs(0, SLOW)), now + SLOW.round() + Duration::from_millis(300));
    }
}
