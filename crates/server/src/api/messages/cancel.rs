//! `Messages.CancelScheduled`: removes scheduled messages, by sequence, before they are due.
//!
//! The response has the number of messages that were cancelled. The call takes the same path to the shard's
//! leader as the administrative changes of a queue, such as a purge.

use phalanx_levels::Feature;
use phalanx_proto::v1;
use phalanx_state_machine::command::{CommandKind, DeleteMessages};
use phalanx_state_machine::reply::Reply;
use tonic::{Request, Response, Status};

use super::limits::CANCEL_MESSAGES_MAX;
use super::{MessagesApi, at_most};
use crate::api::admin_call::{AdminApi, ExpectedQueue, queue};
use crate::auth::authorize;
use crate::routing::catalog_reader::check_supported;

pub(super) async fn cancel_scheduled(
    api: &MessagesApi,
    request: Request<v1::CancelScheduledRequest>,
) -> Result<Response<v1::CancelScheduledResponse>, Status> {
    let api = AdminApi::new(api.state.clone(), api.listener);
    let call =
        api.admit(request, &authorize::CANCEL_SCHEDULED, |asked| queue(&asked.namespace, &asked.queue))?;
    let sequences = &call.request.sequences;
    at_most("sequences", "count", sequences.len(), CANCEL_MESSAGES_MAX)?;
    check_supported(call.state, Feature::Holds, "cancelling")?;
    let cancel = |uid| {
        Ok(CommandKind::CancelScheduled(DeleteMessages { uid, sequences: sequences.clone(), end_reason: 0 }))
    };
    call.change_queue(
        &call.request.queue,
        ExpectedQueue::Uid(call.request.uid),
        cancel,
        |reply| match reply {
            Reply::Deleted { removed, .. } => Ok(v1::CancelScheduledResponse { cancelled: removed }),
            other => Err(other),
        },
    )
    .await
}
