//! The files of the value log: appends values to the newest one, and counts the live bytes of each. A value
//! is *live* while the tree (sled or redb) has a pointer to it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use phalanx_canary::Canary;

use super::disk::{AppendFile, BLOCK_BYTES, ValueDisk};
use super::pointer::ValuePointer;
use crate::Error;
use crate::checkpoint::split_value::SplitValue;
use crate::wal::{BodyLocation, LoggedEntry, Wal};

const EXTENSION: &str = ".values";
/// The newest file is closed early if it has no live values and has reached the full size divided by this.
const EARLY_CLOSE_DIVISOR: u64 = 8;

pub(super) fn file_path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:08}{EXTENSION}"))
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct FileUsage {
    pub(super) bytes: u64,
    /// The total size of the values that the tree points to.
    pub(super) live_bytes: u64,
    /// The part of an adopted WAL segment that later checkpoints may still point to. It is not garbage yet.
    pub(super) unclaimed_bytes: u64,
    /// Whether compaction failed to empty the file because it is corrupt.
    pub(super) is_stuck: bool,
}

/// The file that is appended to. A process never appends to a file of an earlier one.
struct ActiveFile {
    number: u64,
    file: Box<dyn AppendFile>,
}

pub(super) struct ValueFiles {
    dir: PathBuf,
    disk: Arc<dyn ValueDisk>,
    usage: BTreeMap<u64, FileUsage>,
    active: Option<ActiveFile>,
    next_number: u64,
    /// The error of a failed sync. It is permanent, because a later successful sync would prove nothing.
    sync_failure: Option<String>,
}

impl ValueFiles {
    /// Finds the files. None of their values counts as live yet.
    pub(super) fn list(dir: &Path, disk: Arc<dyn ValueDisk>) -> Result<Self, Error> {
        let mut usage = BTreeMap::new();
        for (name, bytes) in disk.list(dir)? {
            if let Some(number) = name.strip_suffix(EXTENSION).and_then(|number| number.parse().ok()) {
                usage.insert(number, FileUsage { bytes, ..FileUsage::default() });
            }
        }
        let next_number = usage.last_key_value().map_or(1, |(last, _): (&u64, _)| last.saturating_add(1));
        let dir = dir.to_owned();
        Ok(Self { dir, disk, usage, active: None, next_number, sync_failure: None })
    }

    /// Appends values and syncs them. Returns their pointers. The values count as live from here on.
    pub(super) fn append(&mut self, values: &[&SplitValue]) -> Result<Vec<ValuePointer>, Error> {
        let appended = self.write_and_sync(values);
        match &appended {
            Ok(pointers) => pointers.iter().for_each(|pointer| self.add_live(*pointer)),
            Err(Error::SyncFailed { why }) => self.sync_failure = Some(why.clone()),
            Err(_) => {}
        }
        appended
    }

    /// Durably hard-links the WAL segment that holds `entry` as a value log file, and returns the file's
    /// number. Returns `None` if that is not possible, and the bodies must be copied.
    pub(super) fn adopt(
        &mut self,
        wal: &Wal,
        entry: LoggedEntry,
        location: BodyLocation,
    ) -> Result<Option<u64>, Error> {
        if !wal.has_space_to_lend() {
            return Ok(None);
        }
        let number = self.next_number;
        let lent = wal.lend(entry, location, |segment| {
            // If a later step fails, the file is removed like any other without values.
            let bytes = wal.segment_bytes();
            self.usage.insert(number, FileUsage { bytes, unclaimed_bytes: bytes, ..FileUsage::default() });
            self.next_number = number.saturating_add(1);
            self.disk.link(segment, &file_path(&self.dir, number))
        });
        // Sync after `lend` has released its lock, which the WAL's committer may be waiting for.
        let synced = lent.and_then(|is_lent| {
            if is_lent && !Canary::LinkNotSynced.is_planted() {
                self.disk.sync_names(&self.dir)?;
            }
            Ok(is_lent.then_some(number))
        });
        synced.or_else(|error| {
            if let Error::SyncFailed { why } = &error {
                self.sync_failure = Some(why.clone());
                return Err(error);
            }
            tracing::debug!(%error, "a segment of the log cannot be adopted, so its bodies are copied");
            Ok(None)
        })
    }

    /// Declares that an adopted file gets no more pointers, so that its unclaimed part counts as garbage.
    pub(super) fn stop_growing(&mut self, number: u64) {
        self.usage.entry(number).and_modify(|usage| usage.unclaimed_bytes = 0);
    }

    /// Fails if any earlier sync has failed.
    pub(super) fn check_syncs(&self) -> Result<(), Error> {
        self.sync_failure.clone().map_or(Ok(()), |why| Err(Error::SyncFailed { why }))
    }

    fn write_and_sync(&mut self, values: &[&SplitValue]) -> Result<Vec<ValuePointer>, Error> {
        let active = match self.active.take() {
            Some(active) => active,
            None => self.create()?,
        };
        let &mut ActiveFile { number, ref file } = self.active.insert(active);
        // Start at a new block, so that a torn write cannot damage values that are already durable.
        let mut offset = self.usage[&number].bytes.next_multiple_of(BLOCK_BYTES);
        let parts: Vec<&[u8]> = values.iter().flat_map(|value| value.parts()).collect();
        file.write(offset, &parts)?;
        let mut pointers = Vec::with_capacity(values.len());
        for value in values {
            let start = value.start();
            pointers.push(ValuePointer { file: number, offset, bytes: value.len() as u32, start });
            offset += value.len() as u64;
        }
        if !Canary::ValueNotSynced.is_planted() {
            file.sync()?;
        }
        Ok(pointers)
    }

    fn create(&mut self) -> Result<ActiveFile, Error> {
        let number = self.next_number;
        let file = self.disk.create(&file_path(&self.dir, number))?;
        self.usage.insert(number, FileUsage::default());
        self.next_number = number.saturating_add(1);
        Ok(ActiveFile { number, file })
    }

    /// Counts a value that the tree points to. If its file is missing, that file's number is not reused.
    pub(super) fn add_live(&mut self, pointer: ValuePointer) {
        let usage = self.usage.entry(pointer.file).or_default();
        usage.live_bytes += u64::from(pointer.bytes);
        usage.unclaimed_bytes = usage.unclaimed_bytes.saturating_sub(pointer.bytes.into());
        usage.bytes = usage.bytes.max(pointer.offset.saturating_add(pointer.bytes.into()));
        self.next_number = self.next_number.max(pointer.file.saturating_add(1));
    }

    pub(super) fn next_number(&self) -> u64 {
        self.next_number
    }

    pub(super) fn skip_numbers_below(&mut self, number: u64) {
        self.next_number = self.next_number.max(number);
    }

    /// Stops counting a value whose pointer was replaced or deleted.
    pub(super) fn remove_live(&mut self, pointer: ValuePointer) {
        if let Some(usage) = self.usage.get_mut(&pointer.file) {
            usage.live_bytes = usage.live_bytes.saturating_sub(pointer.bytes.into());
        }
    }

    /// Closes the newest file if it is full, or is partly full and has no live values. Only a closed file can
    /// be removed.
    pub(super) fn close_if_due(&mut self, file_bytes: u64) {
        let closed = self.active.take_if(|active| {
            let FileUsage { bytes, live_bytes, .. } = self.usage[&active.number];
            bytes >= if live_bytes == 0 { file_bytes / EARLY_CLOSE_DIVISOR } else { file_bytes }
        });
        if let Some(closed) = closed {
            closed.file.close();
        }
    }

    /// The files that nothing is appended to any more, by number.
    pub(super) fn closed(&self) -> impl Iterator<Item = (u64, FileUsage)> {
        let active = self.active.as_ref().map(|active| active.number);
        self.usage.iter().map(|(number, usage)| (*number, *usage)).filter(move |file| Some(file.0) != active)
    }

    pub(super) fn forget(&mut self, number: u64) {
        self.usage.remove(&number);
    }

    /// Forgets all files. Their numbers are not reused, because a removal may be in progress.
    pub(super) fn forget_all(&mut self) {
        self.usage.clear();
        self.active = None;
    }

    pub(super) fn mark_stuck(&mut self, number: u64) {
        self.usage.entry(number).and_modify(|usage| usage.is_stuck = true);
    }

    /// The size of all files.
    pub(super) fn bytes(&self) -> u64 {
        self.usage.values().map(|usage| usage.bytes).sum()
    }

    /// The size of all values that the tree points to.
    pub(super) fn live_bytes(&self) -> u64 {
        self.usage.values().map(|usage| usage.live_bytes).sum()
    }
}
