//! Reports how far a replica lags behind its leader.
//!
//! A follower keeps its leader's id until there is a new leader, however long the old one has been dead. So
//! this relies on heartbeats, which also tell a follower that is waiting for a snapshot how far behind it is.
//!
//! Invariant: nothing here waits for the Raft task, the state machine or a disk, since those may hang.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::time::Instant;

use crate::group::Group;

/// A replica's log positions, and what it last heard from its leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicaProgress {
    /// The time since the last heartbeat from a leader, or `None` if there has been none since the replica
    /// was opened.
    pub leader_silent_for: Option<Duration>,
    /// The last commit index reported by the leader, which may be this replica. `None` if it is not known.
    pub leader_committed: Option<u64>,
    /// Last entry that this replica has applied.
    pub applied: u64,
    /// Last entry in its durable checkpoint.
    pub checkpoint: u64,
    /// Whether it has a vote.
    pub is_voter: bool,
}

/// The last heartbeat that has reached a replica.
#[derive(Clone, Copy)]
pub(crate) struct LastHeartbeat {
    at: Instant,
    committed: Option<u64>,
}

impl Group {
    /// This replica's progress, compared with its leader's.
    #[must_use]
    pub fn progress(&self) -> ReplicaProgress {
        let is_leader = self.leadership().borrow().is_leader;
        let heartbeat = *self.last_heartbeat.lock();
        let checkpoint = self.store().checkpoint().durable().map_or(0, |fields| fields.index);
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        let configs = metrics.membership_config.membership().get_joint_config();
        let is_voter = configs.iter().any(|voters| voters.contains(&self.replica()));
        let own_committed = metrics.local_committed.map(|id| id.index);
        ReplicaProgress {
            leader_silent_for: heartbeat.map(|heartbeat| heartbeat.at.elapsed()),
            leader_committed: if is_leader {
                own_committed
            } else {
                heartbeat.and_then(|last| last.committed)
            },
            applied: metrics.last_applied.map_or(0, |id| id.index),
            checkpoint,
            is_voter,
        }
    }

    /// Records a heartbeat, with its sender's commit index.
    pub(crate) fn note_heartbeat(&self, committed: Option<u64>) {
        *self.last_heartbeat.lock() = Some(LastHeartbeat { at: Instant::now(), committed });
    }
}
