//! How the queues of a shard are doing, for those who look at all of them. Nothing here changes the machine.

use super::{Machine, QueueNumbers};
use crate::command::QueueKind;
use crate::ids::{QueueUid, TimestampMs};

/// The numbers of a queue, and what else tells how it is doing. All of it takes little time to look up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueActivity<'a> {
    /// Its name, counts and totals.
    pub numbers: QueueNumbers<'a>,
    /// Queue, subscription or binding.
    pub kind: QueueKind,
    /// It is closed for a move to another shard, which may serve it already.
    pub is_closed: bool,
    /// The parked messages that are deferred.
    pub deferred_count: u64,
    /// Of these: those from below feature level 10, when gateways also deferred what had failed.
    pub old_deferral_count: u64,
    /// It has a message that any consumer could get.
    pub has_offered: bool,
    /// Enqueue time of an old message that waits for a consumer, if there is one; else of the oldest message.
    pub waiting_since_ms: Option<TimestampMs>,
    /// Attached consumers, and those without a stream that hold messages or have just had some.
    pub consumer_count: usize,
    /// Ordering groups that have messages.
    pub group_count: u64,
    /// Its schedules.
    pub schedule_count: usize,
    /// Most messages. That of a subscription is its topic's, which is full when a subscription is.
    pub length_max: u64,
    /// Most payload bytes, likewise.
    pub bytes_max: u64,
    /// Most messages that wait for a consumer; 0: no such limit.
    pub ready_max: u64,
    /// The same for their payload bytes.
    pub ready_bytes_max: u64,
    /// What counts towards that limit; 0 if there is none.
    pub ready_bytes: u64,
    /// When it is full, it removes its oldest messages and refuses no send.
    pub drops_oldest: bool,
    /// Name of its dead-letter target; empty: none.
    pub dead_letter: &'a str,
    /// Its setting `parts`.
    pub parts: u32,
}

/// What a queue, topic, subscription or binding asks of its shard.
#[derive(Clone, Copy, Debug)]
pub struct QueueUsage {
    /// Its uid.
    pub uid: QueueUid,
    /// Messages ever sent to it, plus those ever acknowledged.
    pub operations_total: u64,
    /// Payload bytes that it stores. Those of a subscription count for its topic.
    pub bytes: u64,
}

impl Machine {
    /// The usage of up to `count` queues of any kind from the uid `first` on, in rising order.
    #[must_use]
    pub fn queue_usage(&self, first: QueueUid, count: usize) -> Vec<QueueUsage> {
        let later = self.queues.range(first..).take(count).chain(self.topics.range(first..).take(count));
        let usage = later.map(|(uid, queue)| {
            let numbers = queue.numbers(None);
            let bytes = if queue.topic_uid().is_some() { 0 } else { numbers.bytes };
            QueueUsage { uid: *uid, operations_total: numbers.sent_total + numbers.acked_total, bytes }
        });
        let mut usage: Vec<_> = usage.collect();
        usage.sort_by_key(|queue| queue.uid);
        usage.truncate(count);
        usage
    }

    /// All queues, subscriptions and bindings from the uid `first` on, in rising order. Take a few at a time:
    /// no entry is applied meanwhile.
    pub fn queue_activity(&self, first: QueueUid) -> impl Iterator<Item = QueueActivity<'_>> + '_ {
        let later = self.queues.range(first..);
        later.map(|(uid, queue)| queue.activity(self.topic_of(queue), self.is_closed_or_moved(*uid)))
    }
}
