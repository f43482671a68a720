//! Dispatches the events of the protocol state machine to the links, as far as memory allows.

use std::sync::Arc;

use phalanx_amqp10_wire::{Attach, DeliveryState, Error, Event, LinkId, Role, condition};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::inbox::{FlowTime, Inbox};
use super::order::SessionOrder;
use super::shared::Core;
use super::{
    Connection, ConnectionEvent, Disposition, Incoming, LINK_COUNT_MAX, Link, LinkEvent, LinkHandle,
};

/// Why dispatching has stopped.
pub(super) enum Progress {
    Event(ConnectionEvent),
    NeedsInput,
    NeedsMemory,
    /// The connection must wait for its turn before its unfinished messages may grow.
    NeedsTurn,
    NeedsWrite,
    /// A transfer waits, and the next tick looks again.
    Overdrawn,
}

impl Connection {
    pub(super) fn dispatch(&mut self) -> Progress {
        let shared = Arc::clone(&self.shared);
        let core = &mut *shared.core.lock();
        if core.end_error.is_some() {
            return Progress::Event(ConnectionEvent::Ended(core.end_error.clone()));
        }
        loop {
            if !core.engine.is_closed() {
                if !self.input.has_room(self.unfinished.bytes()) {
                    return Progress::NeedsMemory;
                }
                if !core.has_room_for_answers() {
                    return Progress::NeedsWrite;
                }
            }
            let Some(event) = self.held_transfer.take().or_else(|| core.engine.next_event()) else { break };
            // Closing the connection would lose the pre-settled transfers that it has yet to read.
            if matches!(event, Event::Transfer { .. })
                && self.input.is_overdrawn()
                && !core.engine.is_closed()
            {
                self.held_transfer = Some(event);
                return Progress::Overdrawn;
            }
            if let Some(event) = self.dispatch_one(core, event) {
                return Progress::Event(event);
            }
        }
        if self.unfinished.count(core.engine.buffered_bytes()) {
            Progress::NeedsInput
        } else {
            Progress::NeedsTurn
        }
    }

    fn dispatch_one(&mut self, core: &mut Core, mut event: Event) -> Option<ConnectionEvent> {
        if let Event::Transfer { state, .. } | Event::Disposition { state, .. } = &mut event
            && let Some(DeliveryState::Transactional { txn_id, .. }) = state
        {
            *txn_id = (self.track_work)(txn_id);
        }
        match event {
            Event::Sasl(init) => return Some(ConnectionEvent::Sasl(init)),
            Event::Open(open) => {
                // The peer's idle timeout is known now.
                self.timer.as_mut().reset(self.started_at);
                return Some(ConnectionEvent::Open(open));
            }
            Event::Attach { link, attach } => return self.add_link(core, link, attach),
            Event::Closed { error, by_peer } => {
                core.inboxes.values_mut().for_each(|inbox| inbox.is_ended_by_peer |= by_peer);
                return Some(ConnectionEvent::Ended(error.filter(|_| !by_peer)));
            }
            Event::Flow { link, drain, .. } => {
                let inbox = core.inboxes.get_mut(&link)?;
                inbox.is_draining = drain;
                inbox
                    .flow_time
                    .get_or_insert(FlowTime { arrived_at: Instant::now(), unblocked_at: core.unblocked_at });
                inbox.push(LinkEvent::Flow);
            }
            Event::Transfer { delivery, message_format, settled, state, payload } => {
                self.unfinished.finish_message(payload.len(), core.engine.buffered_bytes());
                let memory = self.input.count(size_of::<Incoming>() + payload.len());
                let inbox = core.inboxes.get_mut(&delivery.link)?;
                if inbox.is_coordinator {
                    (self.track_request)(&payload);
                }
                let turn = inbox.order.as_ref().map(SessionOrder::next_turn);
                let incoming = Incoming {
                    delivery,
                    message_format,
                    settled,
                    state,
                    payload,
                    arrived_at: Instant::now(),
                    turn,
                    _memory: memory,
                };
                inbox.push(LinkEvent::Transfer(incoming));
            }
            Event::Disposition { delivery, tag, settled, state } => {
                let disposition = Disposition { delivery, tag, settled, state, arrived_at: Instant::now() };
                core.push(delivery.link, LinkEvent::Disposition(disposition));
            }
            Event::Detached { link, closed, .. } => match core.inboxes.get_mut(&link) {
                Some(inbox) => {
                    inbox.is_ended_by_peer = true;
                    inbox.is_closed_by_peer = closed;
                    inbox.end(None);
                }
                None => core.engine.answer_detach(link),
            },
        }
        None
    }

    fn add_link(&self, core: &mut Core, id: LinkId, attach: Box<Attach>) -> Option<ConnectionEvent> {
        // The state machine does not count the handlers that outlive their sessions.
        if core.inboxes.len() >= LINK_COUNT_MAX {
            let reason = format!("A connection can have at most {LINK_COUNT_MAX} links.");
            core.engine.refuse(id, Error::new(condition::RESOURCE_LIMIT_EXCEEDED, reason));
            return None;
        }
        let is_consumer = attach.role == Role::Receiver;
        let Some(admission) =
            (if is_consumer { self.share.admit_stream() } else { self.share.admit_channel() })
        else {
            let symbol = (self.symbol_of)(crate::Condition::ServerBusy);
            core.engine.refuse(id, Error::new(symbol, "The server has no memory for more links."));
            return None;
        };
        let ended = CancellationToken::new();
        core.inboxes
            .insert(id, Inbox::new(self.input.connection.empty_reservation(), admission, ended.clone()));
        let handle = LinkHandle { id, shared: Arc::clone(&self.shared), ended, symbol_of: self.symbol_of };
        Some(ConnectionEvent::Attach(Link { handle, attach, is_accepted: false }))
    }
}
