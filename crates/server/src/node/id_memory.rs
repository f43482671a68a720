//! Shares out the node's memory for remembered ids and group states among the queues.
//!
//! A queue may grow to a multiple of what is still free. So the largest queues are refused first, and they
//! always leave room for smaller ones. Each node tells that bound to its peers, and a leader writes the
//! lowest one of its group into each entry. The state machine refuses, since only it can tell a retry from a
//! new call.

use std::sync::Arc;
use std::time::Duration;

use crate::routing::node_state::NodeState;

/// Time between two counts. Queues that grow together can pass the share by what they add until their
/// leaders hear of the next count.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A queue may have so many times what is free. One that grows alone stops at three quarters of the share.
const FREE_FACTOR: u64 = 3;
/// Each queue may have the share divided by this, even if nothing is free. Thousands of queues could take
/// all memory that way, so the guarantee falls to [`ROOM_BYTES_MIN`] on the way to twice the share.
const GUARANTEE_DIVISOR: u64 = 128;
/// Enough for four calls a second.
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
            // A node that is gone or hangs forgets no ids, so its last figure would stop senders for good.
            let peer = state.peers.get(node).filter(|peer| peer.is_reachable())?;
            peer.capacity().id_room_bytes.filter(|_| !state.peers.is_unfit(node, replica.id()))
        });
        replica.clock.set_memory_bytes_max(told.fold(own_bytes, u64::min));
    }
}

/// What one kind of ids in one queue may grow to.
fn room_bytes(share_bytes: u64, used_bytes: u64) -> u64 {
    // Without this bound, a queue that grows fast could take everything between two counts.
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
