//! The read-only view of a topic as a log, searched by offset, time or key.

use std::collections::{BTreeSet, BinaryHeap};

use crate::command::Marker;
use crate::ids::{Offset, Sequence, TimestampMs};
use crate::limits::PEEK_STEPS_MAX;
use crate::queue::Queue;
use crate::queue::collections::seq_map::{chunk_of, first_in_chunk};
use crate::queue::store::messages::Slot;
use crate::reply::{LogBounds, Payload};
use crate::rows::LogTransactionRow;
use crate::wall_clock::WallClock;

/// Maximum number of holes between the messages of one fetch. A payload that is read back keeps its whole
/// page in memory, and after compaction each may be on a page of its own.
const FETCH_HOLES_MAX: usize = 1024;

/// A topic as a log of records.
#[derive(Clone, Copy, Debug)]
pub struct LogView<'a> {
    pub(crate) topic: &'a Queue,
    pub(crate) wall: WallClock,
    pub(crate) isolation: Isolation,
}

/// What a reader sees of transactions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Isolation {
    /// The messages before the first open transaction, without markers and aborted ones.
    Committed,
    /// All messages before the first open transaction.
    Stable,
    /// All messages.
    Uncommitted,
}

/// The transaction that a message belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageTransaction {
    /// Its producer.
    pub producer_id: u64,
    /// The epoch in which the message was appended.
    pub producer_epoch: u32,
    /// Whether the message ends the transaction.
    pub marker: Marker,
    /// The first offset of the transaction, if it was aborted.
    pub aborted_from: Option<Offset>,
}

/// What a topic remembers of a producer that numbers its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogProducer {
    /// The producer.
    pub id: u64,
    /// Its highest epoch.
    pub epoch: u32,
    /// The number that its next record must have; `None` if it has appended none in this epoch.
    pub next_number: Option<u32>,
    /// When it last appended, wall-clock time, ms.
    pub active_ms: TimestampMs,
    /// Its open transaction.
    pub open: Option<LogTransactionRow>,
}

/// A message with its place among the records.
#[derive(Clone, Debug, PartialEq)]
pub struct OffsetMessage {
    /// Offset of its first record.
    pub offset: Offset,
    /// How many records it holds.
    pub records: u32,
    /// The message's sequence.
    pub sequence: Sequence,
    /// The highest time of its records, if the sender gave one, ms.
    pub time_ms: Option<TimestampMs>,
    /// When it was published, wall-clock time, ms.
    pub published_ms: TimestampMs,
    /// The payload, or where to read it.
    pub payload: Payload,
    /// `None`: it was published outside of a transaction.
    pub transaction: Option<MessageTransaction>,
}

impl OffsetMessage {
    /// The time by which it is found.
    #[must_use]
    pub fn effective_time_ms(&self) -> TimestampMs {
        self.time_ms.unwrap_or(self.published_ms)
    }
}

impl LogView<'_> {
    /// The same log for a reader with this isolation.
    #[must_use]
    pub fn with_isolation(self, isolation: Isolation) -> Self {
        Self { isolation, ..self }
    }

    /// The offset of the first open transaction, or else the end. It is never before the first record.
    #[must_use]
    pub fn stable_offset(self) -> Offset {
        let LogBounds { first_offset, end_offset } = self.bounds();
        let first_open = self.topic.record_log().and_then(|log| log.transactions.open().next());
        first_open.map_or(end_offset, |(_, open)| open.first_offset.max(first_offset))
    }

    /// The offset from which the log has only markers, aborted messages and skipped offsets, if it ends with
    /// such. Takes at most [`PEEK_STEPS_MAX`] steps.
    #[must_use]
    pub fn hidden_from(self) -> Option<Offset> {
        let messages = &self.topic.messages;
        let last = messages.iter_down_from(messages.next_sequence()).take(PEEK_STEPS_MAX);
        let void = last.take_while(|(sequence, _)| self.topic.is_void(*sequence)).last();
        let end_offset = self.bounds().end_offset;
        let offset = void.map_or(end_offset, |(sequence, _)| messages.span_of(sequence).offset(sequence));
        Some(self.topic.before_gap(offset)).filter(|offset| *offset < end_offset)
    }

    /// Whether the last batch has announced a next part.
    #[must_use]
    pub fn is_continued(self) -> bool {
        self.topic.log_row().continued_by.is_some()
    }

    /// The producers that are remembered or have an open transaction, by id.
    #[must_use]
    pub fn producers(self) -> Vec<LogProducer> {
        let Some(log) = self.topic.record_log() else { return Vec::new() };
        let open = log.transactions.open().map(|(_, open)| open.producer_id);
        let ids: BTreeSet<u64> = log.producers.ids().chain(open).collect();
        let describe = |id| {
            let known = log.producers.get(id);
            LogProducer {
                id,
                epoch: known.map_or(0, |known| known.epoch),
                next_number: known.filter(|known| !known.has_no_records()).map(|known| known.next_number()),
                active_ms: known.map_or(0, |known| self.wall.wall_ms(known.active_ms)),
                open: log.transactions.open_of(id).map(|(_, open)| open),
            }
        };
        ids.into_iter().map(describe).collect()
    }

    /// Where the records begin and end, whatever the isolation is.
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

    /// The time for which a reader may be kept waiting at this message, ms.
    ///
    /// A reader that has passed a share of the retained messages, and of their records, may wait until its
    /// message has used that share of half the retention time. If it can read all retained messages within
    /// the retention time, it then still reaches each later one before that expires, even if all were written
    /// at once. A topic that drops messages at a limit on size or count has no slack. Nor has a compacted
    /// topic, because a late reader may miss tombstones.
    #[must_use]
    pub fn retention_slack_ms(self, sequence: Sequence, now_ms: TimestampMs) -> u64 {
        if self.is_compact() { 0 } else { self.topic.retention_slack_ms(sequence, now_ms) }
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
        let messages = &self.topic.messages;
        let bounds = self.bounds();
        let from = messages.sequence_at(offset.max(bounds.first_offset));
        let mut page = Vec::<OffsetMessage>::new();
        let mut bytes = 0;
        let mut holes = 0;
        let end = self.end_sequence();
        for (step, (sequence, slot)) in messages.iter_from(from).enumerate() {
            if sequence >= end {
                return (page, self.stable_offset().max(offset));
            }
            let is_readable = self.shows(sequence);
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
        let first = self.first_sequence(0);
        let has = |sequence| self.topic.messages.get(sequence).is_some() && self.shows(sequence);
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

    /// The first message from the offset `from` on with that time or a later one. Takes a step for each 64
    /// messages before it.
    #[must_use]
    pub fn find_time(self, from: Offset, time_ms: TimestampMs) -> Option<OffsetMessage> {
        let first = self.first_sequence(from);
        let chunks =
            self.topic.messages.chunk_times(first, self.wall).filter(|(at_most, _)| *at_most >= time_ms);
        let mut candidates = chunks.flat_map(|(_, chunk)| self.messages_of_chunk(chunk, first));
        candidates.find(|message| message.effective_time_ms() >= time_ms)
    }

    /// The first message with the highest time from the offset `from` on. Takes a step for each 64 messages.
    #[must_use]
    pub fn find_highest_time(self, from: Offset) -> Option<OffsetMessage> {
        let first = self.first_sequence(from);
        let mut chunks: BinaryHeap<_> = self.topic.messages.chunk_times(first, self.wall).collect();
        let mut highest_ms = None;
        while let Some((_, chunk)) = chunks.pop().filter(|(at_most, _)| Some(*at_most) > highest_ms) {
            let times = self.messages_of_chunk(chunk, first).map(|message| message.effective_time_ms());
            highest_ms = highest_ms.max(times.max());
        }
        self.find_time(from, highest_ms?)
    }

    fn first_sequence(self, from: Offset) -> Sequence {
        self.topic.messages.sequence_at(self.bounds().first_offset.max(from))
    }

    fn end_sequence(self) -> Sequence {
        match self.isolation {
            Isolation::Committed | Isolation::Stable => self.topic.stable_sequence(),
            Isolation::Uncommitted => Sequence::MAX,
        }
    }

    /// Whether the reader sees a live message before [`Self::end_sequence`].
    fn shows(self, sequence: Sequence) -> bool {
        match self.isolation {
            Isolation::Committed => self.topic.is_readable(sequence),
            Isolation::Stable | Isolation::Uncommitted => self.topic.is_in_log(sequence),
        }
    }

    /// The readable messages of a chunk, from `first` on.
    fn messages_of_chunk(self, chunk: u64, first: Sequence) -> impl Iterator<Item = OffsetMessage> {
        let messages = self.topic.messages.iter_from(first_in_chunk(chunk).max(first));
        messages
            .take_while(move |(sequence, _)| chunk_of(*sequence) == chunk && *sequence < self.end_sequence())
            .filter(move |(sequence, _)| self.shows(*sequence))
            .map(move |(sequence, slot)| self.message(sequence, slot))
    }

    fn message(self, sequence: Sequence, slot: Slot) -> OffsetMessage {
        let span = self.topic.messages.span_of(sequence);
        let transaction = (span.transaction != 0).then(|| {
            let row = self.topic.record_log().and_then(|log| log.transactions.get(span.transaction));
            MessageTransaction {
                producer_id: span.producer_id,
                producer_epoch: span.producer_epoch,
                marker: span.marker(),
                aborted_from: row.filter(|row| row.is_aborted).map(|row| row.first_offset),
            }
        });
        OffsetMessage {
            offset: span.offset(sequence),
            records: span.extra + 1,
            sequence,
            time_ms: span.time_ms,
            published_ms: self.wall.wall_ms(slot.enqueued_ms),
            payload: self.topic.messages.payload(sequence, &slot),
            transaction,
        }
    }
}
