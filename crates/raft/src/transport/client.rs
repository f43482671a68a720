//! The client of one replica for another one of its group, as openraft needs it.
//!
//! Appends are pipelined on a stream (see `multiplex`), and their answers come in order. Snapshots are sent
//! in acknowledged parts. Every wait has a deadline: openraft's own for votes and heartbeats, ours for longer
//! operations.
//! Invariant: if a peer cannot be reached, the error is `Unreachable` (openraft backs off), otherwise it is
//! `Network` (openraft tries again soon).

use std::future::Future;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::{Stream, StreamExt as _};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable};
use openraft::network::{Backoff, RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendResult, TransferLeaderError,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RaftLogReader as _};
use phalanx_proto::raft::v1;
use phalanx_state_machine::ids::Id128;
use tokio::time::Instant;
use tonic::{Code, Status};

use super::connections::{Connections, PeerConnection};
use super::multiplex::receiver::Answers;
use super::wire::{self, RpcRoute};
use crate::idle_timer::in_about;
use crate::log_store::LogStore;
use crate::snapshot::{SnapshotHandle, copy_calls};
use crate::standby::NO_REPLICA;
use crate::types::{PeerNode, Snapshot, Types, Vote, vote};

/// An append stream must be set up within this time.
const STREAM_SETUP: Duration = Duration::from_secs(2);
/// An append must be answered within this time, which allows for a slow sync at the peer.
const APPEND_ANSWER: Duration = Duration::from_secs(5);
/// Pauses between attempts at an unreachable peer; the last repeats.
const BACKOFF_MS: [u64; 4] = [20, 50, 100, 200];

type RpcError = RPCError<Types>;
type AppendAnswers<'s> = BoxStream<'s, Result<StreamAppendResult<Types>, RpcError>>;

/// The current address of a member; `None` if the replica is no member.
pub(crate) type AddressOf = dyn Fn(u64) -> Option<String> + Send + Sync;

/// Creates the clients of one group.
pub(crate) struct ClientFactory {
    /// Set when the group runs.
    pub addresses: Arc<OnceLock<Box<AddressOf>>>,
    pub connections: Arc<Connections>,
    pub cluster: Id128,
    pub group: u64,
    pub replica: u64,
    pub chunk_timeout: Duration,
    pub log: LogStore,
}

/// The client for one replica.
pub(crate) struct Client {
    connections: Arc<Connections>,
    addresses: Arc<OnceLock<Box<AddressOf>>>,
    /// Address of the replica when this client was created.
    address: String,
    route: RpcRoute,
    chunk_timeout: Duration,
    log: LogStore,
    /// The client is for heartbeats, which share the control connection with those of other groups.
    is_for_heartbeats: bool,
}

impl ClientFactory {
    fn client(&self, target: u64, node: &PeerNode, heartbeats: bool) -> Client {
        Client {
            connections: Arc::clone(&self.connections),
            addresses: Arc::clone(&self.addresses),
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

/// True when no process was reached, so that nothing can have happened there.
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
    /// The connections to the current address of the replica, because openraft keeps a client when the
    /// address of its member changes.
    fn peer(&self) -> Arc<PeerConnection> {
        let address = self.addresses.get().and_then(|address_of| address_of(self.route.to));
        self.connections.to(address.as_ref().unwrap_or(&self.address))
    }

    fn timeout(&self, action: RPCTypes, timeout: Duration) -> RpcError {
        RPCError::Timeout(Timeout { action, id: self.route.from, target: self.route.to, timeout })
    }

    async fn within<T>(
        &self,
        action: RPCTypes,
        limit: Duration,
        call: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, RpcError> {
        match tokio::time::timeout(limit, call).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(status)) => Err(rpc_error(&status)),
            Err(_) => Err(self.timeout(action, limit)),
        }
    }

    async fn ask_vote(
        &self,
        request: VoteRequest<Types>,
        option: &RPCOption,
        pre_vote: bool,
    ) -> Result<VoteResponse<Types>, RpcError> {
        let mut control = self.peer().control.clone();
        let message = wire::encode_vote_request(self.route, &request, pre_vote);
        let answer = self.within(RPCTypes::Vote, option.soft_ttl(), control.vote(message)).await?;
        wire::decode_vote_response(answer.into_inner()).map_err(network_error)
    }

    /// Gives another founder the entry with the first members, before it votes. openraft initializes no
    /// replica that has voted, so if this candidate were lost then, no other could ever stand.
    async fn share_first_entry(&mut self, limit: Duration) -> Result<(), RpcError> {
        let entries = self.log.try_get_log_entries(0..1).await.map_err(network_error)?;
        // Term 0 never has a leader, and all founders write the same entry in it.
        let vote = vote(0, NO_REPLICA, true);
        let append = AppendEntriesRequest { vote, prev_log_id: None, entries, leader_commit: None };
        // A founder that refuses it has the entry already, or is in a later term.
        self.send_heartbeat(&append, limit).await.map(drop)
    }

    /// Sends one append on the control connection, together with the heartbeats of other groups.
    async fn send_heartbeat(
        &self,
        request: &AppendEntriesRequest<Types>,
        limit: Duration,
    ) -> Result<StreamAppendResult<Types>, RpcError> {
        let peer = self.peer();
        let reads = &self.connections.waiting_reads;
        let sent = peer.heartbeats.send(self.route.encode(), wire::encode_append(request), reads);
        match tokio::time::timeout(limit, sent).await {
            Ok(Ok(answer)) => wire::decode_append_result(answer).map_err(network_error),
            Ok(Err(why)) => Err(network_error(why)),
            Err(_) => Err(self.timeout(RPCTypes::AppendEntries, limit)),
        }
    }

    async fn open_stream<S>(&self, mut input: S) -> Result<AppendAnswers<'static>, RpcError>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    {
        // openraft waits for its back-off before it returns the first request. Connecting earlier would try a
        // dead peer in a hot loop.
        let Some(first) = input.next().await else {
            return Ok(Box::pin(futures::stream::empty()));
        };
        let unreadable = Arc::clone(self.log.unreadable());
        let is_stuck = move |request: &AppendEntriesRequest<Types>| {
            request.entries.is_empty()
                && unreadable.contains(request.prev_log_id.map_or(0, |id| id.index + 1))
        };
        // Only an error makes openraft decide anew between entries and a copy. A stream that ends is opened
        // again, and fails here.
        if is_stuck(&first) {
            return Err(RPCError::Unreachable(Unreachable::from_string("its next entry is unreadable here")));
        }
        let input = input.take_while(move |request| std::future::ready(!is_stuck(request)));
        let later = super::commit_coalescing::coalesce(self.route.group, input);
        let input = futures::stream::iter([first]).chain(later);
        let unanswered = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&unanswered);
        let appends = input.map(move |request| {
            counter.fetch_add(1, Ordering::AcqRel);
            wire::encode_append(&request)
        });
        let answers = self.within(RPCTypes::AppendEntries, STREAM_SETUP, self.send_appends(appends)).await?;
        let expired = self.timeout(RPCTypes::AppendEntries, APPEND_ANSWER);
        let answers = futures::stream::unfold(Some((answers, unanswered, expired)), async |state| {
            let (mut answers, unanswered, expired) = state?;
            match next_answer(&mut answers, &unanswered).await {
                None => Some((Err(expired), None)),
                Some(Some(Ok(answer))) => {
                    unanswered.fetch_sub(1, Ordering::AcqRel);
                    let answer = wire::decode_append_result(answer).map_err(network_error);
                    Some((answer, Some((answers, unanswered, expired))))
                }
                Some(None) => None,
                Some(Some(Err(status))) => Some((Err(rpc_error(&status)), None)),
            }
        });
        Ok(Box::pin(answers))
    }

    /// Sends appends within the call that all groups share, or in a call of their own to an older node.
    async fn send_appends(
        &self,
        appends: impl Stream<Item = v1::Append> + Send + 'static,
    ) -> Result<Answers, Status> {
        let peer = self.peer();
        match peer.appends.call(STREAM_SETUP).await {
            Ok(call) => return Ok(call.open(self.route.encode(), appends)),
            Err(status) if status.code() == Code::Unimplemented => {}
            Err(status) => return Err(status),
        }
        let first = v1::AppendRequest { peer: Some(self.route.encode()), append: None };
        let requests = appends.map(|append| v1::AppendRequest { peer: None, append: Some(append) });
        let answers = peer.bulk.clone().append(futures::stream::iter([first]).chain(requests)).await?;
        Ok(answers.into_inner().boxed())
    }
}

/// The next answer; `None` when an append has been unanswered for too long. An idle stream may stay silent
/// for ever.
async fn next_answer(
    answers: &mut Answers,
    unanswered: &AtomicUsize,
) -> Option<Option<Result<v1::AppendResponse, Status>>> {
    let next = answers.next();
    tokio::pin!(next);
    let mut waited = false;
    let mut until = Instant::now() + APPEND_ANSWER;
    loop {
        if let Ok(answer) = tokio::time::timeout_at(until, next.as_mut()).await {
            return Some(answer);
        }
        // The append may just have been sent: it counts only if one was unanswered in the round before, too.
        let waits = unanswered.load(Ordering::Acquire) > 0;
        if waits && waited {
            return None;
        }
        waited = waits;
        // The idle streams of all groups look at the same moments.
        until = in_about(APPEND_ANSWER);
    }
}

impl RaftNetworkV2<Types> for Client {
    type SnapshotData = SnapshotHandle;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<Types>, RpcError> {
        // openraft replicates through `stream_append`, so a single append can be sent like a heartbeat.
        self.send_heartbeat(&request, option.soft_ttl()).await.map(AppendEntriesResponse::from)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'s, Result<AppendAnswers<'s>, RpcError>>
    where
        S: Stream<Item = AppendEntriesRequest<Types>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            if !self.is_for_heartbeats {
                let answers: AppendAnswers<'s> = self.open_stream(input).await?;
                return Ok(answers);
            }
            let (client, limit) = (&*self, option.soft_ttl());
            let answers: AppendAnswers<'s> =
                Box::pin(futures::stream::unfold(input, move |mut input| async move {
                    let request = input.next().await?;
                    Some((client.send_heartbeat(&request, limit).await, input))
                }));
            Ok(answers)
        })
    }

    async fn vote(
        &mut self,
        mut request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RpcError> {
        if request.last_log_id.is_some_and(|last| last.index == 0) {
            self.share_first_entry(option.soft_ttl()).await?;
            // The voter takes that append for a leader's, and would wait for its lease to end. No real
            // lease is at stake: a voter that has an entry of any leader refuses this candidate for its log.
            request.leadership_transfer = true;
        }
        self.ask_vote(request, &option, false).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RpcError> {
        self.ask_vote(request, &option, true).await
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
                Ok(answer) => Ok(SnapshotResponse::new(answer)),
                // Never a `StorageError`, which would end the leader's group: the snapshot can be sent again.
                Err(why) => {
                    // The attempts at a dead node go on for as long as it is dead.
                    if self.peer().may_warn() {
                        let (group_id, to) = (self.route.group, self.route.to);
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
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RpcError> {
        let mut control = self.peer().control.clone();
        let message = wire::encode_transfer(self.route, &request);
        // The target waits until its log is synced, for up to an election timeout.
        let call = control.transfer_leader(message);
        let answer = self.within(RPCTypes::TransferLeader, option.soft_ttl(), call).await?.into_inner();
        if answer.refusal.is_empty() {
            return Ok(Ok(()));
        }
        tracing::warn!(
            group_id = self.route.group,
            to = self.route.to,
            why = answer.refusal,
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
