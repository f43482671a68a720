//! The batcher's interface to the Raft log. It is a trait, so that batching can be tested without Raft, and
//! so that tracing can wrap the log.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use phalanx_raft::{Group, Pace, ProposeError};
use phalanx_state_machine::command::Batch;
use phalanx_state_machine::ids::{NodeId, QueueUid, RaftGroupId};
use phalanx_state_machine::reply::Reply;

use super::WriteError;

/// A proposed entry. It resolves with one reply for each command once the entry has been applied.
pub type Proposal = BoxFuture<'static, Result<Vec<Reply>, WriteError>>;

/// The messages of a queue that are ready or leased. The batcher uses it to detect starving consumers.
#[derive(Clone, Copy, Debug, Default)]
pub struct Backlog {
    /// Messages that wait for a consumer.
    pub ready: u64,
    /// Messages that consumers hold.
    pub leased: u64,
    /// Estimated size of the ready and leased messages together.
    pub bytes: u64,
}

/// An ordered log to which the batcher proposes entries.
pub trait Log: Send + Sync + 'static {
    /// The group that the log belongs to.
    fn group(&self) -> RaftGroupId;

    /// The node that leads the group, as far as this node knows.
    fn leader(&self) -> Option<NodeId>;

    /// Queues an entry that may only be written in `term`. Entries keep the order of the calls.
    ///
    /// The errors of this call and of the returned proposal mean that nothing was written, except for
    /// [`WriteError::OutcomeUnknown`].
    fn propose(&self, batch: Batch, term: u64) -> BoxFuture<'_, Result<Proposal, WriteError>>;

    /// How long to delay further messages after `bytes` of messages were proposed, so that checkpoints keep
    /// up.
    fn wait_after(&self, bytes: usize) -> Duration;

    /// The backlog of a queue, as of the last applied entry.
    fn backlog(&self, uid: QueueUid) -> Option<Backlog>;

    /// How slow the cluster is.
    fn pace(&self) -> Pace;
}

impl Log for Group {
    fn group(&self) -> RaftGroupId {
        self.id()
    }

    fn leader(&self) -> Option<NodeId> {
        self.leadership().borrow().leader.map(|(_, node)| node)
    }

    fn pace(&self) -> Pace {
        Group::pace(self)
    }

    fn wait_after(&self, bytes: usize) -> Duration {
        Group::wait_after(self, bytes)
    }

    fn backlog(&self, uid: QueueUid) -> Option<Backlog> {
        self.read(|machine| {
            // `queue_numbers` lists the queues after a given uid.
            let queue = machine.queue_numbers(uid.checked_sub(1)?).next().filter(|queue| queue.uid == uid)?;
            let offered = queue.ready_count + queue.leased_count;
            let all = offered + queue.delayed_count + queue.parked_count + queue.leaving_count;
            // Only the size of all messages is known, so use the mean size.
            let bytes = queue.bytes.checked_div(all)? * offered;
            Some(Backlog { ready: queue.ready_count, leased: queue.leased_count, bytes })
        })
    }

    fn propose(&self, batch: Batch, term: u64) -> BoxFuture<'_, Result<Proposal, WriteError>> {
        let group = self.id();
        Box::pin(async move {
            let handle =
                Group::propose(self, batch, term).await.map_err(|error| write_error(group, error))?;
            let proposal: Proposal =
                Box::pin(async move { handle.await.map_err(|error| write_error(group, error)) });
            Ok(proposal)
        })
    }
}

/// Delegates to the shared log.
impl<L: Log> Log for Arc<L> {
    fn pace(&self) -> Pace {
        L::pace(self)
    }

    fn group(&self) -> RaftGroupId {
        (**self).group()
    }

    fn leader(&self) -> Option<NodeId> {
        (**self).leader()
    }

    fn propose(&self, batch: Batch, term: u64) -> BoxFuture<'_, Result<Proposal, WriteError>> {
        (**self).propose(batch, term)
    }

    fn wait_after(&self, bytes: usize) -> Duration {
        (**self).wait_after(bytes)
    }

    fn backlog(&self, uid: QueueUid) -> Option<Backlog> {
        (**self).backlog(uid)
    }
}

/// Converts a Raft error, and keeps whether anything may have been written.
fn write_error(group: RaftGroupId, error: ProposeError) -> WriteError {
    match error {
        ProposeError::NotLeader { leader, .. } => WriteError::NotLeader { group, leader },
        ProposeError::Overloaded { retry_after, .. } => WriteError::Overloaded { group, retry_after },
        ProposeError::TooLarge { bytes, bytes_max } => WriteError::TooLarge { group, bytes, bytes_max },
        ProposeError::Stopped { .. } => WriteError::Stopped { group },
        // Raft applies its own deadline only to reads. If a write did time out, its outcome would be unknown.
        ProposeError::OutcomeUnknown { .. } | ProposeError::Deadline { .. } => {
            WriteError::OutcomeUnknown { group }
        }
        ProposeError::Storage { why, .. } => {
            tracing::error!(group_id = group, why, "a write failed on damaged storage");
            WriteError::OutcomeUnknown { group }
        }
    }
}
