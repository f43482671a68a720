//! Prevents the copy of a moving queue from using the disk space that clients need.

use phalanx_state_machine::ids::RaftGroupId;

use crate::routing::node_state::NodeState;

/// Disk space that must stay free during a large copy, in bytes. It covers what is written before the nodes
/// report that they are full.
const MARGIN_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// For a small copy, the margin is the copied size divided by this.
const MARGIN_DIVISOR: u64 = 4;

/// Checks that all nodes of a shard have disk space for the rest of a copy of about `total_bytes`.
///
/// # Errors
/// A message that names the node without enough space.
pub(super) fn check_room(
    state: &NodeState,
    shard: RaftGroupId,
    total_bytes: u64,
    copied_bytes: u64,
) -> Result<(), String> {
    let margin_bytes = MARGIN_BYTES_MAX.min(copied_bytes / MARGIN_DIVISOR);
    let needed_bytes = total_bytes.saturating_sub(copied_bytes).max(margin_bytes);
    let nodes = state.peers.nodes_of_group(shard).into_iter();
    match nodes.filter_map(|node| Some((state.health.room_bytes(node)?, node))).min() {
        Some((room_bytes, node)) if room_bytes < needed_bytes => Err(format!(
            "the disk of node {node} has room for {} MiB beside what clients need, and the copy takes {} MiB",
            room_bytes >> 20,
            needed_bytes.div_ceil(1 << 20)
        )),
        _ => Ok(()),
    }
}
