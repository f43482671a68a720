//! Transfers one page of a route: reads it, proposes it on the target's shard, and tells the source.

use std::time::Duration;

use bytes::Bytes;
use futures::future::FutureExt as _;
use phalanx_proto::v1;
use phalanx_state_machine::command::{
    Command, CommandKind, ParkUndeliverable, Transfer, TransferMessage, TransferTimes, Transferred,
};
use phalanx_state_machine::ids::{QueueUid, RaftGroupId};
use phalanx_state_machine::limits::MessageLimits;
use phalanx_state_machine::machine::{OutboxMessage, OutboxPage, TransferInfo, TransferRoute};
use phalanx_state_machine::reply::LeaveReason;
use phalanx_state_machine::wall_clock::WallClock;
use prost::Message as _;
use tonic::Status;

use super::target::{TargetSettings, target_shard};
use super::{TargetLimits, TransferError};
use crate::leader_tasks::dead_letter_headers::{self, DeliveryTimes, SourcePosition};
use crate::leader_tasks::forwarded_id::forwarded_id;
use crate::replica::Replica;
use crate::replica::payloads::{ReadPurpose, read_payloads};
use crate::routing::node_state::NodeState;
use crate::routing::remote_command::{CommandRoom, reply_result, run_on_leader};
use crate::routing::{catalog_reader, clock_shift, dependencies};
use crate::stats::books::time_of_day_ms;
use crate::status::{self, Reason};

/// Maximum payload bytes in one page. A larger message is a page of its own.
const PAGE_BYTES: u64 = 1024 * 1024;
/// Timeout for the target's leader to accept one page.
const PAGE_DEADLINE: Duration = Duration::from_secs(5);
/// How long a deleted binding may wait for a full target while its backlog takes room in its topic, ms.
const DELETED_BINDING_WAIT_MS: u64 = 1_000;

/// Transfers one page. Returns 0 if no message is waiting. Otherwise it returns a positive count, normally of
/// the transferred messages, from which the caller sizes the next page.
pub(super) async fn transfer_page(
    state: &NodeState,
    replica: &Replica,
    target_limits: &TargetLimits,
    route: TransferRoute,
    count_max: usize,
) -> Result<usize, TransferError> {
    let bytes_max = state.command_bytes_max();
    let page_bytes = PAGE_BYTES.min(bytes_max as u64);
    let page = replica.group.read(|machine| machine.outbox_page(route, count_max, page_bytes));
    let Some(mut page) = page.filter(|page| !page.messages.is_empty()) else { return Ok(0) };
    // Messages that have left a queue carry transfer information, and can be parked there. Those of a binding
    // have none, and can only wait.
    let is_from_queue = page.messages.iter().any(|message| message.transfer_info.is_some());
    let is_draining = replica.group.read(|machine| machine.draining_since_ms(route.source).is_some());
    let (group, settings) = match target_shard(state, route.source, page.target) {
        Err(error) if (is_from_queue || is_draining) && status::has_reason(&error, Reason::QueueGone) => {
            return park_undeliverable(replica, route, Vec::new()).await;
        }
        found => found?,
    };
    if settings.dead_letters_ungrouped && dead_letter_ungrouped(replica, &page).await? {
        // The other messages are read again, in a page that is no smaller.
        return Ok(page.messages.len());
    }
    // If a full target rejects forwarded messages, they become dead letters, whereas other messages wait. So
    // a page must not mix the two.
    let refusal_is_final = settings.dead_letters_rejected && keep_first_run(&mut page.messages);
    let _permit = target_limits.try_acquire(group)?;
    let wall = replica.clock.wall_clock();
    let ReadPage { mut transfer, undeliverable } =
        read_page(replica, page, is_from_queue, &settings, wall).await?;
    if !undeliverable.is_empty() {
        return park_undeliverable(replica, route, undeliverable).await;
    }
    if transfer.messages.iter().any(has_span) {
        let shift_ms = clock_shift::measure_ms(state, replica, group).boxed().await?;
        convert_spans(&mut transfer.messages, shift_ms.saturating_sub(wall.offset_ms()));
    }
    // The dead-letter headers have enlarged the messages, so some may not fit the command any more.
    let fitting = CommandRoom::new(bytes_max).take(&mut &transfer.messages[..]).len();
    transfer.messages.truncate(fitting);
    transfer.refusal_is_final = refusal_is_final;
    let sequences: Vec<u64> = transfer.messages.iter().map(|message| message.sequence).collect();
    let first = sequences.first().copied().unwrap_or_default();
    if !is_from_queue && replica.group.read(|machine| machine.may_transfer_transactional(route.source, first))
    {
        // A standby must not have these messages in the target while a promotion would abort them.
        dependencies::record(state, group, replica.id()).boxed().await?;
    }
    let through = match send_page(state, replica, group, transfer).await {
        Err(error) if status::has_reason(&error, Reason::QueueFull) && is_given_up(replica, route.source) => {
            return park_undeliverable(replica, route, Vec::new()).await;
        }
        Err(error) if refusal_is_final && status::has_reason(&error, Reason::QueueFull) => {
            return dead_letter_rejected(replica, route, sequences).await;
        }
        Err(error) if is_from_queue && status::has_reason(&error, Reason::QueueGone) => {
            // This node's copy of the catalog will soon show the deletion, and a retry then parks the
            // messages.
            return Err(status::unavailable("the target is being deleted").into());
        }
        through => through?,
    };
    // Within one shard, applying `Transfer` has already updated the source.
    if group != replica.id() {
        // A standby must not remove the messages from the source before it has them in the target.
        dependencies::record(state, replica.id(), group).boxed().await?;
        let target = if is_from_queue { route.target } else { 0 };
        propose(replica, CommandKind::Transferred(Transferred { uid: route.source, through, target }))
            .await?;
    }
    // Count at least one message even if the target already had all of them, because 0 would end the turn.
    Ok(sequences.partition_point(|number| *number <= through).max(1))
}

/// Proposes a transfer on its target's shard. Returns the number of the last message that the target has.
///
/// A target that has forgotten deleted sources opens an inbox only for a source that is known to have
/// outlived them: see [`Transfer::inbox_epoch`].
async fn send_page(
    state: &NodeState,
    replica: &Replica,
    group: RaftGroupId,
    transfer: Transfer,
) -> Result<u64, Status> {
    let send = |transfer| run_on_leader(state, group, CommandKind::Transfer(transfer).into(), PAGE_DEADLINE);
    let outcome = send(transfer.clone()).await;
    let Some(inbox_epoch) = outcome.as_ref().err().and_then(status::actual_version) else { return outcome };
    // A deposed leader could still have a source that its successor has dropped.
    catalog_reader::linearize(replica, PAGE_DEADLINE).await?;
    let route = TransferRoute { source: transfer.source, target: transfer.uid };
    if !replica.group.read(|machine| machine.is_route_pending(route)) {
        return Err(status::unavailable("the messages were transferred"));
    }
    send(Transfer { inbox_epoch, ..transfer }).await
}

/// Whether this is a deleted binding that drops what its full target does not take. Deleting a binding is how
/// an operator frees its topic from such a target.
fn is_given_up(replica: &Replica, source: QueueUid) -> bool {
    let wall_ms = time_of_day_ms(replica);
    replica.group.read(|machine| {
        let deleted_ms = machine.draining_since_ms(source).filter(|_| machine.holds_up_publishers(source));
        deleted_ms.is_some_and(|deleted_ms| wall_ms.abs_diff(deleted_ms) >= DELETED_BINDING_WAIT_MS)
    })
}

/// Truncates a page so that all or none of its messages are forwarded ones. Returns whether all are.
fn keep_first_run(messages: &mut Vec<OutboxMessage>) -> bool {
    let are_forwarded = messages.first().is_some_and(is_forwarded);
    let count = messages.iter().take_while(|message| is_forwarded(message) == are_forwarded).count();
    messages.truncate(count);
    are_forwarded
}

fn is_forwarded(message: &OutboxMessage) -> bool {
    message.transfer_info.as_ref().is_some_and(|info| info.reason == LeaveReason::Forwarded)
}

/// Caps the time to live in a payload at `ttl_ms_max`, unless that is 0. The cap must be in the payload,
/// because only a message's own time to live follows it when a subscription of the target forwards it again.
fn with_ttl_max(payload: Bytes, ttl_ms_max: u64) -> Bytes {
    let is_within = |message: v1::Message| (1..=ttl_ms_max).contains(&message.ttl_ms);
    if ttl_ms_max == 0 || v1::Message::decode(payload.clone()).is_ok_and(is_within) {
        return payload;
    }
    // In protobuf the last value of a field wins, so appending overrides it.
    let field = v1::Message { ttl_ms: ttl_ms_max, ..v1::Message::default() }.encode_to_vec();
    [&payload[..], &field[..]].concat().into()
}

/// Whether a message has a delay or a time to live that must be converted to the target's clock.
fn has_span(message: &TransferMessage) -> bool {
    message.times() == TransferTimes::Spans && (message.deliver_at_ms != 0 || message.expires_ms != 0)
}

/// Converts the ends of delays and times to live from the source's wall-clock time to the target's machine
/// time, which is `ahead_ms` ahead of it. The conversion is not left to the target, whose wall clock may just
/// have been stepped.
fn convert_spans(messages: &mut [TransferMessage], ahead_ms: i64) {
    let convert =
        |time_ms: u64| if time_ms == 0 { 0 } else { time_ms.saturating_add_signed(ahead_ms).max(1) };
    for message in messages.iter_mut().filter(|message| has_span(message)) {
        message.deliver_at_ms = convert(message.deliver_at_ms);
        message.expires_ms = convert(message.expires_ms);
        message.set_times(TransferTimes::Machine);
    }
}

/// Proposes a command on the source's shard, and turns a rejection into an error.
async fn propose(replica: &Replica, kind: CommandKind) -> Result<(), Status> {
    reply_result(&replica.batcher.submit(Command::from(kind)).await.map_err(Status::from)?).map(drop)
}

/// Parks undeliverable messages in their source queue. `numbers` lists those that have exceeded the hop
/// limit. An empty list means that the target was deleted, or that a deleted binding gives it up.
async fn park_undeliverable(
    replica: &Replica,
    route: TransferRoute,
    numbers: Vec<u64>,
) -> Result<usize, TransferError> {
    let group_id = replica.id();
    let uid = route.source;
    let target = route.target;
    let why = if numbers.is_empty() { "their target was deleted" } else { "they passed too many queues" };
    let command = ParkUndeliverable { uid, target, numbers, lacks_group: false, is_full: false };
    propose(replica, CommandKind::ParkUndeliverable(command)).await?;
    // A draining queue ends them instead, which its books show.
    if replica.group.read(|machine| machine.draining_since_ms(uid).is_none()) {
        tracing::warn!(group_id, uid, target, why, "messages that left a queue are parked in it");
    }
    Ok(1)
}

/// Dead-letters the page's forwarded messages that lack the ordering key which the target requires. Returns
/// whether there were any.
async fn dead_letter_ungrouped(replica: &Replica, page: &OutboxPage) -> Result<bool, Status> {
    let mut numbers = Vec::new();
    for message in page.messages.iter().filter(|message| message.group.is_empty()) {
        if is_forwarded(message) {
            numbers.push(message.number);
        }
    }
    if numbers.is_empty() {
        return Ok(false);
    }
    let command = ParkUndeliverable {
        uid: page.source,
        target: page.target,
        numbers,
        lacks_group: true,
        is_full: false,
    };
    propose(replica, CommandKind::ParkUndeliverable(command)).await?;
    Ok(true)
}

/// Dead-letters forwarded messages that a full target has rejected.
async fn dead_letter_rejected(
    replica: &Replica,
    route: TransferRoute,
    numbers: Vec<u64>,
) -> Result<usize, TransferError> {
    let count = numbers.len();
    let command = ParkUndeliverable {
        uid: route.source,
        target: route.target,
        numbers,
        lacks_group: false,
        is_full: true,
    };
    propose(replica, CommandKind::ParkUndeliverable(command)).await?;
    Ok(count)
}

/// A page whose payloads have been read.
struct ReadPage {
    transfer: Transfer,
    /// Transfer numbers of the messages that have exceeded the hop limit.
    undeliverable: Vec<u64>,
}

/// Builds the `Transfer` for a page: reads the payloads, computes delivery times and deduplication ids, and
/// adds the dead-letter headers.
async fn read_page(
    replica: &Replica,
    page: OutboxPage,
    is_from_queue: bool,
    target: &TargetSettings,
    wall: WallClock,
) -> Result<ReadPage, Status> {
    let wanted = page.messages.into_iter().map(|next| (next.sequence, next.payload.clone(), next)).collect();
    let mut messages = Vec::new();
    let mut undeliverable = Vec::new();
    let limits = replica.group.read(|machine| MessageLimits::at(machine.level()));
    for (_, payload, next) in
        read_payloads(&replica.group, page.payload_uid, wanted, ReadPurpose::Consume).await?
    {
        // If a payload is gone, the message has been transferred meanwhile, and so have all before it.
        let payload = payload.ok_or_else(|| status::unavailable("the messages were transferred"))?;
        let is_moved = dead_letter_headers::is_marked_moved(&page.source_name, &payload);
        let DeliveryTimes { deliver_at_ms, expires_ms, clock } = match next.transfer_info {
            Some(TransferInfo { reason: LeaveReason::Sent, left_ms, .. }) if !is_moved => {
                DeliveryTimes::of_sent(&payload, left_ms, target.delay_ms, wall)
            }
            Some(ref info) if info.reason == LeaveReason::Forwarded => {
                DeliveryTimes::of_forwarded(&payload, info, wall)
            }
            _ => DeliveryTimes::of_binding(&next, wall),
        };
        let decoded = || v1::Message::decode(payload.clone()).unwrap_or_default();
        let id = match next.transfer_info.as_ref().map(|info| info.reason) {
            Some(LeaveReason::Sent) if !is_moved => Some(decoded().deduplication_id),
            Some(LeaveReason::Forwarded) if !target.forward_dedup_by.is_empty() => {
                forwarded_id(&decoded(), &target.forward_dedup_by)
            }
            _ => None,
        };
        let dedup_hash = id.and_then(|id| target.dedup_hash(&id, &next.group));
        let priority = target.priority(next.priority, decoded);
        let payload =
            with_ttl_max(payload, if is_forwarded(&next) { target.forwarded_ttl_ms_max } else { 0 });
        let source = SourcePosition::new(&page.source_name, page.source, next.sequence);
        let OutboxMessage { number: sequence, group, transfer_info: mark, .. } = next;
        // The headers show wall-clock times, while the state machine stores machine time.
        let mark = mark.map(|mark| TransferInfo {
            left_ms: wall.wall_ms(mark.left_ms),
            enqueued_ms: wall.wall_ms(mark.enqueued_ms),
            first_delivered_ms: mark.first_delivered_ms.map(|time_ms| wall.wall_ms(time_ms)),
            ..mark
        });
        let payload_with_history = match mark {
            Some(mark) => dead_letter_headers::add_history(payload, source, &mark, limits),
            None => Some(payload),
        };
        match payload_with_history {
            Some(payload) => {
                messages.push(TransferMessage {
                    sequence,
                    payload,
                    group,
                    deliver_at_ms,
                    expires_ms,
                    priority,
                    times: clock.into(),
                    dedup_hash,
                });
            }
            None => undeliverable.push(sequence),
        }
    }
    Ok(ReadPage {
        transfer: Transfer {
            uid: page.target,
            source: page.source,
            messages,
            from_queue: is_from_queue,
            ..Transfer::default()
        },
        undeliverable,
    })
}
