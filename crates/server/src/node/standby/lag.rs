//! Measures the replication lag of a standby's replica, and chooses the source to fetch from.
//!
//! A leader's log position covers everything that was acknowledged before the request, unless the leader had
//! been deposed by then. It had not if a majority of its voters were still in its term. This is Raft's read
//! index, evaluated from outside the group: it needs no lease, no log entry and no synchronized clocks.
//!
//! A position counts only if this replica had the same digest at that index, because a region that is rolled
//! back to a copy of its disks reuses indexes.
//!
//! Invariant: the reported lag is never less than the real lag.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use phalanx_proto::raft::v1::ReplicaPosition;
use phalanx_state_machine::ids::NodeId;

/// A source counts as unreachable when its last response is older than this, in milliseconds.
pub(super) const SILENCE_MS_MAX: i64 = 3_000;
/// A sibling loses its preference as a source when its lag reaches this, in milliseconds.
const SIBLING_LAG_MS_MAX: u64 = 5_000;
/// Maximum number of remembered positions that the replica has yet to reach.
const MARKS_MAX: usize = 64;

/// Looks up the digest of this replica's state before a log index, if it is known.
pub(super) type OwnDigests<'a> = &'a dyn Fn(u64) -> Option<u64>;

/// The latest position that a source has reported. Times are from this node's monotonic clock.
#[derive(Clone, Default)]
pub(super) struct SourceReport {
    pub position: ReplicaPosition,
    /// The source's node id if it is a sibling, or `None` if it is in the first region.
    pub sibling: Option<NodeId>,
    pub asked_ms: i64,
    pub received_ms: i64,
    /// The term and next index of this replica before it sent the request.
    pub own_position: (u64, u64),
}

impl SourceReport {
    /// Whether this replica has entries that the source's log lacks. A current leader has all committed
    /// entries.
    fn is_behind(&self) -> bool {
        let (term, next_index) = self.own_position;
        self.position.digest.is_some() && (self.position.term < term || self.position.log_end < next_index)
    }

    fn mark(&self, time_ms: i64) -> Mark {
        Mark { next_index: self.position.next_index, digest: self.position.digest, time_ms }
    }
}

/// States that the log before `next_index` holds everything that was acknowledged up to `time_ms`.
#[derive(Clone, Copy)]
struct Mark {
    next_index: u64,
    /// The digest of the state before `next_index`. `None` if the source runs a version without digests.
    digest: Option<u64>,
    time_ms: i64,
}

/// Computes one replica's lag from the positions that its sources report.
#[derive(Default)]
pub(super) struct LagTracker {
    /// The latest report of each source, by address.
    reports: BTreeMap<String, SourceReport>,
    /// The marks that the replica has not reached yet, in ascending order of time.
    marks: VecDeque<Mark>,
    /// The index of the first entry that is not durable on this node.
    next_index: u64,
    complete_ms: Option<i64>,
    /// When a quorum last confirmed a leader of the group in the first region.
    led_ms: Option<i64>,
    has_diverged: bool,
}

impl LagTracker {
    pub(super) fn next_index(&self) -> u64 {
        self.next_index
    }

    /// Whether the replica's history has diverged from that of the region that it follows.
    pub(super) fn has_diverged(&self) -> bool {
        self.has_diverged
    }

    pub(super) fn lag_ms(&self, now_ms: i64) -> Option<u64> {
        Some(now_ms.abs_diff(self.complete_ms.filter(|_| !self.has_diverged)?))
    }

    pub(super) fn is_led(&self, now_ms: i64) -> bool {
        self.led_ms.is_some_and(|led_ms| now_ms - led_ms < SILENCE_MS_MAX)
    }

    pub(super) fn observe(&mut self, address: &str, mut report: SourceReport, own_digests: OwnDigests<'_>) {
        let position = &mut report.position;
        let digests = own_digests(position.next_index).zip(position.digest);
        position.has_other_past |= digests.is_some_and(|(own, other)| own != other);
        let told = position.lag_ms.map(|lag_ms| report.mark(report.asked_ms.saturating_sub_unsigned(lag_ms)));
        self.reports.retain(|_, old| report.asked_ms - old.received_ms < SILENCE_MS_MAX);
        self.reports.insert(address.to_owned(), report);
        let leaders = self.reports.values().filter_map(|one| Some((one, self.confirm(one)?)));
        let mut confirmed = None;
        if let Some((leader, time_ms)) = leaders.max_by_key(|(_, time_ms)| *time_ms) {
            self.led_ms = self.led_ms.max(Some(time_ms));
            // Being behind proves a rollback only if the leader was still confirmed at the time of the
            // request. A deposed leader may well lack entries.
            self.has_diverged |=
                leader.position.has_other_past || leader.is_behind() && time_ms == leader.asked_ms;
            confirmed = (!leader.is_behind()).then(|| leader.mark(time_ms));
        }
        for mark in told.into_iter().chain(confirmed) {
            if mark.next_index <= self.next_index {
                self.reach(mark, own_digests);
            } else if self.marks.back().is_none_or(|last| last.time_ms < mark.time_ms) {
                self.marks.truncate(MARKS_MAX - 1);
                self.marks.push_back(mark);
            }
        }
    }

    /// Resolves divergent histories during a promotion, when no leader can say which one is right. The
    /// history that was up to date more recently wins. In a tie, the lower node id wins.
    pub(super) fn yield_to_siblings(&mut self, own_node: NodeId) {
        let rank = |complete_ms: Option<i64>, node: NodeId| (complete_ms, Reverse(node));
        let is_better = |one: &SourceReport| {
            let complete_ms = one.position.lag_ms.map(|lag_ms| one.asked_ms.saturating_sub_unsigned(lag_ms));
            one.sibling.is_some_and(|node| rank(complete_ms, node) > rank(self.complete_ms, own_node))
        };
        self.has_diverged |= self.reports.values().any(|one| one.position.has_other_past && is_better(one));
    }

    /// The latest time at which a majority of the leader's voters were still in its term.
    fn confirm(&self, leader: &SourceReport) -> Option<i64> {
        let ReplicaPosition { voters, term, .. } = &leader.position;
        let in_term_ms = |voter: &u64| {
            let own = self.reports.values().filter(|one| one.position.replica == *voter);
            own.filter(|one| one.position.term == *term).map(|one| one.asked_ms).max()
        };
        let mut times_ms: Vec<i64> = voters.iter().filter_map(in_term_ms).collect();
        times_ms.sort_unstable();
        let majority_ms = times_ms.into_iter().nth_back(voters.len() / 2)?;
        Some(majority_ms.min(leader.asked_ms))
    }

    /// Records that the replica has durably stored all entries before `next_index`.
    pub(super) fn advance(&mut self, next_index: u64, own_digests: OwnDigests<'_>) {
        self.next_index = next_index;
        for mark in std::mem::take(&mut self.marks) {
            if mark.next_index <= next_index {
                self.reach(mark, own_digests);
            } else {
                self.marks.push_back(mark);
            }
        }
    }

    fn reach(&mut self, mark: Mark, own_digests: OwnDigests<'_>) {
        if mark.digest.is_none_or(|digest| own_digests(mark.next_index) == Some(digest)) {
            self.complete_ms = self.complete_ms.max(Some(mark.time_ms));
        }
    }

    /// Makes the lag unknown, because a snapshot has replaced the state and may come from a different
    /// history.
    pub(super) fn forget_lag(&mut self) {
        self.complete_ms = None;
    }

    /// Treats the replica as empty, because it is damaged or being reopened.
    pub(super) fn reset(&mut self) {
        self.next_index = 0;
        self.forget_lag();
    }

    /// Chooses the address to fetch entries from. In order of preference: the first up-to-date sibling in
    /// `preferred`, the leader, or the source with the longest log. During a promotion it is the sibling with
    /// the longest log.
    pub(super) fn supplier(&self, preferred: &[NodeId], is_promoting: bool, now_ms: i64) -> Option<&str> {
        let is_usable = |one: &SourceReport| {
            now_ms - one.received_ms < SILENCE_MS_MAX
                && one.position.next_index > 0
                && !one.position.has_other_past
                && (one.sibling.is_some() || !is_promoting)
        };
        let rank = |one: &SourceReport| {
            let is_current = !is_promoting && one.position.lag_ms.is_some_and(|ms| ms < SIBLING_LAG_MS_MAX);
            let preference = preferred.iter().rev().position(|node| is_current && one.sibling == Some(*node));
            (preference, self.confirm(one).map(|_| one.position.term), one.position.next_index)
        };
        let usable = self.reports.iter().filter(|(_, one)| is_usable(one));
        usable.max_by_key(|(_, one)| rank(one)).map(|(address, _)| address.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Feeds the tracker a report from one of three replicas. Replica 1 claims to be the leader, with ten
    /// entries.
    fn hear(tracker: &mut LagTracker, replica: u64, term: u64, at_ms: i64) {
        let voters = if replica == 1 { vec![1, 2, 3] } else { Vec::new() };
        let position = ReplicaPosition { replica, term, next_index: 10, voters, ..Default::default() };
        let report = SourceReport {
            position,
            sibling: None,
            asked_ms: at_ms,
            received_ms: at_ms + 80,
            own_position: (0, 0),
        };
        tracker.observe(&replica.to_string(), report, &|_| None);
    }

    #[test]
    fn lag_is_unknown_until_the_entries_are_here_stays_small_when_idle_and_grows_in_silence() {
        let mut tracker = LagTracker::default();
        hear(&mut tracker, 1, 5, 100);
        hear(&mut tracker, 2, 5, 150);
        tracker.advance(9, &|_| None);
        assert_eq!(tracker.lag_ms(300), None);
        tracker.advance(10, &|_| None);
        assert_eq!(tracker.lag_ms(300), Some(200));
        hear(&mut tracker, 3, 5, 60_000);
        hear(&mut tracker, 1, 5, 60_100);
        assert_eq!(tracker.lag_ms(60_200), Some(200));
        assert_eq!(tracker.lag_ms(660_000), Some(600_000));
    }

    #[test]
    fn a_deposed_leader_does_not_make_a_standby_look_current() {
        let mut tracker = LagTracker::default();
        tracker.advance(10, &|_| None);
        hear(&mut tracker, 2, 5, 100);
        hear(&mut tracker, 1, 5, 2_000);
        hear(&mut tracker, 3, 6, 3_500);
        hear(&mut tracker, 1, 5, 4_000);
        assert_eq!(tracker.lag_ms(4_100), Some(4_000));
        assert!(!tracker.is_led(4_100));
    }

    /// The tracker of a replica after a report from a one-node region. The replica has 60 entries of term 5,
    /// and each digest equals its index.
    fn after_hearing(position: ReplicaPosition) -> LagTracker {
        let own_digests = &|next_index| (next_index <= 60).then_some(next_index);
        let mut tracker = LagTracker::default();
        tracker.advance(60, own_digests);
        let position = ReplicaPosition { replica: 1, voters: vec![1], ..position };
        tracker.observe(
            "1",
            SourceReport { position, own_position: (5, 60), ..SourceReport::default() },
            own_digests,
        );
        tracker
    }

    #[test]
    fn a_region_that_has_gone_back_is_noticed_whether_it_is_behind_or_ahead_by_now() {
        let at = |term, next_index, digest, log_end| ReplicaPosition {
            term,
            next_index,
            digest: Some(digest),
            log_end,
            ..ReplicaPosition::default()
        };
        let has_not_applied_yet = after_hearing(at(5, 58, 58, 60));
        assert_eq!((has_not_applied_yet.has_diverged(), has_not_applied_yet.lag_ms(7)), (false, Some(7)));
        let has_passed = ReplicaPosition { has_other_past: true, ..at(5, 100, 1, 100) };
        for position in [at(5, 10, 10, 10), at(5, 60, 1, 60), at(4, 100, 1, 100), has_passed] {
            let tracker = after_hearing(position.clone());
            assert_eq!((tracker.has_diverged(), tracker.lag_ms(7)), (true, None), "{position:?}");
        }
    }

    #[test]
    fn a_position_that_is_reached_with_another_digest_does_not_count() {
        for (own_digest, lag_ms) in [(1, Some(7)), (2, None)] {
            let ahead = ReplicaPosition {
                term: 5,
                next_index: 70,
                digest: Some(1),
                log_end: 70,
                ..Default::default()
            };
            let mut tracker = after_hearing(ahead);
            tracker.advance(70, &|_| Some(own_digest));
            assert_eq!(tracker.lag_ms(7), lag_ms);
        }
    }

    #[test]
    fn a_sibling_supplies_only_while_it_is_current_or_during_a_promotion() {
        for (lag_ms, is_promoting, expected) in [(300, false, "s"), (9_000, false, "1"), (9_000, true, "s")] {
            let mut tracker = LagTracker::default();
            (1..=3).for_each(|replica| hear(&mut tracker, replica, 5, 0));
            let position = ReplicaPosition { next_index: 8, lag_ms: Some(lag_ms), ..Default::default() };
            tracker.observe(
                "s",
                SourceReport { position, sibling: Some(7), ..SourceReport::default() },
                &|_| None,
            );
            assert_eq!(tracker.supplier(&[7], is_promoting, 100), Some(expected));
        }
    }
}
