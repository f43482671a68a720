//! Classifies a WAL segment file for recovery: unused, valid, torn or corrupt.
//!
//! A file in use begins with a *head* batch, whose *incarnation* says how new the segment is. Normally the
//! head is enough to classify the file. If it is invalid, the whole file is scanned for batch headers.

use crate::disk::DiskFile;
use crate::error::Error;
use crate::format::BLOCK_BYTES;
use crate::wal::batch::{self, BatchHeader, BatchKind, BatchRecord};
use crate::wal::head::Manifest;
use crate::wal::mend;
use crate::wal::record::RecordKind;
use phalanx_canary::Canary;

/// The size of each read during a scan, in bytes.
const READ_BYTES: usize = 1024 * 1024;

/// A usable head: its manifest can be read. The replay deals with damage to its other records.
#[derive(Debug)]
pub(super) struct Head {
    pub(super) incarnation: u64,
    pub(super) number: u64,
    pub(super) manifest: Manifest,
    /// Whether another batch follows the head, which proves that the head's sync had returned.
    pub(super) is_proven: bool,
}

/// What a segment file contains.
#[derive(Debug)]
pub(super) enum SegmentProbe {
    /// The file was preallocated and never used.
    Blank,
    Head(Head),
    /// The head was not completely written, and nothing follows it, so the segment was never used.
    Torn {
        incarnation: u64,
        number: u64,
    },
    /// The file is truncated, or does not begin with a usable head or a blank block.
    Damaged {
        /// The incarnation and number of the newest batch found in the file.
        newest_batch: Option<(u64, u64)>,
        why: String,
        /// True if the file cannot hide a newer segment, provided that `newest_batch` is not newer than the
        /// newest valid head.
        harmless: bool,
    },
}

impl SegmentProbe {
    /// Incarnation and number of the newest batch found in the file.
    pub(super) fn newest(&self) -> (u64, u64) {
        match self {
            Self::Blank => (0, 0),
            Self::Head(head) => (head.incarnation, head.number),
            Self::Torn { incarnation, number } => (*incarnation, *number),
            Self::Damaged { newest_batch, .. } => newest_batch.unwrap_or((0, 0)),
        }
    }

    /// Scans the whole file for a later segment than its first header shows.
    pub(super) fn look_behind_head(&mut self, file: &dyn DiskFile) -> Result<(), Error> {
        if let Some(found) = newest_batch(file, file.len()?)?.filter(|found| found.0 > self.newest().0) {
            *self = Self::outdated(found);
        }
        Ok(())
    }

    /// A file whose head was not overwritten, although it has this batch of a later segment.
    fn outdated(batch: (u64, u64)) -> Self {
        Self::Damaged { newest_batch: Some(batch), why: "its head is outdated".into(), harmless: true }
    }
}

/// Reads the file up to `bytes`, or to its end.
pub(super) fn load(file: &dyn DiskFile, bytes: u64) -> Result<Vec<u8>, Error> {
    let mut contents = vec![0; file.len()?.min(bytes) as usize];
    let count = file.read_at(0, &mut contents)?;
    contents.truncate(count);
    Ok(contents)
}

/// Classifies the file numbered `slot`.
pub(super) fn probe(file: &dyn DiskFile, slot: u32, segment_bytes: u64) -> Result<SegmentProbe, Error> {
    let bytes = file.len()?;
    if bytes < segment_bytes {
        let why = format!("{bytes} bytes are left of {segment_bytes}");
        let newest_batch = newest_batch(file, bytes)?;
        return Ok(SegmentProbe::Damaged { newest_batch, why, harmless: false });
    }
    let header = mend::batch_header(&mut load(file, BLOCK_BYTES as u64)?, 0);
    match header.filter(|header| header.slot == slot) {
        Some(header) if header.kind == BatchKind::Blank => Ok(SegmentProbe::Blank),
        Some(header) if header.kind == BatchKind::Head && header.extent() <= bytes => {
            probe_head(file, &header, bytes)
        }
        _ => {
            let newest_batch = newest_batch(file, bytes)?;
            Ok(SegmentProbe::Damaged {
                newest_batch,
                why: "its first header is damaged".into(),
                harmless: false,
            })
        }
    }
}

/// Classifies a file whose first batch header is that of a head.
fn probe_head(file: &dyn DiskFile, header: &BatchHeader, bytes: u64) -> Result<SegmentProbe, Error> {
    let mut contents = load(file, header.extent())?;
    if !batch::is_intact(&contents, 0, header) {
        mend::records(&mut contents, 0, header);
    }
    let incarnation = header.incarnation;
    let number = header.number;
    let manifest = batch::records(&contents, 0, header).next().and_then(|item| match item {
        BatchRecord::Valid { header, body, .. } if header.kind == RecordKind::Manifest => {
            Manifest::decode(body)
        }
        _ => None,
    });
    let whole = batch::is_intact(&contents, 0, header);
    if whole && let Some(manifest) = manifest {
        let mut next = vec![0; batch::HEADER_BYTES];
        let count = file.read_at(header.extent(), &mut next)?;
        let next = BatchHeader::decode(&next[..count], header.extent());
        if let Some(next) = next.as_ref().filter(|next| next.incarnation > incarnation) {
            return Ok(SegmentProbe::outdated((next.incarnation, next.number)));
        }
        let is_proven = next.is_some_and(|next| next.incarnation == incarnation && next.number == number + 1);
        return Ok(SegmentProbe::Head(Head { incarnation, number, manifest, is_proven }));
    }
    // The head is invalid. It is a torn write if no later batch exists, and corruption otherwise.
    let newest_batch = newest_batch(file, bytes)?.max(Some((incarnation, number)));
    if newest_batch == Some((incarnation, number)) {
        return Ok(SegmentProbe::Torn { incarnation, number });
    }
    // A lost write can leave the head of the file's previous segment before the batches of a later one.
    Ok(match manifest.filter(|_| newest_batch.is_some_and(|(found, _)| found == incarnation)) {
        Some(manifest) => SegmentProbe::Head(Head { incarnation, number, manifest, is_proven: true }),
        None => SegmentProbe::Damaged { newest_batch, why: "its head is damaged".into(), harmless: true },
    })
}

/// Scans the whole file, and returns the incarnation and number of the newest batch with a valid header.
fn newest_batch(file: &dyn DiskFile, bytes: u64) -> Result<Option<(u64, u64)>, Error> {
    let mut newest = None;
    let mut chunk = vec![0; READ_BYTES];
    let mut offset = 0;
    while offset < bytes {
        let count = file.read_at(offset, &mut chunk)?;
        for (at, block) in chunk[..count].chunks(BLOCK_BYTES).enumerate() {
            let header = BatchHeader::decode(block, offset + (at * BLOCK_BYTES) as u64);
            let header = header.filter(|header| header.kind != BatchKind::Blank);
            newest = newest.max(header.map(|header| (header.incarnation, header.number)));
        }
        if count < READ_BYTES {
            break;
        }
        offset += count as u64;
    }
    Ok(newest)
}

/// The offset and number of the first batch of this incarnation, at or after `from`, with a higher number.
pub(super) fn later_batch(contents: &[u8], from: u64, incarnation: u64, number: u64) -> Option<(u64, u64)> {
    if Canary::RottenAsTorn.is_planted() {
        return None;
    }
    let rest = contents.get(from as usize..)?;
    (from..).step_by(BLOCK_BYTES).zip(rest.chunks(BLOCK_BYTES)).find_map(|(offset, block)| {
        let header = BatchHeader::decode(block, offset)?;
        (header.incarnation == incarnation && header.number > number).then_some((offset, header.number))
    })
}
