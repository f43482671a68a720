//! Lets the messages that are on their way out of a queue arrive, before its shard's leader proposes a
//! command that would discard them: a purge, a seek, or a drop below [`Feature::FinishedTransfers`].
//!
//! Older replicas cannot drain a deleted queue, so it keeps its name while its drop waits.

use std::time::Duration;

use phalanx_levels::Feature;
use phalanx_state_machine::command::{Command, CommandKind};
use phalanx_state_machine::ids::QueueUid;
use phalanx_state_machine::machine::{Departures, Machine};
use tonic::Status;

use super::catalog_reader::{has_feature, linearize, read_local};
use super::node_state::NodeState;
use crate::replica::Replica;
use crate::status;

/// How long a purge waits, or one attempt at a seek or a drop, which are then tried again.
const ATTEMPT_WAIT: Duration = Duration::from_secs(2);

/// Returns when the command may be proposed, which is at once unless it drops a queue.
///
/// # Errors
/// `UNAVAILABLE` while messages are on their way out of that queue.
pub(crate) async fn wait_before(
    state: &NodeState,
    replica: &Replica,
    command: &Command,
) -> Result<(), Status> {
    let Some(CommandKind::DropQueue(drop)) = &command.kind else { return Ok(()) };
    if has_feature(state, Feature::FinishedTransfers) {
        return Ok(());
    }
    // A new leader may not have applied a reject that its predecessor confirmed.
    linearize(replica, ATTEMPT_WAIT).await?;
    let mut all = replica.group.read(|machine| machine.departures(drop.uid));
    // Two deleted queues that are each other's target would wait forever.
    read_local(state, |catalog| all.retain(|one| catalog.takes_transfers(one.route.target)));
    let first_numbers = |machine: &Machine| -> Vec<Option<u64>> {
        all.iter().map(|departures| first_waiting_number(machine, departures)).collect()
    };
    let before = replica.group.read(first_numbers);
    wait_for_arrival(replica, &all, ATTEMPT_WAIT).await;
    let after = replica.group.read(first_numbers);
    // Deleting a binding is how an operator frees its topic from a target that takes nothing.
    let is_over = |at: usize| after[at].is_none() || (all[at].is_binding && after[at] == before[at]);
    if (0..all.len()).all(is_over) {
        return Ok(());
    }
    Err(status::unavailable("messages are still on their way out of the queue"))
}

/// Gives the dead letters and moved messages that are leaving a queue a moment to arrive, but at most
/// `limit`. Returns whether they have.
pub(crate) async fn wait_before_purge(replica: &Replica, uid: QueueUid, limit: Duration) -> bool {
    let all = replica.group.read(|machine| machine.dead_letter_departures(uid));
    wait_for_arrival(replica, &all, ATTEMPT_WAIT.min(limit)).await
}

/// Returns whether all have arrived within `limit`.
async fn wait_for_arrival(replica: &Replica, all: &[Departures], limit: Duration) -> bool {
    let have_arrived = |machine: &Machine| all.iter().all(|one| first_waiting_number(machine, one).is_none());
    let arrived = replica.wait_until(|machine| have_arrived(machine).then_some(()));
    matches!(tokio::time::timeout(limit, arrived).await, Ok(Some(())))
}

/// The number of the first of these messages that has not arrived yet.
fn first_waiting_number(machine: &Machine, departures: &Departures) -> Option<u64> {
    let page = machine.outbox_page(departures.route, 1, 0)?;
    Some(page.messages.first()?.number).filter(|number| *number <= departures.last_number)
}
