//! Proposals in flight: the budget that limits them, and the handle that resolves to their outcome. A
//! *proposal* is a batch of commands that the leader has passed to Raft as one log entry.
//!
//! Invariant: every error is `OutcomeUnknown`, unless it is certain that nothing was written.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use openraft::errors::{ClientWriteError, ForwardToLeader};
use openraft::raft::ClientWriteResult;
use phalanx_state_machine::ids::RaftGroupId;
use phalanx_state_machine::reply::Reply;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::error::ProposeError;
use crate::types::Types;

/// How long a caller should wait before it retries a proposal that was rejected as overloaded.
pub(crate) const RETRY_AFTER: Duration = Duration::from_millis(20);
/// The number of bytes that one permit of the byte budget stands for.
const BUDGET_UNIT: usize = 1024;

/// Back-pressure for one group: limits its proposals in flight, by count and by size.
pub(crate) struct ProposalBudget {
    entries: Arc<Semaphore>,
    kilobytes: Arc<Semaphore>,
    kilobytes_max: usize,
}

/// One proposal's share of the budget, which is returned when this is dropped.
pub(crate) struct ProposalPermit {
    _entry: OwnedSemaphorePermit,
    _kilobytes: OwnedSemaphorePermit,
}

impl ProposalBudget {
    pub(crate) fn new(entries_max: usize, bytes_max: usize) -> Self {
        let kilobytes_max = bytes_max.div_ceil(BUDGET_UNIT).max(1);
        Self {
            entries: Arc::new(Semaphore::new(entries_max)),
            kilobytes: Arc::new(Semaphore::new(kilobytes_max)),
            kilobytes_max,
        }
    }

    /// Takes a permit for a proposal of `bytes` without waiting, or returns `None` if the budget is
    /// exhausted. A proposal that is larger than the whole budget is admitted when it is the only one.
    pub(crate) fn acquire(&self, bytes: usize) -> Option<ProposalPermit> {
        let units = bytes.div_ceil(BUDGET_UNIT).clamp(1, self.kilobytes_max);
        let units = u32::try_from(units).unwrap_or(u32::MAX);
        let entry = Arc::clone(&self.entries).try_acquire_owned().ok()?;
        let kilobytes = Arc::clone(&self.kilobytes).try_acquire_many_owned(units).ok()?;
        Some(ProposalPermit { _entry: entry, _kilobytes: kilobytes })
    }
}

/// A proposal that was passed to Raft. Await it for the replies. Dropping it does not cancel the proposal.
#[must_use = "the outcome of the proposal"]
pub struct ProposalHandle {
    outcome: Pin<Box<dyn Future<Output = Result<Vec<Reply>, ProposeError>> + Send>>,
}

impl ProposalHandle {
    /// Wraps openraft's `result`. The permit is held until the result arrives or `timeout` passes. `node_of`
    /// finds the leader's node for a `NotLeader` hint.
    pub(crate) fn new(
        group: RaftGroupId,
        permit: ProposalPermit,
        timeout: Duration,
        result: impl Future<Output = Option<ClientWriteResult<Types>>> + Send + 'static,
        node_of: impl Fn(&ForwardToLeader<Types>) -> Option<u64> + Send + 'static,
    ) -> Self {
        let outcome = async move {
            let result = tokio::time::timeout(timeout, result).await;
            drop(permit);
            match result {
                Ok(Some(Ok(written))) => Ok(written.data.0),
                // Rejected before anything was appended, so the caller can safely retry on the leader.
                Ok(Some(Err(ClientWriteError::ForwardToLeader(forward)))) => {
                    Err(ProposeError::NotLeader { group, leader: node_of(&forward) })
                }
                // This replica appended the entry and then discarded it, or no result arrived. Another leader
                // may still commit the entry.
                Ok(Some(Err(
                    ClientWriteError::LogEntryDiscarded(_)
                    | ClientWriteError::ChangeMembershipError(_)
                    | ClientWriteError::PreconditionFailed(_),
                )))
                | Ok(None)
                | Err(_) => Err(ProposeError::OutcomeUnknown { group }),
            }
        };
        Self { outcome: Box::pin(outcome) }
    }
}

impl Future for ProposalHandle {
    type Output = Result<Vec<Reply>, ProposeError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.outcome.as_mut().poll(cx)
    }
}
