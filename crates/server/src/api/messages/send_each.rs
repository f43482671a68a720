//! `Messages.SendEach`: several independent sends to one queue in a single call.
//!
//! The sends share only the trip to the leader. Each has its own request id, its own command and its own
//! confirmation, so one can fail while the others succeed. Gateways use this to save calls when many requests
//! are open.

use futures::future::join_all;
use phalanx_proto::encoded::EncodedSendRequest;
use phalanx_proto::v1;
use phalanx_proto::v1::confirmation::Result as SendResult;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use super::{
    MessagesApi, QueueCall, at_most, check_encoded, check_large_headers, queue_target, send, serve_at_leader,
};
use crate::auth::authorize;
use crate::net::forward::CallKind;
use crate::routing::router::LocalQueue;
use crate::{convert, status};

/// Maximum number of sends in one call.
const SENDS_MAX: usize = 256;

pub(super) async fn send_each(
    api: &MessagesApi,
    request: Request<v1::SendEachRequest>,
) -> Result<Response<v1::SendEachResponse>, Status> {
    let caller = api.caller(&request)?;
    let request = request.into_inner();
    let rule = &authorize::SEND_EACH;
    api.state.admit(&caller, rule, &queue_target(&request.namespace, &request.queue))?;
    at_most("sends", "count", request.sends.len(), SENDS_MAX)?;
    let call = QueueCall {
        state: &api.state,
        caller: &caller,
        rule,
        namespace: convert::namespace(&request.namespace)?,
        queue: convert::queue_name("queue", &request.queue)?,
        deadline: Instant::now() + caller.unary_deadline(api.state.groups.pace()),
        // If this node retried, the rejection of one send would not prove that it wrote nothing.
        kind: CallKind::Write,
    };
    serve_at_leader(call, &request, |local| serve(local, call, &request.sends)).await
}

/// Runs all sends concurrently on the leader, so that they can share a log entry. Confirmations are numbered
/// from 1, in the order of the request.
async fn serve(
    local: LocalQueue,
    call: QueueCall<'_>,
    sends: &[v1::SingleSend],
) -> Result<v1::SendEachResponse, Status> {
    let queue_path = format!("{}/{}", call.namespace, call.queue);
    let results = join_all(sends.iter().map(|one| serve_one(&local, &call, &queue_path, one))).await;
    let confirmations = results.into_iter().zip(1..).map(|(result, number)| {
        let failure = |error| SendResult::Failure(status::to_failure(&error, false));
        v1::Confirmation { number, result: Some(result.map_or_else(failure, SendResult::Sent)) }
    });
    Ok(v1::SendEachResponse { confirmations: confirmations.collect() })
}

/// Validates and stores one send, as `Messages.Send` does.
async fn serve_one(
    local: &LocalQueue,
    call: &QueueCall<'_>,
    queue_path: &str,
    one: &v1::SingleSend,
) -> Result<v1::SendResponse, Status> {
    let id = convert::optional_id("request_id", &one.request_id)?;
    let mut request = EncodedSendRequest::default();
    request.queue = call.queue.to_owned();
    request.messages = one.messages.clone();
    check_encoded(&mut request.messages, queue_path)?;
    check_large_headers(call.state, &request.messages)?;
    send::serve(local, call, &request, id).await
}
