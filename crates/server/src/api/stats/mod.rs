//! `phalanx.v1.Stats`: the statistics of many queues at once, their history of the last hour, and the list of
//! namespaces.
//!
//! The called node collects them from the leaders of all shards. Each leader omits the queues that the caller
//! may not see before it counts, sums or sorts anything.

mod books;
mod collect;
mod led_shards;
mod namespaces;

use std::sync::Arc;

use futures::future::try_join_all;
use phalanx_proto::raft::v1::shard_stats_server::ShardStats;
use phalanx_proto::raft::v1::{CollectStatsRequest, CollectStatsResponse};
use phalanx_proto::v1;
use phalanx_proto::v1::stats_server::Stats;
use phalanx_state_machine::catalog::QueueEntry;
use phalanx_state_machine::command::QueueKind;
use tonic::{Request, Response, Status};

use super::admin_call::{AdminApi, AdminCall, ExpectedQueue, RequestTarget, queue};
use super::queues::peek::queue_gone;
use crate::auth::authorize;
use crate::auth::caller::{Caller, Listener};
use crate::replica::Replica;
use crate::routing::node_state::NodeState;
use crate::stats::{history_sum, part_sums};
use crate::status;

/// The service `Stats`, and the part of it that nodes call.
#[derive(Clone)]
pub(super) struct StatsApi {
    admin: AdminApi,
    state: Arc<NodeState>,
    listener: Listener,
}

impl StatsApi {
    pub(super) fn new(state: Arc<NodeState>, listener: Listener) -> Self {
        Self { admin: AdminApi::new(Arc::clone(&state), listener), state, listener }
    }

    async fn stats_of_one(
        &self,
        call: &AdminCall<'_, v1::GetQueueStatsRequest>,
    ) -> Result<Response<v1::QueueStats>, Status> {
        call.read_queue(&call.request.name, ExpectedQueue::Any, async |replica, entry| {
            let mut row = self.row_of(&replica, &entry).await?;
            self.state.stats.add_trend(&mut row);
            Ok(row)
        })
        .await
    }

    async fn history_of_one(
        &self,
        call: &AdminCall<'_, v1::QueueHistoryRequest>,
    ) -> Result<Response<v1::History>, Status> {
        call.read_queue(&call.request.name, ExpectedQueue::Any, async |replica, entry| {
            let samples = self.state.stats.history_of(&self.row_of(&replica, &entry).await?);
            Ok(v1::History { samples, missing_shards: Vec::new() })
        })
        .await
    }

    async fn row_of(&self, replica: &Replica, entry: &QueueEntry) -> Result<v1::QueueStats, Status> {
        let is_queue = matches!(entry.kind(), QueueKind::Queue | QueueKind::Subscription);
        if !is_queue {
            return Err(status::queue_not_found(&entry.namespace, &entry.name));
        }
        self.state.stats.row_of(replica, entry.uid).await.ok_or_else(queue_gone)
    }
}

#[tonic::async_trait]
impl Stats for StatsApi {
    async fn list_queue_stats(
        &self,
        request: Request<v1::ListQueueStatsRequest>,
    ) -> Result<Response<v1::ListQueueStatsResponse>, Status> {
        let rule = &authorize::LIST_QUEUE_STATS;
        let call = self.admin.admit(request, rule, |asked| RequestTarget::Namespace(&asked.namespace))?;
        collect::page(&call).await.map(Response::new)
    }

    async fn get_queue_stats(
        &self,
        request: Request<v1::GetQueueStatsRequest>,
    ) -> Result<Response<v1::QueueStats>, Status> {
        let rule = &authorize::GET_QUEUE_STATS;
        let call = self.admin.admit(request, rule, |asked| queue(&asked.namespace, &asked.name))?;
        let whole = match self.stats_of_one(&call).await {
            Err(refusal) => call.partitioned(refusal, &call.request.name, 0).await?,
            answer => return answer,
        };
        let calls = call.for_parts(&whole, |request, part, _| request.name = part.to_string());
        let reads: Vec<_> = calls.iter().map(|call| self.stats_of_one(call)).collect();
        let answers = try_join_all(reads).await?.into_iter().map(Response::into_inner);
        part_sums::of(answers.collect()).pop().map(Response::new).ok_or_else(queue_gone)
    }

    async fn queue_history(
        &self,
        request: Request<v1::QueueHistoryRequest>,
    ) -> Result<Response<v1::History>, Status> {
        let rule = &authorize::QUEUE_HISTORY;
        let call = self.admin.admit(request, rule, |asked| queue(&asked.namespace, &asked.name))?;
        let whole = match self.history_of_one(&call).await {
            Err(refusal) => call.partitioned(refusal, &call.request.name, 0).await?,
            answer => return answer,
        };
        let calls = call.for_parts(&whole, |request, part, _| request.name = part.to_string());
        let reads: Vec<_> = calls.iter().map(|call| self.history_of_one(call)).collect();
        let answers = try_join_all(reads).await?.into_iter().map(Response::into_inner);
        let mut samples = history_sum::merge(answers.map(|history| history.samples).collect());
        for sample in &mut samples {
            // Each part has counted the same consumers.
            sample.consumers = sample.consumers.div_ceil(whole.settings.parts.into());
        }
        Ok(Response::new(v1::History { samples, missing_shards: Vec::new() }))
    }

    async fn cluster_history(
        &self,
        request: Request<v1::ClusterHistoryRequest>,
    ) -> Result<Response<v1::History>, Status> {
        let rule = &authorize::CLUSTER_HISTORY;
        let call = self.admin.admit(request, rule, |asked| RequestTarget::Namespace(&asked.namespace))?;
        collect::history(&call).await.map(Response::new)
    }

    async fn get_books(&self, request: Request<v1::GetBooksRequest>) -> Result<Response<v1::Books>, Status> {
        let rule = &authorize::GET_BOOKS;
        let call = self.admin.admit(request, rule, |asked| queue(&asked.namespace, &asked.name))?;
        books::get(&call).await
    }

    async fn list_books(
        &self,
        request: Request<v1::ListBooksRequest>,
    ) -> Result<Response<v1::ListBooksResponse>, Status> {
        let rule = &authorize::LIST_BOOKS;
        let call = self.admin.admit(request, rule, |asked| RequestTarget::Namespace(&asked.namespace))?;
        books::list(&call).await.map(Response::new)
    }

    async fn list_namespaces(
        &self,
        mut request: Request<v1::ListNamespacesRequest>,
    ) -> Result<Response<v1::ListNamespacesResponse>, Status> {
        // A caller that looks for its namespaces cannot be expected to name one of them.
        let caller = Caller::from_request(self.listener, &request)?;
        namespaces::choose_for_admission(&self.state, &caller, &mut request.get_mut().namespace).await;
        let rule = &authorize::LIST_NAMESPACES;
        let call = self.admin.admit(request, rule, |asked| RequestTarget::Namespace(&asked.namespace))?;
        namespaces::list(&call).await
    }
}

#[tonic::async_trait]
impl ShardStats for StatsApi {
    async fn collect(
        &self,
        request: Request<CollectStatsRequest>,
    ) -> Result<Response<CollectStatsResponse>, Status> {
        let call = self.admin.admit(request, &collect::COLLECT, |asked| {
            RequestTarget::Namespace(asked.query.as_ref().map_or("", |query| &query.namespace))
        })?;
        led_shards::answer(&call, &call.request).await.map(Response::new)
    }
}
