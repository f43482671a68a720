//! Finds how far the machine time of one shard is ahead of another's, so that a delay or a time to live keeps
//! its length when it goes from one to the other.
//!
//! Their distances from the time of day give that exactly, as long as both have the same time of day. But
//! each leader notices by itself that the clocks were set, seconds apart. So the machine times are compared, too.

use std::ops::RangeInclusive;

use phalanx_state_machine::ids::RaftGroupId;
use phalanx_state_machine::limits::WALL_STEP_MIN_MS;
use tonic::Status;

use crate::platform::time_of_day::difference_ms;
use crate::replica::Replica;
use crate::routing::node_state::NodeState;
use crate::routing::router::{self, Leader};
use crate::status;

/// The machine time of `target` minus that of `source`, which this node leads, ms.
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
    let answer = match leader {
        Leader::Local(replica) => Some(replica.time()),
        Leader::Remote(remote) => state.peers.ask_time(remote.node, target).await,
    };
    let other = answer.filter(|time| time.in_step).ok_or_else(|| status::no_leader(target))?;
    let own = source.time();
    let least_ms = difference_ms(other.machine_time_ms, own.machine_time_ms);
    let most_ms = difference_ms(other.machine_time_ms, asked_ms);
    Ok(choose(own.wall_offset_ms.saturating_sub(other.wall_offset_ms), least_ms..=most_ms))
}

fn choose(by_time_of_day_ms: i64, measured_ms: RangeInclusive<i64>) -> i64 {
    let nearest_ms = by_time_of_day_ms.max(*measured_ms.start()).min(*measured_ms.end());
    // With the upper bound, nothing ends early.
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
