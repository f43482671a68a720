//! `Forwarding.Forward`: the leader's side of [`crate::net::shared_calls`], which multiplexes forwarded unary
//! calls over one stream.
//!
//! Each call goes to the same handler as a direct call, so access rules, quotas and limits apply to each. One
//! task starts all calls of a frame, so that their commands share a log entry.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{AbortHandle, FutureExt as _, abortable};
use futures::stream::{FuturesUnordered, StreamExt as _};
use phalanx_proto::any_message::UnaryMessage;
use phalanx_proto::raft::v1::forwarding_server::Forwarding;
use phalanx_proto::raft::v1::{
    ForwardRequest, ForwardResponse, ForwardedAnswer, ForwardedCall, ForwardedMethod,
};
use phalanx_proto::v1::logs_server::Logs as _;
use phalanx_proto::v1::messages_server::Messages as _;
use tokio::sync::mpsc;
use tonic::{Request, Response, Status, Streaming};

use super::admin_call::AdminApi;
use super::messages::limits::FRAME_BYTES_MAX;
use super::messages::{MessagesApi, frame_channel};
use crate::auth::caller::Caller;
use crate::config::GRPC_MESSAGE_BYTES_MAX;
use crate::net::frames::FrameStream;
use crate::net::shared_calls::CALLS_MAX;
use crate::status::{self, Reason};

/// The service, on the peer listener.
#[derive(Clone)]
pub(super) struct ForwardingApi {
    pub(super) messages: MessagesApi,
    pub(super) logs: AdminApi,
}

#[tonic::async_trait]
impl Forwarding for ForwardingApi {
    type ForwardStream = FrameStream<ForwardResponse>;

    async fn forward(
        &self,
        request: Request<Streaming<ForwardRequest>>,
    ) -> Result<Response<Self::ForwardStream>, Status> {
        let (outbound, frames) = frame_channel();
        tokio::spawn(self.clone().serve(request.into_inner(), outbound));
        Ok(Response::new(frames))
    }
}

impl ForwardingApi {
    async fn serve(
        self,
        mut inbound: Streaming<ForwardRequest>,
        outbound: mpsc::Sender<Result<ForwardResponse, Status>>,
    ) {
        let mut running = FuturesUnordered::new();
        let mut cancellable: BTreeMap<u64, AbortHandle> = BTreeMap::new();
        let mut finished: VecDeque<ForwardedAnswer> = VecDeque::new();
        loop {
            tokio::select! {
                biased;
                Some(outcome) = running.next() => {
                    if let Ok(answer @ ForwardedAnswer { id, .. }) = outcome {
                        cancellable.remove(&id);
                        finished.push_back(answer);
                    }
                }
                // One commit finishes many calls, one after the other. Yielding lets them share a frame.
                Ok(permit) = tokio::task::yield_now().then(|()| outbound.reserve()), if !finished.is_empty() => {
                    permit.send(Ok(next_frame(&mut finished)));
                }
                frame = inbound.message(), if running.len() + finished.len() <= CALLS_MAX => {
                    let Ok(Some(frame)) = frame else { return };
                    frame.cancelled.iter().filter_map(|id| cancellable.remove(id)).for_each(|call| call.abort());
                    for call in frame.calls {
                        let id = call.id;
                        let (answer, handle) = abortable(self.call(call).map(move |result| answer(id, result)));
                        cancellable.insert(id, handle);
                        running.push(answer);
                    }
                }
                () = outbound.closed() => return,
            }
        }
    }

    async fn call(&self, call: ForwardedCall) -> Result<Bytes, Status> {
        match call.method() {
            ForwardedMethod::Send => encode(self.messages.send_encoded(decode(call)?).await?),
            ForwardedMethod::SendEach => encode(self.messages.send_each(decode(call)?).await?),
            ForwardedMethod::Receive => encode(self.messages.receive(decode(call)?).await?),
            ForwardedMethod::Settle => encode(self.messages.settle(decode(call)?).await?),
            ForwardedMethod::Append => encode(self.logs.append(decode(call)?).await?),
            ForwardedMethod::Unspecified => Err(status::new(
                Reason::Unsupported,
                "the leader's version does not know this forwarded call",
            )),
        }
    }
}

fn decode<Q: UnaryMessage>(call: ForwardedCall) -> Result<Request<Q>, Status> {
    let caller = Caller::forwarded(&call.principal, Some(Duration::from_millis(call.timeout_ms)))?;
    let mut request = Request::new(Q::from_bytes(call.request)?);
    request.extensions_mut().insert(caller);
    Ok(request)
}

fn encode(response: Response<impl UnaryMessage>) -> Result<Bytes, Status> {
    // This status has no reason, so the forwarding node treats it as an unknown outcome.
    let too_large = || Status::out_of_range("the response is too large");
    response.into_inner().into_any().encode_up_to(GRPC_MESSAGE_BYTES_MAX).ok_or_else(too_large)
}

fn answer(id: u64, result: Result<Bytes, Status>) -> ForwardedAnswer {
    match result {
        Ok(body) => ForwardedAnswer { id, body, ..ForwardedAnswer::default() },
        Err(status) => ForwardedAnswer {
            id,
            code: status.code().into(),
            message: status.message().to_owned(),
            body: Bytes::copy_from_slice(status.details()),
        },
    }
}

fn next_frame(finished: &mut VecDeque<ForwardedAnswer>) -> ForwardResponse {
    let mut bytes = 0;
    let fitting = finished.iter().take_while(|answer| {
        bytes += answer.message.len() + answer.body.len();
        bytes <= FRAME_BYTES_MAX
    });
    let count = fitting.count().max(1);
    ForwardResponse { answers: finished.drain(..count).collect() }
}
