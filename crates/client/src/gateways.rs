//! Both ends of the `phalanx.v1.Gateways` service, used by the console, the command line and the gateways.
//!
//! Those programs define the message bodies, so this module is not part of the stable API.

use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream, StreamExt as _};
pub use phalanx_proto::GATEWAY_ANSWER_BYTES_MAX;
pub use phalanx_proto::secrets;
use phalanx_proto::v1::gateways_client::GatewaysClient;
pub use phalanx_proto::v1::{
    AskGatewayRequest, AskGatewayResponse, GatewayAnswer, GatewayChange, GatewayOutcome, GatewayQuestion,
    ListGatewaysResponse,
};
use phalanx_proto::v1::{AttachGatewayRequest, ListGatewaysRequest};
use tokio::sync::mpsc;

use crate::call::{Call, Idempotency};
use crate::client::Client;
use crate::error::Error;
use crate::router::Target;

/// Size of one chunk of a response, in bytes. It is below the lowest `limits.request_bytes` of a node.
const PART_BYTES: usize = 48 * 1024;
/// Timeout of one attempt. It is longer than a node waits for a gateway.
const ASK_ATTEMPT_MAX: Duration = Duration::from_secs(20);

/// A gateway process's connection to one node, over which it receives queries.
pub struct Attachment {
    /// The queries from the node. The stream ends when the node stops or the connection breaks.
    pub questions: BoxStream<'static, GatewayQuestion>,
    /// The channel for responses: the id of the query, the outcome, and the response body.
    pub answers: mpsc::Sender<(u64, GatewayOutcome, Bytes)>,
}

/// Lists the protocols whose gateways are attached to any node.
pub fn list(client: &Client) -> BoxFuture<'_, Result<ListGatewaysResponse, Error>> {
    let call = client.shared.to_any_node(Idempotency::ReadOnly);
    Box::pin(client.shared.call(call, |target, _| async move {
        gateways_client(&target).list_gateways(ListGatewaysRequest {}).await
    }))
}

/// Queries one gateway or all of them. A change that may have been applied is not retried.
pub fn ask<'a>(
    client: &'a Client,
    request: &'a AskGatewayRequest,
) -> BoxFuture<'a, Result<AskGatewayResponse, Error>> {
    let idempotency =
        if request.change.is_some() { Idempotency::NotIdempotent } else { Idempotency::ReadOnly };
    let call = Call { attempt_max: ASK_ATTEMPT_MAX, ..client.shared.to_any_node(idempotency) };
    Box::pin(client.shared.call(call, move |target, _| async move {
        gateways_client(&target).ask_gateway(request.clone()).await
    }))
}

/// Attaches the gateways for `protocols` to any node.
pub fn attach<'a>(client: &'a Client, protocols: &'a [String]) -> BoxFuture<'a, Result<Attachment, Error>> {
    let call = client.shared.to_any_node(Idempotency::ReadOnly);
    Box::pin(client.shared.call(call, move |target, _| async move {
        let (answers, mut unsent) = mpsc::channel(1);
        let first = AttachGatewayRequest { protocols: protocols.to_vec(), ..Default::default() };
        let parts = stream::poll_fn(move |context| unsent.poll_recv(context)).flat_map(parts_of);
        let response = gateways_client(&target).attach_gateway(stream::iter([first]).chain(parts)).await?;
        Ok(response.map(|frames| {
            let questions = frames.scan((), |(), frame| std::future::ready(frame.ok())).boxed();
            Attachment { questions, answers }
        }))
    }))
}

fn parts_of(
    (question_id, outcome, body): (u64, GatewayOutcome, Bytes),
) -> stream::Iter<std::vec::IntoIter<AttachGatewayRequest>> {
    let count = body.len().div_ceil(PART_BYTES).max(1);
    let parts = (0..count).map(|index| AttachGatewayRequest {
        protocols: Vec::new(),
        question_id,
        part: body.slice(index * PART_BYTES..body.len().min((index + 1) * PART_BYTES)),
        is_last: index + 1 == count,
        outcome: outcome.into(),
    });
    stream::iter(parts.collect::<Vec<_>>())
}

fn gateways_client(target: &Target) -> GatewaysClient {
    GatewaysClient::new(target.channel.clone()).max_decoding_message_size(target.decode_bytes_max)
}
