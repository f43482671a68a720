//! `Messages.Receive`: leases messages in a unary call, with optional long polling.
//!
//! The leader proposes a `Receive` command, and responds with the messages that it has leased. If there are
//! none and the caller wants to wait, the leader registers with the dispatcher, and proposes again with the
//! same request id whenever a message may be available. An empty queue is normally detected by a linearizable
//! read, without a log entry.
//!
//! The request id makes retries safe. Invariants:
//! - A retry gets the messages that were leased under its request id, and then waits for no others.
//! - After a retry has returned no messages, an earlier attempt that arrives late leases none.

mod probe;
mod selected;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use phalanx_levels::Feature;
use phalanx_proto::v1;
use phalanx_state_machine::command::{
    Command, CommandKind, GroupMode, Receive, SettleAction, SettleItem, TokenRange,
};
use phalanx_state_machine::ids::Id128;
use phalanx_state_machine::limits::RECEIVE_WINDOW_MAX_MS;
use phalanx_state_machine::machine::Selector;
use phalanx_state_machine::reply::{Delivery, Reply};
use sha2::{Digest as _, Sha256};
use tokio::time::Instant;
use tonic::{Request, Response, Status};

use super::damaged_bodies::Recipient;
use super::limits::{
    LEASE_MS_MAX, RECEIVE_BYTES_MAX, RECEIVE_MESSAGES_MAX, RECEIVE_RESPONSE_MARGIN, RECEIVE_WAIT_MAX,
};
use super::{
    MessagesApi, QueueCall, dead_processes, deliveries_to_proto, pull_waiting, queue_target, selector,
    serve_at_leader,
};
use crate::auth::access::{Allowance, Holder, InFlightReservation};
use crate::auth::authorize;
use crate::auth::caller::Caller;
use crate::convert;
use crate::net::forward::CallKind;
use crate::net::listener::response_budget::reserve_response;
use crate::replica::batcher::limits::COMMAND_DEADLINE;
use crate::replica::dispatch::{Dispatcher, ReceiveWaiter, RegisterError, WaitKind, Wake};
use crate::routing::catalog_reader::check_supported;
use crate::routing::node_state::NodeState;
use crate::routing::router::LocalQueue;
use crate::status;

/// Timeout for a quorum to confirm that the queue is empty. After it, the receive is proposed instead.
const READ_WAIT_MAX: Duration = Duration::from_millis(500);
/// Minimum time that a receive waits for response memory, even with a very short lease such as SQS's
/// visibility timeout of 0.
const MEMORY_WAIT_MIN: Duration = Duration::from_secs(1);

/// The validated parameters of a receive. `ReceiveRequest` in the proto file describes the options.
#[derive(Clone)]
struct ReceiveParams {
    consumer: Id128,
    request: Id128,
    messages_max: u32,
    lease_ms: u64,
    /// Whether the call is a retry, so that an earlier attempt may still arrive.
    repeated: bool,
    /// Whether to deliver at most once: the server acknowledges without waiting for the consumer.
    auto_ack: bool,
    /// Sequences of the parked messages to receive. If empty, any ready messages are received.
    sequences: Vec<u64>,
    /// How long the state machine remembers the request id, if longer than its default.
    remember_ms: u64,
    /// Whether to receive only from the ordering group that the consumer holds.
    held_group: bool,
    /// With `sequences`: whether a message is parked again when it is returned.
    keep_parked: bool,
    /// With `sequences`: whether they may also name ready messages.
    include_ready: bool,
    dead_letter_at_receive: bool,
    renew_on_repeat: bool,
    /// Whether a remembered request id is that of another call.
    rejects_used_id: bool,
    expire_deferred: bool,
    /// Whether to lease nothing, and only report whether a message is available.
    is_probe: bool,
    group_mode: GroupMode,
    returns_last: bool,
    selector: Option<Arc<Selector>>,
    /// When to respond if there is no message.
    wait_until: Instant,
    deadline: Instant,
}

pub(in crate::api) async fn receive(
    api: &MessagesApi,
    request: Request<v1::ReceiveRequest>,
) -> Result<Response<v1::ReceiveResponse>, Status> {
    let caller = api.caller(&request)?;
    let mut request = request.into_inner();
    api.state.admit(&caller, &authorize::RECEIVE, &queue_target(&request.namespace, &request.queue))?;
    let params = check_request(&api.state, &caller, &mut request)?;
    let namespace = convert::namespace(&request.namespace)?;
    let queue = convert::queue_name("queue", &request.queue)?;
    let rule = &authorize::RECEIVE;
    let deadline = params.deadline;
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
    let response =
        serve_at_leader(call, &request, |local| serve(&api.state, local, params.clone(), &allowance));
    api.state.respond_while_allowed((&caller, rule), &queue_target(namespace, queue), response).await
}

/// Validates a request, and assigns it a request id if it has none, because this node needs one to propose
/// again. The id is written to the request, so that a forwarded call has it too.
fn check_request(
    state: &NodeState,
    caller: &Caller,
    request: &mut v1::ReceiveRequest,
) -> Result<ReceiveParams, Status> {
    let consumer = convert::id("consumer_id", &request.consumer_id)?;
    let id = match convert::optional_id("request_id", &request.request_id)? {
        Some(id) => id,
        None => generate_request_id(state, consumer),
    };
    request.request_id = convert::id_bytes(id);
    if request.max_messages > RECEIVE_MESSAGES_MAX {
        let why = format_args!("{}, at most {RECEIVE_MESSAGES_MAX}", request.max_messages);
        return Err(status::invalid("max_messages", why));
    }
    if request.sequences.len() > RECEIVE_MESSAGES_MAX as usize {
        let why = format_args!("{}, at most {RECEIVE_MESSAGES_MAX}", request.sequences.len());
        return Err(status::invalid("sequences", why));
    }
    if !request.sequences.is_empty() && request.wait_ms != 0 {
        return Err(status::invalid(
            "wait_ms",
            "cannot be combined with sequences: a receive by sequence does not wait",
        ));
    }
    if request.sequences.is_empty() && (request.keep_parked || request.include_ready) {
        return Err(status::invalid("sequences", "are needed for keep_parked and include_ready"));
    }
    if !request.sequences.is_empty() && !request.selector.is_empty() {
        return Err(status::invalid("selector", "cannot be combined with sequences"));
    }
    if request.dead_letter_at_receive && !(request.sequences.is_empty() && request.selector.is_empty()) {
        return Err(status::invalid(
            "dead_letter_at_receive",
            "cannot be combined with sequences or a selector",
        ));
    }
    if request.held_group || request.keep_parked || request.include_ready {
        check_supported(state, Feature::Holds, "held_group, keep_parked or include_ready")?;
    }
    let (wait_until, deadline) = wait_times(caller, request.wait_ms)?;
    if request.lease_ms > LEASE_MS_MAX {
        let why = format_args!("{} ms, at most {LEASE_MS_MAX}", request.lease_ms);
        return Err(status::invalid("lease_ms", why));
    }
    if request.remember_ms > RECEIVE_WINDOW_MAX_MS {
        let why = format_args!("{} ms, at most {RECEIVE_WINDOW_MAX_MS}", request.remember_ms);
        return Err(status::invalid("remember_ms", why));
    }
    let rejects_used_id = request.reject_used_id && !request.repeated;
    Ok(ReceiveParams {
        consumer,
        request: id,
        messages_max: request.max_messages.max(1),
        lease_ms: request.lease_ms,
        repeated: request.repeated,
        auto_ack: request.auto_ack,
        sequences: request.sequences.clone(),
        remember_ms: request.remember_ms,
        held_group: request.held_group,
        keep_parked: request.keep_parked,
        include_ready: request.include_ready,
        dead_letter_at_receive: request.dead_letter_at_receive,
        renew_on_repeat: request.renew_on_repeat && !rejects_used_id,
        rejects_used_id,
        expire_deferred: request.expire_deferred,
        is_probe: request.probe,
        group_mode: group_mode(state, request.group_mode)?,
        returns_last: request.returns_last,
        selector: selector::parse(state, &request.selector, request.held_group)?,
        wait_until,
        deadline,
    })
}

/// Parses the group mode. Below its feature level the state machine ignores the mode, so this falls back to
/// `Ordered`: a selector's search must not find messages that only the mode would allow.
fn group_mode(state: &NodeState, number: i32) -> Result<GroupMode, Status> {
    match GroupMode::try_from(number) {
        Err(_) => Err(status::invalid("group_mode", "is not a mode that this version knows")),
        Ok(GroupMode::Ordered) => Ok(GroupMode::Ordered),
        Ok(mode) => {
            Ok(check_supported(state, Feature::GroupModes, "group_mode")
                .map_or(GroupMode::Ordered, |()| mode))
        }
    }
}

/// Returns when a waiting call gives up with an empty response, and the call's deadline.
pub(in crate::api) fn wait_times(caller: &Caller, wait_ms: u64) -> Result<(Instant, Instant), Status> {
    let wait = Duration::from_millis(wait_ms);
    if wait > RECEIVE_WAIT_MAX {
        let why = format_args!("{wait_ms} ms, at most {}", RECEIVE_WAIT_MAX.as_millis());
        return Err(status::invalid("wait_ms", why));
    }
    let now = Instant::now();
    let deadline = caller.timeout.unwrap_or(wait + COMMAND_DEADLINE).min(RECEIVE_WAIT_MAX + COMMAND_DEADLINE);
    let wait = wait.min(deadline.saturating_sub(RECEIVE_RESPONSE_MARGIN));
    Ok((now + wait, now + deadline))
}

/// Generates a request id that no client and no other call of this node uses: a hash of this disk's id, the
/// consumer, the clocks and a counter.
fn generate_request_id(state: &NodeState, consumer: Id128) -> Id128 {
    static CALLS: AtomicU64 = AtomicU64::new(0);
    let mut hash = Sha256::new();
    hash.update(state.identity.store_id.to_bytes());
    hash.update(consumer.to_bytes());
    hash.update(state.clock.wall_ms().to_be_bytes());
    hash.update(state.clock.monotonic().as_nanos().to_be_bytes());
    hash.update(CALLS.fetch_add(1, Ordering::Relaxed).to_be_bytes());
    let half: [u8; 16] = hash.finalize()[..16].try_into().expect("SHA-256 has 32 bytes");
    Id128::from_bytes(half)
}

/// Serves a receive on the leader of the queue's shard.
async fn serve(
    state: &NodeState,
    local: LocalQueue,
    mut params: ReceiveParams,
    allowance: &Allowance,
) -> Result<v1::ReceiveResponse, Status> {
    if params.is_probe {
        return Box::pin(probe::serve(state, &local, &params)).await;
    }
    // The caller's quota of messages in flight may lower the number that it gets.
    let holder = (local.uid, Holder::Request(params.request));
    let reserved = allowance.reserve(holder, params.messages_max)?;
    params.messages_max = reserved.count;
    if let Some(selector) = params.selector.take() {
        dead_processes::before_receive(state, &local, params.consumer).await?;
        let deliveries = Box::pin(selected::lease(state, &local, &mut params, &selector)).await?;
        return build_response(&local, &params, reserved, deliveries).await;
    }
    // A subscription must pull first: the named messages, or the next message of a held group, may be
    // anywhere in the topic.
    if params.include_ready || params.held_group && params.wait_until <= Instant::now() {
        pull_waiting(&local, params.deadline).await?;
    }
    let kind = if params.held_group { WaitKind::HeldMessage } else { WaitKind::Message };
    let mut waiter = match params.wait_until > Instant::now() {
        // Register before the first proposal, so that no message that becomes ready after it is missed.
        true => Some(register(&state.dispatcher, &local, params.consumer, kind)?),
        false => None,
    };
    // A retry cannot use the read-only shortcut. Its earlier attempt may still be on its way, and only a log
    // entry can fence that attempt off.
    let mut is_idle = !params.repeated && finds_nothing(&local, &params).await;
    loop {
        let is_last = params.repeated && Instant::now() >= params.wait_until;
        let (deliveries, repeated) = match std::mem::take(&mut is_idle) {
            true => (Vec::new(), false),
            false => {
                dead_processes::before_receive(state, &local, params.consumer).await?;
                propose(&local, &params, is_last).await?
            }
        };
        if repeated && params.rejects_used_id {
            return Err(status::new(
                status::Reason::AlreadyExists,
                "another receive has used this request id",
            ));
        }
        if is_last && deliveries.is_empty() {
            return Ok(v1::ReceiveResponse::default());
        }
        if repeated || !deliveries.is_empty() {
            // Let the next waiter look for messages while this call reads bodies.
            drop(waiter);
            return build_response(&local, &params, reserved, deliveries).await;
        }
        let Some(waiter) = &mut waiter else { return Ok(v1::ReceiveResponse::default()) };
        tokio::select! {
            () = state.stop.cancelled() => return Err(status::unavailable("the node is stopping")),
            wake = waiter.wait_ready() => match wake {
                Wake::Ready => {}
                Wake::Ended => return Err(local.replica.not_leader()),
            },
            // A retry proposes once more, marked as the last attempt, so that its empty result is remembered.
            () = tokio::time::sleep_until(params.wait_until), if params.repeated => {}
            () = tokio::time::sleep_until(params.wait_until), if !params.repeated => {
                return Ok(v1::ReceiveResponse::default());
            }
        }
    }
}

/// Reads the bodies of the leased messages, and builds the response.
async fn build_response(
    local: &LocalQueue,
    params: &ReceiveParams,
    reserved: InFlightReservation,
    deliveries: Vec<Delivery>,
) -> Result<v1::ReceiveResponse, Status> {
    wait_for_memory(local, params, &deliveries).await?;
    let mut deliveries = deliveries_to_proto(local, Recipient::Receive(params.consumer), deliveries).await?;
    let wall = local.replica.clock.wall_clock();
    deliveries.iter_mut().for_each(|one| one.deadline_ms = wall.wall_ms(one.deadline_ms));
    if params.auto_ack {
        acknowledge(local, params, &deliveries);
    } else if let Some(first) = deliveries.first() {
        let tokens = deliveries.iter().map(|one| one.token);
        reserved.keep_until_leases_end(tokens, Duration::from_millis(first.lease_left_ms));
    }
    Ok(to_response(local, deliveries))
}

/// Reserves memory for the response. The leases are running meanwhile, so this waits for only half of their
/// remaining time, but at least `MEMORY_WAIT_MIN`, and never for more than half of the call's. At the timeout
/// it releases the messages, which costs them no attempt, and fails with `OVERLOADED`. Auto-acknowledged
/// messages are delivered anyway.
async fn wait_for_memory(
    local: &LocalQueue,
    params: &ReceiveParams,
    deliveries: &[Delivery],
) -> Result<(), Status> {
    let Some(first) = deliveries.first() else { return Ok(()) };
    let lease_left = Duration::from_millis(first.deadline_ms.saturating_sub(local.replica.clock.now_ms()));
    let wait =
        lease_left.max(2 * MEMORY_WAIT_MIN).min(params.deadline.saturating_duration_since(Instant::now()))
            / 2;
    let reserving = reserve_response(deliveries.iter().map(|one| one.payload.len()).sum());
    // Auto-acknowledged messages cannot be released, so they are delivered even without a reservation.
    if tokio::time::timeout(wait, reserving).await.is_ok() || params.auto_ack {
        return Ok(());
    }
    // Release the last message first, because a release also ends the later leases of its ordering group.
    let tokens =
        deliveries.iter().rev().map(|one| TokenRange { first: one.token, last: one.token }).collect();
    let item = SettleItem { action: SettleAction::Release.into(), tokens, ..SettleItem::default() };
    let release = super::settle::command(local.uid, params.consumer, vec![item]);
    local.replica.batcher.enqueue(release, params.deadline)?.await?;
    Err(status::overloaded("the node has no memory for more responses now", status::RETRY_OVERLOAD))
}

fn to_response(local: &LocalQueue, deliveries: Vec<v1::Delivery>) -> v1::ReceiveResponse {
    let wall = local.replica.clock.wall_clock();
    local.replica.group.read(|machine| {
        let first_times = deliveries.iter().map(|one| machine.first_delivered_ms(local.uid, one.sequence));
        v1::ReceiveResponse {
            first_delivered_ms: first_times.map(|time| time.map_or(0, |ms| wall.wall_ms(ms))).collect(),
            deliveries,
            ready: machine.ready_count(local.uid),
            queue_uid: local.uid,
            ..v1::ReceiveResponse::default()
        }
    })
}

/// Whether a linearizable read shows that there is nothing to receive. This shortcut keeps idle workers that
/// poll from causing disk writes.
async fn finds_nothing(local: &LocalQueue, params: &ReceiveParams) -> bool {
    let replica = &local.replica;
    let receive = command(local, params, false);
    let is_idle = || {
        let now_ms = replica.clock.now_ms();
        !replica.batcher.has_open_receive(params.request)
            && replica.group.read(|machine| machine.finds_nothing(&receive, now_ms))
    };
    // If the read fails, the proposal that follows reports the right error. The check before the barrier
    // avoids a round trip to the quorum when there are messages.
    let wait = params.deadline.saturating_duration_since(Instant::now()).min(READ_WAIT_MAX);
    is_idle() && replica.group.read_barrier(wait).await.is_ok() && is_idle()
}

/// Builds the command. With `is_last`, the state machine also remembers an empty result under the request id.
fn command(local: &LocalQueue, params: &ReceiveParams, is_last: bool) -> Receive {
    Receive {
        uid: local.uid,
        consumer: params.consumer,
        request: params.request,
        messages_max: params.messages_max,
        bytes_max: RECEIVE_BYTES_MAX,
        lease_ms: params.lease_ms,
        remember_empty: is_last,
        auto_ack: params.auto_ack,
        sequences: params.sequences.clone(),
        remember_ms: params.remember_ms,
        group_mode: params.group_mode.into(),
        returns_last: params.returns_last,
        held: params.held_group,
        keep_deferred: params.keep_parked,
        include_ready: params.include_ready,
        dead_letter_at_receive: params.dead_letter_at_receive,
        renew_on_repeat: params.renew_on_repeat,
        expire_deferred: params.expire_deferred,
    }
}

/// Proposes the receive. Returns the deliveries, and whether they are the stored result of an earlier
/// attempt, in which case there will be no others.
async fn propose(
    local: &LocalQueue,
    params: &ReceiveParams,
    is_last: bool,
) -> Result<(Vec<Delivery>, bool), Status> {
    let command = Command::from(CommandKind::Receive(command(local, params, is_last)));
    match local.replica.batcher.enqueue(command, params.deadline)?.await? {
        Reply::Received { deliveries, repeated } => Ok((deliveries, repeated)),
        other => Err(status::unexpected_reply(other)),
    }
}

/// Acknowledges messages that are delivered at most once. The call does not wait for the result: even if the
/// acknowledgement fails, the messages are not delivered again.
fn acknowledge(local: &LocalQueue, params: &ReceiveParams, deliveries: &[v1::Delivery]) {
    let tokens = deliveries.iter().map(|one| TokenRange { first: one.token, last: one.token }).collect();
    let item = SettleItem { action: SettleAction::Ack.into(), tokens, ..SettleItem::default() };
    let command = super::settle::command(local.uid, params.consumer, vec![item]);
    if let Err(error) =
        local.replica.batcher.enqueue(command, local.replica.batcher.deadline_after(COMMAND_DEADLINE))
    {
        tracing::debug!(%error, "auto-ack failed: the messages stay until their leases end");
    }
}

/// Registers a waiting call with the dispatcher.
pub(in crate::api) fn register(
    dispatcher: &Dispatcher,
    local: &LocalQueue,
    consumer: Id128,
    kind: WaitKind,
) -> Result<ReceiveWaiter, Status> {
    dispatcher.register_waiter(local.replica.id(), local.uid, consumer, kind).map_err(|error| match error {
        RegisterError::NotLeading => local.replica.not_leader(),
        RegisterError::TooMany => status::overloaded(error.to_string(), status::RETRY_OVERLOAD),
    })
}
