//! Detects clock skew by comparing the wall clocks of all nodes.
//!
//! Each node reads the other nodes' clocks periodically, and immediately after its own clock has been
//! stepped. The median is the time of day ([`crate::platform::time_of_day`]). A node that is more than
//! `TOLERANCE_MS` away from the median transfers its leaderships to nodes that are within the tolerance.
//!
//! Invariant: ordering, leases and delays do not depend on the result. A node changes nothing unless a
//! majority responds, and keeps its leaderships unless a node with a correct clock is reachable.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use phalanx_state_machine::ids::NodeId;
use phalanx_state_machine::limits::WALL_STEP_MIN_MS;

use crate::node::shutdown::hand_over_leaderships;
use crate::platform::time_of_day::difference_ms;
use crate::replica::CATALOG;
use crate::routing::node_state::NodeState;

/// Interval between comparisons with the other nodes.
const COMPARE_INTERVAL: Duration = Duration::from_secs(5);
/// Interval between checks whether this node's clock has been stepped.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A wall clock counts as wrong if it differs from the median by more than this, in milliseconds.
const TOLERANCE_MS: i64 = phalanx_proto::health::CLOCK_AHEAD_MS_MAX.cast_signed();
/// A response with a longer round trip is too inaccurate, and is ignored.
const ROUND_TRIP_MAX: Duration = Duration::from_secs(1);

/// Compares clocks periodically, until the node stops.
pub async fn run(state: Arc<NodeState>) {
    let stop = state.stop.clone();
    stop.run_until_cancelled(watch(&state)).await;
}

async fn watch(state: &NodeState) {
    // The monotonic time of the last comparison with a majority, and the wall clock's offset at that time.
    let mut last_comparison: Option<(Duration, i64)> = None;
    let mut was_wrong = false;
    loop {
        let wall_ms = state.clock.wall_ms();
        let now = state.clock.monotonic();
        let offset_ms = wall_offset_ms(wall_ms, now);
        let is_due = last_comparison.is_none_or(|(at, then_ms)| {
            now.saturating_sub(at) >= COMPARE_INTERVAL || offset_ms.abs_diff(then_ms) >= WALL_STEP_MIN_MS
        });
        if is_due && let Some(verdict) = compare_clocks(state, wall_ms, now).await {
            last_comparison = Some((now, offset_ms));
            log_change(&verdict, was_wrong);
            was_wrong = !verdict.is_right();
            if was_wrong {
                hand_over_leaderships(state, |node| verdict.right_nodes.contains(&node)).await;
            }
        }
        phalanx_raft::sleep_about(CHECK_INTERVAL).await;
    }
}

fn log_change(verdict: &ClockComparison, was_wrong: bool) {
    if verdict.is_right() && was_wrong {
        tracing::info!("the wall clock of this node agrees with the others again");
    } else if !verdict.is_right() && !was_wrong {
        tracing::warn!(
            ahead_ms = verdict.median_ms.saturating_neg(),
            "the wall clock of this node differs from the cluster's median: it gives up its leaderships \
             until the clock is corrected"
        );
    }
}

/// Reads the other nodes' clocks, and updates the time of day. Returns `None` if too few nodes have
/// responded.
async fn compare_clocks(state: &NodeState, wall_ms: u64, now: Duration) -> Option<ClockComparison> {
    let time_of_day = state.catalog().clock.time_of_day();
    let (offsets, took) = ask_offsets(state).await;
    let expected_ms = time_of_day.at(now).map_or(0, |day_ms| difference_ms(day_ms, wall_ms));
    let verdict = judge(&offsets, state.peers.nodes().len(), expected_ms)?;
    let error_ms = u64::try_from(took.as_millis() / 2).unwrap_or(u64::MAX);
    if let Some(step) = time_of_day.update(wall_ms, now, verdict.median_ms.saturating_neg(), error_ms) {
        let by_ms = step.by_ms;
        tracing::warn!(by_ms, "the clocks were set: deliver-at and schedules follow the new time of day");
    }
    state.replicas().iter().for_each(|shard| shard.clock.set_wall_trusted(verdict.is_right()));
    Some(verdict)
}

fn wall_offset_ms(wall_ms: u64, monotonic: Duration) -> i64 {
    difference_ms(wall_ms, u64::try_from(monotonic.as_millis()).unwrap_or(u64::MAX))
}

/// Returns how far each other node's wall clock is ahead of the local one, and the longest round trip.
async fn ask_offsets(state: &NodeState) -> (Vec<(NodeId, i64)>, Duration) {
    let own = state.node();
    let others = state.peers.nodes().into_iter().filter(|node| *node != own);
    let asked = others.map(|node| async move {
        let before = state.clock.wall_ms();
        let began = state.clock.monotonic();
        let response = state.peers.ask_time(node, CATALOG).await?;
        let took = state.clock.monotonic().saturating_sub(began);
        let then = before.saturating_add(u64::try_from(took.as_millis()).unwrap_or(u64::MAX) / 2);
        (took <= ROUND_TRIP_MAX).then_some((node, difference_ms(response.wall_ms, then), took))
    });
    let answers: Vec<_> = join_all(asked).await.into_iter().flatten().collect();
    let slowest = answers.iter().map(|(.., took)| *took).max().unwrap_or_default();
    (answers.into_iter().map(|(node, ahead_ms, _)| (node, ahead_ms)).collect(), slowest)
}

/// The result of a comparison.
#[derive(Debug, PartialEq, Eq)]
struct ClockComparison {
    /// How far the median is ahead of this node's clock. With an even number of clocks, the median is
    /// whichever of the middle two is closer to the current time of day.
    median_ms: i64,
    /// The other nodes whose clocks are within the tolerance.
    right_nodes: Vec<NodeId>,
}

impl ClockComparison {
    fn is_right(&self) -> bool {
        self.median_ms.abs() <= TOLERANCE_MS
    }
}

/// Compares the local clock with the median. Returns `None` unless a majority of `nodes`, including this one,
/// have responded. `expected_ms` is how far the current time of day is ahead of this node's clock.
fn judge(offsets: &[(NodeId, i64)], nodes: usize, expected_ms: i64) -> Option<ClockComparison> {
    let mut sorted: Vec<i64> = offsets.iter().map(|(_, offset)| *offset).chain([0]).collect();
    if sorted.len() * 2 <= nodes {
        return None;
    }
    sorted.sort_unstable();
    let middle = [sorted[(sorted.len() - 1) / 2], sorted[sorted.len() / 2]];
    let median_ms = middle.into_iter().min_by_key(|offset| offset.abs_diff(expected_ms))?;
    let is_near = |offset: i64| offset.saturating_sub(median_ms).saturating_abs() <= TOLERANCE_MS;
    let right = offsets.iter().filter(|(_, offset)| is_near(*offset)).map(|(node, _)| *node).collect();
    Some(ClockComparison { median_ms, right_nodes: right })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdict(offsets: &[(NodeId, i64)], nodes: usize) -> Option<(bool, Vec<NodeId>)> {
        judge(offsets, nodes, 0).map(|verdict| (verdict.is_right(), verdict.right_nodes))
    }

    #[test]
    fn a_clock_is_wrong_if_the_median_is_elsewhere() {
        assert_eq!(verdict(&[(2, 10), (3, -20)], 3), Some((true, vec![2, 3])));
        assert_eq!(verdict(&[(2, 600_000), (3, 600_500)], 3), Some((false, vec![2, 3])));
        assert_eq!(verdict(&[(2, -600_000), (3, -3_000)], 3), Some((false, vec![3])));
        assert_eq!(verdict(&[(2, 2_000), (3, 2_000)], 3), Some((true, vec![2, 3])));
        assert_eq!(verdict(&[(2, 2_001), (3, 2_001)], 3), Some((false, vec![2, 3])));
    }

    #[test]
    fn one_that_is_wrong_does_not_make_others_so() {
        assert_eq!(verdict(&[(2, 600_000), (3, 5)], 3), Some((true, vec![3])));
        assert_eq!(verdict(&[(2, 600_000), (3, -600_000)], 3), Some((true, vec![])));
        assert_eq!(verdict(&[(2, i64::MAX), (3, i64::MIN)], 3), Some((true, vec![])));
    }

    #[test]
    fn of_two_the_one_whose_clock_was_set_is_wrong() {
        let set_by_an_hour = judge(&[(2, -3_600_000)], 3, -3_600_000).expect("a majority");
        assert_eq!((set_by_an_hour.is_right(), set_by_an_hour.right_nodes), (false, vec![2]));
        let other_was_set = judge(&[(2, 3_600_000)], 3, 0).expect("a majority");
        assert!(other_was_set.is_right());
    }

    #[test]
    fn two_alone_do_not_know_which_of_them_is_wrong_and_one_knows_nothing() {
        assert_eq!(verdict(&[(2, 600_000)], 3), Some((true, vec![])));
        assert_eq!(verdict(&[], 3), None);
        assert_eq!(verdict(&[(2, 9_000)], 5), None);
        assert_eq!(verdict(&[], 1), Some((true, vec![])));
    }
}
