//! The file that marks the disk of a standby node, and stores its promotion.
//!
//! It holds a checksum and a [`StandbyRecord`], and is replaced atomically. It is kept after a promotion, for
//! nodes that have missed the decision, and for operators who request the report again.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use phalanx_proto::raft::v1::StandbyRecord;
use phalanx_storage::disk::Disk;
use prost::Message as _;

use super::IdentityError;

const FILE: &str = "standby";
const FILE_NEW: &str = "standby.new";
/// First bytes of the file. The last one is the version of the format.
const MAGIC: &[u8] = b"PHXS\x01";

/// Reads and writes the standby file. All methods block.
#[derive(Clone)]
pub struct StandbyFile {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
}

impl StandbyFile {
    /// The standby file in the data directory `dir`.
    #[must_use]
    pub fn new(disk: &Arc<dyn Disk>, dir: &Path) -> Self {
        Self { disk: Arc::clone(disk), dir: dir.to_owned() }
    }

    fn failure(&self, source: phalanx_storage::Error) -> IdentityError {
        IdentityError::Disk { dir: self.dir.clone(), source }
    }

    pub(crate) fn exists(&self) -> Result<bool, IdentityError> {
        Ok(self.disk.list(&self.dir).map_err(|error| self.failure(error))?.iter().any(|name| name == FILE))
    }

    /// Reads the record. Returns an empty one if there is no file.
    pub(crate) fn load(&self) -> Result<StandbyRecord, IdentityError> {
        if !self.exists()? {
            return Ok(StandbyRecord::default());
        }
        let path = self.dir.join(FILE);
        let read = self.disk.open(&path).and_then(|file| {
            let mut bytes = vec![0; file.len()? as usize];
            file.read_at(0, &mut bytes).map(|_| bytes)
        });
        decode(&read.map_err(|error| self.failure(error))?)
            .ok_or_else(|| IdentityError::Damaged { path, why: "checksum or version".to_owned() })
    }

    /// Replaces the file. The change is durable when this returns.
    pub(crate) fn save(&self, record: &StandbyRecord) -> Result<(), IdentityError> {
        let new = self.dir.join(FILE_NEW);
        let saved = self.disk.create(&new).and_then(|file| {
            file.write_at(0, &encode(record))?;
            file.sync_data()?;
            self.disk.rename(&new, &self.dir.join(FILE))?;
            self.disk.sync_dir(&self.dir)
        });
        saved.map_err(|error| self.failure(error))
    }
}

fn encode(record: &StandbyRecord) -> Vec<u8> {
    let body = record.encode_to_vec();
    [MAGIC, &crc32c::crc32c(&body).to_be_bytes(), &body].concat()
}

fn decode(bytes: &[u8]) -> Option<StandbyRecord> {
    let (checksum, body) = bytes.strip_prefix(MAGIC)?.split_first_chunk()?;
    StandbyRecord::decode(body).ok().filter(|_| crc32c::crc32c(body) == u32::from_be_bytes(*checksum))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEVEL_9: &[u8] =
        b"PHXS\x01\xc2\x22\xc2\xe1\x0a\x03\x1a\x01\x04\x12\x02\x08\x01\x1a\x03\x12\x01\x09";
    const REHEARSAL: &[u8] = b"PHXS\x01\x9c\xa5\xf9\xf4\x12\x02\x10\x01";

    #[test]
    fn a_stored_rehearsal_stays_a_rehearsal() {
        let record = decode(REHEARSAL).unwrap();
        assert_eq!(encode(&record), REHEARSAL);
        assert!(record.order.unwrap().is_rehearsal);
        assert!(!decode(LEVEL_9).unwrap().order.unwrap().is_rehearsal);
    }

    #[test]
    fn the_file_of_feature_level_9_stays_readable_and_every_flipped_bit_is_detected() {
        let record = decode(LEVEL_9).unwrap();
        assert_eq!(encode(&record), LEVEL_9);
        assert_eq!(record.layout.unwrap().nodes, [4]);
        assert!(record.order.unwrap().is_forced);
        assert_eq!(record.decision.unwrap().next_indexes, [9]);
        for bit in 0..LEVEL_9.len() * 8 {
            let mut damaged = LEVEL_9.to_vec();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(&damaged), None, "bit {bit}");
        }
    }
}
