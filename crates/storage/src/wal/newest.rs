//! The file `newest`, which holds the incarnation of the newest WAL segment.
//!
//! Recovery finds the newest segment by the first batch of each file, its *head*. If a disk loses the write
//! of a head, the file looks as it did before, and the log would be silently shorter. The only other way to
//! notice is to read all free files at every start.
//!
//! Invariant: the file never names a segment whose head was not synced. It is durable before anything
//! in that segment is acknowledged. A start accepts one that lags, or is missing or corrupt, so older
//! releases can ignore it.

use crate::disk::{Disk, DiskFile};
use crate::error::Error;
use crate::format::Fields;
use std::path::Path;
use std::sync::Arc;

const FILE_NAME: &str = "newest";
/// The incarnation, and its CRC.
const FILE_BYTES: usize = 8 + 4;

/// The open file, unless the disk was too full to create it.
#[derive(Clone)]
pub(super) struct NewestFile(Option<Arc<dyn DiskFile>>);

impl NewestFile {
    /// Opens or creates the file. `names` are the files in `dir`.
    pub(super) fn open(disk: &dyn Disk, dir: &Path, names: &[String]) -> Result<Self, Error> {
        let path = dir.join(FILE_NAME);
        let opened = if names.iter().any(|name| name == FILE_NAME) {
            disk.open(&path)
        } else {
            disk.create(&path).and_then(|file| disk.sync_dir(dir).map(|()| file))
        };
        match opened {
            Ok(file) => Ok(Self(Some(file))),
            Err(Error::DiskFull { .. }) => Ok(Self(None)),
            Err(error) => Err(error),
        }
    }

    /// An incarnation that the log has reached, or 0 if none is known.
    pub(super) fn read(&self) -> Result<u64, Error> {
        let Some(file) = &self.0 else { return Ok(0) };
        let mut bytes = [0; FILE_BYTES];
        file.read_at(0, &mut bytes)?;
        Ok(Fields::new(&bytes).u64().filter(|incarnation| encode(*incarnation) == bytes).unwrap_or(0))
    }

    /// Records a segment whose head is durable. A full disk must not stop the log for this.
    pub(super) fn write(&self, incarnation: u64) -> Result<(), Error> {
        let Some(file) = &self.0 else { return Ok(()) };
        match file.write_at(0, &encode(incarnation)).and_then(|()| file.sync_data()) {
            Err(Error::DiskFull { .. }) => Ok(()),
            result => result,
        }
    }
}

fn encode(incarnation: u64) -> Vec<u8> {
    let bytes = incarnation.to_le_bytes();
    [&bytes[..], &crc32c::crc32c(&bytes).to_le_bytes()].concat()
}
