//! The settings `ready_max` and `ready_bytes_max`: limits on the messages that wait for a consumer.
//!
//! They are the length limits of RabbitMQ: consumers are served before anything is evicted, and the head
//! of the queue goes first. Messages that return to a full queue make the sweep due at once.

use phalanx_levels::Feature;

use crate::ids::Sequence;
use crate::limits::DROPS_PER_COMMAND_MAX;
use crate::queue::store::messages::SlotState;
use crate::queue::{ApplyContext, Queue};
use crate::reply::Rejection;
use crate::wall_clock::ApplyTime;

/// Messages in other states that one search for the oldest ready message passes.
const SEARCH_MESSAGES_MAX: usize = 4_096;
/// Dead letters in the outbox at which sends are rejected.
const LEAVING_MESSAGES_MAX: u64 = 16_384;

impl Queue {
    /// Checks a send of `count` messages whose bodies have `bytes`. Senders must
    /// not evict faster than dead letters leave.
    ///
    /// # Errors
    /// `QueueFull`.
    #[inline]
    pub(in crate::queue) fn check_ready_room(
        &self,
        count: u64,
        bytes: impl FnOnce() -> u64,
    ) -> Result<(), Rejection> {
        if !self.has_ready_limit() {
            return Ok(());
        }
        if self.dead_letters_oldest() && self.messages.outbox().len() >= LEAVING_MESSAGES_MAX {
            return Err(Rejection::QueueFull("its own dead letters wait to leave".into()));
        }
        self.ready_room(count)?;
        self.ready_bytes_room(bytes()).map(drop)
    }

    /// How many more bytes of bodies the queue takes.
    ///
    /// # Errors
    /// `QueueFull` if that is less than `wanted`.
    pub(in crate::queue) fn ready_bytes_room(&self, wanted: u64) -> Result<u64, Rejection> {
        let Some(bytes_max) = self.settings().ready_bytes_limit().filter(|_| !self.evicts_oldest()) else {
            return Ok(u64::MAX);
        };
        let is_all_taken =
            self.consumers.has_waits() && (1..=self.room_of_absent()).contains(&self.ready_len());
        let ready = if is_all_taken { 0 } else { self.messages.ready_bytes() };
        match bytes_max.checked_sub(ready) {
            Some(room) if room >= wanted => Ok(room),
            _ => Err(Rejection::QueueFull(format!("{ready} of {bytes_max} ready bytes"))),
        }
    }

    /// How many more messages the queue takes.
    ///
    /// # Errors
    /// `QueueFull` if that is less than `wanted`.
    pub(in crate::queue) fn ready_room(&self, wanted: u64) -> Result<u64, Rejection> {
        let Some(ready_max) = self.settings().ready_limit().filter(|_| !self.evicts_oldest()) else {
            return Ok(u64::MAX);
        };
        let ready = self.ready_len().saturating_sub(self.room_of_absent());
        match ready_max.saturating_sub(ready) {
            room if room >= wanted => Ok(room),
            _ => Err(Rejection::QueueFull(format!("{ready} of {ready_max} ready messages"))),
        }
    }

    /// Whether a ready message must be evicted.
    #[inline]
    pub(in crate::queue) fn has_ready_surplus(&self) -> bool {
        self.must_evict_ready() && (self.messages.has_unreserved() || self.oldest_ready(0).is_some())
    }

    /// Delivers what consumers have room for, and evicts what is beyond the limit then. The command has
    /// appended the last `new_count` messages.
    #[inline]
    pub(in crate::queue) fn assign_and_evict(&mut self, context: &mut ApplyContext<'_>, new_count: u64) {
        self.assign(context);
        // Expired messages must not push others out. The next sweep removes them.
        if self.must_evict_ready() && !self.has_expired_messages(context.now_ms) {
            self.evict_ready_surplus(context, new_count);
        }
    }

    #[cold]
    fn evict_ready_surplus(&mut self, context: &mut ApplyContext<'_>, new_count: u64) {
        // The backlog of a held group is offered to nobody else, and would push out all newer messages.
        let has_groups = self.settings().strict || self.messages.groups().count() > 0;
        let mut oldest = has_groups.then_some(0);
        let is_by_arrival = new_count > 1 && !has_groups && Feature::EvictionByArrival.is_in(context.level);
        let evicted = if is_by_arrival { self.evict_by_arrival(new_count, context.now()) } else { 0 };
        let (mut surplus, mut surplus_bytes) = self.ready_surplus();
        for _ in evicted..DROPS_PER_COMMAND_MAX {
            if surplus == 0 && surplus_bytes == 0 {
                break;
            }
            oldest = oldest.and_then(|from| self.oldest_ready(from));
            let head = oldest.or_else(|| Some(self.next_unreserved()?.sequence()));
            let Some(sequence) = head else { break };
            surplus = surplus.saturating_sub(1);
            let Some(slot) = self.messages.get(sequence) else { break };
            surplus_bytes = surplus_bytes.saturating_sub(slot.ready_bytes());
            self.advance_priority_turn(u64::from(!slot.was_delivered()));
            self.evict(sequence, context.now());
        }
        // The new head may fit a window that the old one did not.
        self.assign(context);
    }

    /// Evicts as if the new messages had come one by one, and returns how many. Otherwise a high priority at
    /// the end of a batch would be evicted for the messages before it, even if it fits.
    fn evict_by_arrival(&mut self, new_count: u64, now: ApplyTime) -> usize {
        let lowest = self.messages.lowest_priority();
        if self.is_fair() || self.messages.first_unreserved().is_none_or(|first| first.priority() == lowest) {
            return 0;
        }
        let arrivals: Vec<(Sequence, u64)> = self
            .messages
            .iter_from(self.messages.next_sequence().saturating_sub(new_count))
            .filter(|(_, slot)| slot.state == SlotState::Ready)
            .map(|(sequence, slot)| (sequence, slot.ready_bytes()))
            .collect();
        let mut later_count = arrivals.len() as u64;
        let mut later_bytes: u64 = arrivals.iter().map(|(_, bytes)| bytes).sum();
        let mut evicted = 0;
        for (arrived, bytes) in arrivals {
            later_count -= 1;
            later_bytes -= bytes;
            while evicted < DROPS_PER_COMMAND_MAX {
                let (surplus, surplus_bytes) = self.ready_surplus();
                if surplus <= later_count && surplus_bytes <= later_bytes {
                    break;
                }
                let Some(head) = self.next_unreserved_through(arrived) else { break };
                let is_new = self.messages.get(head.sequence()).is_some_and(|slot| !slot.was_delivered());
                self.advance_priority_turn(u64::from(is_new));
                self.evict(head.sequence(), now);
                evicted += 1;
            }
        }
        evicted
    }

    #[inline]
    fn must_evict_ready(&self) -> bool {
        self.exceeds_ready_max() && !self.consumers.has_waits()
    }

    #[inline]
    pub(in crate::queue) fn exceeds_ready_max(&self) -> bool {
        self.has_ready_limit() && self.evicts_oldest() && self.ready_surplus() != (0, 0)
    }

    #[inline]
    fn has_ready_limit(&self) -> bool {
        self.settings().ready_limit().is_some() || self.settings().ready_bytes_limit().is_some()
    }

    /// The messages and the bytes beyond the limits.
    fn ready_surplus(&self) -> (u64, u64) {
        let messages = self.settings().ready_limit().map_or(0, |max| self.ready_len().saturating_sub(max));
        let bytes = self
            .settings()
            .ready_bytes_limit()
            .map_or(0, |max| self.messages.ready_bytes().saturating_sub(max));
        (messages, bytes)
    }

    fn ready_len(&self) -> u64 {
        let messages = &self.messages;
        let set_aside = messages.delayed().len() as u64 + messages.parked().len() + messages.outbox().len();
        messages.len() - messages.leases().len() - set_aside
    }

    fn oldest_ready(&self, from: Sequence) -> Option<Sequence> {
        let mut searched = self.messages.iter_from(from).take(SEARCH_MESSAGES_MAX);
        searched.find(|(_, slot)| slot.state == SlotState::Ready).map(|(sequence, _)| sequence)
    }
}
