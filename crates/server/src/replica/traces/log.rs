//! A decorator for the batcher's log that records spans for the traced messages in each entry.
//!
//! It finds the traced commands before the proposal, which consumes the batch, and emits their spans when the
//! replies arrive. Entries without such commands pass straight through.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use phalanx_state_machine::command::Batch;
use phalanx_state_machine::ids::{NodeId, QueueUid, RaftGroupId};

use super::Traces;
use crate::replica::batcher::{Backlog, Log, Proposal, WriteError};

/// A [`Log`] that reports the commits and settles of traced messages.
pub struct TracedLog<L> {
    log: L,
    traces: Arc<Traces>,
}

impl<L: Log> TracedLog<L> {
    /// Writes to `log`, and reports traced messages to `traces`.
    pub fn new(log: L, traces: Arc<Traces>) -> Self {
        Self { log, traces }
    }
}

impl<L: Log> Log for TracedLog<L> {
    fn group(&self) -> RaftGroupId {
        self.log.group()
    }

    fn pace(&self) -> phalanx_raft::Pace {
        self.log.pace()
    }

    fn leader(&self) -> Option<NodeId> {
        self.log.leader()
    }

    fn propose(&self, batch: Batch, term: u64) -> BoxFuture<'_, Result<Proposal, WriteError>> {
        let seen = self.traces.find_traced(&batch);
        if seen.is_empty() {
            return self.log.propose(batch, term);
        }
        let traces = Arc::clone(&self.traces);
        let since = self.traces.clock.monotonic();
        Box::pin(async move {
            let proposal = self.log.propose(batch, term).await?;
            let traced: Proposal = Box::pin(async move {
                let replies = proposal.await?;
                traces.emit_applied(seen, &replies, since);
                Ok(replies)
            });
            Ok(traced)
        })
    }

    fn backlog(&self, uid: QueueUid) -> Option<Backlog> {
        self.log.backlog(uid)
    }

    fn wait_after(&self, bytes: usize) -> Duration {
        self.log.wait_after(bytes)
    }
}
