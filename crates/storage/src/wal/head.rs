//! Encodes the head of a WAL segment: its first batch, which tells recovery all it needs to know about older
//! segments.
//!
//! A manifest record lists the live segments and where each one ends. One group record for each Raft group
//! repeats its vote, its purged, last and committed positions, and its checkpoint number. Entries copied from
//! older segments may follow.
//!
//! Invariant: a segment may be overwritten only if the newest synced head does not list it.

use super::record::{RecordHeader, RecordKind};
use super::types::LogPosition;
use crate::format::Fields;
use bytes::Bytes;

/// The maximum size of an encoded vote, in bytes.
pub(crate) const VOTE_BYTES_MAX: usize = 128;
/// The maximum stored length of a quarantine's reason, in bytes. Longer reasons are truncated.
const WHY_BYTES_MAX: usize = 256;
/// The maximum size of a group record, including its header, in bytes.
pub(crate) const GROUP_RECORD_BYTES_MAX: usize = 512;
const _: () =
    assert!(super::record::HEADER_BYTES + 1 + 2 * 8 + 3 * 16 + 2 * 2 + VOTE_BYTES_MAX + WHY_BYTES_MAX <= 512);
/// The encoded size of one segment in a manifest, in bytes.
pub(crate) const MANIFEST_SEGMENT_BYTES: usize = 28;

/// An older segment that is still needed, as the manifest lists it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SealedSegment {
    pub(crate) slot: u32,
    pub(crate) incarnation: u64,
    /// The offset at which the valid data ends. Recovery ignores whatever follows.
    pub(crate) end: u64,
    /// Number of the last batch before `end`.
    pub(crate) last_number: u64,
}

/// A quarantine of all groups, after corruption that cannot be attributed to one group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NodeQuarantine {
    pub(crate) why: String,
    /// Segments with a lower incarnation are kept for diagnosis, and never overwritten.
    pub(crate) before_incarnation: u64,
}

/// The first record of a head: the older segments that recovery must replay, oldest first.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Manifest {
    pub(crate) segments: Vec<SealedSegment>,
    pub(crate) node_quarantine: Option<NodeQuarantine>,
    pub(crate) group_count: u32,
}

/// The stored state of a Raft group, except for its entries.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct GroupLogState {
    /// The number of the batch that first mentioned the group. It distinguishes the group from a deleted
    /// (forgotten) one with the same id.
    pub(crate) first_batch: u64,
    pub(crate) vote: Option<Bytes>,
    pub(crate) purged: Option<LogPosition>,
    /// The last entry, or the purged position if there is none.
    pub(crate) last: Option<LogPosition>,
    pub(crate) committed: Option<LogPosition>,
    /// The number of the group's last durable checkpoint batch.
    pub(crate) checkpoint_batch: u64,
    /// Why the group is quarantined, if it is.
    pub(crate) quarantined: Option<String>,
    /// Whether the group is exempt from the node-wide quarantine, because it has been forgotten since.
    pub(crate) is_readmitted: bool,
}

fn put_reason(to: &mut Vec<u8>, text: &str) {
    let mut end = text.len().min(WHY_BYTES_MAX);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    put_bytes(to, &text.as_bytes()[..end]);
}

fn put_bytes(to: &mut Vec<u8>, bytes: &[u8]) {
    to.extend_from_slice(&(bytes.len() as u16).to_le_bytes());
    to.extend_from_slice(bytes);
}

fn take_bytes<'a>(fields: &mut Fields<'a>) -> Option<&'a [u8]> {
    let count = fields.u16()?;
    fields.bytes(count.into())
}

fn take_reason(fields: &mut Fields<'_>) -> Option<String> {
    Some(String::from_utf8_lossy(take_bytes(fields)?).into_owned())
}

impl Manifest {
    pub(crate) fn encode(&self, to: &mut Vec<u8>) -> RecordHeader {
        to.clear();
        to.push(u8::from(self.node_quarantine.is_some()));
        if let Some(node) = &self.node_quarantine {
            to.extend_from_slice(&node.before_incarnation.to_le_bytes());
            put_reason(to, &node.why);
        }
        to.extend_from_slice(&self.group_count.to_le_bytes());
        to.extend_from_slice(&(self.segments.len() as u32).to_le_bytes());
        for segment in &self.segments {
            to.extend_from_slice(&segment.slot.to_le_bytes());
            to.extend_from_slice(&segment.incarnation.to_le_bytes());
            to.extend_from_slice(&segment.end.to_le_bytes());
            to.extend_from_slice(&segment.last_number.to_le_bytes());
        }
        RecordHeader::new(RecordKind::Manifest, 0)
    }

    pub(crate) fn decode(body: &[u8]) -> Option<Self> {
        let mut fields = Fields::new(body);
        let node = match fields.u8()? {
            0 => None,
            _ => Some(NodeQuarantine { before_incarnation: fields.u64()?, why: take_reason(&mut fields)? }),
        };
        let group_count = fields.u32()?;
        let count = fields.u32()?;
        let mut segments = Vec::new();
        for _ in 0..count {
            segments.push(SealedSegment {
                slot: fields.u32()?,
                incarnation: fields.u64()?,
                end: fields.u64()?,
                last_number: fields.u64()?,
            });
        }
        fields.is_empty().then_some(Self { segments, node_quarantine: node, group_count })
    }
}

// The flags in the first byte of a group record. `HAS_*` says that an optional field is present.
const HAS_VOTE: u8 = 1;
const HAS_PURGED: u8 = 2;
const HAS_LAST: u8 = 4;
const HAS_COMMITTED: u8 = 8;
const HAS_QUARANTINE: u8 = 16;
const IS_READMITTED: u8 = 32;

impl GroupLogState {
    pub(crate) fn encode(&self, group: u64, to: &mut Vec<u8>) -> RecordHeader {
        to.clear();
        let positions = [(HAS_PURGED, self.purged), (HAS_LAST, self.last), (HAS_COMMITTED, self.committed)];
        let mut flags = 0;
        for (flag, position) in positions {
            flags |= if position.is_some() { flag } else { 0 };
        }
        flags |= if self.vote.is_some() { HAS_VOTE } else { 0 };
        flags |= if self.quarantined.is_some() { HAS_QUARANTINE } else { 0 };
        flags |= if self.is_readmitted { IS_READMITTED } else { 0 };
        to.push(flags);
        to.extend_from_slice(&self.first_batch.to_le_bytes());
        to.extend_from_slice(&self.checkpoint_batch.to_le_bytes());
        for (term, index) in positions.into_iter().filter_map(|(_, position)| position) {
            to.extend_from_slice(&term.to_le_bytes());
            to.extend_from_slice(&index.to_le_bytes());
        }
        if let Some(vote) = &self.vote {
            put_bytes(to, vote);
        }
        if let Some(why) = &self.quarantined {
            put_reason(to, why);
        }
        RecordHeader::new(RecordKind::Group, group)
    }

    pub(crate) fn decode(body: &[u8]) -> Option<Self> {
        let mut fields = Fields::new(body);
        let flags = fields.u8()?;
        let first_batch = fields.u64()?;
        let checkpoint_batch = fields.u64()?;
        let mut position = |flag| -> Option<Option<LogPosition>> {
            if flags & flag == 0 { Some(None) } else { Some(Some((fields.u64()?, fields.u64()?))) }
        };
        let purged = position(HAS_PURGED)?;
        let last = position(HAS_LAST)?;
        let committed = position(HAS_COMMITTED)?;
        let vote =
            if flags & HAS_VOTE == 0 { None } else { Some(Bytes::copy_from_slice(take_bytes(&mut fields)?)) };
        let quarantined = if flags & HAS_QUARANTINE == 0 { None } else { Some(take_reason(&mut fields)?) };
        let is_readmitted = flags & IS_READMITTED != 0;
        fields.is_empty().then_some(Self {
            first_batch,
            vote,
            purged,
            last,
            committed,
            checkpoint_batch,
            quarantined,
            is_readmitted,
        })
    }
}
