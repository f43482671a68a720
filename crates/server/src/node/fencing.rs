//! Stops a cluster whose standby region was promoted, as soon as either region reaches the other.
//!
//! The new cluster keeps calling the addresses of the old one. The old one asks standbys that have fallen
//! silent whether they were promoted, and at a start asks all of them before it serves.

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

/// Time that a node of the other region has to answer. A start may wait so long.
const ANSWER_DEADLINE: Duration = Duration::from_secs(1);
/// Time that it has to send its promotion, which may be large.
const PROMOTION_DEADLINE: Duration = Duration::from_secs(10);
/// Time that the other nodes of a replaced cluster get to hear of it, before this one stops.
const FAREWELL_DEADLINE: Duration = Duration::from_millis(200);
/// Time between two calls to one address.
const CALL_INTERVAL: Duration = Duration::from_secs(1);
/// The same after an answer. The node may come back from an earlier copy of its disk.
const REMINDER_INTERVAL: Duration = Duration::from_secs(30);
/// A standby that has not called for this long is asked.
const SILENCE_MIN: Duration = Duration::from_secs(1);

const REPLACED: StandbyError = StandbyError::Refused(
    "this cluster was replaced by its standby region, and serves no more. `phalanx cluster recover` saves \
     what its disks have; wipe them to make it a standby. To run both clusters, see \"The first region \
     stops\" in docs/operating/standby.md",
);

/// Refuses the disk of a replaced cluster. `names` are those in its data directory.
pub(super) fn check_disk(names: &[String]) -> Result<(), StandbyError> {
    if names.iter().any(|name| name == REPLACED_FILE) { Err(REPLACED) } else { Ok(()) }
}

/// See the module.
pub(super) struct Fencing {
    state: Arc<NodeState>,
    platform: Platform,
    /// The connections to the standbys that were asked last.
    asked: BTreeMap<String, RegionClient>,
}

impl Fencing {
    /// Call it before the node serves.
    pub(super) async fn begin(state: &Arc<NodeState>, platform: &Platform) -> Result<Self, StandbyError> {
        let mut this = Self { state: Arc::clone(state), platform: platform.clone(), asked: BTreeMap::new() };
        state.catalog().group.read(|machine| find_predecessor(state, machine));
        this.ask_silent_standbys().await;
        if state.succession.successor.borrow().is_some() { Err(REPLACED) } else { Ok(this) }
    }

    /// Runs until the node stops.
    pub(super) async fn run(mut self, on_fatal: OnFatal) {
        let (state, platform) = (Arc::clone(&self.state), self.platform.clone());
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
        // The other region may reach no node but this one.
        let request = &ReplaceRequest { replaced: state.cluster().to_string(), successor };
        let others = state.peers.others().into_iter().filter_map(|(node, _)| state.peers.channel(node));
        let telling = others.map(async |channel| RegionClient::new(channel).replace(request.clone()).await);
        let _ = tokio::time::timeout(FAREWELL_DEADLINE, join_all(telling)).await;
        on_fatal(replacement_notice(&request.successor));
    }

    async fn ask_silent_standbys(&mut self) {
        let mut before = std::mem::take(&mut self.asked);
        for address in standbys::silent_for(&self.state, SILENCE_MIN) {
            let client = before.remove(&address).unwrap_or_else(|| dial(&self.platform, &address));
            self.asked.insert(address, client);
        }
        let answers = join_all(self.asked.values().map(|client| ask_successor(&self.state, client.clone())));
        if let Some(successor) = answers.await.into_iter().flatten().next()
            && let Err(error) = note_replacement(&self.state, successor).await
        {
            tracing::warn!(why = error.message(), "this disk does not say that its cluster was replaced");
        }
    }
}

/// The id of the cluster that the called node has founded in the place of this one.
async fn ask_successor(state: &NodeState, mut client: RegionClient) -> Option<String> {
    let survey = tokio::time::timeout(ANSWER_DEADLINE, client.survey(SurveyRequest::default())).await;
    survey.ok()?.ok().filter(|survey| survey.get_ref().is_member)?;
    let decision = tokio::time::timeout(PROMOTION_DEADLINE, client.read_promotion(ReadPromotionRequest {}));
    let report = v1::PromoteResponse::decode(decision.await.ok()?.ok()?.into_inner().report).ok()?;
    let successor = read_id(&report.cluster_id)?.to_string();
    (report.former_cluster_id == id_bytes(state.cluster())).then_some(successor)
}

/// From then on, clients are told of it.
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
    // The record is as old as the cluster, so a catalog that has its id has that, too.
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
            let answer = tokio::time::timeout(ANSWER_DEADLINE, client.replace(request.clone())).await;
            let pause = if matches!(answer, Ok(Ok(_))) { REMINDER_INTERVAL } else { CALL_INTERVAL };
            phalanx_raft::sleep_about(pause).await;
        }
    });
    join_all(calls).await;
}
