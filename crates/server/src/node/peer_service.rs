//! The service `phalanx.raft.v1.Node` on the peer listener: the RPCs between nodes that are not part of Raft.

use std::sync::{Arc, OnceLock};

use futures::StreamExt as _;
use phalanx_proto::raft::v1::node_server::Node;
use phalanx_proto::raft::v1::{
    ArrangeRequest, ArrangeResponse, AwaitOutboxRequest, AwaitOutboxResponse, CarryOutRequest,
    CarryOutResponse, CheckRoomRequest, CheckRoomResponse, CutRequest, CutResponse, HelloRequest,
    HelloResponse, JoinRequest, JoinResponse, LeaderRequest, LeaderResponse, LoadRequest, LoadResponse,
    LookupRequest, LookupResponse, PrepareRequest, PrepareResponse, ReadGroupRequest, ReadInboxesRequest,
    ReadInboxesResponse, ReadIndexRequest, ReadIndexResponse, ReadQueueRequest, ReadQueueResponse,
    ReplaceReplicaRequest, ReplaceReplicaResponse, TimeRequest, TimeResponse,
};
use phalanx_raft::PeerNode;
use phalanx_state_machine::command::Command;
use phalanx_state_machine::ids::replica_slot;
use prost::Message as _;
use tonic::{Request, Response, Status, Streaming};

use crate::auth::access::rules_digest;
use crate::backup;
use crate::control::placement::{arrange, join, leaders};
use crate::control::replace_replica::age_of;
use crate::control::{queue_balancer, queue_drop, queue_migration};
use crate::identity::ClusterPlan;
use crate::identity::store::IdentityStore;
use crate::net::frames::FrameStream;
use crate::replica::CATALOG;
use crate::routing::departures;
use crate::routing::dependencies;
use crate::routing::node_state::NodeState;
use crate::routing::router::LOOKUP_DEADLINE;
use crate::routing::{catalog_reader, outbox_order, remote_command, target_room};
use crate::status::{self, Reason};

/// Handles the requests of other nodes. Until the groups are open, it responds from the identity file alone.
#[derive(Clone)]
pub struct NodeService {
    identity_store: Arc<IdentityStore>,
    state: Arc<OnceLock<Arc<NodeState>>>,
    version: String,
}

impl NodeService {
    /// Creates the service. The caller sets `state` when the groups are open.
    #[must_use]
    pub fn new(
        identity_store: Arc<IdentityStore>,
        state: Arc<OnceLock<Arc<NodeState>>>,
        version: String,
    ) -> Self {
        Self { identity_store, state, version }
    }

    fn state(&self) -> Result<&Arc<NodeState>, Status> {
        self.state.get().ok_or_else(|| status::unavailable("the node is starting"))
    }
}

#[tonic::async_trait]
impl Node for NodeService {
    type CutStream = FrameStream<CutResponse>;
    type ReadGroupStream = backup::SnapshotPartStream;

    async fn cut(
        &self,
        request: Request<Streaming<CutRequest>>,
    ) -> Result<Response<Self::CutStream>, Status> {
        Ok(Response::new(backup::hold_cut(Arc::clone(self.state()?), request.into_inner().boxed())))
    }

    async fn read_group(
        &self,
        request: Request<ReadGroupRequest>,
    ) -> Result<Response<Self::ReadGroupStream>, Status> {
        let group = request.get_ref().group;
        let shard = self.state()?.replica(group).ok_or_else(|| status::not_leader(group, None))?;
        backup::check_ordered_reading(self.state()?)?;
        backup::read_local(&shard).await.map(Response::new)
    }

    async fn read_queue(
        &self,
        request: Request<ReadQueueRequest>,
    ) -> Result<Response<ReadQueueResponse>, Status> {
        let request = request.into_inner();
        let shard = self.state()?.replica(request.group);
        let shard = shard.ok_or_else(|| status::not_leader(request.group, None))?;
        queue_migration::read_page_local(&shard, request).await.map(Response::new)
    }

    async fn load(&self, request: Request<LoadRequest>) -> Result<Response<LoadResponse>, Status> {
        Ok(Response::new(queue_balancer::answer(self.state()?, request.into_inner()).await))
    }

    async fn hello(&self, request: Request<HelloRequest>) -> Result<Response<HelloResponse>, Status> {
        let mut answer = self.identity_store.hello(request.get_ref());
        answer.version.clone_from(&self.version);
        answer.is_opening = self.state.get().is_none();
        answer.disk_is_low = self.state.get().is_some_and(|state| state.disk_monitor.is_low());
        if let Some(state) = self.state.get().filter(|_| request.get_ref().cluster_id.is_empty()) {
            answer.expects_disk = state.catalog().group.read(|machine| {
                machine.catalog_state().is_some_and(|catalog| join::expects_disk(catalog, request.get_ref()))
            });
        }
        if let Some(state) = self.state.get().filter(|_| answer.cluster_id == request.get_ref().cluster_id) {
            state.peers.record_hello(request.get_ref());
            let unfitness = state.peers.get(state.node()).map(|own| own.unfitness()).unwrap_or_default();
            answer.is_unfit = unfitness.is_for_all;
            answer.unfit_groups = unfitness.groups;
            (answer.led_groups, answer.led_bytes) = leaders::led_sizes(state).into_iter().unzip();
            answer.entry_bytes_max = state.groups.entry_bytes_max() as u64;
            answer.room_bytes = state.disk_monitor.room_bytes();
            let capacity = state.peers.get(state.node()).map(|own| own.capacity()).unwrap_or_default();
            answer.id_room_bytes = capacity.id_room_bytes;
            answer.producer_idle_ms = capacity.producer_idle_ms;
            answer.keeps_shard_count = !state.config.cluster.auto_shards;
            state.peers.report_links(&mut answer);
            state.peers.own_presence().tell(&mut answer);
            let refusal = state.catalog().group.read(|machine| {
                machine.catalog_state().and_then(|catalog| join::refusal_reason(catalog, request.get_ref()))
            });
            answer.refusal = refusal.unwrap_or_default();
        }
        Ok(Response::new(answer))
    }

    async fn prepare(&self, request: Request<PrepareRequest>) -> Result<Response<PrepareResponse>, Status> {
        let plan = request.get_ref().plan.as_ref().and_then(ClusterPlan::from_proto);
        let Some(plan) = plan else {
            return Err(status::invalid("plan", "is missing or malformed"));
        };
        let refusal = self.identity_store.store_new_plan(&plan).err().unwrap_or_default();
        if !refusal.is_empty() {
            tracing::warn!(cluster = %plan.cluster, refusal, "rejected the plan of a new cluster");
        }
        Ok(Response::new(PrepareResponse { refusal }))
    }

    async fn lookup(&self, request: Request<LookupRequest>) -> Result<Response<LookupResponse>, Status> {
        let request = request.into_inner();
        let shard = self.state()?.catalog();
        let entry =
            catalog_reader::find_entry_local(shard, &request.namespace, &request.name, LOOKUP_DEADLINE)
                .await?;
        let entry = entry.map(|entry| entry.encode_to_vec().into()).unwrap_or_default();
        Ok(Response::new(LookupResponse { entry }))
    }

    async fn leader(&self, request: Request<LeaderRequest>) -> Result<Response<LeaderResponse>, Status> {
        let shard = self.state()?.replica(request.get_ref().group);
        let is_replicated = shard.as_ref().is_some_and(|shard| shard.group.is_replicated());
        let leadership = shard.map(|shard| shard.group.leadership().borrow().clone());
        // A replica that cannot store a vote does not learn of new leaders.
        let log_hangs = self.state()?.health.log_hangs();
        let leadership = leadership.filter(|now| now.is_leader || !log_hangs);
        // A node names itself as the leader only while it has a quorum.
        let own = self.identity_store.node();
        let leader = leadership.and_then(|now| now.leader.filter(|(_, node)| *node != own || now.is_leader));
        let doing = self.state()?.membership_steps.lock().get(&request.get_ref().group).cloned();
        let doing = doing.filter(|_| leader.is_some_and(|(_, node)| node == own)).unwrap_or_default();
        let leads_catalog = request.get_ref().group == CATALOG && leader.is_some_and(|(_, node)| node == own);
        // The leader reports the rules that a starting node must reach. Other nodes report the rules they
        // enforce.
        let access_digest = if leads_catalog {
            Some(self.state()?.catalog().group.read(rules_digest))
        } else {
            Some(self.state()?.access.loaded_digest())
        };
        let leader_node = leader.map_or(0, |(_, node)| node);
        Ok(Response::new(LeaderResponse { leader_node, doing, access_digest, is_replicated }))
    }

    async fn read_index(
        &self,
        request: Request<ReadIndexRequest>,
    ) -> Result<Response<ReadIndexResponse>, Status> {
        let group = request.get_ref().group;
        let shard = self.state()?.replica(group).ok_or_else(|| status::not_leader(group, None))?;
        Ok(Response::new(ReadIndexResponse { next_index: dependencies::read_index(&shard).await? }))
    }

    async fn check_room(
        &self,
        request: Request<CheckRoomRequest>,
    ) -> Result<Response<CheckRoomResponse>, Status> {
        let request = request.into_inner();
        let group = request.group;
        let shard = self.state()?.replica(group).ok_or_else(|| status::not_leader(group, None))?;
        target_room::check_local(&shard, request).await?;
        Ok(Response::new(CheckRoomResponse {}))
    }

    async fn await_outbox(
        &self,
        request: Request<AwaitOutboxRequest>,
    ) -> Result<Response<AwaitOutboxResponse>, Status> {
        let request = request.into_inner();
        let state = self.state()?;
        let shard = state.replica(request.group).ok_or_else(|| status::not_leader(request.group, None))?;
        outbox_order::serve(state, &shard, request).await?;
        Ok(Response::new(AwaitOutboxResponse {}))
    }

    async fn read_inboxes(
        &self,
        request: Request<ReadInboxesRequest>,
    ) -> Result<Response<ReadInboxesResponse>, Status> {
        let ReadInboxesRequest { group, uid } = request.into_inner();
        let shard = self.state()?.replica(group).ok_or_else(|| status::not_leader(group, None))?;
        Ok(Response::new(queue_drop::read_inboxes(&shard, uid).await?))
    }

    async fn time(&self, request: Request<TimeRequest>) -> Result<Response<TimeResponse>, Status> {
        let group = request.get_ref().group;
        let shard = self.state()?.replica(group).ok_or_else(|| status::not_leader(group, None))?;
        Ok(Response::new(shard.time()))
    }

    async fn carry_out(
        &self,
        request: Request<CarryOutRequest>,
    ) -> Result<Response<CarryOutResponse>, Status> {
        let request = request.into_inner();
        let command = Command::decode(request.command).map_err(|error| status::invalid("command", error))?;
        if !remote_command::is_allowed_from_peer(&command) {
            return Err(status::new(Reason::Unsupported, "that command cannot be carried out for a peer"));
        }
        let shard = self.state()?.replica(request.group);
        let shard = shard.ok_or_else(|| status::not_leader(request.group, None))?;
        departures::wait_before(self.state()?, &shard, &command).await?;
        let through = remote_command::run_local(&shard, command).await?;
        Ok(Response::new(CarryOutResponse { through }))
    }

    async fn join(&self, request: Request<JoinRequest>) -> Result<Response<JoinResponse>, Status> {
        join::admit(self.state()?, request.into_inner()).await.map(Response::new)
    }

    async fn arrange(&self, request: Request<ArrangeRequest>) -> Result<Response<ArrangeResponse>, Status> {
        let state = self.state()?;
        let request = request.into_inner();
        let shard = state.replica(request.group).ok_or_else(|| status::not_leader(request.group, None))?;
        arrange::take_step(state, &shard, request).await.map(Response::new)
    }

    async fn replace_replica(
        &self,
        request: Request<ReplaceReplicaRequest>,
    ) -> Result<Response<ReplaceReplicaResponse>, Status> {
        let request = request.into_inner();
        let state = self.state()?;
        let known = state.peers.get(request.node);
        let known = known.ok_or_else(|| status::invalid("node", "is not of this cluster"))?;
        let shard = state.replica(request.group).ok_or_else(|| status::not_leader(request.group, None))?;
        let peer = PeerNode { node: request.node, address: known.peer_address.clone() };
        let phalanx_raft::GroupStatus { voters, learners, .. } = shard.group.status();
        let voters_there =
            || voters.iter().filter(|(_, peer)| peer.node == request.node).map(|(replica, _)| *replica);
        if voters_there().any(|replica| age_of(replica) > age_of(request.replica)) {
            return Err(status::invalid("replica", "has a successor already"));
        }
        let Some(old) = voters_there().find(|replica| *replica != request.replica) else {
            return if shard.group.has_vote(request.replica) {
                Ok(Response::new(ReplaceReplicaResponse {}))
            } else if let Some(&old) =
                learners.keys().find(|one| replica_slot(**one) == replica_slot(request.replica))
            {
                // The old replica was not a voter, so the new one replaces it as a learner.
                let moved = shard.group.replace_learner(old, request.replica, peer).await;
                moved
                    .map(|()| Response::new(ReplaceReplicaResponse {}))
                    .map_err(|error| status::from_change(&error))
            } else if voters.contains_key(&request.replica) {
                Err(status::unavailable("the change of members is not committed yet"))
            } else {
                Err(status::invalid("node", "has no vote in this group"))
            };
        };
        tracing::warn!(
            group_id = request.group,
            node = request.node,
            old,
            new = request.replica,
            "a replica is replaced: its log was damaged"
        );
        match shard.group.replace_replica(old, request.replica, peer).await {
            Ok(()) => Ok(Response::new(ReplaceReplicaResponse {})),
            Err(error) => Err(status::from_change(&error)),
        }
    }
}
