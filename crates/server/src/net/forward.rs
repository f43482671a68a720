//! Forwards a request to the leader's node. A request is forwarded at most once.
//!
//! The peer gets the same RPC on its peer listener, with the principal that this node has authenticated.
//!
//! Invariant: a transport error means "nothing was written" only if no connection could be made. After any
//! other transport error, the outcome of a write is unknown.

use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{Stream, StreamExt as _};
use phalanx_proto::any_message::UnaryMessage;
use phalanx_proto::channel::{CallError, Channel};
use phalanx_proto::raft::v1::node_client::NodeClient;
use phalanx_proto::{call, unbuffered};
use phalanx_raft::{Leadership, Pace};
use phalanx_state_machine::ids::NodeId;
use prost::Message;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::client::Grpc;
use tonic::metadata::MetadataValue;
use tonic::{Code, ConnectError, Request, Response, Status, Streaming};

use crate::auth::authorize::Rule;
use crate::auth::caller::{Caller, HOP_HEADER, PRINCIPAL_HEADER};
use crate::config::GRPC_MESSAGE_BYTES_MAX;
use crate::net::any_call::{self, AnyAnswer, AnyRequest};
use crate::net::listener::connection::ClientConnection;
use crate::net::listener::response_budget::{reserve_response, try_reserve_response};
use crate::net::shared_calls::SharedCalls;
use crate::status::{self, Reason};

/// The metadata key for the address of the client whose stream is forwarded. Older nodes do not send it.
const ADDRESS_HEADER: &str = "phalanx-address";

/// How long a node's own call waits for a leader that has been replaced. One that has handed over still
/// answers.
const FORMER_LEADER_WAIT: Duration = Duration::from_millis(500);

/// Another node that leads a group.
#[derive(Clone)]
pub struct RemoteLeader {
    /// Id of the node.
    pub node: NodeId,
    /// Connection to its peer listener.
    pub channel: Channel,
    /// The streams that small calls share on this connection.
    pub shared_calls: Arc<SharedCalls>,
    /// The group's leadership as this node's replica sees it, or `None` if this node has no replica of the
    /// group.
    pub leadership: Option<watch::Receiver<Leadership>>,
    /// How slow the cluster was when the leader was looked up.
    pub pace: Pace,
}

impl RemoteLeader {
    /// A client for calls that this node makes on its own behalf.
    #[must_use]
    pub fn client(&self) -> NodeClient {
        NodeClient::new(self.channel.clone())
            .max_decoding_message_size(GRPC_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(GRPC_MESSAGE_BYTES_MAX)
    }

    /// After a failed call, waits up to `limit` until another node leads. This node learns of an election
    /// immediately, whereas a client could only guess how long to back off.
    pub async fn wait_for_successor(&self, limit: Duration) {
        let Some(mut leadership) = self.leadership.clone() else { return };
        let elected = leadership.wait_for(|now| now.leader.is_some_and(|(_, node)| node != self.node));
        // If no leader was elected, the next attempt reports that.
        let _ = tokio::time::timeout(limit, elected).await;
    }

    /// Completes when a call to this leader should be given up: after `deadline`, or soon after another node
    /// has taken over. A leader that is cut off neither answers nor closes its connections.
    fn give_up_after(&self, deadline: Duration) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let deadline = self.pace.allow(deadline);
            let until = Instant::now() + deadline;
            if self.leadership.is_none() {
                return tokio::time::sleep_until(until).await;
            }
            self.wait_for_successor(deadline).await;
            tokio::time::sleep_until(until.min(Instant::now() + self.pace.allow(FORMER_LEADER_WAIT))).await;
        })
    }
}

/// Whether a call writes, which determines what a lost response means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallKind {
    /// The call may have written, so its outcome is unknown.
    Write,
    /// The call may have written, but the leader recognizes a retry by its request id.
    IdempotentWrite,
    /// The call only reads, so it can always be retried.
    Read,
}

/// Forwards a unary call, and waits up to `deadline` for the response.
///
/// # Errors
/// The peer's status, or `PEER_UNREACHABLE`, `OUTCOME_UNKNOWN` or `DEADLINE_EXCEEDED`, depending on `kind`
/// and on whether a connection was made.
pub async fn unary<A: UnaryMessage>(
    caller: &Caller,
    remote: &RemoteLeader,
    rule: &Rule,
    message: &dyn UnaryMessage,
    kind: CallKind,
    deadline: Duration,
) -> Result<Response<A>, Status> {
    let request = AnyRequest::new::<A>(message);
    Ok(any_call::restore(any_unary(caller, remote, rule, request, kind, deadline).await?))
}

/// Like [`unary`], for any RPC.
///
/// # Errors
/// As [`unary`].
pub async fn any_unary(
    caller: &Caller,
    remote: &RemoteLeader,
    rule: &Rule,
    asked: AnyRequest<'_>,
    kind: CallKind,
    deadline: Duration,
) -> Result<Response<AnyAnswer>, Status> {
    let call = async {
        let response = loop {
            let message = asked.message.to_any();
            let response = if !caller.is_forwarded
                && let Some(pending) = remote.shared_calls.begin(caller, rule, &message, deadline)
            {
                pending.answer().await.map(Response::new)
            } else {
                let mut request = request(caller, message)?;
                request.set_timeout(deadline);
                let mut grpc = client(remote);
                grpc.ready().await.map_err(|error| unreachable_error(remote, &error))?;
                call::unary_bytes(&mut grpc, rule.path, request).await
            };
            let bytes = response.as_ref().map_or(0, |response| response.get_ref().len());
            // A response that exceeds the memory budget is dropped and fetched again later. That is safe only
            // for a read.
            if try_reserve_response(bytes) || kind != CallKind::Read {
                break response;
            }
            drop(response);
            reserve_response(bytes as u64).await;
        };
        let response = response.and_then(|response| {
            let (metadata, data, extensions) = response.into_parts();
            Ok(Response::from_parts(metadata, (asked.decode_response)(data)?, extensions))
        });
        response.map_err(|error| {
            unknown_call_error(remote, &error).unwrap_or_else(|| transport_error(remote, kind, error))
        })
    };
    match tokio::time::timeout(deadline, call).await {
        Ok(answer) => answer,
        Err(_) => Err(timeout_error(kind)),
    }
}

/// Waits up to `deadline` for the response to a call that this node makes on its own behalf, and longer on a
/// slow cluster. All such calls are safe to retry.
///
/// # Errors
/// The peer's status, `PEER_UNREACHABLE` or `DEADLINE_EXCEEDED`.
pub async fn node_call<A>(
    remote: &RemoteLeader,
    deadline: Duration,
    answer: impl Future<Output = Result<Response<A>, Status>>,
) -> Result<A, Status> {
    tokio::select! {
        biased;
        answer = answer => {
            answer.map(Response::into_inner).map_err(|error| transport_error(remote, CallKind::Read, error))
        }
        () = remote.give_up_after(deadline) => Err(timeout_error(CallKind::Read)),
    }
}

/// Like [`node_call`], but returns `None` if the peer's release lacks the call. There that would look like a
/// broken connection.
///
/// # Errors
/// As [`node_call`].
pub(crate) async fn node_call_if_known<A>(
    remote: &RemoteLeader,
    deadline: Duration,
    answer: impl Future<Output = Result<Response<A>, Status>>,
) -> Result<Option<A>, Status> {
    let if_known = async {
        match answer.await {
            Err(error) if unknown_call_error(remote, &error).is_some() => Ok(Response::new(None)),
            answer => answer.map(|response| response.map(Some)),
        }
    };
    node_call(remote, deadline, if_known).await
}

/// Forwards a bidirectional stream. The caller's frames are passed on as they arrive. Dropping the response
/// stream also ends the peer's stream.
///
/// # Errors
/// The peer's status before its first frame, or `PEER_UNREACHABLE`. Later errors arrive in the response
/// stream: pass them through [`stream_error`].
pub async fn streaming<Q, A, S>(
    caller: &Caller,
    remote: &RemoteLeader,
    rule: &Rule,
    frames: S,
) -> Result<Response<Streaming<A>>, Status>
where
    Q: Message + Send + Sync + 'static,
    A: Message + Default + Send + Sync + 'static,
    S: Stream<Item = Q> + Send + 'static,
{
    let mut request = request(caller, frames.boxed())?;
    if let Some(address) = caller.address.and_then(|address| address.to_string().parse().ok()) {
        request.metadata_mut().insert(ADDRESS_HEADER, address);
    }
    unbuffered::streaming(remote.channel.clone(), rule.path, request, GRPC_MESSAGE_BYTES_MAX)
        .await
        .map_err(|error| stream_error(remote, error))
}

/// The address of a stream's client. The metadata is trusted only from a peer, never from the client itself.
#[must_use]
pub fn client_address<T>(caller: &Caller, request: &Request<T>) -> Option<SocketAddr> {
    if caller.is_forwarded {
        return request.metadata().get(ADDRESS_HEADER)?.to_str().ok()?.parse().ok();
    }
    // A gateway's connection is shared by several clients, so it states the address when a consumer attaches.
    request.extensions().get::<ClientConnection>().filter(|client| client.stated_caller.is_none())?.address
}

/// Converts the error of a forwarded stream for its client. The outcome of unconfirmed requests is unknown.
/// Clients resolve it after they reconnect, using batch numbers and tokens.
#[must_use]
pub fn stream_error(remote: &RemoteLeader, error: Status) -> Status {
    if let Some(unknown) = unknown_call_error(remote, &error) {
        return unknown;
    }
    if status::reason_of(&error).is_some() {
        return error;
    }
    status::retry(
        Reason::PeerUnreachable,
        format!("the stream to node {} broke: {}", remote.node, error.message()),
        status::RETRY_LEADER,
    )
}

/// Delays the error of a stream whose leader is unreachable, until another node leads or the error's retry
/// delay has passed. The client may then reopen its stream immediately.
pub async fn hold_for_successor(remote: &RemoteLeader, error: Status) -> Status {
    if remote.leadership.is_none() || !status::has_reason(&error, Reason::PeerUnreachable) {
        return error;
    }
    remote.wait_for_successor(status::RETRY_LEADER).await;
    status::retry(Reason::PeerUnreachable, error.message(), Duration::ZERO)
}

fn client(remote: &RemoteLeader) -> Grpc<Channel> {
    Grpc::new(remote.channel.clone())
        .max_decoding_message_size(GRPC_MESSAGE_BYTES_MAX)
        .max_encoding_message_size(GRPC_MESSAGE_BYTES_MAX)
}

fn request<T>(caller: &Caller, message: T) -> Result<Request<T>, Status> {
    if caller.is_forwarded {
        return Err(status::internal("a forwarded request must not be forwarded again"));
    }
    let principal = MetadataValue::try_from(caller.principal.to_header())
        .map_err(|_| status::unauthenticated("the caller's name cannot be forwarded to another node"))?;
    let mut request = Request::new(message);
    request.metadata_mut().insert(HOP_HEADER, MetadataValue::from_static("1"));
    request.metadata_mut().insert(PRINCIPAL_HEADER, principal);
    Ok(request)
}

fn unreachable_error(remote: &RemoteLeader, error: &CallError) -> Status {
    let message = format!("node {} cannot be reached: {error}; nothing was written", remote.node);
    status::retry(Reason::PeerUnreachable, message, status::RETRY_LEADER)
}

pub(crate) fn transport_error(remote: &RemoteLeader, kind: CallKind, error: Status) -> Status {
    if status::reason_of(&error).is_some() {
        return error;
    }
    let message = format!("node {}: {}", remote.node, error.message());
    if never_connected(&error) || kind == CallKind::Read {
        return status::retry(Reason::PeerUnreachable, message, status::RETRY_LEADER);
    }
    status::outcome_unknown(message)
}

pub(crate) fn timeout_error(kind: CallKind) -> Status {
    match kind {
        CallKind::Write | CallKind::IdempotentWrite => {
            status::outcome_unknown("the leader did not answer in time")
        }
        CallKind::Read => status::new(Reason::DeadlineExceeded, "the leader did not answer in time"),
    }
}

/// The error for a call that the leader does not know, because it runs an older version. Nothing was written.
fn unknown_call_error(remote: &RemoteLeader, error: &Status) -> Option<Status> {
    let is_unknown = error.code() == Code::Unimplemented && status::reason_of(error).is_none();
    is_unknown.then(|| {
        let why = format!(
            "node {} leads, and its older version does not know this call: when all nodes run the new \
             version, run `phalanx cluster upgrade`",
            remote.node
        );
        status::new(Reason::Unsupported, why)
    })
}

fn never_connected(error: &Status) -> bool {
    let mut source = std::error::Error::source(error);
    while let Some(error) = source {
        if error.is::<ConnectError>() {
            return true;
        }
        source = error.source();
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_call_that_an_older_peer_lacks_is_told_from_a_broken_connection() {
        // Nothing is sent on it.
        let channel =
            Channel::from(tonic::transport::Endpoint::from_static("http://127.0.0.1:0").connect_lazy());
        let shared_calls = Arc::new(SharedCalls::new(channel.clone()));
        let remote = RemoteLeader { node: 2, channel, shared_calls, leadership: None, pace: Pace::default() };
        let fail = |error| node_call_if_known::<()>(&remote, Duration::from_secs(60), async { Err(error) });
        assert_eq!(fail(Status::unimplemented("")).await.unwrap(), None);
        assert!(status::has_reason(
            &fail(Status::unavailable("")).await.unwrap_err(),
            Reason::PeerUnreachable
        ));
    }
}
