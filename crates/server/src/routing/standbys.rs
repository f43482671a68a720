//! What a node knows of the standby nodes that follow its cluster, and what it sends them.
//!
//! Each standby has a record in the catalog, so that one which falls silent is missed after a restart, too.
//! Invariant: the lag that is shown here is never less than the real one.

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

/// Most standby nodes whose lag is kept.
const STANDBYS_MAX: usize = 256;
/// Entries in one response, bytes. The last entry may exceed it.
pub(crate) const RESPONSE_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Largest message of the service `Region`, bytes: the inventory of a million queues.
pub(crate) const MESSAGE_BYTES_MAX: usize = 1024 * 1024 * 1024;
/// Longest wait for standbys, ms. One that lags by more cannot be waited for.
const WAIT_MS_MAX: u64 = 10_000;
const WAIT_POLL: Duration = Duration::from_millis(50);
/// Time that the catalog has to store the record of a standby.
const RECORD_DEADLINE: Duration = Duration::from_secs(1);
/// Pause before a record that was not stored is proposed again.
const RECORD_RETRY: Duration = Duration::from_secs(5);
/// A standby that runs has told its lag this long after the start of a node.
const FIRST_CALL_MAX: Duration = Duration::from_secs(10);
const NAMESPACE: &str = "default";

/// See the module.
pub struct Standbys {
    /// Holds the promotion, if this node was a standby itself.
    pub(crate) file: StandbyFile,
    clock: Arc<dyn Clock>,
    started_at: Duration,
    /// By peer address.
    reports: Mutex<BTreeMap<String, LagReport>>,
}

#[derive(Default)]
struct LagReport {
    lag_ms: Option<u64>,
    received_at: Duration,
    next_record_at: Duration,
}

impl LagReport {
    fn lag_ms_at(&self, now: Duration) -> Option<u64> {
        Some(self.lag_ms?.saturating_add(now.saturating_sub(self.received_at).as_millis() as u64))
    }
}

impl Standbys {
    pub(crate) fn new(file: StandbyFile, clock: Arc<dyn Clock>) -> Self {
        Self { file, started_at: clock.monotonic(), clock, reports: Mutex::default() }
    }

    /// Returns whether the record of the standby is to be checked.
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

/// Takes note of a standby's call. The catalog's leader gives it a record if it has none.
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

/// The standbys of this cluster. Records that came with a backup or a promotion name another one.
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

/// The addresses of the standbys that have not called this node for so long, or since its start.
pub(crate) fn silent_for(state: &NodeState, span: Duration) -> Vec<String> {
    let addresses: Vec<String> = list(state).into_iter().map(|node| node.peer_address).collect();
    let (now, reports) = (state.clock.monotonic(), state.standbys.reports.lock());
    let is_silent = |address: &String| reports.get(address).is_none_or(|last| last.received_at + span <= now);
    addresses.into_iter().filter(is_silent).collect()
}

/// What is wrong with the standbys. Only the catalog's leader says it, so that it is said once.
pub(crate) fn condition(state: &NodeState) -> Option<NodeCondition> {
    if !state.catalog().is_leader() || state.clock.monotonic() < state.standbys.started_at + FIRST_CALL_MAX {
        return None;
    }
    let lagging = list(state).into_iter().filter(|node| node.lag_ms.is_none_or(|ms| ms > STANDBY_LAG_MS_MAX));
    let addresses: Vec<String> = lagging.map(|node| node.peer_address).collect();
    (!addresses.is_empty())
        .then(|| NodeCondition::of_node(ConditionKind::StandbyLags).with_details(&addresses.join(", ")))
}

/// The largest lag of the standbys; `None` if there are none.
///
/// # Errors
/// One lags by too much for a move of a queue to end.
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

/// Waits until all standbys have what is confirmed by now. Fails like [`check_lag_ms`].
pub(crate) async fn wait_until_current(state: &NodeState) -> Result<(), tonic::Status> {
    let began = state.clock.monotonic();
    loop {
        let waited_ms = state.clock.monotonic().saturating_sub(began).as_millis() as u64;
        if check_lag_ms(state)? < Some(waited_ms) {
            return Ok(());
        }
        tokio::time::sleep(WAIT_POLL).await;
    }
}

/// Notes in each position whether the caller's replica has another past than this node's.
pub(crate) fn compare_pasts(groups: &Groups, held: &[WantedEntries], positions: &mut [ReplicaPosition]) {
    let differs = |one: &&WantedEntries| {
        let own_digest = groups.get(one.group).and_then(|replica| replica.digest_before(one.from_index));
        own_digest.zip(one.digest).is_some_and(|(own, other)| own != other)
    };
    let others: BTreeSet<u64> = held.iter().filter(differs).map(|one| one.group).collect();
    positions.iter_mut().for_each(|position| position.has_other_past = others.contains(&position.group));
}

/// The wanted entries, as far as they fit into one response.
pub(crate) async fn read_entries(groups: &Groups, wanted: &[WantedEntries]) -> Vec<FollowedEntries> {
    let mut room_bytes = RESPONSE_BYTES_MAX;
    let mut found = Vec::new();
    for &WantedEntries { group, from_index, digest } in wanted {
        let Some(replica) = groups.get(group).filter(|_| room_bytes > 0) else { continue };
        let own_digest = replica.digest_before(from_index);
        if digest.is_some() && own_digest != digest {
            let needs_copy = own_digest.is_none() && from_index < replica.position().next_index;
            found.extend(needs_copy.then(|| FollowedEntries { group, entries: Vec::new() }));
        } else if let Some(entries) = replica.applied_entries(from_index, room_bytes).await {
            room_bytes = room_bytes.saturating_sub(entries.iter().map(|entry| entry.body.len()).sum());
            found.push(FollowedEntries { group, entries });
        }
    }
    found
}

/// Refuses a caller that would not understand all entries. Call it after they were read.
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
