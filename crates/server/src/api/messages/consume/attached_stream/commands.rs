//! The inbound half of a consumer's stream: turns the client's frames into commands, and handles their
//! replies.
//!
//! A frame may change the window, grant memory, retire the consumer, settle messages, give credit, and close
//! the stream, in that order. All but the grant go through the log.

use phalanx_proto::v1;
use phalanx_state_machine::command::{CommandKind, Credit, DetachWait, SetCredit, SetWindow};
use phalanx_state_machine::reply::Reply;
use tonic::Status;

use super::AttachedStream;
use crate::api::messages::consume::grants::Grants;
use crate::api::messages::consume::session::{SessionEnd, detach_command};
use crate::api::messages::consume::{
    AttachRequest, Window, items_from_proto, outcomes_to_proto, settle_command,
};
use crate::api::messages::settle::check_headers_level;
use crate::auth::access::Holder;
use crate::replica::batcher::{Urgency, WriteError};
use crate::status;

/// Minimum lease at which acknowledgements may linger in the batcher, ms.
const LINGER_LEASE_MS_MIN: u64 = 1_000;

/// The tag of a command in the pipeline, which selects how its reply is handled.
pub(super) enum StreamCommand {
    Settle,
    SetWindow,
    Retire,
    SetCredit,
    /// The first step of a delayed drain, for a stream with a selector or a held group: granting the credit.
    CreditToDrain(Credit),
    /// The first step of releasing deliveries that have no grant: see [`Grants`].
    CloseWindow,
    /// The second step of releasing deliveries that have no grant.
    Release,
    /// The clean detach, which is the last command of a stream.
    Detach,
}

impl AttachedStream<'_> {
    pub(super) fn handle_frame(&mut self, frame: v1::ConsumeRequest) {
        if let Err(error) = self.try_handle_frame(frame) {
            self.end = Some(SessionEnd::Failed(error));
        }
    }

    fn try_handle_frame(&mut self, frame: v1::ConsumeRequest) -> Result<(), Status> {
        if frame.attach.is_some() {
            return Err(status::invalid("attach", "only the first frame of a stream may attach"));
        }
        if frame.relay_stops {
            return Err(status::unavailable("the node that relays this stream is stopping"));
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
            let no_grants_error =
                || status::invalid("grant", "is only for a stream that was attached with grant_wait_ms");
            self.grants.as_mut().ok_or_else(no_grants_error)?.add(grant);
            self.apply_grants();
        }
        if frame.retire {
            self.push_window(StreamCommand::Retire);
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
        if let Some(requested) = frame.credit {
            if !self.attach_request.with_credit {
                return Err(status::invalid("credit", "is only for a stream that was attached with_credit"));
            }
            let credit = self.credit.set(requested)?;
            if requested.drain {
                self.grants.iter_mut().for_each(Grants::begin_drain);
            }
            if requested.drain && self.selection.delays_drain() {
                self.push_credit(StreamCommand::CreditToDrain(credit), credit, false);
            } else {
                self.push_credit(StreamCommand::SetCredit, credit, requested.drain);
            }
        }
        if frame.close {
            self.is_input_closed = true;
            self.pipeline.push(
                StreamCommand::Detach,
                Urgency::Now,
                detach_command(self.local.uid, self.attach_request, true, DetachWait::None),
            );
        }
        Ok(())
    }

    /// Submits the current window. It is 0 while the stream waits for unreachable consumers or for a grant.
    pub(super) fn push_window(&mut self, kind: StreamCommand) {
        let is_open = self.order_wait.is_none() && self.grants.as_ref().is_none_or(Grants::is_open);
        let change = SetWindow {
            uid: self.local.uid,
            consumer: self.attach_request.consumer,
            incarnation: self.attach_request.incarnation,
            window_messages: if is_open { self.window.messages } else { 0 },
            window_bytes: self.window.bytes,
            retire: matches!(kind, StreamCommand::Retire),
        };
        self.pipeline.push(kind, Urgency::Now, CommandKind::SetWindow(change).into());
    }

    pub(super) fn push_credit(&mut self, kind: StreamCommand, credit: Credit, drain: bool) {
        let AttachRequest { consumer, incarnation, .. } = *self.attach_request;
        let change = SetCredit { uid: self.local.uid, consumer, incarnation, credit, drain };
        self.pipeline.push(kind, Urgency::Now, CommandKind::SetCredit(change).into());
    }

    /// Decides whether a settle may linger in the batcher.
    ///
    /// Acknowledgements may linger while the consumer has room for more messages. They must not if the queue
    /// is strict, because the next message waits for them, nor if the lease is short. Other actions never
    /// linger: another consumer may be waiting for a returned message.
    fn urgency_of(&self, settle: &[v1::SettleItem]) -> Urgency {
        let acks_only = settle.iter().all(|item| item.action == v1::SettleAction::Ack as i32);
        let has_room = self.in_flight.is_window_half_free(self.window);
        if acks_only && has_room && !self.local.settings.strict && self.lease_ms >= LINGER_LEASE_MS_MIN {
            Urgency::Linger
        } else {
            Urgency::Now
        }
    }

    pub(super) fn handle_reply(&mut self, command: StreamCommand, result: Result<Reply, WriteError>) {
        match (command, result) {
            (StreamCommand::Settle, Ok(Reply::Settled { outcomes })) => {
                let acked_count = self.in_flight.settled(&outcomes);
                self.listed.iter().for_each(|listed| listed.count_acked(acked_count));
                self.frame_buffer
                    .settled(outcomes_to_proto(&outcomes, self.local.replica.clock.wall_clock()));
            }
            (
                StreamCommand::SetWindow | StreamCommand::Retire | StreamCommand::SetCredit,
                Ok(Reply::Done),
            ) => {}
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

    /// Handles all replies that have already arrived, so that their outcomes share a frame.
    pub(super) fn handle_ready_replies(&mut self) {
        while self.end.is_none()
            && self.frame_buffer.takes_outcomes()
            && let Some((command, result)) = self.pipeline.try_next()
        {
            self.handle_reply(command, result);
        }
    }
}
