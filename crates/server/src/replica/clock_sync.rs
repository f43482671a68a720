//! How a replica that has just started learns the machine time of its group.
//!
//! Its log has the time of the last entry, but not how long ago that was, and its wall clock may be wrong. So
//! it asks replicas that were running all the time.
//!
//! Invariant: machine time jumps only after a start of the whole cluster. That is when a majority of the
//! replicas have just started, and after several attempts no other replica has answered. Machine time then
//! goes on by the time that has passed on the median of their wall clocks. Of an even number, the median is
//! the lower of the two in the middle: a clock that is ahead must not decide.
//!
//! Every time that was read goes with the monotonic time at which it was true. Waiting for a peer or for the
//! log must not count as a difference between clocks: that would move the time of day of all stored messages.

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

/// Pause before a leader asks again when no replica knew the time.
const LEADER_ASK_PAUSE: Duration = Duration::from_millis(500);

/// The same pause for a follower. It is shorter, since a follower may have to take over soon after its leader
/// is in step.
const FOLLOWER_ASK_PAUSE: Duration = Duration::from_millis(100);
/// Pause between two checks of how far the log is applied.
const APPLY_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Number of rounds in which missing replicas are asked. After that, a majority that has just started goes on
/// without them.
const MISSING_PEER_ROUNDS: u32 = 4;
/// Unsuccessful rounds between two log lines about them.
const ROUNDS_PER_LOG_LINE: u32 = 10;

/// Puts the clock of one replica in step with its group.
pub struct ClockSync {
    clock: Arc<MachineClock>,
    peers: Arc<Peers>,
    /// Names the other voters.
    raft_group: Arc<Group>,
}

/// What a replica has to wait for while it learns the time.
trait TimeSources {
    /// The nodes of the other voters. Empty for a replica that has not heard from its group yet.
    fn other_voters(&self) -> Vec<NodeId>;
    /// `None`: the node did not answer.
    async fn ask_time(&self, node: NodeId) -> Option<TimeResponse>;
    /// Waits until everything in the log is applied. The last entry tells the distance between machine time
    /// and the time of day.
    async fn wait_applied(&self);
}

/// The clocks of a peer, which it has read between two monotonic times of this node.
#[derive(Clone, Copy, Debug)]
struct ClockAnswer {
    time: TimeResponse,
    asked_at: Duration,
    received_at: Duration,
}

/// What the answers of one round say about the moment at which the round ended.
#[derive(Debug, PartialEq, Eq)]
enum GroupTime {
    /// Another replica is in step: machine time is at least this, ms.
    Known(TimestampMs),
    /// All replicas, or a majority of them, have just started. `wall_ms` is the median of their wall clocks.
    ClusterStart { wall_ms: TimestampMs, all_answered: bool },
    /// Too few replicas have answered.
    Undecided,
}

impl ClockSync {
    /// For this node's replica of a group.
    #[must_use]
    pub fn new(raft_group: Arc<Group>, clock: Arc<MachineClock>, peers: Arc<Peers>) -> Self {
        Self { clock, peers, raft_group }
    }

    /// Asks until another replica tells the time, or until the clock is in step anyway.
    pub async fn sync_from_peers(&self) {
        while !self.clock.is_in_step() {
            if let (GroupTime::Known(time_ms), at) = ask_peers(&self.clock, self).await {
                self.clock.adopt(time_ms, at);
                return;
            }
            tokio::time::sleep(FOLLOWER_ASK_PAUSE).await;
        }
    }

    /// Puts the clock in step, so that this replica may lead. Returns at once unless it has just started. The
    /// caller stops waiting when it no longer leads.
    pub async fn prepare_to_lead(&self) {
        put_in_step(self.raft_group.id(), &self.clock, self).await;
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

async fn put_in_step(group_id: RaftGroupId, clock: &MachineClock, sources: &impl TimeSources) {
    for round in 1_u32.. {
        if clock.is_in_step() {
            return;
        }
        let (group_time, at) = ask_peers(clock, sources).await;
        match group_time {
            GroupTime::Known(time_ms) => clock.adopt(time_ms, at),
            GroupTime::ClusterStart { wall_ms, all_answered }
                if all_answered || round >= MISSING_PEER_ROUNDS =>
            {
                sources.wait_applied().await;
                tracing::info!(
                    group_id,
                    wall_ms,
                    "the whole cluster starts: machine time goes on at its wall clocks"
                );
                clock.adopt_wall(wall_ms, at);
            }
            GroupTime::ClusterStart { .. } | GroupTime::Undecided => {
                if round.is_multiple_of(ROUNDS_PER_LOG_LINE) {
                    tracing::warn!(
                        group_id,
                        "leads, and does not serve yet: too few of its peers say what time the group has"
                    );
                }
                tokio::time::sleep(LEADER_ASK_PAUSE).await;
            }
        }
    }
}

/// The time of the group, and the monotonic time at which it was so.
async fn ask_peers(clock: &MachineClock, sources: &impl TimeSources) -> (GroupTime, Duration) {
    let others = sources.other_voters();
    let asked = others.iter().map(|node| async move {
        let asked_at = clock.monotonic();
        let time = sources.ask_time(*node).await?;
        Some(ClockAnswer { time, asked_at, received_at: clock.monotonic() })
    });
    let answers = join_all(asked).await.into_iter().flatten();
    let own_wall_ms = clock.wall_ms();
    let now = clock.monotonic();
    (evaluate_answers(answers, own_wall_ms, now, others.len() + 1), now)
}

/// Evaluates the answers to a replica that is not in step, in a group of `replicas`. `own_wall_ms` is this
/// node's wall clock at the monotonic time `now`.
fn evaluate_answers(
    answers: impl Iterator<Item = ClockAnswer>,
    own_wall_ms: u64,
    now: Duration,
    replicas: usize,
) -> GroupTime {
    let advanced =
        |time_ms: u64, since: Duration| time_ms.saturating_add(now.saturating_sub(since).as_millis() as u64);
    let mut wall_clocks_ms = vec![own_wall_ms];
    let mut known = None;
    for ClockAnswer { time, asked_at, received_at } in answers {
        if time.in_step {
            // The lower bound: a time that is ahead would end leases early.
            known = known.max(Some(advanced(time.machine_time_ms, received_at)));
        } else {
            // Within these bounds the peer's clock cannot be told from this node's.
            let (earliest_ms, latest_ms) =
                (advanced(time.wall_ms, received_at), advanced(time.wall_ms, asked_at));
            wall_clocks_ms.push(own_wall_ms.max(earliest_ms).min(latest_ms));
        }
    }
    if let Some(time_ms) = known {
        return GroupTime::Known(time_ms);
    }
    wall_clocks_ms.sort_unstable();
    let median = wall_clocks_ms.get((wall_clocks_ms.len() - 1) / 2).copied();
    match median.filter(|_| wall_clocks_ms.len() * 2 > replicas) {
        Some(wall_ms) => GroupTime::ClusterStart { wall_ms, all_answered: wall_clocks_ms.len() == replicas },
        None => GroupTime::Undecided,
    }
}
