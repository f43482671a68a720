//! The part of a *copy* (a resumable snapshot transfer) that a replica has received. It outlives the call
//! that brought it, so that the next call can resume.
//!
//! All methods may block. Invariants: steps are accepted only in the order that `raft.proto` describes. Rows
//! that failed a check are not reused, so no retry fails for the same reason.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;

use bytes::Bytes;
use phalanx_proto::raft::v1;
use phalanx_state_machine::machine::{LoadError, Machine, MachineKind, MachineLoader};
use phalanx_storage::checkpoint::{CheckpointInstall, ManifestFields, ReplicaCheckpoint, RowMark};

use super::copies::CopyProgress;
use super::snapshot_receiver::{ReceiveError, check_digest};
use super::spool::Spool;
use super::{ReceivedSnapshot, decode_rows, fields_of};

/// A partly received copy: its rows, its stage, and the entries that came with it.
pub(super) struct Incoming {
    store: ReplicaCheckpoint,
    kind: MachineKind,
    chunk_bytes: usize,
    /// The number of the newest call. Steps of older calls are rejected.
    pub(super) call: u64,
    /// The rows received so far. Without a `stage`, these are from an earlier call or process.
    install: Option<CheckpointInstall>,
    stage: Option<(Checkpoint, Stage)>,
    spool: Option<Spool>,
    /// Whether rows may be taken from the replica's own checkpoint instead of being sent.
    reuses_own: bool,
}

/// The checkpoint that is being copied.
struct Checkpoint {
    fields: ManifestFields,
    row_bytes: u64,
}

enum Stage {
    Rows {
        compared_through: Option<Bytes>,
        /// Keys of the rows that the sender was asked for.
        missing: VecDeque<Bytes>,
    },
    Loading {
        loader: Box<MachineLoader>,
        loaded_through: Option<Bytes>,
    },
    Loaded(Box<Machine>),
}

/// What is left to do after the rows have arrived.
pub(super) enum Work {
    Load,
    Install,
    ApplyEntries,
}

fn no_machine(error: LoadError) -> ReceiveError {
    ReceiveError::Machine(error.to_string())
}

impl Incoming {
    pub(super) fn new(store: ReplicaCheckpoint, kind: MachineKind, chunk_bytes: usize) -> Self {
        let install = store.resume_install();
        Self { store, kind, chunk_bytes, call: 0, install, stage: None, spool: None, reuses_own: true }
    }

    pub(super) fn progress(&self) -> Option<CopyProgress> {
        let (checkpoint, _) = self.stage.as_ref()?;
        let done_bytes = self.install.as_ref()?.manifest().row_bytes;
        Some(CopyProgress { done_bytes, total_bytes: checkpoint.row_bytes })
    }

    /// Begins a call. Returns the last entry that the replica has or can reach, if any. If the sender's log
    /// continues from there, no rows are needed.
    pub(super) fn begin(&mut self, applied: Option<v1::LogId>) -> Option<v1::LogId> {
        let applied_index = applied.map(|id| id.index);
        self.stage.take_if(|(checkpoint, stage)| {
            matches!(stage, Stage::Rows { .. }) || Some(checkpoint.fields.index) <= applied_index
        });
        let continues = |spool: &Spool| applied_index.is_some_and(|index| spool.continues(index));
        if self.stage.is_none() && !self.spool.as_ref().is_some_and(continues) {
            self.spool = applied.map(Spool::after);
        }
        self.spool.as_ref().map(Spool::end)
    }

    pub(super) fn take_header(&mut self, header: v1::CopyHeader) -> Result<(), ReceiveError> {
        let fields = fields_of(header.state.ok_or(ReceiveError::Order)?)?;
        match &mut self.install {
            Some(install) => install.rewind(),
            None => self.install = Some(self.store.begin_install()?),
        }
        self.spool = Some(Spool::after(v1::LogId { term: fields.term, index: fields.index }));
        let stage = Stage::Rows { compared_through: None, missing: VecDeque::new() };
        self.stage = Some((Checkpoint { fields, row_bytes: header.row_bytes }, stage));
        Ok(())
    }

    /// Returns the positions of the marks whose rows must be sent.
    pub(super) fn take_marks(&mut self, marks: v1::RowMarks) -> Result<Vec<u32>, ReceiveError> {
        let (Some(install), Some((_, Stage::Rows { compared_through, missing }))) =
            (&mut self.install, &mut self.stage)
        else {
            return Err(ReceiveError::Order);
        };
        let decode = |v1::RowMark { key, value_bytes, checksum }| RowMark { key, value_bytes, checksum };
        let marks: Vec<RowMark> = marks.marks.into_iter().map(decode).collect();
        let keys = compared_through.iter().chain(marks.iter().map(|mark| &mark.key));
        if marks.is_empty() || !missing.is_empty() || !keys.is_sorted_by(|one, next| one < next) {
            return Err(ReceiveError::Order);
        }
        let positions = install.compare(&marks, self.reuses_own)?;
        *compared_through = marks.last().map(|mark| mark.key.clone());
        missing.extend(positions.iter().map(|at| marks[*at].key.clone()));
        Ok(positions.into_iter().map(|at| at as u32).collect())
    }

    pub(super) fn take_rows(&mut self, rows: v1::SnapshotRows) -> Result<(), ReceiveError> {
        let (Some(install), Some((_, Stage::Rows { missing, .. }))) = (&mut self.install, &mut self.stage)
        else {
            return Err(ReceiveError::Order);
        };
        let rows = decode_rows(rows).map_err(ReceiveError::Malformed)?;
        if !rows.iter().all(|(key, _)| missing.pop_front().as_ref() == Some(key)) {
            return Err(ReceiveError::Order);
        }
        Ok(install.put(rows)?)
    }

    pub(super) fn take_trailer(
        &mut self,
        row_count: u64,
        resident_bytes_max: u64,
    ) -> Result<(), ReceiveError> {
        let (Some(install), Some((_, stage @ Stage::Rows { .. }))) = (&mut self.install, &mut self.stage)
        else {
            return Err(ReceiveError::Order);
        };
        install.compare(&[], false)?;
        let received = install.manifest().row_count;
        if received != row_count {
            return Err(ReceiveError::Incomplete { received, expected: row_count });
        }
        let loader = Box::new(MachineLoader::new(self.kind, resident_bytes_max));
        *stage = Stage::Loading { loader, loaded_through: None };
        Ok(())
    }

    pub(super) fn take_entries(&mut self, entries: Vec<v1::Entry>) -> Result<(), ReceiveError> {
        self.spool.as_mut().ok_or(ReceiveError::Order)?.push(&self.store, entries, self.chunk_bytes)
    }

    /// Loads the next chunk of rows into the new state machine, reading them back from the store. Loading
    /// them all at once would keep one of the node's few blocking threads from checkpoints and deliveries.
    pub(super) fn load_step(&mut self) -> Result<Work, ReceiveError> {
        let (Some(install), Some((checkpoint, stage))) = (&self.install, self.stage.take()) else {
            return Ok(Work::ApplyEntries);
        };
        let next = match stage {
            Stage::Rows { .. } => return Err(ReceiveError::Order),
            Stage::Loaded(machine) => Stage::Loaded(machine),
            Stage::Loading { mut loader, loaded_through } => {
                let rows = install.rows(loaded_through.as_deref(), self.chunk_bytes)?;
                if let Some(last) = rows.last().map(|(key, _)| key.clone()) {
                    loader.load(rows.into_iter()).map_err(no_machine)?;
                    Stage::Loading { loader, loaded_through: Some(last) }
                } else {
                    // A checkpoint from before the first batch has no rows.
                    let machine =
                        if loaded_through.is_some() { loader.finish() } else { Ok(Machine::new(self.kind)) };
                    let machine = machine.map_err(no_machine)?;
                    check_digest(&machine, &checkpoint.fields)?;
                    Stage::Loaded(Box::new(machine))
                }
            }
        };
        let is_loaded = matches!(next, Stage::Loaded(_));
        let work = if is_loaded { Work::Install } else { Work::Load };
        self.stage = Some((checkpoint, next));
        Ok(work)
    }

    /// Takes the verified state machine and its rows. The spooled entries after it stay.
    pub(super) fn take_loaded(&mut self, committed: u64) -> Result<ReceivedSnapshot, ReceiveError> {
        // The copy came from an earlier leader. The current one may need this replica to commit that far, so
        // waiting could last forever. Its own checkpoint has nearly the same rows, so starting again is
        // cheap.
        if self.stage.as_ref().is_some_and(|(checkpoint, _)| checkpoint.fields.index > committed) {
            return Err(ReceiveError::Malformed("the copy is ahead of this leader".to_owned()));
        }
        let (Some(install), Some((checkpoint, Stage::Loaded(machine)))) =
            (self.install.take(), self.stage.take())
        else {
            return Err(ReceiveError::Order);
        };
        self.reuses_own = true;
        let row_count = install.manifest().row_count;
        Ok(ReceivedSnapshot { install, fields: checkpoint.fields, row_count, machine: *machine })
    }

    /// The next spooled entries after `applied`, up to `committed`.
    pub(super) fn next_entries(
        &mut self,
        applied: u64,
        committed: u64,
    ) -> Result<Option<v1::Append>, ReceiveError> {
        self.spool.as_mut().ok_or(ReceiveError::Order)?.next(applied, committed)
    }

    /// Resets the state after a failed step. Keeps the rows, unless they may be the cause or their space is
    /// needed.
    pub(super) fn recover_from(&mut self, error: &ReceiveError) {
        use phalanx_storage::Error::{DiskFull, Io, NoDescriptor};
        self.stage = None;
        self.spool = None;
        match error {
            ReceiveError::Order
            | ReceiveError::Malformed(_)
            | ReceiveError::Storage(Io { .. } | NoDescriptor { .. }) => {}
            ReceiveError::Storage(DiskFull { .. }) => self.install = None,
            // Two different rows may have had the same mark.
            _ => self.reuses_own &= self.install.take().is_none(),
        }
    }

    /// Whether it holds nothing that a replica with these entries could still use.
    pub(super) fn is_used_up(&self, applied: Option<u64>) -> bool {
        self.install.is_none() && self.spool.as_ref().map(|spool| spool.end().index) <= applied
    }

    /// Discards the copy. Its rows become garbage.
    pub(super) fn clear(&mut self) {
        self.stage = None;
        self.spool = None;
        self.install = None;
    }
}
