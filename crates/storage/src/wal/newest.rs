//! The file `newest`, which holds the incarnation of the newest WAL segment.
//!
//! Recovery finds the newest segment by the first batch of each file, its *head*. If a disk loses the write
//! of a head, the file looks as it did before, and the log would be silently shorter. The only other way to
//! notice is to read all free files at every start.
//!
//! Invariant: the file never names a segment whose head was not synced. Unless the disk is too full to
//! write it, it is durable before anything in that segment is acknowledged. A start accepts one that lags, or
//! is missing or corrupt, so older releases can ignore it.

use crate::disk::{Disk, DiskFile};
use crate::error::Error;
use crate::format::Fields;
use std::path::Path;
use std::sync::Arc;

const FILE_NAME: &str = "newest";
/// The incarnation, and its CRC.
const FILE_BYTES: usize = 8 + 4;

/// The open file, unless it does not exist yet.
#[derive(Clone)]
pub(super) struct NewestFile(Option<Arc<dyn DiskFile>>);

impl NewestFile {
    /// Opens the file, if it is among `names`, the files in `dir`.
    pub(super) fn open(disk: &dyn Disk, dir: &Path, names: &[String]) -> Result<Self, Error> {
        let exists = names.iter().any(|name| name == FILE_NAME);
        Ok(Self(exists.then(|| disk.open(&dir.join(FILE_NAME))).transpose()?))
    }

    /// An incarnation that the log has reached, or 0 if none is known.
    pub(super) fn read(&self) -> Result<u64, Error> {
        let Some(file) = &self.0 else { return Ok(0) };
        let mut bytes = [0; FILE_BYTES];
        file.read_at(0, &mut bytes)?;
        Ok(Fields::new(&bytes).u64().filter(|incarnation| encode(*incarnation) == bytes).unwrap_or(0))
    }

    /// Records a segment whose head is durable. A full disk must not stop the log for this, so the file then
    /// lags until the next segment. Only the first write needs new space.
    pub(super) fn write(&mut self, disk: &dyn Disk, dir: &Path, incarnation: u64) -> Result<(), Error> {
        match self.try_write(disk, dir, incarnation) {
            Err(Error::DiskFull { .. }) => Ok(()),
            result => result,
        }
    }

    fn try_write(&mut self, disk: &dyn Disk, dir: &Path, incarnation: u64) -> Result<(), Error> {
        let file = if let Some(file) = &self.0 {
            file
        } else {
            let file = disk.create(&dir.join(FILE_NAME))?;
            disk.sync_dir(dir)?;
            self.0.insert(file)
        };
        file.write_at(0, &encode(incarnation))?;
        file.sync_data()
    }
}

fn encode(incarnation: u64) -> Vec<u8> {
    let bytes = incarnation.to_le_bytes();
    [&bytes[..], &crc32c::crc32c(&bytes).to_le_bytes()].concat()
}
