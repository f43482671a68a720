//! A link as its handler sees it. Sending never blocks: frames are appended to the connection's output
//! buffer, which is flushed in one write.

use std::future::poll_fn;
use std::ops::Deref;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use phalanx_amqp10_wire::{
    Attach, AttachTarget, Delivery, DeliveryState, Error, LinkId, SendError, condition,
};
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use super::shared::Shared;
use super::{FlowTime, InputMemory, Turn};
use crate::Condition;

/// A peer that has waited this long for a settlement counts as having been blocked by it.
const BLOCKED_MIN: Duration = Duration::from_millis(100);

/// A link that the peer has attached. Dropping it refuses or detaches it, or responds to the peer's detach.
pub struct Link {
    pub(crate) handle: LinkHandle,
    pub(super) attach: Box<Attach>,
    pub(super) is_accepted: bool,
}

/// Sends on a link, from any task. Calls do nothing once the link is detached.
#[derive(Clone)]
pub struct LinkHandle {
    pub(super) id: LinkId,
    pub(super) shared: Arc<Shared>,
    pub(super) ended: CancellationToken,
    pub(crate) symbol_of: fn(Condition) -> &'static str,
}

pub enum LinkEvent {
    Transfer(Incoming),
    Disposition(Disposition),
    /// [`LinkHandle::credit`] or [`LinkHandle::is_draining`] has changed.
    Flow,
}

/// A whole message from the peer.
pub struct Incoming {
    pub delivery: Delivery,
    pub message_format: u32,
    pub settled: bool,
    pub state: Option<DeliveryState>,
    pub payload: Bytes,
    pub(crate) arrived_at: Instant,
    /// Set after [`Link::accept_ordered`].
    pub(crate) turn: Option<Turn>,
    pub(super) _memory: InputMemory,
}

/// What the peer says of one delivery that it got.
pub struct Disposition {
    pub delivery: Delivery,
    pub tag: Bytes,
    pub settled: bool,
    pub state: Option<DeliveryState>,
    pub(crate) arrived_at: Instant,
}

impl Link {
    /// The `attach` frame as the peer sent it.
    pub fn attach(&self) -> &Attach {
        &self.attach
    }

    /// The `attach` response that agrees to everything the peer asked for.
    pub fn reply(&self) -> Attach {
        self.attach.answer()
    }

    /// If the peer has left meanwhile, [`Self::next_events`] says so.
    pub fn accept(&mut self, reply: Attach) {
        self.is_accepted = self.shared.change(|core| core.engine.accept(self.id, reply));
    }

    pub fn is_accepted(&self) -> bool {
        self.is_accepted
    }

    pub fn handle(&self) -> LinkHandle {
        self.handle.clone()
    }

    /// Accepts the link like [`Self::accept`], and orders its transfers with those of the session's other
    /// ordered links.
    pub fn accept_ordered(&mut self, reply: Attach) {
        // Accepting releases the transfers that the peer has sent ahead.
        self.join_session_order();
        self.accept(reply);
    }

    fn join_session_order(&self) {
        let is_coordinator = matches!(self.attach.target, Some(AttachTarget::Coordinator(_)));
        let inboxes = &mut self.shared.core.lock().inboxes;
        let mut of_session = inboxes.iter().filter(|(id, _)| id.channel() == self.channel());
        let order = of_session.find_map(|(_, inbox)| inbox.order.clone()).unwrap_or_default();
        if let Some(inbox) = inboxes.get_mut(&self.id) {
            inbox.order = Some(order);
            inbox.is_coordinator = is_coordinator;
        }
    }

    /// Appends all events that wait, at least one. `false`: the link has ended and has none left. Safe to
    /// cancel. While events pile up, the connection stops reading.
    pub async fn next_events(&self, events: &mut Vec<LinkEvent>) -> bool {
        poll_fn(|context| match self.shared.core.lock().inboxes.get_mut(&self.id) {
            Some(inbox) => inbox.poll_take(context, events),
            None => Poll::Ready(false),
        })
        .await
    }
}

impl LinkHandle {
    /// The channel of its session.
    pub fn channel(&self) -> u16 {
        self.id.channel()
    }

    /// The messages that the link's sender may still send.
    pub fn credit(&self) -> u32 {
        self.shared.core.lock().engine.credit(self.id)
    }

    /// The arrival of the first flow frame since the last call. The link's task may have been busy then.
    pub(crate) fn take_flow_time(&self) -> Option<FlowTime> {
        self.shared.core.lock().inboxes.get_mut(&self.id)?.flow_time.take()
    }

    pub fn add_credit(&self, count: u32) {
        self.shared.change(|core| core.engine.add_credit(self.id, count));
    }

    /// Whether the peer waits for what is there, and then for [`Self::finish_drain`].
    pub fn is_draining(&self) -> bool {
        self.shared.core.lock().inboxes.get(&self.id).is_some_and(|inbox| inbox.is_draining)
    }

    /// Gives the rest of the credit back, if the peer still asks for that.
    pub fn finish_drain(&self) {
        self.shared.change(|core| {
            if core.inboxes.get_mut(&self.id).is_some_and(|inbox| std::mem::take(&mut inbox.is_draining)) {
                core.engine.drained(self.id);
            }
        });
    }

    pub fn transfer(&self, tag: Bytes, payload: Bytes, settled: bool) -> Result<(), SendError> {
        self.shared.send(|engine| engine.send(self.id, tag, settled, payload))
    }

    /// Sends tags with their payloads, unsettled, until one is refused. Returns how many were sent.
    ///
    /// The connection is woken once, so they share a write. The iterator runs under its lock.
    pub(crate) fn transfer_all(
        &self,
        mut messages: impl Iterator<Item = (Bytes, Bytes)>,
    ) -> (usize, Result<(), SendError>) {
        let mut count = 0;
        let result = self.shared.send(|engine| {
            messages
                .try_for_each(|(tag, payload)| engine.send(self.id, tag, false, payload).map(|()| count += 1))
        });
        (count, result)
    }

    /// Sends a settled message as soon as there is credit.
    pub fn transfer_or_wait(&self, tag: Bytes, payload: Bytes) -> Result<(), SendError> {
        self.shared.send(|engine| engine.send_or_wait(self.id, tag, true, payload))
    }

    pub fn settle(&self, delivery: Delivery, state: DeliveryState) {
        self.shared.change(|core| core.engine.settle(delivery, state));
    }

    /// Tells a state without settling, so that the peer can still give another outcome.
    pub fn update(&self, delivery: Delivery, state: DeliveryState) {
        self.shared.change(|core| core.engine.update(delivery, state));
    }

    /// Settles deliveries for which the peer may have been waiting, each since the time that comes with it.
    /// The iterator runs under the connection's lock, so it must not use a link.
    pub(crate) fn settle_awaited(
        &self,
        outcomes: impl IntoIterator<Item = (Delivery, Instant, DeliveryState)>,
    ) {
        self.shared.change(|core| {
            let now = Instant::now();
            for (delivery, requested_at, state) in outcomes {
                if now.duration_since(requested_at) >= BLOCKED_MIN {
                    core.unblocked_at = Some(now);
                }
                core.engine.settle(delivery, state);
            }
        });
    }

    /// Waits until there is room for more messages to the peer, or the link has ended.
    pub async fn writable(&self) {
        if !self.shared.is_writable() {
            self.ended.run_until_cancelled(self.shared.writable()).await;
        }
    }

    /// Like [`Self::writable`], but it waits only for this connection's socket. Neither other peers nor a
    /// session with a closed window may keep a client from renewing its tokens and locks.
    pub async fn ready_for_response(&self) {
        self.ended.run_until_cancelled(self.shared.ready_for_response()).await;
    }

    /// Tells the handler to finish. The peer gets the first such error when the [`Link`] is dropped.
    pub fn end(&self, error: crate::Error) {
        if let Some(inbox) = self.shared.core.lock().inboxes.get_mut(&self.id) {
            inbox.end(Some(self.wire_error(error)));
        }
    }

    /// Closes the whole connection, in the way after which clients connect and attach again. The other links
    /// finish first, so that what they store is confirmed.
    pub fn end_connection(&self, error: crate::Error) {
        let error = Error::new(condition::CONNECTION_FORCED, error.description);
        self.shared.change(|core| {
            core.end_error.get_or_insert(error);
        });
    }

    /// Like [`Self::end`], but the error is also given in the response to the peer's own detach.
    pub fn fail_detach(&self, error: crate::Error) {
        if let Some(inbox) = self.shared.core.lock().inboxes.get_mut(&self.id) {
            inbox.fail(self.wire_error(error));
        }
    }

    /// The outcome for an error. It takes no lock.
    pub fn rejection(&self, error: crate::Error) -> DeliveryState {
        DeliveryState::Rejected(Some(self.wire_error(error)))
    }

    /// Whether a frame of the peer has ended the link, its session or its connection.
    pub fn is_ended_by_peer(&self) -> bool {
        self.shared.core.lock().inboxes.get(&self.id).is_some_and(|inbox| inbox.is_ended_by_peer)
    }

    /// Whether the peer has closed the link. If it only detaches or leaves, a durable terminus lives on.
    pub fn is_closed_by_peer(&self) -> bool {
        self.shared.core.lock().inboxes.get(&self.id).is_some_and(|inbox| inbox.is_closed_by_peer)
    }

    /// Resolves when the handler is to finish. Events may still be waiting.
    pub fn ended(&self) -> WaitForCancellationFutureOwned {
        self.ended.clone().cancelled_owned()
    }

    pub fn has_ended(&self) -> bool {
        self.ended.is_cancelled()
    }

    fn wire_error(&self, error: crate::Error) -> Error {
        Error::new((self.symbol_of)(error.condition), error.description)
    }
}

impl Deref for Link {
    type Target = LinkHandle;

    fn deref(&self) -> &LinkHandle {
        &self.handle
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.shared.change(|core| {
            let Some(mut inbox) = core.inboxes.remove(&self.id) else { return };
            inbox.end(Some(Error::new(condition::DETACH_FORCED, "The server has ended the link.")));
            match inbox.error {
                _ if core.is_closing || core.end_error.is_some() => {}
                None => core.engine.answer_detach(self.id),
                Some(error) if self.is_accepted => core.engine.detach(self.id, Some(error)),
                Some(error) => core.engine.refuse(self.id, error),
            }
        });
    }
}
