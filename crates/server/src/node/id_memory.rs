//! Divides the node's memory budget for remembered ids and group states among the queues.
//!
//! A queue may grow to a multiple of the memory that is still free. So the largest queues hit their limit
//! first, and always leave room for smaller ones. Each node reports that limit to its peers, and a leader
//! writes the lowest limit in its group into each entry. The state machine enforces it, because only the
//! state machine can tell a retry from a new call.

use std::sync::Arc;
use std::time::Duration;

use crate::routing::node_state::NodeState;

/// Interval between measurements. Queues that grow at the same time can exceed the budget by what they add
/// until their leaders learn of the next measurement.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A queue may use this multiple of the free memory. A queue that grows alone stops at three quarters of the
/// budget.
const FREE_FACTOR: u64 = 3;
/// Each queue is guaranteed the budget divided by this, even if nothing is free. Thousands of queues could
/// exhaust the memory that way, so the guarantee shrinks to [`ROOM_BYTES_MIN`] as usage approaches twice the
/// budget.
const GUARANTEE_DIVISOR: u64 = 128;
/// The smallest limit of a queue. It is enough for four calls a second.
const ROOM_BYTES_MIN: u64 = 16 * 1024;

/// Runs until the node stops.
pub(super) async fn run(state: Arc<NodeState>) {
    let watch = async {
        loop {
            update(&state);
            phalanx_raft::sleep_about(CHECK_INTERVAL).await;
        }
    };
    state.stop.run_until_cancelled(watch).await;
}

fn update(state: &NodeState) {
    let own_bytes = room_bytes(state.config.limits.id_memory_bytes(), state.used_id_memory_bytes());
    state.peers.set_own_id_room(own_bytes);
    for replica in state.replicas() {
        let told = state.peers.nodes_of_group(replica.id()).into_iter().filter_map(|node| {
            // Ignore a node that is down or hung: it frees no ids, so its last limit would block senders
            // permanently.
            let peer = state.peers.get(node).filter(|peer| peer.is_reachable())?;
            peer.capacity().id_room_bytes.filter(|_| !state.peers.is_unfit(node, replica.id()))
        });
        replica.clock.set_memory_bytes_max(told.fold(own_bytes, u64::min));
    }
}

/// The memory limit for one kind of id in one queue.
fn room_bytes(share_bytes: u64, used_bytes: u64) -> u64 {
    // Without this cap, a fast-growing queue could take the whole budget between two measurements.
    let free_bytes = share_bytes.saturating_sub(used_bytes).min(share_bytes / (FREE_FACTOR + 1));
    let excess_bytes = used_bytes.saturating_sub(share_bytes);
    let guaranteed_bytes = share_bytes.saturating_sub(excess_bytes) / GUARANTEE_DIVISOR;
    (free_bytes * FREE_FACTOR).max(guaranteed_bytes).max(ROOM_BYTES_MIN)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHARE: u64 = 12_800_000;

    #[test]
    fn a_queue_that_takes_all_it_may_leaves_room_for_the_next() {
        let first = room_bytes(SHARE, 0);
        let second = (0..).step_by(100).find(|bytes| *bytes >= room_bytes(SHARE, first + bytes)).unwrap();
        assert_eq!((first, second), (9_600_000, 2_400_000));
        assert_eq!(room_bytes(SHARE, SHARE), 100_000);
        assert_eq!(room_bytes(SHARE, 2 * SHARE), ROOM_BYTES_MIN);
    }

    #[test]
    fn queues_that_grow_together_stay_within_the_share() {
        for count in [2, 10, 100] {
            let each = (0..).step_by(100).find(|bytes| *bytes >= room_bytes(SHARE, count * bytes)).unwrap();
            assert!((SHARE * 3 / 4..=SHARE).contains(&(count * each)), "{count} of {each}");
        }
    }
}
