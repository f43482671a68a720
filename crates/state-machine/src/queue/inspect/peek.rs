//! Peeks at messages without leasing, counting or moving them.
//!
//! No entry can be applied meanwhile, so the work is bounded by [`limits::PEEK_STEPS_MAX`], whatever is
//! found. A page may therefore be empty and still say where the next one starts.

use crate::ids::{Sequence, TimestampMs};
use crate::limits;
use crate::machine::{
    DelayedPage, Holder, MessagePage, MessageState, PeekQuery, PeekScope, PeekedMessage, StateFilter,
};
use crate::queue::Queue;
use crate::queue::store::messages::{Lease, Slot, SlotState};
use crate::reply::ParkReason;
use crate::wall_clock::WallClock;

impl Queue {
    /// A page of messages, by ascending or descending sequence.
    pub(crate) fn peek(
        &self,
        query: &PeekQuery<'_>,
        scope: &PeekScope<'_>,
        topic: Option<&Self>,
    ) -> MessagePage {
        let mut page = Pager { queue: self, topic, query, bytes: 0, steps: 0, page: MessagePage::default() };
        for (sequence, slot) in self.peek_candidates(query, scope, topic) {
            // A message that a subscription has not pulled has its key in the topic.
            let owner = topic.filter(|_| sequence >= self.messages.next_sequence()).unwrap_or(self);
            let wanted =
                scope.state.is_none_or(|state| is_in_state(self.shown_state(sequence, &slot), state))
                    && !owner.messages.is_cancelled(sequence)
                    && query.group.is_none_or(|key| owner.messages.key_of(&slot) == key);
            let more = if wanted { page.take(sequence, &slot) } else { page.step(sequence) };
            if !more {
                break;
            }
        }
        page.page
    }

    /// A page of the delayed messages following `after`, the next due first. Times are wall-clock times.
    pub(crate) fn delayed_page(
        &self,
        after: (TimestampMs, Sequence),
        query: &PeekQuery<'_>,
        topic: Option<&Self>,
        wall: WallClock,
    ) -> DelayedPage {
        let mut page = Pager { queue: self, topic, query, bytes: 0, steps: 0, page: MessagePage::default() };
        let mut last = after;
        for next in self.messages.delayed().after(after, wall) {
            let Some(slot) = self.messages.get(next.1) else { continue };
            let wanted = !self.messages.is_yielding(next.1)
                && query.group.is_none_or(|key| self.messages.key_of(&slot) == key);
            let more = if wanted { page.take(next.1, &slot) } else { page.step(next.1) };
            if !more {
                return DelayedPage { messages: page.page.messages, next: Some(last) };
            }
            last = next;
        }
        DelayedPage { messages: page.page.messages, next: None }
    }

    /// A message that yields to others (`returns_last`) is stored as delayed. It is shown as ready, as the
    /// queue's counts do, because it waits only for its turn.
    fn shown_state(&self, sequence: Sequence, slot: &Slot) -> SlotState {
        let is_yielding = slot.state == SlotState::Delayed && self.messages.is_yielding(sequence);
        if is_yielding { SlotState::Ready } else { slot.state }
    }

    fn message_state(&self, sequence: Sequence, slot: &Slot) -> MessageState {
        match self.shown_state(sequence, slot) {
            SlotState::Ready => MessageState::Ready,
            SlotState::Parked => MessageState::Parked,
            SlotState::Leaving => MessageState::Leaving,
            SlotState::Delayed => MessageState::Delayed { until_ms: slot.state_value },
            SlotState::DelayedByWallClock => MessageState::DelayedByWallClock { until_ms: slot.state_value },
            SlotState::Leased => {
                let lease = self.messages.leases().get(slot.state_value);
                MessageState::Leased {
                    token: slot.state_value,
                    holder: lease.and_then(|lease| self.holder(lease.consumer)),
                    delivered_ms: lease.map_or(0, |lease| lease.delivered_ms),
                    deadline_ms: lease.map_or(0, |lease| lease.deadline_ms),
                }
            }
        }
    }

    fn lease_of_slot(&self, slot: &Slot) -> Option<&Lease> {
        self.messages.leases().get(slot.state_value).filter(|_| slot.state == SlotState::Leased)
    }

    fn shown_park_reason(&self, slot: &Slot) -> ParkReason {
        let is_deferred = slot.park_reason() == ParkReason::Awaited
            || self.lease_of_slot(slot).is_some_and(Lease::keeps_deferred);
        if is_deferred { ParkReason::Deferred } else { slot.park_reason() }
    }

    pub(super) fn holder(&self, number: u64) -> Option<Holder> {
        let consumer = self.consumers.get(number)?;
        Some(Holder { consumer: consumer.id, name: consumer.name.clone() })
    }
}

fn is_in_state(shown: SlotState, state: StateFilter) -> bool {
    match shown {
        SlotState::Ready => state == StateFilter::Ready,
        SlotState::Delayed | SlotState::DelayedByWallClock => state == StateFilter::Delayed,
        SlotState::Leased => state == StateFilter::Leased,
        SlotState::Parked => state == StateFilter::Parked,
        SlotState::Leaving => false,
    }
}

struct Pager<'a> {
    queue: &'a Queue,
    /// The topic that stores the payloads, if the queue is a subscription.
    topic: Option<&'a Queue>,
    query: &'a PeekQuery<'a>,
    bytes: u64,
    steps: usize,
    page: MessagePage,
}

impl Pager<'_> {
    /// Counts a step. `false`: it was one too many, and the next page begins with this message.
    fn step(&mut self, sequence: Sequence) -> bool {
        self.steps += 1;
        let goes_on = self.steps <= limits::PEEK_STEPS_MAX;
        if !goes_on {
            self.page.next = Some(sequence);
        }
        goes_on
    }

    /// Puts a message on the page, unless it is full.
    fn take(&mut self, sequence: Sequence, slot: &Slot) -> bool {
        let seen = PeekedMessage {
            sequence,
            enqueued_ms: slot.enqueued_ms,
            attempts: slot.proven_attempts(),
            unproven_attempts: slot.losses.unproven(),
            return_reason: slot.losses.reason(),
            state: self.queue.message_state(sequence, slot),
            park_reason: self.queue.shown_park_reason(slot),
            is_auto_ack: self.queue.lease_of_slot(slot).is_some_and(Lease::is_auto_ack),
            header_changes: self.queue.messages.header_changes(sequence),
            expires_ms: match self.topic.filter(|_| sequence >= self.queue.messages.next_sequence()) {
                Some(topic) => self.queue.expiry_in_backlog(topic, sequence),
                None => self.queue.expiry(sequence),
            },
            past_deliveries: self.queue.messages.past_deliveries(sequence).to_vec(),
            payload: self.queue.payload(sequence, slot, self.topic),
        };
        let bytes = seen.bytes();
        let full = self.page.messages.len() >= self.query.count_max
            || (!self.page.messages.is_empty() && self.bytes + bytes > self.query.bytes_max);
        if full {
            self.page.next = Some(sequence);
            return false;
        }
        if !self.step(sequence) {
            return false;
        }
        self.bytes += bytes;
        self.page.messages.push(seen);
        true
    }
}
