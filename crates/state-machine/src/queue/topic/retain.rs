//! Retention: a topic keeps its newest messages for a time or up to a size, even if all subscriptions have
//! settled them.
//!
//! This *retained tail* is all messages from `retained.from` on. Earlier messages stay only while a
//! subscription needs them, and only they count towards the topic's length and bytes. The tail has its own
//! bounds, and makes a topic reject a publish only if those are the highest possible.

use phalanx_levels::{Feature, Trait};

use super::Topic;
use crate::ids::{Sequence, TimestampMs};
use crate::limits::{
    BYTES_MAX, LENGTH_MAX, RETAIN_STEP_MS, RETAINED_FULL_BYTES, RETAINED_FULL_MESSAGES, TRIM_PER_ENTRY_MAX,
};
use crate::queue::Queue;
use crate::queue::store::messages::Slot;
use crate::reply::Rejection;

/// The end of the log that is kept.
#[derive(Clone, Copy, Debug)]
pub(super) struct RetainedTail {
    /// Where it begins.
    pub(super) from: Sequence,
    /// Messages in it.
    pub(super) count: u64,
    /// Their payload bytes.
    pub(super) bytes: u64,
}

impl RetainedTail {
    pub(super) fn starting_at(from: Sequence) -> Self {
        Self { from, count: 0, bytes: 0 }
    }
}

/// `value * numerator / denominator`, or `u64::MAX` if that is too large.
fn scale(value: u64, numerator: u64, denominator: u64) -> u64 {
    let scaled = u128::from(value) * u128::from(numerator) / u128::from(denominator.max(1));
    u64::try_from(scaled).unwrap_or(u64::MAX)
}

impl Queue {
    pub(super) fn retains(&self) -> bool {
        self.settings().retain_ms > 0 || self.settings().retain_bytes > 0 || self.has_kept_tombstones()
    }

    /// The first retained message, its payload bytes, and whether its retention is over.
    fn first_retained(&self, retained: &RetainedTail, now_ms: TimestampMs) -> Option<(Sequence, u32, bool)> {
        let (sequence, slot) = self.next_to_leave(retained)?;
        let is_old = self.retained_until(sequence, &slot).is_some_and(|until_ms| until_ms <= now_ms);
        Some((sequence, slot.payload_bytes, is_old || self.is_too_much(retained)))
    }

    /// The first retained message, unless it is a marker at the end of a compacted log. Readers know that
    /// they are at the end when they have the last message, so that stays for as long as a key would.
    fn next_to_leave(&self, retained: &RetainedTail) -> Option<(Sequence, Slot)> {
        let (sequence, slot) = self.messages.iter_from(retained.from).next()?;
        let is_last_marker = retained.count == 1 && self.has_kept_tombstones() && self.is_void(sequence);
        (!is_last_marker || sequence < self.log_row().retain_from).then_some((sequence, slot))
    }

    /// Whether the tail must shrink regardless of age. Every message costs memory, however small, so the
    /// topic's length limit also bounds the tail. So does a trim.
    fn is_too_much(&self, retained: &RetainedTail) -> bool {
        retained.bytes > self.settings().retain_bytes
            || retained.count > self.settings().length_max
            || (self.settings().retain_bytes == 0 && self.has_kept_tombstones())
            || retained.from < self.log_row().retain_from
    }

    /// Rejects a publish when retention is full at the highest bounds. Those stand for "no limit", as in
    /// Kafka and Pub/Sub, so they must not drop a message.
    #[inline]
    pub(in crate::queue) fn check_retention_room(&self, level: u32) -> Result<(), Rejection> {
        let Some(topic) = self.topic() else { return Ok(()) };
        let count = topic.retained.count;
        let bytes = topic.retained.bytes + topic.head_size().bytes;
        let is_full = count >= RETAINED_FULL_MESSAGES || bytes >= RETAINED_FULL_BYTES;
        if is_full && Feature::FullRetention.is_in(level) && self.has_no_chosen_bound(count) {
            let text = format!("{count} messages of {bytes} bytes are retained: lower the retention");
            return Err(Rejection::QueueFull(text));
        }
        Ok(())
    }

    /// Whether the topic's owner has chosen no lower bound. An owner who has set one expects drops at both
    /// bounds. The exception is an owner who can limit only the bytes.
    fn has_no_chosen_bound(&self, count: u64) -> bool {
        self.settings().length_max == LENGTH_MAX
            && (self.settings().retain_bytes == BYTES_MAX
                || (self.traits().has(Trait::LimitsOnlyBytes) && count >= RETAINED_FULL_MESSAGES))
    }

    /// See `LogView::retention_slack_ms`.
    pub(super) fn retention_slack_ms(&self, sequence: Sequence, now_ms: TimestampMs) -> u64 {
        let Some(retained) = self.topic().map(|topic| topic.retained) else { return 0 };
        let Some(slot) = self.messages.get(sequence).filter(|_| sequence >= retained.from) else { return 0 };
        let settings = self.settings();
        // A burst of writes can reach a limit on size or count at any time. Only the highest limits are safe,
        // because the topic then rejects the writes.
        if settings.retain_bytes != BYTES_MAX || settings.length_max != LENGTH_MAX {
            return 0;
        }
        if settings.retain_ms == 0 {
            return u64::MAX;
        }
        let share_ms = |passed: u64, all: u64| scale(settings.retain_ms / 2, passed, all);
        let bounds = self.log_bounds();
        let offset = self.messages.span_of(sequence).offset(sequence);
        let count_before = |end| self.published_count(retained.from..end);
        let records_before = |end| self.used_offset_count(bounds.first_offset..end);
        // Some readers take a fixed time for each message, and others for each of its records.
        let by_messages_ms = share_ms(count_before(sequence), count_before(self.messages.next_sequence()));
        let by_records_ms = share_ms(records_before(offset), records_before(bounds.end_offset));
        let age_ms = now_ms.saturating_sub(self.retained_since(sequence, &slot));
        by_messages_ms.min(by_records_ms).saturating_sub(age_ms)
    }

    /// The time from which the retention of a message counts.
    pub(super) fn retained_since(&self, sequence: Sequence, slot: &Slot) -> TimestampMs {
        slot.enqueued_ms.saturating_add(self.messages.span_of(sequence).extra_retention_ms)
    }

    fn retained_until(&self, sequence: Sequence, slot: &Slot) -> Option<TimestampMs> {
        let retain_ms = self.settings().retain_ms;
        // In a compacted topic this time only delays compaction, and `key_ttl_ms` deletes.
        let since_ms = if self.is_compact() {
            self.compacted_since(sequence, slot.enqueued_ms)?
        } else {
            self.retained_since(sequence, slot)
        };
        (retain_ms > 0).then(|| since_ms.saturating_add(retain_ms))
    }

    /// Ends the retention of messages that are too old or too many. Looks at no more than
    /// [`TRIM_PER_ENTRY_MAX`] messages and `more`.
    pub(crate) fn retain(&mut self, now_ms: TimestampMs, more: usize) {
        let steps_max = TRIM_PER_ENTRY_MAX + more;
        if self.is_compact() {
            self.retain_compacted(now_ms, steps_max);
        } else {
            self.retain_tail(now_ms, steps_max);
        }
    }

    pub(super) fn retain_tail(&mut self, now_ms: TimestampMs, steps_max: usize) {
        let Some(topic) = self.topic() else { return };
        let mut retained = topic.retained;
        if self.retains() {
            for _ in 0..steps_max {
                match self.first_retained(&retained, now_ms) {
                    Some((sequence, bytes, true)) => {
                        retained.from = sequence + 1;
                        retained.count -= 1;
                        retained.bytes -= u64::from(bytes);
                    }
                    Some(_) | None => break,
                }
            }
        } else {
            retained = RetainedTail::starting_at(self.messages.next_sequence());
        }
        if let Some(topic) = self.topic_mut() {
            topic.retained = retained;
        }
    }

    /// When the retention of a message ends: in steps, so that it causes few ticks.
    pub(in crate::queue) fn retain_due_ms(&self) -> Option<TimestampMs> {
        self.topic()?;
        let due = [self.tail_due_ms(), self.keys_due_ms()];
        let due_ms = due.into_iter().flatten().min()?;
        Some(due_ms.div_ceil(RETAIN_STEP_MS).saturating_mul(RETAIN_STEP_MS))
    }

    fn tail_due_ms(&self) -> Option<TimestampMs> {
        let retained = self.topic()?.retained;
        let (sequence, slot) = self.next_to_leave(&retained)?;
        if self.is_too_much(&retained) {
            return Some(0);
        }
        self.retained_until(sequence, &slot)
    }

    /// Messages and payload bytes that count in the limits of the queue.
    pub(in crate::queue) fn usage(&self) -> (u64, u64) {
        let (count, bytes) = self.topic().map_or((0, 0), |topic| {
            let head = topic.head_size();
            (head.count + topic.retained.count, head.bytes + topic.retained.bytes)
        });
        (self.messages.len() - count, self.messages.bytes() - bytes)
    }

    /// After a load: counts what is retained.
    pub(in crate::queue) fn count_retained(&mut self) {
        let Some(Topic { retained, .. }) = self.topic() else { return };
        let mut counted = RetainedTail::starting_at(retained.from);
        (counted.count, counted.bytes) = self.messages.size_from(counted.from);
        if let Some(topic) = self.topic_mut() {
            topic.retained = counted;
        }
    }

    /// Checks the invariants of this part: see [`crate::invariants::check`].
    pub(in crate::queue) fn check_retained(&self, topic: &Topic) -> Result<(), String> {
        let retained = topic.retained;
        let kept = self.messages.iter_from(retained.from).map(|(_, slot)| u64::from(slot.payload_bytes));
        let (count, bytes) = kept.fold((0, 0), |(count, sum), bytes| (count + 1, sum + bytes));
        if (count, bytes) != (retained.count, retained.bytes) {
            return Err(format!("{count} messages of {bytes} bytes are retained, counted {retained:?}"));
        }
        if retained.from > self.messages.next_sequence()
            || (!self.retains() && retained.from != self.messages.next_sequence())
        {
            return Err("more is retained than should be".into());
        }
        let all = self.messages.iter_from(topic.kept_from).count() as u64;
        if all == self.published_count(topic.kept_from..self.messages.next_sequence()) {
            Ok(())
        } else {
            Err("the log has a gap".into())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{NewMessage, PutQueue, QueueKind, QueueSettings, Send, TransferMessage};
    use crate::wall_clock::{ApplyTime, WallClock};

    #[test]
    fn with_a_limit_of_bytes_only_a_partition_of_kafka_refuses_messages() {
        for (name, is_refused) in [("events", false), ("events~0", true)] {
            let settings =
                QueueSettings { length_max: LENGTH_MAX, retain_bytes: 1 << 40, ..Default::default() };
            let kind = QueueKind::Topic.into();
            let put = PutQueue { uid: 1, name: name.into(), kind, settings, ..PutQueue::default() };
            let mut topic = Queue::new(&put);
            topic.topic_mut().unwrap().retained.count = RETAINED_FULL_MESSAGES;
            assert_eq!(topic.check_retention_room(10).is_err(), is_refused, "{name}");
        }
    }

    /// It sets the counts, since no test can store so much.
    #[test]
    fn a_topic_without_limits_refuses_messages_before_it_would_drop_any() {
        for (length_max, retain_bytes, count, bytes, level, is_refused) in [
            (LENGTH_MAX, BYTES_MAX, RETAINED_FULL_MESSAGES - 1, RETAINED_FULL_BYTES - 1, 10, false),
            (LENGTH_MAX, BYTES_MAX, RETAINED_FULL_MESSAGES, 0, 10, true),
            (LENGTH_MAX, BYTES_MAX, 1, RETAINED_FULL_BYTES, 10, true),
            (LENGTH_MAX, BYTES_MAX, RETAINED_FULL_MESSAGES, RETAINED_FULL_BYTES, 9, false),
            (LENGTH_MAX - 1, BYTES_MAX - 1, RETAINED_FULL_MESSAGES, RETAINED_FULL_BYTES, 10, false),
        ] {
            let settings = QueueSettings { length_max, retain_bytes, ..QueueSettings::default() };
            let put = PutQueue { uid: 1, kind: QueueKind::Topic.into(), settings, ..PutQueue::default() };
            let mut topic = Queue::new(&put);
            let retained = RetainedTail { from: 1, count, bytes };
            topic.topic_mut().unwrap().retained = retained;
            assert!(!topic.is_too_much(&retained));
            assert_eq!(topic.check_retention_room(level).is_err(), is_refused, "{retained:?} at {level}");
            if is_refused {
                let now = ApplyTime { ms: 0, wall: WallClock::default(), level, memory_bytes_max: 0 };
                let send = Send { uid: 1, messages: vec![NewMessage::default()], ..Send::default() };
                assert!(matches!(topic.plan(&send, now), Err(Rejection::QueueFull(_))));
                let letters = [TransferMessage { sequence: 1, ..TransferMessage::default() }];
                let room = topic.transfer_room(&topic, 2, &letters, true, level);
                assert!(matches!(room, Some(Err(Rejection::QueueFull(_)))));
            }
        }
    }
}
