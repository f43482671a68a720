//! Transactions that are larger than one log entry (ADR 0083).
//!
//! The client first *stages* the messages in several calls. These store them in the shard's outbox queue,
//! without a target and with a time to live. The commit names those calls by their request ids, and gives the
//! messages their target. If no commit comes, the messages expire.

use bytes::Bytes;
use phalanx_state_machine::command::{MoveMessages, Send, Transaction};
use phalanx_state_machine::ids::{Id128, QueueUid};
use phalanx_state_machine::limits::{DELETE_MESSAGES_MAX, REQUEST_WINDOW_MS};
use phalanx_state_machine::reply::Reply;
use tonic::Status;

use crate::replica::Replica;
use crate::{convert, status};

/// Builds the command that stages the messages of `send`, which must be a send to the outbox.
pub(super) fn command(mut send: Send, request_id: &Bytes) -> Result<Transaction, Status> {
    let request = Some(stored_id(request_id, std::mem::take(&mut send.outbox_target))?);
    for message in &mut send.messages {
        message.options.get_or_insert_default().ttl_ms = REQUEST_WINDOW_MS;
    }
    Ok(Transaction { uid: send.uid, request, sends: vec![send], ..Transaction::default() })
}

/// Finds the messages that the calls with `request_ids` have staged for the target of `send`, from their
/// stored replies. Callers name request ids rather than sequences, so that they cannot commit the messages of
/// others.
pub(super) fn find(replica: &Replica, send: &Send, request_ids: &[Bytes]) -> Result<MoveMessages, Status> {
    let mut sequences = Vec::new();
    for request_id in request_ids {
        let request = Some(stored_id(request_id, send.outbox_target)?);
        let key = Send { uid: send.uid, request, ..Send::default() };
        let Some(Reply::Transacted { sent, .. }) = replica.group.read(|machine| machine.recorded_reply(&key))
        else {
            return Err(status::invalid("sends.staged", "nothing is staged under this id for this queue"));
        };
        sequences.extend(sent.iter().flat_map(|sent| sent.first..sent.first + u64::from(sent.count)));
        if sequences.len() > DELETE_MESSAGES_MAX {
            return Err(status::invalid("sends.staged", format!("at most {DELETE_MESSAGES_MAX} messages")));
        }
    }
    Ok(MoveMessages { uid: send.uid, target: send.outbox_target, sequences })
}

/// The id under which a staging call is remembered. It includes the target: the messages were checked against
/// that target's limits, so a commit must find them only for the same one.
fn stored_id(request_id: &Bytes, target: QueueUid) -> Result<Id128, Status> {
    let id = convert::id("request_id", request_id)?;
    convert::dedup_hash(&format!("{} {} {target}", id.hi, id.lo))
        .ok_or_else(|| status::internal("the staging id is empty"))
}
