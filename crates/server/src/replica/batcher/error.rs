//! The errors of a write through the batcher. Each tells the caller whether anything may have been written.

use std::time::Duration;

use phalanx_state_machine::ids::{NodeId, RaftGroupId};
use tonic::Status;

use crate::status;

/// Why a command got no reply. Only after `OutcomeUnknown` may the command still take effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// Nothing was written: send the command to the leader. `leader` is a hint and may be stale.
    #[error("group {group} is led elsewhere; nothing was written")]
    NotLeader {
        /// The group.
        group: RaftGroupId,
        /// The node that probably leads it.
        leader: Option<NodeId>,
    },
    /// Nothing was written: too many commands are already waiting.
    #[error("group {group} has too many commands waiting; nothing was written")]
    Overloaded {
        /// The group.
        group: RaftGroupId,
        /// Delay after which to retry.
        retry_after: Duration,
    },
    /// Nothing was written: there is no disk space for more messages.
    #[error(
        "the disks of group {group} are nearly full: messages are refused until there is space, consumers go on; \
         nothing was written"
    )]
    NoSpace {
        /// The group.
        group: RaftGroupId,
    },
    /// Nothing was written: the command was still waiting at its deadline.
    #[error("group {group} did not propose the command before its deadline; nothing was written")]
    NotInTime {
        /// The group.
        group: RaftGroupId,
    },
    /// Nothing was written: the command is larger than one entry may be.
    #[error(
        "a command of {bytes} bytes is more than one entry takes ({bytes_max}, by the smallest \
         wal.segment_bytes of the nodes); nothing was written"
    )]
    TooLarge {
        /// The group.
        group: RaftGroupId,
        /// Size of the entry, bytes.
        bytes: usize,
        /// Largest size of an entry, bytes.
        bytes_max: usize,
    },
    /// The command was proposed, but no reply came, so it may still commit. Retry it only with the same ids,
    /// which let the state machine detect a duplicate.
    #[error("the outcome of a write to group {group} is unknown")]
    OutcomeUnknown {
        /// The group.
        group: RaftGroupId,
    },
    /// Nothing was written: the node is stopping.
    #[error("group {group} is stopping on this node; nothing was written")]
    Stopped {
        /// The group.
        group: RaftGroupId,
    },
}

impl From<WriteError> for Status {
    fn from(error: WriteError) -> Self {
        let text = error.to_string();
        match error {
            WriteError::NotLeader { group, leader } => status::not_leader(group, leader),
            WriteError::Overloaded { retry_after, .. } => status::overloaded(text, retry_after),
            WriteError::NoSpace { .. } => status::overloaded(text, status::RETRY_FULL),
            WriteError::NotInTime { .. } => status::overloaded(text, status::RETRY_OVERLOAD),
            WriteError::TooLarge { .. } => status::new(status::Reason::Invalid, text),
            WriteError::OutcomeUnknown { .. } => status::outcome_unknown(text),
            WriteError::Stopped { .. } => status::unavailable(text),
        }
    }
}
