//! The gRPC services of a standby node: `Region` for its siblings, and `Standby` for operators. All other
//! client calls fail with `UNAVAILABLE`, so that clients try their next address.

use std::sync::Arc;

use phalanx_proto::raft::v1::region_server::{Region, RegionServer};
use phalanx_proto::raft::v1::{
    AwaitIndexRequest, AwaitIndexResponse, FollowRequest, FollowResponse, InventoryRequest,
    InventoryResponse, PromotionDecision, PromotionOrder, ReadPromotionRequest, ReplaceRequest,
    ReplaceResponse, SurveyRequest, SurveyResponse,
};
use phalanx_proto::v1;
use phalanx_proto::v1::standby_server::{Standby, StandbyServer};
use tonic::service::Routes;
use tonic::{Request, Response, Status};

use super::state::{StandbyState, lag_ms_of};
use super::{consent, decision, order};
use crate::auth::authorize::{self, Authorizer, Rule, Target};
use crate::auth::caller::{Caller, Listener};
use crate::auth::denial;
use crate::routing::{standbys, succession};
use crate::status::{self, Reason};

struct StandbyApi(Arc<StandbyState>);

pub(super) fn peer_routes(state: &Arc<StandbyState>) -> Routes {
    reject_other_calls(Routes::new(RegionServer::new(StandbyApi(Arc::clone(state)))))
}

pub(super) fn client_routes(state: &Arc<StandbyState>) -> Routes {
    reject_other_calls(Routes::new(StandbyServer::new(StandbyApi(Arc::clone(state)))))
}

fn reject_other_calls(routes: Routes) -> Routes {
    let refuse = async || {
        status::unavailable("this node is a standby: it serves clients after `phalanx cluster promote`")
            .into_http::<axum::body::Body>()
    };
    routes.into_axum_router().fallback(refuse).into()
}

pub(super) fn refusal(why: impl Into<String>) -> Status {
    status::new(Reason::Invalid, why)
}

impl StandbyApi {
    /// Authorizes a call by this node's configuration and its copy of the access rules.
    fn admit(&self, caller: &Caller, rule: &Rule) -> Result<(), Status> {
        let platform = &self.0.platform;
        let target = &Target::Cluster;
        let access = &platform.access;
        let authorizer: &dyn Authorizer =
            if access.is_enabled() { access.as_ref() } else { platform.authorizer.as_ref() };
        denial::check_password_holds(caller)?;
        let allowed = authorize::check(authorizer, caller, rule, target);
        access.audit.record_call(caller, rule, target, allowed.is_ok());
        allowed.or_else(|denied| {
            access.check_rules_are_current()?;
            Err(denial::to_status(&caller.principal, &denied, target))
        })
    }
}

#[tonic::async_trait]
impl Standby for StandbyApi {
    async fn get_standbys(
        &self,
        request: Request<v1::GetStandbysRequest>,
    ) -> Result<Response<v1::GetStandbysResponse>, Status> {
        self.admit(&Caller::from_request(Listener::Client, &request)?, &authorize::GET_STANDBYS)?;
        let state = &self.0;
        let statuses = state.peer_statuses().await;
        let nodes = state.config.members().into_iter().map(|member| v1::StandbyNode {
            node: member.id,
            peer_address: member.peer,
            lag_ms: statuses.get(&member.id).and_then(lag_ms_of),
        });
        let mut problems: Vec<String> =
            state.failures.lock().iter().map(|(address, why)| format!("{address}: {why}")).collect();
        if state.wal.is_full() {
            problems.push("the disk of this standby is full".to_owned());
        }
        if state.ordered.is_cancelled() {
            problems.push(format!("a promotion is under way: {}", state.waits_for.lock()));
        }
        Ok(Response::new(v1::GetStandbysResponse {
            cluster_id: state.layout().cluster_id,
            is_standby: true,
            nodes: nodes.collect(),
            problems,
        }))
    }

    async fn promote(
        &self,
        request: Request<v1::PromoteRequest>,
    ) -> Result<Response<v1::PromoteResponse>, Status> {
        let caller = Caller::from_request(Listener::Client, &request)?;
        self.admit(&caller, &authorize::PROMOTE)?;
        let state = &self.0;
        let request = request.into_inner();
        let is_rehearsal = || state.record().order.map_or(request.rehearsal, |order| order.is_rehearsal);
        succession::check_purpose(request, is_rehearsal())?;
        if !state.ordered.is_cancelled() {
            let report = consent::check(state, request).await?;
            if request.dry_run {
                return Ok(Response::new(report));
            }
            // An order may have arrived meanwhile.
            succession::check_purpose(request, is_rehearsal())?;
            state.platform.access.audit.begin_entry((&caller, &authorize::PROMOTE), &Target::Cluster, Some);
        }
        if !request.dry_run {
            let order = PromotionOrder { is_forced: request.force, is_rehearsal: request.rehearsal };
            state.take_order(order).map_err(|error| status::unavailable(error.to_string()))?;
        }
        let waits_for = state.waits_for.lock().clone();
        Ok(Response::new(v1::PromoteResponse {
            waits_for,
            is_rehearsal: is_rehearsal(),
            ..Default::default()
        }))
    }
}

#[tonic::async_trait]
impl Region for StandbyApi {
    async fn follow(&self, request: Request<FollowRequest>) -> Result<Response<FollowResponse>, Status> {
        let state = &self.0;
        let request = request.into_inner();
        let groups = state
            .groups
            .get()
            .ok_or_else(|| status::unavailable("this standby has not found the cluster to follow yet"))?;
        let layout = state.layout();
        if !request.cluster_id.is_empty() && request.cluster_id != layout.cluster_id {
            return Err(refusal("it follows another cluster"));
        }
        let mut positions = state.positions();
        standbys::compare_pasts(groups, &request.held, &mut positions);
        let entries = standbys::read_entries(groups, &request.wanted).await;
        standbys::check_level(groups, &request)?;
        Ok(Response::new(FollowResponse {
            cluster_id: layout.cluster_id,
            node: state.config.node.id,
            last_slot: layout.first_slot - 1,
            positions,
            entries,
        }))
    }

    async fn survey(&self, request: Request<SurveyRequest>) -> Result<Response<SurveyResponse>, Status> {
        let SurveyRequest { layout, order } = request.into_inner();
        if layout.is_some() && layout != self.0.record().layout {
            return Err(refusal("it follows another cluster, or has other peers"));
        }
        if let Some(order) = order.filter(|_| layout.is_some()) {
            self.0.take_order(order).map_err(|error| status::unavailable(error.to_string()))?;
        }
        Ok(Response::new(self.0.describe()))
    }

    async fn await_index(
        &self,
        request: Request<AwaitIndexRequest>,
    ) -> Result<Response<AwaitIndexResponse>, Status> {
        let next_index = order::await_index(&self.0, request.into_inner()).await;
        Ok(Response::new(AwaitIndexResponse { next_index }))
    }

    async fn inventory(
        &self,
        request: Request<InventoryRequest>,
    ) -> Result<Response<InventoryResponse>, Status> {
        let inventory = decision::own_inventory(&self.0, request.get_ref().group);
        inventory.map(Response::new).ok_or_else(|| status::unavailable("the shard is not open here"))
    }

    async fn replace(&self, _: Request<ReplaceRequest>) -> Result<Response<ReplaceResponse>, Status> {
        Ok(Response::new(ReplaceResponse {}))
    }

    async fn read_promotion(
        &self,
        _: Request<ReadPromotionRequest>,
    ) -> Result<Response<PromotionDecision>, Status> {
        self.0
            .record()
            .decision
            .clone()
            .map(Response::new)
            .ok_or_else(|| refusal("no promotion has been decided"))
    }
}
