//! `Gateways.AttachGateway`: the stream over which a node sends questions to a gateway. The responses come
//! back in chunks, so that `limits.request_bytes` does not limit their size.

use futures::{StreamExt as _, stream};
use phalanx_proto::{GATEWAY_ANSWER_BYTES_MAX, v1};
use phalanx_state_machine::ids::NodeId;
use tonic::{Status, Streaming};

use crate::api::admin_call::AdminCall;
use crate::auth::access::GATEWAY;
use crate::auth::authorize::{ATTACH_GATEWAY, Action, Principal, Rule, Target};
use crate::config::GRPC_MESSAGE_BYTES_MAX;
use crate::net::frames::FrameStream;
use crate::routing::attached_gateways::AttachmentGuard;
use crate::status;

type Frames = Streaming<v1::AttachGatewayRequest>;

/// The rule by which a node's own gateways attach. They lack the permission to administer the cluster, and
/// their start does not belong in the audit log.
pub(super) const OWN_GATEWAYS: Rule = Rule { action: Action::Observe, ..ATTACH_GATEWAY };
/// Maximum number of protocols on one stream.
const PROTOCOLS_MAX: usize = 64;
const _: () = assert!(GATEWAY_ANSWER_BYTES_MAX < GRPC_MESSAGE_BYTES_MAX);

pub(super) async fn open(call: AdminCall<'_, Frames>) -> Result<FrameStream<v1::GatewayQuestion>, Status> {
    let AdminCall { state, caller, request: mut frames, deadline, .. } = call;
    // Without access rules a gateway has no name either.
    let is_own = !state.access.is_enabled() || caller.principal == Principal::Named(GATEWAY.to_owned());
    let rule = if is_own { &OWN_GATEWAYS } else { &ATTACH_GATEWAY };
    state.admit(&caller, rule, &Target::Cluster)?;
    state.access.audit.begin_entry((&caller, rule), &Target::Cluster, Some);

    let first = tokio::time::timeout_at(deadline, frames.message()).await.unwrap_or(Ok(None))?;
    let protocols = first.unwrap_or_default().protocols;
    if protocols.is_empty() || protocols.len() > PROTOCOLS_MAX {
        return Err(status::invalid("protocols", format!("the first frame must name 1 to {PROTOCOLS_MAX}")));
    }
    protocols.iter().try_for_each(|name| super::check_protocol(name))?;
    let (attachment, mut questions) = state.gateways.attach(protocols)?;

    // Use a separate task, so that responses are read even while the gateway takes no questions.
    let ended = state.stop.child_token();
    tokio::spawn(ended.clone().run_until_cancelled_owned(read_answers(state.node(), frames, attachment)));
    let end_on_drop = ended.drop_guard();
    let questions = stream::poll_fn(move |context| {
        let _held_until_the_end = &end_on_drop;
        questions.poll_recv(context)
    });
    Ok(state.while_allowed((&caller, rule), &Target::Cluster, questions.map(Ok).boxed()))
}

async fn read_answers(node: NodeId, mut frames: Frames, attachment: AttachmentGuard) {
    let mut body = Vec::new();
    while let Ok(Some(frame)) = frames.message().await {
        if body.len() + frame.part.len() > GATEWAY_ANSWER_BYTES_MAX {
            return tracing::warn!("a gateway is detached: its response is too large");
        }
        body.extend_from_slice(&frame.part);
        if frame.is_last {
            let body = std::mem::take(&mut body).into();
            attachment.answer(frame.question_id, v1::GatewayAnswer { node, body, outcome: frame.outcome });
        }
    }
}
