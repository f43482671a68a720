//! Tells the store which bytes of a row the log has already.

use bytes::Bytes;

use super::split_row::SplitRow;
use super::split_value::SplitValue;
use crate::wal::{LogPosition, LoggedEntry};

/// A part of an entry that is expected to be the body of a row. The store checks that it is the same memory.
#[derive(Clone, Debug)]
pub struct LoggedBody {
    entry: LoggedEntry,
    offset: usize,
    bytes: Bytes,
}

/// Says that the body of a stored value equals that of an entry from `offset` on.
#[derive(Clone, Debug)]
pub(super) struct ValueOrigin {
    pub(super) entry: LoggedEntry,
    pub(super) offset: usize,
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
    pub(super) fn mark<'a>(&self, row: &SplitRow, pieces: impl Iterator<Item = &'a mut SplitValue>) {
        // Both are alive and immutable, so the same address and length prove the same bytes.
        if row.body().as_ptr_range() != self.bytes.as_ptr_range() {
            return;
        }
        let mut offset = self.offset;
        for piece in pieces.filter(|piece| piece.body_bytes() > 0) {
            piece.origin = Some(Box::new(ValueOrigin { entry: self.entry, offset }));
            offset += piece.body_bytes();
        }
    }
}
