//! Parses and builds record batches.
//!
//! A batch's CRC does not cover its base offset and leader epoch, so a stored batch can be served to
//! consumers without recomputing it.

use std::ops::{ControlFlow, RangeInclusive};

use bytes::{Buf as _, BufMut as _, Bytes};

use crate::compression::{GZIP, OPENED_BYTES_MAX, ZSTD, decompress, gzip};
use crate::error::BatchError;
use crate::message::fits_message;
use crate::record::{Record, RecordView, write_bytes};

/// The content type of a message whose body is a whole record batch.
pub const CONTENT_TYPE: &str = "application/x-kafka-batch";

// Byte offsets of the header's fields, named as in Kafka's specification.
const BATCH_LENGTH: usize = 8;
const PARTITION_LEADER_EPOCH: usize = 12;
pub(crate) const MAGIC: usize = 16;
const CRC: usize = 17;
const ATTRIBUTES: usize = 21;
const LAST_OFFSET_DELTA: usize = 23;
const BASE_TIMESTAMP: usize = 27;
const MAX_TIMESTAMP: usize = 35;
const PRODUCER_ID: usize = 43;
const PRODUCER_EPOCH: usize = 51;
const BASE_SEQUENCE: usize = 53;
const RECORDS_COUNT: usize = 57;
const RECORDS: usize = 61;

// Bits of the `attributes` field.
pub(crate) const CODEC: i16 = 0b111;
pub(crate) const HAS_APPEND_TIME: i16 = 1 << 3;
const IS_TRANSACTIONAL: i16 = 1 << 4;
const IS_CONTROL: i16 = 1 << 5;

/// An encoded record batch whose length matches its header.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordBatch(Bytes);

/// The producer id, epoch and sequence number with which an idempotent producer has stamped a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerStamp {
    /// The producer id (`producerId`).
    pub id: i64,
    /// The producer epoch (`producerEpoch`). A higher epoch fences the lower ones.
    pub epoch: i16,
    /// The sequence number of the first record among the producer's records for this partition
    /// (`baseSequence`).
    pub sequence: i32,
    /// Whether the batch belongs to a transaction.
    pub is_transactional: bool,
}

/// Facts about a batch that are found by reading all its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchSummary {
    /// The highest timestamp of any record. Not all clients write it into the header.
    pub highest_time_ms: i64,
    /// The uncompressed size of the records, in bytes.
    pub opened_bytes: usize,
    /// The total number of headers in all records.
    pub header_count: usize,
    /// Whether every record has a key.
    pub has_keys: bool,
    /// Whether the key and headers of every record fit into a Phalanx message.
    pub fits_messages: bool,
}

impl RecordBatch {
    /// Splits the first batch off `input`, without validating its CRC or records.
    ///
    /// # Errors
    /// Returns an error if the batch is truncated or is not in version 2.
    pub fn split_from(input: &mut Bytes) -> Result<Self, BatchError> {
        let batch = Self(input.clone());
        if input.len() > MAGIC && input[MAGIC] != 2 {
            return Err(invalid("only record batches of version 2 are accepted"));
        }
        let length = (input.len() >= RECORDS).then(|| u32::from_be_bytes(batch.field(BATCH_LENGTH)) as usize);
        match length.map(|length| length + PARTITION_LEADER_EPOCH) {
            Some(length) if (RECORDS..=input.len()).contains(&length) => Ok(Self(input.split_to(length))),
            _ => Err(BatchError::Corrupt("the length of the batch does not match its header")),
        }
    }

    /// Parses the single batch that a producer has sent for one partition, and validates its header and CRC.
    ///
    /// # Errors
    /// Returns [`BatchError::Corrupt`] if the length or CRC is wrong, and [`BatchError::Invalid`] if the
    /// header is invalid or more bytes follow the batch.
    pub fn accept(mut input: Bytes) -> Result<Self, BatchError> {
        let batch = Self::split_from(&mut input)?;
        if !input.is_empty() {
            return Err(invalid("a request must have one batch for each partition"));
        }
        if u32::from_be_bytes(batch.field(CRC)) != crc32c::crc32c(&batch.0[ATTRIBUTES..]) {
            return Err(BatchError::Corrupt("the batch does not match its checksum"));
        }
        let last_delta = i32::from_be_bytes(batch.field(LAST_OFFSET_DELTA));
        if last_delta < 0 || i64::from(last_delta) + 1 != i64::from(batch.count()) {
            return Err(invalid("the number of records does not match the last offset"));
        }
        if batch.attributes() & IS_CONTROL != 0 {
            return Err(invalid("clients must not write control records"));
        }
        match batch.producer() {
            Some(stamp) if stamp.epoch < 0 || stamp.sequence < 0 => {
                Err(invalid("the epoch or sequence is negative"))
            }
            None if batch.attributes() & IS_TRANSACTIONAL != 0 => {
                Err(invalid("a transaction needs a producer id"))
            }
            _ => Ok(batch),
        }
    }

    /// Returns the encoded batch.
    #[must_use]
    pub fn bytes(&self) -> &Bytes {
        &self.0
    }

    /// Returns the number of records according to the header.
    #[must_use]
    pub fn count(&self) -> u32 {
        u32::from_be_bytes(self.field(RECORDS_COUNT))
    }

    /// Returns the base offset, to which the records' offset deltas are relative.
    #[must_use]
    pub fn base_offset(&self) -> i64 {
        i64::from_be_bytes(self.field(0))
    }

    /// Returns the producer's stamp, or `None` if the producer is not idempotent.
    #[must_use]
    pub fn producer(&self) -> Option<ProducerStamp> {
        let id = i64::from_be_bytes(self.field(PRODUCER_ID));
        (id >= 0).then(|| ProducerStamp {
            id,
            epoch: i16::from_be_bytes(self.field(PRODUCER_EPOCH)),
            sequence: i32::from_be_bytes(self.field(BASE_SEQUENCE)),
            is_transactional: self.attributes() & IS_TRANSACTIONAL != 0,
        })
    }

    /// Returns `true` if the timestamp type is `LogAppendTime`, that is, a broker assigned the timestamp.
    #[must_use]
    pub fn has_append_time(&self) -> bool {
        self.attributes() & HAS_APPEND_TIME != 0
    }

    /// Returns `true` if the records are compressed.
    #[must_use]
    pub fn is_compressed(&self) -> bool {
        self.attributes() & CODEC != 0
    }

    /// Validates that a produced batch has the records that its header claims, and summarises them. Consumers
    /// could not get past a batch that does not.
    ///
    /// # Errors
    /// Returns [`BatchError::Invalid`] if the records are malformed or do not match the header, and
    /// [`BatchError::TooLarge`] if they are too large after decompression.
    pub fn summarize(&self) -> Result<BatchSummary, BatchError> {
        self.summarize_opened(&self.open()?)
    }

    /// Summarises the batch like [`Self::summarize`] if that is cheap. Returns `None` if it would decompress
    /// more than `bytes_max`, or if the codec is zstd.
    #[must_use]
    pub fn summarize_within(&self, bytes_max: usize) -> Option<Result<BatchSummary, BatchError>> {
        if self.is_compressed() && (self.attributes() & CODEC == ZSTD || self.0.len() > bytes_max) {
            return None;
        }
        match self.open_within(bytes_max) {
            Err(BatchError::TooLarge) => None,
            opened => Some(opened.and_then(|opened| self.summarize_opened(&opened))),
        }
    }

    fn summarize_opened(&self, opened: &[u8]) -> Result<BatchSummary, BatchError> {
        let mut position = 0;
        let mut is_numbered = true;
        let mut summary = BatchSummary {
            highest_time_ms: i64::MIN,
            opened_bytes: opened.len(),
            header_count: 0,
            has_keys: true,
            fits_messages: true,
        };
        self.walk(opened, |view, time_ms| {
            is_numbered &= view.offset_delta == position;
            position += 1;
            summary.highest_time_ms = summary.highest_time_ms.max(time_ms);
            summary.header_count += view.header_count;
            summary.has_keys &= view.key.is_some();
            summary.fits_messages &= fits_message(view);
            ControlFlow::Continue(())
        })?;
        if is_numbered { Ok(summary) } else { Err(invalid("the offsets of the records have gaps")) }
    }

    /// Decodes all records, each with its offset delta from the base offset.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::summarize`].
    pub fn records(&self) -> Result<Vec<(i64, Record)>, BatchError> {
        let opened = self.open()?;
        let mut records = Vec::new();
        self.walk(&opened, |view, time_ms| {
            records.push((view.offset_delta, view.to_record(&opened, time_ms)));
            ControlFlow::Continue(())
        })?;
        Ok(records)
    }

    /// Decodes the records like [`Self::records`], but lazily. This saves memory, because a [`Record`] is
    /// many times larger than a small encoded record.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::summarize`].
    pub fn iter_records(&self) -> Result<impl Iterator<Item = (i64, Record)> + Send + use<>, BatchError> {
        let mut opened = self.open()?;
        self.walk(&opened, |_, _| ControlFlow::Continue(()))?;
        let time_ms_of = self.record_times();
        Ok(std::iter::from_fn(move || {
            let mut unread = &opened[..];
            let view = RecordView::read(&mut unread)?;
            let record = (view.offset_delta, view.to_record(&opened, time_ms_of(&view)));
            opened.advance(opened.len() - unread.len());
            Some(record)
        }))
    }

    /// Finds the first record with an offset delta of at least `from` and a timestamp of at least
    /// `wanted_ms`. Returns its offset delta and timestamp.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::summarize`].
    pub fn find_time(&self, from: i64, wanted_ms: i64) -> Result<Option<(i64, i64)>, BatchError> {
        let mut found = None;
        self.walk(&self.open()?, |view, time_ms| {
            if view.offset_delta < from || time_ms < wanted_ms {
                return ControlFlow::Continue(());
            }
            found = Some((view.offset_delta, time_ms));
            ControlFlow::Break(())
        })?;
        Ok(found)
    }

    /// Returns the first record timestamp that is outside `allowed`. Records without a timestamp are skipped.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::summarize`].
    pub fn find_time_outside(&self, allowed: &RangeInclusive<i64>) -> Result<Option<i64>, BatchError> {
        let mut found = None;
        self.walk(&self.open()?, |_, time_ms| {
            if time_ms == -1 || allowed.contains(&time_ms) {
                return ControlFlow::Continue(());
            }
            found = Some(time_ms);
            ControlFlow::Break(())
        })?;
        Ok(found)
    }

    /// Returns the offset deltas of the first `count_max` records that have no key.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::summarize`].
    pub fn find_keyless(&self, count_max: usize) -> Result<Vec<i32>, BatchError> {
        let mut found = Vec::new();
        self.walk(&self.open()?, |view, _| {
            if found.len() == count_max {
                return ControlFlow::Break(());
            }
            found.extend(view.key.is_none().then_some(view.offset_delta as i32));
            ControlFlow::Continue(())
        })?;
        Ok(found)
    }

    /// Returns a copy of the batch with the timestamp type `LogAppendTime`, so that all its records have the
    /// timestamp `time_ms`.
    #[must_use]
    pub fn with_append_time(&self, time_ms: i64) -> Self {
        let mut bytes = self.0.to_vec();
        (&mut bytes[ATTRIBUTES..]).put_i16(self.attributes() | HAS_APPEND_TIME);
        (&mut bytes[MAX_TIMESTAMP..]).put_i64(time_ms);
        seal(&mut bytes);
        Self(bytes.into())
    }

    /// Marks the batch as part of this producer's transaction.
    pub(crate) fn in_transaction(self, stamp: ProducerStamp) -> Self {
        if self.producer().is_some_and(|own| own.is_transactional && own.id == stamp.id) {
            return self;
        }
        let mut bytes = self.0.to_vec();
        (&mut bytes[ATTRIBUTES..]).put_i16(self.attributes() | IS_TRANSACTIONAL);
        (&mut bytes[PRODUCER_ID..]).put_i64(stamp.id);
        (&mut bytes[PRODUCER_EPOCH..]).put_i16(stamp.epoch);
        seal(&mut bytes);
        Self(bytes.into())
    }

    /// Writes the header up to the magic byte, with the given base offset. Returns the rest of the batch,
    /// which is unchanged.
    pub(crate) fn write_start(&self, offset: u64, output: &mut Vec<u8>) -> Bytes {
        output.put_u64(offset);
        output.put_slice(&self.0[BATCH_LENGTH..PARTITION_LEADER_EPOCH]);
        // The leader epoch is always -1 (unknown), because clients ignore metadata with a lower epoch than
        // one that they have seen.
        output.put_i32(-1);
        self.0.slice(MAGIC..)
    }

    pub(crate) fn open(&self) -> Result<Bytes, BatchError> {
        self.open_within(OPENED_BYTES_MAX)
    }

    fn open_within(&self, bytes_max: usize) -> Result<Bytes, BatchError> {
        decompress(self.attributes() & CODEC, self.0.slice(RECORDS..), bytes_max)
    }

    pub(crate) fn walk(
        &self,
        mut opened: &[u8],
        mut each: impl FnMut(&RecordView<'_>, i64) -> ControlFlow<()>,
    ) -> Result<(), BatchError> {
        let time_ms_of = self.record_times();
        for _ in 0..self.count() {
            let view =
                RecordView::read(&mut opened).ok_or_else(|| invalid("a record is malformed or missing"))?;
            if each(&view, time_ms_of(&view)).is_break() {
                return Ok(());
            }
        }
        if opened.is_empty() {
            Ok(())
        } else {
            Err(invalid("the batch has more records than its header declares"))
        }
    }

    /// Returns a function that computes a record's timestamp, in milliseconds.
    pub(crate) fn record_times(&self) -> impl Fn(&RecordView<'_>) -> i64 + use<> {
        let base_time_ms = i64::from_be_bytes(self.field(BASE_TIMESTAMP));
        let append_time_ms = self.has_append_time().then(|| i64::from_be_bytes(self.field(MAX_TIMESTAMP)));
        move |view| append_time_ms.unwrap_or(base_time_ms.wrapping_add(view.time_delta_ms))
    }

    fn attributes(&self) -> i16 {
        i16::from_be_bytes(self.field(ATTRIBUTES))
    }

    fn field<const BYTES: usize>(&self, start: usize) -> [u8; BYTES] {
        *self.0[start..].first_chunk().expect("a batch has a whole header")
    }
}

/// Builds an uncompressed record batch.
#[derive(Debug)]
pub struct BatchBuilder {
    base_offset: u64,
    last_offset: u64,
    base_time_ms: Option<i64>,
    /// The timestamp of all records, if the timestamp type is `LogAppendTime`.
    pub(crate) append_time_ms: Option<i64>,
    /// The attribute bits that depend on neither the timestamp type nor the producer.
    attributes: i16,
    highest_time_ms: i64,
    count: u32,
    records: Vec<u8>,
    scratch: Vec<u8>,
}

impl BatchBuilder {
    /// Starts an empty batch with this base offset.
    #[must_use]
    pub fn new(base_offset: u64) -> Self {
        Self {
            base_offset,
            last_offset: base_offset,
            base_time_ms: None,
            append_time_ms: None,
            attributes: 0,
            highest_time_ms: -1,
            count: 0,
            records: Vec::new(),
            scratch: Vec::new(),
        }
    }

    /// Builds the control batch that commits or aborts a transaction.
    pub(crate) fn marker(offset: u64, time_ms: i64, commits: bool) -> Self {
        // The key is a version and the type. The value is a version and the epoch of the coordinator.
        let key = Bytes::from_static(if commits { &[0, 0, 0, 1] } else { &[0; 4] });
        let record =
            Record { time_ms, key: Some(key), value: Some(Bytes::from_static(&[0; 6])), headers: Vec::new() };
        let mut builder = Self { attributes: IS_CONTROL, ..Self::new(offset) };
        builder.push(offset, &record);
        builder
    }

    /// Compresses the records if the batch would be larger than this. No record may follow.
    pub(crate) fn compress_beyond(&mut self, bytes_max: usize) {
        if RECORDS + self.records.len() > bytes_max {
            self.records = gzip(&self.records);
            self.attributes |= GZIP;
        }
    }

    /// Whether the delta of this offset fits into the batch's 32-bit field.
    pub(crate) fn reaches(&self, offset: u64) -> bool {
        offset - self.base_offset <= i32::MAX as u64
    }

    /// Adds a record. Offsets must increase.
    pub fn push(&mut self, offset: u64, record: &Record) {
        let base_time_ms = *self.base_time_ms.get_or_insert(record.time_ms);
        self.scratch.clear();
        record.write(
            record.time_ms.wrapping_sub(base_time_ms),
            (offset - self.base_offset) as i64,
            &mut self.scratch,
        );
        write_bytes(Some(&self.scratch), &mut self.records);
        self.highest_time_ms = self.highest_time_ms.max(record.time_ms);
        self.last_offset = offset;
        self.count += 1;
    }

    /// Extends the batch's last offset towards `offset`, which tells consumers that there are no more records
    /// up to there.
    pub(crate) fn skip_to(&mut self, offset: u64) {
        self.last_offset = offset.min(self.base_offset + i32::MAX as u64);
    }

    /// Encodes the batch and appends it to `output`.
    pub fn finish(self, producer: Option<ProducerStamp>, output: &mut Vec<u8>) {
        let start = output.len();
        let stamp =
            producer.unwrap_or(ProducerStamp { id: -1, epoch: -1, sequence: -1, is_transactional: false });
        output.put_u64(self.base_offset);
        output.put_u32((RECORDS - PARTITION_LEADER_EPOCH + self.records.len()) as u32);
        output.put_i32(-1);
        output.put_u8(2);
        output.put_u32(0);
        let time_type = if self.append_time_ms.is_some() { HAS_APPEND_TIME } else { 0 };
        output
            .put_i16(self.attributes | time_type | if stamp.is_transactional { IS_TRANSACTIONAL } else { 0 });
        output.put_u32((self.last_offset - self.base_offset) as u32);
        output.put_i64(self.base_time_ms.unwrap_or(-1));
        output.put_i64(self.highest_time_ms);
        output.put_i64(stamp.id);
        output.put_i16(stamp.epoch);
        output.put_i32(stamp.sequence);
        output.put_u32(self.count);
        output.put_slice(&self.records);
        seal(&mut output[start..]);
    }
}

/// The record count in the batch header at the start of `bytes`.
pub(crate) fn claimed_count(bytes: &[u8]) -> Option<u32> {
    bytes.get(RECORDS_COUNT..)?.first_chunk().copied().map(u32::from_be_bytes)
}

fn seal(batch: &mut [u8]) {
    let checksum = crc32c::crc32c(&batch[ATTRIBUTES..]);
    (&mut batch[CRC..]).put_u32(checksum);
}

pub(crate) fn invalid(why: &str) -> BatchError {
    BatchError::Invalid(why.to_owned())
}
