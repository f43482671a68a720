//! *Arrivals*: record which messages a deleted target had accepted from a source whose shard was unreachable.
//!
//! The record is kept in the source's catalog row, so that the deletion need not wait for that shard. It
//! makes a new version of the row: the catalog's leader tells the shard before it confirms the version, and
//! the confirmation removes the record.

use phalanx_levels::Feature;

use super::{Catalog, QueueEntry};
use crate::command::Transferred;
use crate::ids::{QueueUid, RaftGroupId, Sequence};
use crate::reply::{Rejection, Reply};

/// How far a deleted target has taken the messages of a source. Stored.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Arrival {
    /// The queue, topic or subscription that took them.
    #[prost(uint64, tag = "1")]
    pub target: QueueUid,
    /// The target's shard.
    #[prost(uint64, tag = "2")]
    pub shard: RaftGroupId,
    /// The last message that was taken.
    #[prost(uint64, tag = "3")]
    pub through: Sequence,
}

impl Catalog {
    /// Records an arrival in the source's row. A retried or late command changes nothing.
    pub(super) fn note_arrival(&mut self, command: Transferred) -> Result<Reply, Rejection> {
        if !Feature::NamedTargets.is_in(self.level()) {
            return Err(Rejection::Unsupported);
        }
        let Transferred { uid, through, target } = command;
        let may_drain = Feature::FinishedTransfers.is_in(self.level());
        if let Some(shard) = self.queue(target).map(|row| row.group)
            && let Some(mut source) = self.queue(uid).filter(|row| !row.is_deleted() || may_drain).cloned()
            && !source.arrivals.iter().any(|known| known.target == target && known.through >= through)
        {
            source.arrivals.retain(|known| known.target != target);
            source.arrivals.push(Arrival { target, shard, through });
            source.version += 1;
            self.put_queue(source);
        }
        Ok(Reply::Done)
    }

    /// Drops all arrivals after a promotion, because the log of a deleted topic may lack what it had accepted
    /// in the original region.
    pub(super) fn forget_arrivals(&mut self) {
        let rows: Vec<QueueEntry> = self.queues().filter(|row| !row.arrivals.is_empty()).cloned().collect();
        for row in rows {
            self.put_queue(QueueEntry { arrivals: Vec::new(), ..row });
        }
    }
}
