//! Clock synchronization: how a replica that has just started learns the machine time of its group.
//!
//! Machine time is the clock that the leader stamps on each entry. The log has the time of the last entry,
//! but not how long ago that was, and the node's wall clock may be wrong. So the replica asks peers that have
//! kept running. A clock that knows the current machine time is called *in step*.
//!
//! Invariant: machine time jumps only after a restart of the whole cluster. Such a restart is assumed when a
//! majority of the replicas have just started, and no other replica has responded after several attempts.
//! Machine time then advances by the downtime, measured on the median of their wall clocks. With an even
//! number of clocks the lower median is used, so that a clock that runs ahead cannot decide.
//!
//! Each clock reading is paired with the monotonic time at which it was taken. Otherwise the time spent
//! waiting for a peer or for the log would count as clock skew, and shift the wall-clock timestamps of all
//! stored messages.

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use phalanx_proto::raft::v1::TimeResponse;
use phalanx_raft::Group;
use phalanx_state_machine::ids::{NodeId, RaftGroupId, TimestampMs};

use crate::net::peers::Peers;
use crate::platform::clock::MachineClock;

/// Delay before a leader retries when no replica knew the time.
const LEADER_RETRY_DELAY: Duration = Duration::from_millis(500);

/// Delay before a follower retries. It is shorter than the leader's, because a follower may have to take over
/// soon after its leader is in step.
const FOLLOWER_RETRY_DELAY: Duration = Duration::from_millis(100);
/// Interval at which the applied index is polled.
const APPLY_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Number of rounds in which unresponsive replicas are queried. After that, a majority that has just started
/// proceeds without them.
const MISSING_PEER_ROUNDS: u32 = 4;
/// Number of failed rounds between two warnings in the node's log.
const ROUNDS_PER_LOG_LINE: u32 = 10;

/// Synchronizes the machine clock of one replica with its group.
pub struct ClockSync {
    clock: Arc<MachineClock>,
    peers: Arc<Peers>,
    /// The Raft group, whose membership lists the peers to query.
    raft_group: Arc<Group>,
}

/// The peers and the log that synchronization waits for. It is a trait so that tests can delay both.
trait TimeSources {
    /// The nodes of the other voters. Empty for a replica that has not heard from its group yet.
    fn other_voters(&self) -> Vec<NodeId>;
    /// Queries the clocks of a peer. Returns `None` if the peer did not respond.
    async fn ask_time(&self, node: NodeId) -> Option<TimeResponse>;
    /// Waits until the whole log is applied. The last entry holds the offset between machine time and
    /// wall-clock time.
    async fn wait_applied(&self);
}

/// A peer's clock reading, with the local monotonic times between which the peer took it.
#[derive(Clone, Copy, Debug)]
struct PeerClockReading {
    time: TimeResponse,
    asked_at: Duration,
    received_at: Duration,
}

/// The result of one round of queries, extrapolated to the end of that round.
#[derive(Debug, PartialEq, Eq)]
enum GroupTime {
    /// Another replica is in step: machine time is at least this, ms.
    Known(TimestampMs),
    /// All replicas, or a majority of them, have just started. `wall_ms` is the median of their wall clocks.
    ClusterStart { wall_ms: TimestampMs, all_responded: bool },
    /// Too few replicas have responded.
    Undecided,
}

impl ClockSync {
    /// Creates the synchronizer for this node's replica of a group.
    #[must_use]
    pub fn new(raft_group: Arc<Group>, clock: Arc<MachineClock>, peers: Arc<Peers>) -> Self {
        Self { clock, peers, raft_group }
    }

    /// Queries the peers until one of them knows the time, or until the clock is in step by other means.
    /// Every replica runs this after its start.
    pub async fn sync_from_peers(&self) {
        while !self.clock.is_in_step() {
            if let (GroupTime::Known(time_ms), at) = ask_peers(&self.clock, self).await {
                self.clock.adopt(time_ms, at);
                return;
            }
            tokio::time::sleep(FOLLOWER_RETRY_DELAY).await;
        }
    }

    /// Synchronizes the clock, which a leader must do before it writes entries. Returns immediately unless
    /// the replica has just started. The caller cancels it when it loses leadership.
    pub async fn prepare_to_lead(&self) {
        synchronize(self.raft_group.id(), &self.clock, self).await;
    }
}

impl TimeSources for ClockSync {
    fn other_voters(&self) -> Vec<NodeId> {
        let status = self.raft_group.status();
        let own = status.replica;
        status.voters.into_iter().filter(|(replica, _)| *replica != own).map(|(_, peer)| peer.node).collect()
    }

    async fn ask_time(&self, node: NodeId) -> Option<TimeResponse> {
        self.peers.ask_time(node, self.raft_group.id()).await
    }

    async fn wait_applied(&self) {
        let last_index = self.raft_group.status().last_index;
        while self.raft_group.status().applied < last_index {
            tokio::time::sleep(APPLY_POLL_INTERVAL).await;
        }
    }
}

/// Retries until the clock is in step. Unlike [`ClockSync::sync_from_peers`], this falls back to the wall
/// clocks after a restart of the whole cluster.
async fn synchronize(group_id: RaftGroupId, clock: &MachineClock, sources: &impl TimeSources) {
    for round in 1_u32.. {
        if clock.is_in_step() {
            return;
        }
        let (group_time, at) = ask_peers(clock, sources).await;
        match group_time {
            GroupTime::Known(time_ms) => clock.adopt(time_ms, at),
            GroupTime::ClusterStart { wall_ms, all_responded }
                if all_responded || round >= MISSING_PEER_ROUNDS =>
            {
                sources.wait_applied().await;
                tracing::info!(
                    group_id,
                    wall_ms,
                    "the whole cluster starts: machine time resumes from its wall clocks"
                );
                clock.adopt_wall(wall_ms, at);
            }
            GroupTime::ClusterStart { .. } | GroupTime::Undecided => {
                if round.is_multiple_of(ROUNDS_PER_LOG_LINE) {
                    tracing::warn!(
                        group_id,
                        "leader does not serve yet: too few peers have responded to synchronize its clock"
                    );
                }
                tokio::time::sleep(LEADER_RETRY_DELAY).await;
            }
        }
    }
}

/// Queries all other voters concurrently. Returns the group's time, and the monotonic time to which it
/// refers.
async fn ask_peers(clock: &MachineClock, sources: &impl TimeSources) -> (GroupTime, Duration) {
    let others = sources.other_voters();
    let asked = others.iter().map(|node| async move {
        let asked_at = clock.monotonic();
        let time = sources.ask_time(*node).await?;
        Some(PeerClockReading { time, asked_at, received_at: clock.monotonic() })
    });
    let responses = join_all(asked).await.into_iter().flatten();
    let own_wall_ms = clock.wall_ms();
    let now = clock.monotonic();
    (evaluate_responses(responses, own_wall_ms, now, others.len() + 1), now)
}

/// Derives the group's time from the peers' responses. `replicas` is the size of the group, including this
/// replica, and `own_wall_ms` is this node's wall clock at the monotonic time `now`.
fn evaluate_responses(
    responses: impl Iterator<Item = PeerClockReading>,
    own_wall_ms: u64,
    now: Duration,
    replicas: usize,
) -> GroupTime {
    let extrapolate =
        |time_ms: u64, since: Duration| time_ms.saturating_add(now.saturating_sub(since).as_millis() as u64);
    let mut wall_clocks_ms = vec![own_wall_ms];
    let mut known = None;
    for PeerClockReading { time, asked_at, received_at } in responses {
        if time.in_step {
            // Extrapolating from `received_at` gives a lower bound. A time that is ahead would end leases
            // early.
            known = known.max(Some(extrapolate(time.machine_time_ms, received_at)));
        } else {
            // The peer read its clock somewhere within the round trip. Assume the value in that interval that
            // is closest to the local clock, so that network latency does not count as skew.
            let earliest_ms = extrapolate(time.wall_ms, received_at);
            let latest_ms = extrapolate(time.wall_ms, asked_at);
            wall_clocks_ms.push(own_wall_ms.max(earliest_ms).min(latest_ms));
        }
    }
    if let Some(time_ms) = known {
        return GroupTime::Known(time_ms);
    }
    wall_clocks_ms.sort_unstable();
    let median = wall_clocks_ms.get((wall_clocks_ms.len() - 1) / 2).copied();
    match median.filter(|_| wall_clocks_ms.len() * 2 > replicas) {
        Some(wall_ms) => GroupTime::ClusterStart { wall_ms, all_responded: wall_clocks_ms.len() == replicas },
        None => GroupTime::Undecided,
    }
}
