//! Replays the records of the WAL's live segments in order, to rebuild each group's state and entry index.
//!
//! Each segment begins with a *head* batch, which repeats the state of all groups, and is checked against
//! what has been replayed so far. A group with inconsistent records is quarantined. An unreadable header or a
//! missing segment quarantines the whole node, because the affected groups are unknown. Only the newest
//! segment may end in a torn write.

use super::scan::{self, Head};
use crate::disk::DiskFile;
use crate::error::Error;
use crate::format::BLOCK_BYTES;
use crate::wal::batch::{self, BatchHeader, BatchKind, BatchRecord};
use crate::wal::head::{GroupLogState, Manifest, NodeQuarantine, SealedSegment};
use crate::wal::index::{EntryLocation, GroupLog, IndexedEntry};
use crate::wal::log_state::{ByIndex, LogState, Segment};
use crate::wal::record::{RecordHeader, RecordKind};
use crate::wal::types::LogPosition;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The newest segment's contents and the position of its last batch, which recovery copies to a new segment.
pub(super) struct Tail {
    pub(super) slot: u32,
    pub(super) contents: Vec<u8>,
    /// The offset of the last batch. Everything before it is durable.
    pub(super) last_batch: u64,
    pub(super) last_number: u64,
    /// Where the last batch ends.
    pub(super) end: u64,
}

/// The result of a replay.
#[derive(Default)]
pub(super) struct Replayed {
    pub(super) log_state: LogState,
    pub(super) groups: BTreeMap<u64, GroupLog>,
    pub(super) tail: Option<Tail>,
    /// The number of the newest batch that was read.
    pub(super) last_number: u64,
    /// Describes corruption that cannot be attributed to particular groups.
    pub(super) damage: Option<String>,
}

/// The state of one group during the replay.
#[derive(Default)]
struct ReplayedGroup {
    log: GroupLog,
    /// The first and last index of entries that a head mentions but no live segment holds. Later records must
    /// purge or truncate them, or the group is quarantined.
    missing: Option<(u64, u64)>,
    /// Whether the latest vote record is corrupt. A later vote or head clears this.
    is_vote_damaged: bool,
    /// The reason for a quarantine that a head has recorded. The group's entries are still tracked, so that
    /// their segments are kept for diagnosis.
    quarantined: Option<String>,
    /// Why the group's records are inconsistent. Once this is set, its further entries are ignored.
    inconsistency: Option<String>,
}

#[derive(Default)]
struct Replay {
    log_state: LogState,
    groups: BTreeMap<u64, ReplayedGroup>,
    last_number: u64,
}

/// The segment that is being replayed.
struct ReplayedSegment<'a> {
    slot: u32,
    incarnation: u64,
    contents: &'a [u8],
    /// Whether this is the oldest live segment, whose head may mention entries of recycled segments.
    is_first: bool,
}

/// Replays the sealed segments that the `newest` head lists, and then that head's own segment.
pub(super) fn replay(
    files: &BTreeMap<u32, Arc<dyn DiskFile>>,
    newest_slot: u32,
    newest: &Head,
    segment_bytes: u64,
) -> Result<Replayed, Error> {
    let mut replay = Replay::default();
    let mut tail = None;
    let mut damage = None;
    // No manifest records where the newest segment ends, so `end: 0` marks it.
    let newest_end =
        SealedSegment { slot: newest_slot, incarnation: newest.incarnation, end: 0, last_number: 0 };
    for (at, sealed) in newest.manifest.segments.iter().chain([&newest_end]).enumerate() {
        let is_newest = sealed.end == 0;
        let Some(file) = files.get(&sealed.slot) else {
            damage = Some(format!("segment {} of the log is missing", sealed.slot));
            break;
        };
        let contents = scan::load(&**file, if is_newest { segment_bytes } else { sealed.end })?;
        let segment = ReplayedSegment {
            slot: sealed.slot,
            incarnation: sealed.incarnation,
            contents: &contents,
            is_first: at == 0,
        };
        replay.log_state.segments.push_back(Segment::new(
            sealed.slot,
            sealed.incarnation,
            sealed.end,
            sealed.last_number,
        ));
        match replay.replay_segment(&segment, (!is_newest).then_some(sealed)) {
            Ok((last_batch, end)) if is_newest => {
                let last_number = replay.last_number;
                tail = Some(Tail { slot: sealed.slot, contents, last_batch, last_number, end });
            }
            Ok(_) => {}
            Err(why) => {
                damage = Some(format!("segment {} of the log: {why}", sealed.slot));
                break;
            }
        }
    }
    Ok(replay.finish(tail, damage))
}

impl Replayed {
    /// Quarantines all groups, because nothing that was read can be trusted. Every used file is kept for
    /// diagnosis.
    pub(super) fn quarantine_node(&mut self, node: NodeQuarantine) {
        for (group, written) in &mut self.log_state.groups {
            written.quarantined.get_or_insert_with(|| node.why.clone());
            written.is_readmitted = false;
            written.last = written.purged;
            self.groups.insert(*group, GroupLog::from_state(written));
        }
        self.log_state.segments.clear();
        self.log_state.node_quarantine = Some(node);
        self.tail = None;
    }
}

impl Replay {
    /// Replays a segment, and returns the offsets at which its last batch starts and ends. An error describes
    /// corruption that affects the whole node.
    fn replay_segment(
        &mut self,
        segment: &ReplayedSegment<'_>,
        sealed: Option<&SealedSegment>,
    ) -> Result<(u64, u64), String> {
        let contents = segment.contents;
        let mut offset = 0;
        let mut last_batch = 0;
        let mut number = None;
        loop {
            if let Some(sealed) = sealed
                && offset >= sealed.end
            {
                let ends_as_sealed = offset == sealed.end && number == Some(sealed.last_number);
                return if ends_as_sealed {
                    Ok((last_batch, offset))
                } else {
                    Err("it does not end where the manifest says".into())
                };
            }
            let Some(header) = header_at(segment, offset, number) else {
                // No valid header here. That is the end of the log, unless the manifest or a later batch
                // proves that a batch was synced at this offset.
                let from = offset + BLOCK_BYTES as u64;
                let after = number.unwrap_or(0);
                if sealed.is_some() || scan::has_later_batch(contents, from, segment.incarnation, after) {
                    return Err(format!("the batch at {offset} is damaged"));
                }
                return Ok((last_batch, offset));
            };
            let end = offset + header.extent();
            let is_torn = !batch::is_intact(contents, offset, &header)
                && sealed.is_none()
                && !scan::has_later_batch(contents, end, segment.incarnation, header.number);
            self.replay_batch(segment, offset, &header, is_torn)?;
            number = Some(header.number);
            self.last_number = header.number;
            last_batch = offset;
            offset = end;
        }
    }

    /// Replays one batch. A bad last batch that nothing follows counts as torn (`is_torn`), and its replay
    /// just stops at the first bad record.
    fn replay_batch(
        &mut self,
        segment: &ReplayedSegment<'_>,
        offset: u64,
        header: &BatchHeader,
        is_torn: bool,
    ) -> Result<(), String> {
        self.log_state.batch_number = header.number;
        if header.kind == BatchKind::Head {
            self.replay_head(segment, header)?;
        }
        for item in batch::records(segment.contents, offset, header) {
            match item {
                BatchRecord::Valid { offset, header, body } => {
                    self.replay_record(segment, offset, &header, body);
                }
                BatchRecord::BadBody { .. } | BatchRecord::Unreadable { .. } if is_torn => return Ok(()),
                BatchRecord::BadBody { offset, header } => self.replay_bad_body(offset, &header)?,
                BatchRecord::Unreadable { offset } => {
                    return Err(format!("the record at {offset} is damaged"));
                }
            }
        }
        Ok(())
    }

    /// Brings every group to the state that the head records.
    fn replay_head(&mut self, segment: &ReplayedSegment<'_>, header: &BatchHeader) -> Result<(), String> {
        let mut named = BTreeSet::new();
        for item in batch::records(segment.contents, 0, header) {
            match item {
                BatchRecord::Valid { header, body, .. } if header.kind == RecordKind::Manifest => {
                    let manifest = Manifest::decode(body).ok_or("its manifest cannot be read")?;
                    self.log_state.node_quarantine = manifest.node_quarantine;
                }
                BatchRecord::Valid { header, body, .. } if header.kind == RecordKind::Group => {
                    named.insert(header.group);
                    match GroupLogState::decode(body) {
                        Some(written) => self.restore_group(segment, header.group, written),
                        None => {
                            self.mark_inconsistent(header.group, "its state in a head cannot be read".into())
                        }
                    }
                }
                BatchRecord::BadBody { header, .. } if header.kind == RecordKind::Group => {
                    named.insert(header.group);
                }
                BatchRecord::Valid { .. } | BatchRecord::BadBody { .. } | BatchRecord::Unreadable { .. } => {}
            }
        }
        // A head lists every group, so a group that it omits has been deleted.
        let forgotten: Vec<u64> =
            self.log_state.groups.keys().filter(|g| !named.contains(*g)).copied().collect();
        for group in forgotten {
            self.forget(group);
            self.log_state.groups.remove(&group);
        }
        Ok(())
    }

    /// Adopts a group's state from a head, and records any mismatch with the entries replayed so far.
    fn restore_group(&mut self, segment: &ReplayedSegment<'_>, group: u64, written: GroupLogState) {
        let is_known =
            self.log_state.groups.get(&group).is_some_and(|known| known.first_batch == written.first_batch);
        if !is_known {
            // The group is new to the replay, or was deleted and created again in a batch of which only this
            // head is left.
            self.forget(group);
            self.log_state.groups.remove(&group);
            self.groups.remove(&group);
        }
        if let Some(purged) = written.purged {
            self.purge(group, purged);
        }
        self.truncate(group, written.last);
        let replayed = self.groups.entry(group).or_default();
        let known = self.log_state.group_mut(group);
        let term_differs = written
            .last
            .is_some_and(|(term, index)| replayed.log.term_of(index).is_some_and(|found| found != term));
        if known.last.index_or_none() < written.last.index_or_none() {
            if segment.is_first || !is_known {
                let first = written.purged.map_or(0, |(_, index)| index + 1);
                replayed.missing = written.last.map(|(_, last)| (first, last));
            } else {
                replayed.inconsistency = Some(format!(
                    "entries after {:?} up to {:?} are missing",
                    known.last.index_or_none(),
                    written.last.index_or_none()
                ));
            }
        } else if term_differs {
            replayed.inconsistency =
                Some(format!("entry {:?} is not the one that a head names", written.last));
        }
        replayed.log.vote.clone_from(&written.vote);
        replayed.is_vote_damaged = false;
        replayed.log.committed = written.committed;
        replayed.log.checkpoint_batch = written.checkpoint_batch;
        replayed.log.is_readmitted = written.is_readmitted;
        replayed.quarantined.clone_from(&written.quarantined);
        *known = written;
    }

    fn replay_record(
        &mut self,
        segment: &ReplayedSegment<'_>,
        offset: u64,
        header: &RecordHeader,
        body: &[u8],
    ) {
        let group = header.group;
        match header.kind {
            RecordKind::Entry => {
                let location = EntryLocation::Stored { slot: segment.slot, offset: offset as u32 };
                self.replay_entry(
                    header,
                    IndexedEntry { term: header.term, body_bytes: body.len() as u32, location },
                );
            }
            RecordKind::Vote => {
                let vote = Bytes::copy_from_slice(body);
                self.log_state.apply_vote(group, vote.clone());
                let replayed = self.groups.entry(group).or_default();
                replayed.log.vote = Some(vote);
                replayed.is_vote_damaged = false;
            }
            RecordKind::Committed => {
                if let Some(position) = header.position() {
                    self.log_state.apply_committed(group, position);
                    self.groups.entry(group).or_default().log.committed = Some(position);
                }
            }
            RecordKind::Truncate => self.truncate(group, header.position()),
            RecordKind::Purge => self.purge(group, (header.term, header.index)),
            RecordKind::Checkpoint => {
                self.log_state.apply_checkpoint(group, header.index);
                let log = &mut self.groups.entry(group).or_default().log;
                log.checkpoint_batch = log.checkpoint_batch.max(header.index);
            }
            RecordKind::Forget => self.forget(group),
            RecordKind::Release => {
                self.log_state.apply_release();
                self.groups.values_mut().for_each(|replayed| replayed.log.is_readmitted = false);
            }
            RecordKind::Manifest | RecordKind::Group => {} // read with the head
        }
    }

    fn replay_entry(&mut self, header: &RecordHeader, entry: IndexedEntry) {
        let replayed = self.groups.entry(header.group).or_default();
        if replayed.inconsistency.is_some() {
            return;
        }
        match self.log_state.apply_entry(header.group, (header.term, header.index)) {
            Ok(true) => replayed.log.append_recovered(header.index, entry),
            Ok(false) => {}
            Err(gap) => {
                replayed.inconsistency =
                    Some(format!("found entry {} where entry {} was expected", header.index, gap.expected));
            }
        }
    }

    fn truncate(&mut self, group: u64, kept: Option<LogPosition>) {
        self.log_state.apply_truncate(group, kept);
        let replayed = self.groups.entry(group).or_default();
        replayed.log.truncate(kept.map(|(_, index)| index));
        replayed.missing = replayed.missing.and_then(|(first, last)| {
            let last = last.min(kept?.1);
            (first <= last).then_some((first, last))
        });
    }

    fn purge(&mut self, group: u64, upto: LogPosition) {
        self.log_state.apply_purge(group, upto);
        let replayed = self.groups.entry(group).or_default();
        replayed.log.purge(upto);
        replayed.missing = replayed.missing.and_then(|(first, last)| {
            let first = first.max(upto.1 + 1);
            (first <= last).then_some((first, last))
        });
    }

    fn forget(&mut self, group: u64) {
        self.log_state.apply_forget(group);
        self.groups.remove(&group);
        if let Some(written) = self.log_state.groups.get(&group) {
            let replayed = ReplayedGroup { log: GroupLog::from_state(written), ..ReplayedGroup::default() };
            self.groups.insert(group, replayed);
        }
    }

    fn mark_inconsistent(&mut self, group: u64, why: String) {
        self.log_state.group_mut(group);
        self.groups.entry(group).or_default().inconsistency.get_or_insert(why);
    }

    /// Handles a record with a valid header and a corrupt body. A corrupt entry or vote only quarantines its
    /// group if no later record supersedes it.
    fn replay_bad_body(&mut self, offset: u64, header: &RecordHeader) -> Result<(), String> {
        match header.kind {
            RecordKind::Entry => {
                self.replay_entry(
                    header,
                    IndexedEntry { term: header.term, body_bytes: 0, location: EntryLocation::Damaged },
                );
            }
            RecordKind::Vote => {
                self.log_state.group_mut(header.group);
                self.groups.entry(header.group).or_default().is_vote_damaged = true;
            }
            RecordKind::Manifest => return Err(format!("the manifest at {offset} is damaged")),
            _ => self.mark_inconsistent(header.group, format!("the record at {offset} is damaged")),
        }
        Ok(())
    }

    /// Quarantines each group that still has a problem at the end of the log.
    fn finish(mut self, tail: Option<Tail>, damage: Option<String>) -> Replayed {
        let mut groups = BTreeMap::new();
        for (group, mut replayed) in self.groups {
            let damaged_index = replayed
                .log
                .iter()
                .find(|(_, entry)| entry.location == EntryLocation::Damaged)
                .map(|(index, _)| index);
            let why = replayed.quarantined.take().or(replayed.inconsistency.take());
            let why = why.or_else(|| damaged_index.map(|index| format!("entry {index} is damaged")));
            let why =
                why.or_else(|| replayed.missing.map(|(a, b)| format!("entries {a} to {b} are missing")));
            let why = why.or_else(|| replayed.is_vote_damaged.then(|| "its vote is damaged".into()));
            let Some(written) = self.log_state.groups.get_mut(&group) else {
                continue;
            };
            written.quarantined = why;
            replayed.log.quarantined.clone_from(&written.quarantined);
            groups.insert(group, replayed.log);
        }
        Replayed { log_state: self.log_state, groups, tail, last_number: self.last_number, damage }
    }
}

/// The batch header at `offset`, if it is valid, belongs to this segment, and follows batch number
/// `previous`.
fn header_at(segment: &ReplayedSegment<'_>, offset: u64, previous: Option<u64>) -> Option<BatchHeader> {
    let bytes = segment.contents.get(offset as usize..)?;
    BatchHeader::decode(bytes, offset).filter(|header| {
        header.slot == segment.slot
            && header.incarnation == segment.incarnation
            && previous.is_none_or(|previous| header.number == previous + 1)
            && (header.kind == BatchKind::Head) == (offset == 0)
            && offset + header.extent() <= segment.contents.len() as u64
    })
}
