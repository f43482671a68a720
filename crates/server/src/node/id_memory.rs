//! Keeps what queues remember within the nodes' memory and configured times.
//!
//! Each node derives its limits from its [`MemoryShare`], and reports them to its peers. A leader writes the
//! lowest room in its group into each entry, and proposes to forget the producers that have been idle for the
//! shortest of the times. The state machine enforces both, because only it can tell a retry from a new call.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use phalanx_levels::Feature;
use phalanx_state_machine::command::{CommandKind, Forget};
use phalanx_state_machine::limits::PRODUCER_IDLE_MS;
use phalanx_state_machine::memory_share::MemoryShare;

use crate::net::peers::Capacity;
use crate::replica::Replica;
use crate::routing::catalog_reader::{has_feature, known_level};
use crate::routing::node_state::NodeState;

/// Interval between measurements. Queues that grow at the same time can exceed the budget by what they add
/// until their leaders learn of the next measurement.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How long one shard can keep the others from their next [`Forget`].
const FORGET_WAIT_MAX: Duration = Duration::from_secs(5);

/// Runs until the node stops.
pub(super) async fn run(state: Arc<NodeState>) {
    let measure = async {
        loop {
            update_limits(&state);
            phalanx_raft::sleep_about(CHECK_INTERVAL).await;
        }
    };
    // One command at a time for each shard also paces the deletions that its checkpoints have to write.
    let forget = async {
        loop {
            phalanx_raft::sleep_about(CHECK_INTERVAL).await;
            let replicas = state.replicas();
            let due = replicas.iter().filter_map(|replica| Some((replica, due_command(&state, replica)?)));
            join_all(due.map(|(replica, command)| propose(replica, command))).await;
        }
    };
    state.stop.run_until_cancelled(async { tokio::join!(measure, forget) }).await;
}

fn update_limits(state: &NodeState) {
    let replicas = state.replicas();
    // A shard without a leader forgets nothing, and the others must not wait for its producers to go first.
    let led = replicas.iter().filter(|replica| replica.group.leadership().borrow().leader.is_some());
    let idle_times = led.map(|replica| {
        let now_ms = replica.clock.now_ms();
        replica.group.read(|machine| machine.longest_producer_idle_ms(now_ms))
    });
    let share = MemoryShare {
        bytes: state.config.limits.id_memory_bytes(),
        used: state.used_id_memory(),
        longest_idle_ms: idle_times.max().unwrap_or(0),
        level: known_level(state).unwrap_or(0),
    };
    let own_bytes = share.room_bytes();
    let configured_ms = state.config.limits.producer_idle_seconds * 1000;
    let idle_ms = share.producer_idle_ms().map_or(configured_ms, |short_ms| short_ms.min(configured_ms));
    state.peers.set_own_id_limits(own_bytes, idle_ms);
    for replica in &replicas {
        let told = capacities(state, replica).filter_map(|capacity| capacity.id_room_bytes);
        replica.clock.set_memory_bytes_max(told.fold(own_bytes, u64::min));
    }
}

/// What the nodes of a replica's group have reported. A node that is down or hung is left out: it frees no
/// ids, so its last limit would block senders permanently.
fn capacities(state: &NodeState, replica: &Replica) -> impl Iterator<Item = Capacity> {
    let nodes = state.peers.nodes_of_group(replica.id()).into_iter();
    let fit = nodes.filter(|node| !state.peers.is_unfit(*node, replica.id()));
    let reachable = fit.filter_map(|node| state.peers.get(node)).filter(|peer| peer.is_reachable());
    reachable.map(|peer| peer.capacity())
}

/// The command that this node must propose as the replica's leader; `None` if nothing is to be forgotten.
fn due_command(state: &NodeState, replica: &Replica) -> Option<Forget> {
    if !replica.is_leader() || !has_feature(state, Feature::Forgetting) {
        return None;
    }
    let own = state.peers.get(state.node()).map(|own| own.capacity());
    let told = capacities(state, replica).chain(own).filter_map(|capacity| capacity.producer_idle_ms);
    let command = Forget {
        // After the longest time, the state machine's own timers forget producers.
        producer_idle_ms: told.min().filter(|idle_ms| *idle_ms < PRODUCER_IDLE_MS).unwrap_or(0),
        deleted_kept_ms: state.config.limits.deleted_books_seconds * 1000,
    };
    let now_ms = replica.clock.now_ms();
    replica.group.read(|machine| machine.has_forgettable(command, now_ms)).then_some(command)
}

/// After a failure, the next round proposes what is due then.
async fn propose(replica: &Replica, command: Forget) {
    let submit = replica.batcher.submit(CommandKind::Forget(command).into());
    if let Ok(Err(error)) = tokio::time::timeout(FORGET_WAIT_MAX, submit).await {
        tracing::debug!(group_id = replica.id(), %error, "nothing was forgotten");
    }
}
