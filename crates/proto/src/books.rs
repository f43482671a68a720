//! The classes of reasons for which messages end, and the addition of books, which count those ends.

use crate::v1::{Books, EndCount};

/// Messages with a reason from this value on have ended unread.
pub const FIRST_UNREAD_REASON: i32 = 32;
/// Messages with a reason from this value on were discarded.
pub const FIRST_DISCARD_REASON: i32 = 64;
/// Maximum number of other namespaces that a list of books names.
pub const OTHER_NAMESPACES_MAX: usize = 1_000;

impl Books {
    /// The counts of the messages that were discarded.
    pub fn discards(&self) -> impl Iterator<Item = &EndCount> {
        self.ends.iter().filter(|end| end.reason >= FIRST_DISCARD_REASON)
    }

    /// Adds the counts of other books.
    pub fn add_books(&mut self, other: &Self) {
        self.accepted += other.accepted;
        self.here += other.here;
        self.since_ms = self.since_ms.max(other.since_ms);
        self.is_upper_bound |= other.is_upper_bound;
        other.ends.iter().for_each(|end| self.add_end(end));
    }

    /// Adds the count of one reason.
    pub fn add_end(&mut self, end: &EndCount) {
        match self.ends.binary_search_by_key(&end.reason, |own| own.reason) {
            Ok(position) => {
                let own = &mut self.ends[position];
                own.count += end.count;
                own.last_ms = own.last_ms.max(end.last_ms);
                own.recent += end.recent;
                own.recent_expected += end.recent_expected;
                own.per_second += end.per_second;
            }
            Err(position) => self.ends.insert(position, *end),
        }
    }
}
