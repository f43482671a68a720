//! The replicas of a standby region. They act as learners, but their group does not know of them.
//!
//! They fetch entries that another replica has applied, and pass them to Raft as a leader would. So no leader
//! waits for them or keeps entries for them.
//!
//! Invariant: a standby's log has only committed entries. The caller must check, by digests, that they
//! continue the standby's own history.

use std::sync::Arc;

use futures::future::BoxFuture;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::{EntryPayload, ServerState};
use phalanx_canary::Canary;
use phalanx_proto::raft::v1;
use phalanx_state_machine::command::Command;
use phalanx_state_machine::ids::ReplicaId;
use phalanx_state_machine::machine::Machine;
use phalanx_storage::wal::LogEntry;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::blocking;
use crate::codec::decode_entry;
use crate::group::Group;
use crate::snapshot::copy_calls;
use crate::transport::wire::{self, RpcRoute};
use crate::types::{Vote, log_id, position, vote};

/// The leader in the vote of a standby. No replica has this id.
pub(crate) const NO_REPLICA: ReplicaId = 0;
/// The gap in terms between the primary region and a standby. It exceeds the number of elections that a group
/// could hold without the standby noticing.
const TERMS_SKIPPED: u64 = 1_000_000;
/// Most entries of one group in one response.
const ENTRIES_MAX: u64 = 4096;

/// A term above any that the primary region can reach from `term`.
pub(crate) fn term_beyond(term: u64) -> u64 {
    (term / TERMS_SKIPPED + 2) * TERMS_SKIPPED
}

fn failed(error: impl ToString) -> Status {
    Status::unavailable(error.to_string())
}

/// The commands of an entry. One that does not decode has none, and [`Group::follow`] fails at it.
#[must_use]
pub fn commands_of(entry: &v1::Entry) -> Vec<Command> {
    match decode_entry(entry.term, entry.index, entry.body.clone()).map(|entry| entry.payload) {
        Ok(EntryPayload::Normal(body)) => body.decode().map(|batch| batch.commands).unwrap_or_default(),
        _ => Vec::new(),
    }
}

impl Group {
    /// This replica's log position and digest. Does not wake a sleeping group.
    #[must_use]
    pub fn position(&self) -> v1::ReplicaPosition {
        let applied = self.store().read(|state| state.applied.as_ref().map(position));
        let applied_term = applied.map_or(0, |(term, _)| term);
        let metrics = self.raft().metrics().borrow_watched().clone();
        // Before its first entry, a leader may lack what its predecessor confirmed.
        let has_all = metrics.state == ServerState::Leader && applied_term == metrics.current_term;
        let voters = match &metrics.membership_config.membership().get_joint_config()[..] {
            [voters] if has_all => voters.iter().copied().collect(),
            _ => Vec::new(),
        };
        let next_index = applied.map_or(0, |(_, index)| index + 1);
        let logged = self.context.wal.state(self.id()).last.map(|(_, index)| index);
        v1::ReplicaPosition {
            group: self.id(),
            replica: self.replica(),
            term: if self.options().is_standby { applied_term } else { metrics.current_term },
            next_index,
            voters,
            lag_ms: None,
            digest: self.digest_before(next_index),
            log_end: logged.max(metrics.last_log_index).map_or(0, |index| index + 1).max(next_index),
            has_other_past: false,
        }
    }

    /// The digest that this replica had before it applied the entry `next_index`; `None`: it is not known.
    #[must_use]
    pub fn digest_before(&self, next_index: u64) -> Option<u64> {
        self.store()
            .read(|state| state.digests.before(next_index))
            .filter(|_| !Canary::StandbyTrustsIndex.is_planted())
    }

    /// Reads the machine, and the index of the first entry that it has not applied.
    pub fn read_with_next_index<R>(&self, inspect: impl FnOnce(&Machine) -> R) -> (R, u64) {
        self.store().read(|state| (inspect(&state.machine), state.applied.map_or(0, |id| id.index + 1)))
    }

    /// Reads about `bytes_max` of applied entries, starting at index `from`. The result is empty if the log
    /// has lost that entry, and `None` if this replica has not applied it yet.
    pub fn applied_entries(&self, from: u64, bytes_max: usize) -> BoxFuture<'_, Option<Vec<v1::Entry>>> {
        Box::pin(async move {
            let ((), end) = self.read_with_next_index(|_| ());
            if from >= end {
                return None;
            }
            let wal = Arc::clone(&self.context.wal);
            let group = self.id();
            let indexes = from..end.min(from + ENTRIES_MAX);
            let entries = match wal.read_cached(group, indexes.clone(), bytes_max) {
                Some(entries) => entries,
                None => {
                    let read = move || wal.read_for_peer(group, indexes, bytes_max);
                    blocking::run(&self.context.executor, read).await.ok()?.unwrap_or_default()
                }
            };
            let encode = |LogEntry { index, term, body }| v1::Entry { term, index, body };
            Some(entries.into_iter().map(encode).collect())
        })
    }

    fn standby_vote(&self, term: u64) -> Vote {
        let current = self.raft().metrics().borrow_watched().current_term;
        vote(current.max(term_beyond(term)), NO_REPLICA, true)
    }

    /// Stores those of the committed entries that this standby lacks, and applies its whole log. Returns the
    /// index of the first entry that is not durable here. Calls must not overlap.
    ///
    /// # Errors
    /// The entries leave a gap or are too large, the log is full, or the replica has stopped.
    pub fn follow(&self, mut entries: Vec<v1::Entry>) -> BoxFuture<'_, Result<u64, Status>> {
        Box::pin(async move {
            let logged = self.context.wal.state(self.id()).last.map(|(term, index)| log_id(term, index));
            let previous = logged.max(self.store().read(|state| state.applied)).as_ref().map(wire::encode_id);
            entries.retain(|entry| previous.is_none_or(|previous| entry.index > previous.index));
            if !entries.is_empty() && !self.context.wal.takes_entries_of(self.id()) {
                return Err(failed("the log is full"));
            }
            self.context.check_entries(&entries).map_err(failed)?;
            let last = entries.last().map(|entry| v1::LogId { term: entry.term, index: entry.index });
            let Some(last) = last.or(previous) else { return Ok(0) };
            let bytes = entries.iter().map(|entry| entry.body.len()).sum();
            let ballot = Some(wire::encode_vote(&self.standby_vote(last.term)));
            let append =
                wire::decode_append(v1::Append { ballot, previous, committed: Some(last), entries })?;
            let response = self.raft().append_entries(append).await.map_err(failed)?;
            response.map_err(|refusal| failed(format!("entries were refused: {refusal}")))?;
            let wait = self.raft().wait(None);
            wait.applied_index_at_least(Some(last.index), "a standby applies").await.map_err(failed)?;
            tokio::time::sleep(self.wait_after(bytes)).await;
            Ok(last.index + 1)
        })
    }

    /// Brings this standby to the position of the replica at `address`, by a copy. `stop` ends that between
    /// two steps. Call [`Self::follow`] afterwards, whatever the result.
    ///
    /// # Errors
    /// The copy has not ended. What has arrived is kept for the next attempt.
    pub fn follow_by_copy<'a>(
        self: &'a Arc<Self>,
        address: &'a str,
        source: &'a v1::ReplicaPosition,
        stop: &'a CancellationToken,
    ) -> BoxFuture<'a, Result<(), Status>> {
        let route = RpcRoute { cluster: self.context.cluster, group: self.id(), from: self.replica(), to: 0 };
        let request = v1::FetchSnapshotRequest {
            peer: Some(route.encode()),
            index_at_least: source.next_index.saturating_sub(1),
        };
        let bulk = self.connections.to(address).bulk.clone();
        Box::pin(copy_calls::fetch_into(
            Arc::clone(self),
            self.standby_vote(source.term),
            bulk,
            request,
            stop,
        ))
    }
}
