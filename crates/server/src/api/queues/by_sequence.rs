//! `Queues.DeleteMessages` and `Queues.Redrive`, which name messages by their sequences.

use futures::future::join_all;
use phalanx_proto::{parts, v1};
use phalanx_state_machine::command::{CommandKind, DeleteMessages, Redrive};
use phalanx_state_machine::parts::Part;
use phalanx_state_machine::reply::Reply;
use tonic::{Response, Status};

use crate::api::admin_call::{AdminCall, ExpectedQueue, all_changed};
use crate::status;

pub(super) async fn delete(
    call: &AdminCall<'_, v1::DeleteMessagesRequest>,
) -> Result<Response<v1::DeleteMessagesResponse>, Status> {
    let whole = match delete_in_one(call).await {
        Err(refusal) => call.partitioned(refusal, &call.request.name, call.request.uid).await?,
        answer => return answer,
    };
    let mut calls = call.for_parts(&whole, |request, part, uid| {
        request.name = part.to_string();
        request.uid = uid;
        keep_own(&mut request.sequences, part);
    });
    calls.retain(|of_part| !of_part.request.sequences.is_empty());
    let deletions: Vec<_> = calls.iter().map(delete_in_one).collect();
    let mut sum = v1::DeleteMessagesResponse::default();
    for answer in all_changed(join_all(deletions).await)? {
        sum.removed.extend(answer.removed);
        sum.leased.extend(answer.leased);
    }
    Ok(Response::new(sum))
}

pub(super) async fn redrive(
    call: &AdminCall<'_, v1::RedriveRequest>,
) -> Result<Response<v1::RedriveResponse>, Status> {
    let whole = match redrive_in_one(call).await {
        Err(refusal) => call.partitioned(refusal, &call.request.name, call.request.uid).await?,
        answer => return answer,
    };
    let calls = call.for_parts(&whole, |request, part, uid| {
        request.name = part.to_string();
        request.uid = uid;
        let names_messages = !request.sequences.is_empty();
        keep_own(&mut request.sequences, part);
        if names_messages && request.sequences.is_empty() {
            // An empty list would mean all messages. No message of a part has this sequence.
            request.sequences.push(1);
        }
    });
    let redrives: Vec<_> = calls.iter().map(redrive_in_one).collect();
    let mut sum = v1::RedriveResponse::default();
    for answer in all_changed(join_all(redrives).await)? {
        sum.redriven += answer.redriven;
        sum.left += answer.left;
    }
    Ok(Response::new(sum))
}

fn keep_own(sequences: &mut Vec<u64>, part: Part<'_>) {
    sequences.retain(|sequence| parts::of_sequence(*sequence, part.count) == part.number);
    sequences.shrink_to_fit();
}

async fn delete_in_one(
    call: &AdminCall<'_, v1::DeleteMessagesRequest>,
) -> Result<Response<v1::DeleteMessagesResponse>, Status> {
    let sequences = &call.request.sequences;
    let end_reason = call.request.end_reason;
    if v1::EndReason::try_from(end_reason).is_err() {
        return Err(status::invalid("end_reason", "is not a reason that this version knows"));
    }
    let delete = |uid| {
        Ok(CommandKind::DeleteMessages(DeleteMessages { uid, sequences: sequences.clone(), end_reason }))
    };
    call.change_queue(&call.request.name, ExpectedQueue::Uid(call.request.uid), delete, |reply| match reply {
        Reply::Deleted { removed, leased } => Ok(v1::DeleteMessagesResponse { removed, leased }),
        other => Err(other),
    })
    .await
}

async fn redrive_in_one(
    call: &AdminCall<'_, v1::RedriveRequest>,
) -> Result<Response<v1::RedriveResponse>, Status> {
    let sequences = &call.request.sequences;
    let redrive = |uid| Ok(CommandKind::Redrive(Redrive { uid, sequences: sequences.clone() }));
    call.change_queue(
        &call.request.name,
        ExpectedQueue::Uid(call.request.uid),
        redrive,
        |reply| match reply {
            Reply::Redriven { count: redriven, parked_count: left } => {
                Ok(v1::RedriveResponse { redriven, left })
            }
            other => Err(other),
        },
    )
    .await
}
