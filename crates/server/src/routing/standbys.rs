//! The primary cluster's side of standby replication: tracks the lag of the standby nodes, and serves them
//! log entries.
//!
//! Standbys are not Raft members. They poll for applied entries, and report their lag with each request.
//!
//! Each standby has a record in the catalog, so that a silent standby is still reported after a restart.
//! Invariant: the lag that is shown here is never less than the real lag.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_proto::health::{ConditionKind, NodeCondition, STANDBY_LAG_MS_MAX};
use phalanx_proto::raft::v1::{FollowRequest, FollowedEntries, ReplicaPosition, WantedEntries};
use phalanx_proto::{STANDBY_RECORD_KIND, v1};
use phalanx_raft::{Group, Groups};
use phalanx_state_machine::catalog::records::RecordSelection;
use phalanx_state_machine::command::{Command, CommandKind, PutRecord};

use crate::identity::standby::StandbyFile;
use crate::platform::clock::Clock;
use crate::routing::node_state::NodeState;

/// Maximum number of standby nodes whose lag is tracked.
const STANDBYS_MAX: usize = 256;
/// Maximum size of the entries in one response, bytes. The last entry may exceed it.
pub(crate) const RESPONSE_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Largest message of the service `Region`, bytes: the inventory of a million queues.
pub(crate) const MESSAGE_BYTES_MAX: usize = 1024 * 1024 * 1024;
/// The largest lag for which [`wait_until_current`] waits, ms. With a larger lag it fails.
const WAIT_MS_MAX: u64 = 10_000;
const WAIT_POLL: Duration = Duration::from_millis(50);
/// Timeout for storing the record of a standby in the catalog.
const RECORD_DEADLINE: Duration = Duration::from_secs(1);
/// Delay before a record that was not stored is proposed again.
const RECORD_RETRY: Duration = Duration::from_secs(5);
/// Grace period after a node's start, within which every running standby has reported its lag.
const FIRST_CALL_MAX: Duration = Duration::from_secs(10);
const NAMESPACE: &str = "default";

/// The lag reports that this node has received from standby nodes.
pub struct Standbys {
    /// Holds the promotion, if this node was a standby itself.
    pub(crate) file: StandbyFile,
    clock: Arc<dyn Clock>,
    started_at: Duration,
    /// The last report of each standby, keyed by its peer address.
    reports: Mutex<BTreeMap<String, LagReport>>,
}

#[derive(Default)]
struct LagReport {
    lag_ms: Option<u64>,
    received_at: Duration,
    /// The earliest time at which the standby's record is checked again.
    next_record_at: Duration,
}

impl LagReport {
    /// The reported lag plus the age of the report, since the standby may have made no progress meanwhile.
    fn lag_ms_at(&self, now: Duration) -> Option<u64> {
        Some(self.lag_ms?.saturating_add(now.saturating_sub(self.received_at).as_millis() as u64))
    }
}

impl Standbys {
    pub(crate) fn new(file: StandbyFile, clock: Arc<dyn Clock>) -> Self {
        Self { file, started_at: clock.monotonic(), clock, reports: Mutex::default() }
    }

    /// Stores the lag that a standby reports. Returns whether its record in the catalog is due to be checked.
    fn note(&self, request: &FollowRequest, leads_catalog: bool) -> bool {
        let now = self.clock.monotonic();
        let mut reports = self.reports.lock();
        if reports.len() >= STANDBYS_MAX {
            let oldest = reports.values().map(|report| report.received_at).min();
            reports.retain(|_, report| Some(report.received_at) != oldest);
        }
        let report = reports.entry(request.peer_address.clone()).or_default();
        report.lag_ms = request.lag_ms;
        report.received_at = now;
        let is_due = leads_catalog && report.next_record_at <= now;
        if is_due {
            report.next_record_at = now + RECORD_RETRY;
        }
        is_due
    }
}

/// Records a standby's poll. The catalog's leader also creates the standby's record if it has none.
pub(crate) async fn note_call(state: &NodeState, request: &FollowRequest) {
    let is_caller =
        |known: &v1::StandbyNode| known.peer_address == request.peer_address && known.node == request.node;
    if !state.standbys.note(request, state.catalog().is_leader()) || list(state).iter().any(is_caller) {
        return;
    }
    let put = PutRecord {
        namespace: NAMESPACE.to_owned(),
        kind: STANDBY_RECORD_KIND.to_owned(),
        key: request.peer_address.clone(),
        value: format!("{} {}", state.cluster(), request.node).into(),
        ..PutRecord::default()
    };
    let stored = state.catalog().batcher.submit(Command::from(CommandKind::PutRecord(put)));
    let outcome = tokio::time::timeout(RECORD_DEADLINE, stored).await;
    tracing::info!(address = request.peer_address, ?outcome, "a new standby node follows this cluster");
}

/// Lists the standbys of this cluster. Records that came with a backup or a promotion name another cluster,
/// and are skipped.
pub(crate) fn list(state: &NodeState) -> Vec<v1::StandbyNode> {
    let selection = RecordSelection {
        namespace: NAMESPACE.to_owned(),
        kind: STANDBY_RECORD_KIND.to_owned(),
        prefix: String::new(),
    };
    let cluster = format!("{} ", state.cluster());
    let now = state.clock.monotonic();
    state.catalog().group.read(|machine| {
        let reports = state.standbys.reports.lock();
        let rows = machine.catalog_state().into_iter().flat_map(|all| all.list_records(&selection, None));
        let nodes = rows.filter_map(|(_, row)| {
            Some(v1::StandbyNode {
                node: std::str::from_utf8(&row.value).ok()?.strip_prefix(&cluster)?.parse().ok()?,
                peer_address: row.key.clone(),
                lag_ms: reports.get(&row.key).and_then(|report| report.lag_ms_at(now)),
            })
        });
        nodes.take(STANDBYS_MAX).collect()
    })
}

/// The addresses of the standbys that have not polled this node within `span`, or never since its start.
pub(crate) fn silent_for(state: &NodeState, span: Duration) -> Vec<String> {
    let addresses: Vec<String> = list(state).into_iter().map(|node| node.peer_address).collect();
    let now = state.clock.monotonic();
    let reports = state.standbys.reports.lock();
    let is_silent = |address: &String| reports.get(address).is_none_or(|last| last.received_at + span <= now);
    addresses.into_iter().filter(is_silent).collect()
}

/// The health condition for lagging standbys. Only the catalog's leader reports it, so that it appears once.
pub(crate) fn condition(state: &NodeState) -> Option<NodeCondition> {
    if !state.catalog().is_leader() || state.clock.monotonic() < state.standbys.started_at + FIRST_CALL_MAX {
        return None;
    }
    let lagging = list(state).into_iter().filter(|node| node.lag_ms.is_none_or(|ms| ms > STANDBY_LAG_MS_MAX));
    let addresses: Vec<String> = lagging.map(|node| node.peer_address).collect();
    (!addresses.is_empty())
        .then(|| NodeCondition::of_node(ConditionKind::StandbyLags).with_details(&addresses.join(", ")))
}

/// Returns the largest lag of the standbys, or `None` if there are no standbys.
///
/// # Errors
/// If a standby lags too much for a move of a queue to finish, or its lag is unknown.
pub(crate) fn check_lag_ms(state: &NodeState) -> Result<Option<u64>, tonic::Status> {
    let nodes = list(state);
    match nodes.iter().find(|node| node.lag_ms.is_none_or(|lag_ms| lag_ms > WAIT_MS_MAX)) {
        None => Ok(nodes.iter().filter_map(|node| node.lag_ms).max()),
        Some(v1::StandbyNode { peer_address, .. }) => Err(crate::status::new(
            crate::status::Reason::Invalid,
            format!(
                "queues do not move while the standby {peer_address} lags: try again later, or if it is \
                 gone for good, run `phalanx cluster forget-standby`"
            ),
        )),
    }
}

/// Waits until all standbys have caught up with everything confirmed before this call. Fails like
/// [`check_lag_ms`].
pub(crate) async fn wait_until_current(state: &NodeState) -> Result<(), tonic::Status> {
    let began = state.clock.monotonic();
    loop {
        let waited_ms = state.clock.monotonic().saturating_sub(began).as_millis() as u64;
        // A lag below the time waited means that the standbys have passed the moment of this call. Without
        // standbys the lag is `None`, which is less than any `Some`.
        if check_lag_ms(state)? < Some(waited_ms) {
            return Ok(());
        }
        tokio::time::sleep(WAIT_POLL).await;
    }
}

/// Marks each position at which the standby's replica has diverged from this node's, by comparing their
/// digests.
pub(crate) fn compare_pasts(groups: &Groups, held: &[WantedEntries], positions: &mut [ReplicaPosition]) {
    let differs = |one: &&WantedEntries| {
        let own_digest = groups.get(one.group).and_then(|replica| replica.digest_before(one.from_index));
        own_digest.zip(one.digest).is_some_and(|(own, other)| own != other)
    };
    let others: BTreeSet<u64> = held.iter().filter(differs).map(|one| one.group).collect();
    positions.iter_mut().for_each(|position| position.has_other_past = others.contains(&position.group));
}

/// Reads the requested entries, as many as fit into one response.
pub(crate) async fn read_entries(groups: &Groups, wanted: &[WantedEntries]) -> Vec<FollowedEntries> {
    let mut room_bytes = RESPONSE_BYTES_MAX;
    let mut found = Vec::new();
    for &WantedEntries { group, from_index, digest } in wanted {
        let Some(replica) = groups.get(group).filter(|_| room_bytes > 0) else { continue };
        let own_digest = replica.digest_before(from_index);
        if digest.is_some() && own_digest != digest {
            // The standby is behind the digests that this node still has. An empty list tells it to copy the
            // replica.
            let needs_copy = own_digest.is_none() && from_index < replica.position().next_index;
            found.extend(needs_copy.then(|| FollowedEntries { group, entries: Vec::new() }));
        } else if let Some(entries) = replica.applied_entries(from_index, room_bytes).await {
            room_bytes = room_bytes.saturating_sub(entries.iter().map(|entry| entry.body.len()).sum());
            found.push(FollowedEntries { group, entries });
        }
    }
    found
}

/// Rejects a standby whose feature level is too low for some entries. Call it after reading the entries,
/// since the level may rise meanwhile.
pub(crate) fn check_level(groups: &Groups, request: &FollowRequest) -> Result<(), tonic::Status> {
    let level_of = |group: &Arc<Group>| {
        group.read(|machine| machine.catalog_state().map_or(machine.level(), |catalog| catalog.level()))
    };
    match groups.all().iter().map(level_of).max() {
        Some(level) if level > request.level => Err(crate::status::invalid(
            "level",
            format!("the cluster uses feature level {level}: start a newer version on the standby"),
        )),
        _ => Ok(()),
    }
}
