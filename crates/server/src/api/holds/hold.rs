//! Acquires, renews, reads and releases a hold on an ordering group, on the leader of the queue's shard.

use std::collections::BTreeSet;
use std::time::Duration;

use phalanx_proto::v1;
use phalanx_state_machine::command::{CommandKind, Hold, HoldAction};
use phalanx_state_machine::ids::{Id128, Token};
use phalanx_state_machine::reply::{Rejection, Reply};
use tokio::time::Instant;
use tonic::Status;

use super::hold_to_proto;
use crate::api::messages::at_most;
use crate::api::messages::limits::{GROUP_BYTES_MAX, LEASE_MS_MAX};
use crate::api::messages::receive::register;
use crate::api::retry::time_left;
use crate::auth::access::Allowance;
use crate::replica::dispatch::{WaitKind, Wake};
use crate::routing::catalog_reader::linearize;
use crate::routing::node_state::NodeState;
use crate::routing::router::LocalQueue;
use crate::{convert, status};

/// Checks a request, and returns its command without the uid.
pub(super) fn acquire_command(request: &v1::HoldGroupRequest) -> Result<Hold, Status> {
    let consumer = convert::id("consumer_id", &request.consumer_id)?;
    let group = request.group.clone().unwrap_or_default();
    if request.group.is_some() && group.is_empty() {
        return Err(status::invalid("group", "must not be empty: leave it out for the next free group"));
    }
    at_most("group", "bytes", group.len(), GROUP_BYTES_MAX)?;
    at_most("lease_ms", "ms", request.lease_ms as usize, LEASE_MS_MAX as usize)?;
    Ok(Hold { group, lease_ms: request.lease_ms, ..command(consumer, HoldAction::Acquire) })
}

/// Proposes once, which also finds the hold of an earlier attempt. After that it proposes only when a group
/// may be free.
pub(super) async fn acquire(
    state: &NodeState,
    local: LocalQueue,
    command: &Hold,
    wait_until: Instant,
    deadline: Instant,
) -> Result<v1::HoldGroupResponse, Status> {
    if !command.group.is_empty() {
        return Ok(v1::HoldGroupResponse { hold: propose(&local, command.clone(), deadline).await? });
    }
    // Registered before the first proposal, so that no group is missed that becomes free after it.
    let mut waiter = register(&state.dispatcher, &local, command.consumer, WaitKind::FreeGroup)?;
    let unpulled_count = || local.replica.group.read(|machine| machine.unpulled_count(local.uid));
    loop {
        let unpulled_before = unpulled_count();
        if let Some(hold) = propose(&local, command.clone(), deadline).await? {
            return Ok(v1::HoldGroupResponse { hold: Some(hold) });
        }
        // One command searches only a part of a subscription's backlog.
        let mut may_find = (1..unpulled_before).contains(&unpulled_count());
        while !may_find {
            tokio::select! {
                biased;
                () = state.stop.cancelled() => return Err(status::unavailable("the node is stopping")),
                () = tokio::time::sleep_until(wait_until) => {
                    // A delayed copy of this call may have taken a group meanwhile.
                    return Ok(v1::HoldGroupResponse { hold: current(&local, command.consumer) });
                }
                wake = waiter.wait_ready() => match wake {
                    Wake::Ready => {
                        may_find = local.replica.group.read(|machine| machine.may_have_free_group(local.uid));
                    }
                    Wake::Ended => return Err(local.replica.not_leader()),
                },
            }
        }
    }
}

pub(super) async fn renew(
    local: LocalQueue,
    consumer: Id128,
    allowance: &Allowance,
    deadline: Instant,
) -> Result<v1::GroupHold, Status> {
    let hold = propose(&local, command(consumer, HoldAction::Renew), deadline).await?.ok_or_else(lost)?;
    let left = Duration::from_millis(hold.lease_left_ms);
    let tokens = counted_tokens(&local, consumer, allowance);
    allowance.extend_leases(local.uid, tokens.into_iter().map(|token| (token, left)));
    Ok(hold)
}

pub(super) async fn read(
    local: LocalQueue,
    consumer: Id128,
    deadline: Instant,
) -> Result<v1::GroupHold, Status> {
    linearize(&local.replica, time_left(deadline)).await?;
    local.check_not_moved()?;
    match current(&local, consumer) {
        Some(hold) => Ok(hold),
        // Only an entry makes the end certain: the clock of the next leader may be behind this one.
        None => propose(&local, command(consumer, HoldAction::Read), deadline).await?.ok_or_else(lost),
    }
}

pub(super) async fn release(
    local: LocalQueue,
    consumer: Id128,
    allowance: &Allowance,
    deadline: Instant,
) -> Result<v1::ReleaseHoldResponse, Status> {
    let mut tokens = counted_tokens(&local, consumer, allowance);
    propose(&local, command(consumer, HoldAction::Release), deadline).await?;
    // A consumer that had no hold keeps its leases.
    let kept = counted_tokens(&local, consumer, allowance);
    tokens.retain(|token| !kept.contains(token));
    allowance.release_settled(local.uid, tokens.into_iter());
    Ok(v1::ReleaseHoldResponse {})
}

fn command(consumer: Id128, action: HoldAction) -> Hold {
    Hold { consumer, action: action.into(), ..Hold::default() }
}

async fn propose(local: &LocalQueue, hold: Hold, deadline: Instant) -> Result<Option<v1::GroupHold>, Status> {
    let command = CommandKind::Hold(Hold { uid: local.uid, ..hold });
    match local.replica.batcher.enqueue(command.into(), deadline)?.await? {
        Reply::Held(held) => Ok(held.map(|held| hold_to_proto(local, *held))),
        other => Err(status::unexpected_reply(other)),
    }
}

fn current(local: &LocalQueue, consumer: Id128) -> Option<v1::GroupHold> {
    let now_ms = local.replica.clock.now_ms();
    let held = local.replica.group.read(|machine| machine.hold_of(local.uid, consumer, now_ms))?;
    Some(hold_to_proto(local, held))
}

/// The consumer's deliveries, if they count in its caller's quota.
fn counted_tokens(local: &LocalQueue, consumer: Id128, allowance: &Allowance) -> BTreeSet<Token> {
    if !allowance.is_limited() {
        return BTreeSet::new();
    }
    local
        .replica
        .group
        .read(|machine| machine.lease_deadlines(local.uid, consumer).map(|(token, _)| token).collect())
}

fn lost() -> Status {
    status::from_rejection(&Rejection::HoldLost)
}
