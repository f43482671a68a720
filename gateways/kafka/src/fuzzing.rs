//! The checks that `phalanx-decoders` and `fuzz/` run with arbitrary bytes.

use bytes::Bytes;
use phalanx_kafka_records::{MessageFormat, MessageSetWriter, RecordBatch, from_message_set, to_message};

use crate::codec::{DecodeError, RequestHeader};

/// Decodes a request without its length, and returns whether it was accepted.
///
/// # Panics
/// If a request changes when it is encoded and decoded again.
#[must_use]
pub fn request(data: &[u8]) -> bool {
    let recode = |frame: Bytes| -> Result<Bytes, DecodeError> {
        let (header, body) = RequestHeader::decode(frame)?;
        if !header.key.versions().contains(&header.version) {
            return Err(DecodeError("unknown version"));
        }
        Ok(header.key.recode(header.version, body)?.slice(4..))
    };
    let Ok(written) = recode(Bytes::copy_from_slice(data)) else { return false };
    assert_eq!(recode(written.clone()), Ok(written));
    true
}

/// Decodes a message set, or a record batch regardless of its checksum, and returns whether it was accepted.
///
/// # Panics
/// If a batch that was accepted does not have the records that it claims.
#[must_use]
pub fn batch(data: &[u8]) -> bool {
    const SMALL_BYTES: usize = 256;
    let mut data = Bytes::copy_from_slice(data);
    let batch =
        from_message_set(data.clone(), crate::limits::MIB).or_else(|_| RecordBatch::split_from(&mut data));
    let Ok(batch) = batch else { return false };
    let _ = RecordBatch::accept(batch.bytes().clone());
    let summary = batch.summarize();
    let small = batch.summarize_within(SMALL_BYTES);
    assert!(small.is_none_or(|small| small.is_ok() == summary.is_ok()), "a limit changed the verdict");
    let Ok(summary) = summary else { return false };
    if summary.opened_bytes <= crate::limits::MIB {
        let records = batch.records().expect("the batch was checked");
        assert_eq!(records.len(), batch.count() as usize);
        records.iter().for_each(|(_, record)| drop(to_message(record, true)));
        let writer = MessageSetWriter::new(MessageFormat::WithTime, i64::MIN, usize::MAX);
        let set = writer.convert(batch.bytes().clone()).expect("the batch was checked");
        assert_eq!(from_message_set(set.into(), 0).map_or(0, |again| again.count()), batch.count());
    }
    true
}
