//! Holds on a replica's Raft log, which delay the purge of entries that a snapshot transfer still needs.
//!
//! The receiver of a snapshot also needs all entries after it. If those were purged during the transfer, it
//! would need another snapshot.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// How long a hold outlives its transfer, so that the next transfer, or normal replication, can continue from
/// there.
const LINGER: Duration = Duration::from_secs(3);

/// The holds of one replica. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct LogHolds(Arc<Mutex<Holds>>);

#[derive(Default)]
struct Holds {
    by_number: BTreeMap<u64, Hold>,
    next_number: u64,
}

struct Hold {
    index: u64,
    /// When the hold expires. Set when its transfer has ended.
    ends_at: Option<Instant>,
}

/// Keeps the entries after an index from being purged, unless they push the WAL over its budget.
pub(crate) struct LogHold {
    holds: LogHolds,
    number: u64,
}

impl LogHolds {
    pub(crate) fn hold_after(&self, index: u64) -> LogHold {
        let mut holds = self.0.lock();
        holds.next_number += 1;
        let number = holds.next_number;
        holds.by_number.insert(number, Hold { index, ends_at: None });
        LogHold { holds: self.clone(), number }
    }

    /// The lowest held index, if any. The entries after it must be kept. Also drops expired holds.
    pub(crate) fn lowest(&self) -> Option<u64> {
        let mut holds = self.0.lock();
        holds.by_number.retain(|_, hold| hold.ends_at.is_none_or(|at| Instant::now() < at));
        holds.by_number.values().map(|hold| hold.index).min()
    }
}

impl LogHold {
    pub(crate) fn move_to(&self, index: u64) {
        self.holds.0.lock().by_number.entry(self.number).and_modify(|hold| hold.index = index);
    }
}

impl Drop for LogHold {
    fn drop(&mut self) {
        let ends_at = Some(Instant::now() + LINGER);
        self.holds.0.lock().by_number.entry(self.number).and_modify(|hold| hold.ends_at = ends_at);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_slowest_copy_counts_until_shortly_after_its_end() {
        let holds = LogHolds::default();
        let (slow, fast) = (holds.hold_after(3), holds.hold_after(5));
        fast.move_to(9);
        drop(slow);
        assert_eq!(holds.lowest(), Some(3));
        tokio::time::advance(LINGER).await;
        assert_eq!(holds.lowest(), Some(9));
    }
}
