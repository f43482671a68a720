//! `phalanx.v1.Standby` and `phalanx.raft.v1.Region` on a member of a cluster. A standby node has its own
//! versions, in `node/standby/`.

use std::sync::Arc;

use phalanx_levels::Feature;
use phalanx_proto::raft::v1::region_server::Region;
use phalanx_proto::raft::v1::{
    AwaitIndexRequest, AwaitIndexResponse, FollowRequest, FollowResponse, InventoryRequest,
    InventoryResponse, PromotionDecision, ReadPromotionRequest, ReplaceRequest, ReplaceResponse,
    SurveyRequest, SurveyResponse,
};
use phalanx_proto::v1;
use phalanx_proto::v1::standby_server::Standby;
use phalanx_state_machine::catalog::Catalog;
use prost::Message as _;
use tonic::{Request, Response, Status};

use super::members;
use crate::api::admin_call::{AdminApi, RequestTarget};
use crate::auth::authorize;
use crate::convert::id_bytes;
use crate::routing::node_state::NodeState;
use crate::routing::{standbys, succession};
use crate::status::{self, Reason};

/// Serves the calls of standby nodes.
pub(in crate::api) struct RegionApi(pub Arc<NodeState>);

fn no_standby(state: &NodeState) -> Status {
    let node = state.node();
    let cluster = state.cluster();
    let why = format!("node {node} is no standby, but a member of cluster {cluster}: call a standby node");
    status::new(Reason::Invalid, why)
}

async fn own_promotion(state: &NodeState) -> Result<PromotionDecision, Status> {
    let file = state.standbys.file.clone();
    let loaded = state.groups.on_disk(move |_, _| Ok(file.load())).await;
    let loaded = loaded.map_err(|error| status::unavailable(error.to_string()))?;
    loaded.map_err(|error| status::internal(error.to_string()))?.decision.ok_or_else(|| no_standby(state))
}

#[tonic::async_trait]
impl Standby for AdminApi {
    async fn get_standbys(
        &self,
        request: Request<v1::GetStandbysRequest>,
    ) -> Result<Response<v1::GetStandbysResponse>, Status> {
        let call = self.admit(request, &authorize::GET_STANDBYS, |_| RequestTarget::Cluster)?;
        Ok(Response::new(v1::GetStandbysResponse {
            cluster_id: id_bytes(call.state.cluster()),
            nodes: standbys::list(call.state),
            ..Default::default()
        }))
    }

    async fn promote(
        &self,
        request: Request<v1::PromoteRequest>,
    ) -> Result<Response<v1::PromoteResponse>, Status> {
        let call = self.admit(request, &authorize::PROMOTE, |_| RequestTarget::Cluster)?;
        let report = v1::PromoteResponse::decode(own_promotion(call.state).await?.report);
        let mut report = report.map_err(|error| status::internal(error.to_string()))?;
        succession::check_purpose(call.request, report.is_rehearsal)?;
        if let Some(unled) = members::placements(call.state).await.iter().find(|one| one.leader_node == 0) {
            report.waits_for = format!("group {} has no leader yet", unled.group);
        }
        Ok(Response::new(report))
    }
}

#[tonic::async_trait]
impl Region for RegionApi {
    async fn follow(&self, request: Request<FollowRequest>) -> Result<Response<FollowResponse>, Status> {
        let state = &self.0;
        let request = request.into_inner();
        let cluster_id = id_bytes(state.cluster());
        if !request.cluster_id.is_empty() && request.cluster_id != cluster_id {
            let why = format!("the standby follows another cluster than {}", state.cluster());
            return Err(status::new(Reason::Invalid, why));
        }
        if !Feature::Standby.is_in(members::feature_level(state)) {
            let why = format!(
                "a standby needs feature level {needed}: run `phalanx cluster upgrade`",
                needed = Feature::Standby.level()
            );
            return Err(status::new(Reason::Invalid, why));
        }
        standbys::note_call(state, &request).await;
        // Read the positions before the entries, so that the entries reach at least these positions.
        let mut positions: Vec<_> = state.groups.all().iter().map(|group| group.position()).collect();
        standbys::compare_pasts(&state.groups, &request.held, &mut positions);
        let entries = standbys::read_entries(&state.groups, &request.wanted).await;
        standbys::check_level(&state.groups, &request)?;
        let last_slot =
            state.catalog().group.read(|machine| machine.catalog_state().map_or(0, Catalog::last_slot));
        Ok(Response::new(FollowResponse { cluster_id, node: state.node(), last_slot, positions, entries }))
    }

    async fn survey(&self, _: Request<SurveyRequest>) -> Result<Response<SurveyResponse>, Status> {
        let promoted_cluster_id = id_bytes(self.0.cluster());
        Ok(Response::new(SurveyResponse { promoted_cluster_id, is_member: true, ..Default::default() }))
    }

    async fn await_index(
        &self,
        _: Request<AwaitIndexRequest>,
    ) -> Result<Response<AwaitIndexResponse>, Status> {
        Err(no_standby(&self.0))
    }

    async fn inventory(&self, _: Request<InventoryRequest>) -> Result<Response<InventoryResponse>, Status> {
        Err(no_standby(&self.0))
    }

    async fn read_promotion(
        &self,
        _: Request<ReadPromotionRequest>,
    ) -> Result<Response<PromotionDecision>, Status> {
        own_promotion(&self.0).await.map(Response::new)
    }

    async fn replace(&self, request: Request<ReplaceRequest>) -> Result<Response<ReplaceResponse>, Status> {
        let ReplaceRequest { replaced, successor } = request.into_inner();
        if replaced == self.0.cluster().to_string() {
            succession::note_replacement(&self.0, successor).await?;
        }
        Ok(Response::new(ReplaceResponse {}))
    }
}
