//! How far a replica is, beside its leader.
//!
//! A follower keeps the name of its leader until there is another one, however long that one has been dead.
//! So this goes by the heartbeats, which also tell a follower that waits for a snapshot how much it lacks.
//! Invariant: nothing here waits for the Raft task, the machine or a disk, since those may hang.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::time::Instant;

use crate::group::Group;

/// See the module.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReplicaProgress {
    /// Time since the last heartbeat of a leader; `None`: there was none since the replica was opened.
    pub leader_silent_for: Option<Duration>,
    /// Last entry that the leader, which may be this replica, has called committed; `None`: not known.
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
    /// How far this replica is.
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

    /// Notes a heartbeat, with the last entry that its sender knows to be committed.
    pub(crate) fn note_heartbeat(&self, committed: Option<u64>) {
        *self.last_heartbeat.lock() = Some(LastHeartbeat { at: Instant::now(), committed });
    }
}
