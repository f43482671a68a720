//! `Forget`: removes idle producers, and the books and tombstones of deleted queues.
//!
//! The times come from the leader, because they depend on the nodes' configuration and memory.

use super::{Machine, journal, mark_touched, queue_mut};
use crate::command::{Forget, JournalChange, JournalForget};
use crate::ids::{QueueUid, TimestampMs};
use crate::limits::{DUE_PER_ENTRY_MAX, FORGET_PER_ENTRY_MAX, TOMBSTONE_KEPT_MIN_MS};
use crate::reply::Reply;

impl Machine {
    /// Whether the command would have work to do at the machine time `now_ms`.
    #[must_use]
    pub fn has_forgettable(&self, command: Forget, now_ms: TimestampMs) -> bool {
        self.queues_with_idle_producers(command, now_ms).next().is_some()
            || self.forgettable_books(command, now_ms).is_some()
            || self.forgettable_tombstone(command, now_ms).is_some()
    }

    /// For how long the longest idle producer that a [`Forget`] can remove has sent nothing, at the machine
    /// time `now_ms`; 0 if there is none.
    #[must_use]
    pub fn longest_producer_idle_ms(&self, now_ms: TimestampMs) -> u64 {
        self.idle_producers.first().map_or(0, |(since_ms, _)| now_ms.saturating_sub(*since_ms))
    }

    pub(super) fn forget_past(&mut self, command: Forget) -> Reply {
        let mut budget = FORGET_PER_ENTRY_MAX;
        let uids: Vec<QueueUid> =
            self.queues_with_idle_producers(command, self.now_ms).take(DUE_PER_ENTRY_MAX).collect();
        for uid in uids {
            if budget == 0 {
                break;
            }
            // An earlier command of this entry may have closed the queue, which the index does not show yet.
            if !self.is_closed_or_moved(uid) {
                let step = JournalForget { uid, idle_ms: command.producer_idle_ms, count_max: budget as u32 };
                journal::record(&mut self.journal, uid, || JournalChange::ForgetProducers(step));
                budget -= self.forget_producers(step);
            }
        }
        for _ in 0..DUE_PER_ENTRY_MAX {
            let Some(uid) = self.forgettable_books(command, self.now_ms) else { break };
            self.remove_deleted(uid);
        }
        for _ in 0..DUE_PER_ENTRY_MAX {
            if self.forgettable_tombstone(command, self.now_ms).is_none() {
                break;
            }
            self.remove_oldest_tombstone();
        }
        Reply::Done
    }

    /// Forgets the idle producers of one queue. Returns how much of `count_max` that took.
    pub(super) fn forget_producers(&mut self, step: JournalForget) -> usize {
        let Some(queue) = queue_mut(&mut self.queues, &mut self.topics, step.uid) else { return 0 };
        mark_touched(&mut self.touched, queue);
        let mut budget = step.count_max as usize;
        queue.forget_idle_producers(self.now_ms, step.idle_ms, &mut budget);
        step.count_max as usize - budget
    }

    fn queues_with_idle_producers(
        &self,
        command: Forget,
        now_ms: TimestampMs,
    ) -> impl Iterator<Item = QueueUid> {
        let idle = self.idle_producers.iter();
        idle.take_while(move |(since_ms, _)| has_passed(command.producer_idle_ms, *since_ms, now_ms))
            .map(|(_, uid)| *uid)
    }

    fn forgettable_books(&self, command: Forget, now_ms: TimestampMs) -> Option<QueueUid> {
        let (deleted_ms, uid) = self.deleted_books.oldest()?;
        // A clock that is set forwards by mistake must not destroy the books of today.
        has_passed(command.deleted_kept_ms, self.wall.reached_ms(deleted_ms), now_ms).then_some(uid)
    }

    fn forgettable_tombstone(&self, command: Forget, now_ms: TimestampMs) -> Option<TimestampMs> {
        self.tombstones.oldest_ms().filter(|dropped_ms| {
            has_passed(command.deleted_kept_ms, *dropped_ms, now_ms)
                && has_passed(TOMBSTONE_KEPT_MIN_MS, *dropped_ms, now_ms)
        })
    }
}

/// A span of 0 never passes.
fn has_passed(span_ms: u64, since_ms: TimestampMs, now_ms: TimestampMs) -> bool {
    span_ms != 0 && now_ms.saturating_sub(since_ms) >= span_ms
}
