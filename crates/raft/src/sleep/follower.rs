//! The follower's side of sleeping: it keeps its election timer stopped for as long as its leader's *claims*
//! arrive. A claim replaces heartbeats, and names the leader's term and last entry.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use phalanx_proto::raft::v1::SleepClaim;
use tokio::time::Instant;

use super::{Metrics, Phase, settled_entry};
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
    if let Phase::Following { timeout, until } = &mut state.phase {
        *until = now + *timeout;
    } else {
        let timeout = election_timeout(group, &metrics, claim.from_replica);
        state.phase = Phase::Following { timeout, until: now + timeout };
        group.sleep.set_asleep(true);
    }
    state.vouched = Some((leader, now));
    drop((metrics, state));
    group.note_heartbeat(Some(claim.index));
    true
}

/// How long a follower sleeps after a claim. openraft's own timer expires during the sleep, so the follower
/// starts an election as soon as it wakes. This is therefore the time that openraft would have waited, plus a
/// little because claims are rarer than heartbeats. The followers' timeouts are staggered, so that they do
/// not split the vote, and share the groups of a lost node.
fn election_timeout(group: &Group, metrics: &Metrics, leader: u64) -> Duration {
    let options = group.options();
    let candidates = || metrics.membership_config.voter_ids().filter(|voter| *voter != leader);
    let count = candidates().count().max(2) as u64;
    let rank = candidates().position(|voter| voter == group.replica()).unwrap_or(0) as u64;
    let turn = (rank + group.id()) % count;
    let stagger =
        options.election_max.saturating_sub(options.election_min) * turn as u32 / (count - 1) as u32;
    group.sleep.lease + options.election_min + options.heartbeat / 2 + stagger
}
