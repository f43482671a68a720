//! Tells the checkpoint store that a row's body is already in the WAL, so that the value log can point to
//! those bytes instead of writing them again (docs/adr/0091).

use bytes::Bytes;

use super::split_row::SplitRow;
use super::split_value::SplitValue;
use crate::wal::{LogPosition, LoggedEntry};

/// The slice of a log entry that is expected to be a row's body. The store checks that both are the same
/// memory.
#[derive(Clone, Debug)]
pub struct LoggedBody {
    entry: LoggedEntry,
    offset: usize,
    bytes: Bytes,
}

/// Where the WAL has a stored value's body: at `offset` in the body of `entry`.
#[derive(Clone, Debug)]
pub(super) struct ValueOrigin {
    pub(super) entry: LoggedEntry,
    pub(super) offset: usize,
}

impl LoggedBody {
    /// Locates `part` within `entry_body`, which is the entry that `group` appended at `position`. Returns
    /// `None` unless `part` is a slice of that same memory.
    #[must_use]
    pub fn within(group: u64, position: LogPosition, entry_body: &Bytes, part: &[u8]) -> Option<Self> {
        let offset = part.as_ptr().addr().checked_sub(entry_body.as_ptr().addr())?;
        let end = offset.checked_add(part.len()).filter(|end| *end <= entry_body.len())?;
        let entry = LoggedEntry { group, position, body_bytes: entry_body.len() };
        Some(Self { entry, offset, bytes: entry_body.slice(offset..end) })
    }

    /// Sets the origin of each piece of `row` that contains a part of this body.
    pub(super) fn set_origins<'a>(&self, row: &SplitRow, pieces: impl Iterator<Item = &'a mut SplitValue>) {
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
