//! Tells the store which bytes of a row the log has already.

use std::ops::Range;

use bytes::Bytes;

use super::frame::{HEAD_BYTES, PIECE_BYTES_MAX};
use super::split_value::SplitValue;
use crate::wal::{LogPosition, LoggedEntry};

/// A body is looked for this far into its row, bytes. A page has a few tags and lengths before it.
const PREFIX_BYTES_MAX: usize = 32;

/// A part of an entry that a row is expected to repeat. The store compares the two.
#[derive(Clone, Debug)]
pub struct LoggedBody {
    entry: LoggedEntry,
    offset: usize,
    bytes: Bytes,
}

/// Says that a range of a stored value equals the body of an entry from `offset` on.
#[derive(Clone, Debug)]
pub(super) struct ValueOrigin {
    pub(super) entry: LoggedEntry,
    pub(super) offset: usize,
    pub(super) range: Range<usize>,
}

impl LoggedBody {
    /// `entry_body` is what the log of `group` was given at `position`. `None`: `part` is no slice of that
    /// very memory.
    #[must_use]
    pub fn within(group: u64, position: LogPosition, entry_body: &Bytes, part: &[u8]) -> Option<Self> {
        let offset = part.as_ptr().addr().checked_sub(entry_body.as_ptr().addr())?;
        let end = offset.checked_add(part.len()).filter(|end| *end <= entry_body.len())?;
        let entry = LoggedEntry { group, position, body_bytes: entry_body.len() };
        Some(Self { entry, offset, bytes: entry_body.slice(offset..end) })
    }

    /// Notes in each piece of `row` what it has of this body.
    pub(super) fn mark<'a>(&self, row: &[u8], pieces: impl Iterator<Item = &'a mut SplitValue>) {
        let is_at = |start: &usize| row.get(*start..).is_some_and(|rest| rest.starts_with(&self.bytes));
        let Some(start) = (0..=PREFIX_BYTES_MAX).find(is_at) else { return };
        for (piece_start, piece) in (0..).step_by(PIECE_BYTES_MAX).zip(pieces) {
            let from = start.max(piece_start);
            let to = (start + self.bytes.len()).min(piece_start + PIECE_BYTES_MAX);
            piece.origin = (from < to).then(|| {
                Box::new(ValueOrigin {
                    entry: self.entry,
                    offset: self.offset + from - start,
                    range: HEAD_BYTES + from - piece_start..HEAD_BYTES + to - piece_start,
                })
            });
        }
    }
}
