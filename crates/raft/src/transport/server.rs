//! The gRPC service on the peer listener, which receives appends, heartbeats, votes and snapshots, and routes
//! each to its Raft group.
//!
//! Invariant: a request reaches a replica only if it names the right cluster, group and replica.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::StreamExt as _;
use futures::{FutureExt as _, Stream};
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use phalanx_canary::Canary;
use phalanx_proto::raft::v1;
use phalanx_proto::raft::v1::copy_step::Step;
use phalanx_proto::raft::v1::heartbeat_response::Outcome;
use phalanx_proto::raft::v1::raft_server::Raft;
use phalanx_storage::wal::Wal;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::multiplex::receiver::{self, AppendResponses};
use super::wire::{self, RpcRoute, WireError};
use crate::context::NodeContext;
use crate::group::Group;
use crate::groups::Groups;
use crate::runtime;
use crate::sleep;
use crate::snapshot::snapshot_receiver::{ReceiveError, SnapshotReceiver, install};
use crate::snapshot::{copy_calls, part_stream};
use crate::types::{Types, Vote};

/// The maximum number of one peer's heartbeats that are handled concurrently.
const HEARTBEATS_MAX: usize = 8192;
/// The timeout for a group to handle a heartbeat. The leader then sends the next one.
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(1);
/// How many times a full WAL is polled for space before the append stream is closed. The sender then opens a
/// new stream.
const LOG_SPACE_CHECKS_MAX: u32 = 20;
/// The pause between two polls of a full WAL.
const LOG_SPACE_PAUSE: Duration = Duration::from_millis(100);
/// The timeout for the first message of a stream.
const FIRST_MESSAGE_TIMEOUT: Duration = Duration::from_secs(5);

type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// The gRPC service that other nodes' replicas call.
pub struct PeerService {
    groups: Arc<Groups>,
}

impl PeerService {
    pub(crate) fn new(groups: Arc<Groups>) -> Self {
        Self { groups }
    }

    /// The replica that a request is addressed to.
    fn replica(&self, route: RpcRoute) -> Result<Arc<Group>, Status> {
        if route.cluster != self.groups.cluster() {
            return Err(Status::failed_precondition(format!(
                "this node belongs to cluster {}, not {}",
                self.groups.cluster(),
                route.cluster
            )));
        }
        let group = self.groups.get(route.group);
        let group =
            group.ok_or_else(|| Status::not_found(format!("group {} is not open here", route.group)))?;
        if group.replica() != route.to {
            let here = group.replica();
            return Err(Status::failed_precondition(format!(
                "group {} has replica {here} here, not {}",
                route.group, route.to
            )));
        }
        Ok(group)
    }

    /// Like [`Self::replica`], but replica id 0 matches whichever replica of the group this node has.
    fn any_replica(&self, peer: Option<&v1::Peer>) -> Result<Arc<Group>, Status> {
        let mut route = RpcRoute::decode(peer)?;
        if route.to == 0
            && let Some(group) = self.groups.get(route.group)
        {
            route.to = group.replica();
        }
        self.replica(route)
    }

    fn check_cluster(&self, cluster_id: &[u8]) -> Result<(), Status> {
        let cluster = wire::cluster(cluster_id)?;
        if cluster == self.groups.cluster() {
            return Ok(());
        }
        Err(Status::failed_precondition(format!("this node belongs to cluster {}", self.groups.cluster())))
    }

    /// Passes a stream of appends to the replica that it is addressed to, and returns the responses.
    fn handle_appends(
        &self,
        peer: Option<&v1::Peer>,
        appends: impl Stream<Item = v1::Append> + Send + 'static,
    ) -> Result<AppendResponses, Status> {
        let group = self.replica(RpcRoute::decode(peer)?)?;
        let results =
            group.raft().stream_append(decode_appends(appends, Arc::clone(&group.context), group.id()));
        let responses = results.map(|result| Ok(wire::encode_append_result(&result.map_err(stopped)?)));
        Ok(responses.boxed())
    }

    /// Handles one heartbeat.
    async fn handle_heartbeat(&self, item: v1::HeartbeatItem) -> v1::HeartbeatResponse {
        let tag = item.tag;
        let outcome = match self.append_one(item).await {
            Ok(result) => Outcome::Answer(wire::encode_append_result(&result)),
            Err(status) => Outcome::Refusal(status.message().to_owned()),
        };
        v1::HeartbeatResponse { tag, outcome: Some(outcome) }
    }

    /// Handles one heartbeat with a timeout, so that the heartbeats of a hung group do not accumulate.
    async fn handle_heartbeat_with_timeout(&self, item: v1::HeartbeatItem) -> v1::HeartbeatResponse {
        let tag = item.tag;
        let late = |_| v1::HeartbeatResponse {
            tag,
            outcome: Some(Outcome::Refusal("no answer in time".to_owned())),
        };
        tokio::time::timeout(HEARTBEAT_TIMEOUT, self.handle_heartbeat(item)).await.unwrap_or_else(late)
    }

    async fn append_one(&self, item: v1::HeartbeatItem) -> Result<AppendResult<Types>, Status> {
        let group = self.replica(RpcRoute::decode(item.peer.as_ref())?)?;
        let append = item.append.ok_or(WireError::Missing("append"))?;
        group.context.check_entries(&append.entries).map_err(Status::unavailable)?;
        let append = wire::decode_append(append)?;
        group.note_heartbeat(append.leader_commit.map(|id| id.index));
        let response = group.raft().append_entries(append).await.map_err(stopped)?;
        // Wake the replica only now that the heartbeat has reset its election timer, or it would start an
        // election. A heartbeat from a deposed leader resets nothing.
        if !matches!(response, Err(AppendError::HigherVote(_))) {
            group.sleep.end();
        }
        Ok(response)
    }
}

fn stopped(error: impl std::fmt::Display) -> Status {
    Status::unavailable(error.to_string())
}

async fn first_message<T>(requests: &mut Streaming<T>) -> Result<Option<T>, Status> {
    let first = tokio::time::timeout(FIRST_MESSAGE_TIMEOUT, requests.message()).await;
    first.map_err(|_| Status::deadline_exceeded("no first message"))?
}

/// Waits until the WAL has space for entries, and returns false on a timeout. The entries wait here instead
/// of in the group's Raft task, which can then still handle other requests.
async fn wait_for_log_space(wal: &Wal, group: u64) -> bool {
    for _ in 0..LOG_SPACE_CHECKS_MAX {
        if wal.takes_entries_of(group) {
            return true;
        }
        tokio::time::sleep(LOG_SPACE_PAUSE).await;
    }
    false
}

/// Decodes a stream of appends. It ends early if one is malformed or too large, or the WAL stays full.
fn decode_appends(
    appends: impl Stream<Item = v1::Append> + Send + 'static,
    context: Arc<NodeContext>,
    group: u64,
) -> impl Stream<Item = AppendEntriesRequest<Types>> + Send {
    futures::stream::unfold((Box::pin(appends), context), move |(mut appends, context)| async move {
        let append = appends.next().await?;
        let fits = context.check_entries(&append.entries);
        match fits.and_then(|()| wire::decode_append(append).map_err(|error| error.to_string())) {
            Ok(append) if append.entries.is_empty() || wait_for_log_space(&context.wal, group).await => {
                Some((append, (appends, context)))
            }
            Ok(_) => None,
            Err(why) => {
                tracing::warn!(why, "closed a stream because an append on it cannot be taken");
                None
            }
        }
    })
}

#[tonic::async_trait]
impl Raft for PeerService {
    type AppendStream = ResponseStream<v1::AppendResponse>;
    type ReplicateStream = ResponseStream<v1::ReplicateResponse>;
    type HeartbeatStream = ResponseStream<v1::HeartbeatResponse>;
    type VouchStream = ResponseStream<v1::VouchResponse>;
    type PushCopyStream = ResponseStream<v1::CopyAnswer>;
    type FetchCopyStream = ResponseStream<v1::CopyStep>;
    type InstallSnapshotStream = ResponseStream<v1::InstallSnapshotResponse>;
    type FetchSnapshotStream = ResponseStream<v1::SnapshotPart>;
    type WatchStream = ResponseStream<v1::WatchResponse>;

    async fn append(
        &self,
        request: Request<Streaming<v1::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let mut requests = request.into_inner();
        let hello = first_message(&mut requests).await?;
        let appends = futures::stream::unfold(requests, async |mut requests| {
            // Whether the stream has ended or failed, it brings no more appends.
            let append = requests.message().await.ok()??.append?;
            Some((append, requests))
        });
        self.handle_appends(hello.and_then(|hello| hello.peer).as_ref(), appends).map(Response::new)
    }

    async fn replicate(
        &self,
        request: Request<Streaming<v1::ReplicateRequest>>,
    ) -> Result<Response<Self::ReplicateStream>, Status> {
        let service = Self::new(Arc::clone(&self.groups));
        let open = move |peer: &v1::Peer, appends| service.handle_appends(Some(peer), appends);
        let responses = receiver::serve(request.into_inner(), open).take_until(self.groups.stopping());
        Ok(Response::new(responses.map(Ok).boxed()))
    }

    async fn heartbeat(
        &self,
        request: Request<Streaming<v1::HeartbeatRequest>>,
    ) -> Result<Response<Self::HeartbeatStream>, Status> {
        let items = futures::stream::unfold(request.into_inner(), |mut requests| async move {
            // Whether the stream has ended or failed, it brings no more heartbeats.
            let request = requests.message().await.ok().flatten()?;
            Some((futures::stream::iter(request.items), requests))
        });
        let groups = Arc::clone(&self.groups);
        let beats = items.flatten().map(move |item| {
            let service = Self { groups: Arc::clone(&groups) };
            async move { Ok(service.handle_heartbeat_with_timeout(item).await) }
        });
        let responses = beats.buffer_unordered(HEARTBEATS_MAX).take_until(self.groups.stopping());
        Ok(Response::new(responses.boxed()))
    }

    async fn vouch(
        &self,
        request: Request<Streaming<v1::VouchRequest>>,
    ) -> Result<Response<Self::VouchStream>, Status> {
        let service = Self::new(Arc::clone(&self.groups));
        let responses = request.into_inner().map(move |request| {
            let request = request?;
            service.check_cluster(&request.cluster_id)?;
            Ok(sleep::rounds::answer(&service.groups, &request.claims))
        });
        Ok(Response::new(responses.take_until(self.groups.stopping()).boxed()))
    }

    async fn vote(&self, request: Request<v1::VoteRequest>) -> Result<Response<v1::VoteResponse>, Status> {
        let request = request.into_inner();
        let group = self.replica(RpcRoute::decode(request.peer.as_ref())?)?;
        let (decoded, kind) = wire::decode_vote_request(&request)?;
        let answer = group.answer_candidate(decoded, kind).await;
        Ok(Response::new(wire::encode_vote_response(&answer.map_err(stopped)?)))
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::TransferLeaderRequest>,
    ) -> Result<Response<v1::TransferLeaderResponse>, Status> {
        let request = request.into_inner();
        let group = self.replica(RpcRoute::decode(request.peer.as_ref())?)?;
        let decoded = wire::decode_transfer(&request)?;
        group.revoke_lease(*decoded.from_leader(), None);
        let outcome = group.raft().handle_transfer_leader(decoded).await.map_err(stopped)?;
        let refusal = outcome.err().map(|error| error.to_string()).unwrap_or_default();
        Ok(Response::new(v1::TransferLeaderResponse { refusal }))
    }

    async fn push_copy(
        &self,
        request: Request<Streaming<v1::CopyStep>>,
    ) -> Result<Response<Self::PushCopyStream>, Status> {
        if Canary::CopyWithoutLog.is_planted() {
            return Err(Status::unimplemented("as in an older node"));
        }
        let mut steps = request.into_inner();
        let Some(Step::Begin(begin)) = first_message(&mut steps).await?.and_then(|first| first.step) else {
            return Err(WireError::Missing("begin").into());
        };
        let group = self.replica(RpcRoute::decode(begin.peer.as_ref())?)?;
        let responses = copy_calls::answer_push(group, wire::decode_vote(begin.ballot)?, steps);
        Ok(Response::new(responses))
    }

    async fn fetch_copy(
        &self,
        request: Request<Streaming<v1::CopyAnswer>>,
    ) -> Result<Response<Self::FetchCopyStream>, Status> {
        let mut requests = request.into_inner();
        let fetch = first_message(&mut requests).await?.and_then(|first| first.fetch);
        let fetch = fetch.ok_or(WireError::Missing("fetch"))?;
        let group = self.any_replica(fetch.peer.as_ref())?;
        group.checkpoint_through(fetch.index_at_least).await.map_err(Status::unavailable)?;
        let connections = Arc::clone(self.groups.connections());
        Ok(Response::new(copy_calls::answer_fetch(&group, connections, fetch.index_at_least, requests)))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<v1::InstallSnapshotRequest>>,
    ) -> Result<Response<Self::InstallSnapshotStream>, Status> {
        let mut requests = request.into_inner();
        let first = first_message(&mut requests).await?.ok_or(WireError::Missing("header"))?;
        let group = self.replica(RpcRoute::decode(first.peer.as_ref())?)?;
        let vote = wire::decode_vote(first.ballot)?;
        let part_timeout = group.options().snapshot_chunk_timeout;
        let receiving = SnapshotInstall {
            receiver: SnapshotReceiver::new(Arc::clone(group.store().checkpoint())),
            group,
            vote,
        };
        // This supersedes an older transfer, whose sender has given up or lost its leadership.
        let permit = receiving.group.begin_snapshot();
        let state = Some((receiving, requests, first.part, permit));
        let responses = futures::stream::try_unfold(state, move |state| async move {
            let Some((mut receiving, mut requests, part, permit)) = state else { return Ok(None) };
            let part = match part {
                Some(part) => part,
                None => {
                    let next = tokio::time::timeout(part_timeout, requests.message()).await;
                    let next = next.map_err(|_| Status::deadline_exceeded("no next part"))??;
                    let Some(next) = next else { return Err(Status::cancelled("the snapshot ended early")) };
                    next.part.ok_or(WireError::Missing("part"))?
                }
            };
            if permit.is_superseded() {
                return Err(ReceiveError::Superseded.into());
            }
            let ballot = receiving.take(part).await?;
            let state = ballot.is_none().then_some((receiving, requests, None, permit));
            Ok::<_, Status>(Some((v1::InstallSnapshotResponse { ballot }, state)))
        });
        Ok(Response::new(responses.boxed()))
    }

    async fn fetch_snapshot(
        &self,
        request: Request<v1::FetchSnapshotRequest>,
    ) -> Result<Response<Self::FetchSnapshotStream>, Status> {
        let request = request.into_inner();
        let group = self.any_replica(request.peer.as_ref())?;
        let rows = group.stream_checkpoint(request.index_at_least).await.map_err(Status::unavailable)?;
        let part_timeout = group.options().snapshot_chunk_timeout;
        let (parts, responses) = mpsc::channel(1);
        let hold = group.store().checkpoint().copies().holds.hold_after(rows.fields().index);
        // Read in a separate task, so that a caller that stops reading pins the checkpoint only until one
        // part times out.
        runtime::spawn(async move {
            let _hold = hold;
            let mut stream = std::pin::pin!(part_stream(rows));
            while let Some(part) = stream.next().await {
                if tokio::time::timeout(part_timeout, parts.send(part)).await.is_err() {
                    return;
                }
                if parts.is_closed() {
                    return;
                }
            }
        });
        Ok(Response::new(ReceiverStream::new(responses).boxed()))
    }

    async fn read_payloads(
        &self,
        request: Request<v1::ReadPayloadsRequest>,
    ) -> Result<Response<v1::ReadPayloadsResponse>, Status> {
        let request = request.into_inner();
        let group = self.replica(RpcRoute::decode(request.peer.as_ref())?)?;
        group.payloads_for_peer(request.uid, request.sequences).await.map(Response::new).map_err(stopped)
    }

    async fn watch(&self, request: Request<v1::WatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
        self.check_cluster(&request.into_inner().cluster_id)?;
        let hello = futures::stream::once(std::future::ready(Ok(v1::WatchResponse {})));
        // The stream ends without an error when this node shuts down normally.
        let end = self.groups.stopping().into_stream().filter_map(|()| std::future::ready(None));
        Ok(Response::new(hello.chain(end).boxed()))
    }

    async fn ping(&self, request: Request<v1::PingRequest>) -> Result<Response<v1::PingResponse>, Status> {
        self.check_cluster(&request.into_inner().cluster_id)?;
        let sync_time = self.groups.connections().own_syncs.expected();
        let sync_time_us = u32::try_from(sync_time.as_micros()).unwrap_or(u32::MAX);
        Ok(Response::new(v1::PingResponse { sync_time_us }))
    }
}

/// A snapshot that a replica is receiving.
struct SnapshotInstall {
    group: Arc<Group>,
    vote: Vote,
    receiver: SnapshotReceiver,
}

impl SnapshotInstall {
    /// Takes one part. After the trailer, it installs the snapshot and returns the replica's vote.
    async fn take(&mut self, part: v1::SnapshotPart) -> Result<Option<v1::Ballot>, Status> {
        let Some(received) = self.receiver.take(part).await? else { return Ok(None) };
        Ok(Some(wire::encode_vote(&install(&self.group, self.vote, received).await?)))
    }
}
