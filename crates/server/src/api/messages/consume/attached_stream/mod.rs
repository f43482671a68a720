//! The event loop of a consumer's stream while it is attached.
//!
//! Data flows in two directions:
//! - Outbound: events from the dispatcher wait for a grant if the stream uses grants, have their bodies read
//!   (`events`), and go through the frame buffer to the client.
//! - Inbound: the client's frames become commands (`commands`), which go through the pipeline to the log. The
//!   outcomes of settles return through the frame buffer.
//!
//! Each stage is bounded, and stops taking input while the next one is full.

mod commands;
mod events;

use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::{BoxFuture, OptionFuture};
use phalanx_canary::Canary;
use phalanx_proto::v1;
use phalanx_state_machine::command::{DetachWait, SettleAction, SettleItem, TokenRange};
use phalanx_state_machine::ids::Token;
use phalanx_state_machine::reply::Reply;
use tonic::{Status, Streaming};

use self::commands::StreamCommand;
use self::events::{ReadyEvents, read_bodies, wait_read_back};
use super::credit::StreamCredit;
use super::frame_buffer::FrameBuffer;
use super::grants::Grants;
use super::in_flight::InFlightTokens;
use super::selection::StreamSelection;
use super::session::{ConsumeSession, Sender, SessionEnd, detach_command};
use super::{AttachRequest, Window, outcomes_to_proto, settle_command};
use crate::api::messages::Pipeline;
use crate::api::messages::limits::FRAME_DELIVERIES_MAX;
use crate::auth::access::{Allowance, InFlightReservation};
use crate::net::listener::response_budget::ResponseMemory;
use crate::replica::batcher::Urgency;
use crate::replica::dispatch::{ListedStream, StreamEnd, StreamEvent, StreamEvents};
use crate::routing::node_state::NodeState;
use crate::routing::router::LocalQueue;
use crate::status;

/// Timeout for writing the remaining auto-acknowledged messages when a stream ends.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(5);

/// The state of a consumer's stream between its attach and its end.
pub(super) struct AttachedStream<'a> {
    local: &'a LocalQueue,
    attach_request: &'a AttachRequest,
    allowance: &'a Allowance,
    /// The share of the caller's quota that a changed window takes.
    reserved: InFlightReservation,
    state: &'a NodeState,
    /// The limit on memory for responses, if it applies to this stream.
    memory: Option<&'a ResponseMemory>,
    events: StreamEvents,
    /// The stream's entry in the directory. `None` once the stream needs nothing more from its queue.
    listed: Option<ListedStream>,
    /// Events that were taken from the dispatcher, and whose bodies have not been read yet.
    pending_events: Vec<StreamEvent>,
    /// The read of bodies that is in progress. Later events wait for it, which keeps the order.
    reading_back: Option<BoxFuture<'a, Result<ReadyEvents, Status>>>,
    pipeline: Pipeline<StreamCommand>,
    frame_buffer: FrameBuffer,
    window: Window,
    /// A wait for the messages of unreachable consumers. The state machine has a closed window until it is
    /// over.
    order_wait: Option<BoxFuture<'a, ()>>,
    credit: StreamCredit,
    /// The stream's memory grants. `None` if deliveries need no grant.
    grants: Option<Grants>,
    selection: StreamSelection<'a>,
    /// The effective lease duration, ms.
    lease_ms: u64,
    in_flight: InFlightTokens,
    /// Whether events were just buffered while commands await their replies, which may be about to arrive.
    may_get_outcomes: bool,
    is_input_closed: bool,
    /// Whether deliveries could not be read. No later one may follow, because the consumer treats its last
    /// token as proof that it has all earlier ones.
    has_gap: bool,
    /// Set to end the event loop.
    end: Option<SessionEnd>,
}

impl<'a> AttachedStream<'a> {
    pub(super) fn new(session: &'a ConsumeSession, events: StreamEvents, lost: Vec<Token>) -> Self {
        let local = &session.local;
        let attach_request = &session.attach_request;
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
            // Auto-acknowledged messages do not wait for memory: they would be lost if their leases ended
            // meanwhile.
            memory: session.memory.as_deref().filter(|_| !attach_request.auto_ack),
            events,
            listed: Some(session.list_stream()),
            pending_events: Vec::new(),
            reading_back: None,
            pipeline: Pipeline::new(Arc::clone(&local.replica.batcher)),
            frame_buffer,
            window: attach_request.window,
            order_wait: attach_request.order_wait.clone().map(|wait| wait.run(&session.state, local).boxed()),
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

    /// Why the dispatcher has ended the stream, or `None` if it has not.
    pub(super) fn end_reason(&self) -> Option<StreamEnd> {
        self.events.end_reason()
    }

    /// Runs the event loop until the stream ends. `first` is the rest of the frame that carried the attach.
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
                    let _ = tokio::time::timeout(FLUSH_TIMEOUT, self.flush_auto_acked(sender).boxed()).await;
                }
                self.send_remaining(sender);
                return end;
            }
            self.step(&mut inbound, sender).await;
        }
    }

    /// Handles one event.
    async fn step(&mut self, inbound: &mut Streaming<v1::ConsumeRequest>, sender: &Sender) {
        // The deliveries of an entry arrive before its replies, which pass through two more tasks. Yielding
        // to those tasks puts both into one frame, which saves a write here and a wake-up in the client.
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
            (command, result) = self.pipeline.next(), if self.frame_buffer.takes_outcomes() => {
                self.handle_reply(command, result);
                self.handle_ready_replies();
            }
            Some(()) = OptionFuture::from(self.order_wait.as_mut()) => {
                self.order_wait = None;
                self.push_window(StreamCommand::SetWindow);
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
                // The client has half-closed the stream. It may still receive messages, and settle them by
                // unary calls.
                Ok(None) => self.is_input_closed = true,
                // If the client has disconnected, nobody gets this error.
                Err(error) => self.end = Some(SessionEnd::Failed(error)),
            },
            taken = self.events.take(&mut self.pending_events, FRAME_DELIVERIES_MAX), if can_take_events => match taken {
                Ok(()) => self.hold_back_events(),
                Err(reason) => self.end = Some(SessionEnd::EndedByDispatcher(reason)),
            },
            // Deliveries have waited too long for a grant. Closing the window is the first step of their
            // release.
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

    /// Moves the deliveries that the grant covers to the pending events, and reopens the window if that is
    /// due.
    fn apply_grants(&mut self) {
        let Some(grants) = self.idle_grants() else { return };
        let mut admitted = Vec::new();
        grants.admit(&mut admitted);
        if grants.reopen() {
            self.push_window(StreamCommand::SetWindow);
        }
        self.pending_events = admitted;
    }

    /// Hands newly taken events to the grants. `pending_events` must have no event that they have already
    /// admitted.
    fn hold_back_events(&mut self) {
        let Some(grants) = &mut self.grants else { return };
        let lost_count = grants.hold_back(&mut self.pending_events, self.local.replica.clock.now_ms());
        self.record_skipped(lost_count);
    }

    /// Releases the deliveries that wait for a grant, once the window is closed. The deliveries of an entry
    /// arrive before its replies, so no further delivery can follow those that are taken here.
    fn release_waiting(&mut self) {
        let Some(grants) = &mut self.grants else { return };
        let mut events = Vec::new();
        self.events.take_waiting(&mut events);
        let lost_count = grants.hold_back(&mut events, self.local.replica.clock.now_ms());
        self.pending_events.append(&mut events);
        let single = |token| TokenRange { first: token, last: token };
        let tokens: Vec<_> = grants.begin_release().into_iter().map(single).collect();
        self.record_skipped(lost_count + tokens.len() as u64);
        let item = SettleItem { action: SettleAction::Release.into(), tokens, ..SettleItem::default() };
        let command = settle_command(self.local.uid, self.attach_request.consumer, vec![item]);
        self.pipeline.push(StreamCommand::Release, Urgency::Now, command);
    }

    /// Raises the credit for deliveries that were leased but will not reach the client.
    fn record_skipped(&mut self, delivery_count: u64) {
        if let Some(credit) = self.credit.record_skipped(delivery_count) {
            self.push_credit(StreamCommand::SetCredit, credit, false);
        }
    }

    /// Writes every remaining message of an auto-ack stream before it ends. The window bounds their number.
    /// They would probably be lost otherwise: the next stream gets them only if the client reports its
    /// progress, and comes back while the leases last.
    async fn flush_auto_acked(&mut self, sender: &Sender) {
        let local = self.local;
        let attach_request = self.attach_request;
        let detached = async {
            let detach = detach_command(local.uid, attach_request, false, DetachWait::Begin);
            let reply = local.replica.batcher.submit(detach).await;
            if !matches!(reply, Ok(Reply::Done)) {
                local.replica.wait_for_logged_entries().await;
            }
        };
        // After either event, the consumer is assigned no further message.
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
        // A move of the queue waits until the stream is unlisted, and must not wait for a slow client.
        self.listed = None;
        while !self.frame_buffer.is_empty()
            && let Ok(permit) = sender.reserve().await
        {
            permit.send(Ok(self.frame_buffer.next_frame(local.replica.clock.now())));
        }
    }

    /// Sends the known settle outcomes and the buffered frames when the stream ends, as far as the channel
    /// has room.
    fn send_remaining(&mut self, sender: &Sender) {
        while let Some((command, result)) = self.pipeline.try_next() {
            if let (StreamCommand::Settle, Ok(Reply::Settled { outcomes })) = (command, result) {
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
