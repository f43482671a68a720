//! One replica of a Raft group on this node: the group's log and state machine, its clock, and its batcher.
//!
//! A write enters the log through the [`batcher`], is replicated by Raft, and is applied to the state
//! machine. [`effects`] then passes the resulting deliveries to [`dispatch`], which hands them to the
//! consumers' streams. [`leader_loop`] opens and closes both ends as this node gains and loses leadership.
//!
//! "Machine time" is the group's own clock. The leader stamps it on each entry, so that all replicas compute
//! the same deadlines.

pub mod batcher;
pub mod clock_sync;
pub mod dispatch;
pub mod effects;
pub mod leader_loop;
pub(crate) mod log_load;
pub(crate) mod payload_headers;
pub mod payloads;
pub(crate) mod read_throttle;
pub mod remains;
pub mod reported_conditions;
pub mod scrub_report;
pub mod selectors;
pub mod traces;

use std::future::Future;
use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use phalanx_proto::raft::v1::TimeResponse;
use phalanx_raft::{Group, Opaque};
use phalanx_state_machine::ids::{RaftGroupId, TimestampMs};
use phalanx_state_machine::machine::Machine;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::platform::clock::MachineClock;
use crate::status;
use batcher::Batcher;
use clock_sync::ClockSync;
use traces::Traces;

/// Timeout for applying the last entries that this replica has logged as leader.
const LOGGED_ENTRIES_WAIT: Duration = Duration::from_millis(500);

pub use crate::identity::CATALOG;

/// A Raft replica, together with the per-group state that the node keeps for it.
pub struct Replica(Opaque<ReplicaFields>);

/// The fields of [`Replica`]. They are wrapped in [`Opaque`] to reduce compile time.
pub struct ReplicaFields {
    /// The Raft group, which owns the log and the state machine.
    pub group: Arc<Group>,
    /// The source of the machine time that this node stamps on new entries.
    pub clock: Arc<MachineClock>,
    /// Synchronizes `clock` with the other replicas after a restart.
    pub clock_sync: ClockSync,
    /// Writes commands to the log while this node is the leader.
    pub batcher: Arc<Batcher>,
    /// Machine time at which the state machine's next timer is due, as of the last applied entry. The leader
    /// then proposes a `Tick`.
    pub next_due_ms: watch::Receiver<Option<TimestampMs>>,
    /// Whether the leader has background work for [`crate::leader_tasks::queue_tasks`].
    pub has_leader_tasks: watch::Receiver<bool>,
    /// Whether scheduled messages wait for the leader to enqueue them.
    pub has_due_messages: watch::Receiver<bool>,
    /// A counter that rises when messages start waiting for a transfer to another queue. It wakes
    /// [`crate::leader_tasks::outbox`].
    pub outgoing_count: watch::Receiver<u64>,
    /// Log index at which this replica's state digest last differed from its leader's, or 0 if they matched
    /// at the last comparison.
    pub diverged_index: Arc<AtomicU64>,
    /// The highest topic uid for which no gateway can still have a cached "not found". Only the catalog's
    /// replica uses it.
    pub known_uid_max: AtomicU64,
    /// Cancelled when this replica shuts down, because the node stops or the replica moves to another node.
    pub stop: CancellationToken,
    /// Records the spans of traced messages. `None` if tracing is disabled.
    pub traces: Option<Arc<Traces>>,
    /// Index of the last applied entry. Watch it to read the state machine again after each change.
    pub applied_index: watch::Receiver<u64>,
}

impl From<ReplicaFields> for Replica {
    fn from(fields: ReplicaFields) -> Self {
        Self(Opaque::new(fields))
    }
}

impl Deref for Replica {
    type Target = ReplicaFields;

    fn deref(&self) -> &ReplicaFields {
        &self.0
    }
}

impl Replica {
    /// Reads this replica's clocks, for comparison with those of other nodes and shards.
    pub(crate) fn time(&self) -> TimeResponse {
        TimeResponse {
            in_step: self.clock.is_in_step(),
            machine_time_ms: self.clock.now_ms(),
            wall_ms: self.clock.wall_ms(),
            wall_offset_ms: self.group.read(|machine| machine.wall_clock().offset_ms()),
        }
    }

    /// The id of the replica's Raft group.
    #[must_use]
    pub fn id(&self) -> RaftGroupId {
        self.group.id()
    }

    /// Waits until `find` returns a value from the state machine, retrying after each applied entry. Returns
    /// `None` if the group has stopped. There is no timeout: the caller must set one.
    pub async fn wait_until<R>(&self, mut find: impl FnMut(&Machine) -> Option<R>) -> Option<R> {
        let mut applied = self.applied_index.clone();
        loop {
            // Mark the index as seen before the read, so that an entry applied during the read wakes this
            // loop.
            applied.borrow_and_update();
            if let Some(found) = self.group.read(&mut find) {
                return Some(found);
            }
            applied.changed().await.ok()?;
        }
    }

    /// Waits, for a short while, until the entries that are currently in the log have been
    /// applied. After a leadership transfer, a former leader learns from the new one which of its last
    /// entries are committed.
    pub async fn wait_for_logged_entries(&self) {
        let last_index = self.group.status().last_index;
        let applied = self.wait_until(|machine| (machine.applied_index() >= last_index).then_some(()));
        let _ = tokio::time::timeout(self.group.pace().allow(LOGGED_ENTRIES_WAIT), applied).await;
    }

    /// Starts `work` whenever this node becomes the group's leader, and cancels it when that term ends.
    /// Returns when `work` completes or the group stops.
    pub async fn while_leading<F: Future<Output = ()>>(&self, work: impl Fn() -> F) {
        let mut leadership = self.group.leadership();
        while let Ok(term) = leadership.wait_for(|now| now.is_leader).await.map(|now| now.term) {
            tokio::select! {
                () = work() => return,
                over = leadership.wait_for(|now| !now.is_leader || now.term != term) => {
                    if over.is_err() {
                        return;
                    }
                }
            }
        }
    }

    /// Builds a `NOT_LEADER` error with a hint of the current leader, which makes the client look for the
    /// leader again.
    #[must_use]
    pub fn not_leader(&self) -> Status {
        let leader = self.group.leadership().borrow().leader.map(|(_, node)| node);
        status::not_leader(self.id(), leader)
    }

    /// Whether this node leads the group and has a quorum.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.group.leadership().borrow().is_leader
    }
}
