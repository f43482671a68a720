//! One replica of a Raft group on this node: the group's log and machine, its clock, and its batcher.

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

/// Longest wait for the entries that a former leader has written last.
const LOGGED_ENTRIES_WAIT: Duration = Duration::from_millis(500);

pub use crate::identity::CATALOG;

/// A replica with everything that the node keeps for it.
pub struct Replica(Opaque<ReplicaFields>);

/// The fields of [`Replica`]. [`Opaque`] says why they are apart.
pub struct ReplicaFields {
    /// Its Raft group.
    pub group: Arc<Group>,
    /// Machine time, as this node would write it into an entry.
    pub clock: Arc<MachineClock>,
    /// Learns the group's machine time after a start.
    pub clock_sync: ClockSync,
    /// Writes commands to the log while this node leads.
    pub batcher: Arc<Batcher>,
    /// Machine time at which a `Tick` would do something, as of the entry applied last.
    pub next_due_ms: watch::Receiver<Option<TimestampMs>>,
    /// Whether the leader has work besides ticks: see [`crate::leader_tasks::queue_tasks`].
    pub has_leader_tasks: watch::Receiver<bool>,
    /// Whether scheduled messages wait for the leader to enqueue them.
    pub has_due_messages: watch::Receiver<bool>,
    /// Changes when a binding gets messages that have to go to another queue: see
    /// [`crate::leader_tasks::outbox`].
    pub outgoing_count: watch::Receiver<u64>,
    /// Index of the entry at which this replica's state last differed from its leader's; 0: it agreed at the
    /// last comparison.
    pub diverged_index: Arc<AtomicU64>,
    /// Of the catalog: no gateway takes a topic with this uid or a lower one for absent any more.
    pub known_uid_max: AtomicU64,
    /// Cancelled when this replica ends, with the node or because it is moved to another one.
    pub stop: CancellationToken,
    /// Records the spans of traced messages; `None`: no traces are made.
    pub traces: Option<Arc<Traces>>,
    /// Index of the entry applied last. Look at the machine after each change.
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
    /// Its clocks, as other nodes and shards compare them with their own.
    pub(crate) fn time(&self) -> TimeResponse {
        TimeResponse {
            in_step: self.clock.is_in_step(),
            machine_time_ms: self.clock.now_ms(),
            wall_ms: self.clock.wall_ms(),
            wall_offset_ms: self.group.read(|machine| machine.wall_clock().offset_ms()),
        }
    }

    /// The id of its group.
    #[must_use]
    pub fn id(&self) -> RaftGroupId {
        self.group.id()
    }

    /// Waits until `find` returns something in the machine, trying again after every applied entry. `None`
    /// when the group has stopped. The caller sets the deadline.
    pub async fn wait_until<R>(&self, mut find: impl FnMut(&Machine) -> Option<R>) -> Option<R> {
        let mut applied = self.applied_index.clone();
        loop {
            applied.borrow_and_update();
            if let Some(found) = self.group.read(&mut find) {
                return Some(found);
            }
            applied.changed().await.ok()?;
        }
    }

    /// Waits a moment until the entries that are in the log now have been applied. After a hand-over, the
    /// new leader says which of them are committed.
    pub async fn wait_for_logged_entries(&self) {
        let last_index = self.group.status().last_index;
        let applied = self.wait_until(|machine| (machine.applied_index() >= last_index).then_some(()));
        let _ = tokio::time::timeout(LOGGED_ENTRIES_WAIT, applied).await;
    }

    /// Runs `work` whenever this node leads the group, and drops it when that term ends. Returns when `work`
    /// does, or when the group has stopped.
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

    /// The error for a caller that needs the group's leader: it looks for the leader again.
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
