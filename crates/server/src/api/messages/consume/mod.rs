//! `Messages.Consume`: a bidirectional stream that pushes deliveries to a consumer, and takes its settles.
//!
//! This file validates the first frame, which is the attach, and routes the stream to the leader. There,
//! `session` attaches and detaches the consumer, and `attached_stream` serves it in between. A consumer's
//! *window* limits its unsettled messages. It may also limit deliveries by `credit` and by `grants` of
//! memory.
//!
//! A stream is registered with the dispatcher, attached through the log, served, and detached through the
//! log, even if the client disconnects meanwhile. Invariant: an attach that was proposed is followed by a
//! detach, unless the state machine has detached the consumer itself.

mod attached_stream;
mod credit;
pub mod frame_buffer;
mod grants;
pub mod in_flight;
mod selection;
mod session;

use std::sync::Arc;

use futures::stream::{self, Stream, StreamExt as _};
use phalanx_canary::Canary;
use phalanx_levels::Feature;
use phalanx_proto::v1;
use phalanx_state_machine::command::{Attach, Command, CommandKind, ConsumerProgress, GroupMode};
use phalanx_state_machine::ids::{Id128, QueueUid};
use phalanx_state_machine::limits::CONSUMER_NAME_BYTES_MAX;
use phalanx_state_machine::machine::Selector;
use phalanx_state_machine::reply::Rejection;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use super::limits::{LEASE_MS_MAX, WINDOW_BYTES_DEFAULT, WINDOW_MESSAGES_DEFAULT, WINDOW_MESSAGES_MAX};
use super::settle::{command as settle_command, items_from_proto, outcomes_to_proto, ranges_from_proto};
use super::{
    FrameStream, MessagesApi, dead_processes, first_frame, frame_channel, queue_target, relay, selector,
};
use crate::auth::access::{Allowance, Holder};
use crate::auth::authorize::{self, Principal};
use crate::auth::caller::Caller;
use crate::convert;
use crate::net::forward;
use crate::platform;
use crate::routing::catalog_reader::{check_option_level, check_supported};
use crate::routing::router::{self, LocalQueue, Route};
use crate::status;

pub(in crate::api) async fn consume(
    api: &MessagesApi,
    request: Request<Streaming<v1::ConsumeRequest>>,
) -> Result<Response<FrameStream<v1::ConsumeResponse>>, Status> {
    let mut caller = api.caller(&request)?;
    caller.address = forward::client_address(&caller, &request);
    let mut inbound = request.into_inner();
    let mut first = first_frame(&mut inbound).await?;
    let rule = &authorize::CONSUME;
    let (namespace, queue) = match &first.attach {
        Some(attach) => (attach.namespace.as_str(), attach.queue.as_str()),
        None => ("", ""),
    };
    // Authorize before validating, so that a caller without permission learns nothing else.
    api.state.admit(&caller, rule, &queue_target(namespace, queue))?;
    let attach =
        first.attach.as_ref().ok_or_else(|| status::invalid("attach", "must be in the first frame"))?;
    let namespace = convert::namespace(&attach.namespace)?.to_owned();
    let queue = convert::queue_name("attach.queue", &attach.queue)?.to_owned();
    let mut attach_request = AttachRequest::from_proto(attach, &caller)?;
    attach_request.selector = selector::parse(&api.state, &attach.selector, attach.held_group)?;
    if attach.exclusive || attach.keep_leases {
        check_option_level(
            &api.state,
            if attach.exclusive { "attach.exclusive" } else { "attach.keep_leases" },
        )?;
    }
    if attach.held_group || attach.with_credit {
        check_supported(&api.state, Feature::Holds, "held_group or with_credit")?;
    }
    let response = match router::resolve(&api.state, &caller, &namespace, &queue).await? {
        Route::Remote(remote) => {
            relay(&caller, remote, rule, first, until_stop(inbound, api.state.stop.clone())).await?
        }
        Route::Local(local) => {
            first.attach = None;
            // Send the first credit with the attach, which saves a command. That is not possible if the frame
            // has settles or a window, which must be applied before the credit.
            let can_share_entry =
                attach_request.with_credit && first.settle.is_empty() && first.window.is_none();
            attach_request.first_credit =
                first.credit.take_if(|credit| can_share_entry && !credit.drain).map(|credit| credit.until);
            let allowance = api.state.access.allowance(&caller.principal);
            start_session(api, local, (attach_request, allowance), first, inbound).await?
        }
    };
    Ok(response
        .map(|frames| api.state.while_allowed((&caller, rule), &queue_target(&namespace, &queue), frames)))
}

/// The client's frames, until this node stops. A last frame then tells the leader that the client has not
/// gone.
fn until_stop(
    inbound: Streaming<v1::ConsumeRequest>,
    stop: CancellationToken,
) -> impl Stream<Item = Result<v1::ConsumeRequest, Status>> {
    let frames = inbound.take_until(stop.clone().cancelled_owned());
    let last = v1::ConsumeRequest { relay_stops: true, ..v1::ConsumeRequest::default() };
    frames.chain(stream::iter([Ok(last)]).filter(move |_| std::future::ready(stop.is_cancelled())))
}

/// Attaches the consumer to a queue that this node leads.
async fn start_session(
    api: &MessagesApi,
    local: LocalQueue,
    (mut attach_request, allowance): (AttachRequest, Allowance),
    first: v1::ConsumeRequest,
    inbound: Streaming<v1::ConsumeRequest>,
) -> Result<Response<FrameStream<v1::ConsumeResponse>>, Status> {
    // A reconnecting consumer names its queue's uid, so that it does not attach to a new queue with the same
    // name.
    if ![0, local.uid].contains(&attach_request.queue_uid) {
        return Err(status::from_rejection(&Rejection::QueueGone));
    }
    if attach_request.selector.is_some() {
        selector::check_queue(&local)?;
    }
    let AttachRequest { consumer, group_mode, .. } = attach_request;
    attach_request.order_wait =
        dead_processes::before_attach(&api.state, &local, consumer, group_mode).await?;
    // The caller's quota of messages in flight may shrink the window.
    let holder = (local.uid, Holder::Consumer(attach_request.consumer));
    let reserved = allowance.reserve(holder, attach_request.window.messages)?;
    attach_request.window.messages = reserved.count;
    let (sender, frames) = frame_channel();
    let (attached, attach_result) = oneshot::channel();
    // The session needs a task of its own, because it must detach even if the client disconnects during the
    // attach, which cancels this future.
    let session = session::ConsumeSession::new(local, attach_request, (allowance, reserved), &api.state);
    platform::spawn(session.run(first, inbound, sender, attached));
    match attach_result.await {
        Ok(attached) => attached.map(|()| Response::new(frames)),
        Err(_) => Err(status::internal("the stream's task ended before it began")),
    }
}

/// The validated parameters of an attach. `ConsumerAttach` in the proto file describes the options.
struct AttachRequest {
    consumer: Id128,
    /// Rises with each attach of the consumer, so that commands of an older stream can be recognised.
    incarnation: u64,
    name: String,
    window: Window,
    lease_ms: u64,
    /// After a reconnect: the tokens that the consumer still has. Its other live leases are delivered again.
    held: Vec<phalanx_state_machine::command::TokenRange>,
    priority: u32,
    negative_priority: u32,
    retired: bool,
    /// The uid that the queue must have, or 0 for whichever queue has the name.
    queue_uid: QueueUid,
    auto_ack: bool,
    exclusive: bool,
    keep_leases: bool,
    held_group: bool,
    with_credit: bool,
    /// The credit of the first frame, if it is applied together with the attach.
    first_credit: Option<u64>,
    /// How long a delivery waits for a grant of memory. With 0, deliveries need no grant.
    grant_wait_ms: u64,
    group_window: u32,
    group_mode: GroupMode,
    returns_last: bool,
    receipts: bool,
    resume_min_ms: u64,
    received_up_to: u64,
    progress: Option<ConsumerProgress>,
    selector: Option<Arc<Selector>>,
    /// A wait for the messages of unreachable consumers, during which the window stays closed.
    order_wait: Option<dead_processes::OrderWait>,
    /// The caller's name, for listings of consumers.
    user: String,
    /// The caller's address, for listings of consumers.
    address: String,
}

/// The limits on a consumer's unsettled deliveries.
#[derive(Clone, Copy)]
struct Window {
    messages: u32,
    bytes: u64,
}

/// The address to show in listings. A gateway may name its client's address, but that never hides the address
/// that the node has seen.
fn listed_address(claimed_address: &str, caller: &Caller) -> Result<String, Status> {
    if claimed_address.is_empty() {
        return Ok(caller.address.map(|seen| seen.to_string()).unwrap_or_default());
    }
    let client: std::net::SocketAddr =
        claimed_address.parse().map_err(|_| status::invalid("attach.client_address", "must be IP:PORT"))?;
    Ok(caller.address.map_or_else(|| client.to_string(), |seen| format!("{client} via {seen}")))
}

impl AttachRequest {
    fn from_proto(attach: &v1::ConsumerAttach, caller: &Caller) -> Result<Self, Status> {
        if attach.lease_ms > LEASE_MS_MAX {
            let why = format_args!("{} ms, at most {LEASE_MS_MAX}", attach.lease_ms);
            return Err(status::invalid("attach.lease_ms", why));
        }
        if attach.name.len() > CONSUMER_NAME_BYTES_MAX {
            let why = format_args!("{} bytes, at most {CONSUMER_NAME_BYTES_MAX}", attach.name.len());
            return Err(status::invalid("attach.name", why));
        }
        if attach.received_up_to != 0 && !attach.with_credit {
            return Err(status::invalid("attach.received_up_to", "is only for a stream with credit"));
        }
        if attach.grant_wait_ms != 0 && attach.auto_ack {
            return Err(status::invalid("attach.grant_wait_ms", "is not for a stream with auto_ack"));
        }
        if attach.resume_min_ms > phalanx_state_machine::limits::RESUME_MAX_MS {
            return Err(status::invalid("attach.resume_min_ms", "is longer than 10 minutes"));
        }
        if attach.receipts && !attach.keep_leases {
            return Err(status::invalid("attach.receipts", "is only for a stream with keep_leases"));
        }
        let mut window = Window::from_proto("attach.window", attach.window.unwrap_or_default())?;
        if window.messages == 0 {
            window.messages = WINDOW_MESSAGES_DEFAULT;
        }
        Ok(Self {
            consumer: convert::id("attach.consumer_id", &attach.consumer_id)?,
            incarnation: attach.incarnation,
            name: attach.name.clone(),
            window,
            lease_ms: attach.lease_ms,
            held: ranges_from_proto("attach.held", &attach.held)?,
            priority: attach.priority,
            negative_priority: attach.negative_priority,
            retired: attach.retired,
            queue_uid: attach.queue_uid,
            auto_ack: attach.auto_ack,
            exclusive: attach.exclusive,
            keep_leases: attach.keep_leases,
            held_group: attach.held_group,
            with_credit: attach.with_credit,
            first_credit: None,
            grant_wait_ms: attach.grant_wait_ms,
            group_window: attach.group_window,
            group_mode: GroupMode::try_from(attach.group_mode)
                .map_err(|_| status::invalid("attach.group_mode", "is not a mode that this version knows"))?,
            returns_last: attach.returns_last,
            receipts: attach.receipts,
            resume_min_ms: attach.resume_min_ms,
            received_up_to: attach.received_up_to,
            progress: attach.progress.filter(|_| !Canary::StreamEndsAtOnce.is_planted()).map(|progress| {
                ConsumerProgress {
                    first_incarnation: progress.first_incarnation,
                    last_token: progress.last_token,
                }
            }),
            selector: None,
            order_wait: None,
            user: match &caller.principal {
                Principal::Anonymous => String::new(),
                named => named.name().to_owned(),
            },
            address: listed_address(&attach.client_address, caller)?,
        })
    }

    /// Builds the `Attach` command for the queue `uid`.
    fn command(&self, uid: QueueUid) -> Command {
        Command::from(CommandKind::Attach(Attach {
            uid,
            consumer: self.consumer,
            incarnation: self.incarnation,
            name: self.name.clone(),
            window_messages: if self.order_wait.is_some() { 0 } else { self.window.messages },
            window_bytes: self.window.bytes,
            lease_ms: self.lease_ms,
            in_flight: self.held.clone(),
            priority: self.priority,
            negative_priority: self.negative_priority,
            retired: self.retired,
            auto_ack: self.auto_ack,
            exclusive: self.exclusive,
            keep_leases: self.keep_leases,
            held: self.held_group,
            credit: self.with_credit.then(|| credit::for_deliveries(self.first_credit.unwrap_or(0))),
            group_window: self.group_window,
            group_mode: self.group_mode.into(),
            returns_last: self.returns_last,
            receipts: self.receipts,
            resume_min_ms: self.resume_min_ms,
            received_through: self.received_up_to,
            selective: self.selector.is_some(),
            progress: self.progress.map(Box::new),
        }))
    }
}

impl Window {
    /// Validates a client's window. 0 bytes select the default. 0 messages pause the consumer in a change of
    /// the window, while an attach replaces them by the default.
    fn from_proto(field: &str, window: v1::Window) -> Result<Self, Status> {
        if window.messages > WINDOW_MESSAGES_MAX {
            let why = format_args!("messages: {}, at most {WINDOW_MESSAGES_MAX}", window.messages);
            return Err(status::invalid(field, why));
        }
        let bytes = if window.bytes == 0 { WINDOW_BYTES_DEFAULT } else { window.bytes };
        Ok(Self { messages: window.messages, bytes })
    }
}
