//! `Messages.Send`: stores one batch of messages, and responds once it is on disk on a majority and applied.
//!
//! The node that the client calls authorizes the send and checks the limits that hold for every queue. The
//! leader of the queue's shard checks the queue's own limits, and submits a `Send` command to its batcher.
//! With a request id the call is idempotent: a retry gets the stored reply of the first attempt. It gets
//! that reply without its messages too, which is how a caller asks whether an id was used.

use phalanx_levels::Feature;
use phalanx_proto::encoded::EncodedSendRequest;
use phalanx_proto::v1;
use phalanx_state_machine::command::{Command, CommandKind, Send};
use phalanx_state_machine::ids::Id128;
use phalanx_state_machine::reply::{Reply, Sent};
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use super::payload::empty_batch;
use super::{
    MessagesApi, QueueCall, check_encoded, check_large_headers, queue_target, serve_at_leader, store_checked,
    stored_reply,
};
use crate::auth::access::GATEWAY;
use crate::auth::authorize::{self, Principal};
use crate::convert;
use crate::net::forward::CallKind;
use crate::routing::router::LocalQueue;
use crate::status;

pub(in crate::api) async fn send(
    api: &MessagesApi,
    request: Request<EncodedSendRequest>,
) -> Result<Response<v1::SendResponse>, Status> {
    let caller = api.caller(&request)?;
    let mut request = request.into_inner();
    api.state.admit(&caller, &authorize::SEND, &queue_target(&request.namespace, &request.queue))?;
    let namespace = convert::namespace(&request.namespace)?;
    let queue = convert::queue_name("queue", &request.queue)?;
    let id = convert::optional_id("request_id", &request.request_id)?;
    if id.is_none() || !request.messages.is_empty() {
        check_encoded(&mut request.messages, &format!("{namespace}/{queue}"))?;
    }
    check_large_headers(&api.state, &request.messages)?;
    let deadline = Instant::now() + caller.unary_deadline(api.state.groups.pace());
    let rule = &authorize::SEND;
    let call = QueueCall {
        state: &api.state,
        caller: &caller,
        rule,
        namespace,
        queue,
        deadline,
        // A caller that names a uid must learn of each attempt whose outcome is unknown, so this node does
        // not retry for it.
        kind: if id.is_some() && request.queue_uid.is_none() {
            CallKind::IdempotentWrite
        } else {
            CallKind::Write
        },
    };
    let request = &request;
    serve_at_leader(call, request, |local| async move { serve(&local, &call, request, id).await }).await
}

/// Stores a send on the leader of the queue's shard. Its messages must have passed [`check_encoded`].
pub(super) async fn serve(
    local: &LocalQueue,
    &QueueCall { caller, deadline, .. }: &QueueCall<'_>,
    request: &EncodedSendRequest,
    id: Option<Id128>,
) -> Result<v1::SendResponse, Status> {
    // The queue was deleted and created again. The new one does not remember the request id, so storing a
    // retry could duplicate the messages.
    if request.queue_uid.is_some_and(|uid| uid < local.uid) {
        return Ok(v1::SendResponse { later_queue_uid: local.uid, ..v1::SendResponse::default() });
    }
    let send = Send { uid: local.uid, request: id, mandatory: request.mandatory, ..Send::default() };
    let messages = store_checked(&request.messages, local.settings.body_bytes_max, local.priority_level())
        .and_then(|messages| if messages.is_empty() { Err(empty_batch()) } else { Ok(messages) })
        .and_then(|messages| super::parts::accept(&request.queue, &local.settings, messages));
    let reply = match messages {
        Ok(messages) => {
            let mut send = Send { messages, ..send };
            if local.is_topic {
                name_sender(&mut send, local.replica.clock.level(), &caller.principal);
            }
            let command = Command::from(CommandKind::Send(send));
            local.replica.batcher.enqueue(command, deadline)?.await?
        }
        // This may be the retry of a send that was accepted under earlier settings. It must get its original
        // reply.
        Err(error) => stored_reply(local, send, deadline).await?.ok_or(error)?,
    };
    match reply {
        Reply::Sent(sent) => Ok(v1::SendResponse { queue_uid: local.uid, ..sent_to_proto(sent) }),
        other => Err(status::unexpected_reply(other)),
    }
}

/// Says who sends, for the books of a topic. Only a gateway may speak for others, or anybody if there are no
/// access rules.
pub(super) fn name_sender(send: &mut Send, level: u32, principal: &Principal) {
    if !Feature::UnroutedExamples.is_in(level) {
        return;
    }
    if *principal == Principal::Anonymous || principal.name() == GATEWAY {
        send.states_origin = true;
    } else {
        principal.name().clone_into(&mut send.sender);
    }
}

/// Converts the state machine's reply to a send into the response.
pub(in crate::api) fn sent_to_proto(sent: Sent) -> v1::SendResponse {
    let duplicates = sent.duplicates.into_iter();
    v1::SendResponse {
        first_sequence: sent.first,
        count: sent.count,
        duplicates: duplicates
            .map(|(position, original_sequence)| v1::Duplicate { position, original_sequence })
            .collect(),
        repeated: sent.repeated,
        matched: sent.matched,
        queue_uid: 0,
        later_queue_uid: 0,
    }
}
