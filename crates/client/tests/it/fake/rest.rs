//! The `phalanx.v1.Queues` and `phalanx.v1.Cluster` services of the fake cluster, as far as the tests need
//! them.

use phalanx_proto::v1;
use phalanx_proto::v1::cluster_server::Cluster as ClusterService;
use phalanx_proto::v1::queues_server::Queues;
use tonic::{Request, Response, Status};

use super::{Fault, Node, name, refusal};

impl Node {
    fn queue(&self, name: String) -> Result<Response<v1::Queue>, Status> {
        let state = self.cluster.state.lock();
        if !state.queues.contains_key(&name) {
            return Err(refusal("QUEUE_NOT_FOUND", None));
        }
        Ok(Response::new(v1::Queue {
            name,
            namespace: "default".into(),
            state: "live".into(),
            ..v1::Queue::default()
        }))
    }
}

#[tonic::async_trait]
impl Queues for Node {
    async fn create_queue(
        &self,
        request: Request<v1::CreateQueueRequest>,
    ) -> Result<Response<v1::Queue>, Status> {
        let name = request.into_inner().name;
        self.cluster.state.lock().queues.entry(name.clone()).or_default();
        self.queue(name)
    }

    async fn update_queue(
        &self,
        request: Request<v1::UpdateQueueRequest>,
    ) -> Result<Response<v1::Queue>, Status> {
        let request = request.into_inner();
        {
            let mut state = self.cluster.state.lock();
            if state.updates_between > 0 {
                state.updates_between -= 1;
                state.updates.push(0);
            }
            if request.if_version != state.updates.len() as u64 + 1 {
                return Err(refusal("VERSION_MISMATCH", None));
            }
            state.updates.push(request.if_version);
        }
        self.queue(request.name)
    }

    async fn delete_queue(
        &self,
        request: Request<v1::DeleteQueueRequest>,
    ) -> Result<Response<v1::DeleteQueueResponse>, Status> {
        let request = request.into_inner();
        {
            let mut state = self.cluster.state.lock();
            if request.uid != state.recreated_count + 1 || state.queues.remove(&request.name).is_none() {
                return Err(refusal("QUEUE_NOT_FOUND", None));
            }
            if state.delete_faults.pop_front() != Some(Fault::BreakAfter) {
                return Ok(Response::new(v1::DeleteQueueResponse {}));
            }
            state.recreated_count += 1;
            state.queues.entry(request.name).or_default();
        }
        self.cluster.net.cut(&name(self.id));
        std::future::pending().await
    }

    async fn purge_queue(
        &self,
        _: Request<v1::PurgeQueueRequest>,
    ) -> Result<Response<v1::PurgeQueueResponse>, Status> {
        let fault = {
            let mut state = self.cluster.state.lock();
            state.purges += 1;
            state.purge_faults.pop_front().unwrap_or(Fault::None)
        };
        if fault == Fault::BreakAfter {
            self.cluster.net.cut(&name(self.id));
            return std::future::pending().await;
        }
        Ok(Response::new(v1::PurgeQueueResponse { removed: 0 }))
    }

    async fn delete_messages(
        &self,
        _: Request<v1::DeleteMessagesRequest>,
    ) -> Result<Response<v1::DeleteMessagesResponse>, Status> {
        Err(Status::unimplemented("the scripted server has no messages to delete"))
    }

    async fn redrive(&self, _: Request<v1::RedriveRequest>) -> Result<Response<v1::RedriveResponse>, Status> {
        Err(Status::unimplemented("the scripted server parks nothing"))
    }

    async fn sift(&self, _: Request<v1::SiftRequest>) -> Result<Response<v1::SiftResponse>, Status> {
        self.cluster.state.lock().sifts += 1;
        Ok(Response::new(v1::SiftResponse::default()))
    }

    async fn put_schedule(
        &self,
        _: Request<v1::PutScheduleRequest>,
    ) -> Result<Response<v1::PutScheduleResponse>, Status> {
        Err(Status::unimplemented("the scripted server has no schedules"))
    }

    async fn pause_schedule(
        &self,
        _: Request<v1::PauseScheduleRequest>,
    ) -> Result<Response<v1::PauseScheduleResponse>, Status> {
        Err(Status::unimplemented("the scripted server has no schedules"))
    }

    async fn delete_schedule(
        &self,
        _: Request<v1::DeleteScheduleRequest>,
    ) -> Result<Response<v1::DeleteScheduleResponse>, Status> {
        Err(Status::unimplemented("the scripted server has no schedules"))
    }

    async fn list_schedules(
        &self,
        _: Request<v1::ListSchedulesRequest>,
    ) -> Result<Response<v1::ListSchedulesResponse>, Status> {
        Err(Status::unimplemented("the scripted server has no schedules"))
    }

    async fn put_policy(
        &self,
        _: Request<v1::PutPolicyRequest>,
    ) -> Result<Response<v1::PutPolicyResponse>, Status> {
        Err(Status::unimplemented("the scripted server has no policies"))
    }

    async fn delete_policy(
        &self,
        _: Request<v1::DeletePolicyRequest>,
    ) -> Result<Response<v1::DeletePolicyResponse>, Status> {
        Err(Status::unimplemented("the scripted server has no policies"))
    }

    async fn list_policies(
        &self,
        _: Request<v1::ListPoliciesRequest>,
    ) -> Result<Response<v1::ListPoliciesResponse>, Status> {
        Err(Status::unimplemented("the scripted server has no policies"))
    }

    async fn lookup(
        &self,
        request: Request<v1::LookupRequest>,
    ) -> Result<Response<v1::LookupResponse>, Status> {
        self.queue(request.into_inner().name)?;
        let state = self.cluster.state.lock();
        let (uid, version) = (state.recreated_count + 1, state.updates.len() as u64 + 1);
        Ok(Response::new(v1::LookupResponse {
            uid,
            version,
            kind: "queue".into(),
            feature_level: 0,
            parts: 0,
            declaration: None,
        }))
    }

    async fn get_queue(
        &self,
        request: Request<v1::GetQueueRequest>,
    ) -> Result<Response<v1::QueueInfo>, Status> {
        let queue = self.queue(request.into_inner().name)?.into_inner();
        Ok(Response::new(v1::QueueInfo { queue: Some(queue), ..v1::QueueInfo::default() }))
    }

    /// Answers as a node that knows no conditions.
    async fn peek(&self, _: Request<v1::PeekRequest>) -> Result<Response<v1::PeekResponse>, Status> {
        let messages = self.cluster.state.lock().peeked.clone();
        Ok(Response::new(v1::PeekResponse { messages, ..v1::PeekResponse::default() }))
    }

    async fn list_groups(
        &self,
        _: Request<v1::ListGroupsRequest>,
    ) -> Result<Response<v1::ListGroupsResponse>, Status> {
        let groups = self.cluster.state.lock().groups.clone();
        Ok(Response::new(v1::ListGroupsResponse { groups, next_page_token: String::new() }))
    }

    async fn list_queues(
        &self,
        request: Request<v1::ListQueuesRequest>,
    ) -> Result<Response<v1::ListQueuesResponse>, Status> {
        let request = request.into_inner();
        let state = self.cluster.state.lock();
        // Pages have two queues, whatever the client requested: a server may always return fewer.
        let names: Vec<String> =
            state.queues.keys().filter(|name| **name > request.page_token).take(2).cloned().collect();
        let next_page_token = if names.len() == 2 { names[1].clone() } else { String::new() };
        let queues = names.into_iter().map(|name| v1::Queue { name, ..v1::Queue::default() }).collect();
        Ok(Response::new(v1::ListQueuesResponse { queues, next_page_token }))
    }
}

#[tonic::async_trait]
impl ClusterService for Node {
    async fn status(&self, _: Request<v1::StatusRequest>) -> Result<Response<v1::StatusResponse>, Status> {
        Ok(Response::new(v1::StatusResponse { node: self.id, ..v1::StatusResponse::default() }))
    }

    async fn change_node(
        &self,
        _: Request<v1::ChangeNodeRequest>,
    ) -> Result<Response<v1::ChangeNodeResponse>, Status> {
        Err(Status::unimplemented("nobody changes nodes of this cluster"))
    }

    async fn transfer_leader(
        &self,
        _: Request<v1::TransferLeaderRequest>,
    ) -> Result<Response<v1::TransferLeaderResponse>, Status> {
        Err(Status::unimplemented("its leaders are scripted"))
    }

    async fn move_queue(
        &self,
        _: Request<v1::MoveQueueRequest>,
    ) -> Result<Response<v1::MoveQueueResponse>, Status> {
        Err(Status::unimplemented("its queues stay where they are"))
    }

    async fn balance_queues(
        &self,
        _: Request<v1::BalanceQueuesRequest>,
    ) -> Result<Response<v1::BalanceQueuesResponse>, Status> {
        Err(Status::unimplemented("its queues stay where they are"))
    }

    async fn upgrade(&self, _: Request<v1::UpgradeRequest>) -> Result<Response<v1::UpgradeResponse>, Status> {
        Err(Status::unimplemented("it has no versions"))
    }

    async fn start_scrub(
        &self,
        _: Request<v1::StartScrubRequest>,
    ) -> Result<Response<v1::StartScrubResponse>, Status> {
        Err(Status::unimplemented("it stores nothing"))
    }

    async fn add_shards(
        &self,
        _: Request<v1::AddShardsRequest>,
    ) -> Result<Response<v1::AddShardsResponse>, Status> {
        Err(Status::unimplemented("it has no shards"))
    }

    async fn rebalance(
        &self,
        _: Request<v1::RebalanceRequest>,
    ) -> Result<Response<v1::RebalanceResponse>, Status> {
        Err(Status::unimplemented("it has nothing to spread"))
    }

    async fn topology(
        &self,
        request: Request<v1::TopologyRequest>,
    ) -> Result<Response<v1::TopologyResponse>, Status> {
        let mut state = self.cluster.state.lock();
        let user_agent = request.metadata().get("user-agent").and_then(|value| value.to_str().ok());
        state.user_agents.push(user_agent.unwrap_or_default().to_owned());
        let address = |node: u64| state.advertised.get(&node).cloned().unwrap_or_else(|| name(node));
        let nodes =
            (1..=self.cluster.nodes).map(|node| v1::NodeAddress { node, client_address: address(node) });
        let (leader_node, leader_term) = state.views.get(&self.id).copied().unwrap_or((state.leader, 0));
        Ok(Response::new(v1::TopologyResponse {
            nodes: nodes.collect(),
            leader_node,
            leader_term,
            feature_level: None,
        }))
    }
}
