//! Tracks who leads a group, as far as this replica knows, and whether this replica leads with a quorum.
//!
//! openraft calls a replica the leader as soon as it wins the election, but `is_leader` is true only while a
//! quorum has acknowledged it within the lease.
//!
//! Invariant: `is_leader` turns false at most one heartbeat and one tick after the quorum's last
//! acknowledgement has become older than the lease.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::Fatal;
use openraft::{Instant as _, ServerState};
use phalanx_state_machine::ids::{NodeId, RaftGroupId, ReplicaId};
use tokio::sync::watch;

use crate::context::FatalError;
use crate::idle_timer::until_tick_after;
use crate::sleep::Sleep;
use crate::types::{Raft, Types};

/// A replica's view of its group's leadership.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The term this replica is in.
    pub term: u64,
    /// The leader of that term, if one is known.
    pub leader: Option<(ReplicaId, NodeId)>,
    /// Whether this replica leads and a quorum acknowledges it, so that proposals in `term` are accepted.
    pub is_leader: bool,
}

type Metrics = openraft::RaftMetrics<Types>;

/// Derives the leadership from openraft's metrics, and from the claims of a sleeping group.
fn leadership_of(metrics: &Metrics, lease: Duration, is_vouched_for: bool) -> Leadership {
    let members = metrics.membership_config.membership();
    let leader = metrics.current_leader.and_then(|replica| {
        let node = members.get_node(&replica)?.node;
        Some((replica, node))
    });
    let is_raft_leader = metrics.state == ServerState::Leader
        && metrics.running_state.is_ok()
        && metrics.current_leader == Some(metrics.id);
    let is_only_voter = members.voter_ids().eq([metrics.id]);
    let acknowledged = metrics.last_quorum_acked.as_ref().map(|at| at.elapsed());
    let has_quorum = is_only_voter || is_vouched_for || acknowledged.is_some_and(|age| age < lease);
    Leadership { term: metrics.current_term, leader, is_leader: is_raft_leader && has_quorum }
}

/// Keeps `current` up to date until Raft stops. Returns the error that stopped it, or `None` after a
/// shutdown.
pub(crate) async fn track(
    raft: Raft,
    sleep: &Sleep,
    group: RaftGroupId,
    heartbeat: Duration,
    current: watch::Sender<Leadership>,
) -> Option<FatalError> {
    let mut server = raft.server_metrics();
    let mut data = raft.data_metrics();
    let mut votes = raft.watch_vote_progress();
    let mut last_role = None;
    loop {
        let synced_vote = votes.get();
        let is_vouched_for = synced_vote.is_some_and(|vote| sleep.is_vouched_for(vote));
        let lease = sleep.lease();
        let (now, state, vote, stopped) = {
            let metrics = raft.metrics();
            let metrics = metrics.borrow_watched();
            let now = leadership_of(&metrics, lease, is_vouched_for);
            (now, metrics.state, metrics.vote, metrics.running_state.clone().err())
        };
        if last_role.replace((state, vote)) != Some((state, vote)) {
            sleep.end();
        }
        if let Some(fatal) = stopped {
            current.send_if_modified(|old| std::mem::take(&mut old.is_leader));
            return match fatal {
                Fatal::Stopped => None,
                Fatal::StorageError(_) | Fatal::Panicked => {
                    Some(FatalError { group: Some(group), why: fatal.to_string() })
                }
            };
        }
        // Only a leader that waits for its first acknowledgement follows every change of the data metrics.
        let waits_for_quorum = state == ServerState::Leader && !now.is_leader;
        // The server metrics of a follower change with every append, so it follows only its vote.
        let is_following = state != ServerState::Leader && now.leader.is_some() && synced_vote == Some(vote);
        current.send_if_modified(|old| {
            let changed = *old != now;
            *old = now;
            changed
        });
        let is_asleep = sleep.is_asleep() && !waits_for_quorum;
        let open = tokio::select! {
            changed = server.changed(), if !is_following => changed.is_ok(),
            changed = votes.changed(), if is_following => changed.is_ok(),
            // A sleeping leader wakes when a follower is silent for a lease.
            () = sleep.until_awake(), if is_asleep => true,
            changed = data.changed(), if waits_for_quorum => changed.is_ok(),
            // At the common tick of all groups, so that an idle node does not wake more often for this.
            () = until_tick_after(heartbeat), if !is_asleep => true,
        };
        if !open && raft.metrics().borrow_watched().running_state.is_ok() {
            // Raft has ended without a reason, so its task panicked. (A shutdown is visible in
            // `running_state`.)
            current.send_if_modified(|old| std::mem::take(&mut old.is_leader));
            let why = "its Raft task has ended; a panic is in the log".to_owned();
            return Some(FatalError { group: Some(group), why });
        }
    }
}
