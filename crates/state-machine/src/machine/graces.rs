//! Reconnect grace periods: how long a consumer whose stream broke keeps its leases.
//!
//! A grace period must not run out only because a node is unreachable or the shard has no leader, so the
//! leader extends it. A consumer of a dead process needs none, so the leader also looks for the processes
//! that hold messages: see `queue::commands::restarts`.

use std::collections::{BTreeMap, BTreeSet};

use phalanx_levels::Feature;

use super::{Claim, Machine, NodeProcess, journal};
use crate::command::{Detach, JournalAwait, JournalChange};
use crate::effects::Effects;
use crate::ids::{Id128, QueueUid, TimestampMs};
use crate::limits::NEW_TERM_GRACE_MS;
use crate::reply::Reply;

impl Machine {
    /// The commands that renew the grace periods which end before `before_ms`. Scans every consumer of the
    /// shard. A renewal is a [`Detach`], because detaching such a consumer again renews its grace period.
    #[must_use]
    pub fn grace_renewals(&self, before_ms: TimestampMs) -> Vec<Detach> {
        let graces = self.queues.values().flat_map(|queue| queue.renewable_graces());
        graces.filter(|(end_ms, _)| *end_ms < before_ms).map(|(_, renewal)| renewal).collect()
    }

    /// The node processes that may keep a queue's messages from `consumer` (see [`Claim`]), except its own.
    /// If one of them has crashed, `consumer` could get later messages before those leased to that process.
    ///
    /// Empty if `consumer` has no order to preserve: it has had a delivery already, or competes with a
    /// consumer of its own process.
    #[must_use]
    pub fn other_processes(&self, uid: QueueUid, consumer: Id128) -> Vec<NodeProcess> {
        self.queue(uid).map(|queue| queue.other_processes(consumer, self.level)).unwrap_or_default()
    }

    /// The node processes for whose absent consumers the open queues wait, each with those queues. Scans
    /// every queue of the shard.
    #[must_use]
    pub fn awaited_processes(&self) -> BTreeMap<NodeProcess, BTreeSet<QueueUid>> {
        let mut processes: BTreeMap<NodeProcess, BTreeSet<QueueUid>> = BTreeMap::new();
        for (uid, queue) in &self.queues {
            for (_, process) in queue.absent_of_processes().filter(|_| !self.is_closed_or_moved(*uid)) {
                processes.entry(process).or_default().insert(*uid);
            }
        }
        processes
    }

    /// Whether an open queue waits for a consumer of a node's process that is not back yet.
    #[must_use]
    pub fn awaits_process(&self, uid: QueueUid) -> bool {
        self.queue(uid).is_some_and(|queue| queue.absent_of_processes().next().is_some())
            && !self.is_closed_or_moved(uid)
    }

    /// Whether an open queue waits for consumers besides this one, all of which may turn out to be idle.
    #[must_use]
    pub fn awaits_idle_others(&self, uid: QueueUid, consumer: Id128) -> bool {
        self.queue(uid).is_some_and(|queue| queue.awaits_idle_others(consumer, self.now_ms))
            && !self.is_closed_or_moved(uid)
    }

    /// Whether a queue remembers this consumer.
    #[must_use]
    pub fn knows_consumer(&self, uid: QueueUid, consumer: Id128) -> bool {
        self.queue(uid).is_some_and(|queue| queue.knows_consumer(consumer))
    }

    /// Whether a consumer of `process` has this kind of claim in the queue.
    #[must_use]
    pub fn has_claim(&self, uid: QueueUid, process: NodeProcess, claim: Claim) -> bool {
        self.queue(uid).is_some_and(|queue| queue.has_claim(process, claim))
    }

    /// Whether another stream without a selector consumes from the queue, not counting the `ignored`
    /// processes. Scans a bounded number of streams, and so may miss one.
    #[must_use]
    pub fn has_competitor(&self, uid: QueueUid, consumer: Id128, ignored: &[NodeProcess]) -> bool {
        let counts = |process: Option<NodeProcess>| process.is_none_or(|one| !ignored.contains(&one));
        self.queue(uid).is_some_and(|queue| queue.has_competitor(consumer, counts))
    }

    /// Extends the grace periods that ran out while there was no leader, or are about to. Must run before the
    /// first sweep of a term, which would end them. `last_entry_ms` is the machine time of the previous
    /// entry. A queue is skipped if its first grace period had ended by then, before the leader was lost.
    pub(super) fn keep_graces_since(&mut self, last_entry_ms: TimestampMs, effects: &mut Effects) {
        let until_ms = self.now_ms.saturating_add(NEW_TERM_GRACE_MS);
        let mut uids = Vec::new();
        for (uid, queue) in &self.queues {
            let first_end = queue.renewable_graces().map(|(end_ms, _)| end_ms).min();
            if first_end.is_some_and(|end_ms| last_entry_ms < end_ms && end_ms < until_ms)
                && !self.is_closed_or_moved(*uid)
            {
                uids.push(*uid);
            }
        }
        for uid in uids {
            self.keep_graces(uid, effects);
        }
    }

    pub(super) fn keep_graces(&mut self, uid: QueueUid, effects: &mut Effects) {
        journal::record(&mut self.journal, uid, || JournalChange::KeepGraces(uid));
        let now_ms = self.now_ms;
        self.with_queue(uid, effects, |queue, _| {
            queue.keep_graces(now_ms);
            Reply::Done
        });
    }

    /// Makes the open queues wait for their consumers (ADR 0099). Must run before the first sweep of a term,
    /// which would end the waits, drop messages, and lease others to streams that are gone. `last_entry_ms`
    /// is the machine time of the previous entry.
    pub(super) fn await_consumers_since(&mut self, last_entry_ms: TimestampMs, effects: &mut Effects) {
        if !Feature::Presence.is_in(self.level) {
            return;
        }
        let gap_ms = self.now_ms - last_entry_ms;
        let in_use = self.queues.iter().filter(|(_, queue)| queue.has_waits() || queue.has_attached());
        let uids: Vec<QueueUid> =
            in_use.map(|(uid, _)| *uid).filter(|uid| !self.is_closed_or_moved(*uid)).collect();
        for uid in uids {
            self.await_consumers(JournalAwait { uid, gap_ms }, effects);
        }
    }

    pub(super) fn await_consumers(&mut self, step: JournalAwait, effects: &mut Effects) {
        journal::record(&mut self.journal, step.uid, || JournalChange::AwaitConsumers(step));
        self.with_queue(step.uid, effects, |queue, context| {
            queue.await_after_election(context, step.gap_ms);
            Reply::Done
        });
    }
}
