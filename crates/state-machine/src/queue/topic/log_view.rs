//! Reads a topic by offsets, times and keys. Nothing here changes it.

use std::collections::BinaryHeap;

use crate::ids::{Offset, Sequence, TimestampMs};
use crate::limits::PEEK_STEPS_MAX;
use crate::queue::Queue;
use crate::queue::collections::seq_map::{chunk_of, first_in_chunk};
use crate::queue::store::messages::Slot;
use crate::reply::{LogBounds, Payload};
use crate::wall_clock::WallClock;

/// Most holes between the messages of one fetch. A payload that is read back keeps its whole page in memory,
/// and after compaction each may be on a page of its own.
const FETCH_HOLES_MAX: usize = 1024;

/// A topic as a log of records.
#[derive(Clone, Copy, Debug)]
pub struct LogView<'a> {
    pub(crate) topic: &'a Queue,
    pub(crate) wall: WallClock,
}

/// A message with its place among the records.
#[derive(Clone, Debug, PartialEq)]
pub struct OffsetMessage {
    /// Offset of its first record.
    pub offset: Offset,
    /// How many records it holds.
    pub records: u32,
    /// Its position among the messages.
    pub sequence: Sequence,
    /// The highest time of its records, if the sender gave one, ms.
    pub time_ms: Option<TimestampMs>,
    /// When it was published, time of day, ms.
    pub published_ms: TimestampMs,
    /// The payload, or where to read it.
    pub payload: Payload,
}

impl OffsetMessage {
    /// The time by which it is found.
    #[must_use]
    pub fn effective_time_ms(&self) -> TimestampMs {
        self.time_ms.unwrap_or(self.published_ms)
    }
}

impl LogView<'_> {
    /// Where the records begin and end.
    #[must_use]
    pub fn bounds(self) -> LogBounds {
        self.topic.log_bounds()
    }

    /// Whether the topic has reached its limit of messages or bytes.
    #[must_use]
    pub fn is_full(self) -> bool {
        let (length, bytes) = self.topic.usage();
        length >= self.topic.settings().length_max || bytes >= self.topic.settings().bytes_max
    }

    /// Whether the topic is compacted.
    #[must_use]
    pub fn is_compact(self) -> bool {
        self.topic.is_compact()
    }

    /// The messages from the one that holds `offset` on, and the offset at which to go on. They have at most
    /// `bytes_max` of payload, but one is always allowed. Takes at most [`PEEK_STEPS_MAX`] steps.
    #[must_use]
    pub fn fetch(self, offset: Offset, bytes_max: u64) -> (Vec<OffsetMessage>, Offset) {
        let (messages, bounds) = (&self.topic.messages, self.bounds());
        let from = messages.sequence_at(offset.max(bounds.first_offset));
        let (mut page, mut bytes, mut holes) = (Vec::<OffsetMessage>::new(), 0, 0);
        for (step, (sequence, slot)) in messages.iter_from(from).enumerate() {
            let is_readable = self.topic.is_readable(sequence);
            if is_readable {
                bytes += u64::from(slot.payload_bytes);
                holes += usize::from(page.last().is_some_and(|last| last.sequence + 1 < sequence));
            }
            if step == PEEK_STEPS_MAX || holes > FETCH_HOLES_MAX || (bytes > bytes_max && !page.is_empty()) {
                return (page, messages.span_of(sequence).offset(sequence));
            }
            page.extend(is_readable.then(|| self.message(sequence, slot)));
        }
        (page, bounds.end_offset)
    }

    /// Whether a fetch would still return one of these messages.
    #[must_use]
    pub fn has_any(self, sequences: &[Sequence]) -> bool {
        let first = self.first_sequence();
        let has = |sequence| self.topic.messages.get(sequence).is_some() && self.topic.is_readable(sequence);
        sequences.iter().any(|sequence| *sequence >= first && has(*sequence))
    }

    /// Whether [`Self::latest`] can tell: it does not know the messages from before a topic was compacted.
    #[must_use]
    pub fn knows_latest(self, key: &[u8]) -> bool {
        !self.topic.may_be_in_head(key)
    }

    /// The newest message of a key in a compacted topic; `None` if it has none, or was deleted.
    #[must_use]
    pub fn latest(self, key: &[u8]) -> Option<OffsetMessage> {
        let sequence = self.topic.latest_with_key(key)?;
        Some(self.message(sequence, self.topic.messages.get(sequence)?))
    }

    /// The first message with that time or a later one. Takes a step for each 64 messages before it.
    #[must_use]
    pub fn find_time(self, time_ms: TimestampMs) -> Option<OffsetMessage> {
        let first = self.first_sequence();
        let chunks =
            self.topic.messages.chunk_times(first, self.wall).filter(|(at_most, _)| *at_most >= time_ms);
        let mut candidates = chunks.flat_map(|(_, chunk)| self.messages_of_chunk(chunk, first));
        candidates.find(|message| message.effective_time_ms() >= time_ms)
    }

    /// The first message with the highest time. Takes a step for each 64 messages.
    #[must_use]
    pub fn find_highest_time(self) -> Option<OffsetMessage> {
        let first = self.first_sequence();
        let mut chunks: BinaryHeap<_> = self.topic.messages.chunk_times(first, self.wall).collect();
        let mut highest_ms = None;
        while let Some((_, chunk)) = chunks.pop().filter(|(at_most, _)| Some(*at_most) > highest_ms) {
            let times = self.messages_of_chunk(chunk, first).map(|message| message.effective_time_ms());
            highest_ms = highest_ms.max(times.max());
        }
        self.find_time(highest_ms?)
    }

    fn first_sequence(self) -> Sequence {
        self.topic.messages.sequence_at(self.bounds().first_offset)
    }

    /// The readable messages of a chunk, from `first` on.
    fn messages_of_chunk(self, chunk: u64, first: Sequence) -> impl Iterator<Item = OffsetMessage> {
        let messages = self.topic.messages.iter_from(first_in_chunk(chunk).max(first));
        messages
            .take_while(move |(sequence, _)| chunk_of(*sequence) == chunk)
            .filter(move |(sequence, _)| self.topic.is_readable(*sequence))
            .map(move |(sequence, slot)| self.message(sequence, slot))
    }

    fn message(self, sequence: Sequence, slot: Slot) -> OffsetMessage {
        let span = self.topic.messages.span_of(sequence);
        OffsetMessage {
            offset: span.offset(sequence),
            records: span.extra + 1,
            sequence,
            time_ms: span.time_ms,
            published_ms: self.wall.wall_ms(slot.enqueued_ms),
            payload: self.topic.messages.payload(sequence, &slot),
        }
    }
}
