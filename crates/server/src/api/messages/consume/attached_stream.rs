//! A consumer's stream while it is attached: writes deliveries and outcomes, and submits its settles.

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, OptionFuture};
use phalanx_canary::Canary;
use phalanx_proto::v1;
use phalanx_state_machine::command::{
    CommandKind, Credit, SetCredit, SetWindow, SettleAction, SettleItem, TokenRange,
};
use phalanx_state_machine::ids::{Id128, Token};
use phalanx_state_machine::reply::{Delivery, Reply, ReturnReason};
use tonic::{Status, Streaming};

use super::credit::StreamCredit;
use super::frame_buffer::{FrameBuffer, delivery_bytes};
use super::grants::Grants;
use super::in_flight::InFlightTokens;
use super::selection::StreamSelection;
use super::session::{ConsumeSession, Sender, SessionEnd, detach_command};
use super::{AttachRequest, Window, items_from_proto, outcomes_to_proto, settle_command};
use crate::api::messages::damaged_bodies::Recipient;
use crate::api::messages::limits::FRAME_DELIVERIES_MAX;
use crate::api::messages::settle::check_headers_level;
use crate::api::messages::{Pipeline, deliveries_to_proto};
use crate::auth::access::{Allowance, Holder, InFlightReservation};
use crate::net::listener::response_budget::ResponseMemory;
use crate::replica::batcher::{Urgency, WriteError};
use crate::replica::dispatch::{ListedStream, StreamEnd, StreamEvent, StreamEvents};
use crate::routing::node_state::NodeState;
use crate::routing::router::LocalQueue;
use crate::status;

/// Bodies that are reserved and read back together, bytes, unless a single one is larger. A consumer that
/// does not read must not have its whole window in memory.
const READ_BACK_BYTES_MAX: u64 = 4 * 1024 * 1024;
/// Acknowledgements never wait for others if the lease is shorter than this.
const LINGER_LEASE_MS_MIN: u64 = 1_000;
/// Time that a stream has at its end to write the auto-acknowledged messages that it still has.
const HAND_OUT_DEADLINE: Duration = Duration::from_secs(5);

/// The kind of a command, to handle its reply.
enum StreamCommand {
    Settle,
    SetWindow,
    SetCredit,
    /// The credit that a stream with a selector or a hold is to drain.
    CreditToDrain(Credit),
    /// The first two steps for deliveries that have no grant: see [`Grants`].
    CloseWindow,
    Release,
    /// The clean detach, which is the last command of a stream.
    Detach,
}

/// See the module.
pub(super) struct AttachedStream<'a> {
    local: &'a LocalQueue,
    attach_request: &'a AttachRequest,
    allowance: &'a Allowance,
    /// The part of the quota that a changed window takes.
    reserved: InFlightReservation,
    state: &'a NodeState,
    memory: Option<&'a ResponseMemory>,
    events: StreamEvents,
    /// `None`: it needs nothing of its queue any more.
    listed: Option<ListedStream>,
    pending_events: Vec<StreamEvent>,
    /// Events whose bodies are being read back, in order.
    reading_back: Option<BoxFuture<'a, Result<ReadyEvents, Status>>>,
    pipeline: Pipeline<StreamCommand>,
    frame_buffer: FrameBuffer,
    window: Window,
    credit: StreamCredit,
    /// `None`: deliveries need no grant.
    grants: Option<Grants>,
    selection: StreamSelection<'a>,
    /// The lease in force, ms.
    lease_ms: u64,
    in_flight: InFlightTokens,
    /// Events were just buffered while commands wait for their replies.
    may_get_outcomes: bool,
    is_input_closed: bool,
    /// Deliveries could not be read. No later one may follow: the consumer takes its last token for proof
    /// that it has all before it.
    has_gap: bool,
    end: Option<SessionEnd>,
}

/// Events that can be written now.
struct ReadyEvents {
    deliveries: Vec<v1::Delivery>,
    ended: Vec<(Token, ReturnReason)>,
    /// Deliveries whose bodies were gone or damaged.
    left_out: u64,
    is_drained: bool,
}

impl<'a> AttachedStream<'a> {
    pub(super) fn new(session: &'a ConsumeSession, events: StreamEvents, lost: Vec<Token>) -> Self {
        let (local, attach_request) = (&session.local, &session.attach_request);
        let mut frame_buffer = FrameBuffer::default();
        let lease_ms = match attach_request.lease_ms {
            0 => local.settings.resolved().lease_ms,
            lease_ms => lease_ms,
        };
        let in_flight = InFlightTokens::attached(&attach_request.held, lost.len());
        let grants = (attach_request.grant_wait_ms != 0).then(|| Grants::new(attach_request.grant_wait_ms));
        frame_buffer.attached(v1::ConsumerAttached {
            lost,
            lease_ms,
            strict: local.settings.strict,
            queue_uid: local.uid,
            grants: grants.is_some(),
        });
        Self {
            local,
            attach_request,
            allowance: &session.allowance,
            reserved: InFlightReservation::default(),
            state: &session.state,
            // Messages that are delivered at most once would be lost if their leases ended during a wait.
            memory: session.memory.as_deref().filter(|_| !attach_request.auto_ack),
            events,
            listed: Some(session.list_stream()),
            pending_events: Vec::new(),
            reading_back: None,
            pipeline: Pipeline::new(Arc::clone(&local.replica.batcher)),
            frame_buffer,
            window: attach_request.window,
            credit: StreamCredit::new(attach_request.first_credit),
            grants,
            selection: StreamSelection::begin(session),
            lease_ms,
            in_flight,
            may_get_outcomes: false,
            is_input_closed: false,
            has_gap: false,
            end: None,
        }
    }

    /// Why the dispatcher has ended the stream; `None` if it has not.
    pub(super) fn end_reason(&self) -> Option<StreamEnd> {
        self.events.end_reason()
    }

    pub(super) async fn serve(
        &mut self,
        first: v1::ConsumeRequest,
        mut inbound: Streaming<v1::ConsumeRequest>,
        sender: &Sender,
    ) -> SessionEnd {
        self.handle_frame(first);
        loop {
            if let Some(end) = self.end.take() {
                if self.attach_request.auto_ack && end.is_resumed() && !Canary::StreamEndsAtOnce.is_planted()
                {
                    let _ = tokio::time::timeout(HAND_OUT_DEADLINE, self.hand_out_rest(sender).boxed()).await;
                }
                self.send_remaining(sender);
                return end;
            }
            self.step(&mut inbound, sender).await;
        }
    }

    /// Handles one event.
    async fn step(&mut self, inbound: &mut Streaming<v1::ConsumeRequest>, sender: &Sender) {
        // The deliveries of an entry come before its replies, which pass two more tasks. Letting these run
        // first puts both into one frame: one write less here, and one wake-up less for the client.
        if std::mem::take(&mut self.may_get_outcomes) {
            tokio::task::yield_now().await;
        }
        self.apply_grants();
        let can_read_input =
            !self.is_input_closed && self.pipeline.takes_more() && self.frame_buffer.takes_outcomes();
        let can_take_events = self.reading_back.is_none() && self.frame_buffer.takes_events();
        if can_take_events && !self.pending_events.is_empty() {
            return self.prepare_events();
        }
        let has_frame =
            !self.frame_buffer.is_empty() || self.idle_grants().is_some_and(|idle| idle.has_status());
        let overdue = self.grants.as_ref().and_then(Grants::due_ms).map(|due_ms| {
            tokio::time::sleep(Duration::from_millis(
                due_ms.saturating_sub(self.local.replica.clock.now_ms()),
            ))
        });
        tokio::select! {
            biased;
            () = sender.closed() => self.end = Some(SessionEnd::Disconnected),
            () = self.state.stop.cancelled() => {
                self.end = Some(SessionEnd::Failed(status::unavailable("the node is stopping")));
            }
            reason = self.events.ended() => self.end = Some(SessionEnd::EndedByDispatcher(reason)),
            (command, answer) = self.pipeline.next(), if self.frame_buffer.takes_outcomes() => {
                self.handle_reply(command, answer);
                self.handle_ready_replies();
            }
            drained = self.selection.drained() => match drained {
                Ok(credit) => self.push_credit(StreamCommand::SetCredit, credit, true),
                Err(error) => self.end = Some(SessionEnd::Failed(error)),
            },
            ready = wait_read_back(&mut self.reading_back) => {
                self.reading_back = None;
                self.buffer_events(ready);
            }
            permit = sender.reserve(), if has_frame => match permit {
                Ok(permit) => permit.send(Ok(self.next_frame())),
                Err(_) => self.end = Some(SessionEnd::Disconnected),
            },
            frame = inbound.message(), if can_read_input => match frame {
                Ok(Some(frame)) => self.handle_frame(frame),
                // The client sends nothing more. It may still receive messages, and settle them by unary
                // calls.
                Ok(None) => self.is_input_closed = true,
                // If the client has disconnected, nobody gets this error.
                Err(error) => self.end = Some(SessionEnd::Failed(error)),
            },
            taken = self.events.take(&mut self.pending_events, FRAME_DELIVERIES_MAX), if can_take_events => match taken {
                Ok(()) => self.hold_back_events(),
                Err(reason) => self.end = Some(SessionEnd::EndedByDispatcher(reason)),
            },
            Some(()) = OptionFuture::from(overdue) => {
                self.grants.iter_mut().for_each(Grants::close);
                self.push_window(StreamCommand::CloseWindow);
            }
        }
    }

    fn next_frame(&mut self) -> v1::ConsumeResponse {
        let mut frame = self.frame_buffer.next_frame(self.local.replica.clock.now());
        frame.drain_incomplete =
            frame.drained && self.grants.as_ref().is_some_and(Grants::is_drain_incomplete);
        if self.frame_buffer.is_empty() {
            frame.grant = self.idle_grants().and_then(Grants::take_status);
        }
        frame
    }

    /// The grants, unless deliveries that they have admitted are still being read.
    fn idle_grants(&mut self) -> Option<&mut Grants> {
        self.grants.as_mut().filter(|_| self.pending_events.is_empty() && self.reading_back.is_none())
    }

    fn apply_grants(&mut self) {
        let Some(grants) = self.idle_grants() else { return };
        let mut admitted = Vec::new();
        grants.admit(&mut admitted);
        if grants.reopen() {
            self.push_window(StreamCommand::SetWindow);
        }
        self.pending_events = admitted;
    }

    /// All pending events must be new.
    fn hold_back_events(&mut self) {
        let Some(grants) = &mut self.grants else { return };
        let lost_count = grants.hold_back(&mut self.pending_events, self.local.replica.clock.now_ms());
        self.leave_out(lost_count);
    }

    /// The window is closed, and the deliveries of an entry come before its replies: these are the last.
    fn release_waiting(&mut self) {
        let Some(grants) = &mut self.grants else { return };
        let mut events = Vec::new();
        self.events.take_waiting(&mut events);
        let lost_count = grants.hold_back(&mut events, self.local.replica.clock.now_ms());
        self.pending_events.append(&mut events);
        let single = |token| TokenRange { first: token, last: token };
        let tokens: Vec<_> = grants.begin_release().into_iter().map(single).collect();
        self.leave_out(lost_count + tokens.len() as u64);
        let item = SettleItem { action: SettleAction::Release.into(), tokens, ..SettleItem::default() };
        let command = settle_command(self.local.uid, self.attach_request.consumer, vec![item]);
        self.pipeline.push(StreamCommand::Release, Urgency::Now, command);
    }

    fn leave_out(&mut self, delivery_count: u64) {
        if let Some(credit) = self.credit.leave_out(delivery_count) {
            self.push_credit(StreamCommand::SetCredit, credit, false);
        }
    }

    fn handle_frame(&mut self, frame: v1::ConsumeRequest) {
        if let Err(error) = self.try_handle_frame(frame) {
            self.end = Some(SessionEnd::Failed(error));
        }
    }

    fn try_handle_frame(&mut self, frame: v1::ConsumeRequest) -> Result<(), Status> {
        if frame.attach.is_some() {
            return Err(status::invalid("attach", "only the first frame of a stream may attach"));
        }
        if let Some(window) = frame.window {
            let mut window = Window::from_proto("window", window)?;
            let holder = (self.local.uid, Holder::Consumer(self.attach_request.consumer));
            self.reserved = self.allowance.reserve(holder, window.messages)?;
            window.messages = self.reserved.count;
            self.events.set_window(window.messages);
            self.window = window;
            self.push_window(StreamCommand::SetWindow);
        }
        if let Some(grant) = frame.grant {
            let refusal =
                || status::invalid("grant", "is only for a stream that was attached with grant_wait_ms");
            self.grants.as_mut().ok_or_else(refusal)?.add(grant);
            self.apply_grants();
        }
        if !frame.settle.is_empty() {
            check_headers_level(self.state, &frame.settle)?;
            let command = settle_command(
                self.local.uid,
                self.attach_request.consumer,
                items_from_proto(&frame.settle)?,
            );
            self.pipeline.push(StreamCommand::Settle, self.urgency_of(&frame.settle), command);
        }
        if let Some(asked) = frame.credit {
            if !self.attach_request.with_credit {
                return Err(status::invalid("credit", "is only for a stream that was attached with_credit"));
            }
            let credit = self.credit.set(asked)?;
            if asked.drain {
                self.grants.iter_mut().for_each(Grants::begin_drain);
            }
            if asked.drain && self.selection.delays_drain() {
                self.push_credit(StreamCommand::CreditToDrain(credit), credit, false);
            } else {
                self.push_credit(StreamCommand::SetCredit, credit, asked.drain);
            }
        }
        if frame.close {
            self.is_input_closed = true;
            self.pipeline.push(
                StreamCommand::Detach,
                Urgency::Now,
                detach_command(self.local.uid, self.attach_request, true),
            );
        }
        Ok(())
    }

    fn push_window(&mut self, kind: StreamCommand) {
        let is_open = self.grants.as_ref().is_none_or(Grants::is_open);
        let change = SetWindow {
            uid: self.local.uid,
            consumer: self.attach_request.consumer,
            incarnation: self.attach_request.incarnation,
            window_messages: if is_open { self.window.messages } else { 0 },
            window_bytes: self.window.bytes,
        };
        self.pipeline.push(kind, Urgency::Now, CommandKind::SetWindow(change).into());
    }

    fn push_credit(&mut self, kind: StreamCommand, credit: Credit, drain: bool) {
        let AttachRequest { consumer, incarnation, .. } = *self.attach_request;
        let change = SetCredit { uid: self.local.uid, consumer, incarnation, credit, drain };
        self.pipeline.push(kind, Urgency::Now, CommandKind::SetCredit(change).into());
    }

    /// An acknowledgement may wait for others while the consumer has room for more messages. It must not wait
    /// if the queue is strict, because the next message waits for it, nor if the lease is short. Actions that
    /// return a message never wait, because another consumer may wait for the message.
    fn urgency_of(&self, settle: &[v1::SettleItem]) -> Urgency {
        let acks_only = settle.iter().all(|item| item.action == v1::SettleAction::Ack as i32);
        let has_room = self.in_flight.is_window_half_free(self.window);
        if acks_only && has_room && !self.local.settings.strict && self.lease_ms >= LINGER_LEASE_MS_MIN {
            Urgency::Linger
        } else {
            Urgency::Now
        }
    }

    fn handle_reply(&mut self, command: StreamCommand, answer: Result<Reply, WriteError>) {
        match (command, answer) {
            (StreamCommand::Settle, Ok(Reply::Settled { outcomes })) => {
                let acked_count = self.in_flight.settled(&outcomes);
                self.listed.iter().for_each(|listed| listed.count_acked(acked_count));
                self.frame_buffer
                    .settled(outcomes_to_proto(&outcomes, self.local.replica.clock.wall_clock()));
            }
            (StreamCommand::SetWindow | StreamCommand::SetCredit, Ok(Reply::Done)) => {}
            (StreamCommand::CreditToDrain(credit), Ok(Reply::Done)) => self.selection.begin_drain(credit),
            (StreamCommand::CloseWindow, Ok(Reply::Done)) => self.release_waiting(),
            (StreamCommand::Release, Ok(Reply::Settled { .. })) => {
                self.grants.iter_mut().for_each(Grants::end_release)
            }
            (StreamCommand::Detach, Ok(_)) => self.end = Some(SessionEnd::Clean),
            (_, Ok(other)) => self.end = Some(SessionEnd::Failed(status::unexpected_reply(other))),
            (_, Err(error)) => self.end = Some(SessionEnd::Failed(error.into())),
        }
    }

    fn handle_ready_replies(&mut self) {
        while self.end.is_none()
            && self.frame_buffer.takes_outcomes()
            && let Some((command, answer)) = self.pipeline.try_next()
        {
            self.handle_reply(command, answer);
        }
    }

    /// Prepares the first of the pending events for writing. If bodies need memory or have to be read back,
    /// that happens in the background, and the later events wait for it.
    fn prepare_events(&mut self) {
        let body_bytes = |event: &StreamEvent| match event {
            StreamEvent::Deliver(delivery) => delivery.payload.len(),
            StreamEvent::LeaseEnded { .. } | StreamEvent::Drained => 0,
        };
        let (local, mut bytes) = (self.local, 0);
        let is_too_much = |event: &StreamEvent| {
            let before = bytes;
            bytes += body_bytes(event);
            before > 0 && bytes > READ_BACK_BYTES_MAX
        };
        let fits = self.pending_events.iter().position(is_too_much).unwrap_or(self.pending_events.len());
        let later = self.pending_events.split_off(fits);
        let now = std::mem::replace(&mut self.pending_events, later);
        let bytes = now.iter().map(body_bytes).sum::<u64>() as usize;
        let read = read_bodies(local, self.attach_request.consumer, now);
        let mut run = read_within(self.memory, bytes, read).boxed();
        match run.as_mut().now_or_never() {
            Some(ready) => self.buffer_events(ready),
            None => self.reading_back = Some(run),
        }
    }

    fn buffer_events(&mut self, ready: Result<ReadyEvents, Status>) {
        match ready {
            Ok(_) if self.has_gap => {}
            Ok(run) => {
                self.may_get_outcomes = !self.pipeline.is_empty();
                self.grants.iter_mut().for_each(|grants| grants.spend(&run.deliveries));
                self.in_flight.delivered(&run.deliveries);
                self.in_flight.ended(run.ended.len());
                self.frame_buffer.deliver(run.deliveries);
                run.ended.into_iter().for_each(|(token, reason)| self.frame_buffer.ended(token, reason));
                self.leave_out(run.left_out);
                if run.is_drained {
                    self.credit.drained();
                    self.frame_buffer.drained();
                }
            }
            Err(error) => {
                self.has_gap = true;
                self.end = Some(SessionEnd::Failed(error));
            }
        }
    }

    /// Writes every message that the consumer was given, which its window bounds. The next stream gets them
    /// only if the client reports its progress, and comes back while the leases last.
    async fn hand_out_rest(&mut self, sender: &Sender) {
        let (local, attach_request) = (self.local, self.attach_request);
        let detached = async {
            let reply = local.replica.batcher.submit(detach_command(local.uid, attach_request, false)).await;
            if !matches!(reply, Ok(Reply::Done)) {
                local.replica.wait_for_logged_entries().await;
            }
        };
        // After either, the consumer is given nothing more.
        tokio::select! {
            biased;
            _ = self.events.ended() => {}
            () = detached => {}
        }
        if let Some(reading) = self.reading_back.take() {
            self.buffer_events(reading.await);
        }
        self.events.take_waiting(&mut self.pending_events);
        let rest = std::mem::take(&mut self.pending_events);
        self.buffer_events(read_bodies(local, attach_request.consumer, rest).await);
        // A move of the queue waits for this, and must not wait for the client.
        self.listed = None;
        while !self.frame_buffer.is_empty()
            && let Ok(permit) = sender.reserve().await
        {
            permit.send(Ok(self.frame_buffer.next_frame(local.replica.clock.now())));
        }
    }

    /// Sends the outcomes that are known before the stream ends, if the client reads them.
    fn send_remaining(&mut self, sender: &Sender) {
        while let Some((command, answer)) = self.pipeline.try_next() {
            if let (StreamCommand::Settle, Ok(Reply::Settled { outcomes })) = (command, answer) {
                self.frame_buffer
                    .settled(outcomes_to_proto(&outcomes, self.local.replica.clock.wall_clock()));
            }
        }
        while !self.frame_buffer.is_empty()
            && let Ok(permit) = sender.try_reserve()
        {
            permit.send(Ok(self.next_frame()));
        }
    }
}

/// Waits for the events that are being read back; forever if there are none. Cancel safe.
async fn wait_read_back(
    run: &mut Option<BoxFuture<'_, Result<ReadyEvents, Status>>>,
) -> Result<ReadyEvents, Status> {
    match run {
        Some(run) => run.await,
        None => std::future::pending().await,
    }
}

/// Reserves `bytes` before it reads them.
async fn read_within(
    memory: Option<&ResponseMemory>,
    bytes: usize,
    read: impl Future<Output = Result<ReadyEvents, Status>>,
) -> Result<ReadyEvents, Status> {
    OptionFuture::from(memory.map(|memory| memory.reserve(bytes))).await;
    let ready = read.await?;
    // Some bodies were gone or have shrunk, so no frame would end the reservation.
    if let Some(memory) = memory
        && ready.deliveries.iter().map(delivery_bytes).sum::<usize>() < bytes
    {
        memory.clear();
    }
    Ok(ready)
}

/// Reads the bodies of events, in order. Ended leases come after the deliveries, because a lease is delivered
/// before it ends.
async fn read_bodies(
    local: &LocalQueue,
    consumer: Id128,
    events: Vec<StreamEvent>,
) -> Result<ReadyEvents, Status> {
    let mut deliveries: Vec<Delivery> = Vec::with_capacity(events.len());
    let mut ended = Vec::new();
    let mut is_drained = false;
    for event in events {
        match event {
            StreamEvent::Deliver(delivery) => deliveries.push(delivery),
            StreamEvent::LeaseEnded { token, reason } => ended.push((token, reason)),
            StreamEvent::Drained => is_drained = true,
        }
    }
    let leased_count = deliveries.len();
    let deliveries = deliveries_to_proto(local, Recipient::Stream(consumer), deliveries).await?;
    let left_out = (leased_count - deliveries.len()) as u64;
    Ok(ReadyEvents { deliveries, ended, left_out, is_drained })
}
