//! Applies back-pressure when disks run out of space.
//!
//! While less than `limits.disk_free_bytes` is free, sends are rejected. Consumers keep working, using space
//! that the log and the checkpoint store have reserved. A leader also considers its followers: a majority of
//! the replicas must have space for what it accepts. If only this node is short of space, it transfers its
//! leaderships, so that one full disk out of three causes no outage.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::shutdown::hand_over_leadership;
use crate::routing::node_state::NodeState;

/// Interval between checks of the free space.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Delay before a node transfers its leaderships. Nodes that share a disk all notice a lack of space within
/// this time.
const HAND_OVER_AFTER: Duration = Duration::from_secs(3);

/// Checks the disk, and tells the groups whether to accept messages, until the node stops.
pub async fn run(state: Arc<NodeState>) {
    let stop = state.stop.clone();
    stop.run_until_cancelled(watch(&state)).await;
}

async fn watch(state: &NodeState) {
    let mut low_since = None;
    loop {
        state.disk_monitor.check().await;
        let is_low = state.disk_monitor.is_low();
        let since = *low_since.get_or_insert_with(Instant::now);
        let may_hand_over = is_low && since.elapsed() >= HAND_OVER_AFTER;
        if !is_low || may_hand_over {
            low_since = None;
        }
        let entry_bytes_max = state.entry_bytes_max();
        for replica in state.replicas() {
            replica.batcher.limit_entries(entry_bytes_max);
            let lacks_space = state.health.lacks_space(&replica);
            replica.batcher.refuse_messages(is_low || lacks_space);
            if may_hand_over && replica.is_leader() && !lacks_space {
                hand_over_leadership(state, &replica, |node| state.health.has_space(node)).await;
            }
        }
        phalanx_raft::sleep_about(CHECK_INTERVAL).await;
    }
}
