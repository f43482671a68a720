//! Fuzz checks for the WAL's decoders. [`crate::fuzzing`] describes their contract.

use bytes::Bytes;

use super::batch::{self, BatchBuilder, BatchHeader, BatchKind, BatchRecord};
use super::head::{GroupLogState, Manifest};
use super::inventory::Inventory;
use super::record::{self, RecordHeader};
use crate::fuzzing::assert_round_trip;

/// Decodes a WAL batch twice: unchanged, and with the checksums of its header and first record corrected, so
/// that the fuzzer reaches the code behind the checksums.
pub fn wal_batch(data: &[u8]) -> bool {
    let accepted = read_batch(data);
    let mut sealed = data.to_vec();
    if seal(&mut sealed) {
        read_batch(&sealed);
    }
    accepted
}

/// Whether `bytes` begin with a valid batch.
fn read_batch(bytes: &[u8]) -> bool {
    let Some(header) = BatchHeader::decode(bytes, 0) else { return false };
    let mut found: Vec<(RecordHeader, &[u8])> = Vec::new();
    let mut steps = 0;
    for item in batch::records(bytes, 0, &header) {
        steps += 1;
        assert!(steps <= bytes.len(), "more records than bytes");
        if let BatchRecord::Valid { header, body, .. } = item {
            found.push((header, body));
        }
    }
    if !batch::is_intact(bytes, 0, &header) {
        return false;
    }
    let mut builder = BatchBuilder::default();
    builder.begin(header.incarnation, 0);
    for (record, body) in &found {
        builder.push(record, body);
    }
    builder.finish(header.kind, header.slot, header.incarnation, header.number);
    let again = builder.finished();
    let end = batch::HEADER_BYTES + header.content_bytes as usize;
    assert_eq!(BatchHeader::decode(again, 0), Some(header), "the header has changed");
    assert!(again[batch::HEADER_BYTES..end] == bytes[batch::HEADER_BYTES..end], "the records have changed");
    true
}

/// Corrects the checksums of the batch's header, and of its first record if there is one.
fn seal(bytes: &mut [u8]) -> bool {
    let mut builder = BatchBuilder::default();
    builder.begin(0, 0);
    builder.finish(BatchKind::Data, 0, 0, 0);
    let pattern = builder.finished();
    let magic = pattern[..4].to_vec();
    let version = pattern[4..6].to_vec();
    let Some(header) = bytes.get_mut(..batch::HEADER_BYTES) else { return false };
    header[..4].copy_from_slice(&magic);
    header[4..6].copy_from_slice(&version);
    header[6] = header[6] % 4 + 1;
    let incarnation = header[8..16].try_into().map_or(0, u64::from_le_bytes);
    let seed = record::CrcSeed::new(incarnation);
    let covered = batch::HEADER_BYTES - 4;
    let crc = seed.crc_at(0, &header[..covered]);
    header[covered..].copy_from_slice(&crc.to_le_bytes());
    let first = batch::HEADER_BYTES..batch::HEADER_BYTES + record::HEADER_BYTES;
    if let Some(first) = bytes.get_mut(first) {
        first[0] = first[0] % 10 + 1;
        let covered = record::HEADER_BYTES - 4;
        let crc = seed.crc_at(batch::HEADER_BYTES as u64, &first[..covered]);
        first[covered..].copy_from_slice(&crc.to_le_bytes());
    }
    true
}

/// Decodes the records of a segment's head: the manifest, and a group's state.
pub fn wal_head(data: &[u8]) -> bool {
    let manifest = Manifest::decode(data);
    if let Some(manifest) = &manifest {
        let encode = |manifest: &Manifest| {
            let mut bytes = Vec::new();
            manifest.encode(&mut bytes);
            Bytes::from(bytes)
        };
        assert_round_trip(manifest, encode, |bytes| Manifest::decode(bytes));
    }
    let written = GroupLogState::decode(data);
    if let Some(written) = &written {
        let encode = |written: &GroupLogState| {
            let mut bytes = Vec::new();
            written.encode(1, &mut bytes);
            Bytes::from(bytes)
        };
        assert_round_trip(written, encode, |bytes| GroupLogState::decode(bytes));
    }
    manifest.is_some() || written.is_some()
}

/// Decodes the inventory of segment files twice: unchanged, and with a correct checksum appended.
pub fn wal_inventory(data: &[u8]) -> bool {
    let whole = Inventory::decode(data);
    let mut sealed = data.to_vec();
    sealed.extend_from_slice(&crc32c::crc32c(data).to_le_bytes());
    for inventory in whole.iter().chain(&Inventory::decode(&sealed)) {
        assert_eq!(Inventory::decode(&inventory.encode()).as_ref(), Some(inventory));
    }
    whole.is_some()
}
