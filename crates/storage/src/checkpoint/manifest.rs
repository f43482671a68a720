//! The manifest of a replica's checkpoint: which applied state it holds, and the count, size and digest of
//! its rows. Every batch writes the manifest atomically with its rows, so that a restart can detect lost or
//! stale rows.

use bytes::{BufMut as _, Bytes, BytesMut};

use crate::Error;
use crate::format::Fields;
use crate::keyspace;

use super::engine::ValueHead;
use super::frame;

/// The part of the manifest that the caller supplies: which state of the state machine the checkpoint holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ManifestFields {
    /// Raft term of the last applied entry.
    pub term: u64,
    /// Log index of the last applied entry.
    pub index: u64,
    /// The membership in force at that entry, encoded; opaque to this crate.
    pub membership: Bytes,
    /// The state machine's replicated clock, in ms since the Unix epoch.
    pub machine_time_ms: u64,
    /// Digest of the machine's logical state.
    pub digest: u64,
}

/// Describes the newest durable checkpoint of a replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Manifest {
    /// The fields that the caller passed with the batch.
    pub fields: ManifestFields,
    /// The batch number. It increases by one with each batch, across generations.
    pub batch: u64,
    /// The generation (key prefix) whose rows belong to this checkpoint.
    pub generation: u32,
    /// The number of rows in the checkpoint.
    pub row_count: u64,
    /// The total size of the stored keys and values, in bytes, without the engine's overhead.
    pub row_bytes: u64,
    /// The sum of the fingerprints of all stored pairs. It reveals a row that has reverted to an older
    /// version.
    pub row_digest: u64,
}

impl Manifest {
    /// Encodes and frames the manifest for storage.
    pub(super) fn encode(&self, replica: u64) -> Bytes {
        let fields = &self.fields;
        let mut bytes = BytesMut::new();
        bytes.put_u64_le(self.batch);
        bytes.put_u32_le(self.generation);
        bytes.put_u64_le(self.row_count);
        bytes.put_u64_le(self.row_bytes);
        bytes.put_u64_le(self.row_digest);
        bytes.put_u64_le(fields.term);
        bytes.put_u64_le(fields.index);
        bytes.put_u64_le(fields.machine_time_ms);
        bytes.put_u64_le(fields.digest);
        bytes.put_slice(&fields.membership);
        frame::encode(&keyspace::manifest(replica), 1, &bytes)
    }

    /// Verifies and decodes a stored manifest.
    pub(super) fn decode(replica: u64, stored: &Bytes) -> Result<Self, Error> {
        let (_, payload) = frame::decode(&keyspace::manifest(replica), stored)?;
        let mut rest = Fields::new(&payload);
        let fixed = (|| {
            Some(Self {
                batch: rest.u64()?,
                generation: rest.u32()?,
                row_count: rest.u64()?,
                row_bytes: rest.u64()?,
                row_digest: rest.u64()?,
                fields: ManifestFields {
                    term: rest.u64()?,
                    index: rest.u64()?,
                    membership: Bytes::new(),
                    machine_time_ms: rest.u64()?,
                    digest: rest.u64()?,
                },
            })
        })();
        let mut manifest = fixed.ok_or_else(|| Error::Corrupt {
            what: format!("manifest of replica {replica}"),
            why: "it is too short".to_owned(),
        })?;
        /// Bytes before the membership.
        const FIXED_BYTES: usize = 8 + 4 + 3 * 8 + 4 * 8;
        manifest.fields.membership = payload.slice(FIXED_BYTES..);
        Ok(manifest)
    }

    /// Adds a stored pair to the totals.
    pub(super) fn add(&mut self, key: &[u8], framed: &[u8]) {
        self.add_by_start(key, framed, framed.len());
    }

    /// Like [`Self::add`], but needs only the `start` of the value and its length, `bytes`.
    pub(super) fn add_by_start(&mut self, key: &[u8], start: &[u8], bytes: usize) {
        self.row_bytes = self.row_bytes.wrapping_add((key.len() + bytes) as u64);
        self.row_digest = self.row_digest.wrapping_add(frame::fingerprint(start, bytes));
    }

    /// Like [`Self::add`], for a pair that is already stored.
    pub(super) fn add_head(&mut self, key: &[u8], head: &ValueHead) {
        self.add_by_start(key, &head.start, head.bytes);
    }

    /// Subtracts a stored pair from the totals.
    pub(super) fn subtract(&mut self, key: &[u8], head: &ValueHead) {
        self.row_bytes = self.row_bytes.wrapping_sub((key.len() + head.bytes) as u64);
        self.row_digest = self.row_digest.wrapping_sub(frame::fingerprint(&head.start, head.bytes));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manifest_comes_back() {
        let manifest = Manifest {
            fields: ManifestFields {
                term: 1,
                index: 2,
                membership: Bytes::from_static(b"members"),
                machine_time_ms: 3,
                digest: 4,
            },
            batch: 5,
            generation: 6,
            row_count: 7,
            row_bytes: 8,
            row_digest: 9,
        };
        let stored = manifest.encode(9);
        assert_eq!(Manifest::decode(9, &stored).unwrap(), manifest);
        assert!(Manifest::decode(8, &stored).is_err(), "another replica's manifest");
    }

    #[test]
    fn what_is_counted_in_and_out_again_leaves_nothing() {
        let mut manifest = Manifest::default();
        let pairs = [frame::encode(b"a", 1, b"1"), frame::encode(b"b", 1, b"22")];
        manifest.add(b"a", &pairs[0]);
        manifest.add(b"b", &pairs[1]);
        assert_ne!(manifest.row_digest, 0);
        manifest.subtract(b"b", &pairs[1].clone().into());
        manifest.subtract(b"a", &pairs[0].clone().into());
        assert_eq!(manifest, Manifest::default());
    }
}
