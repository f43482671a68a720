//! The state of the WAL's single writer, and how it packs queued operations into a batch.
//!
//! This is the first half of group commit. The operations of all Raft groups wait in one backlog, and
//! [`Committer::build_data_batch`] encodes as many as fit into one batch. This file does no I/O: `commit.rs`
//! writes and syncs the batch, and then calls the callbacks.
//!
//! The log is a sequence of segments. A segment lives in a reusable file, its *slot*, and has an
//! *incarnation* number that tells it from earlier uses of that file. Batches hold Raft entries and *control
//! records*: votes, commit positions, truncations, purges and so on.
//!
//! Building a batch applies each record to the [`LogState`]. Only one built batch exists at a time, and
//! nothing else happens until it is durable, so the state is never ahead of the disk by more than that batch.

use super::batch::{self, BatchBuilder, BatchKind};
use super::head::{GROUP_RECORD_BYTES_MAX, GroupLogState};
use super::index::EntryLocation;
use super::log_state::LogState;
use super::move_forward::MovedEntry;
use super::newest::NewestFile;
use super::options::WalOptions;
use super::record::{self, FLAG_POSITION, RecordHeader, RecordKind};
use super::shared::{LogAction, LogOperation, WrittenEntry};
use super::types::DurableCallback;
use crate::disk::DiskFile;
use crate::fail_point::WriteKind;
use crate::format::BLOCK_BYTES;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// The kind of the batch that has been built but is not durable yet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum InFlight {
    /// Entries and control records, appended to the current segment.
    Data,
    /// An empty batch, which proves to recovery that the previous batch was synced.
    Mark,
    /// The first batch of the next segment. It lists the live segments and the state of every group, so that
    /// older segments can be recycled.
    Head { slot: u32, incarnation: u64 },
}

/// The WAL's single writer: its backlog, and the one batch that is being built or written.
pub(super) struct Committer {
    /// The result of all records that are durable or in flight.
    pub(super) log_state: LogState,
    /// The file of the current segment.
    pub(super) file: Arc<dyn DiskFile>,
    /// Names the current segment.
    pub(super) newest: NewestFile,
    /// The sequence number of the next batch. Recovery uses these numbers to detect a missing batch.
    pub(super) next_batch_number: u64,
    /// The incarnation of the next segment.
    next_incarnation: u64,
    pub(super) segment_bytes: u64,
    /// The size at which a batch takes no further entries. Its first record may exceed it.
    pub(super) batch_bytes_max: u64,
    /// Operations that have not been put into a batch completely, in the order of the calls.
    pub(super) backlog: VecDeque<LogOperation>,
    /// How many entries of the backlog's first operation are already in batches. A large append spans
    /// several.
    pub(super) cursor: usize,
    /// Holds the bytes of the in-flight batch, so that a write that ran out of space can be retried.
    pub(super) builder: BatchBuilder,
    pub(super) in_flight: Option<InFlight>,
    /// Where the entries of the in-flight batch will be on disk. Readers are told after the sync.
    pub(super) written_entries: Vec<WrittenEntry>,
    /// Entries of older segments that were copied into the in-flight head, so that those segments can be
    /// recycled.
    pub(super) moved_entries: Vec<MovedEntry>,
    /// The callbacks of the operations that the in-flight batch completes. They are called after the sync.
    pub(super) batch_callbacks: Vec<DurableCallback>,
    /// The body bytes that the in-flight batch took from the backlog. After the sync, they stop counting
    /// towards the back-pressure limit.
    pub(super) batch_body_bytes: usize,
    /// The kinds of writes in the in-flight batch. They select the fail points at which tests can crash the
    /// process.
    pub(super) write_kinds: BTreeSet<WriteKind>,
    /// Whether the newest durable batch is a mark, in which case an idle log need not write another.
    pub(super) ends_with_mark: bool,
    /// Whether a checkpoint number has been written since the state of all groups last was.
    is_summary_due: bool,
    /// Whether the in-flight head begins a segment that is for control records only.
    pub(super) begins_reserve: bool,
    /// A reusable buffer for encoding the records of a head.
    scratch: Vec<u8>,
}

impl Committer {
    pub(super) fn new(
        log_state: LogState,
        file: Arc<dyn DiskFile>,
        newest: NewestFile,
        next_batch_number: u64,
        next_incarnation: u64,
        options: &WalOptions,
    ) -> Self {
        Self {
            log_state,
            file,
            newest,
            next_batch_number,
            next_incarnation,
            segment_bytes: options.segment_bytes,
            batch_bytes_max: options.batch_bytes_max as u64,
            backlog: VecDeque::new(),
            cursor: 0,
            builder: BatchBuilder::default(),
            in_flight: None,
            written_entries: Vec::new(),
            moved_entries: Vec::new(),
            batch_callbacks: Vec::new(),
            batch_body_bytes: 0,
            write_kinds: BTreeSet::new(),
            ends_with_mark: false,
            is_summary_due: false,
            begins_reserve: false,
            scratch: Vec::new(),
        }
    }

    /// The space for a data batch in the current segment, in bytes. One block is reserved for a mark.
    pub(super) fn free_bytes(&self) -> u64 {
        let end = self.log_state.segments.back().expect("an open log has a current segment").end;
        self.segment_bytes.saturating_sub(end + BLOCK_BYTES as u64)
    }

    /// The space at the end of a segment that is reserved for control records when the log cannot rotate, in
    /// bytes. It lets a full log still write the purges that free space.
    pub(super) fn control_reserve_bytes(&self) -> u64 {
        (self.segment_bytes / 16).max(4 * BLOCK_BYTES as u64)
    }

    /// Builds a data batch from the front of `queue`, and makes it the in-flight batch. Whatever does not fit
    /// stays in `queue`.
    ///
    /// Entries may fill the batch up to `entries_bytes_max`. Control records may use all the free space of
    /// the segment.
    pub(super) fn build_data_batch(&mut self, queue: &mut VecDeque<LogOperation>, entries_bytes_max: u64) {
        let free_bytes = self.free_bytes();
        self.log_state.batch_number = self.next_batch_number;
        let segment = self.log_state.current();
        let slot = segment.slot;
        let incarnation = segment.incarnation;
        self.write_kinds.clear();
        self.builder.begin(incarnation, segment.end);
        while let Some(op) = queue.front() {
            let is_complete = match &op.action {
                LogAction::Append { entries, append_id } => {
                    let group = op.group;
                    while let Some(entry) = entries.get(self.cursor) {
                        let needed = self.builder.len() + record::record_bytes(&entry.body);
                        // The space limit is strict. The batch size limit is waived for the first record, or
                        // an entry above that limit could never be written.
                        if needed > entries_bytes_max
                            || (needed > self.batch_bytes_max && self.builder.record_count() > 0)
                        {
                            break;
                        }
                        self.cursor += 1;
                        self.batch_body_bytes += entry.body.len();
                        let position = (entry.term, entry.index);
                        match self.log_state.apply_entry(group, position) {
                            Ok(true) => {}
                            // A purge overtook this entry while it waited (see `take_urgent`).
                            Ok(false) => continue,
                            Err(gap) => unreachable!("append() checked the order: {gap:?}"),
                        }
                        self.write_kinds.insert(WriteKind::Append);
                        let header = RecordHeader::at(RecordKind::Entry, group, position);
                        let offset = self.builder.push_shared(&header, &entry.body) as u32;
                        let location = EntryLocation::Stored { slot, offset };
                        self.written_entries.push(WrittenEntry {
                            group,
                            index: entry.index,
                            append_id: *append_id,
                            location,
                        });
                    }
                    self.cursor == entries.len()
                }
                control => {
                    let (header, body) = control_record(op.group, control);
                    let fits = self.builder.len() + (record::HEADER_BYTES + body.len()) as u64 <= free_bytes;
                    if fits {
                        self.builder.push(&header, body);
                        apply_control(&mut self.log_state, op.group, control);
                        self.write_kinds.extend(write_kind_of(control));
                    }
                    fits
                }
            };
            // Stop at the first operation that does not fit, to keep the records in call order.
            if !is_complete {
                break;
            }
            self.cursor = 0;
            let op = queue.pop_front().expect("the loop has just seen this operation");
            self.batch_callbacks.extend(op.done);
        }
        self.is_summary_due |= self.write_kinds.contains(&WriteKind::Note);
        self.finish(BatchKind::Data, InFlight::Data, slot, incarnation);
    }

    /// Seals the batch with the next batch number, and makes it the in-flight batch.
    pub(super) fn finish(&mut self, kind: BatchKind, in_flight: InFlight, slot: u32, incarnation: u64) {
        self.builder.finish(kind, slot, incarnation, self.next_batch_number);
        self.next_batch_number += 1;
        self.in_flight = Some(in_flight);
    }

    /// Starts the head of a new segment with the manifest of live segments and the state of every group.
    /// Returns the segment's incarnation. The caller may add entries with `push_moved`, and then calls
    /// `finish_head`.
    pub(super) fn begin_head(&mut self) -> u64 {
        let incarnation = self.next_incarnation;
        self.next_incarnation += 1;
        self.builder.begin(incarnation, 0);
        let header = self.log_state.manifest().encode(&mut self.scratch);
        self.builder.push(&header, &self.scratch);
        self.push_group_states();
        incarnation
    }

    /// Makes the mark that is being built a summary, if one is due and fits into the segment.
    pub(super) fn summarize_if_due(&mut self) {
        let bytes_max = batch::HEADER_BYTES + self.log_state.groups.len() * GROUP_RECORD_BYTES_MAX;
        if self.is_summary_due && bytes_max as u64 <= self.free_bytes() + BLOCK_BYTES as u64 {
            self.push_group_states();
        }
    }

    fn push_group_states(&mut self) {
        self.is_summary_due = false;
        for (group, written) in &self.log_state.groups {
            let header = GroupLogState::encode(written, *group, &mut self.scratch);
            self.builder.push(&header, &self.scratch);
        }
    }

    /// Copies an entry of an older segment into the head. Returns the record's offset in the new segment.
    pub(super) fn push_moved(&mut self, header: &RecordHeader, body: &[u8]) -> u64 {
        self.builder.push(header, body)
    }

    pub(super) fn finish_head(&mut self, slot: u32, incarnation: u64) {
        self.finish(BatchKind::Head, InFlight::Head { slot, incarnation }, slot, incarnation);
    }

    /// The size of a batch that holds only the next record of `queue`. If that does not fit into the current
    /// segment, the log must rotate.
    pub(super) fn first_record_bytes(&self, queue: &VecDeque<LogOperation>) -> u64 {
        let bytes = match queue.front().map(|op| &op.action) {
            Some(LogAction::Append { entries, .. }) => {
                entries.get(self.cursor).map_or(0, |entry| record::record_bytes(&entry.body))
            }
            Some(LogAction::Vote(vote)) => record::record_bytes(vote),
            Some(_) => record::HEADER_BYTES as u64,
            None => 0,
        };
        batch::HEADER_BYTES as u64 + bytes
    }

    /// Applies the purges and truncations at the front of `queue`, so that the next head already frees their
    /// segments. The current segment must be full, which makes that head the next write. Their records follow
    /// it as usual, and change nothing more.
    pub(super) fn apply_removals_early(&mut self, queue: &VecDeque<LogOperation>) {
        for op in queue {
            match op.action {
                LogAction::Append { .. } | LogAction::Forget | LogAction::Release => return,
                LogAction::Purge(_) | LogAction::Truncate(_) => {
                    apply_control(&mut self.log_state, op.group, &op.action);
                }
                LogAction::Vote(_) | LogAction::Committed(_) | LogAction::Checkpoint(_) => {}
            }
        }
    }

    /// Takes the operations that may be written ahead of entries for which there is no space: they do not
    /// depend on those entries, and they help to free space.
    ///
    /// Purges and checkpoint numbers may pass entries and truncations of their own group. A vote may not pass
    /// its group's entries: once a vote is durable, everything that the group wrote before it must be. Nor
    /// may a truncation, which is meant to remove them.
    /// Nothing passes a `forget` of its group, because what follows it belongs to a new incarnation.
    pub(super) fn take_urgent(&mut self) -> VecDeque<LogOperation> {
        let mut urgent = VecDeque::new();
        let mut rest = VecDeque::new();
        let mut waiting_groups = BTreeSet::new();
        let mut groups_with_entries = BTreeSet::new();
        let mut forgotten_groups = BTreeSet::new();
        for op in std::mem::take(&mut self.backlog) {
            let group = op.group;
            let may_pass = match op.action {
                LogAction::Vote(_) | LogAction::Truncate(_) => {
                    !forgotten_groups.contains(&group) && !groups_with_entries.contains(&group)
                }
                LogAction::Purge(_) | LogAction::Checkpoint(_) => !forgotten_groups.contains(&group),
                LogAction::Forget => !waiting_groups.contains(&group),
                LogAction::Append { .. } | LogAction::Committed(_) | LogAction::Release => false,
            };
            if may_pass {
                urgent.push_back(op);
                continue;
            }
            waiting_groups.insert(group);
            // A vote that waits also blocks later votes, because recovery keeps the last one written.
            if matches!(op.action, LogAction::Append { .. } | LogAction::Vote(_)) {
                groups_with_entries.insert(group);
            }
            if matches!(op.action, LogAction::Forget) {
                forgotten_groups.insert(group);
            }
            rest.push_back(op);
        }
        self.backlog = rest;
        urgent
    }

    /// Returns urgent operations that could not be written to the front of the backlog. A partly written
    /// append stays ahead of them, because `cursor` refers to the first operation.
    pub(super) fn requeue_urgent(&mut self, mut urgent: VecDeque<LogOperation>) {
        let partial_append = if self.cursor > 0 { self.backlog.pop_front() } else { None };
        urgent.append(&mut self.backlog);
        self.backlog = urgent;
        if let Some(op) = partial_append {
            self.backlog.push_front(op);
        }
    }
}

/// The header and body of the record that stores a control operation. Only a vote has a body.
fn control_record(group: u64, action: &LogAction) -> (RecordHeader, &[u8]) {
    let header = match action {
        LogAction::Vote(vote) => return (RecordHeader::new(RecordKind::Vote, group), vote),
        LogAction::Committed(position) => RecordHeader::at(RecordKind::Committed, group, *position),
        LogAction::Truncate(Some(kept)) => RecordHeader::at(RecordKind::Truncate, group, *kept),
        LogAction::Truncate(None) => RecordHeader::new(RecordKind::Truncate, group),
        LogAction::Purge(upto) => RecordHeader::at(RecordKind::Purge, group, *upto),
        LogAction::Checkpoint(batch) => RecordHeader {
            flags: FLAG_POSITION,
            index: *batch,
            ..RecordHeader::new(RecordKind::Checkpoint, group)
        },
        LogAction::Forget => RecordHeader::new(RecordKind::Forget, group),
        LogAction::Release => RecordHeader::new(RecordKind::Release, 0),
        LogAction::Append { .. } => unreachable!("entries are written one by one"),
    };
    (header, &[])
}

/// The kind of fail point that an operation triggers, if it has one.
fn write_kind_of(action: &LogAction) -> Option<WriteKind> {
    match action {
        LogAction::Append { .. } => Some(WriteKind::Append),
        LogAction::Vote(_) => Some(WriteKind::Vote),
        LogAction::Truncate(_) => Some(WriteKind::Truncate),
        LogAction::Purge(_) => Some(WriteKind::Purge),
        LogAction::Checkpoint(_) => Some(WriteKind::Note),
        LogAction::Committed(_) | LogAction::Forget | LogAction::Release => None,
    }
}

/// Applies a control operation to the log state, as recovery will when it replays the record.
fn apply_control(log_state: &mut LogState, group: u64, action: &LogAction) {
    match action {
        LogAction::Vote(vote) => log_state.apply_vote(group, vote.clone()),
        LogAction::Committed(position) => log_state.apply_committed(group, *position),
        LogAction::Truncate(kept) => log_state.apply_truncate(group, *kept),
        LogAction::Purge(upto) => log_state.apply_purge(group, *upto),
        LogAction::Checkpoint(batch) => log_state.apply_checkpoint(group, *batch),
        LogAction::Forget => log_state.apply_forget(group),
        LogAction::Release => log_state.apply_release(),
        LogAction::Append { .. } => unreachable!("entries are applied one by one"),
    }
}
