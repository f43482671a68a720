//! Direct I/O (`O_DIRECT`), for data that is synced immediately and seldom read again.
//!
//! Bypassing the page cache saves the kernel from allocating, filling and writing back a page for each block
//! (docs/adr/0045). Like any other write, a direct write is not durable until the file is synced. Reads go
//! through the page cache, from which the kernel drops the pages that a direct write replaces.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use parking_lot::Mutex;
use phalanx_os::{HugePage, system};

use super::open_waiting;
use crate::format::BLOCK_BYTES;

/// The size from which a write is first copied to a huge page, in bytes. The copy costs less than the disk
/// would spend on scattered pages.
pub(crate) const HUGE_BYTES_MIN: usize = 64 * 1024;
/// The number of huge pages kept between writes: one for the WAL, and one for the value log.
const SPARE_PAGES_MAX: usize = 2;

static SPARE_PAGES: Mutex<Vec<HugePage>> = Mutex::new(Vec::new());

/// The number of bytes to skip at the start of `buffer` to reach an address that is aligned for direct I/O.
pub(crate) fn alignment_gap(buffer: &[u8]) -> usize {
    buffer.as_ptr().addr().wrapping_neg() % BLOCK_BYTES
}

/// Takes a pooled huge page, or maps a new one. Returns `None` if that fails, so that the caller can use
/// ordinary memory: a failed write would stop the log.
fn take_huge_page() -> Option<HugePage> {
    SPARE_PAGES.lock().pop().or_else(|| system().huge_page().ok())
}

/// A second file descriptor, opened for direct I/O. Holds `None` if the file could not be opened that way.
pub(crate) struct DirectWriter(Option<File>);

impl DirectWriter {
    /// A writer that always goes through the page cache.
    pub(super) fn buffered() -> Self {
        Self(None)
    }

    /// Opens an existing file for direct I/O, or falls back to buffered writes.
    pub(crate) fn open(path: &Path) -> Self {
        let opened = open_waiting(path, |path| system().open_direct(path));
        let unavailable = |error: &_| tracing::debug!(%error, path = %path.display(), "no direct I/O");
        Self(opened.inspect_err(unavailable).ok())
    }

    /// Writes `parts` consecutively at `offset`, padded with zeros to a block boundary. `file` is the
    /// ordinary descriptor, which is the fallback when direct I/O is not possible.
    pub(crate) fn write_blocks(&self, file: &File, offset: u64, parts: &[&[u8]]) -> io::Result<()> {
        let bytes = parts.iter().map(|part| part.len()).sum::<usize>().next_multiple_of(BLOCK_BYTES);
        if let [blocks] = parts
            && blocks.len() == bytes
            && (self.0.is_none() || bytes < HUGE_BYTES_MIN && alignment_gap(blocks) == 0)
        {
            return self.write(file, offset, blocks);
        }
        let Some(mut page) = (bytes >= HUGE_BYTES_MIN).then(take_huge_page).flatten() else {
            let step = bytes.min(HUGE_BYTES_MIN);
            let mut buffer = vec![0; BLOCK_BYTES + step];
            let start = alignment_gap(&buffer);
            return self.write_through(&mut buffer[start..][..step], file, offset, parts);
        };
        let written = self.write_through(page.bytes(), file, offset, parts);
        let mut spare = SPARE_PAGES.lock();
        if spare.len() < SPARE_PAGES_MAX {
            spare.push(page);
        }
        written
    }

    /// Copies `parts` through `buffer`, which must be aligned and a whole number of blocks long. The buffer's
    /// old contents never reach the file.
    fn write_through(
        &self,
        buffer: &mut [u8],
        file: &File,
        mut offset: u64,
        parts: &[&[u8]],
    ) -> io::Result<()> {
        let mut filled = 0;
        for mut part in parts.iter().copied() {
            while !part.is_empty() {
                let (now, later) = part.split_at(part.len().min(buffer.len() - filled));
                buffer[filled..][..now.len()].copy_from_slice(now);
                filled += now.len();
                part = later;
                if filled == buffer.len() {
                    self.write(file, offset, buffer)?;
                    offset += filled as u64;
                    filled = 0;
                }
            }
        }
        let last = &mut buffer[..filled.next_multiple_of(BLOCK_BYTES)];
        last[filled..].fill(0);
        self.write(file, offset, last)
    }

    fn write(&self, file: &File, offset: u64, blocks: &[u8]) -> io::Result<()> {
        match self.0.as_ref().unwrap_or(file).write_all_at(blocks, offset) {
            // This disk needs a larger alignment than our block size, so fall back to a buffered write.
            Err(error) if error.kind() == ErrorKind::InvalidInput => file.write_all_at(blocks, offset),
            written => written,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file of three blocks of ones that are in the page cache, after `write` has had it.
    fn content_after(write: impl FnOnce(&Path, &File)) -> Vec<u8> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        std::fs::write(&path, [1; 3 * BLOCK_BYTES]).unwrap();
        write(&path, &File::options().write(true).open(&path).unwrap());
        std::fs::read(&path).unwrap()
    }

    #[test]
    fn parts_of_any_size_are_written_in_a_row_and_padded_with_or_without_direct_io() {
        let data: Vec<u8> = (0..3 * HugePage::BYTES).map(|at| (at % 251) as u8).collect();
        // The last two end where their page still has earlier data.
        let sizes = [
            0,
            1,
            BLOCK_BYTES,
            BLOCK_BYTES + 1,
            HugePage::BYTES,
            2 * HugePage::BYTES + 7,
            HUGE_BYTES_MIN + 1,
        ];
        for (bytes, is_direct) in sizes.into_iter().flat_map(|bytes| [(bytes, true), (bytes, false)]) {
            let (first, second) = data[..bytes].split_at(bytes / 3);
            let found = content_after(|path, file| {
                let writer = if is_direct { DirectWriter::open(path) } else { DirectWriter(None) };
                writer.write_blocks(file, BLOCK_BYTES as u64, &[first, &[], second]).unwrap();
            });
            let mut expected = [&[1; BLOCK_BYTES], &data[..bytes]].concat();
            expected.resize(expected.len().next_multiple_of(BLOCK_BYTES), 0);
            expected.resize(expected.len().max(3 * BLOCK_BYTES), 1);
            assert!(found == expected, "{bytes} bytes, direct: {is_direct}");
        }
    }

    #[test]
    fn write_that_the_disk_cannot_align_goes_through_the_page_cache() {
        let found =
            content_after(|path, file| DirectWriter::open(path).write_blocks(file, 1, &[&[2]]).unwrap());
        assert_eq!((&found[..3], found[BLOCK_BYTES + 1]), (&[1, 2, 0][..], 1));
    }
}
