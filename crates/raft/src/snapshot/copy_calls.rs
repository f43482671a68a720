//! Client and server of the RPCs `PushCopy` and `FetchCopy`, which carry a *copy* (a resumable snapshot
//! transfer). With `PushCopy` the sender makes the call, and with `FetchCopy` the receiver does.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::BoxStream;
use futures::{FutureExt as _, StreamExt as _};
use phalanx_proto::raft::v1;
use phalanx_proto::raft::v1::copy_step::Step;
use phalanx_proto::raft::v1::raft_client::RaftClient;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Code, Status, Streaming};

use super::copy_receiver::{CopyReceiver, Follower};
use super::copy_sender::{CopySender, Link};
use super::snapshot_receiver::SnapshotReceiver;
use super::{ReceivedSnapshot, SnapshotSource, TransferError, send_whole};
use crate::checkpoint::writer::CheckpointStore;
use crate::group::Group;
use crate::runtime;
use crate::transport::connections::Connections;
use crate::transport::wire::{self, RpcRoute};
use crate::types::{Snapshot, Vote};

/// A channel that already holds its first message, because the server responds to a call only after that has
/// arrived.
fn beginning_with<T>(first: T) -> (mpsc::Sender<T>, ReceiverStream<T>) {
    let (sender, receiver) = mpsc::channel(1);
    assert!(sender.try_send(first).is_ok(), "a new channel has room");
    (sender, ReceiverStream::new(receiver))
}

fn begin_step(begin: v1::CopyBegin) -> v1::CopyStep {
    v1::CopyStep { step: Some(Step::Begin(begin)) }
}

async fn next_in_time<T>(messages: &mut Streaming<T>, limit: Duration) -> Result<T, Status> {
    let next = timeout(limit, messages.message()).await;
    let next = next.map_err(|_| Status::deadline_exceeded("no next part in time"))??;
    next.ok_or_else(|| Status::cancelled("the copy ended early"))
}

/// Brings a follower to at least the state of a snapshot. Returns the follower's vote afterwards.
///
/// The follower may have further entries waiting then. If the log has lost them meanwhile, openraft calls
/// again with a newer snapshot, and that call has nothing to do but to apply them.
pub(crate) async fn push(
    connections: &Arc<Connections>,
    mut bulk: RaftClient,
    route: RpcRoute,
    vote: Vote,
    snapshot: Snapshot,
    part_timeout: Duration,
) -> Result<Vote, TransferError> {
    let SnapshotSource::Own(store) = snapshot.snapshot.source else {
        return Err(TransferError::Source("a received snapshot is not sent on".to_owned()));
    };
    let begin = v1::CopyBegin { peer: Some(route.encode()), ballot: Some(wire::encode_vote(&vote)) };
    let (steps, requests) = beginning_with(begin_step(begin));
    let call = timeout(part_timeout, bulk.push_copy(requests)).await;
    let answers = match call.map_err(|_| TransferError::TimedOut(part_timeout))? {
        Err(status) if status.code() == Code::Unimplemented => {
            let throttle = &connections.snapshot_throttle;
            return send_whole(bulk, route, vote, store.checkpoint(), part_timeout, throttle).await;
        }
        answers => answers?.into_inner().boxed(),
    };
    let index_min = snapshot.meta.last_log_id.map_or(0, |id| id.index);
    let link = Link { steps, answers, timeout: part_timeout };
    match CopySender::run(store, Arc::clone(connections), link, index_min).await {
        // openraft takes any other vote for a success.
        Err(TransferError::Deposed(higher)) if higher > vote => Ok(higher),
        sent => sent.map(|()| vote),
    }
}

/// The follower's responses to a `PushCopy` call whose first step, `begin`, has been read.
pub(crate) fn answer_push(
    group: Arc<Group>,
    vote: Vote,
    steps: Streaming<v1::CopyStep>,
) -> BoxStream<'static, Result<v1::CopyAnswer, Status>> {
    let part_timeout = group.options().snapshot_chunk_timeout;
    let receiver = CopyReceiver::new(Arc::clone(group.store().checkpoint()), Some(Follower { group, vote }));
    let first = Some(begin_step(v1::CopyBegin::default()));
    let answers = futures::stream::try_unfold(Some((receiver, steps, first)), move |state| async move {
        let Some((mut receiver, mut steps, first)) = state else { return Ok(None) };
        let step = match first {
            Some(step) => step,
            None => next_in_time(&mut steps, part_timeout).await?,
        };
        let answer = receiver.answer(step).await?;
        let has_more = !answer.is_done && answer.higher.is_none();
        Ok(Some((answer, has_more.then_some((receiver, steps, None)))))
    });
    answers.boxed()
}

/// Fetches a peer's checkpoint into a new generation of `store`.
pub(crate) async fn fetch(
    mut bulk: RaftClient,
    request: v1::FetchSnapshotRequest,
    store: &Arc<CheckpointStore>,
    part_timeout: Duration,
) -> Result<ReceivedSnapshot, Status> {
    let late = |_| Status::deadline_exceeded("no answer in time");
    let first = v1::CopyAnswer { fetch: Some(request.clone()), ..v1::CopyAnswer::default() };
    let (answers, requests) = beginning_with(first);
    let mut steps = match timeout(part_timeout, bulk.fetch_copy(requests)).await.map_err(late)? {
        Err(status) if status.code() == Code::Unimplemented => {
            let parts = timeout(part_timeout, bulk.fetch_snapshot(request)).await.map_err(late)??;
            return receive_whole(parts.into_inner(), store, part_timeout).await;
        }
        steps => steps?.into_inner(),
    };
    let mut receiver = CopyReceiver::new(Arc::clone(store), None);
    loop {
        let answer = receiver.answer(next_in_time(&mut steps, part_timeout).await?).await?;
        let is_done = answer.is_done;
        // If the call has ended, its next step says why.
        let _ = timeout(part_timeout, answers.send(answer)).await;
        if is_done {
            return Ok(receiver.take_loaded().await?);
        }
    }
}

/// Fetches a copy into the open replica of a standby. `stop` ends it between two steps.
pub(crate) async fn fetch_into(
    group: Arc<Group>,
    vote: Vote,
    mut bulk: RaftClient,
    request: v1::FetchSnapshotRequest,
    stop: &CancellationToken,
) -> Result<(), Status> {
    let part_timeout = group.options().snapshot_chunk_timeout;
    let stopped = || Status::cancelled("the copy was stopped");
    let (answers, requests) = beginning_with(v1::CopyAnswer { fetch: Some(request), ..Default::default() });
    let call = stop.run_until_cancelled(timeout(part_timeout, bulk.fetch_copy(requests))).await;
    let call = call.ok_or_else(stopped)?.map_err(|_| Status::deadline_exceeded("no answer in time"))?;
    let mut steps = call?.into_inner();
    let mut receiver =
        CopyReceiver::new(Arc::clone(group.store().checkpoint()), Some(Follower { group, vote }));
    loop {
        let step = stop.run_until_cancelled(next_in_time(&mut steps, part_timeout)).await;
        let answer = receiver.answer(step.ok_or_else(stopped)??).await?;
        let is_done = answer.is_done;
        // If the call has ended, its next step says why.
        let _ = timeout(part_timeout, answers.send(answer)).await;
        if is_done {
            return Ok(());
        }
    }
}

async fn receive_whole(
    mut parts: Streaming<v1::SnapshotPart>,
    store: &Arc<CheckpointStore>,
    part_timeout: Duration,
) -> Result<ReceivedSnapshot, Status> {
    let mut receiver = SnapshotReceiver::new(Arc::clone(store));
    loop {
        if let Some(received) = receiver.take(next_in_time(&mut parts, part_timeout).await?).await? {
            return Ok(received);
        }
    }
}

/// The steps for a peer that has asked for a checkpoint of at least entry `index_min`.
pub(crate) fn answer_fetch(
    group: &Group,
    connections: Arc<Connections>,
    index_min: u64,
    answers: Streaming<v1::CopyAnswer>,
) -> BoxStream<'static, Result<v1::CopyStep, Status>> {
    let (steps, responses) = beginning_with(begin_step(v1::CopyBegin::default()));
    let link = Link { steps, answers: answers.boxed(), timeout: group.options().snapshot_chunk_timeout };
    // Spawned, so that its timeouts also fire if the caller stops reading.
    let sending = runtime::spawn(CopySender::run(group.store().clone(), connections, link, index_min));
    let failure = sending.into_stream().filter_map(|ended| async move {
        let why = ended.map_or_else(|error| Some(error.to_string()), |sent| Some(sent.err()?.to_string()))?;
        Some(Err(Status::unavailable(why)))
    });
    responses.map(Ok).chain(failure).boxed()
}
