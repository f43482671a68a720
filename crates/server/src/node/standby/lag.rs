//! How far a standby's replica is behind, and who can bring it forward.
//!
//! A leader's position holds all that was confirmed until it was asked, unless it was deposed by then. It was
//! not if a majority of its voters were still in its term. This is Raft's read index, taken from outside: it
//! needs no lease, no entry and no common clock. Invariant: the lag is never less than the real one.

use std::collections::{BTreeMap, VecDeque};

use phalanx_proto::raft::v1::ReplicaPosition;
use phalanx_state_machine::ids::NodeId;

/// A source whose last response is older is taken for unreachable, ms.
pub(super) const SILENCE_MS_MAX: i64 = 3_000;
/// A sibling that lags by more is bypassed, ms.
const SIBLING_LAG_MS_MAX: u64 = 5_000;
/// Most positions that are remembered until the replica reaches them.
const MARKS_MAX: usize = 64;

/// What a source said last. Times are those of this node's monotonic clock.
#[derive(Clone, Default)]
pub(super) struct Sighting {
    pub position: ReplicaPosition,
    /// `None`: the source is in the first region.
    pub sibling: Option<NodeId>,
    pub asked_ms: i64,
    pub received_ms: i64,
}

/// See the module.
#[derive(Default)]
pub(super) struct LagTracker {
    /// By the source's address.
    sightings: BTreeMap<String, Sighting>,
    /// Indexes, each with the time until which the entries before it are complete. Times rise.
    marks: VecDeque<(u64, i64)>,
    /// The first entry that is not durable here.
    next_index: u64,
    complete_ms: Option<i64>,
    /// When a quorum last confirmed a leader.
    led_ms: Option<i64>,
}

impl LagTracker {
    pub(super) fn next_index(&self) -> u64 {
        self.next_index
    }

    pub(super) fn lag_ms(&self, now_ms: i64) -> Option<u64> {
        Some(now_ms.abs_diff(self.complete_ms?))
    }

    pub(super) fn is_led(&self, now_ms: i64) -> bool {
        self.led_ms.is_some_and(|led_ms| now_ms - led_ms < SILENCE_MS_MAX)
    }

    pub(super) fn observe(&mut self, address: &str, sighting: Sighting) {
        let mark = sighting
            .position
            .lag_ms
            .map(|lag_ms| (sighting.position.next_index, sighting.asked_ms.saturating_sub_unsigned(lag_ms)));
        self.sightings.retain(|_, old| sighting.asked_ms - old.received_ms < SILENCE_MS_MAX);
        self.sightings.insert(address.to_owned(), sighting);
        let confirmed = self.sightings.values().filter_map(|one| self.confirm(one)).max_by_key(|mark| mark.1);
        self.led_ms = self.led_ms.max(confirmed.map(|mark| mark.1));
        for (index, time_ms) in mark.into_iter().chain(confirmed) {
            if index <= self.next_index {
                self.complete_ms = self.complete_ms.max(Some(time_ms));
            } else if self.marks.back().is_none_or(|last| last.1 < time_ms) {
                self.marks.truncate(MARKS_MAX - 1);
                self.marks.push_back((index, time_ms));
            }
        }
    }

    /// The mark of a leader, as far as its voters confirm it.
    fn confirm(&self, leader: &Sighting) -> Option<(u64, i64)> {
        let ReplicaPosition { voters, term, next_index, .. } = &leader.position;
        let in_term_ms = |voter: &u64| {
            let own = self.sightings.values().filter(|one| one.position.replica == *voter);
            own.filter(|one| one.position.term == *term).map(|one| one.asked_ms).max()
        };
        let mut times_ms: Vec<i64> = voters.iter().filter_map(in_term_ms).collect();
        times_ms.sort_unstable();
        let majority_ms = times_ms.into_iter().nth_back(voters.len() / 2)?;
        Some((*next_index, majority_ms.min(leader.asked_ms)))
    }

    /// The replica has all entries before `next_index`, durably.
    pub(super) fn advance(&mut self, next_index: u64) {
        self.next_index = next_index;
        let reached = self.marks.iter().filter(|mark| mark.0 <= next_index);
        self.complete_ms = self.complete_ms.max(reached.map(|mark| mark.1).max());
        self.marks.retain(|mark| mark.0 > next_index);
    }

    /// The replica is damaged, and counts as empty.
    pub(super) fn reset(&mut self) {
        self.next_index = 0;
        self.complete_ms = None;
    }

    /// The address from which entries are taken: the first of `preferred` siblings that is current, or the
    /// leader, or whoever is furthest. During a promotion it is the sibling that is furthest.
    pub(super) fn supplier(&self, preferred: &[NodeId], is_promoting: bool, now_ms: i64) -> Option<&str> {
        let is_usable = |one: &Sighting| {
            now_ms - one.received_ms < SILENCE_MS_MAX
                && one.position.next_index > 0
                && (one.sibling.is_some() || !is_promoting)
        };
        let rank = |one: &Sighting| {
            let is_current = !is_promoting && one.position.lag_ms.is_some_and(|ms| ms < SIBLING_LAG_MS_MAX);
            let preference = preferred.iter().rev().position(|node| is_current && one.sibling == Some(*node));
            (preference, self.confirm(one).map(|_| one.position.term), one.position.next_index)
        };
        let usable = self.sightings.iter().filter(|(_, one)| is_usable(one));
        usable.max_by_key(|(_, one)| rank(one)).map(|(address, _)| address.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Replica 1 of three claims to lead, with ten entries.
    fn hear(tracker: &mut LagTracker, replica: u64, term: u64, at_ms: i64) {
        let voters = if replica == 1 { vec![1, 2, 3] } else { Vec::new() };
        let position = ReplicaPosition { replica, term, next_index: 10, voters, ..Default::default() };
        let sighting = Sighting { position, sibling: None, asked_ms: at_ms, received_ms: at_ms + 80 };
        tracker.observe(&replica.to_string(), sighting);
    }

    #[test]
    fn lag_is_unknown_until_the_entries_are_here_stays_small_when_idle_and_grows_in_silence() {
        let mut tracker = LagTracker::default();
        hear(&mut tracker, 1, 5, 100);
        hear(&mut tracker, 2, 5, 150);
        tracker.advance(9);
        assert_eq!(tracker.lag_ms(300), None);
        tracker.advance(10);
        assert_eq!(tracker.lag_ms(300), Some(200));
        hear(&mut tracker, 3, 5, 60_000);
        hear(&mut tracker, 1, 5, 60_100);
        assert_eq!(tracker.lag_ms(60_200), Some(200));
        assert_eq!(tracker.lag_ms(660_000), Some(600_000));
    }

    #[test]
    fn a_deposed_leader_does_not_make_a_standby_look_current() {
        let mut tracker = LagTracker::default();
        tracker.advance(10);
        hear(&mut tracker, 2, 5, 100);
        hear(&mut tracker, 1, 5, 2_000);
        hear(&mut tracker, 3, 6, 3_500);
        hear(&mut tracker, 1, 5, 4_000);
        assert_eq!(tracker.lag_ms(4_100), Some(4_000));
        assert!(!tracker.is_led(4_100));
    }

    #[test]
    fn a_sibling_supplies_only_while_it_is_current_or_during_a_promotion() {
        for (lag_ms, is_promoting, expected) in [(300, false, "s"), (9_000, false, "1"), (9_000, true, "s")] {
            let mut tracker = LagTracker::default();
            (1..=3).for_each(|replica| hear(&mut tracker, replica, 5, 0));
            let position = ReplicaPosition { next_index: 8, lag_ms: Some(lag_ms), ..Default::default() };
            tracker.observe("s", Sighting { position, sibling: Some(7), ..Sighting::default() });
            assert_eq!(tracker.supplier(&[7], is_promoting, 100), Some(expected));
        }
    }
}
