//! Enqueues scheduled messages that are due: reads their payloads, and proposes that they enter their queue
//! or topic.
//!
//! The state machine decides which messages are due, and skips those that have already entered. So after any
//! failure, this leader or the next one simply retries.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use phalanx_state_machine::command::{Command, CommandKind, DueMessage, EnqueueDue};
use phalanx_state_machine::ids::QueueUid;
use tonic::Status;

use crate::replica::Replica;
use crate::replica::payloads::{ReadPurpose, read_payloads};
use crate::routing::node_state::NodeState;
use crate::routing::remote_command::{CommandRoom, reply_result};

/// Most queues and topics of one shard that are served at the same time.
const QUEUES_MAX: usize = 16;
/// Payload bytes of one command. A larger message has a command of its own.
const PAGE_BYTES: u64 = 1024 * 1024;
/// Delay after a round in which every queue has failed.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// Enqueues due messages whenever this node leads the group, until the node stops.
pub async fn run(state: Arc<NodeState>, replica: Arc<Replica>) {
    let work = replica.while_leading(|| run_as_leader(&state, &replica));
    state.stop.run_until_cancelled(work).await;
}

/// Returns only when the group has stopped.
async fn run_as_leader(state: &NodeState, replica: &Replica) {
    let mut has_due_messages = replica.has_due_messages.clone();
    let mut last = 0;
    while has_due_messages.wait_for(|has| *has).await.is_ok() {
        let uids = replica.group.read(|machine| machine.queues_with_due_messages(last, QUEUES_MAX));
        last = uids.last().copied().unwrap_or(0);
        let outcomes = join_all(uids.into_iter().map(|uid| enqueue_page(state, replica, uid))).await;
        if let Some(Err(error)) = outcomes.iter().find(|outcome| outcome.is_err()) {
            tracing::debug!(
                group_id = replica.id(),
                message = error.message(),
                "enqueueing due messages failed"
            );
        }
        if outcomes.iter().all(Result::is_err) {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

async fn enqueue_page(state: &NodeState, replica: &Replica, uid: QueueUid) -> Result<(), Status> {
    let page = replica.group.read(|machine| machine.due_messages(uid, PAGE_BYTES));
    let wanted = page.into_iter().map(|(sequence, payload)| (sequence, payload, ())).collect();
    let found = read_payloads(&replica.group, uid, wanted, ReadPurpose::Consume).await?;
    // A message without a payload was purged or deleted meanwhile.
    let mut messages: Vec<DueMessage> = found
        .into_iter()
        .filter_map(|(sequence, payload, ())| Some(DueMessage { sequence, payload: payload? }))
        .collect();
    let fitting = CommandRoom::new(state.command_bytes_max()).take(&mut &messages[..]).len();
    messages.truncate(fitting);
    let command = Command::from(CommandKind::EnqueueDue(EnqueueDue { uid, messages }));
    reply_result(&replica.batcher.submit(command).await.map_err(Status::from)?).map(drop)
}
