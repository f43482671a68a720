//! Forwards a request to the node that leads: once, never twice.
//!
//! The peer gets the same RPC on its peer listener, with the principal that this node has authenticated.
//! Invariant: a transport error means "nothing was written" only if no connection could be made. For a write,
//! the outcome of any other transport error is unknown.

use std::future::Future;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::{Stream, StreamExt as _};
use phalanx_proto::any_message::UnaryMessage;
use phalanx_proto::channel::{CallError, Channel};
use phalanx_proto::raft::v1::node_client::NodeClient;
use phalanx_proto::{call, unbuffered};
use phalanx_raft::Leadership;
use phalanx_state_machine::ids::NodeId;
use prost::Message;
use tokio::sync::watch;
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

/// Metadata: the address of the client whose stream is forwarded. Older nodes send none.
const ADDRESS_HEADER: &str = "phalanx-address";

/// Another node that leads a group.
#[derive(Clone)]
pub struct RemoteLeader {
    /// Id of the node.
    pub node: NodeId,
    /// Connection to its peer listener.
    pub channel: Channel,
    /// The streams that small calls share on this connection.
    pub shared_calls: Arc<SharedCalls>,
    /// Who leads the group, as this node's replica knows it. `None`: there is no such replica.
    pub leadership: Option<watch::Receiver<Leadership>>,
}

impl RemoteLeader {
    /// For calls that this node makes by itself.
    #[must_use]
    pub fn client(&self) -> NodeClient {
        NodeClient::new(self.channel.clone())
            .max_decoding_message_size(GRPC_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(GRPC_MESSAGE_BYTES_MAX)
    }

    /// After a call has failed, waits until another node leads, at most `limit`. This node hears of an
    /// election at once, while a caller could only guess how long to pause.
    pub async fn wait_for_successor(&self, limit: Duration) {
        let Some(mut leadership) = self.leadership.clone() else { return };
        let elected = leadership.wait_for(|now| now.leader.is_some_and(|(_, node)| node != self.node));
        // If there is none, the next attempt finds out why.
        let _ = tokio::time::timeout(limit, elected).await;
    }
}

/// Whether a call writes: this decides what a lost answer means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallKind {
    /// It may have written: the outcome is unknown.
    Write,
    /// It may have written, and the leader recognises a repetition by the id of the request.
    IdempotentWrite,
    /// It only reads, so it can always be repeated.
    Read,
}

/// Forwards a unary call and waits for the answer, at most `deadline`.
///
/// # Errors
/// The peer's status, or `PEER_UNREACHABLE`, `OUTCOME_UNKNOWN`, `DEADLINE_EXCEEDED` by the rule above.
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
            // Only a read can be fetched again when there is memory for it.
            if try_reserve_response(bytes) || kind != CallKind::Read {
                break response;
            }
            drop(response);
            reserve_response(bytes as u64).await;
        };
        let response = response.and_then(|response| {
            let (metadata, data, extensions) = response.into_parts();
            Ok(Response::from_parts(metadata, (asked.decode_answer)(data)?, extensions))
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

/// Waits for the answer to a call that this node makes by itself, at most `deadline`. All of these calls may
/// be repeated.
///
/// # Errors
/// The peer's status, or `PEER_UNREACHABLE`, `DEADLINE_EXCEEDED`.
pub async fn node_call<A>(
    remote: &RemoteLeader,
    deadline: Duration,
    answer: impl Future<Output = Result<Response<A>, Status>>,
) -> Result<A, Status> {
    match tokio::time::timeout(deadline, answer).await {
        Ok(Ok(answer)) => Ok(answer.into_inner()),
        Ok(Err(error)) => Err(transport_error(remote, CallKind::Read, error)),
        Err(_) => Err(timeout_error(CallKind::Read)),
    }
}

/// Forwards a stream in both directions. The caller's frames are passed on as they come. When the answer
/// stream is dropped, the peer's ends, too.
///
/// # Errors
/// The peer's status before its first frame, or `PEER_UNREACHABLE`. Later errors come in the answer stream:
/// pass them through [`stream_error`].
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

/// Where the client of a stream is. Only a peer may say that, never the client itself.
#[must_use]
pub fn client_address<T>(caller: &Caller, request: &Request<T>) -> Option<SocketAddr> {
    if caller.is_forwarded {
        return request.metadata().get(ADDRESS_HEADER)?.to_str().ok()?.parse().ok();
    }
    // A gateway names the client of a consumer when it attaches, since several may share one.
    request.extensions().get::<ClientConnection>().filter(|client| client.stated_caller.is_none())?.address
}

/// Converts an error of a forwarded stream for its client. The outcome of what was not answered is unknown:
/// clients find it out after they reconnect, by batch numbers and tokens.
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

/// Holds back the error of a stream whose leader cannot be reached, for the pause that the error asks for or
/// until another node leads. The client may then open its stream again at once.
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
        .map_err(|_| status::unauthenticated("the caller's name cannot be carried to another node"))?;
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
            "node {} leads, and its older version does not know this call: when all nodes run the new version, \
             run `phalanx cluster upgrade`",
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
