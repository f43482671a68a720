//! Fast failover when a peer's process dies.
//!
//! A follower notices a silent leader only after the election timeout. But when a process is killed, the
//! kernel resets its connections and refuses new ones. So each node keeps a streaming call open to every
//! peer. If that call breaks *and* a new connection is refused, the process is gone. Each follower of a
//! leader on that node then revokes its lease, and starts a pre-vote. It wins only if a majority has revoked
//! the lease as well, so one broken connection changes nothing.
//!
//! While the call is open, the node pings the peer to learn the cluster's [`Pace`](crate::Pace).
//!
//! Invariant: neither a clean end of the call nor a peer that still accepts connections ever starts an
//! election.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::error::Error as _;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use parking_lot::Mutex;
use phalanx_proto::raft::v1;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::groups::Groups;
use crate::idle_timer::sleep_about;
use crate::runtime;
use crate::transport::connections::{PeerConnection, WatchState};

/// How often the memberships are checked for peers to watch.
const MEMBERS_INTERVAL: Duration = Duration::from_millis(250);
/// Pause before watching a peer again.
const WATCH_PAUSE: Duration = Duration::from_millis(100);
/// The number of attempts to connect to a peer that neither refuses nor responds. After that, the election
/// timeout decides.
const PROBES_MAX: u32 = 5;
/// How long one attempt may take on a fast cluster.
const PROBE_TIMEOUT: Duration = Duration::from_millis(200);
/// Pause between attempts.
const PROBE_PAUSE: Duration = Duration::from_millis(10);
/// The pause between two pings of a peer.
const PING_INTERVAL: Duration = Duration::from_secs(1);
/// A ping without a response for this long is given up, and is no sample.
const PING_TIMEOUT: Duration = Duration::from_secs(3);
/// The delay between the first election attempts of two followers, so that they do not split the vote.
const STAGGER_MIN: Duration = Duration::from_millis(5);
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
                let ended = async {
                    loop {
                        match responses.message().await {
                            Ok(Some(_)) => {}
                            Ok(None) => break (WatchState::Closed, None),
                            Err(status) => break (WatchState::BrokeAt(Instant::now()), Some(status)),
                        }
                    }
                };
                let (state, broken) = tokio::select! {
                    ended = ended => ended,
                    never = measure(groups, &peer) => match never {},
                };
                *peer.watch.lock() = state;
                // The disk of a node that is gone delays nobody.
                *peer.sync_time.lock() = Duration::ZERO;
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
            revoke_leases(groups, address);
        }
        tokio::time::sleep(WATCH_PAUSE).await;
    }
}

/// Measures the round trips to a peer, asks it how slow its disk is, and keeps the call for appends open.
async fn measure(groups: &Groups, peer: &PeerConnection) -> Infallible {
    let ping = || async {
        let request = v1::PingRequest { cluster_id: groups.cluster().to_bytes().to_vec().into() };
        let response = tokio::time::timeout(PING_TIMEOUT, peer.control.clone().ping(request)).await;
        Some(response.ok()?.ok()?.into_inner())
    };
    loop {
        if let Some(response) = peer.round_trips.measure(ping).await {
            *peer.sync_time.lock() = Duration::from_micros(response.sync_time_us.into());
            // A new leader would otherwise spend two round trips on opening this call, during the failover.
            let _ = peer.appends.call(PING_TIMEOUT).await;
        }
        sleep_about(PING_INTERVAL).await;
    }
}

/// True when a new connection is refused, because nobody listens there.
pub(crate) async fn is_process_gone(groups: &Groups, address: &str) -> bool {
    let cluster_id = groups.cluster().to_bytes().to_vec();
    for _ in 0..PROBES_MAX {
        let mut probe = groups.connections().probe(address);
        let ping = probe.ping(v1::PingRequest { cluster_id: cluster_id.clone().into() });
        match tokio::time::timeout(groups.pace().allow_link(PROBE_TIMEOUT), ping).await {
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

/// Revokes the lease of every leader at `address`, whose process is gone.
fn revoke_leases(groups: &Groups, address: &str) {
    let stagger = STAGGER_MIN.max(STAGGER_PER_GROUP * groups.count() as u32);
    for group in groups.all() {
        let metrics = group.raft().server_metrics().borrow_watched().clone();
        let leader = metrics.membership_config.membership().get_node(&metrics.vote.leader_id.voted_for);
        if metrics.vote.committed && leader.is_some_and(|peer| peer.address == address) {
            group.revoke_lease(metrics.vote, Some(stagger));
        }
    }
}
