//! Bulk reads from the value log: adjacent values in a file (a *run*) are read with one system call, into one
//! buffer.
//!
//! These reads do not prevent files from being removed, so that a slow disk blocks nobody else. A read of a
//! removed file fails.

use std::io;

use bytes::Bytes;

use super::disk::ReadFile;
use super::files::file_path;
use super::pointer::{ValuePointer, inline_parts};
use super::{SCAN_STEP_PAIRS, ValueLogEngine};
use crate::Error;
use crate::checkpoint::row_parts::StoredParts;

/// A run includes a gap of up to the next value's size divided by this. The gap stays in memory with the
/// values.
const GAP_DIVISOR: u64 = 16;

/// A range of a file.
#[derive(Clone, Copy)]
struct FileExtent {
    file: u64,
    start: u64,
    end: u64,
}

/// A value is its head, the bytes of its extent, and its tail.
struct LocatedValue {
    key: Vec<u8>,
    head: Bytes,
    extent: Option<FileExtent>,
    tail: Bytes,
}

/// The file that was used last, with its number.
type LastFile = Option<(u64, Box<dyn ReadFile>)>;

impl FileExtent {
    fn bytes(self) -> usize {
        (self.end - self.start) as usize
    }
}

fn locate((key, stored): (Vec<u8>, Bytes)) -> LocatedValue {
    let Some(pointer) = ValuePointer::decode(&key, &stored) else {
        return LocatedValue { key, head: stored, extent: None, tail: Bytes::new() };
    };
    let end = pointer.offset + u64::from(pointer.bytes);
    let extent = FileExtent { file: pointer.file, start: pointer.offset, end };
    let (head, tail) = inline_parts(&stored);
    LocatedValue { key, head: stored.slice_ref(head), extent: Some(extent), tail: stored.slice_ref(tail) }
}

/// Joins the extents that follow each other closely. Returns each run with its number of extents.
fn runs_of(values: &[LocatedValue]) -> Vec<(FileExtent, usize)> {
    let mut runs: Vec<(FileExtent, usize)> = Vec::new();
    for next in values.iter().filter_map(|value| value.extent) {
        if let Some((run, count)) = runs.last_mut()
            && run.file == next.file
            && (run.end..=run.end + next.bytes() as u64 / GAP_DIVISOR).contains(&next.start)
        {
            run.end = next.end;
            *count += 1;
        } else {
            runs.push((next, 1));
        }
    }
    runs
}

impl ValueLogEngine {
    pub(super) fn read_runs(&self, start: &[u8], end: &[u8]) -> Result<Vec<(Vec<u8>, StoredParts)>, Error> {
        let pairs = self.tree.scan(start, end, usize::MAX, usize::MAX)?;
        let values: Vec<LocatedValue> = pairs.into_iter().map(locate).collect();
        let mut last_file = None;
        // For each extent: the buffer of its run, and where that begins in the file.
        let mut buffers = Vec::with_capacity(values.len());
        for (run, count) in runs_of(&values) {
            let buffer = self
                .open_for_run(&mut last_file, run.file)
                .and_then(|file| file.read_range(run.start, run.bytes()))
                .map_err(|error| Error::io("read", &file_path(&self.dir, run.file), error))?;
            buffers.extend(std::iter::repeat_n((Bytes::from(buffer), run.start), count));
        }
        let mut buffers = buffers.into_iter();
        let assemble = |value: LocatedValue| {
            let mut parts = StoredParts::from(value.head);
            if let Some(extent) = value.extent {
                let (buffer, run_start) = buffers.next().expect("each extent is in a run");
                let from = (extent.start - run_start) as usize;
                parts.push(buffer, from..from + extent.bytes());
            }
            parts.append(value.tail.into());
            (value.key, parts)
        };
        Ok(values.into_iter().map(assemble).collect())
    }

    /// Prefetches about `bytes` of the values in `start..end`. Errors are ignored, since the actual read
    /// reports them.
    pub(super) fn read_runs_ahead(&self, start: &[u8], end: &[u8], mut bytes: usize) {
        let mut from = start.to_vec();
        let mut last_file = None;
        while bytes > 0 {
            let pairs = self.tree.scan(&from, end, SCAN_STEP_PAIRS, bytes).unwrap_or_default();
            let Some((last, _)) = pairs.last() else { return };
            from = [&last[..], &[0]].concat();
            let mut values = Vec::with_capacity(pairs.len());
            for value in pairs.into_iter().map(locate) {
                bytes = bytes.saturating_sub(value.head.len() + value.extent.map_or(0, FileExtent::bytes));
                values.push(value);
                if bytes == 0 {
                    break;
                }
            }
            for (run, _) in runs_of(&values) {
                if let Ok(file) = self.open_for_run(&mut last_file, run.file) {
                    file.read_ahead(run.start, run.end);
                }
            }
        }
    }

    fn open_for_run<'a>(&self, last_file: &'a mut LastFile, number: u64) -> io::Result<&'a dyn ReadFile> {
        let file = match last_file.take() {
            Some((last, file)) if last == number => file,
            _ => self.disk.open(&file_path(&self.dir, number))?,
        };
        Ok(&*last_file.insert((number, file)).1)
    }
}
