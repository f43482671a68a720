//! Makes a subscription catch up with its topic.
//!
//! A subscription *pulls* messages from its topic's log lazily, as it delivers them. Calls that address
//! messages by sequence or by ordering group need it to have pulled all of them first.

use phalanx_state_machine::command::{CommandKind, PullWaiting};
use phalanx_state_machine::limits::PULLS_PER_COMMAND_MAX;
use phalanx_state_machine::reply::Reply;
use tokio::time::Instant;
use tonic::Status;

use crate::routing::router::LocalQueue;
use crate::status;

/// Makes a subscription pull all messages that are currently waiting in its topic. For an ordinary queue it
/// writes nothing.
pub(in crate::api) async fn pull_waiting(local: &LocalQueue, deadline: Instant) -> Result<(), Status> {
    let waiting = local.replica.group.read(|machine| machine.unpulled_count(local.uid));
    // One command pulls a bounded number of messages. Counting them first ensures that the loop ends although
    // more are being published.
    for _ in 0..waiting.div_ceil(PULLS_PER_COMMAND_MAX as u64) {
        let pull = CommandKind::PullWaiting(PullWaiting { uid: local.uid });
        if let Reply::Rejected(rejection) = local.replica.batcher.enqueue(pull.into(), deadline)?.await? {
            return Err(status::from_rejection(&rejection));
        }
    }
    Ok(())
}
