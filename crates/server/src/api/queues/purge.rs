//! `Queues.PurgeQueue`. A purge that keeps the messages in flight removes the others page by page, with one
//! entry for each page.

use futures::future::join_all;
use phalanx_proto::v1;
use phalanx_state_machine::command::{CommandKind, Purge};
use phalanx_state_machine::limits::DELETE_MESSAGES_MAX;
use phalanx_state_machine::reply::Reply;
use tokio::time::Instant;
use tonic::{Response, Status};

use crate::api::admin_call::{AdminCall, ExpectedQueue, all_changed, submit};
use crate::api::retry::time_left;
use crate::leader_tasks::absent_consumers;
use crate::net::forward::CallKind;
use crate::replica::Replica;
use crate::routing::catalog_reader::check_option_level;
use crate::routing::departures;
use crate::status;

pub(super) async fn run(
    call: &AdminCall<'_, v1::PurgeQueueRequest>,
) -> Result<Response<v1::PurgeQueueResponse>, Status> {
    let whole = match purge_one(call).await {
        Err(refusal) => call.partitioned(refusal, &call.request.name, call.request.uid).await?,
        answer => return answer,
    };
    let calls = call.for_parts(&whole, |request, part, uid| {
        request.name = part.to_string();
        request.uid = uid;
    });
    let purges: Vec<_> = calls.iter().map(purge_one).collect();
    let removed = all_changed(join_all(purges).await)?.iter().map(|answer| answer.removed).sum();
    Ok(Response::new(v1::PurgeQueueResponse { removed }))
}

async fn purge_one(
    call: &AdminCall<'_, v1::PurgeQueueRequest>,
) -> Result<Response<v1::PurgeQueueResponse>, Status> {
    let v1::PurgeQueueRequest { uid, keep_in_flight, forget_deduplication_ids: forget_dedup_ids, .. } =
        call.request;
    if keep_in_flight || forget_dedup_ids {
        check_option_level(
            call.state,
            if keep_in_flight { "keep_in_flight" } else { "forget_deduplication_ids" },
        )?;
    }
    call.at_queue(&call.request.name, ExpectedQueue::Uid(uid), CallKind::Write, async |replica, entry| {
        if !keep_in_flight {
            departures::wait_before_purge(&replica, entry.uid, time_left(call.deadline) / 2).await;
        }
        absent_consumers::let_return(&replica, entry.uid, time_left(call.deadline)).await;
        let purge = Purge { uid: entry.uid, keep_in_flight, before: 0, forget_dedup_ids };
        purge_pages(&replica, purge, call.deadline).await.map(|removed| v1::PurgeQueueResponse { removed })
    })
    .await
}

async fn purge_pages(replica: &Replica, first: Purge, deadline: Instant) -> Result<u64, Status> {
    let is_last = |count| !first.keep_in_flight || count != DELETE_MESSAGES_MAX as u64;
    let mut removed = purge_once(replica, first, deadline).await?;
    if is_last(removed) {
        return Ok(removed);
    }
    // Later messages stay, or a fast producer would keep the purge from ending.
    let info = replica.group.read(|machine| machine.queue_info(first.uid));
    let next = Purge { before: info.map_or(1, |info| info.next_sequence), forget_dedup_ids: false, ..first };
    loop {
        let count = purge_once(replica, next, deadline).await.map_err(|error| {
            status::outcome_unknown(format!(
                "the purge stopped after {removed} messages: {}",
                error.message()
            ))
        })?;
        removed += count;
        if is_last(count) {
            return Ok(removed);
        }
    }
}

async fn purge_once(replica: &Replica, purge: Purge, deadline: Instant) -> Result<u64, Status> {
    match submit(replica, deadline, CommandKind::Purge(purge)).await? {
        Reply::Purged { count } => Ok(count),
        other => Err(status::unexpected_reply(other)),
    }
}
