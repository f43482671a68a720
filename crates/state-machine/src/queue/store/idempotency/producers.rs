//! Idempotent producers. Each numbers its sends from 1, so that a retry is recognised and never appended
//! twice.
//!
//! Only the sequence after the last one is accepted. The last 1,024 results are kept, including rejections,
//! and a retry gets its original result.
//!
//! An evicted producer gets `ProducerForgotten`. It cannot be mistaken for a new one, because its next
//! sequence is above 1. Only a retry of sequence 1 would look new, so no producer is evicted to make room
//! while it may still retry.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use prost::Message as _;

use crate::digest;
use crate::ids::{Id128, TimestampMs};
use crate::limits::{
    PRODUCER_BYTES, PRODUCER_DETAILS_BYTES, PRODUCER_IDLE_MS, PRODUCER_RESULT_BYTES, PRODUCER_RESULTS_MAX,
    PRODUCERS_PER_QUEUE_MAX,
};
use crate::queue::producers::ProducerUsage;
use crate::reply::{Rejection, Reply, Sent};
use crate::rows::SendResultRow;
use crate::wall_clock::ApplyTime;

/// The number of results in one checkpoint row (a *run*). Run `r` has the sequences from
/// `r * RESULTS_PER_ROW` on.
pub(super) const RESULTS_PER_ROW: u64 = 64;

/// The result of a send, without an allocation in the common case.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum RecordedResult {
    /// All messages were appended: the first sequence and the count.
    Sent(u64, u32),
    /// Any other result.
    Other(Box<SendResultRow>),
}

impl RecordedResult {
    pub(super) fn of(reply: &Reply) -> Option<Self> {
        match reply {
            Reply::Sent(sent) if sent.duplicates.is_empty() && sent.matched == 0 => {
                Some(Self::Sent(sent.first, sent.count))
            }
            Reply::Sent(_) | Reply::Transacted { .. } | Reply::Rejected(_) => {
                Some(Self::Other(Box::new(SendResultRow::from_reply(reply)?)))
            }
            _ => None,
        }
    }

    /// The reply to a retry.
    pub(super) fn repeated_reply(&self) -> Reply {
        match self {
            Self::Sent(first, count) => Reply::Sent(Sent {
                first: *first,
                count: *count,
                duplicates: Vec::new(),
                matched: 0,
                repeated: true,
            }),
            Self::Other(row) => row.repeated_reply(),
        }
    }

    pub(super) fn row(&self) -> SendResultRow {
        match self {
            Self::Sent(first, count) => {
                SendResultRow { first: *first, count: *count, ..SendResultRow::default() }
            }
            Self::Other(row) => (**row).clone(),
        }
    }

    pub(super) fn of_row(row: SendResultRow) -> Self {
        if row.is_plain() { Self::Sent(row.first, row.count) } else { Self::Other(Box::new(row)) }
    }

    pub(super) fn hash(&self) -> u64 {
        match self {
            Self::Sent(first, count) => digest::mix(*first, u64::from(*count)),
            Self::Other(row) => row.hash(),
        }
    }

    /// The memory that it counts as the result of a producer.
    fn bytes(&self) -> u64 {
        match self {
            Self::Sent(..) => PRODUCER_RESULT_BYTES,
            Self::Other(row) => PRODUCER_RESULT_BYTES + PRODUCER_DETAILS_BYTES + row.encoded_len() as u64,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Producer {
    /// The highest producer sequence that was accepted or permanently rejected.
    pub(super) last: u64,
    pub(super) active_ms: TimestampMs,
    /// The results of the sequences `last + 1 - results.len() ..= last`.
    pub(super) results: VecDeque<RecordedResult>,
    /// Whether the producer is listed in `Producers::dirty`.
    pub(super) in_dirty_list: bool,
    /// Results of sequences below this are in the checkpoint.
    pub(super) clean_below: u64,
    /// The numbers of the runs that have a checkpoint row.
    pub(super) rows: std::ops::Range<u64>,
    pub(super) written: bool,
}

impl Producer {
    pub(super) fn first_result(&self) -> u64 {
        self.last + 1 - self.results.len() as u64
    }

    /// The reply to a retry of `sequence`, or `Duplicate` if its result was evicted.
    fn repeated_reply(&self, sequence: u64) -> Reply {
        let position =
            sequence.checked_sub(self.first_result()).and_then(|position| usize::try_from(position).ok());
        let outcome = position.and_then(|position| self.results.get(position));
        outcome.map_or(Reply::Rejected(Rejection::Duplicate), RecordedResult::repeated_reply)
    }

    fn bytes(&self) -> u64 {
        PRODUCER_BYTES + self.results.iter().map(RecordedResult::bytes).sum::<u64>()
    }

    fn head_hash(&self, id: Id128) -> u64 {
        digest::words(4, &[id.hi, id.lo, self.last, self.active_ms])
    }

    fn result_hash(id: Id128, sequence: u64, outcome: &RecordedResult) -> u64 {
        digest::words(5, &[id.lo, sequence, outcome.hash()])
    }
}

#[derive(Debug, Default)]
pub(super) struct Producers {
    pub(super) by_id: BTreeMap<Id128, Producer>,
    /// The producers by the time of their last send, which is their eviction order.
    idle: BTreeSet<(TimestampMs, Id128)>,
    /// The memory that all producers count.
    bytes: u64,
    pub(super) hash_sum: u64,
    pub(super) dirty: Vec<Id128>,
    /// Evicted producers whose rows the next checkpoint must delete, with their run numbers.
    pub(super) removed: Vec<(Id128, std::ops::Range<u64>)>,
}

impl Producers {
    /// Frees the indexes, if they are empty.
    pub(super) fn shrink(&mut self) {
        if self.by_id.is_empty() {
            self.by_id = Default::default();
            self.idle = Default::default();
        }
    }

    pub(super) fn usage(&self) -> ProducerUsage {
        let idle_since_ms = self.idle.first().map(|(active_ms, _)| *active_ms);
        ProducerUsage { count: self.by_id.len(), bytes: self.bytes, idle_since_ms }
    }

    /// Checks a producer's sequence. `Ok` if the send is new and in order. Otherwise the reply: its
    /// remembered result, or a rejection.
    pub(super) fn check_sequence(&self, id: Id128, sequence: u64, now: ApplyTime) -> Result<(), Reply> {
        let invalid = |text: &str| Err(Reply::Rejected(Rejection::Invalid(text.into())));
        if sequence == 0 {
            return invalid("producer sequence must be at least 1");
        }
        let Some(producer) = self.remembered(id, now.ms) else {
            let no_room = |text| Reply::Rejected(Rejection::TooManyProducers(text));
            return match sequence {
                1 => self.usage().check_room(now).map_err(no_room),
                _ => Err(Reply::Rejected(Rejection::ProducerForgotten)),
            };
        };
        if sequence > producer.last {
            let expected = producer.last.saturating_add(1);
            return if sequence == expected {
                Ok(())
            } else {
                Err(Reply::Rejected(Rejection::SequenceGap { expected }))
            };
        }
        Err(producer.repeated_reply(sequence))
    }

    /// The reply that a producer's sequence got; `None` if the producer is unknown or has not used it.
    pub(super) fn recorded_reply(&self, id: Id128, sequence: u64, now_ms: TimestampMs) -> Option<Reply> {
        let producer = self.remembered(id, now_ms)?;
        (1..=producer.last).contains(&sequence).then(|| producer.repeated_reply(sequence))
    }

    /// The producer, unless it was idle for too long.
    fn remembered(&self, id: Id128, now_ms: TimestampMs) -> Option<&Producer> {
        let producer = self.by_id.get(&id)?;
        (now_ms.saturating_sub(producer.active_ms) < PRODUCER_IDLE_MS).then_some(producer)
    }

    /// Records the result of a sequence that [`Self::check_sequence`] accepted.
    pub(super) fn record(&mut self, id: Id128, sequence: u64, outcome: RecordedResult, now_ms: TimestampMs) {
        if sequence == 1 {
            self.remove(id); // An expired entry for this id may still be here.
            if self.by_id.len() >= PRODUCERS_PER_QUEUE_MAX
                && let Some((_, oldest)) = self.idle.first().copied()
            {
                self.remove(oldest);
            }
            let producer = Producer { active_ms: now_ms, ..Producer::default() };
            self.hash_sum = self.hash_sum.wrapping_add(producer.head_hash(id));
            self.bytes += producer.bytes();
            self.idle.insert((now_ms, id));
            self.by_id.insert(id, producer);
        }
        let Some(producer) = self.by_id.get_mut(&id) else { return };
        self.hash_sum = self.hash_sum.wrapping_sub(producer.head_hash(id));
        if producer.active_ms != now_ms {
            self.idle.remove(&(producer.active_ms, id));
            self.idle.insert((now_ms, id));
            producer.active_ms = now_ms;
        }
        // The oldest result goes first, because one more than the maximum would double the buffer.
        let oldest = producer.first_result();
        if producer.results.len() as u64 >= PRODUCER_RESULTS_MAX
            && let Some(evicted) = producer.results.pop_front()
        {
            self.hash_sum = self.hash_sum.wrapping_sub(Producer::result_hash(id, oldest, &evicted));
            self.bytes -= evicted.bytes();
        }
        producer.last = sequence;
        self.hash_sum = self.hash_sum.wrapping_add(producer.head_hash(id));
        self.hash_sum = self.hash_sum.wrapping_add(Producer::result_hash(id, sequence, &outcome));
        self.bytes += outcome.bytes();
        producer.results.push_back(outcome);
        if !producer.in_dirty_list {
            producer.in_dirty_list = true;
            self.dirty.push(id);
        }
    }

    /// Evicts producers that have been idle for `idle_ms`, at most `budget`, and decrements it for each.
    pub(super) fn forget(&mut self, now_ms: TimestampMs, idle_ms: u64, budget: &mut usize) {
        while *budget > 0
            && let Some((active_ms, id)) = self.idle.first().copied()
            && active_ms.saturating_add(idle_ms) <= now_ms
        {
            *budget -= 1;
            self.remove(id);
        }
    }

    /// When the longest-idle producer can be evicted.
    pub(super) fn due_ms(&self) -> Option<TimestampMs> {
        self.idle.first().map(|(active, _)| active.saturating_add(PRODUCER_IDLE_MS))
    }

    fn remove(&mut self, id: Id128) {
        let Some(producer) = self.by_id.remove(&id) else { return };
        self.idle.remove(&(producer.active_ms, id));
        self.hash_sum = self.hash_sum.wrapping_sub(Self::hash(id, &producer));
        self.bytes -= producer.bytes();
        if producer.written {
            self.removed.push((id, producer.rows));
        }
    }

    /// Frees one producer during teardown. Returns `false` if none was left.
    pub(super) fn pop(&mut self) -> bool {
        self.by_id.pop_first().is_some()
    }

    /// Adds a producer from a checkpoint.
    pub(super) fn load(&mut self, id: Id128, producer: Producer) {
        self.bytes += producer.bytes();
        self.idle.insert((producer.active_ms, id));
        self.hash_sum = self.hash_sum.wrapping_add(Self::hash(id, &producer));
        self.by_id.insert(id, producer);
    }

    fn hash(id: Id128, producer: &Producer) -> u64 {
        let results = (producer.first_result()..).zip(&producer.results);
        results.fold(producer.head_hash(id), |sum, (sequence, outcome)| {
            sum.wrapping_add(Producer::result_hash(id, sequence, outcome))
        })
    }

    /// Checks the index and recomputes the sum.
    pub(super) fn check(&self) -> Result<(), String> {
        let sum =
            self.by_id.iter().fold(0_u64, |sum, (id, producer)| sum.wrapping_add(Self::hash(*id, producer)));
        if sum != self.hash_sum || self.by_id.values().map(Producer::bytes).sum::<u64>() != self.bytes {
            return Err("sum of producers is wrong".into());
        }
        let idle: BTreeSet<_> = self.by_id.iter().map(|(id, producer)| (producer.active_ms, *id)).collect();
        if idle != self.idle {
            return Err("producers by idle time are wrong".into());
        }
        Ok(())
    }
}
