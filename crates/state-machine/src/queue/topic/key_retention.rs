//! How long a compacted topic keeps keys and tombstones: `key_ttl_ms`, `compacted_bytes` and `tombstone_ms`.
//!
//! Two cursors pass each message once. Compaction holds nothing before `keys_from`, and the log starts there,
//! so a slow reader learns that it has missed something. From `tombstones_from` up to the retained tail,
//! compaction also holds tombstones that are the only message of their key.

use std::ops::Range;

use crate::ids::{Sequence, TimestampMs};
use crate::queue::Queue;

/// The message at a cursor.
struct NextMessage {
    sequence: Sequence,
    group: u32,
    /// When the cursor passes it.
    due_ms: TimestampMs,
}

impl Queue {
    pub(super) fn has_expiring_keys(&self) -> bool {
        self.settings().key_ttl_ms > 0 || self.settings().compacted_bytes > 0
    }

    /// Whether the topic has ever kept tombstones. Once it has, messages leave the retained tail one by one,
    /// even without retention.
    pub(super) fn has_kept_tombstones(&self) -> bool {
        self.log_row().tombstones_from != 0
    }

    /// Whether a tombstone at this place is held although it is alone.
    pub(super) fn keeps_tombstone(&self, sequence: Sequence) -> bool {
        self.has_kept_tombstones() && (self.log_row().tombstones_from..self.tail_from()).contains(&sequence)
    }

    /// [`Self::retain`] of a compacted topic.
    pub(super) fn retain_compacted(&mut self, now_ms: TimestampMs, steps_max: usize) {
        let tail_from = self.tail_from();
        if self.settings().tombstone_ms > 0 && !self.has_kept_tombstones() {
            self.keep_tombstones_from(tail_from);
        }
        for _ in 0..steps_max {
            let Some(next) = self.next_to_expire().filter(|next| next.due_ms <= now_ms) else { break };
            self.expire_key(&next);
        }
        self.retain_tail(now_ms, steps_max);
        if !self.has_kept_tombstones() {
            return;
        }
        self.hold_tombstones(tail_from..self.tail_from());
        for _ in 0..steps_max {
            let Some(next) = self.next_to_outlast().filter(|next| next.due_ms <= now_ms) else { break };
            self.keep_tombstones_from(next.sequence + 1);
            self.release_lone_tombstone(next.group);
        }
    }

    /// When one of the cursors moves.
    pub(super) fn keys_due_ms(&self) -> Option<TimestampMs> {
        self.topic()?.compact.as_ref()?;
        [self.next_to_expire(), self.next_to_outlast()].into_iter().flatten().map(|next| next.due_ms).min()
    }

    pub(super) fn tail_from(&self) -> Sequence {
        self.topic().map_or(0, |topic| topic.retained.from)
    }

    fn next_to_expire(&self) -> Option<NextMessage> {
        let row = self.log_row();
        let settings = self.settings();
        if !self.has_expiring_keys() && row.retain_from == row.keys_from {
            return None;
        }
        let (sequence, slot) = self.messages.iter_from(row.keys_from).next()?;
        let compact = self.topic()?.compact.as_ref()?;
        let is_too_much = (1..compact.bytes + compact.head.bytes).contains(&settings.compacted_bytes);
        let due_ms = match settings.key_ttl_ms {
            _ if is_too_much || sequence < row.retain_from => 0,
            0 => return None,
            ttl_ms => self.retained_since(sequence, &slot).checked_add(ttl_ms)?,
        };
        Some(NextMessage { sequence, group: slot.group, due_ms })
    }

    fn expire_key(&mut self, &NextMessage { sequence, group, .. }: &NextMessage) {
        let span = self.messages.span_of(sequence);
        let end_offset = span.offset(sequence) + u64::from(span.extra) + 1;
        if let Some(log) = self.record_log_mut() {
            log.row.keys_from = sequence + 1;
            log.row.retain_from = log.row.retain_from.max(sequence + 1);
            log.row.start_offset = log.row.start_offset.max(end_offset);
        }
        if sequence < self.log_row().compacted_from {
            self.release_from_head(sequence);
        } else if self.is_latest(sequence) {
            self.set_latest(group, None);
            self.release(sequence);
        }
    }

    /// The next message that becomes older than `tombstone_ms`.
    fn next_to_outlast(&self) -> Option<NextMessage> {
        if !self.topic()?.uncompacted_head().is_empty() {
            return None;
        }
        let from = self.has_kept_tombstones().then(|| self.log_row().tombstones_from)?;
        let (sequence, slot) = self.messages.iter_from(from).next()?;
        let tombstone_ms = self.settings().tombstone_ms;
        // Readers know that they are at the end of the log when they have its last message.
        let stays_as_last = tombstone_ms > 0 && sequence + 1 == self.messages.next_sequence();
        let due_ms = self.compacted_since(sequence, slot.enqueued_ms)?.checked_add(tombstone_ms)?;
        (sequence < self.tail_from() && !stays_as_last).then_some(NextMessage {
            sequence,
            group: slot.group,
            due_ms,
        })
    }

    fn keep_tombstones_from(&mut self, sequence: Sequence) {
        if let Some(log) = self.record_log_mut() {
            log.row.tombstones_from = sequence;
        }
    }

    /// Holds the lone tombstones among messages that have just left the retained tail.
    fn hold_tombstones(&mut self, left: Range<Sequence>) {
        let mut next = self.past_gap(left.start.max(self.log_row().keys_from));
        while next < left.end {
            let sequence = next;
            next = self.past_gap(sequence + 1);
            let Some(slot) = self.messages.get(sequence).filter(|slot| slot.is_tombstone()) else { continue };
            if !self.is_hidden(sequence)
                && self.is_alone(slot.group)
                && self.set_latest(slot.group, Some(sequence)).is_none()
                && let Some(topic) = self.topic_mut()
            {
                topic.hold(sequence);
            }
        }
    }
}
