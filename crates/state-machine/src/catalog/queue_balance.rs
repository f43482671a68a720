//! Queue placement: which shard a new queue goes to, and which queues the balancer may move.
//!
//! The catalog's leader measures the loads and plans the moves. The catalog checks each move again, because
//! an operator may have placed the queue meanwhile.

use std::collections::{BTreeMap, BTreeSet};

use phalanx_levels::Feature;

use super::rows::HeaderRow;
use super::{Catalog, QueueEntry, invalid};
use crate::command::{BalanceAction, BalanceQueues, MoveQueue};
use crate::ids::{QueueUid, RaftGroupId, TimestampMs};
use crate::reply::{Rejection, Reply};

/// The least load that is expected of a queue. So idle queues are spread by their number.
pub const QUEUE_LOAD_MIN: u64 = 100;

impl Catalog {
    /// Whether queues are moved automatically.
    #[must_use]
    pub fn balances_queues(&self) -> bool {
        Feature::LiveMoves.is_in(self.level()) && !self.queue_balancing_off
    }

    /// The last recorded load of each shard that had a noticeable one.
    #[must_use]
    pub fn shard_loads(&self) -> &BTreeMap<RaftGroupId, u64> {
        &self.shard_loads
    }

    /// Shards for so many new parts of one queue, the least loaded first. They repeat only if there are too
    /// few.
    #[must_use]
    pub fn shards_for_parts(&self, count: usize) -> Vec<RaftGroupId> {
        let mut shards: Vec<_> = self.expected_loads().collect();
        shards.sort_unstable();
        shards.iter().map(|(_, shard)| *shard).cycle().take(count).collect()
    }

    /// The shard with the lowest expected load, and on a tie the lowest id.
    pub(super) fn least_loaded_shard(&self) -> Option<RaftGroupId> {
        self.expected_loads().min().map(|(_, shard)| shard)
    }

    /// The expected load of each shard: the measured one, plus the average load for each of its queues.
    /// Otherwise all queues that are created between two measurements would go to one shard.
    fn expected_loads(&self) -> impl Iterator<Item = (u64, RaftGroupId)> {
        let total = self.shard_loads.values().copied().fold(0, u64::saturating_add);
        let per_queue = (total / self.queues.len().max(1) as u64).max(QUEUE_LOAD_MIN);
        self.queue_counts.iter().map(move |(shard, count)| {
            let measured = self.shard_loads.get(shard).copied().filter(|_| *count > 0).unwrap_or(0);
            (measured.saturating_add(count.saturating_mul(per_queue)), *shard)
        })
    }

    /// The queue or topic itself, or the topic of a subscription or binding.
    #[must_use]
    pub fn root_of(&self, uid: QueueUid) -> Option<&QueueEntry> {
        let entry = self.queue(uid)?;
        entry.source.as_ref().map_or(Some(entry), |source| self.queue(source.topic))
    }

    /// The shards of all parts of the partitioned queue that this is a part of.
    #[must_use]
    pub fn sibling_shards(&self, entry: &QueueEntry) -> Vec<RaftGroupId> {
        let Some(part) = entry.part() else { return Vec::new() };
        let whole = entry.uid.saturating_sub(u64::from(part.number));
        (1..=u64::from(part.count)).filter_map(|number| Some(self.queue(whole + number)?.group)).collect()
    }

    pub(super) fn balance_queues(
        &mut self,
        now_ms: TimestampMs,
        command: &BalanceQueues,
    ) -> Result<Reply, Rejection> {
        let action = BalanceAction::try_from(command.action).ok();
        let action =
            action.filter(|_| Feature::LiveMoves.is_in(self.level())).ok_or(Rejection::Unsupported)?;
        match action {
            BalanceAction::RecordLoads => {
                let mut shard_loads = command.loads.clone();
                shard_loads.retain(|shard, _| self.queue_counts.contains_key(shard));
                self.replace_header(&HeaderRow { shard_loads, ..self.header() });
            }
            BalanceAction::SwitchOn | BalanceAction::SwitchOff => {
                let queue_balancing_off = action == BalanceAction::SwitchOff;
                self.replace_header(&HeaderRow { queue_balancing_off, ..self.header() });
            }
            BalanceAction::Pin | BalanceAction::Unpin => {
                self.set_balanced(command.uid, action == BalanceAction::Unpin)?;
            }
            BalanceAction::Move => {
                let entry = self.queue(command.uid).ok_or(Rejection::NotFound)?;
                if !self.may_balance(entry, command.shard) {
                    return Err(invalid("the balancer may not move this queue there"));
                }
                let namespace = entry.namespace.clone();
                let name = entry.name.clone();
                return self.begin_move(now_ms, &MoveQueue { namespace, name, shard: command.shard }, true);
            }
        }
        self.cancel_forbidden_move();
        Ok(Reply::Done)
    }

    /// Whether the balancer may move a new queue or topic.
    pub(super) fn balances_new(&self, neighbour: Option<&QueueEntry>) -> bool {
        neighbour.map_or(Feature::LiveMoves.is_in(self.level()), |neighbour| neighbour.is_balanced)
    }

    fn may_balance(&self, entry: &QueueEntry, to: RaftGroupId) -> bool {
        let is_free = |one: &QueueEntry| {
            one.is_balanced && !one.is_internal() && !self.sibling_shards(one).contains(&to)
        };
        self.balances_queues() && self.colocated_queues(entry).all(is_free)
    }

    /// Sets `is_balanced` for all queues that are colocated with this one, or with one of its parts.
    pub(super) fn set_balanced(&mut self, uid: QueueUid, is_balanced: bool) -> Result<(), Rejection> {
        let root = self.root_of(uid).ok_or(Rejection::NotFound)?;
        let colocations: BTreeSet<QueueUid> =
            self.parts_of(root).chain([root]).map(QueueEntry::colocation_uid).collect();
        let all =
            self.queues().filter(|one| one.source.is_none() && colocations.contains(&one.colocation_uid()));
        let changed: Vec<_> = all.filter(|one| one.is_balanced != is_balanced).cloned().collect();
        changed.into_iter().for_each(|one| self.put_queue(QueueEntry { is_balanced, ..one }));
        Ok(())
    }

    pub(super) fn cancel_forbidden_move(&mut self) {
        let is_forbidden = |entry: &&QueueEntry| {
            entry
                .migration
                .is_some_and(|moving| moving.is_automatic && !self.may_balance(entry, moving.shard))
        };
        let forbidden = self.migrating().find(is_forbidden).cloned();
        if let Some(entry) = forbidden {
            self.cancel_move(entry, "balancing was switched off for it");
        }
    }
}
