//! Reads values from the value log's files, given their pointers.

use std::io::{self, ErrorKind};
use std::path::Path;

use bytes::Bytes;

use super::disk::{ReadFile, ValueDisk};
use super::files::file_path;
use super::pointer::{ValuePointer, inline_parts};
use crate::Error;

/// A reader for the duration of one engine call. It keeps only the last file open, because a large store has
/// more files than a process may open.
pub(super) struct ValueReader<'a> {
    disk: &'a dyn ValueDisk,
    dir: &'a Path,
    open: Option<(u64, Box<dyn ReadFile>)>,
}

impl<'a> ValueReader<'a> {
    pub(super) fn new(disk: &'a dyn ValueDisk, dir: &'a Path) -> Self {
        Self { disk, dir, open: None }
    }

    /// Returns the value that `stored` points to, or `stored` itself if it is not a pointer.
    pub(super) fn resolve(&mut self, key: &[u8], stored: Bytes) -> Result<Bytes, Error> {
        match ValuePointer::decode(key, &stored) {
            Some(pointer) => self.read(pointer, &stored),
            None => Ok(stored),
        }
    }

    /// A value that is missing, or that the disk cannot read, reads as empty, which fails the checks of its
    /// row. So only that row counts as damaged, and it can still be found, replaced and deleted.
    fn read(&mut self, pointer: ValuePointer, stored: &[u8]) -> Result<Bytes, Error> {
        self.read_exact(pointer, stored).or_else(|error| {
            let path = file_path(self.dir, pointer.file);
            if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::UnexpectedEof)
                && !phalanx_os::system().is_unreadable(&error)
            {
                return Err(Error::io("read", &path, error));
            }
            tracing::debug!(path = %path.display(), pointer.offset, %error, "a value is missing");
            Ok(Bytes::new())
        })
    }

    fn read_exact(&mut self, pointer: ValuePointer, stored: &[u8]) -> io::Result<Bytes> {
        let file = match self.open.take() {
            Some((number, file)) if number == pointer.file => file,
            _ => self.disk.open(&file_path(self.dir, pointer.file))?,
        };
        let (head, tail) = inline_parts(stored);
        let range = head.len()..head.len() + pointer.bytes as usize;
        let mut value = vec![0; range.end + tail.len()];
        value[..range.start].copy_from_slice(head);
        value[range.end..].copy_from_slice(tail);
        self.open.insert((pointer.file, file)).1.fill(&mut value[range], pointer.offset)?;
        Ok(value.into())
    }
}
