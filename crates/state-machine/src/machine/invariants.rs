//! Checks for tests that a machine's incremental totals and indexes equal what is recomputed from its queues.

use std::collections::BTreeMap;

use super::Machine;
use crate::ids::{QueueUid, Sequence};
use crate::memory_share::IdMemory;

impl Machine {
    /// Checks the catalog, every queue, and all totals and indexes: see [`crate::invariants::check`].
    pub(crate) fn check(&self) -> Result<(), String> {
        self.catalog.check()?;
        self.tombstones.check()?;
        let mut sum = self
            .migrations
            .iter()
            .fold(0_u64, |sum, (uid, migration)| sum.wrapping_add(migration.hash(*uid)));
        let mut resident = 0;
        let mut id_memory = IdMemory::default();
        self.check_topics()?;
        for (uid, queue) in self.queues.iter().chain(&self.topics) {
            let named = |cause: String| format!("queue {uid}: {cause}");
            queue.check().map_err(named)?;
            let is_open = !self.is_closed_or_moved(*uid);
            if is_open {
                queue.check_assigned(self.now_ms).map_err(named)?;
            }
            let due = queue.counts().due_ms;
            if queue.is_touched()
                || due != queue.due_ms().filter(|_| is_open)
                || due.is_some_and(|due| !self.due.contains(&(due, *uid)))
            {
                return Err(format!("queue {uid} was not counted after a change"));
            }
            if queue.has_notable_books() && !self.notable_books.contains(uid) {
                return Err(format!("the books of queue {uid} are missing from their index"));
            }
            sum = sum.wrapping_add(queue.counts().digest);
            resident += queue.resident_bytes();
            id_memory = id_memory + queue.id_memory();
        }
        self.check_time_indexes()?;
        let all = self.queues.values().chain(self.topics.values());
        if self.due.len() != all.filter(|queue| queue.counts().due_ms.is_some()).count() {
            return Err("a due time of no queue".into());
        }
        let holders = self.queues.iter().chain(&self.topics).filter(|(_, queue)| queue.resident_bytes() > 0);
        if self.resident != holders.map(|(uid, _)| *uid).collect() {
            return Err("the queues with payloads in memory are not those that were counted".into());
        }
        if resident != self.resident_bytes {
            return Err(format!("{resident} bytes are resident, counted {}", self.resident_bytes));
        }
        if id_memory != self.id_memory {
            return Err(format!("ids take {id_memory:?}, counted {:?}", self.id_memory));
        }
        if sum == self.digest_sum { Ok(()) } else { Err("sum of queues is wrong".into()) }
    }

    /// The number of messages in packed chunks: see [`crate::invariants::packed_count`].
    pub(crate) fn packed_count(&self) -> u64 {
        self.queues.values().chain(self.topics.values()).map(|queue| queue.packed_count()).sum()
    }

    /// Checks the index of idle producers, and the two by wall-clock time.
    fn check_time_indexes(&self) -> Result<(), String> {
        let open =
            || self.queues.iter().chain(&self.topics).filter(|(uid, _)| !self.is_closed_or_moved(**uid));
        let idle = open().filter_map(|(uid, queue)| Some((queue.producers_idle_since_ms()?, *uid)));
        if self.idle_producers != idle.collect() {
            return Err("the queues with idle producers are wrong".into());
        }
        let due = open().filter_map(|(uid, queue)| Some((queue.wall_due_ms()?, *uid)));
        let fired = open().filter_map(|(uid, queue)| Some((queue.fired_ms()?, *uid)));
        let is_right = self.wall_due == due.collect() && self.last_fired == fired.collect();
        if is_right { Ok(()) } else { Err("what waits for a time of day is wrong".into()) }
    }

    /// Checks that each topic knows its subscriptions, and how many of them still need each message.
    fn check_topics(&self) -> Result<(), String> {
        let mut holds: BTreeMap<QueueUid, BTreeMap<Sequence, u32>> = BTreeMap::new();
        let mut members: BTreeMap<QueueUid, BTreeMap<QueueUid, bool>> = BTreeMap::new();
        for (uid, queue) in &self.queues {
            let Some(topic) = queue.topic_uid() else { continue };
            let Some(topic_queue) = self.topics.get(&topic) else {
                return Err(format!("subscription {uid} has no topic"));
            };
            queue.check_subscription(topic_queue).map_err(|cause| format!("subscription {uid}: {cause}"))?;
            members.entry(topic).or_default().insert(*uid, queue.cursor().is_some());
            for sequence in queue.held_in_topic() {
                *holds.entry(topic).or_default().entry(sequence).or_default() += 1;
            }
        }
        for (uid, topic) in &self.topics {
            let holds = holds.remove(uid).unwrap_or_default();
            let members = members.remove(uid).unwrap_or_default();
            topic.check_topic(&holds, &members).map_err(|cause| format!("topic {uid}: {cause}"))?;
        }
        Ok(())
    }
}
