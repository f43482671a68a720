//! Finds out whether the node process that a consumer's id names is still running.

use std::time::Duration;

use futures::future::join_all;
use phalanx_os::process_stamp;
use phalanx_proto::raft::v1::HelloRequest;
use phalanx_state_machine::machine::NodeProcess;
use tokio::time::timeout;

use crate::routing::node_state::NodeState;

/// Timeout for finding out whether a process is dead. A node that has already been silent for longer is not
/// probed.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// Attempts of one probe. The first may fail on a stale connection to the node's previous process.
const PROBE_ATTEMPTS: u32 = 2;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Liveness {
    Alive,
    /// The node runs a different process now, or it does not respond and refuses new connections.
    Dead,
    /// The node does not respond, but the process may still be running.
    Silent,
}

/// Probes the processes concurrently, and returns those that are dead or silent.
pub(crate) async fn find_unreachable(
    state: &NodeState,
    processes: Vec<NodeProcess>,
) -> Vec<(NodeProcess, Liveness)> {
    let mut probes = Vec::new();
    for process in &processes {
        probes.push(timeout(PROBE_TIMEOUT, probe(state, *process)));
    }
    let results = join_all(probes).await.into_iter().map(|result| result.unwrap_or(Liveness::Silent));
    processes.into_iter().zip(results).filter(|(_, liveness)| *liveness != Liveness::Alive).collect()
}

/// Probes one process by comparing its stamp with that of its node's current process. A process whose id does
/// not identify exactly one node counts as alive.
async fn probe(state: &NodeState, process: NodeProcess) -> Liveness {
    let by_stamp = |stamp_ms: u64| if process.has_stamp(stamp_ms) { Liveness::Alive } else { Liveness::Dead };
    let mut nodes = state.peers.all();
    nodes.retain(|(node, _)| process.matches_node(*node));
    let [(node, peer)] = nodes.as_slice() else { return Liveness::Alive };
    if *node == state.node() {
        return by_stamp(process_stamp::get());
    }
    let is_silent = peer.unanswered_since().is_some_and(|since| {
        since.elapsed() > PROBE_TIMEOUT && state.groups.may_be_alive(&peer.peer_address, since)
    });
    if is_silent {
        return Liveness::Silent;
    }
    for _ in 0..PROBE_ATTEMPTS {
        if let Some(response) = state.peers.hello(*node, HelloRequest::default()).await {
            return response.process_stamp_ms.map_or(Liveness::Alive, by_stamp);
        }
        if state.groups.is_process_gone(&peer.peer_address).await {
            return Liveness::Dead;
        }
    }
    Liveness::Silent
}
