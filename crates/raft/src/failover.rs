//! Fast failover when a peer's process dies.
//!
//! A follower notices a silent leader only after the election timeout. But when a process is killed, the
//! kernel resets its connections and refuses new ones. So each node keeps a streaming call open to every
//! peer. If that call breaks *and* a new connection is refused, the process is gone. Each follower of a
//! leader on that node then revokes the lease of its vote, and starts a pre-vote. It wins only if a majority
//! has revoked the lease as well, so one broken connection changes nothing. Because leases can be revoked
//! like this, reads do not rely on them.
//!
//! Invariant: neither a clean end of the call nor a peer that still accepts connections ever starts an
//! election.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::raft::TransferLeaderRequest;
use parking_lot::Mutex;
use phalanx_proto::raft::v1;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::group::Group;
use crate::groups::Groups;
use crate::idle_timer::sleep_about;
use crate::runtime;
use crate::transport::connections::WatchState;
use crate::types::Vote;

/// How often the memberships are checked for peers to watch.
const MEMBERS_INTERVAL: Duration = Duration::from_millis(250);
/// Pause before watching a peer again.
const WATCH_PAUSE: Duration = Duration::from_millis(100);
/// The number of attempts to connect to a peer that neither refuses nor responds. After that, the election
/// timeout decides.
const PROBES_MAX: u32 = 5;
/// How long one attempt may take.
const PROBE_TIMEOUT: Duration = Duration::from_millis(200);
/// Pause between attempts.
const PROBE_PAUSE: Duration = Duration::from_millis(10);
/// The delay between the first election attempts of two followers, so that they do not split the vote. A
/// first attempt often fails: the other follower has not revoked its lease yet, or has the longer log. A
/// pre-vote changes nothing, so a retry can follow soon.
const STAGGER_MIN: Duration = Duration::from_millis(5);
/// The delay backs off exponentially up to this, for slow networks. It jumps to this once a follower asks for
/// real votes, which have to be synced.
const STAGGER_MAX: Duration = Duration::from_millis(40);
/// The minimum delay for each group on the node, because a node's elections queue behind each other. Earlier
/// attempts would only lengthen that queue, and split votes.
const STAGGER_PER_GROUP: Duration = Duration::from_micros(250);

/// Watches every peer that a group of this node has a replica on, until `stop`.
pub(crate) async fn watch_peers(groups: Arc<Groups>, stop: CancellationToken) {
    let watched: Arc<Mutex<BTreeMap<String, CancellationToken>>> = Arc::default();
    let mut pause = Duration::ZERO;
    while stop.run_until_cancelled(sleep_about(pause)).await.is_some() {
        pause = groups.survey_pause(MEMBERS_INTERVAL);
        let peers = groups.peer_addresses();
        groups.connections().retain(|address| peers.contains(address));
        let mut watched = watched.lock();
        watched.retain(|address, watch| {
            let keep = peers.contains(address);
            if !keep {
                watch.cancel();
            }
            keep
        });
        for address in peers {
            watched.entry(address.clone()).or_insert_with(|| {
                let watch = stop.child_token();
                let groups = Arc::clone(&groups);
                let ended = watch.clone();
                runtime::spawn(async move { ended.run_until_cancelled(watch_peer(&groups, &address)).await });
                watch
            });
        }
    }
}

async fn watch_peer(groups: &Arc<Groups>, address: &str) {
    let request = || v1::WatchRequest { cluster_id: groups.cluster().to_bytes().to_vec().into() };
    loop {
        let peer = groups.connections().to(address);
        let mut control = peer.control.clone();
        let broken = match control.watch(request()).await {
            Ok(call) => {
                *peer.watch.lock() = WatchState::Open;
                let mut responses = call.into_inner();
                let (state, broken) = loop {
                    match responses.message().await {
                        Ok(Some(_)) => {}
                        Ok(None) => break (WatchState::Closed, None),
                        Err(status) => break (WatchState::BrokeAt(Instant::now()), Some(status)),
                    }
                };
                *peer.watch.lock() = state;
                broken
            }
            // The call was never established, so nothing broke.
            Err(status) => {
                if is_refused(&status) {
                    *peer.watch.lock() = WatchState::Closed;
                }
                None
            }
        };
        if let Some(status) = broken
            && is_process_gone(groups, address).await
        {
            tracing::warn!(peer = address, %status, "a peer's process is gone");
            groups.replace_leaders_at(address);
        }
        tokio::time::sleep(WATCH_PAUSE).await;
    }
}

/// True when a new connection is refused, because nobody listens there.
pub(crate) async fn is_process_gone(groups: &Groups, address: &str) -> bool {
    let cluster_id = groups.cluster().to_bytes().to_vec();
    for _ in 0..PROBES_MAX {
        let mut probe = groups.connections().probe(address);
        let ping = probe.ping(v1::PingRequest { cluster_id: cluster_id.clone().into() });
        match tokio::time::timeout(PROBE_TIMEOUT, ping).await {
            Ok(Ok(_)) => return false,
            Ok(Err(status)) if is_refused(&status) => return true,
            // The connection was reset while the process was ending, or it is slow: retry.
            Ok(Err(_)) | Err(_) => {}
        }
        tokio::time::sleep(PROBE_PAUSE).await;
    }
    false
}

/// Whether a call failed because the connection was refused.
fn is_refused(status: &Status) -> bool {
    let mut cause = status.source();
    while let Some(error) = cause {
        if error
            .downcast_ref::<io::Error>()
            .is_some_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
        {
            return true;
        }
        cause = error.source();
    }
    false
}

/// Tries to replace a leader whose process is gone. This node has `group_count` groups.
pub(crate) async fn replace_leader(group: Arc<Group>, address: String, group_count: u32) {
    let Some(Candidacy { vote, rank, followers }) = candidacy(&group, &address).await else { return };
    // A transfer of leadership to the dead leader itself has only one effect: it ends the lease of the vote
    // that this replica gave it.
    let withdraw = TransferLeaderRequest::new(vote, vote.leader_id.voted_for, None);
    if group.raft().handle_transfer_leader(withdraw).await.is_err() {
        return;
    }
    group.sleep.withdraw(vote);
    // The other followers notice at different times, so this one retries until the election timeout takes
    // over anyway. Followers pause for different times, so that two which have split the vote do not collide
    // again.
    let until = Instant::now() + group.options().election_max * 2;
    let mut stagger = STAGGER_MIN.max(STAGGER_PER_GROUP * group_count);
    let stagger_max = STAGGER_MAX.max(stagger);
    tokio::time::sleep(stagger * rank).await;
    let mut last_seen = vote;
    while Instant::now() < until {
        let Some(now) = current_vote(&group).await else { return };
        if now.committed && now != vote {
            return;
        }
        // A follower that has asked for votes since the last attempt gets this round.
        if now == last_seen {
            // With a pre-vote: without a majority that withdrew too, not even the term changes.
            if group.raft().trigger().elect(true).await.is_err() {
                return;
            }
        } else {
            last_seen = now;
            stagger = stagger_max;
        }
        tokio::time::sleep(stagger * (followers + rank)).await;
        stagger = (stagger * 2).min(stagger_max);
    }
}

/// What a follower needs to know to succeed a dead leader.
struct Candidacy {
    /// The vote for that leader.
    vote: Vote,
    /// This replica's rank among the voters that may succeed the leader.
    rank: u32,
    /// Number of these voters.
    followers: u32,
}

/// `None` if this group is not led from `address`, or this replica is no follower that votes.
async fn candidacy(group: &Group, address: &str) -> Option<Candidacy> {
    let vote = current_vote(group).await?;
    let leader = vote.leader_id.voted_for;
    let metrics = group.raft().metrics().borrow_watched().clone();
    let members = metrics.membership_config.membership();
    let is_led_there =
        vote.committed && members.get_node(&leader).is_some_and(|peer| peer.address == address);
    if !is_led_there || metrics.state != ServerState::Follower {
        return None;
    }
    let followers: Vec<u64> = members.voter_ids().filter(|voter| *voter != leader).collect();
    let rank = followers.iter().position(|voter| *voter == group.replica())?;
    Some(Candidacy { vote, rank: u32::try_from(rank).ok()?, followers: u32::try_from(followers.len()).ok()? })
}

async fn current_vote(group: &Group) -> Option<Vote> {
    group.raft().with_raft_state(|state| *state.vote_ref()).await.ok()
}
