//! Maintains the machine's totals and indexes over all queues: digest, timers, memory use and dirty rows.
//!
//! Commands only mark a queue as touched. At the end of the entry each touched queue is *recounted*: its
//! previous contribution (`Counts`) is replaced by its current one. So an entry costs nothing for the queues
//! that it does not touch.

use std::collections::BTreeSet;

use super::{Machine, TransferRoute, queue_mut};
use crate::effects::Effects;
use crate::ids::{QueueUid, TimestampMs};
use crate::limits;
use crate::queue::{Counts, fired_before_clock_reset};
use crate::reply::Effect;

impl Machine {
    /// The queues with a timer that is due by machine time or wall-clock time, earliest first and without
    /// duplicates. Returns no more queues than one entry may process.
    pub(super) fn due_queues(&self) -> Vec<QueueUid> {
        let is_due = |(due_ms, _): &(TimestampMs, QueueUid)| *due_ms <= self.now_ms;
        let most = limits::DUE_PER_ENTRY_MAX;
        let mut due: Vec<_> = self.due.iter().copied().take_while(is_due).take(most).collect();
        let count = due.len();
        let by_wall = self.wall_due.iter().map(|(due_ms, uid)| (self.wall.machine_ms(*due_ms), *uid));
        due.extend(by_wall.take_while(is_due).take(most));
        due.extend(self.queues_to_replan().take(most).map(|uid| (0, uid)));
        // Only the wall-clock indexes can have added duplicates or broken the order.
        if due.len() > count {
            due.sort_unstable();
            let mut seen = BTreeSet::new();
            due.retain(|(_, uid)| seen.insert(*uid));
            due.truncate(most);
        }
        due.into_iter().map(|(_, uid)| uid).collect()
    }

    /// Queues with a schedule whose last firing is in the future, because the wall clock was set back.
    pub(super) fn queues_to_replan(&self) -> impl Iterator<Item = QueueUid> {
        let wall_ms = self.wall.wall_ms(self.now_ms);
        let ahead = self
            .last_fired
            .iter()
            .rev()
            .take_while(move |(fired_ms, _)| fired_before_clock_reset(*fired_ms, wall_ms));
        ahead.map(|(_, uid)| *uid)
    }

    /// Recounts the queues that this entry touched, and emits the effects that wake their waiting receives.
    pub(super) fn finish_entry(&mut self, effects: &mut Effects) {
        let now = self.apply_time();
        for uid in std::mem::take(&mut self.touched) {
            let Some(queue) = queue_mut(&mut self.queues, &mut self.topics, uid) else { continue };
            queue.finish_books(now);
            if queue.has_offer() {
                effects.push(Effect::Ready { uid });
            }
            if queue.is_selecting() {
                effects.push(Effect::Selecting { uid });
            }
            let to_wake = queue.take_consumers_to_wake().into_iter();
            to_wake.for_each(|consumer| effects.push(Effect::GroupReady { uid, consumer }));
            self.recount(uid);
        }
        self.record_digest();
    }

    /// Frees a bounded part of the memory of purged and dropped queues: the fixed budget of one entry, plus
    /// `extra_chunks`.
    pub(super) fn free_deferred(&mut self, extra_chunks: usize) {
        let mut budget = limits::FREE_CHUNKS_PER_ENTRY_MAX + extra_chunks;
        while let Some(deferred) = self.deferred_frees.front_mut().filter(|_| budget > 0) {
            if deferred.free_some(&mut budget) {
                return;
            }
            self.deferred_frees.pop_front();
        }
        if self.deferred_frees.is_empty() {
            self.deferred_frees.shrink_to_fit();
        }
    }

    /// Saves the digest after this entry, for a later comparison with the leader's.
    pub(super) fn record_digest(&mut self) {
        self.recent_digests.push_back((self.applied_index, self.digest()));
        if self.recent_digests.len() > limits::RECENT_DIGESTS_MAX {
            self.recent_digests.pop_front();
        }
    }

    /// Updates a queue's share of the totals and indexes: digest, timers, memory, dirty rows and leader
    /// tasks.
    pub(super) fn recount(&mut self, uid: QueueUid) {
        // A queue that is closed for a migration is frozen: it has no timers and no tasks for the leader.
        let is_open = self.migrations.get(&uid).is_none_or(|migration| migration.is_served_here());
        let Some(queue) = queue_mut(&mut self.queues, &mut self.topics, uid) else { return };
        let (before, now) = queue.recount(is_open);
        if queue.is_dirty() {
            self.dirty.insert(uid);
        }
        if queue.has_notable_books() {
            self.notable_books.insert(uid);
        }
        let task_sets = [
            (&mut self.replaying, queue.replaying().is_some() && !queue.has_expired()),
            (&mut self.expired, if queue.is_draining() { queue.is_drained() } else { queue.has_expired() }),
            (&mut self.draining, queue.is_draining()),
            (&mut self.targets, queue.source_count() > 0),
            (&mut self.enqueuing, queue.has_due_messages() && !queue.has_expired()),
            (&mut self.unplanned, queue.unplanned_schedule().is_some() && !queue.has_expired()),
        ];
        for (set, is_in) in task_sets {
            if is_in && is_open {
                set.insert(uid);
            } else {
                set.remove(&uid);
            }
        }
        let targets = if is_open { queue.transfer_targets() } else { Vec::new() };
        self.replace_counts(uid, before, now);
        self.set_routes(uid, &targets);
    }

    /// Replaces a queue's previous contribution to the totals and timer indexes with its current one.
    pub(super) fn replace_counts(&mut self, uid: QueueUid, before: Counts, now: Counts) {
        self.digest_sum = self.digest_sum.wrapping_sub(before.digest).wrapping_add(now.digest);
        self.resident_bytes = self.resident_bytes + now.resident_bytes - before.resident_bytes;
        match (before.resident_bytes, now.resident_bytes) {
            (0, 1..) => _ = self.resident.insert(uid),
            (1.., 0) => _ = self.resident.remove(&uid),
            _ => {}
        }
        self.id_memory = self.id_memory + now.id_memory - before.id_memory;
        self.dirty_rows = self.dirty_rows + now.dirty_rows - before.dirty_rows;
        self.dirty_bytes = self.dirty_bytes + now.dirty_bytes - before.dirty_bytes;
        let times = [
            (&mut self.due, before.due_ms, now.due_ms),
            (&mut self.wall_due, before.wall_due_ms, now.wall_due_ms),
            (&mut self.last_fired, before.fired_ms, now.fired_ms),
            (&mut self.idle_producers, before.producers_idle_since_ms, now.producers_idle_since_ms),
        ];
        for (set, before, now) in times {
            if before != now {
                before.map(|time_ms| set.remove(&(time_ms, uid)));
                set.extend(now.map(|time_ms| (time_ms, uid)));
            }
        }
    }

    /// Sets the targets for which a queue or binding has messages to transfer. `targets` must be sorted.
    pub(super) fn set_routes(&mut self, source: QueueUid, targets: &[QueueUid]) {
        if self.pending_routes.is_empty() && targets.is_empty() {
            return;
        }
        let all = TransferRoute { source, target: 0 }..=TransferRoute { source, target: QueueUid::MAX };
        let stale: Vec<TransferRoute> = self
            .pending_routes
            .range(all)
            .filter(|route| targets.binary_search(&route.target).is_err())
            .copied()
            .collect();
        stale.iter().for_each(|route| _ = self.pending_routes.remove(route));
        for &target in targets {
            self.routes_opened_total +=
                u64::from(self.pending_routes.insert(TransferRoute { source, target }));
        }
    }
}
