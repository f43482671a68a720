//! The committer's state, and how it builds a batch from records.
//!
//! Building a batch applies each record to the [`LogState`]. Only one built batch exists at a time, and
//! nothing else happens until it is durable, so the state is never ahead of the disk by more than that batch.

use super::batch::{self, BatchBuilder, BatchKind};
use super::head::GroupLogState;
use super::index::EntryLocation;
use super::log_state::LogState;
use super::move_forward::MovedEntry;
use super::options::WalOptions;
use super::record::{self, FLAG_POSITION, RecordHeader, RecordKind};
use super::shared::{LogAction, LogOperation, WrittenEntry};
use super::types::DurableCallback;
use crate::disk::DiskFile;
use crate::fail_point::WriteKind;
use crate::format::BLOCK_BYTES;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// A batch that is built and not yet durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum InFlight {
    Data,
    Mark,
    /// The head of the segment that comes next.
    Head {
        slot: u32,
        incarnation: u64,
    },
}

pub(super) struct Committer {
    pub(super) log_state: LogState,
    pub(super) file: Arc<dyn DiskFile>,
    pub(super) next_number: u64,
    next_incarnation: u64,
    pub(super) segment_bytes: u64,
    pub(super) batch_bytes_max: u64,
    /// Operations that are not in a batch yet. Of the first one, `cursor` entries already are.
    pub(super) backlog: VecDeque<LogOperation>,
    pub(super) cursor: usize,
    pub(super) builder: BatchBuilder,
    pub(super) in_flight: Option<InFlight>,
    pub(super) written_entries: Vec<WrittenEntry>,
    /// Entries of older segments that the head in flight repeats.
    pub(super) moved_entries: Vec<MovedEntry>,
    pub(super) finished_callbacks: Vec<DurableCallback>,
    pub(super) finished_bytes: usize,
    /// Which kinds of writes are in the batch that is being built.
    pub(super) write_kinds: BTreeSet<WriteKind>,
    /// The newest batch is a mark.
    pub(super) ends_with_mark: bool,
    scratch: Vec<u8>,
}

impl Committer {
    pub(super) fn new(
        log_state: LogState,
        file: Arc<dyn DiskFile>,
        next_number: u64,
        next_incarnation: u64,
        options: &WalOptions,
    ) -> Self {
        Self {
            log_state,
            file,
            next_number,
            next_incarnation,
            segment_bytes: options.segment_bytes,
            batch_bytes_max: options.batch_bytes_max as u64,
            backlog: VecDeque::new(),
            cursor: 0,
            builder: BatchBuilder::default(),
            in_flight: None,
            written_entries: Vec::new(),
            moved_entries: Vec::new(),
            finished_callbacks: Vec::new(),
            finished_bytes: 0,
            write_kinds: BTreeSet::new(),
            ends_with_mark: false,
            scratch: Vec::new(),
        }
    }

    /// Bytes that a data batch may take in the current segment; one block is kept for a mark.
    pub(super) fn free_bytes(&self) -> u64 {
        let end = self.log_state.segments.back().expect("an open log has a current segment").end;
        self.segment_bytes.saturating_sub(end + BLOCK_BYTES as u64)
    }

    /// Space that is kept for control records while entries cannot continue in another segment, bytes.
    pub(super) fn control_reserve_bytes(&self) -> u64 {
        (self.segment_bytes / 16).max(4 * BLOCK_BYTES as u64)
    }

    /// Puts records of `queue` into a batch, entries up to `entries_bytes_max`. What does not fit stays.
    pub(super) fn build(&mut self, queue: &mut VecDeque<LogOperation>, entries_bytes_max: u64) {
        let (free_bytes, batch_max) = (self.free_bytes(), self.batch_bytes_max);
        self.log_state.batch_number = self.next_number;
        let segment = self.log_state.current();
        let (slot, incarnation) = (segment.slot, segment.incarnation);
        self.write_kinds.clear();
        self.builder.begin(incarnation, segment.end);
        while let Some(op) = queue.front() {
            let whole = match &op.action {
                LogAction::Append { entries, append_id: stamp } => {
                    let (group, stamp) = (op.group, *stamp);
                    while let Some(entry) = entries.get(self.cursor) {
                        let needed = self.builder.len() + record::record_bytes(&entry.body);
                        if needed > entries_bytes_max
                            || (needed > batch_max && self.builder.record_count() > 0)
                        {
                            break;
                        }
                        self.cursor += 1;
                        self.finished_bytes += entry.body.len();
                        let position = (entry.term, entry.index);
                        match self.log_state.apply_entry(group, position) {
                            Ok(true) => {}
                            Ok(false) => continue, // purged while it waited
                            Err(gap) => unreachable!("append() checked the order: {gap:?}"),
                        }
                        self.write_kinds.insert(WriteKind::Append);
                        let header = RecordHeader::at(RecordKind::Entry, group, position);
                        let offset = self.builder.push_shared(&header, &entry.body) as u32;
                        let location = EntryLocation::Stored { slot, offset };
                        self.written_entries.push(WrittenEntry {
                            group,
                            index: entry.index,
                            append_id: stamp,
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
            if !whole {
                break;
            }
            self.cursor = 0;
            let op = queue.pop_front().expect("looked at above");
            self.finished_callbacks.extend(op.done);
        }
        self.finish(BatchKind::Data, InFlight::Data, slot, incarnation);
    }

    pub(super) fn finish(&mut self, kind: BatchKind, in_flight: InFlight, slot: u32, incarnation: u64) {
        self.builder.finish(kind, slot, incarnation, self.next_number);
        self.next_number += 1;
        self.in_flight = Some(in_flight);
    }

    /// Starts the head of a new segment and returns the segment's incarnation. The caller adds the entries
    /// that it moves, then calls `finish_head`.
    pub(super) fn begin_head(&mut self) -> u64 {
        let incarnation = self.next_incarnation;
        self.next_incarnation += 1;
        self.builder.begin(incarnation, 0);
        let header = self.log_state.manifest().encode(&mut self.scratch);
        self.builder.push(&header, &self.scratch);
        for (group, written) in &self.log_state.groups {
            let header = GroupLogState::encode(written, *group, &mut self.scratch);
            self.builder.push(&header, &self.scratch);
        }
        incarnation
    }

    pub(super) fn push_moved(&mut self, header: &RecordHeader, body: &[u8]) -> u64 {
        self.builder.push(header, body)
    }

    pub(super) fn finish_head(&mut self, slot: u32, incarnation: u64) {
        self.finish(BatchKind::Head, InFlight::Head { slot, incarnation }, slot, incarnation);
    }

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

    /// Takes the operations that may be written ahead of entries for which there is no space: they do not
    /// depend on those entries, and they help to free space.
    ///
    /// Purges and checkpoint numbers may pass entries and truncations of their own group. A vote may not pass
    /// its group's entries: once a vote is durable, everything that the group wrote before it must be.
    /// Nothing passes a `forget` of its group, because what follows it belongs to a new incarnation.
    pub(super) fn take_urgent(&mut self) -> VecDeque<LogOperation> {
        let (mut urgent, mut rest) = (VecDeque::new(), VecDeque::new());
        let (mut waiting_groups, mut groups_with_entries, mut forgotten_groups) =
            (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
        for op in std::mem::take(&mut self.backlog) {
            let group = op.group;
            let may_pass = match op.action {
                LogAction::Vote(_) => {
                    !forgotten_groups.contains(&group) && !groups_with_entries.contains(&group)
                }
                LogAction::Purge(_) | LogAction::Checkpoint(_) => !forgotten_groups.contains(&group),
                LogAction::Forget => !waiting_groups.contains(&group),
                LogAction::Append { .. }
                | LogAction::Truncate(_)
                | LogAction::Committed(_)
                | LogAction::Release => false,
            };
            if may_pass {
                urgent.push_back(op);
                continue;
            }
            waiting_groups.insert(group);
            // A vote that waits also holds up later ones, because the last one written counts.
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

    /// Puts urgent operations that could not be written back, after an append that is partly written.
    pub(super) fn put_back(&mut self, mut urgent: VecDeque<LogOperation>) {
        let partly = if self.cursor > 0 { self.backlog.pop_front() } else { None };
        urgent.append(&mut self.backlog);
        self.backlog = urgent;
        if let Some(op) = partly {
            self.backlog.push_front(op);
        }
    }
}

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
