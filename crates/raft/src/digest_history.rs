//! The state machine's digests after its most recent entries. They let a standby check that it has the same
//! history as its source.
//!
//! Index and term cannot prove that: a cluster that is restored from a copy of its disks reuses both.

use std::collections::VecDeque;

/// The maximum number of digests kept. The log keeps about as many entries for lagging replicas.
const DIGESTS_MAX: usize = 16_384;

#[derive(Default)]
pub(crate) struct DigestHistory {
    /// The digests after consecutive entries, newest last.
    digests: VecDeque<u64>,
    /// The first entry that the newest digest does not include.
    next_index: u64,
}

impl DigestHistory {
    /// Records the digest after the entry `index`. A gap in the indexes discards the older digests.
    pub(crate) fn push(&mut self, index: u64, digest: u64) {
        if index != self.next_index {
            self.digests.clear();
        } else if self.digests.len() == DIGESTS_MAX {
            self.digests.pop_front();
        }
        self.digests.push_back(digest);
        self.next_index = index + 1;
    }

    /// The digest after all entries before `next_index`, or `None` if it is not known.
    pub(crate) fn before(&self, next_index: u64) -> Option<u64> {
        let age = usize::try_from(self.next_index.checked_sub(next_index)?).ok()?;
        self.digests.iter().nth_back(age).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unbroken_run_of_recent_entries_is_known() {
        let mut history = DigestHistory::default();
        assert_eq!(history.before(0), None);
        history.push(3, 30);
        history.push(7, 70);
        history.push(8, 80);
        assert_eq!([4, 7, 8, 9, 10].map(|next| history.before(next)), [None, None, Some(70), Some(80), None]);
        (9..8 + DIGESTS_MAX as u64).for_each(|index| history.push(index, 0));
        assert_eq!([8, 9].map(|next| history.before(next)), [None, Some(80)]);
    }
}
