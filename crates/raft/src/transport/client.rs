//! Implements openraft's network interface: the client through which one replica sends appends, votes and
//! snapshots to another replica of its group.
//!
//! Appends are pipelined on a stream (see `multiplex`), and their responses arrive in order. Snapshots are
//! sent in acknowledged parts. Every wait has a timeout, which is so long that a response from a slow peer
//! still counts.
//!
//! Invariant: if a peer cannot be reached, the error is `Unreachable`, and openraft backs off. Otherwise it
//! is `Network`, and openraft retries soon.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::{Stream, StreamExt as _};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{Backoff, RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderError, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RaftLogReader as _};
use phalanx_canary::Canary;
use phalanx_proto::raft::v1;
use phalanx_state_machine::ids::Id128;
use tokio::time::Instant;
use tonic::{Code, Status};

use super::connections::{Connections, PeerConnection};
use super::heartbeat::SILENCE_MAX;
use super::multiplex::receiver::AppendResponses;
use super::wire::{self, RpcRoute};
use crate::election::voter::VoteKind;
use crate::idle_timer::in_about;
use crate::log_store::LogStore;
use crate::snapshot::{SnapshotHandle, copy_calls};
use crate::standby::NO_REPLICA;
use crate::types::{PeerNode, Snapshot, Types, Vote, vote};

/// The timeout for opening an append stream.
const STREAM_SETUP_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for a response that waits for the peer's disk, before the cluster's pace is allowed for.
const SYNCED_RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The back-off between retries to an unreachable peer, in ms. The last value repeats.
const BACKOFF_MS: [u64; 4] = [20, 50, 100, 200];

type RpcError = RPCError<Types>;
type AppendResults<'s> = BoxStream<'s, Result<AppendResult<Types>, RpcError>>;

/// Creates the clients of one group.
pub(crate) struct ClientFactory {
    pub connections: Arc<Connections>,
    pub cluster: Id128,
    pub group: u64,
    pub replica: u64,
    pub chunk_timeout: Duration,
    pub log: LogStore,
}

/// The client for one target replica.
pub(crate) struct Client {
    connections: Arc<Connections>,
    address: String,
    route: RpcRoute,
    chunk_timeout: Duration,
    log: LogStore,
    /// Whether this client sends heartbeats, which share the control connection with those of other groups.
    is_for_heartbeats: bool,
}

impl ClientFactory {
    fn client(&self, target: u64, node: &PeerNode, heartbeats: bool) -> Client {
        Client {
            connections: Arc::clone(&self.connections),
            address: node.address.clone(),
            route: RpcRoute { cluster: self.cluster, group: self.group, from: self.replica, to: target },
            chunk_timeout: self.chunk_timeout,
            log: self.log.clone(),
            is_for_heartbeats: heartbeats,
        }
    }
}

impl RaftNetworkFactory<Types> for ClientFactory {
    type Network = Client;

    async fn new_client(&mut self, target: u64, node: &PeerNode) -> Client {
        self.client(target, node, false)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &PeerNode) -> Client {
        self.client(target, node, true)
    }
}

/// True when the request did not reach the target replica, and so cannot have had an effect.
fn is_unreachable(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::Unavailable | Code::FailedPrecondition | Code::NotFound | Code::Unimplemented
    )
}

fn rpc_error(status: &Status) -> RpcError {
    if is_unreachable(status) {
        RPCError::Unreachable(Unreachable::from_string(status))
    } else {
        RPCError::Network(NetworkError::from_string(status))
    }
}

fn network_error(why: impl ToString) -> RpcError {
    RPCError::Network(NetworkError::from_string(why))
}

impl Client {
    fn peer(&self) -> Arc<PeerConnection> {
        self.connections.to(&self.address)
    }

    fn synced_response_timeout(&self) -> Duration {
        self.connections.pace().allow(SYNCED_RESPONSE_TIMEOUT)
    }

    fn timeout(&self, action: RPCTypes, timeout: Duration) -> RpcError {
        RPCError::Timeout(Timeout { action, id: self.route.from, target: self.route.to, timeout })
    }

    async fn with_timeout<T>(
        &self,
        action: RPCTypes,
        limit: Duration,
        call: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, RpcError> {
        match tokio::time::timeout(limit, call).await {
            Ok(Ok(response)) => Ok(response),
            Ok(Err(status)) => Err(rpc_error(&status)),
            Err(_) => Err(self.timeout(action, limit)),
        }
    }

    async fn request_vote(
        &self,
        request: VoteRequest<Types>,
        kind: VoteKind,
    ) -> Result<VoteResponse<Types>, RpcError> {
        let mut control = self.peer().control.clone();
        let message = wire::encode_vote_request(self.route, &request, kind);
        let is_impatient = Canary::ElectionTimerFixed.is_planted();
        let limit = if is_impatient { Duration::from_millis(225) } else { self.synced_response_timeout() };
        let response = self.with_timeout(RPCTypes::Vote, limit, control.vote(message)).await?;
        wire::decode_vote_response(response.into_inner()).map_err(network_error)
    }

    /// Sends the initial membership entry to another founding member before asking for its vote. openraft
    /// does not initialize a replica that has voted, so if this candidate then failed, no other could ever
    /// stand for election.
    async fn share_first_entry(&mut self) -> Result<(), RpcError> {
        let entries = self.log.try_get_log_entries(0..1).await.map_err(network_error)?;
        // Term 0 never has a leader, and all founders write the same entry in it.
        let vote = vote(0, NO_REPLICA, true);
        let append = AppendEntriesRequest { vote, prev_log_id: None, entries, leader_commit: None };
        // A member that rejects the append already has the entry, or is in a later term.
        self.send_heartbeat(&append).await.map(drop)
    }

    /// Sends one append on the control connection, together with the heartbeats of other groups.
    async fn send_heartbeat(
        &self,
        request: &AppendEntriesRequest<Types>,
    ) -> Result<AppendResult<Types>, RpcError> {
        let is_impatient = Canary::LateHeartbeatDropped.is_planted();
        let limit = if is_impatient { Duration::from_millis(75) } else { SILENCE_MAX };
        let peer = self.peer();
        let reads = &self.connections.waiting_reads;
        let sent = peer.heartbeats.send(self.route.encode(), wire::encode_append(request), reads);
        match tokio::time::timeout(limit, sent).await {
            Ok(Ok(response)) => wire::decode_append_result(response).map_err(network_error),
            Ok(Err(why)) => Err(network_error(why)),
            Err(_) => Err(self.timeout(RPCTypes::AppendEntries, limit)),
        }
    }

    /// Pipelines openraft's append requests to the target, and returns the stream of its responses.
    async fn open_stream<S>(&self, mut input: S) -> Result<AppendResults<'static>, RpcError>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        // openraft waits out its back-off before it yields the first request. Connecting earlier would retry
        // a dead peer in a hot loop.
        let Some(first) = input.next().await else {
            return Ok(Box::pin(futures::stream::empty()));
        };
        let unreadable = Arc::clone(self.log.unreadable());
        // The log store returns no entries for an index that is corrupt or was purged behind openraft's back,
        // so the follower would get empty requests forever.
        let is_stuck = move |request: &AppendEntriesRequest<Types>| {
            request.entries.is_empty()
                && unreadable.contains(request.prev_log_id.map_or(0, |id| id.index + 1))
        };
        // Only an error makes openraft choose again between entries and a snapshot. A stream that merely ends
        // is reopened, and then fails here.
        if is_stuck(&first) {
            return Err(RPCError::Unreachable(Unreachable::from_string("its next entry is unreadable here")));
        }
        let input = input.take_while(move |request| std::future::ready(!is_stuck(request)));
        let later = super::commit_coalescing::coalesce(self.route.group, input);
        let input = futures::stream::iter([first]).chain(later);
        let in_flight = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&in_flight);
        let appends = input.map(move |request| {
            counter.fetch_add(1, Ordering::AcqRel);
            wire::encode_append(&request)
        });
        let responses = self
            .with_timeout(RPCTypes::AppendEntries, STREAM_SETUP_TIMEOUT, self.send_appends(appends))
            .await?;
        let limit = self.synced_response_timeout();
        let timeout_error = self.timeout(RPCTypes::AppendEntries, limit);
        let responses =
            futures::stream::unfold(Some((responses, in_flight, timeout_error)), move |state| async move {
                let (mut responses, in_flight, timeout_error) = state?;
                match next_response(&mut responses, &in_flight, limit).await {
                    None => Some((Err(timeout_error), None)),
                    Some(Some(Ok(response))) => {
                        in_flight.fetch_sub(1, Ordering::AcqRel);
                        let response = wire::decode_append_result(response).map_err(network_error);
                        Some((response, Some((responses, in_flight, timeout_error))))
                    }
                    Some(None) => None,
                    Some(Some(Err(status))) => Some((Err(rpc_error(&status)), None)),
                }
            });
        Ok(Box::pin(responses))
    }

    /// Sends appends on the call that all groups share. Falls back to a separate call for an older node.
    async fn send_appends(
        &self,
        appends: impl Stream<Item = v1::Append> + Send + 'static,
    ) -> Result<AppendResponses, Status> {
        let peer = self.peer();
        match peer.appends.call(STREAM_SETUP_TIMEOUT).await {
            Ok(call) => return Ok(call.open(self.route.encode(), appends)),
            Err(status) if status.code() == Code::Unimplemented => {}
            Err(status) => return Err(status),
        }
        let first = v1::AppendRequest { peer: Some(self.route.encode()), append: None };
        let requests = appends.map(|append| v1::AppendRequest { peer: None, append: Some(append) });
        let responses = peer.bulk.clone().append(futures::stream::iter([first]).chain(requests)).await?;
        Ok(responses.into_inner().boxed())
    }
}

/// Waits for the next item of `responses`. Returns `None` on a timeout, and `Some(None)` at the end of the
/// stream. A stream with no append in flight may stay silent forever.
async fn next_response(
    responses: &mut AppendResponses,
    in_flight: &AtomicUsize,
    limit: Duration,
) -> Option<Option<Result<v1::AppendResponse, Status>>> {
    let next = responses.next();
    tokio::pin!(next);
    let mut was_waiting = false;
    let mut until = Instant::now() + limit;
    loop {
        if let Ok(response) = tokio::time::timeout_at(until, next.as_mut()).await {
            return Some(response);
        }
        // The append may have only just been sent, so time out only if one was in flight at the previous
        // check too.
        let is_waiting = in_flight.load(Ordering::Acquire) > 0;
        if is_waiting && was_waiting {
            return None;
        }
        was_waiting = is_waiting;
        // Align the timers, so that the idle streams of all groups wake together.
        until = in_about(limit);
    }
}

impl RaftNetworkV2<Types> for Client {
    type SnapshotData = SnapshotHandle;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _option: RPCOption,
    ) -> Result<AppendResult<Types>, RpcError> {
        // openraft replicates through `stream_append`, so a single append can be sent like a heartbeat.
        self.send_heartbeat(&request).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<AppendResults<'s>, RpcError>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            if !self.is_for_heartbeats {
                let responses: AppendResults<'s> = self.open_stream(input).await?;
                return Ok(responses);
            }
            let client = &*self;
            let responses: AppendResults<'s> =
                Box::pin(futures::stream::unfold(input, move |mut input| async move {
                    let request = input.next().await?;
                    Some((client.send_heartbeat(&request).await, input))
                }));
            Ok(responses)
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        _option: RPCOption,
    ) -> Result<VoteResponse<Types>, RpcError> {
        let is_founding = request.last_log_id.is_some_and(|last| last.index == 0);
        if is_founding {
            self.share_first_entry().await?;
        }
        // The voter mistakes that append for a leader's, and would reject votes until its lease ends, so
        // bypass the lease. No real lease is at stake: a voter with an entry from any leader rejects this
        // candidate for its short log.
        let is_transfer = is_founding || request.leadership_transfer_from.is_some();
        self.request_vote(request, if is_transfer { VoteKind::Transfer } else { VoteKind::Vote }).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        _option: RPCOption,
    ) -> Result<VoteResponse<Types>, RpcError> {
        self.request_vote(request, VoteKind::PreVote).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let bulk = self.peer().bulk.clone();
        let send = copy_calls::push(&self.connections, bulk, self.route, vote, snapshot, self.chunk_timeout);
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = send => match sent {
                Ok(response) => Ok(SnapshotResponse::new(response)),
                // Never a `StorageError`, which would stop the leader's group: sending the snapshot can be
                // retried.
                Err(why) => {
                    // Rate-limit the warning, because retries continue for as long as the node is down.
                    if self.peer().may_warn() {
                        let group_id = self.route.group;
                        let to = self.route.to;
                        tracing::warn!(group_id, to, %why, "a snapshot could not be sent");
                    }
                    Err(StreamingError::Unreachable(Unreachable::from_string(why)))
                }
            },
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RpcError> {
        let mut control = self.peer().control.clone();
        let message = wire::encode_transfer(self.route, &request);
        // The target waits until its log is synced.
        let call = control.transfer_leader(message);
        let response = self
            .with_timeout(RPCTypes::TransferLeader, self.synced_response_timeout(), call)
            .await?
            .into_inner();
        if response.refusal.is_empty() {
            return Ok(Ok(()));
        }
        tracing::warn!(
            group_id = self.route.group,
            to = self.route.to,
            why = response.refusal,
            "transfer refused"
        );
        let expected = request.last_log_id().copied();
        Ok(Err(TransferLeaderError::LogNotFlushed { expected, actual: None }))
    }

    fn backoff(&self) -> Option<Backoff> {
        let last = BACKOFF_MS.last().copied();
        let pauses = BACKOFF_MS.into_iter().chain(std::iter::repeat_with(move || last.unwrap_or(200)));
        Some(Backoff::new(pauses.map(Duration::from_millis)))
    }
}
