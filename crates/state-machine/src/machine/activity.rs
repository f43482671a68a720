//! Read-only statistics of all queues of a shard, for monitoring and for load balancing.

use phalanx_levels::Traits;

use super::{Machine, QueueNumbers};
use crate::command::QueueKind;
use crate::ids::{QueueUid, TimestampMs};

/// The counters, limits and settings from which a queue's health is judged. All are cheap to look up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueActivity<'a> {
    /// The queue's name, counts and totals.
    pub numbers: QueueNumbers<'a>,
    /// Queue, subscription or binding.
    pub kind: QueueKind,
    /// Whether the queue is closed for a move to another shard, which may be serving it already.
    pub is_closed: bool,
    /// Whether the queue is deleted, and stays only for messages that are on their way out.
    pub is_draining: bool,
    /// The number of queues and bindings that send to it, or to its topic if that has more.
    pub source_count: usize,
    /// The number of parked messages that are deferred.
    pub deferred_count: u64,
    /// How many of `deferred_count` were deferred below feature level 10, when gateways also deferred failed
    /// messages.
    pub old_deferral_count: u64,
    /// Whether the queue has a message that any consumer could get.
    pub has_offered: bool,
    /// Enqueue time of an old message that waits for a consumer or, if none waits, of the oldest message.
    pub waiting_since_ms: Option<TimestampMs>,
    /// Attached consumers, plus consumers without a stream that hold messages or recently did.
    pub consumer_count: usize,
    /// The number of ordering groups that have messages.
    pub group_count: u64,
    /// The number of recurring schedules.
    pub schedule_count: usize,
    /// Maximum number of messages. A subscription reports its topic's limit, because the topic is full when
    /// one of its subscriptions is.
    pub length_max: u64,
    /// Maximum payload bytes. A subscription reports its topic's limit.
    pub bytes_max: u64,
    /// Maximum number of messages that wait for a consumer; 0 = no limit.
    pub ready_max: u64,
    /// Maximum body bytes of the messages that wait for a consumer; 0 = no limit.
    pub ready_bytes_max: u64,
    /// The bytes that count towards `ready_bytes_max`; 0 if there is no such limit.
    pub ready_bytes: u64,
    /// Whether a full queue evicts its oldest messages instead of rejecting sends.
    pub drops_oldest: bool,
    /// Name of the dead-letter target; empty = none.
    pub dead_letter: &'a str,
    /// The queue's traits.
    pub traits: Traits,
    /// The `parts` setting: the number of parts of a partitioned queue.
    pub parts: u32,
}

/// The load that a queue, topic, subscription or binding puts on its shard.
#[derive(Clone, Copy, Debug)]
pub struct QueueUsage {
    /// The uid of the queue.
    pub uid: QueueUid,
    /// Messages ever sent to the queue, plus messages ever acknowledged.
    pub operations_total: u64,
    /// Stored payload bytes. A subscription reports 0, because its topic stores the payloads.
    pub bytes: u64,
}

impl Machine {
    /// The usage of up to `count` queues of any kind, in ascending order from the uid `first`.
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

    /// The activity of all queues, subscriptions and bindings, in ascending order from the uid `first`. Take
    /// only a few at a time: no entry can be applied while the machine is borrowed.
    pub fn queue_activity(&self, first: QueueUid) -> impl Iterator<Item = QueueActivity<'_>> + '_ {
        let later = self.queues.range(first..);
        later.map(|(uid, queue)| queue.activity(self.topic_of(queue), self.is_closed_or_moved(*uid)))
    }
}
