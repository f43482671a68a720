//! Measures how far the machine time of one shard is ahead of another's, so that a delay or a time to live
//! keeps its length when a message moves between them. Each shard has its own machine time.
//!
//! The difference of their offsets from wall-clock time gives the exact shift, as long as both agree on
//! wall-clock time. But after a clock step, the two leaders notice it independently, seconds apart. So the
//! result is checked against a direct comparison of the machine times.

use std::ops::RangeInclusive;
use std::time::Duration;

use futures::future::try_join_all;
use phalanx_proto::raft::v1::TimeResponse;
use phalanx_state_machine::ids::RaftGroupId;
use phalanx_state_machine::limits::WALL_STEP_MIN_MS;
use tonic::Status;

use crate::platform::time_of_day::difference_ms;
use crate::replica::Replica;
use crate::routing::node_state::NodeState;
use crate::routing::router::{self, Leader};
use crate::status;

/// Within this time after a clock step, every node has compared its clock with the others again.
const STEP_NOTICED_WITHIN: Duration = Duration::from_secs(7);

/// Returns the machine time of `target` minus that of `source`, ms. This node must lead `source`.
///
/// # Errors
/// `NO_LEADER`, also while the target's leader does not know its time yet.
pub(crate) async fn measure_ms(
    state: &NodeState,
    source: &Replica,
    target: RaftGroupId,
) -> Result<i64, Status> {
    let leader = router::find_leader_for_node(state, target).await?;
    let asked_ms = source.clock.now_ms();
    let other = ask_time(state, leader, target).await?;
    let own = source.time();
    // The target read its clock somewhere within the round trip, which bounds the shift on both sides.
    let least_ms = difference_ms(other.machine_time_ms, own.machine_time_ms);
    let most_ms = difference_ms(other.machine_time_ms, asked_ms);
    // Wall-clock time is machine time plus offset, so the shard that is ahead has the smaller offset.
    Ok(choose(own.wall_offset_ms.saturating_sub(other.wall_offset_ms), least_ms..=most_ms))
}

/// Runs `copy`, which carries wall-clock times from one shard to the other, as the move of a queue does below
/// feature level 9. If the shards disagree on wall-clock time (the *time of day*), this first waits once for
/// both leaders to compare their clocks, and then proceeds in any case.
///
/// # Errors
/// The errors of `copy`, and `UNAVAILABLE` if a clock was stepped meanwhile.
pub(crate) async fn with_one_time_of_day<T>(
    state: &NodeState,
    shards: [RaftGroupId; 2],
    copy: impl Future<Output = Result<T, Status>>,
) -> Result<T, Status> {
    let time_of = |shard| async move {
        ask_time(state, router::find_leader_for_node(state, shard).await?, shard).await
    };
    let read_both = || try_join_all(shards.map(time_of));
    let day_ms = |time: TimeResponse| time.machine_time_ms.saturating_add_signed(time.wall_offset_ms);
    let mut before = read_both().await?;
    if day_ms(before[0]).abs_diff(day_ms(before[1])) >= WALL_STEP_MIN_MS {
        // Wait only once: a leader of version 0.1.0 does not report its wall-clock time, and may never seem
        // to agree.
        tokio::time::sleep(STEP_NOTICED_WITHIN).await;
        before = read_both().await?;
    }
    let copied = copy.await?;
    let mut both = before.into_iter().zip(read_both().await?);
    if both.any(|(before, now)| now.wall_offset_ms.abs_diff(before.wall_offset_ms) >= WALL_STEP_MIN_MS) {
        return Err(status::unavailable("the clock of a shard was set"));
    }
    Ok(copied)
}

/// Reads the clocks of a shard's leader. A leader that has not synchronized its clock yet counts as no
/// leader.
async fn ask_time(state: &NodeState, leader: Leader, shard: RaftGroupId) -> Result<TimeResponse, Status> {
    let response = match leader {
        Leader::Local(replica) => Some(replica.time()),
        Leader::Remote(remote) => state.peers.ask_time(remote.node, shard).await,
    };
    response.filter(|time| time.in_step).ok_or_else(|| status::no_leader(shard))
}

/// Returns the exact shift from the wall-clock offsets, unless it contradicts the measured interval.
fn choose(by_time_of_day_ms: i64, measured_ms: RangeInclusive<i64>) -> i64 {
    let nearest_ms = by_time_of_day_ms.max(*measured_ms.start()).min(*measured_ms.end());
    // In a contradiction, use the upper bound, so that no delay or time to live ends early.
    if nearest_ms.abs_diff(by_time_of_day_ms) < WALL_STEP_MIN_MS {
        by_time_of_day_ms
    } else {
        *measured_ms.end()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_of_day_decides_unless_only_one_shard_has_seen_that_it_was_set() {
        assert_eq!(choose(0, 20..=30), 0);
        assert_eq!(choose(60_000, 59_990..=60_020), 60_000);
        assert_eq!(choose(400_000, -5..=5), 5);
        assert_eq!(choose(-400_000, -5..=5), 5);
    }
}
