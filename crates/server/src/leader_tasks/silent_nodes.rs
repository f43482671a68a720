//! Renews the reconnect grace of gateways' consumers while a node is unresponsive, but not known to be dead.
//!
//! The clients of a node that is cut off keep processing and acknowledging, so requeueing their messages
//! would duplicate them. This task does not distinguish consumers by node. So if one node dies while another
//! is silent, the dead node's consumers wait too.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use phalanx_state_machine::command::{Command, CommandKind};

use crate::replica::Replica;
use crate::routing::node_state::NodeState;

/// How long a silent node causes renewals. With the last grace of 10 s, this is about the minute that
/// RabbitMQ gives a silent node.
const SILENCE_MAX: Duration = Duration::from_secs(52);
/// Interval between two checks of the peers, and the timeout of a renewal.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A grace is renewed when less than this is left, ms. A node that comes back has this long to attach.
const LEFT_MIN_MS: u64 = 7_000;
/// Maximum number of concurrent renewals for one shard.
const RENEWALS_MAX: usize = 1_024;

/// Serves all shards that this node leads, until it stops.
pub async fn run(state: Arc<NodeState>) {
    let watch = async {
        loop {
            phalanx_raft::sleep_about(CHECK_INTERVAL).await;
            if is_any_silent(&state) {
                join_all(state.replicas().into_iter().map(renew_graces)).await;
            }
        }
    };
    state.stop.run_until_cancelled(watch).await;
}

fn is_any_silent(state: &NodeState) -> bool {
    state.peers.others().iter().any(|(_, peer)| {
        peer.unanswered_since().is_some_and(|since| {
            since.elapsed() < SILENCE_MAX && state.groups.may_be_alive(&peer.peer_address, since)
        })
    })
}

async fn renew_graces(replica: Arc<Replica>) {
    if !replica.is_leader() {
        return;
    }
    let before_ms = replica.clock.now_ms().saturating_add(LEFT_MIN_MS);
    let renewals = replica.group.read(|machine| machine.grace_renewals(before_ms));
    for some in renewals.chunks(RENEWALS_MAX) {
        let mut writes = Vec::new();
        for renewal in some {
            let command = Command::from(CommandKind::Detach(*renewal));
            writes.push(replica.batcher.submit_within(command, CHECK_INTERVAL));
        }
        if let Err(error) = try_join_all(writes).await {
            tracing::debug!(group_id = replica.id(), %error, "renewing reconnect graces failed; retrying");
            return;
        }
    }
}
