//! Creates, updates and drops the queues and topics of a shard, on behalf of the catalog.
//!
//! The catalog's leader retries these commands, and they can arrive late. An update with an old version is
//! ignored, and a *tombstone* keeps a dropped queue from being created again.

use phalanx_canary::Canary;
use phalanx_levels::Feature;

use super::{Machine, RowChange, invalid, mark_touched, queue_gone};
use crate::command::{PutQueue, QueueKind};
use crate::effects::Effects;
use crate::ids::QueueUid;
use crate::limits;
use crate::queue::{Counts, Queue};
use crate::reply::{Effect, Reply};

impl Machine {
    /// Creates or updates a queue. If the old settings kept consumers from getting messages, delivers them at
    /// once.
    pub(super) fn put_and_assign(&mut self, put: &PutQueue, effects: &mut Effects) -> Reply {
        let unblocks =
            |machine: &Self| machine.queue(put.uid).is_some_and(|queue| queue.may_unblock(&put.settings));
        let would_unblock = unblocks(self);
        let reply = self.put_queue(put);
        // Check again, because an outdated command leaves the settings unchanged.
        if would_unblock && !unblocks(self) {
            self.with_consumer_queue(put.uid, effects, |queue, context| {
                queue.assign(context);
                Reply::Done
            });
        }
        reply
    }

    fn put_queue(&mut self, put: &PutQueue) -> Reply {
        if put.namespace.len() > limits::NAME_BYTES_MAX || put.name.len() > limits::NAME_BYTES_MAX {
            return invalid("a name that is too long");
        }
        let topic = put.source.as_ref().map(|source| source.topic);
        let is_draining = topic.into_iter().chain([put.uid]).any(|uid| self.draining.contains(&uid));
        if is_draining || self.tombstones.contains(&put.uid) {
            return queue_gone();
        }
        if self.is_being_restored(put.uid) {
            return invalid("a uid of a backup that is being restored");
        }
        if self.queue(put.uid).is_some_and(|queue| queue.kind() != kind_of(put)) {
            return invalid("the kind of a queue, topic or subscription cannot change");
        }
        if let Some(source) = &put.source {
            return self.put_subscription(put, source);
        }
        let now_ms = self.now_ms;
        let same_kind = if put.kind() == QueueKind::Topic { &mut self.topics } else { &mut self.queues };
        if let Some(queue) = same_kind.get_mut(&put.uid) {
            mark_touched(&mut self.touched, queue);
            // This shard may have missed the version that turned compaction on, or may not know the new
            // feature level yet.
            let may_compact = Feature::KeyRetention.is_in(self.level) || put.settings.may_begin_compaction();
            if may_compact && put.settings.compact && put.version > queue.version() {
                queue.begin_compaction();
            }
            let reply = queue.update_settings(now_ms, self.level, put);
            queue.retain(now_ms, 0);
            return reply;
        }
        let queue = same_kind.entry(put.uid).or_insert(Box::new(Queue::new(put)));
        queue.record_use(now_ms);
        mark_touched(&mut self.touched, queue);
        if put.gap_ms != 0 {
            queue.skip_numbers(put.gap_ms, now_ms);
        }
        Reply::Done
    }

    pub(super) fn drop_queue(&mut self, uid: QueueUid, effects: &mut Effects) -> Reply {
        // A deliberate bug that test builds can switch on, to prove that the checkers detect it.
        if Canary::UidConfusion.is_planted() {
            return Reply::Done;
        }
        for member in self.topics.get(&uid).map(|topic| members(topic)).unwrap_or_default() {
            self.drop_with_tombstone(member, effects);
        }
        self.drop_with_tombstone(uid, effects);
        Reply::Done
    }

    pub(super) fn drop_with_tombstone(&mut self, uid: QueueUid, effects: &mut Effects) {
        self.keep_last_books(uid);
        self.remove_queue(uid, effects);
        self.set_migration(uid, None);
        self.add_tombstone(uid);
    }

    /// Removes a queue from the machine and all its indexes, without a tombstone. Its memory is freed in
    /// slices.
    pub(super) fn remove_queue(&mut self, uid: QueueUid, effects: &mut Effects) {
        if let Some(queue) = self.take_queue(uid) {
            self.replace_counts(uid, queue.counts(), Counts::default());
            self.dirty.remove(&uid);
            self.notable_books.remove(&uid);
            self.replaying.remove(&uid);
            self.expired.remove(&uid);
            self.draining.remove(&uid);
            self.targets.remove(&uid);
            self.unplanned.remove(&uid);
            self.enqueuing.remove(&uid);
            self.set_routes(uid, &[]);
            let row_uid = queue.row_uid();
            let (deferred, has_rows) = queue.into_deferred_free();
            self.deferred_frees.push_back(deferred);
            // Deleting the queue's own row is enough to drop it. The other rows are garbage, and can be
            // deleted later.
            if has_rows {
                let key = crate::rows::queue_row_key(row_uid, crate::rows::Table::Queue, &[]);
                self.pending_changes.rows.push(RowChange { key, value: None });
                self.pending_changes.garbage.push(crate::rows::queue_row_range(row_uid));
            }
            effects.push(Effect::QueueGone { uid });
        }
    }

    /// Removes a queue from the machine and from its topic.
    fn take_queue(&mut self, uid: QueueUid) -> Option<Queue> {
        let mut queue = self.queues.remove(&uid).or_else(|| self.topics.remove(&uid))?;
        if let Some(topic) = queue.topic_uid().and_then(|topic| self.topics.get_mut(&topic)) {
            mark_touched(&mut self.touched, topic);
            queue.leave_topic(topic);
            topic.record_send(self.now_ms);
        }
        Some(*queue)
    }
}

/// The kind of queue that the command creates. Its source decides whether that is a subscription or a
/// binding.
pub(super) fn kind_of(put: &PutQueue) -> QueueKind {
    match (put.kind(), &put.source) {
        (_, Some(source)) if source.target != 0 => QueueKind::Binding,
        (_, Some(_)) => QueueKind::Subscription,
        (QueueKind::Topic, None) => QueueKind::Topic,
        (QueueKind::Queue | QueueKind::Subscription | QueueKind::Binding, None) => QueueKind::Queue,
    }
}

/// The subscriptions and bindings of a topic.
pub(super) fn members(topic: &Queue) -> Vec<QueueUid> {
    topic.topic().map(|topic| topic.subscriptions().collect()).unwrap_or_default()
}
