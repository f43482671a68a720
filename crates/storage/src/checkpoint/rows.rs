//! Maps checkpoint rows to the engine's key-value pairs. A long row is split into *pieces*, each stored as
//! one pair with its own checksum, and is joined again when it is read.
//!
//! Each row belongs to a *generation*, the key prefix of one complete set of a replica's rows.
//!
//! Invariant: the manifest's totals (rows, bytes, digest) are updated for each pair that goes into a batch.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use parking_lot::{Mutex, RwLock};

use crate::Error;
use crate::keyspace;

use super::engine::Engine;
use super::frame::{self, PIECE_BYTES_MAX};
use super::garbage::Garbage;
use super::manifest::Manifest;
use super::pins::Pins;
use super::split_row::SplitRow;
use super::split_value::{SplitBatch, SplitValue};
use super::summary_set::SummarySet;

/// Stored pairs read in one step of a scan.
pub(super) const SCAN_PAIRS: usize = 1024;
/// Value bytes read in one step of a scan.
pub(super) const SCAN_BYTES: usize = 4 * 1024 * 1024;

/// Changes of stored pairs; `None` deletes.
pub(super) type Batch = Vec<(Vec<u8>, Option<Bytes>)>;

/// The total size of a batch's keys and values, in bytes.
pub(super) fn batch_bytes(batch: &Batch) -> u64 {
    batch.iter().map(|(key, value)| (key.len() + value.as_ref().map_or(0, Bytes::len)) as u64).sum()
}

/// The state that a replica's checkpoint shares with its streams and installs. Lock order is the order of the
/// fields.
pub(super) struct ReplicaRows {
    pub(super) engine: Arc<dyn Engine>,
    pub(super) replica: u64,
    /// Serializes writers. Held from the start of a write until `manifest` is updated.
    pub(super) writer: Mutex<()>,
    /// New batch numbers must be above this one, which the WAL has saved for a rejected checkpoint.
    pub(super) batch_floor: u64,
    /// The checkpoints that snapshot streams are reading. This lock also excludes reads from writes: it is
    /// held while rows of the generation in use are written, and by readers that must not see half of such a
    /// write.
    pub(super) pinned: Mutex<Pins>,
    /// The streams that were dropped while `pinned` was held. [`Self::live_pins`] removes their pins.
    pub(super) dropped_streams: Mutex<Vec<u64>>,
    pub(super) manifest: RwLock<Option<Manifest>>,
    pub(super) garbage: Mutex<Garbage>,
    /// The keys of live rows that have failed a check, until the repair task takes them.
    pub(super) damaged: Mutex<BTreeSet<Bytes>>,
    /// The stored summaries, which startup reads instead of the rows that they cover. Changed only under
    /// `writer`.
    pub(super) summaries: Mutex<SummarySet>,
}

/// Rows that a scan has read, with their totals.
pub(super) struct ScannedRows {
    pub(super) rows: Vec<(Bytes, Bytes)>,
    pub(super) totals: Manifest,
}

/// A row of which some pieces have not been read yet.
struct PartialRow {
    key: Vec<u8>,
    pieces: u16,
    payloads: Vec<Bytes>,
}

impl ReplicaRows {
    /// Fails with [`Error::DiskFull`] while the store is living on its reserve, which is only for
    /// checkpoints.
    pub(super) fn check_spare_space(&self) -> Result<(), Error> {
        if self.engine.is_short_of_space() {
            return Err(Error::DiskFull { path: "the checkpoint store".into() });
        }
        Ok(())
    }

    /// Adds the write or deletion (`None`) of one row to `batch`, and updates the manifest's totals.
    pub(super) fn change_row(
        &self,
        manifest: &mut Manifest,
        key: &[u8],
        value: Option<&SplitRow>,
        batch: &mut SplitBatch,
    ) -> Result<(), Error> {
        let generation = manifest.generation;
        let old_pieces = self.subtract_row(manifest, key)?;
        let mut pieces = 0;
        if let Some(value) = value {
            pieces = frame::piece_count(value.len()).ok_or_else(|| Error::TooLarge {
                bytes: value.len() as u64,
                bytes_max: PIECE_BYTES_MAX as u64 * u64::from(u16::MAX),
            })?;
            for piece in 0..pieces {
                let from = usize::from(piece) * PIECE_BYTES_MAX;
                let payload = value.slice(from..value.len().min(from + PIECE_BYTES_MAX));
                let stored_key = keyspace::row(self.replica, generation, key, piece);
                let head = frame::head(&stored_key, pieces, &payload.parts());
                let framed = SplitValue::new(head, payload);
                manifest.add_by_start(&stored_key, &head, framed.len());
                batch.push((stored_key, Some(framed)));
            }
            manifest.row_count += 1;
        }
        // Delete the pieces that the old value had beyond the end of the new one.
        batch.extend(
            (pieces..old_pieces).map(|piece| (keyspace::row(self.replica, generation, key, piece), None)),
        );
        Ok(())
    }

    /// Subtracts a stored row from the manifest's totals. Returns its number of pieces, or 0 if it does not
    /// exist.
    fn subtract_row(&self, manifest: &mut Manifest, key: &[u8]) -> Result<u16, Error> {
        let first_key = keyspace::row(self.replica, manifest.generation, key, 0);
        let Some(first) = self.engine.get_head(&first_key)? else { return Ok(0) };
        let pieces = frame::decode_head(&first_key, &first)?;
        manifest.subtract(&first_key, &first);
        for piece in 1..pieces {
            let stored_key = keyspace::row(self.replica, manifest.generation, key, piece);
            let head = self.engine.get_head(&stored_key)?;
            let head = head.ok_or_else(|| missing_piece(&stored_key, piece, pieces))?;
            check_piece_count(&stored_key, frame::decode_head(&stored_key, &head)?, pieces)?;
            manifest.subtract(&stored_key, &head);
        }
        manifest.row_count = manifest.row_count.wrapping_sub(1);
        Ok(pieces)
    }

    /// Reads and verifies a piece other than the first. Returns the framed value and its payload.
    fn read_piece(&self, stored_key: &[u8], piece: u16, pieces: u16) -> Result<(Bytes, Bytes), Error> {
        let framed = self.engine.get(stored_key)?.ok_or_else(|| missing_piece(stored_key, piece, pieces))?;
        let (claimed, payload) = self.verify(stored_key, &framed)?;
        check_piece_count(stored_key, claimed, pieces)?;
        Ok((framed, payload))
    }

    /// Reads a row that consists of one piece. Returns `None` for a missing or longer row.
    pub(super) fn short_row(&self, generation: u32, key: &[u8]) -> Result<Option<Bytes>, Error> {
        let stored_key = keyspace::row(self.replica, generation, key, 0);
        let Some(framed) = self.engine.get(&stored_key)? else { return Ok(None) };
        let (pieces, payload) = frame::decode(&stored_key, &framed)?;
        Ok((pieces == 1).then_some(payload))
    }

    /// Reads and verifies a row. The caller must exclude concurrent writes.
    pub(super) fn row(&self, generation: u32, key: &[u8]) -> Result<Option<Bytes>, Error> {
        let stored_key = |piece| keyspace::row(self.replica, generation, key, piece);
        let Some(framed) = self.engine.get(&stored_key(0))? else { return Ok(None) };
        let (pieces, first) = self.verify(&stored_key(0), &framed)?;
        let mut payloads = vec![first];
        for piece in 1..pieces {
            payloads.push(self.read_piece(&stored_key(piece), piece, pieces)?.1);
        }
        Ok(Some(concat_payloads(payloads)))
    }

    /// Reads the rows with keys above `after`, until `bytes_max` is reached; at least one if any is left. The
    /// caller must exclude concurrent writes.
    pub(super) fn rows(
        &self,
        generation: u32,
        after: Option<&[u8]>,
        bytes_max: usize,
    ) -> Result<ScannedRows, Error> {
        let start = match after {
            Some(key) => keyspace::row_end(self.replica, generation, key),
            None => keyspace::generation_start(self.replica, generation),
        };
        self.rows_at(generation, &start, bytes_max)
    }

    /// Like [`Self::rows`], but begins at the stored key `start`.
    pub(super) fn rows_at(
        &self,
        generation: u32,
        start: &[u8],
        bytes_max: usize,
    ) -> Result<ScannedRows, Error> {
        self.rows_between(generation, start, &keyspace::generation_end(self.replica, generation), bytes_max)
    }

    /// Like [`Self::rows_at`], but stops before the stored key `end`.
    pub(super) fn rows_between(
        &self,
        generation: u32,
        start: &[u8],
        end: &[u8],
        bytes_max: usize,
    ) -> Result<ScannedRows, Error> {
        let found = self.engine.scan(start, end, SCAN_PAIRS, bytes_max.clamp(1, SCAN_BYTES))?;
        let mut step = ScannedRows { rows: Vec::with_capacity(found.len()), totals: Manifest::default() };
        let mut partial: Option<PartialRow> = None;
        for (stored_key, framed) in found {
            let (_, key, piece) = keyspace::parse_row(self.replica, &stored_key)
                .ok_or_else(|| damaged_row(&stored_key, "it is not the key of a row"))?;
            let (pieces, payload) = self.verify(&stored_key, &framed)?;
            step.totals.add(&stored_key, &framed);
            let mut row = match partial.take() {
                Some(row) if row.key == key => row,
                None if piece == 0 => PartialRow { key, pieces, payloads: Vec::new() },
                _ => return Err(damaged_row(&stored_key, "its row has lost another piece")),
            };
            if usize::from(piece) != row.payloads.len() || pieces != row.pieces {
                return Err(damaged_row(&stored_key, "it does not follow the piece before it"));
            }
            row.payloads.push(payload);
            if row.payloads.len() < usize::from(pieces) {
                partial = Some(row);
            } else {
                step.push_row(row);
            }
        }
        if let Some(row) = partial {
            self.read_remaining_pieces(generation, row, &mut step)?;
        }
        Ok(step)
    }

    /// Reads the pieces of a row that a scan did not reach.
    fn read_remaining_pieces(
        &self,
        generation: u32,
        mut row: PartialRow,
        step: &mut ScannedRows,
    ) -> Result<(), Error> {
        for piece in row.payloads.len() as u16..row.pieces {
            let stored_key = keyspace::row(self.replica, generation, &row.key, piece);
            let (framed, payload) = self.read_piece(&stored_key, piece, row.pieces)?;
            step.totals.add(&stored_key, &framed);
            row.payloads.push(payload);
        }
        step.push_row(row);
        Ok(())
    }

    /// The current manifest with the next batch number. A replica's first checkpoint gets a new generation.
    pub(super) fn next_manifest(&self) -> Result<Manifest, Error> {
        let mut next = match &*self.manifest.read() {
            Some(manifest) => manifest.clone(),
            None => {
                let generation = self.garbage.lock().take_generation(self.replica)?;
                Manifest { generation, ..Manifest::default() }
            }
        };
        next.batch = next.batch.max(self.batch_floor) + 1;
        Ok(next)
    }
}

impl ScannedRows {
    fn push_row(&mut self, row: PartialRow) {
        self.totals.row_count += 1;
        self.rows.push((Bytes::from(row.key), concat_payloads(row.payloads)));
    }
}

fn missing_piece(stored_key: &[u8], piece: u16, pieces: u16) -> Error {
    damaged_row(stored_key, &format!("piece {piece} of {pieces} is missing"))
}

fn check_piece_count(stored_key: &[u8], claimed: u16, pieces: u16) -> Result<(), Error> {
    if claimed == pieces {
        return Ok(());
    }
    Err(damaged_row(stored_key, &format!("it claims {claimed} pieces, but its row has {pieces}")))
}

fn concat_payloads(mut payloads: Vec<Bytes>) -> Bytes {
    if payloads.len() == 1 {
        return payloads.swap_remove(0);
    }
    let mut whole = BytesMut::with_capacity(payloads.iter().map(Bytes::len).sum());
    for payload in payloads {
        whole.extend_from_slice(&payload);
    }
    whole.freeze()
}

pub(super) fn damaged_row(stored_key: &[u8], why: &str) -> Error {
    Error::Corrupt { what: format!("checkpoint row {}", frame::hex(stored_key)), why: why.to_owned() }
}
