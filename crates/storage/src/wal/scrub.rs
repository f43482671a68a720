//! Scrubs the WAL: verifies its files in the background as recovery would, so that corruption is found before
//! a restart depends on them.
//!
//! Batches are read without a lock, so their segment may be recycled during the read. A failed check counts
//! only if the segment is still part of the log afterwards.

use std::collections::VecDeque;
use std::sync::Arc;

use super::Wal;
use super::batch::{self, BatchHeader, BatchKind};
use super::inventory::INVENTORY_FILE;
use super::slots::slot_name;
use crate::disk::DiskFile;
use crate::error::Error;
use crate::format::BLOCK_BYTES;

/// One scrub pass, over the batches that were durable when it began.
pub struct LogScrub {
    segments: VecDeque<ScrubbedSegment>,
}

struct ScrubbedSegment {
    slot: u32,
    incarnation: u64,
    file: Arc<dyn DiskFile>,
    /// The offset of the next batch to verify.
    offset: u64,
    end: u64,
}

impl LogScrub {
    /// The bytes that remain to be read. The pass is complete at 0.
    #[must_use]
    pub fn bytes_left(&self) -> u64 {
        self.segments.iter().map(|segment| segment.end - segment.offset).sum()
    }
}

impl ScrubbedSegment {
    /// Verifies the batches that lie entirely within the next `bytes_max` bytes, and at least one batch. The
    /// inner error describes corruption.
    fn check_next(&mut self, bytes_max: usize) -> Result<Result<(), String>, Error> {
        let base = self.offset;
        let mut part = read(&*self.file, base, (self.end - base).min(bytes_max.max(BLOCK_BYTES) as u64))?;
        loop {
            let offset = self.offset;
            let header =
                part.get((offset - base) as usize..).and_then(|rest| BatchHeader::decode(rest, offset));
            let Some(header) = header.filter(|header| header.incarnation == self.incarnation) else {
                return Ok(Err(format!("the header of the batch at byte {offset} fails its check")));
            };
            if offset + header.extent() > base + part.len() as u64 {
                if offset > base {
                    return Ok(Ok(()));
                }
                // The first batch alone is larger than `bytes_max`.
                part = read(&*self.file, base, header.extent())?;
            }
            if !batch::is_intact_in_part(&part, base, offset, &header) {
                return Ok(Err(format!("the batch at byte {offset} fails its check")));
            }
            self.offset = self.end.min(offset + header.extent());
            if self.offset + BLOCK_BYTES as u64 > self.end.min(base + part.len() as u64) {
                return Ok(Ok(()));
            }
        }
    }
}

/// Reads a range of the file. Unreadable sectors give an empty result, which then fails verification.
fn read(file: &dyn DiskFile, offset: u64, bytes: u64) -> Result<Vec<u8>, Error> {
    let mut contents = vec![0; bytes as usize];
    let count = match file.read_at(offset, &mut contents) {
        Err(Error::Io { source, .. }) if phalanx_os::system().is_unreadable(&source) => 0,
        read => read?,
    };
    contents.truncate(count);
    Ok(contents)
}

impl Wal {
    /// Begins a pass over the segments that recovery would read. May wait for a sync.
    #[must_use]
    pub fn begin_scrub(&self) -> LogScrub {
        let segments: VecDeque<ScrubbedSegment> = {
            let committer = self.committer.lock();
            let shared = self.shared.lock();
            let segments = committer.log_state.segments.iter().filter_map(|segment| {
                Some(ScrubbedSegment {
                    slot: segment.slot,
                    incarnation: segment.incarnation,
                    file: shared.files.get(segment.slot as usize)?.clone()?,
                    offset: 0,
                    end: segment.end,
                })
            });
            segments.collect()
        };
        // Verify what is on the disk, not what is in the page cache.
        segments.iter().for_each(|segment| segment.file.drop_cache());
        LogScrub { segments }
    }

    /// Verifies about `bytes_max` bytes, and returns the actual number. A corrupt segment is scheduled for
    /// [`Wal::retire_step`], and the rest of it is skipped.
    ///
    /// # Errors
    /// When a read fails for a reason other than corruption.
    pub fn scrub_step(&self, scrub: &mut LogScrub, bytes_max: usize) -> Result<u64, Error> {
        let Some(segment) = scrub.segments.front_mut() else { return Ok(0) };
        let before = segment.offset;
        let checked = segment.check_next(bytes_max)?;
        let read_bytes = segment.offset - before;
        if let Err(why) = &checked {
            let committer = self.committer.lock();
            if committer.log_state.segments.iter().any(|now| now.incarnation == segment.incarnation) {
                self.shared.lock().record_damage(segment.slot, segment.incarnation, why.clone());
            }
        }
        if checked.is_err() || segment.offset == segment.end {
            scrub.segments.pop_front();
        }
        Ok(read_bytes)
    }

    /// Verifies what recovery needs in addition to the batches: the inventory, and that each segment file
    /// exists, has its full size, and begins with a valid header. Returns human-readable descriptions of its
    /// repairs. A corrupt segment that is part of the log is scheduled for [`Wal::retire_step`].
    ///
    /// # Errors
    /// When the directory cannot be listed, or a repair fails.
    pub fn check_files(&self) -> Result<Vec<String>, Error> {
        let committer = self.committer.lock();
        let mut slots = self.slots.lock();
        self.shared.lock().check_alive()?;
        let names = self.disk.list(&self.dir)?;
        let mut repairs = Vec::new();
        if slots.repair_inventory(&names)? {
            repairs.push(format!("the log's file {INVENTORY_FILE} was damaged, and was written again"));
        }
        for (slot, file) in (0_u32..).zip(slots.files.clone()) {
            let Some(file) = file else { continue };
            let segment = committer.log_state.segments.iter().find(|segment| segment.slot == slot);
            let is_free = slots.free.contains(&slot);
            let why = if !names.contains(&slot_name(slot)) {
                "it is missing"
            } else if file.len()? < self.options.segment_bytes {
                "it is cut off"
            } else if is_free && !has_valid_first_header(&*file, slot)? {
                "its first header fails its check"
            } else {
                continue;
            };
            if let Some(segment) = segment {
                self.shared.lock().record_damage(slot, segment.incarnation, why.to_owned());
            } else if is_free {
                slots.quarantine(&[slot])?;
                self.shared.lock().files.clone_from(&slots.files);
                repairs.push(format!("the log's unused segment {} was set aside: {why}", slot_name(slot)));
            }
        }
        Ok(repairs)
    }
}

fn has_valid_first_header(file: &dyn DiskFile, slot: u32) -> Result<bool, Error> {
    let header = BatchHeader::decode(&read(file, 0, batch::HEADER_BYTES as u64)?, 0);
    Ok(header.is_some_and(|header| {
        header.slot == slot && matches!(header.kind, BatchKind::Head | BatchKind::Blank)
    }))
}
