//! The gRPC service `phalanx.v1.Messages`: sending, receiving and settling.
//!
//! Each RPC has its own file, and this one only maps the service's methods to them. All follow the same
//! steps: authorize the caller, validate the request, find the leader of the queue's shard or forward the
//! call to it, and submit a command to that shard's batcher.

mod damaged_bodies;
pub mod limits;

mod arrival;
mod at_leader;
mod cancel;
pub mod consume;
mod dead_processes;
mod edited_moves;
mod header_changes;
mod parts;
mod payload;
mod pipeline;
mod pull;
pub mod receive;
mod selector;
pub mod send;
mod send_each;
pub mod send_stream;
pub mod settle;
mod staging;
mod stored_reply;
mod stream;
pub mod transact;
mod transaction_outbox;
mod transaction_settles;

use std::sync::Arc;

use phalanx_proto::encoded::EncodedSendRequest;
use phalanx_proto::v1;
use phalanx_proto::v1::messages_server::Messages;
use tonic::{Request, Response, Status, Streaming};

use crate::auth::authorize::Target;
use crate::auth::caller::{Caller, Listener};
use crate::convert;
use crate::net::call_metrics::refused_batches;
use crate::net::frames::FrameStream;
use crate::routing::node_state::NodeState;

pub(super) use at_leader::{QueueCall, serve_at_leader};
pub(super) use edited_moves::topic_of;
pub(super) use payload::{accept_each, at_most, check_large_headers};
pub(crate) use payload::{
    accept_encoded, check_encoded, check_messages, deliveries_to_proto, new_messages, store_checked,
    verify_checksums,
};
pub(super) use pipeline::Pipeline;
pub(super) use pull::pull_waiting;
pub(super) use stored_reply::stored_reply;
pub(super) use stream::{first_frame, frame_channel, relay};

/// The `Messages` service of one listener, which is the one for clients or the one for peers.
#[derive(Clone)]
pub struct MessagesApi {
    pub(super) state: Arc<NodeState>,
    pub(super) listener: Listener,
}

impl MessagesApi {
    /// Creates the service for calls that arrive on `listener`.
    #[must_use]
    pub fn new(state: Arc<NodeState>, listener: Listener) -> Self {
        Self { state, listener }
    }

    /// Counts a client's stream in the metrics. `rejections` reports the reasons of the failures within a
    /// frame. A stream that a peer forwards is counted by that peer.
    fn counted<A: Send + 'static>(
        &self,
        response: Response<FrameStream<A>>,
        rejections: impl Fn(&A, &mut dyn FnMut(&str)) + Send + 'static,
    ) -> Response<FrameStream<A>> {
        match self.listener {
            Listener::Client => {
                response.map(|frames| self.state.call_metrics.count_stream(frames, rejections))
            }
            Listener::Peer => response,
        }
    }

    pub(super) fn caller<T>(&self, request: &Request<T>) -> Result<Caller, Status> {
        Caller::from_request(self.listener, request)
    }
}

#[tonic::async_trait]
impl Messages for MessagesApi {
    async fn send(&self, request: Request<v1::SendRequest>) -> Result<Response<v1::SendResponse>, Status> {
        self.send_encoded(request.map(Into::into)).await
    }

    async fn send_encoded(
        &self,
        request: Request<EncodedSendRequest>,
    ) -> Result<Response<v1::SendResponse>, Status> {
        send::send(self, request).await
    }

    async fn send_each(
        &self,
        request: Request<v1::SendEachRequest>,
    ) -> Result<Response<v1::SendEachResponse>, Status> {
        send_each::send_each(self, request).await
    }

    type SendStreamStream = FrameStream<v1::SendStreamResponse>;

    async fn send_stream(
        &self,
        request: Request<Streaming<v1::SendStreamRequest>>,
    ) -> Result<Response<Self::SendStreamStream>, Status> {
        let response = send_stream::send_stream(self, request).await?;
        Ok(self.counted(response, refused_batches))
    }

    async fn receive(
        &self,
        request: Request<v1::ReceiveRequest>,
    ) -> Result<Response<v1::ReceiveResponse>, Status> {
        receive::receive(self, request).await
    }

    type ConsumeStream = FrameStream<v1::ConsumeResponse>;

    async fn consume(
        &self,
        request: Request<Streaming<v1::ConsumeRequest>>,
    ) -> Result<Response<Self::ConsumeStream>, Status> {
        Ok(self.counted(consume::consume(self, request).await?, |_, _| {}))
    }

    async fn settle(
        &self,
        request: Request<v1::SettleRequest>,
    ) -> Result<Response<v1::SettleResponse>, Status> {
        settle::settle(self, request).await
    }

    async fn transact(
        &self,
        request: Request<v1::TransactRequest>,
    ) -> Result<Response<v1::TransactResponse>, Status> {
        transact::transact(self, request).await
    }

    async fn cancel_scheduled(
        &self,
        request: Request<v1::CancelScheduledRequest>,
    ) -> Result<Response<v1::CancelScheduledResponse>, Status> {
        cancel::cancel_scheduled(self, request).await
    }
}

/// The queue that a request names, as a target for access rules. It does not validate the names, because
/// authorization comes before all other checks.
pub(super) fn queue_target<'a>(namespace: &'a str, name: &'a str) -> Target<'a> {
    let namespace = if namespace.is_empty() { convert::NAMESPACE_DEFAULT } else { namespace };
    Target::Queue { namespace, name }
}
