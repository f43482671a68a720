//! `Topics.SeekSubscription`: moves a subscription to another position in its topic. It also resolves the
//! start position of a new subscription.

use std::sync::Arc;

use phalanx_levels::Feature;
use phalanx_proto::v1;
use phalanx_state_machine::catalog::QueueEntry;
use phalanx_state_machine::command::{Backlog, CommandKind, Seek, TopicPosition, TopicPositionKind};
use phalanx_state_machine::reply::{Rejection, Reply};
use tokio::time::Instant;
use tonic::{Response, Status};

use super::SUBSCRIPTION;
use crate::api::admin_call::{AdminCall, submit};
use crate::api::retry::time_left;
use crate::auth::authorize::Action;
use crate::convert::topics::{full_name, position_from_proto};
use crate::net::forward::CallKind;
use crate::replica::Replica;
use crate::routing::{catalog_reader, departures, router};
use crate::{convert, status};

pub(super) async fn seek(
    call: &AdminCall<'_, v1::SeekSubscriptionRequest>,
) -> Result<Response<v1::SeekSubscriptionResponse>, Status> {
    let name = full_name(&call.request.topic, &call.request.name)?;
    let place = call.request.place.clone().unwrap_or_default();
    let position = &position(call, "place", &place, &name).await?;
    let serve = |replica: Arc<Replica>, entry: QueueEntry| async move {
        if let Some(TopicPositionKind::Backlog(backlog)) = position.kind {
            let matched =
                replica.wait_until(|machine| (!machine.is_replaying(backlog.subscription)).then_some(()));
            let waited = tokio::time::timeout_at(call.deadline, matched).await;
            waited.map_err(|_| status::unavailable("the backlog is still being matched after a seek"))?;
        }
        let seek = Seek { uid: entry.uid, position: position.clone() };
        let sequence = submit_between_departures(&replica, call.deadline, seek).await?;
        Ok(v1::SeekSubscriptionResponse { sequence })
    };
    call.at_queue(&name, SUBSCRIPTION, CallKind::Write, serve).await
}

/// Seeks at a moment when no dead letter is leaving the subscription, because the seek would discard it. It
/// gives up early, so that the caller learns the reason.
async fn submit_between_departures(replica: &Replica, deadline: Instant, seek: Seek) -> Result<u64, Status> {
    let last_attempt_at = Instant::now() + time_left(deadline) / 2;
    // A new leader may not have applied a reject that its predecessor confirmed.
    catalog_reader::linearize(replica, time_left(deadline)).await?;
    while departures::wait_before_purge(replica, seek.uid, time_left(last_attempt_at)).await {
        match submit(replica, deadline, CommandKind::Seek(seek.clone())).await? {
            Reply::Position { sequence } => return Ok(sequence),
            Reply::Rejected(Rejection::QueueFull(_)) if Instant::now() < last_attempt_at => {}
            Reply::Rejected(Rejection::QueueFull(_)) => break,
            other => return Err(status::unexpected_reply(other)),
        }
    }
    Err(status::unavailable(
        "dead letters or moved messages are leaving the subscription: make room in their target and stop the \
         consumers that reject, or purge the subscription to discard them",
    ))
}

/// Resolves a `Place` to a position in the topic. `moved` is the name of the subscription that seeks, or
/// empty for a new one.
pub(super) async fn position<Q: Sync>(
    call: &AdminCall<'_, Q>,
    field: &'static str,
    place: &v1::Place,
    moved: &str,
) -> Result<TopicPosition, Status> {
    let Some(v1::place::Kind::Backlog(asked)) = &place.kind else {
        return position_from_proto(field, Some(place.clone()));
    };
    catalog_reader::check_supported(call.state, Feature::Standalone, "the position of a backlog")?;
    if asked.restart_ttl {
        if moved.is_empty() {
            return Err(status::invalid(field, "restart_ttl is only for a seek"));
        }
        catalog_reader::check_supported(call.state, Feature::Ends, "restart_ttl")?;
    }
    let name = if asked.subscription.is_empty() { moved } else { &asked.subscription };
    convert::queue_name(field, name)?;
    if name != moved {
        call.admit_also(Action::Browse, &call.namespace, name)?;
    }
    let subscription = router::find_queue_at_leader(call.state, &call.namespace, name).await?.uid;
    let backlog = Backlog {
        subscription,
        since_ms: asked.since_ms,
        with_settled: asked.with_settled,
        restart_ttl: asked.restart_ttl,
    };
    Ok(TopicPosition { kind: Some(TopicPositionKind::Backlog(backlog)) })
}
