//! The follower's side of sleeping: it keeps its election timer stopped for as long as its leader's *claims*
//! arrive. A claim replaces heartbeats, and names the leader's term and last entry.

use openraft::async_runtime::watch::WatchReceiver as _;
use phalanx_proto::raft::v1::SleepClaim;
use tokio::time::Instant;

use super::{Phase, settled_entry};
use crate::group::Group;
use crate::types::{log_id, vote};

/// Starts or extends the replica's sleep if the claim matches its vote and its log exactly. Returns whether
/// it does.
pub(super) fn accept(group: &Group, claim: &SleepClaim, now: Instant) -> bool {
    let leader = vote(claim.term, claim.from_replica, true);
    let mut state = group.sleep.state.lock();
    let metrics = group.sleep.metrics.borrow_watched();
    let agrees = group.replica() == claim.to_replica
        && metrics.vote == leader
        && settled_entry(&metrics) == Some(log_id(claim.term, claim.index));
    if !agrees || group.is_silent() || !group.options().idle_shards_sleep {
        return false;
    }
    state.phase = Phase::Following { until: now + group.sleep.claim_lease() };
    group.sleep.set_asleep(true);
    state.vouched = Some((leader, now));
    drop((metrics, state));
    group.note_heartbeat(Some(claim.index));
    true
}
