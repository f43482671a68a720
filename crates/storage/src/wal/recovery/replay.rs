//! Replays the records of the WAL's live segments in order, to rebuild each group's state and entry index.
//!
//! Each segment begins with a *head* batch, which repeats the state of all groups, and is checked against
//! what has been replayed so far. A group with inconsistent records or unreadable entries is quarantined.
//! Unreadable bytes that no head or summary follows, or a missing segment, quarantine the whole node, because
//! the affected groups are unknown. Only the newest segment may end in a torn write.
//!
//! Unreadable entries are found again by every replay, until they are purged. So heads record only the other
//! reasons for a quarantine.

use super::gaps::BeforeGap;
use super::scan::{self, Head};
use crate::disk::DiskFile;
use crate::error::Error;
use crate::format::BLOCK_BYTES;
use crate::wal::batch::{self, BatchHeader, BatchKind, BatchRecord};
use crate::wal::head::{GroupLogState, Manifest, NodeQuarantine, SealedSegment};
use crate::wal::index::{EntryLocation, GroupLog, IndexedEntry};
use crate::wal::log_state::{ByIndex, LogState, Segment};
use crate::wal::mend;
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
    /// The segments in which anything has failed a check, by slot, each with its incarnation and the reason.
    pub(super) damaged_segments: BTreeMap<u32, (u64, String)>,
}

/// The state of one group during the replay.
#[derive(Default)]
pub(super) struct ReplayedGroup {
    pub(super) log: GroupLog,
    /// Set from a gap until a record tells where the group's log ends.
    pub(super) before_gap: Option<BeforeGap>,
    /// Whether the group's record in the latest head is corrupt. A later head or summary clears this.
    is_state_damaged: bool,
    /// Whether the latest vote record is corrupt. A later vote or head clears this.
    is_vote_damaged: bool,
    /// The reason for a quarantine that a head has recorded. The group's entries are still tracked, so that
    /// their segments are kept for diagnosis.
    quarantined: Option<String>,
    /// Why the group's records are inconsistent. Once this is set, its further entries are ignored.
    inconsistency: Option<String>,
}

#[derive(Default)]
pub(super) struct Replay {
    pub(super) log_state: LogState,
    pub(super) groups: BTreeMap<u64, ReplayedGroup>,
    /// Describes the first gap that no head or summary has followed yet.
    pub(super) gap: Option<String>,
    damaged_segments: BTreeMap<u32, (u64, String)>,
    last_number: u64,
}

/// The segment that is being replayed.
struct ReplayedSegment {
    slot: u32,
    incarnation: u64,
    /// The file's bytes, in which flipped bits are corrected as they are found.
    contents: Vec<u8>,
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
        let mut segment = ReplayedSegment {
            slot: sealed.slot,
            incarnation: sealed.incarnation,
            contents,
            is_first: at == 0,
        };
        replay.log_state.segments.push_back(Segment::new(
            sealed.slot,
            sealed.incarnation,
            sealed.end,
            sealed.last_number,
        ));
        let last_batch = replay.replay_segment(&mut segment, (!is_newest).then_some(sealed));
        if is_newest {
            let last_number = replay.last_number;
            tail = Some(Tail { slot: sealed.slot, contents: segment.contents, last_batch, last_number });
        }
    }
    Ok(replay.finish(tail, damage))
}

impl Replayed {
    /// Forgets all entries, because the replay has not reached the newest segment. Every used file is then
    /// kept for diagnosis.
    pub(super) fn drop_entries(&mut self) {
        for (group, written) in &mut self.log_state.groups {
            written.last = written.purged;
            self.groups.insert(*group, GroupLog::from_state(written));
        }
        self.log_state.segments.clear();
        self.damaged_segments.clear();
        self.tail = None;
    }

    /// Quarantines all groups, because any of them may have lost a vote or its last entries.
    pub(super) fn quarantine_node(&mut self, node: NodeQuarantine) {
        for (group, written) in &mut self.log_state.groups {
            written.quarantined.get_or_insert_with(|| node.why.clone());
            written.is_readmitted = false;
            let log = self.groups.entry(*group).or_default();
            log.quarantined.clone_from(&written.quarantined);
            log.has_lost_state = true;
            log.is_readmitted = false;
        }
        self.log_state.node_quarantine = Some(node);
    }
}

impl Replay {
    /// Replays a segment, and returns the offset of its last batch.
    fn replay_segment(&mut self, segment: &mut ReplayedSegment, sealed: Option<&SealedSegment>) -> u64 {
        let incarnation = segment.incarnation;
        let mut offset = 0;
        let mut last_batch = 0;
        let mut number = None;
        while sealed.is_none_or(|sealed| offset < sealed.end) {
            let Some(header) = self.read_header(segment, offset, number) else {
                // No valid header here. That is the end of the log, unless the manifest or a later batch
                // proves that a batch was synced at this offset.
                let from = offset + BLOCK_BYTES as u64;
                let later = scan::later_batch(&segment.contents, from, incarnation, number.unwrap_or(0));
                if sealed.is_some() || later.is_some() {
                    self.note_gap(segment, format!("the batch at {offset} is damaged"));
                }
                let Some((later_offset, later_number)) = later else { return last_batch };
                offset = later_offset;
                number = Some(later_number - 1);
                continue;
            };
            let end = offset + header.extent();
            let mut is_intact = batch::is_intact(&segment.contents, offset, &header);
            let mut is_torn = false;
            if !is_intact {
                mend::records(&mut segment.contents, offset, &header);
                is_intact = batch::is_intact(&segment.contents, offset, &header);
                is_torn = sealed.is_none()
                    && scan::later_batch(&segment.contents, end, incarnation, header.number).is_none();
                // The last batch is copied to a new segment, so its file is not needed.
                if !is_torn {
                    self.note_damage(segment, format!("the batch at {offset} is damaged"));
                }
            }
            self.log_state.batch_number = header.number;
            match header.kind {
                BatchKind::Mark if is_intact && header.record_count > 0 && self.needs_summary() => {
                    self.replay_states(segment, offset, &header);
                }
                BatchKind::Mark => {}
                _ => self.replay_batch(segment, offset, &header, is_torn),
            }
            number = Some(header.number);
            self.last_number = header.number;
            last_batch = offset;
            offset = end;
        }
        if sealed.is_some_and(|sealed| offset != sealed.end || number != Some(sealed.last_number)) {
            self.note_gap(segment, "it does not end where the manifest says".into());
        }
        last_batch
    }

    /// Like [`header_at`], but corrects a flipped bit.
    fn read_header(
        &mut self,
        segment: &mut ReplayedSegment,
        offset: u64,
        previous: Option<u64>,
    ) -> Option<BatchHeader> {
        if let Some(header) = header_at(segment, offset, previous) {
            return Some(header);
        }
        mend::batch_header(segment.contents.get_mut(offset as usize..)?, offset)?;
        let header = header_at(segment, offset, previous)?;
        self.note_damage(segment, format!("the header of the batch at {offset} is damaged"));
        Some(header)
    }

    fn note_damage(&mut self, segment: &ReplayedSegment, why: String) {
        self.damaged_segments.entry(segment.slot).or_insert((segment.incarnation, why));
    }

    fn note_gap(&mut self, segment: &ReplayedSegment, why: String) {
        self.open_gap(format!("segment {} of the log: {why}", segment.slot));
        self.note_damage(segment, why);
    }

    /// Whether anything is uncertain that the state of all groups would settle.
    fn needs_summary(&self) -> bool {
        self.gap.is_some()
            || self.groups.values().any(|group| group.is_vote_damaged || group.is_state_damaged)
    }

    /// Replays a head or a data batch. A bad last batch that nothing follows counts as torn (`is_torn`), and
    /// its replay just stops at the first bad record.
    fn replay_batch(&mut self, segment: &ReplayedSegment, offset: u64, header: &BatchHeader, is_torn: bool) {
        if header.kind == BatchKind::Head {
            self.replay_states(segment, offset, header);
        }
        for item in batch::records(&segment.contents, offset, header) {
            match item {
                BatchRecord::Valid { offset, header, body } => {
                    self.replay_record(segment, offset, &header, body);
                }
                BatchRecord::BadBody { offset, .. } | BatchRecord::Unreadable { offset } if is_torn => {
                    let message =
                        "the log's last write is incomplete or damaged, and the rest of it is dropped";
                    return tracing::warn!(segment = segment.slot, offset, message);
                }
                BatchRecord::BadBody { offset, header } => self.replay_bad_body(offset, &header),
                BatchRecord::Unreadable { offset } => {
                    self.note_gap(segment, format!("the record at {offset} is damaged"));
                }
            }
        }
    }

    /// Brings every group to the state that a head or a summary records.
    fn replay_states(&mut self, segment: &ReplayedSegment, offset: u64, header: &BatchHeader) {
        let is_first = segment.is_first && header.kind == BatchKind::Head;
        let mut named = BTreeSet::new();
        for item in batch::records(&segment.contents, offset, header) {
            match item {
                // The newest manifest is known to be readable, and supersedes the others.
                BatchRecord::Valid { header, body, .. } if header.kind == RecordKind::Manifest => {
                    if let Some(manifest) = Manifest::decode(body) {
                        self.log_state.node_quarantine = manifest.node_quarantine;
                    }
                }
                BatchRecord::Valid { header, body, .. } if header.kind == RecordKind::Group => {
                    named.insert(header.group);
                    match GroupLogState::decode(body) {
                        Some(written) => self.restore_group(is_first, header.group, written),
                        None => {
                            self.mark_inconsistent(header.group, "its state in a head cannot be read".into())
                        }
                    }
                }
                BatchRecord::BadBody { header, .. } if header.kind == RecordKind::Group => {
                    named.insert(header.group);
                }
                BatchRecord::Valid { .. } | BatchRecord::BadBody { .. } => {}
                BatchRecord::Unreadable { .. } => return,
            }
        }
        self.gap = None;
        // A head lists every group, so a group that it omits has been deleted.
        let forgotten: Vec<u64> =
            self.log_state.groups.keys().filter(|g| !named.contains(*g)).copied().collect();
        for group in forgotten {
            self.forget(group);
            self.log_state.groups.remove(&group);
        }
    }

    /// Adopts a group's state from a head, and records any mismatch with the entries replayed so far. The
    /// first head (`is_first`) may mention entries of recycled segments.
    fn restore_group(&mut self, is_first: bool, group: u64, written: GroupLogState) {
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
        self.close_gap_of(group, written.last.index_or_none(), written.last);
        self.truncate(group, written.last);
        let replayed = self.groups.entry(group).or_default();
        let known = self.log_state.group_mut(group);
        let term_differs = written.last.is_some_and(|(term, index)| {
            let is_lost = replayed.log.get(index).is_some_and(|entry| entry.location == EntryLocation::Lost);
            !is_lost && replayed.log.term_of(index).is_some_and(|found| found != term)
        });
        if known.last.index_or_none() < written.last.index_or_none() {
            if is_first || !is_known {
                replayed.log.missing_through = written.last;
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
        // The head of a quarantined group repeats whatever vote could be read.
        replayed.is_vote_damaged &= written.quarantined.is_some();
        replayed.is_state_damaged = false;
        replayed.log.committed = written.committed;
        replayed.log.checkpoint_batch = written.checkpoint_batch;
        replayed.log.is_readmitted = written.is_readmitted;
        replayed.quarantined = written.quarantined.clone().filter(|why| !is_about_entries(why));
        *known = written;
    }

    fn replay_record(&mut self, segment: &ReplayedSegment, offset: u64, header: &RecordHeader, body: &[u8]) {
        let group = header.group;
        match header.kind {
            RecordKind::Entry => {
                let location = EntryLocation::Stored { slot: segment.slot, offset: offset as u32 };
                self.replay_found_entry(header, body.len() as u32, location);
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
            RecordKind::Truncate => {
                self.close_gap_of(group, header.position().index_or_none(), header.position());
                self.truncate(group, header.position());
            }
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

    fn replay_found_entry(&mut self, header: &RecordHeader, body_bytes: u32, location: EntryLocation) {
        self.close_gap_of(header.group, header.index.checked_sub(1), Some((header.term, header.index)));
        self.replay_entry(
            header.group,
            header.index,
            IndexedEntry { term: header.term, body_bytes, location },
        );
    }

    pub(super) fn replay_entry(&mut self, group: u64, index: u64, entry: IndexedEntry) {
        let replayed = self.groups.entry(group).or_default();
        if replayed.inconsistency.is_some() {
            return;
        }
        match self.log_state.apply_entry(group, (entry.term, index)) {
            Ok(true) => replayed.log.append_recovered(index, entry),
            Ok(false) => {}
            Err(gap) => {
                replayed.inconsistency =
                    Some(format!("found entry {index} where entry {} was expected", gap.expected));
            }
        }
    }

    pub(super) fn truncate(&mut self, group: u64, kept: Option<LogPosition>) {
        self.log_state.apply_truncate(group, kept);
        let log = &mut self.groups.entry(group).or_default().log;
        log.truncate(kept.index_or_none());
        if kept.index_or_none() < log.missing_through.index_or_none() {
            let purged = log.state().purged.index_or_none();
            log.missing_through = kept.filter(|(_, index)| Some(*index) > purged);
        }
    }

    fn purge(&mut self, group: u64, upto: LogPosition) {
        self.log_state.apply_purge(group, upto);
        self.groups.entry(group).or_default().log.purge(upto);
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
    fn replay_bad_body(&mut self, offset: u64, header: &RecordHeader) {
        let group = header.group;
        match header.kind {
            RecordKind::Entry => self.replay_found_entry(header, 0, EntryLocation::Damaged),
            RecordKind::Vote => {
                self.log_state.group_mut(group);
                self.groups.entry(group).or_default().is_vote_damaged = true;
            }
            RecordKind::Group => {
                self.log_state.group_mut(group);
                self.groups.entry(group).or_default().is_state_damaged = true;
                self.open_gap_of(group);
            }
            RecordKind::Manifest => {}
            _ => self.mark_inconsistent(group, format!("the record at {offset} is damaged")),
        }
    }

    /// Quarantines each group that still has a problem at the end of the log.
    fn finish(mut self, tail: Option<Tail>, damage: Option<String>) -> Replayed {
        let mut groups = BTreeMap::new();
        for (group, mut replayed) in self.groups {
            let why = replayed.quarantined.take().or(replayed.inconsistency.take());
            let why = why.or_else(|| replayed.is_state_damaged.then(|| "its state is damaged".into()));
            let why = why.or_else(|| replayed.is_vote_damaged.then(|| "its vote is damaged".into()));
            let Some(written) = self.log_state.groups.get_mut(&group) else {
                continue;
            };
            written.quarantined.clone_from(&why);
            replayed.log.has_lost_state = why.is_some();
            replayed.log.quarantined = why.or_else(|| replayed.log.describe_unreadable());
            groups.insert(group, replayed.log);
        }
        Replayed {
            log_state: self.log_state,
            groups,
            tail,
            last_number: self.last_number,
            damage: damage.or(self.gap),
            damaged_segments: self.damaged_segments,
        }
    }
}

/// Whether this is the reason that earlier releases stored in a head for a damaged entry. The segments that
/// they kept for that entry still show all of the damage.
fn is_about_entries(why: &str) -> bool {
    let index = why.strip_prefix("entry ").and_then(|rest| rest.strip_suffix(" is damaged"));
    index.is_some_and(|index| index.parse::<u64>().is_ok())
}

/// The batch header at `offset`, if it is valid, belongs to this segment, and follows batch number
/// `previous`.
fn header_at(segment: &ReplayedSegment, offset: u64, previous: Option<u64>) -> Option<BatchHeader> {
    let bytes = segment.contents.get(offset as usize..)?;
    BatchHeader::decode(bytes, offset).filter(|header| {
        header.slot == segment.slot
            && header.incarnation == segment.incarnation
            && previous.is_none_or(|previous| header.number == previous + 1)
            && (header.kind == BatchKind::Head) == (offset == 0)
            && offset + header.extent() <= segment.contents.len() as u64
    })
}
