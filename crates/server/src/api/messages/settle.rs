//! `Messages.Settle`, and the validation and conversion that all settles share, also those of streams and
//! transactions.
//!
//! A settle tells the server what to do with leased messages, which it names by their delivery tokens: ack,
//! nack, reject, release, defer, or extend the lease. One command carries all items of a request, and its
//! reply has an outcome for each token.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use phalanx_levels::Feature;
use phalanx_proto::v1;
use phalanx_state_machine::command::{
    AckOrder, Command, CommandKind, LateAck, Settle, SettleAction, SettleItem, TokenRange,
};
use phalanx_state_machine::ids::{Id128, QueueUid};
use phalanx_state_machine::reply::{Reply, SettleOutcome, SettleResult};
use phalanx_state_machine::wall_clock::WallClock;
use prost::Message as _;
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use super::limits::{
    HEADER_NAME_BYTES_MAX, LEASE_MS_MAX, REJECT_DETAILS_BYTES_MAX, REJECT_HEADERS_MAX, SETTLE_ITEMS_MAX,
    TOKEN_RANGES_MAX,
};
use super::{MessagesApi, QueueCall, header_changes, queue_target, serve_at_leader};
use crate::auth::access::Allowance;
use crate::auth::authorize;
use crate::convert;
use crate::leader_tasks::absent_consumers;
use crate::net::forward::CallKind;
use crate::routing::catalog_reader::{check_option_level, check_supported};
use crate::routing::dependencies;
use crate::routing::node_state::NodeState;
use crate::routing::router::{self, LocalQueue};
use crate::status::{self, Reason};

pub(in crate::api) async fn settle(
    api: &MessagesApi,
    request: Request<v1::SettleRequest>,
) -> Result<Response<v1::SettleResponse>, Status> {
    let caller = api.caller(&request)?;
    let request = request.into_inner();
    api.state.admit(&caller, &authorize::SETTLE, &queue_target(&request.namespace, &request.queue))?;
    let namespace = convert::namespace(&request.namespace)?;
    let queue = convert::queue_name("queue", &request.queue)?;
    let consumer = convert::id("consumer_id", &request.consumer_id)?;
    if let Some(target) = &request.relayed_to {
        let is_recorded = Box::pin(record_relay(&api.state, namespace, queue, target)).await?;
        if request.items.is_empty() {
            let response = v1::SettleResponse { outcomes: Vec::new(), relay_unrecorded: !is_recorded };
            return Ok(Response::new(response));
        }
    }
    let items = items_from_proto(&request.items)?;
    if items.iter().any(|item| item.late.is_some()) {
        check_option_level(&api.state, "items.late")?;
    }
    if items.iter().any(|item| item.late.is_some() && item.action() == SettleAction::Nack) {
        check_supported(&api.state, Feature::ReceiverOptions, "a late nack")?;
    }
    check_headers_level(&api.state, &request.items)?;
    let deadline = Instant::now() + caller.unary_deadline(api.state.groups.pace());
    let rule = &authorize::SETTLE;
    let call = QueueCall {
        state: &api.state,
        caller: &caller,
        rule,
        namespace,
        queue,
        deadline,
        kind: CallKind::Write,
    };
    let allowance = api.state.access.allowance(&caller.principal);
    serve_at_leader(call, &request, |local| serve(local, consumer, items.clone(), (deadline, &allowance)))
        .await
}

/// Records that the queue's shard depends on the shards of a relay's target. A relay sends a message on and
/// then acknowledges it, and a standby must not apply that ack before the send. Returns `false` if the
/// cluster records no dependencies.
async fn record_relay(
    state: &NodeState,
    namespace: &str,
    queue: &str,
    target: &v1::RelayTarget,
) -> Result<bool, Status> {
    check_supported(state, Feature::Dependencies, "relayed_to")?;
    let target_namespace = convert::namespace(&target.namespace)?;
    let target_name = convert::queue_name("relayed_to.name", &target.name)?;
    if !dependencies::are_recorded(state) {
        return Ok(false);
    }
    // Ask the catalog's leader, because this node's copy may not know yet that one of the queues has moved.
    let source = router::find_queue_at_leader(state, namespace, queue).await?;
    let target = match router::find_queue_at_leader(state, target_namespace, target_name).await {
        Err(error) if status::has_reason(&error, Reason::QueueNotFound) => return Ok(true),
        found => found?,
    };
    let mut shards = BTreeSet::from([target.group]);
    for (_, uid) in target.parts() {
        let part = state.catalog().group.read(|machine| machine.catalog_state()?.queue(uid).cloned());
        let part =
            part.ok_or_else(|| status::unavailable("this node does not know all parts of the target"))?;
        shards.insert(part.group);
        shards.extend(part.migration.map(|migration| migration.shard));
    }
    let recorded = shards.into_iter().map(|shard| dependencies::record(state, source.group, shard));
    futures::future::try_join_all(recorded).await.map(|_| true)
}

/// Submits the settle on the leader, and updates the caller's quota of messages in flight.
async fn serve(
    local: LocalQueue,
    consumer: Id128,
    items: Vec<SettleItem>,
    (deadline, allowance): (Instant, &Allowance),
) -> Result<v1::SettleResponse, Status> {
    if items.iter().any(|item| item.expired) {
        let time_left = deadline.saturating_duration_since(Instant::now());
        Box::pin(absent_consumers::outwait_idle(&local.replica, local.uid, consumer, time_left)).await;
    }
    let command = command(local.uid, consumer, items);
    match local.replica.batcher.enqueue(command, deadline)?.await? {
        Reply::Settled { outcomes } => {
            let settled = outcomes.iter().filter(|outcome| outcome.result.ends_lease());
            allowance.release_settled(local.uid, settled.map(|outcome| outcome.token));
            let extended = outcomes.iter().filter_map(|outcome| {
                let SettleResult::Extended(deadline_ms) = outcome.result else { return None };
                let left_ms = deadline_ms.saturating_sub(local.replica.clock.now_ms());
                Some((outcome.token, Duration::from_millis(left_ms)))
            });
            allowance.extend_leases(local.uid, extended);
            Ok(v1::SettleResponse {
                relay_unrecorded: false,
                outcomes: outcomes_to_proto(&outcomes, local.replica.clock.wall_clock()),
            })
        }
        other => Err(status::unexpected_reply(other)),
    }
}

/// Rejects header changes below their feature level, because older replicas would ignore them.
pub(super) fn check_headers_level(state: &NodeState, items: &[v1::SettleItem]) -> Result<(), Status> {
    if items.iter().all(|item| item.headers.is_none()) {
        return Ok(());
    }
    check_supported(state, Feature::Holds, "changing headers")
}

/// Builds the command that settles `items`.
pub(in crate::api) fn command(uid: QueueUid, consumer: Id128, items: Vec<SettleItem>) -> Command {
    Command::from(CommandKind::Settle(Settle { uid, consumer, items }))
}

/// Checks and converts the items of a settle.
///
/// # Errors
/// `INVALID_ARGUMENT`.
pub(crate) fn items_from_proto(items: &[v1::SettleItem]) -> Result<Vec<SettleItem>, Status> {
    if items.is_empty() {
        return Err(status::invalid("items", "must hold at least one item"));
    }
    if items.len() > SETTLE_ITEMS_MAX {
        return Err(status::invalid(
            "items",
            format_args!("count: {}, at most {SETTLE_ITEMS_MAX}", items.len()),
        ));
    }
    let ranges: usize = items.iter().map(|item| item.tokens.len()).sum();
    if ranges > TOKEN_RANGES_MAX {
        let why = format_args!("ranges together: {ranges}, at most {TOKEN_RANGES_MAX}");
        return Err(status::invalid("items.tokens", why));
    }
    items.iter().map(item_from_proto).collect()
}

/// Converts one item, and rejects options that do not apply to its action.
fn item_from_proto(item: &v1::SettleItem) -> Result<SettleItem, Status> {
    let action = match v1::SettleAction::try_from(item.action) {
        Ok(v1::SettleAction::Ack) => SettleAction::Ack,
        Ok(v1::SettleAction::Nack) => SettleAction::Nack,
        Ok(v1::SettleAction::Reject) => SettleAction::Reject,
        Ok(v1::SettleAction::Extend) => SettleAction::Extend,
        Ok(v1::SettleAction::Release) => SettleAction::Release,
        Ok(v1::SettleAction::Defer) => SettleAction::Defer,
        Ok(v1::SettleAction::Unspecified) | Err(_) => {
            return Err(status::invalid("items.action", "is not an action that this version knows"));
        }
    };
    if item.tokens.is_empty() && item.up_to == 0 {
        return Err(status::invalid("items", "an item must name tokens or up_to"));
    }
    for (field, ms) in [("items.delay_ms", item.delay_ms), ("items.lease_ms", item.lease_ms)] {
        if ms > LEASE_MS_MAX {
            return Err(status::invalid(field, format_args!("{ms} ms, at most {LEASE_MS_MAX}")));
        }
    }
    let is_single = |wanted| {
        action == wanted && item.up_to == 0 && matches!(item.tokens[..], [one] if one.first == one.last)
    };
    if item.late.is_some() && !is_single(SettleAction::Ack) && !is_single(SettleAction::Nack) {
        return Err(status::invalid("items.late", "is only for the ack or nack of a single token"));
    }
    if item.details.is_some() && !is_single(SettleAction::Reject) {
        return Err(status::invalid("items.details", "are only for the reject of a single token"));
    }
    if item.ack_order != 0 && (action != SettleAction::Ack || AckOrder::try_from(item.ack_order).is_err()) {
        return Err(status::invalid("items.ack_order", "must be a known order, and is only for an ack"));
    }
    if item.failed && action != SettleAction::Defer {
        return Err(status::invalid("items.failed", "is only for a defer"));
    }
    if item.seen && action != SettleAction::Release {
        return Err(status::invalid("items.seen", "is only for a release"));
    }
    if item.expired && (action != SettleAction::Reject || item.details.is_some()) {
        return Err(status::invalid("items.expired", "is only for a reject without details"));
    }
    let is_plain_ack = action == SettleAction::Ack && item.late.is_none() && item.ack_order == 0;
    if item.end_reason != 0 && (!is_plain_ack || v1::EndReason::try_from(item.end_reason).is_err()) {
        return Err(status::invalid("items.end_reason", "must be known, and is only for a plain ack"));
    }
    let keeps_message =
        [SettleAction::Nack, SettleAction::Release, SettleAction::Defer, SettleAction::Reject];
    if item.headers.is_some() && (item.late.is_some() || !keeps_message.into_iter().any(is_single)) {
        let why = "are only for the nack, release, defer or reject of a single token that is not late";
        return Err(status::invalid("items.headers", why));
    }
    Ok(SettleItem {
        action: action as i32,
        tokens: ranges_from_proto("items.tokens", &item.tokens)?,
        up_to: item.up_to,
        delay_ms: item.delay_ms,
        lease_ms: item.lease_ms,
        group_state: None,
        failed: item.failed,
        seen: item.seen,
        expired: item.expired,
        ack_order: item.ack_order,
        end_reason: item.end_reason,
        late: item.late.map(|late| LateAck { sequence: late.sequence, attempt: late.attempt }),
        reject_details: item.details.as_deref().map(encode_details).transpose()?,
        header_changes: item.headers.as_deref().map(header_changes::from_proto).transpose()?,
    })
}

/// Validates the details of a reject, and encodes them for storage.
fn encode_details(details: &v1::RejectDetails) -> Result<Bytes, Status> {
    let invalid = |why: String| Err(status::invalid("items.details", why));
    let v1::RejectDetails { cause, headers } = details;
    if headers.len() > REJECT_HEADERS_MAX {
        return invalid(format!("{} headers, at most {REJECT_HEADERS_MAX}", headers.len()));
    }
    let bytes = cause.len() + headers.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>();
    if bytes > REJECT_DETAILS_BYTES_MAX {
        return invalid(format!("{bytes} bytes together, at most {REJECT_DETAILS_BYTES_MAX}"));
    }
    let is_bad =
        |name: &&String| !(1..=HEADER_NAME_BYTES_MAX).contains(&name.len()) || name.starts_with("phalanx-");
    match headers.keys().find(is_bad) {
        Some(name) => invalid(format!(
            "header {name:?}: a name has 1 to {HEADER_NAME_BYTES_MAX} bytes, and does not begin with phalanx-"
        )),
        None => Ok(details.encode_to_vec().into()),
    }
}

/// Checks and converts ranges of tokens.
///
/// # Errors
/// `INVALID_ARGUMENT`.
pub(in crate::api) fn ranges_from_proto(
    field: &str,
    ranges: &[v1::TokenRange],
) -> Result<Vec<TokenRange>, Status> {
    if ranges.len() > TOKEN_RANGES_MAX {
        let why = format_args!("ranges: {}, at most {TOKEN_RANGES_MAX}", ranges.len());
        return Err(status::invalid(field, why));
    }
    let range = |range: &v1::TokenRange| {
        if range.first == 0 || range.last < range.first {
            let why = format_args!("{}..={} is not a range of tokens", range.first, range.last);
            return Err(status::invalid(field, why));
        }
        Ok(TokenRange { first: range.first, last: range.last })
    };
    ranges.iter().map(range).collect()
}

/// Converts outcomes to their wire format. Consecutive tokens with the same result are merged into one range.
pub(in crate::api) fn outcomes_to_proto(
    outcomes: &[SettleOutcome],
    wall: WallClock,
) -> Vec<v1::SettleOutcome> {
    let mut out: Vec<v1::SettleOutcome> = Vec::new();
    for outcome in outcomes {
        let (result, deadline_ms) = match outcome.result {
            SettleResult::Acked => (v1::SettleResult::Acked, 0),
            SettleResult::Nacked => (v1::SettleResult::Nacked, 0),
            SettleResult::Rejected => (v1::SettleResult::Rejected, 0),
            SettleResult::Extended(deadline_ms) => (v1::SettleResult::Extended, wall.wall_ms(deadline_ms)),
            SettleResult::LeaseOver => (v1::SettleResult::LeaseOver, 0),
        };
        let result = result as i32;
        if let Some(last) = out.last_mut()
            && let Some(tokens) = &mut last.tokens
            && tokens.last.checked_add(1) == Some(outcome.token)
            && last.result == result
            && last.deadline_ms == deadline_ms
        {
            tokens.last = outcome.token;
            continue;
        }
        let tokens = Some(v1::TokenRange { first: outcome.token, last: outcome.token });
        out.push(v1::SettleOutcome { tokens, result, deadline_ms });
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(token: u64, result: SettleResult) -> SettleOutcome {
        SettleOutcome { token, result }
    }

    #[test]
    fn neighbouring_tokens_with_the_same_result_come_as_one() {
        let outcomes = [
            outcome(1, SettleResult::Acked),
            outcome(2, SettleResult::Acked),
            outcome(3, SettleResult::LeaseOver),
            outcome(4, SettleResult::Acked),
            outcome(6, SettleResult::Acked),
            outcome(7, SettleResult::Extended(50)),
            outcome(8, SettleResult::Extended(60)),
        ];
        let out = outcomes_to_proto(&outcomes, WallClock::default());
        let ranges: Vec<_> = out
            .iter()
            .map(|one| (one.tokens.unwrap().first, one.tokens.unwrap().last, one.deadline_ms))
            .collect();
        assert_eq!(ranges, [(1, 2, 0), (3, 3, 0), (4, 4, 0), (6, 6, 0), (7, 7, 50), (8, 8, 60)]);
        assert_eq!(out[1].result, v1::SettleResult::LeaseOver as i32);
    }

    #[test]
    fn malformed_settles_are_refused_before_anything_is_written() {
        let item = |action: i32, first: u64, last: u64| v1::SettleItem {
            action,
            tokens: vec![v1::TokenRange { first, last }],
            ..v1::SettleItem::default()
        };
        assert!(items_from_proto(&[item(1, 1, 1)]).is_ok());
        assert!(items_from_proto(&[]).is_err());
        assert!(items_from_proto(&[item(0, 1, 1)]).is_err(), "no action");
        assert!(items_from_proto(&[item(99, 1, 1)]).is_err(), "unknown action");
        assert!(items_from_proto(&[item(1, 2, 1)]).is_err(), "backwards");
        assert!(items_from_proto(&[item(1, 0, 1)]).is_err(), "token 0");
        assert!(
            items_from_proto(&[v1::SettleItem { action: 1, ..v1::SettleItem::default() }]).is_err(),
            "no token"
        );
        assert!(items_from_proto(&[v1::SettleItem { delay_ms: LEASE_MS_MAX + 1, ..item(2, 1, 1) }]).is_err());
    }
}
