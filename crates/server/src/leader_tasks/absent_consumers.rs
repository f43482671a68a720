//! The leader's share of a queue's wait for consumers whose streams the cluster has ended (ADR 0099).
//!
//! The id of an AMQP gateway's consumer names its process. A new leader ends the waits for processes that are
//! dead or silent. The remaining ones are back in a moment, so a call that would see the queue without them
//! waits too.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use phalanx_state_machine::command::{Command, CommandKind};
use phalanx_state_machine::ids::{Id128, QueueUid};
use phalanx_state_machine::machine::Machine;
use tokio::time::{sleep, timeout};

use super::liveness::find_unreachable;
use crate::replica::Replica;
use crate::routing::node_state::NodeState;

/// Interval between two probes of the awaited processes. A node that is shutting down still responds.
const PROBE_INTERVAL: Duration = Duration::from_millis(250);
/// Maximum number of concurrent commands for one shard.
const COMMANDS_MAX: usize = 1_024;
/// Longest delay of a call while its queue waits for consumers.
const CALL_DELAY_MAX: Duration = Duration::from_secs(1);

/// Ends the waits for unreachable processes whenever this node becomes the group's leader, until the node
/// stops.
pub async fn run(state: Arc<NodeState>, replica: Arc<Replica>) {
    let work = replica.while_leading(|| async {
        end_futile_waits(&state, &replica).await;
        std::future::pending().await
    });
    state.stop.run_until_cancelled(work).await;
}

/// Delays a call that counts, receives or purges ready messages, until the gateways' consumers have taken
/// theirs. It uses at most half of `time_left`.
pub async fn let_return(replica: &Replica, uid: QueueUid, time_left: Duration) {
    let term = replica.group.leadership().borrow().term;
    // The waits of a new term begin with its first entry.
    let is_settled = |machine: &Machine| machine.term() >= term && !machine.awaits_process(uid);
    if !replica.group.read(is_settled) {
        let settled = replica.wait_until(|machine| is_settled(machine).then_some(()));
        let _ = Box::pin(timeout(CALL_DELAY_MAX.min(time_left / 2), settled)).await;
    }
}

/// Delays a consumer's rejection of an overdue message until the waits for idle consumers have ended, since
/// the queue refuses it while it waits for any other. It uses at most half of `time_left`.
pub async fn outwait_idle(replica: &Replica, uid: QueueUid, consumer: Id128, time_left: Duration) {
    let ended = replica.wait_until(|machine| (!machine.awaits_idle_others(uid, consumer)).then_some(()));
    let _ = timeout(CALL_DELAY_MAX.min(time_left / 2), ended).await;
}

async fn end_futile_waits(state: &NodeState, replica: &Replica) {
    let term = replica.group.leadership().borrow().term;
    replica
        .wait_until(|machine| (machine.term() >= term || machine.catalog_state().is_some()).then_some(()))
        .await;
    loop {
        let mut awaited = replica.group.read(Machine::awaited_processes);
        if awaited.is_empty() {
            return;
        }
        for (process, _) in find_unreachable(state, awaited.keys().copied().collect()).await {
            let uids = Vec::from_iter(awaited.remove(&process).unwrap_or_default());
            for some in uids.chunks(COMMANDS_MAX) {
                let mut writes = Vec::new();
                for uid in some {
                    let command = Command::from(CommandKind::Detach(process.end_waits(*uid)));
                    writes.push(replica.batcher.submit(command));
                }
                // The next round repeats a command that has failed.
                join_all(writes).await;
            }
        }
        sleep(PROBE_INTERVAL).await;
    }
}
