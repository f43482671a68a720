//! Runs internal commands on the leader of a group, which may be another node.
//!
//! Transfers between shards, queue moves, restores and the control loops use this. The file has both sides of
//! the `CarryOut` RPC, and helpers that split large inputs into commands that fit a log entry.

use std::time::Duration;

use bytes::Bytes;
use phalanx_proto::raft::v1::CarryOutRequest;
use phalanx_state_machine::command::{Command, CommandKind};
use phalanx_state_machine::ids::{RaftGroupId, Sequence};
use phalanx_state_machine::limits::OUTBOX_PREFIX;
use phalanx_state_machine::machine::Machine;
use phalanx_state_machine::reply::Reply;
use prost::Message as _;
use tokio::time::Instant;
use tonic::Status;

use crate::net::forward;
use crate::replica::Replica;
use crate::routing::departures;
use crate::routing::node_state::NodeState;
use crate::routing::router::{self, Leader};
use crate::status;

/// During a restore, a leader writes a checkpoint before it continues if it has more than this many bytes
/// that are not checkpointed.
const RESTORED_BYTES_AHEAD: u64 = 16 * 1024 * 1024;

/// The result of a `DropQueue` whose queue stays for the messages that are on their way out.
pub const DRAINING: u64 = 1;

/// Timeout for one attempt of [`run_with_retry`].
const COMMAND_DEADLINE: Duration = Duration::from_secs(15);
/// Total time after which [`run_with_retry`] gives up.
const RETRY_DEADLINE: Duration = Duration::from_secs(120);

/// Upper bound on the bytes that an item takes in a repeated field of a command, with its tag and length.
pub(crate) fn field_bytes(item: &impl prost::Message) -> usize {
    item.encoded_len() + 8
}

/// The size budget of one command. The first item is always taken, so that the caller makes progress; if that
/// item is too large, the log rejects the command.
pub(crate) struct CommandRoom {
    left_bytes: usize,
    is_empty: bool,
    is_full: bool,
}

impl CommandRoom {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { left_bytes: bytes_max, is_empty: true, is_full: false }
    }

    /// Splits off and returns the leading items that fit. Once an item has not fit, later calls take nothing.
    pub(crate) fn take<'a, T: prost::Message>(&mut self, items: &mut &'a [T]) -> &'a [T] {
        let fitting = items.iter().take_while(|item| {
            let bytes = field_bytes(*item);
            self.is_full |= bytes > self.left_bytes && !self.is_empty;
            self.left_bytes = self.left_bytes.saturating_sub(bytes);
            self.is_empty = false;
            !self.is_full
        });
        let (taken, rest) = items.split_at(fitting.count());
        *items = rest;
        taken
    }

    /// Whether an item was left out.
    pub(crate) fn is_full(&self) -> bool {
        self.is_full
    }
}

/// Splits the items into runs that each fit one command. Without items, the result is one empty run.
pub(crate) fn runs_of<T: prost::Message>(mut items: &[T], bytes_max: usize) -> Vec<&[T]> {
    let mut runs = vec![CommandRoom::new(bytes_max).take(&mut items)];
    while !items.is_empty() {
        runs.push(CommandRoom::new(bytes_max).take(&mut items));
    }
    runs
}

/// Has the leader of `group` apply a command, on whichever node it is. All commands that are sent this way
/// are idempotent.
///
/// Returns the last sequence that the target has for a transfer, the number of a restore, the id of an
/// attempt at a move, [`DRAINING`] for a drop whose queue stays, and 0 otherwise.
///
/// # Errors
/// If the command was rejected, or the leader could not be reached.
pub async fn run_on_leader(
    state: &NodeState,
    group: RaftGroupId,
    command: Command,
    deadline: Duration,
) -> Result<Sequence, Status> {
    match router::find_leader_for_node(state, group).await? {
        Leader::Local(replica) => {
            departures::wait_before(state, &replica, &command).await?;
            run_local(&replica, command).await
        }
        Leader::Remote(remote) => {
            let request = CarryOutRequest { group, command: command.encode_to_vec().into() };
            let response = forward::node_call(&remote, deadline, remote.client().carry_out(request)).await?;
            Ok(response.through)
        }
    }
}

/// Like [`run_on_leader`], but retries after transient errors, for at most two minutes.
///
/// # Errors
/// The rejection of the command, or the last transient error.
pub async fn run_with_retry(state: &NodeState, group: RaftGroupId, kind: CommandKind) -> Result<u64, Status> {
    let until = Instant::now() + RETRY_DEADLINE;
    let command = Command::from(kind);
    loop {
        match run_on_leader(state, group, command.clone(), COMMAND_DEADLINE).await {
            Err(error) if status::is_transient(&error) && Instant::now() < until => {
                tokio::time::sleep(status::RETRY_LEADER).await;
            }
            outcome => return outcome,
        }
    }
}

/// Applies a command on this node, which leads the group.
///
/// A transfer is first truncated to the messages that its target has space for, so that a full target costs
/// no log entry. The exception is a transfer with `refusal_is_final`, whose rejection the target must
/// remember.
///
/// # Errors
/// If the command was rejected.
pub async fn run_local(replica: &Replica, mut command: Command) -> Result<Sequence, Status> {
    if let Some(CommandKind::Transfer(transfer)) = &mut command.kind
        && !transfer.refusal_is_final
    {
        let free_slots = replica.group.read(|machine| machine.transfer_room(transfer));
        if let Some(free_slots) =
            free_slots.transpose().map_err(|rejection| status::from_rejection(&rejection))?
        {
            transfer.messages.truncate(free_slots);
        }
    }
    // The node that the operator called may be of an older version, which does not check this.
    if let Some(CommandKind::RaiseLevel(raise)) = &command.kind {
        let checked = replica.group.read(|machine| Some(machine.catalog_state()?.check_upgrade(raise.level)));
        checked.transpose().map_err(|rejection| status::from_rejection(&rejection))?;
    }
    let is_restore = match &command.kind {
        Some(CommandKind::Restore(_)) => true,
        // The step with the proof is the last of a queue's move. Clients are blocked until it ends, so it
        // does not wait for a checkpoint.
        Some(CommandKind::CatchUp(step)) => step.proof.is_none(),
        _ => false,
    };
    let lossy_pages = pages_with_lost_bodies(&command);
    let result = reply_result(&replica.batcher.submit(command).await?);
    // Report lost bodies in the restored pages now. Otherwise they would go unnoticed until the scrubber's
    // next pass.
    lossy_pages.iter().for_each(|key| replica.group.note_damaged_row(key));
    if is_restore && replica.group.read(|machine| machine.dirty_estimate().1) > RESTORED_BYTES_AHEAD {
        // The restored rows stay in memory until they are checkpointed, so this bounds the memory of a
        // restore.
        let written = replica.group.checkpoint_now().await;
        written.map_err(|error| status::unavailable(format!("the checkpoint was not written: {error}")))?;
    }
    result
}

fn pages_with_lost_bodies(command: &Command) -> Vec<Bytes> {
    let Some(CommandKind::Restore(restore)) = &command.kind else { return Vec::new() };
    let lossy = restore.rows.iter().filter(|row| Machine::has_lost_payloads(&row.key, &row.value));
    lossy.map(|row| row.key.clone()).collect()
}

/// Whether a peer may submit this command through `CarryOut`.
#[must_use]
pub fn is_allowed_from_peer(command: &Command) -> bool {
    match &command.kind {
        Some(
            CommandKind::PutQueue(_)
            | CommandKind::DropQueue(_)
            | CommandKind::OpenInbox(_)
            | CommandKind::CloseInbox(_)
            | CommandKind::Transfer(_)
            | CommandKind::Transferred(_)
            | CommandKind::JoinNode(_)
            | CommandKind::SetNode(_)
            | CommandKind::Balance(_)
            | CommandKind::AddShards(_)
            | CommandKind::Restore(_)
            | CommandKind::BeginRestore(_)
            | CommandKind::NameRestored(_)
            | CommandKind::HandOver(_)
            | CommandKind::MoveQueue(_)
            | CommandKind::StepMove(_)
            | CommandKind::CatchUp(_)
            | CommandKind::DependOn(_)
            | CommandKind::Redeclare(_)
            | CommandKind::EndIf(_)
            | CommandKind::BalanceQueues(_)
            | CommandKind::RaiseLevel(_),
        ) => true,
        Some(CommandKind::CreateQueue(create)) => create.name.starts_with(OUTBOX_PREFIX),
        // Only a delete by uid, as for an expired queue. It can never hit a later queue with the same name.
        Some(CommandKind::DeleteQueue(delete)) => delete.uid != 0,
        _ => false,
    }
}

/// Reduces a reply to the number that [`run_on_leader`] returns.
///
/// # Errors
/// The state machine's rejection, as a status.
pub fn reply_result(reply: &Reply) -> Result<Sequence, Status> {
    match reply {
        Reply::Rejected(rejection) => Err(status::from_rejection(rejection)),
        Reply::Transferred { through } => Ok(*through),
        Reply::Draining => Ok(DRAINING),
        Reply::Restoring { uids_above: after } => Ok(*after),
        Reply::Queue(entry) => Ok(entry.migration.map_or(0, |migration| migration.id)),
        _ => Ok(0),
    }
}
