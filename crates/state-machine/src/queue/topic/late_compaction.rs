//! A topic whose compaction was turned on after it already had messages.
//!
//! Those messages are its *uncompacted head*. One of them may hold many keys that only its readers know, so
//! none is replaced. They are removed only as keys are: by age, by size or by a trim. Tombstones stay as long
//! as the head does, or a reader would get a deleted key from the head. Like the retained tail, the head is a
//! range without reference counts, and does not count towards the topic's limits.

use std::ops::Range;

use super::Topic;
use super::compact::LatestByKey;
use super::retain::RetainedTail;
use crate::digest;
use crate::ids::Sequence;
use crate::invariants::ensure;
use crate::queue::Queue;

/// What the uncompacted head holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct HeadSize {
    pub(super) count: u64,
    /// The payload bytes of its messages.
    pub(super) bytes: u64,
}

impl Topic {
    pub(super) fn uncompacted_head(&self) -> Range<Sequence> {
        self.log.as_ref().map_or(0..0, |log| log.row.keys_from..log.row.compacted_from)
    }

    pub(super) fn head_size(&self) -> HeadSize {
        self.compact.as_ref().map(|compact| compact.head).unwrap_or_default()
    }
}

impl Queue {
    pub(super) fn is_compacted_late(&self) -> bool {
        self.log_row().compacted_from != 0
    }

    pub(super) fn is_in_uncompacted_head(&self, sequence: Sequence) -> bool {
        self.topic().is_some_and(|topic| topic.uncompacted_head().contains(&sequence))
    }

    /// Whether the newest message of a key may be in the head, where nobody can find it.
    pub(super) fn may_be_in_head(&self, key: &[u8]) -> bool {
        let group = self.messages.groups().find(key, digest::bytes(key));
        self.topic().is_some_and(|topic| !topic.uncompacted_head().is_empty())
            && group.and_then(|group| self.latest_of(group)).is_none()
    }

    /// Turns compaction on, if this is a topic without it.
    pub(crate) fn begin_compaction(&mut self) {
        if self.is_compact() {
            return;
        }
        let first = self.kept_from().max(self.log_row().retain_from);
        let end = self.messages.next_sequence();
        let first_offset = self.log_bounds().first_offset;
        let head = HeadSize { count: self.published_count(first..end), bytes: self.bytes_from(first) };
        let Some(topic) = self.topic_mut() else { return };
        topic.compact.insert(LatestByKey::default()).head = head;
        topic.retained = RetainedTail::starting_at(end);
        let row = &mut topic.log.get_or_insert_default().row;
        row.start_offset = first_offset;
        row.retain_from = first;
        row.keys_from = first;
        row.compacted_from = end;
        row.tombstones_from = end;
        self.definition.turn_on_compaction();
    }

    /// Releases a message that the start of the head has just passed.
    pub(super) fn release_from_head(&mut self, sequence: Sequence) {
        let bytes = self.bytes_of(sequence);
        let Some(topic) = self.topic_mut() else { return };
        let Some(compact) = &mut topic.compact else { return };
        compact.head.count -= 1;
        compact.head.bytes -= u64::from(bytes);
        if sequence < topic.trimmed_to && !topic.is_held(sequence) {
            self.discard(sequence);
        }
    }

    pub(super) fn measure_head(&self) -> HeadSize {
        let head = self.topic().map_or(0..0, Topic::uncompacted_head);
        let mut size = HeadSize::default();
        for (_, slot) in self.messages.iter_from(head.start).take_while(|(at, _)| *at < head.end) {
            size.count += 1;
            size.bytes += u64::from(slot.payload_bytes);
        }
        size
    }

    /// Checks the invariants of this part: see [`crate::invariants::check`].
    pub(super) fn check_head(&self, topic: &Topic) -> Result<(), String> {
        let head = topic.uncompacted_head();
        let size = self.measure_head();
        ensure(size == topic.head_size(), "the uncompacted head is miscounted")?;
        ensure(size.count == self.published_count(head), "the uncompacted head has a gap")
    }
}
