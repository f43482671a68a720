//! The events of one link that its handler has not taken yet.

use std::task::{Context, Poll, Waker};

use phalanx_amqp10_wire::{DeliveryState, Error};
use phalanx_gateway::Reservation;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::order::SessionOrder;
use super::{FRAME_BYTES_MAX, LinkEvent};

/// When a flow frame arrived.
#[derive(Clone, Copy)]
pub(crate) struct FlowTime {
    pub(crate) arrived_at: Instant,
    /// The gateway's last slow settlement on the connection before it.
    pub(crate) unblocked_at: Option<Instant>,
}

pub(super) struct Inbox {
    pub(super) is_draining: bool,
    /// The arrival of the first flow frame that the link has not asked about.
    pub(super) flow_time: Option<FlowTime>,
    pub(super) is_ended_by_peer: bool,
    pub(super) is_closed_by_peer: bool,
    /// Why the link has ended, unless the peer has ended it.
    pub(super) error: Option<Error>,
    /// Whether the peer's detach leaves the error in place.
    keeps_error: bool,
    pub(super) is_coordinator: bool,
    /// Set if its transfers take turns.
    pub(super) order: Option<SessionOrder>,
    events: Vec<LinkEvent>,
    /// Memory for the events themselves. Payloads have their own reservations.
    memory: Reservation,
    /// Memory for the link and its task.
    _admission: Reservation,
    waker: Option<Waker>,
    ended: CancellationToken,
}

impl Inbox {
    pub(super) fn new(memory: Reservation, admission: Reservation, ended: CancellationToken) -> Self {
        Self {
            is_draining: false,
            flow_time: None,
            is_ended_by_peer: false,
            is_closed_by_peer: false,
            error: None,
            keeps_error: false,
            is_coordinator: false,
            order: None,
            events: Vec::new(),
            memory,
            _admission: admission,
            waker: None,
            ended,
        }
    }

    pub(super) fn push(&mut self, event: LinkEvent) {
        let state = match &event {
            _ if self.error.is_some() => return,
            LinkEvent::Flow if matches!(self.events.last(), Some(LinkEvent::Flow)) => return,
            LinkEvent::Flow => None,
            LinkEvent::Transfer(incoming) => incoming.state.as_ref(),
            LinkEvent::Disposition(disposition) => disposition.state.as_ref(),
        };
        // The id of a transfer is a copy, so it keeps no frame alive.
        let is_transfer = matches!(event, LinkEvent::Transfer(_));
        // Measuring a state would cost more than assuming the worst of the rare ones.
        let state_bytes = match state {
            None | Some(DeliveryState::Accepted | DeliveryState::Released) => 0,
            Some(DeliveryState::Transactional { txn_id, outcome: None }) if is_transfer => txn_id.len(),
            Some(_) => FRAME_BYTES_MAX,
        };
        self.memory.grow(size_of::<LinkEvent>() + state_bytes);
        self.events.push(event);
        self.wake();
    }

    pub(super) fn end(&mut self, error: Option<Error>) {
        if !self.keeps_error && (error.is_none() || !self.ended.is_cancelled()) {
            self.error = error;
        }
        self.ended.cancel();
        self.wake();
    }

    /// Ends the link with an error, whether the peer detaches before or after this.
    pub(super) fn fail(&mut self, error: Error) {
        self.error.get_or_insert(error);
        self.keeps_error = true;
        self.end(None);
    }

    pub(super) fn poll_take(&mut self, context: &Context<'_>, events: &mut Vec<LinkEvent>) -> Poll<bool> {
        if !self.events.is_empty() {
            events.extend(std::mem::take(&mut self.events));
            self.memory.shrink_to(0);
            return Poll::Ready(true);
        }
        if self.ended.is_cancelled() {
            return Poll::Ready(false);
        }
        self.waker = Some(context.waker().clone());
        Poll::Pending
    }

    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}

#[cfg(test)]
mod tests {
    use phalanx_amqp10_wire::condition;
    use phalanx_gateway::MemoryPool;

    use super::*;

    #[test]
    fn a_refusal_outlasts_the_detach_of_the_peer() {
        let pool = MemoryPool::new(1, None);
        let mut inbox =
            Inbox::new(pool.empty_reservation(), pool.empty_reservation(), CancellationToken::new());
        let error = Error::new(condition::DECODE_ERROR, "no message");
        inbox.fail(error.clone());
        inbox.end(None);
        assert_eq!(inbox.error, Some(error));
    }
}
