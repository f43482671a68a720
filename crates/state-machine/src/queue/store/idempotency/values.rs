//! The values that are remembered under an id: the original of a deduplication id, the result of a send, and
//! the tokens of a receive. Each has a packed form for memory, and a stored form for checkpoints.

use prost::Message as _;

use super::id_log::{IdEntry, Numbers};
use super::producers::RecordedResult;
use crate::digest;
use crate::ids::{Id128, Sequence, TimestampMs, Token};
use crate::limits::{ID_BYTES, RECEIVE_ID_BYTES};
use crate::rows::{IdWindowValue, SendResultRow};

pub(super) trait WindowValue: Sized {
    /// The bytes that an entry counts towards the limits, in addition to its [`IdEntry::extra`].
    const ENTRY_BYTES: u64 = ID_BYTES;
    /// Packs the value into the numbers and the extra bytes of an entry.
    fn pack(&self) -> (Numbers, Vec<u8>);
    fn unpack(entry: IdEntry<'_>) -> Self;
    /// The hash of an entry's value, for the digest.
    fn hash(entry: IdEntry<'_>) -> u64;
    /// Converts the value to its stored form.
    fn to_row(&self) -> IdWindowValue;
    /// Reads the stored form; `None` if it is invalid.
    fn from_row(row: IdWindowValue) -> Option<Self>;
}

/// How long a deduplication id counts. The numbers are stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::queue) enum IdRetention {
    #[default]
    Window = 0,
    /// While its message waits or is in flight, regardless of the window.
    WhileQueued = 1,
    /// For the window, and after it while it is among the last [`crate::limits::DEDUP_RECENT_IDS`] of its
    /// scope.
    Recent = 2,
}

impl IdRetention {
    fn from_stored(number: u64) -> Option<Self> {
        [Self::Window, Self::WhileQueued, Self::Recent].into_iter().find(|one| *one as u64 == number)
    }
}

/// The message that was first sent with a deduplication id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queue) struct Original {
    pub(in crate::queue) sequence: Sequence,
    pub(in crate::queue) retention: IdRetention,
    /// When a relayed message was first sent; 0 if it was not relayed. See [`IdWindowValue::sent_ms`].
    pub(in crate::queue) sent_ms: TimestampMs,
    /// Hash of the scope or the ordering group in which the id counts: see [`IdWindowValue::scope`].
    pub(in crate::queue) scope: u32,
    /// How many recent ids its scope had before: see [`IdWindowValue::number_in_scope`].
    pub(in crate::queue) number_in_scope: u32,
}

impl Original {
    pub(in crate::queue) fn plain(sequence: Sequence) -> Self {
        Self { sequence, retention: IdRetention::Window, sent_ms: 0, scope: 0, number_in_scope: 0 }
    }
}

impl WindowValue for Original {
    fn pack(&self) -> (Numbers, Vec<u8>) {
        let scoped = (u64::from(self.scope) << 32) | u64::from(self.number_in_scope);
        ([self.sequence, self.retention as u64, self.sent_ms, scoped], Vec::new())
    }
    fn unpack(entry: IdEntry<'_>) -> Self {
        let [sequence, retention, sent_ms, scoped] = entry.numbers;
        Self {
            sequence,
            retention: IdRetention::from_stored(retention).unwrap_or_default(),
            sent_ms,
            scope: (scoped >> 32) as u32,
            number_in_scope: scoped as u32,
        }
    }
    fn hash(entry: IdEntry<'_>) -> u64 {
        entry.numbers[0].wrapping_add(digest::words_if_used(14, &entry.numbers[1..]))
    }
    fn to_row(&self) -> IdWindowValue {
        IdWindowValue {
            first: self.sequence,
            retention: self.retention as u64,
            sent_ms: self.sent_ms,
            scope: self.scope,
            number_in_scope: self.number_in_scope,
            ..IdWindowValue::default()
        }
    }
    fn from_row(row: IdWindowValue) -> Option<Self> {
        Some(Self {
            sequence: row.first,
            retention: IdRetention::from_stored(row.retention)?,
            sent_ms: row.sent_ms,
            scope: row.scope,
            number_in_scope: row.number_in_scope,
        })
    }
}

/// The result of a send without a producer, of an append, or of a transaction.
impl WindowValue for RecordedResult {
    fn pack(&self) -> (Numbers, Vec<u8>) {
        match self {
            Self::Sent(first, count) => ([*first, u64::from(*count), 0, 0], Vec::new()),
            // Such a row always has a field set, so its encoding is never empty. `unpack` relies on that to
            // tell the variants apart.
            Self::Other(row) => (Numbers::default(), row.encode_to_vec()),
        }
    }
    fn unpack(entry: IdEntry<'_>) -> Self {
        let [first, count, ..] = entry.numbers;
        match entry.extra {
            [] => Self::Sent(first, count as u32),
            row => Self::Other(Box::new(SendResultRow::decode(row).expect("`pack` has encoded it"))),
        }
    }
    fn hash(entry: IdEntry<'_>) -> u64 {
        match entry.extra {
            [] => Self::unpack(entry).hash(),
            row => digest::bytes(row),
        }
    }
    fn to_row(&self) -> IdWindowValue {
        IdWindowValue { result: Some(self.row()), ..IdWindowValue::default() }
    }
    fn from_row(row: IdWindowValue) -> Option<Self> {
        row.result.map(Self::of_row)
    }
}

/// The tokens that a receive got: `first..first + count`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::queue) struct RememberedReceive {
    pub(in crate::queue) consumer: Id128,
    pub(in crate::queue) first: Token,
    pub(in crate::queue) count: u32,
}

impl WindowValue for RememberedReceive {
    const ENTRY_BYTES: u64 = RECEIVE_ID_BYTES;
    fn pack(&self) -> (Numbers, Vec<u8>) {
        ([self.consumer.hi, self.consumer.lo, self.first, u64::from(self.count)], Vec::new())
    }
    fn unpack(entry: IdEntry<'_>) -> Self {
        let [hi, lo, first, count] = entry.numbers;
        Self { consumer: Id128 { hi, lo }, first, count: count as u32 }
    }
    fn hash(entry: IdEntry<'_>) -> u64 {
        digest::words(13, &entry.numbers)
    }
    fn to_row(&self) -> IdWindowValue {
        IdWindowValue {
            first: self.first,
            count: self.count,
            consumer: Some(self.consumer),
            ..IdWindowValue::default()
        }
    }
    fn from_row(row: IdWindowValue) -> Option<Self> {
        Some(Self { consumer: row.consumer?, first: row.first, count: row.count })
    }
}
