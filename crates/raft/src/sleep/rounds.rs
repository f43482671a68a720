//! The node's single timer for all its sleeping replicas. In each *round*, it wakes the replicas whose sleep
//! has expired, and sends each peer one message with the claims that replace the heartbeats of sleeping
//! leaders.
//!
//! Invariant: a round waits for no peer, disk or Raft task, so none of them can keep a replica asleep.

use std::collections::BTreeMap;
use std::sync::Arc;

use phalanx_levels::Feature;
use phalanx_proto::raft::v1::{SleepClaim, VouchRequest, VouchResponse};
use phalanx_state_machine::machine::Machine;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;

use super::{Phase, claim_interval, follower, leader};
use crate::checkpoint::replica_maintenance;
use crate::group::Group;
use crate::groups::Groups;
use crate::idle_timer::in_about;
use crate::runtime;

pub(super) type ClaimsByAddress = BTreeMap<Arc<str>, Vec<SleepClaim>>;
/// The claims for one peer, and when they were made. A slow peer skips rounds.
type Round = (Vec<SleepClaim>, Instant);

/// Runs until `stop`.
pub(crate) async fn run(groups: Arc<Groups>, stop: CancellationToken) {
    let options = &groups.context().options;
    let mut peers: BTreeMap<Arc<str>, watch::Sender<Round>> = BTreeMap::new();
    let mut has_level = false;
    let mut next_round = Instant::now();
    while stop.run_until_cancelled(sleep_until(next_round)).await.is_some() {
        let all = groups.all();
        // An idle shard does not learn of a new feature level, but the catalog does.
        has_level =
            has_level || all.first().is_some_and(|first| Feature::Sleep.is_in(first.read(Machine::level)));
        let now = Instant::now();
        let mut claims = ClaimsByAddress::new();
        let may_sleep = has_level && options.idle_shards_sleep;
        let expiries = all.iter().filter_map(|group| check(group, may_sleep, now, &mut claims));
        next_round = expiries.fold(in_about(claim_interval(options)), Instant::min);
        peers.retain(|address, rounds| claims.contains_key(address) && !rounds.is_closed());
        for (address, claims) in claims {
            if let Some(rounds) = peers.get(&address) {
                rounds.send_replace((claims, now));
            } else {
                let (rounds, receiver) = watch::channel((claims, now));
                runtime::spawn(vouch(Arc::clone(&groups), Arc::clone(&address), receiver));
                peers.insert(address, rounds);
            }
        }
        replica_maintenance::notify_sleeping_groups(&groups);
    }
}

/// Handles a peer's claims, and returns the positions of those that are rejected.
pub(crate) fn answer(groups: &Groups, claims: &[SleepClaim]) -> VouchResponse {
    let now = Instant::now();
    let accepts = |claim: &SleepClaim| {
        groups.get(claim.group).is_some_and(|group| follower::accept(&group, claim, now))
    };
    let refused = (0..).zip(claims).filter(|(_, claim)| !accepts(claim));
    VouchResponse { refused: refused.map(|(position, _)| position).collect() }
}

/// One round of a replica. Returns when its sleep ends unless it is renewed.
fn check(group: &Group, may_sleep: bool, now: Instant, out: &mut ClaimsByAddress) -> Option<Instant> {
    let mut state = group.sleep.state.lock();
    if may_sleep && let Phase::Awake { idle } = state.phase {
        state.phase = leader::watch_idle(group, idle, now);
    }
    let holds = match &state.phase {
        Phase::Awake { .. } => true,
        Phase::Leading(claims) => claims.renew(group, now, out),
        Phase::Following { until } => now < *until,
    };
    if !holds {
        group.sleep.end_locked(&mut state);
    }
    match &state.phase {
        Phase::Awake { .. } => None,
        Phase::Leading(claims) => claims.expiry(group.sleep.claim_lease()),
        Phase::Following { until } => Some(*until),
    }
}

/// Streams each round's claims to a peer, until there are no more or the call fails. The next round then
/// reconnects. A failure needs no report, because unacknowledged claims expire.
async fn vouch(groups: Arc<Groups>, address: Arc<str>, mut rounds: watch::Receiver<Round>) -> Option<()> {
    let lease = groups.pace().allow_link(groups.context().options.election_max);
    let mut control = groups.connections().to(&address).control.clone();
    let (requests, outgoing) = mpsc::channel(1);
    let send = |rounds: &mut watch::Receiver<Round>| {
        let round = rounds.borrow_and_update().clone();
        let cluster_id = groups.cluster().to_bytes().to_vec().into();
        requests.try_send(VouchRequest { cluster_id, claims: round.0.clone() }).ok().map(|()| round)
    };
    // The first round travels with the call, which saves a distant peer a round trip.
    let (mut claims, mut made_at) = send(&mut rounds)?;
    let mut responses =
        timeout(lease, control.vouch(ReceiverStream::new(outgoing))).await.ok()?.ok()?.into_inner();
    loop {
        let response = timeout(lease, responses.message()).await.ok()?.ok()??;
        for (position, claim) in (0..).zip(&claims) {
            if let Some(group) = groups.get(claim.group) {
                leader::record_response(
                    &group,
                    claim,
                    made_at,
                    response.refused.binary_search(&position).is_err(),
                );
            }
        }
        rounds.changed().await.ok()?;
        (claims, made_at) = send(&mut rounds)?;
    }
}
