//! The `overflow` setting: what happens when a queue is full.
//!
//! With `DropOldest`, the oldest messages that are not leased are dropped to make room, including delayed and
//! parked ones. With `DeadLetterOldest` they are dead-lettered, except for parked messages, whose target may
//! be gone. Messages in the outbox are never evicted. A command evicts a bounded number, and the rest is due
//! at once. A send is rejected only if its last message does not fit next to the messages that cannot be
//! evicted.

use crate::books::EndReason;
use crate::command::Overflow;
use crate::ids::Sequence;
use crate::limits::{SEND_BYTES_MAX, SEND_MESSAGES_MAX};
use crate::queue::Queue;
use crate::queue::store::messages::SlotState;
use crate::reply::{LeaveReason, Rejection};
use crate::wall_clock::ApplyTime;

/// A queue takes dead letters of others until its own outbox is so many times as long as the queue may be.
const DEAD_LETTER_BACKLOG_FACTOR: u64 = 2;

impl Queue {
    pub(in crate::queue) fn evicts_oldest(&self) -> bool {
        // A topic is full when its subscriptions are: it cannot drop a message that they need.
        self.settings().overflow() != Overflow::Reject && self.topic().is_none()
    }

    /// Whether `length_max` and `bytes_max` evict. Otherwise they reject.
    pub(in crate::queue) fn evicts_when_full(&self) -> bool {
        self.evicts_oldest() && !self.settings().evicts_only_ready
    }

    pub(in crate::queue) fn dead_letters_oldest(&self) -> bool {
        self.settings().overflow() == Overflow::DeadLetterOldest
            && self.dead_letter_target(LeaveReason::Overflow).is_some()
    }

    /// Whether a message in this state may be evicted.
    pub(in crate::queue) fn is_evictable(&self, state: SlotState) -> bool {
        is_evictable(state, !self.dead_letters_oldest())
    }

    /// The messages and bytes for which a new message must leave room: all, or those that cannot be evicted.
    pub(in crate::queue) fn unevictable(&self) -> (u64, u64) {
        if !self.evicts_when_full() {
            return self.usage();
        }
        let in_flight = self.consumers.iter().map(|(_, consumer)| consumer.in_flight_bytes);
        let (_, parked_bytes) = self.kept_parked();
        (self.unevictable_count(), in_flight.sum::<u64>() + self.messages.outbox().bytes() + parked_bytes)
    }

    fn unevictable_count(&self) -> u64 {
        self.messages.leases().len() + self.messages.outbox().len() + self.kept_parked().0
    }

    /// Parked messages and their bytes, if they must be kept: their target may be gone.
    fn kept_parked(&self) -> (u64, u64) {
        if self.dead_letters_oldest() {
            (self.messages.parked().len(), self.messages.parked().bytes())
        } else {
            (0, 0)
        }
    }

    /// The messages and bytes that count towards eviction. Those in the outbox stay until they have arrived
    /// or are parked, and evict no others.
    fn evictable_usage(&self) -> (u64, u64) {
        let (length, bytes) = self.usage();
        let (parked, parked_bytes) = self.kept_parked();
        (
            length - self.messages.outbox().len() - parked,
            bytes - self.messages.outbox().bytes() - parked_bytes,
        )
    }

    /// Rejects messages of bindings while too many dead letters wait in the outbox. Dead letters of other
    /// queues are taken for longer, since two queues may be each other's target.
    ///
    /// # Errors
    /// `QueueFull`.
    pub(in crate::queue) fn check_outbox_backlog(&self, from_queue: bool) -> Result<(), Rejection> {
        let most = if from_queue { DEAD_LETTER_BACKLOG_FACTOR } else { 1 };
        let is_over = self.messages.outbox().len() >= self.settings().length_max.saturating_mul(most)
            || self.messages.outbox().bytes() >= self.settings().bytes_max.saturating_mul(most);
        if self.dead_letters_oldest() && is_over {
            return Err(Rejection::QueueFull("its own dead letters wait to leave".into()));
        }
        Ok(())
    }

    /// Rejects new messages while far too many old ones are still to be evicted.
    pub(in crate::queue) fn check_eviction_backlog(&self) -> Result<(), Rejection> {
        if !self.evicts_when_full() {
            return Ok(());
        }
        let (length, bytes) = self.evictable_usage();
        let length_most = self.settings().length_max.saturating_add(SEND_MESSAGES_MAX as u64);
        if length > length_most || bytes > self.settings().bytes_max.saturating_add(SEND_BYTES_MAX) {
            return Err(Rejection::QueueFull("the oldest messages are still being dropped".into()));
        }
        Ok(())
    }

    /// Whether messages must be evicted. They need not while the queue waits for a consumer.
    pub(in crate::queue) fn is_overfull(&self) -> bool {
        self.exceeds_size() && !self.consumers.has_waits()
    }

    /// Whether messages that can be evicted are beyond `length_max` or `bytes_max`.
    pub(in crate::queue) fn exceeds_size(&self) -> bool {
        if !self.evicts_when_full() {
            return false;
        }
        let (length, bytes) = self.evictable_usage();
        let is_over = length > self.settings().length_max || bytes > self.settings().bytes_max;
        is_over && self.messages.len() > self.unevictable_count()
    }

    /// Evicts the oldest messages until the others have room, at most `budget` of them.
    pub(in crate::queue) fn evict_overflow(&mut self, now: ApplyTime, budget: usize) {
        for _ in 0..budget {
            let Some(oldest) = self.is_overfull().then(|| self.oldest_evictable()).flatten() else { break };
            self.evict(oldest, now);
        }
    }

    /// Removes a message that is not leased, to make room.
    pub(super) fn evict(&mut self, sequence: Sequence, now: ApplyTime) {
        if self.dead_letters_oldest() {
            self.dead_letter_or_drop(sequence, LeaveReason::Overflow, now);
        } else {
            self.remove_unleased(sequence, EndReason::OverLimit, now.level);
            self.totals.dropped += 1;
        }
    }

    fn oldest_evictable(&mut self) -> Option<Sequence> {
        let evicts_parked = !self.dead_letters_oldest();
        self.messages.first_evictable(|state| is_evictable(state, evicts_parked))
    }
}

/// Whether a message in this state may be evicted.
fn is_evictable(state: SlotState, evicts_parked: bool) -> bool {
    match state {
        SlotState::Ready | SlotState::Delayed | SlotState::DelayedByWallClock => true,
        SlotState::Parked => evicts_parked,
        SlotState::Leased | SlotState::Leaving => false,
    }
}
