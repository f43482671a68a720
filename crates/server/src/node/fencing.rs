//! Fences a cluster whose standby region has been promoted: it stops as soon as either region reaches the
//! other.
//!
//! The new cluster keeps calling the addresses of the old one. The old cluster asks standbys that have
//! stopped polling whether they were promoted. At startup, a node asks all standbys before it serves.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join, join_all};
use phalanx_proto::raft::v1::region_client::RegionClient;
use phalanx_proto::raft::v1::{ReadPromotionRequest, ReplaceRequest, SurveyRequest};
use phalanx_proto::v1;
use prost::Message as _;

use super::OnFatal;
use super::platform::Platform;
use super::standby::{StandbyError, dial};
use crate::convert::id_bytes;
use crate::identity::read_id;
use crate::routing::node_state::NodeState;
use crate::routing::standbys;
use crate::routing::succession::{Predecessor, REPLACED_FILE, note_replacement, replacement_notice};

/// Timeout of a request to a node of the other region, which may be distant or busy. A dead node does not
/// delay startup by this much, because its connection fails within seconds.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long this node tries to notify the other nodes of its replaced cluster before it stops.
const NOTIFY_PEERS_TIMEOUT: Duration = Duration::from_millis(200);
/// Interval between calls to the same address.
const CALL_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between calls to a node that has confirmed. It may be restored from an earlier copy of its disk.
const REMINDER_INTERVAL: Duration = Duration::from_secs(30);
/// A standby that has not polled for this long is asked whether it was promoted.
const SILENCE_MIN: Duration = Duration::from_secs(1);

const REPLACED: StandbyError = StandbyError::Refused(
    "this cluster was replaced by its standby region, and serves no more. `phalanx cluster recover` saves \
     what its disks have; wipe them to make it a standby. To run both clusters, see \"The first region \
     stops\" in docs/operating/standby.md",
);

/// Rejects the disk of a replaced cluster. `names` lists the files in its data directory.
pub(super) fn check_disk(names: &[String]) -> Result<(), StandbyError> {
    if names.iter().any(|name| name == REPLACED_FILE) { Err(REPLACED) } else { Ok(()) }
}

/// The task that stops this node if its cluster was replaced, and stops the cluster that this one has
/// replaced.
pub(super) struct Fencing {
    state: Arc<NodeState>,
    platform: Platform,
    /// The connections to the standbys that were asked in the last round, by address.
    asked: BTreeMap<String, RegionClient>,
}

impl Fencing {
    /// Asks the standbys whether they were promoted, and fails if one was. Call it before the node serves.
    pub(super) async fn begin(state: &Arc<NodeState>, platform: &Platform) -> Result<Self, StandbyError> {
        let mut this = Self { state: Arc::clone(state), platform: platform.clone(), asked: BTreeMap::new() };
        state.catalog().group.read(|machine| find_predecessor(state, machine));
        this.ask_silent_standbys().await;
        if state.succession.successor.borrow().is_some() { Err(REPLACED) } else { Ok(this) }
    }

    /// Runs until the node stops.
    pub(super) async fn run(mut self, on_fatal: OnFatal) {
        let state = Arc::clone(&self.state);
        let platform = self.platform.clone();
        let mut successors = state.succession.successor.subscribe();
        let asking = async {
            loop {
                phalanx_raft::sleep_about(CALL_INTERVAL).await;
                self.ask_silent_standbys().await;
            }
        };
        let successor = tokio::select! {
            biased;
            () = state.stop.cancelled() => None,
            found = successors.wait_for(Option::is_some) => found.ok().and_then(|found| found.clone()),
            ((), ()) = join(asking, stop_predecessor(&state, &platform)) => None,
        };
        let Some(successor) = successor else { return };
        // Notify the other nodes, because the other region may be unable to reach any node but this one.
        let request = &ReplaceRequest { replaced: state.cluster().to_string(), successor };
        let others = state.peers.others().into_iter().filter_map(|(node, _)| state.peers.channel(node));
        let telling = others.map(async |channel| RegionClient::new(channel).replace(request.clone()).await);
        let _ = tokio::time::timeout(NOTIFY_PEERS_TIMEOUT, join_all(telling)).await;
        on_fatal(replacement_notice(&request.successor));
    }

    async fn ask_silent_standbys(&mut self) {
        let mut before = std::mem::take(&mut self.asked);
        for address in standbys::silent_for(&self.state, SILENCE_MIN) {
            let client = before.remove(&address).unwrap_or_else(|| dial(&self.platform, &address));
            self.asked.insert(address, client);
        }
        let responses =
            join_all(self.asked.values().map(|client| ask_successor(&self.state, client.clone())));
        if let Some(successor) = responses.await.into_iter().flatten().next()
            && let Err(error) = note_replacement(&self.state, successor).await
        {
            tracing::warn!(why = error.message(), "failed to record on disk that this cluster was replaced");
        }
    }
}

/// The id of the cluster that has replaced this one, if the called node is a member of it.
async fn ask_successor(state: &NodeState, mut client: RegionClient) -> Option<String> {
    let survey = tokio::time::timeout(REQUEST_TIMEOUT, client.survey(SurveyRequest::default())).await;
    survey.ok()?.ok().filter(|survey| survey.get_ref().is_member)?;
    let decision = tokio::time::timeout(REQUEST_TIMEOUT, client.read_promotion(ReadPromotionRequest {}));
    let report = v1::PromoteResponse::decode(decision.await.ok()?.ok()?.into_inner().report).ok()?;
    let successor = read_id(&report.cluster_id)?.to_string();
    (report.former_cluster_id == id_bytes(state.cluster())).then_some(successor)
}

/// Finds the cluster that this one has replaced, and stores its id for the responses to clients.
fn find_predecessor(
    state: &NodeState,
    machine: &phalanx_state_machine::machine::Machine,
) -> Option<Predecessor> {
    let predecessor = Predecessor::of(machine.catalog_state()?)?;
    let id = predecessor.cluster.parse().ok()?;
    state.succession.predecessor.get_or_init(|| id);
    Some(predecessor)
}

async fn stop_predecessor(state: &NodeState, platform: &Platform) {
    // The record is created with the cluster, so once the catalog has a cluster id it has the record too.
    let found = state
        .catalog()
        .wait_until(|machine| machine.catalog_state()?.cluster().map(|_| find_predecessor(state, machine)));
    let Some(Predecessor { cluster, addresses }) = found.await.flatten() else { return };
    let request = &ReplaceRequest { replaced: cluster, successor: state.cluster().to_string() };
    let is_recorded =
        || state.catalog().group.read(|machine| Predecessor::of(machine.catalog_state()?)).is_some();
    let calls = addresses.iter().map(async |address| {
        let mut client = dial(platform, address);
        while is_recorded() {
            let response = tokio::time::timeout(REQUEST_TIMEOUT, client.replace(request.clone())).await;
            let pause = if matches!(response, Ok(Ok(_))) { REMINDER_INTERVAL } else { CALL_INTERVAL };
            phalanx_raft::sleep_about(pause).await;
        }
    });
    join_all(calls).await;
}
