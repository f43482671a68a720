//! Finds the stored reply to a send that would otherwise be rejected before it reaches the log.
//!
//! A client that has lost a response retries the send. It must get the same response, whatever has changed
//! since, because a rejection promises that nothing was written. But the checks before the log use the
//! current state, such as the queue's settings or whether a target still exists. So before such a check
//! rejects a send, the server looks for the reply that the state machine has stored for an earlier attempt.

use phalanx_state_machine::command::{Command, CommandKind, Send, Tick};
use phalanx_state_machine::reply::Reply;
use tokio::time::Instant;
use tonic::Status;

use crate::routing::router::LocalQueue;

/// Returns the reply that a send or transaction got when it was applied. `key` needs only its request id, or
/// its producer and number. Returns `None` if it was not applied, or if its reply has been forgotten.
///
/// # Errors
/// If the log is unavailable, so that this cannot be determined. A retry may succeed.
pub async fn stored_reply(
    local: &LocalQueue,
    mut key: Send,
    deadline: Instant,
) -> Result<Option<Reply>, Status> {
    if key.producer.is_none() && key.request.is_none() {
        return Ok(None);
    }
    // The first attempt may still be on its way to the log. The `Tick` is a barrier: once it is applied, so
    // is every earlier command.
    let fence = Command::from(CommandKind::Tick(Tick {}));
    local.replica.batcher.enqueue(fence, deadline)?.await?;
    key.uid = local.uid;
    Ok(local.replica.group.read(|machine| machine.recorded_reply(&key)))
}
