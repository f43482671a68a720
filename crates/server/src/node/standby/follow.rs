//! Polls each *source* (a node of the first region, or a sibling) for its log positions and for entries.
//!
//! A source sends only entries that continue the replica's log, so it is safe to fetch from any of them.
//!
//! Invariant: a replica accepts nothing from the first region after the promotion order, and nothing from any
//! source after the decision.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::join_all;
use phalanx_levels::LEVEL;
use phalanx_proto::raft::v1::region_client::RegionClient;
use phalanx_proto::raft::v1::{
    FollowRequest, FollowResponse, FollowedEntries, ReplicaPosition, WantedEntries,
};
use phalanx_state_machine::ids::NodeId;
use tokio::sync::{Notify, Semaphore, oneshot};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::lag::SourceReport;
use super::replicas::StandbyReplica;
use super::state::{StandbyState, dial};
use super::{StandbyError, layout, order};
use crate::control::placement::catalog_watch::nodes_of;
use crate::platform;
use crate::routing::standbys::RESPONSE_BYTES_MAX;

/// Interval between polls of a source that has no further entries.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Timeout of a poll, whose response may be megabytes long. Keepalives detect a dead connection sooner.
const POLL_DEADLINE: Duration = Duration::from_secs(30);
/// Interval between checks for nodes that have joined or left the first region.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(1);
/// How long discovery waits for the configured addresses to respond. See [`waits_for_seeds`].
const SEEDS_WAIT: Duration = Duration::from_secs(30);
/// Maximum number of snapshots that a node receives concurrently.
const COPIES_MAX: usize = 2;
/// Delay before a failed snapshot transfer is retried.
const COPY_RETRY: Duration = Duration::from_secs(1);

struct Source {
    state: Arc<StandbyState>,
    address: String,
    client: RegionClient,
    sibling: Option<NodeId>,
    /// The id of the node at this address, or 0 before its first response.
    node: AtomicU64,
    /// Cancelled when replicas must stop accepting data from this source.
    cut_off: CancellationToken,
    copies: Arc<Semaphore>,
    /// Triggers the next poll immediately, because the source has more entries than it has sent.
    has_more: Notify,
}

/// The sources in the configuration: the siblings, and the addresses in `cluster.standby_of`.
fn configured_sources(state: &Arc<StandbyState>, copies: &Arc<Semaphore>) -> Vec<Arc<Source>> {
    let siblings = state.config.members().into_iter().filter(|member| member.id != state.config.node.id);
    let siblings = siblings.map(|member| Source::new(state, &member.peer, Some(member.id), copies));
    let first_region =
        state.config.standby_sources().map(|address| Source::new(state, address, None, copies));
    siblings.chain(first_region).collect()
}

/// Waits until a source has identified the cluster to follow. Returns `false` if the siblings were promoted
/// before this disk joined them.
pub(super) async fn find_cluster(state: &Arc<StandbyState>) -> Result<bool, StandbyError> {
    let sources = configured_sources(state, &Arc::new(Semaphore::new(0)));
    while state.record().layout.is_none() {
        let statuses = state.peer_statuses().await;
        if statuses.values().any(|node| node.is_member) {
            return Ok(false);
        }
        if statuses.values().all(|node| node.promoted_cluster_id.is_empty()) {
            let responses = join_all(sources.iter().map(|source| source.ask(&[], Vec::new(), None))).await;
            if let Some(response) = responses.iter().flatten().next() {
                state.change_record(|record| record.layout = Some(layout::new(&state.config, response)))?;
                break;
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    tracing::info!(of = state.config.cluster.standby_of, "runs as a standby");
    Ok(true)
}

/// Polls the configured sources, and all other nodes that are listed in the replicated catalog.
pub(super) async fn run(state: &Arc<StandbyState>) -> Infallible {
    let copies = Arc::new(Semaphore::new(COPIES_MAX));
    let configured = configured_sources(state, &copies);
    let mut tasks = JoinSet::new();
    for source in &configured {
        tasks.spawn(Arc::clone(source).keep_polling().boxed());
    }
    let mut discovered: BTreeMap<String, DropGuard> = BTreeMap::new();
    let started = Instant::now();
    loop {
        tokio::time::sleep(DISCOVERY_INTERVAL).await;
        let seeds = || configured.iter().filter(|source| source.sibling.is_none());
        let mut nodes = state.read_catalog(nodes_of).unwrap_or_default();
        let silent_seeds = seeds().filter(|seed| seed.node.load(Ordering::Relaxed) == 0).count();
        if waits_for_seeds(silent_seeds, nodes.len(), started.elapsed()) {
            nodes.clear();
        }
        nodes.retain(|row| seeds().all(|seed| seed.node.load(Ordering::Relaxed) != row.node));
        nodes.retain(|row| seeds().all(|seed| seed.address != row.peer_address));
        discovered.retain(|address, _| nodes.iter().any(|row| row.peer_address == *address));
        for row in nodes {
            discovered.entry(row.peer_address).or_insert_with_key(|address| {
                let source = Source::new(state, address, None, &copies);
                let guard = source.cut_off.clone().drop_guard();
                tasks.spawn(source.keep_polling().boxed());
                guard
            });
        }
        while tasks.try_join_next().is_some() {}
    }
}

/// Whether to postpone dialling the addresses in the catalog. A seed (an address in `cluster.standby_of`) may
/// be the only route to its node, and only its first response tells which node that is. The wait is bounded,
/// because all configured nodes may have been replaced.
fn waits_for_seeds(silent_seeds: usize, nodes: usize, waited: Duration) -> bool {
    silent_seeds >= nodes && waited < SEEDS_WAIT
}

impl Source {
    fn new(
        state: &Arc<StandbyState>,
        address: &str,
        sibling: Option<NodeId>,
        copies: &Arc<Semaphore>,
    ) -> Arc<Self> {
        Arc::new(Self {
            state: Arc::clone(state),
            address: address.to_owned(),
            client: dial(&state.platform, address),
            sibling,
            node: AtomicU64::new(0),
            cut_off: if sibling.is_some() { &state.stop } else { &state.ordered }.child_token(),
            copies: Arc::clone(copies),
            has_more: Notify::new(),
        })
    }

    async fn ask(
        &self,
        own: &[ReplicaPosition],
        wanted: Vec<WantedEntries>,
        lag_ms: Option<u64>,
    ) -> Option<FollowResponse> {
        let request = FollowRequest {
            cluster_id: self.state.layout().cluster_id,
            level: LEVEL,
            node: self.state.config.node.id,
            peer_address: self.state.config.peer_address(),
            lag_ms,
            wanted,
            held: own.iter().map(entries_after).collect(),
        };
        let why = match tokio::time::timeout(POLL_DEADLINE, self.client.clone().follow(request)).await {
            Ok(Ok(response)) => {
                self.state.failures.lock().remove(&self.address);
                self.node.store(response.get_ref().node, Ordering::Relaxed);
                return Some(response.into_inner());
            }
            Ok(Err(error)) if error.code() == tonic::Code::Unimplemented => {
                "it runs an older version, or this is not its peer address".to_owned()
            }
            Ok(Err(error)) => error.message().to_owned(),
            Err(_) => "no response in time".to_owned(),
        };
        if self.state.failures.lock().insert(self.address.clone(), why.clone()).is_none() {
            tracing::warn!(address = self.address, why, "this standby failed to poll a node");
        }
        None
    }

    async fn keep_polling(self: Arc<Self>) {
        let mut round_trip_ms = 0;
        let mut round = 0;
        while !self.cut_off.is_cancelled() {
            let next_poll = Instant::now() + POLL_INTERVAL;
            let asked_ms = self.state.now_ms();
            // The lag grows while the request is in transit.
            let lag_ms = self.state.own_lag().lag_ms.map(|lag_ms| lag_ms + round_trip_ms);
            let own = self.state.positions();
            let mut wanted = self.wanted(&own);
            // Round-robin, so that one busy group cannot fill every response.
            round = (round + 1) % wanted.len().max(1);
            wanted.rotate_left(round);
            if let Some(response) = self.ask(&own, wanted, lag_ms).await {
                round_trip_ms = self.state.now_ms().abs_diff(asked_ms);
                self.take(&own, response, asked_ms).await;
            }
            let _ = tokio::time::timeout_at(next_poll, self.has_more.notified()).await;
        }
        self.state.failures.lock().remove(&self.address);
    }

    fn replica(&self, group: u64) -> Option<Arc<StandbyReplica>> {
        self.state.replicas.lock().get(&group).cloned()
    }

    fn wanted(&self, own: &[ReplicaPosition]) -> Vec<WantedEntries> {
        let is_supplied = |position: &&ReplicaPosition| {
            self.replica(position.group).is_some_and(|replica| {
                replica.intake.try_lock().is_ok()
                    && replica.supplier(&self.state).as_ref() == Some(&self.address)
            })
        };
        own.iter().filter(is_supplied).map(entries_after).collect()
    }

    /// Processes a poll's response. `own` holds this node's positions from before the request.
    async fn take(self: &Arc<Self>, own: &[ReplicaPosition], mut response: FollowResponse, asked_ms: i64) {
        let received_ms = self.state.now_ms();
        let own_of = |group: u64| own.binary_search_by_key(&group, |one| one.group).ok().map(|at| &own[at]);
        for position in &response.positions {
            // If the replica was recreated since the request, the response is about its predecessor.
            let Some(replica) = self.replica(position.group).filter(|one| one.added_ms < asked_ms) else {
                continue;
            };
            let group = self.state.group(position.group);
            let own_position = own_of(position.group).map_or((0, 0), |own| (own.term, own.next_index));
            let report = SourceReport {
                position: position.clone(),
                sibling: self.sibling,
                asked_ms,
                received_ms,
                own_position,
            };
            let mut lag = replica.lag.lock();
            lag.observe(&self.address, report, &|index| group.as_ref()?.digest_before(index));
            if self.state.ordered.is_cancelled() {
                lag.yield_to_siblings(self.state.config.node.id);
            }
        }
        let bytes: usize =
            response.entries.iter().flat_map(|one| &one.entries).map(|entry| entry.body.len()).sum();
        let followed = std::mem::take(&mut response.entries).into_iter();
        let stored = followed.filter_map(|one| Some(self.store(own_of(one.group)?, one, &response)));
        // A full response omits other groups, whose entries may be the ones that these are waiting for.
        if join_all(stored).await.contains(&Some(())) && bytes >= RESPONSE_BYTES_MAX {
            self.has_more.notify_one();
        }
    }

    /// Records a replica's failure for `cluster status`, or clears it after a success.
    fn note_outcome<T>(&self, group_id: u64, outcome: Result<T, tonic::Status>) -> Option<T> {
        let subject = format!("group {group_id}");
        let mut failures = self.state.failures.lock();
        let was_failing = failures.remove(&subject).is_some();
        if let Err(error) = &outcome {
            failures.insert(subject, error.message().to_owned());
            if !was_failing {
                tracing::warn!(
                    group_id,
                    why = error.message(),
                    "a standby replica failed to store replicated data"
                );
            }
        }
        outcome.ok()
    }

    /// Stores a group's fetched entries, or starts a snapshot transfer if the source has sent none. `asked`
    /// is the replica's position at the time of the request. Returns `Some` if entries are waiting for
    /// another group.
    async fn store(
        self: &Arc<Self>,
        asked: &ReplicaPosition,
        followed: FollowedEntries,
        response: &FollowResponse,
    ) -> Option<()> {
        let FollowedEntries { group: group_id, entries } = followed;
        let position = response.positions.iter().find(|position| position.group == group_id)?.clone();
        let replica = self.replica(group_id)?;
        let intake = Arc::clone(&replica.intake).try_lock_owned().ok()?;
        if self.cut_off.is_cancelled() || self.state.record().decision.is_some() {
            return None;
        }
        let group = self.state.group(group_id)?;
        // Another source may have advanced the replica since the request, possibly with a divergent history.
        let now = group.position();
        if (now.next_index, now.digest) != (asked.next_index, asked.digest) {
            return None;
        }
        if !entries.is_empty() {
            // Entries that wait for another shard must not block the polls that fetch that shard's entries.
            // The intake lock limits each replica to one buffered response.
            let (waits, is_waiting) = oneshot::channel();
            let source = Arc::clone(self);
            platform::spawn(async move {
                let mut waits = Some(waits);
                let on_wait = || _ = waits.take().map(|waits| waits.send(()));
                let followed = order::follow(&source.state, &replica, &group, entries, on_wait).await;
                drop(intake);
                let reached = source.note_outcome(group_id, followed);
                if reached
                    .is_some_and(|next_index| now.next_index < next_index && next_index < position.next_index)
                {
                    source.has_more.notify_one();
                }
            });
            return is_waiting.await.ok();
        }
        let permit = Arc::clone(&self.copies).try_acquire_owned().ok()?;
        let source = Arc::clone(self);
        platform::spawn(async move {
            let _held = (intake, permit);
            let copied = group.follow_by_copy(&source.address, &position, &source.cut_off).await;
            if source.note_outcome(group_id, copied).is_none() {
                source.cut_off.run_until_cancelled(tokio::time::sleep(COPY_RETRY)).await;
            }
            if let Ok(next_index) = group.follow(Vec::new()).await {
                if next_index != now.next_index {
                    replica.lag.lock().forget_lag();
                }
                replica.advance(&source.state, &group, next_index);
            }
        });
        None
    }
}

fn entries_after(position: &ReplicaPosition) -> WantedEntries {
    WantedEntries { group: position.group, from_index: position.next_index, digest: position.digest }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_addresses_in_the_catalog_are_tried_when_no_configured_one_answers() {
        assert!(waits_for_seeds(3, 3, Duration::ZERO));
        assert!(!waits_for_seeds(3, 3, SEEDS_WAIT));
        assert!(!waits_for_seeds(1, 3, Duration::ZERO));
    }
}
