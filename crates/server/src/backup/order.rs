//! The order in which queues are read when no cut is possible, so that no message in transit between two
//! shards is lost.
//!
//! A topic drops a message once the target of its binding has it. If the target were read first, the message
//! would be in neither. So a topic is read before its targets, or at the same log entry. That means in an
//! earlier pass over all shards, or on an earlier shard in the same pass. One pass is almost always enough. A
//! target may then have messages that its topic still has, and the restore drops these duplicates. The same
//! applies to queues and their dead-letter targets, and to messages that a program relays, unless these form
//! a cycle.
//!
//! A gateway's journal holds positions in other topics, such as the offsets that consumers have committed. A
//! position beyond the end of its restored topic would skip new messages, so shards with a journal are read
//! first.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use phalanx_proto::FEEDS_ANNOTATION;
use phalanx_state_machine::catalog::QueueEntry;
use phalanx_state_machine::ids::{QueueUid, RaftGroupId};
use phalanx_state_machine::limits::OUTBOX_PREFIX;
use phalanx_state_machine::rows::{self, QueueRow, RestoreRow, Table};
use prost::Message as _;
use tonic::Status;

use crate::status;

/// A gateway keeps the messages of an open transaction in a topic `~gateway.NAME.stage.*`.
const STAGE_KIND: &str = "stage";
/// A gateway routes delayed messages from a queue `~gateway.NAME.delayed`.
const DELAYED_KIND: &str = "delayed";

/// The pass in which each queue is read.
#[derive(Clone, Debug, Default)]
pub(super) struct ReadOrder {
    /// The passes of all queues that are not in the first one.
    passes: BTreeMap<QueueUid, u32>,
    /// The shard of each queue at the beginning, and the number of the migration that brought it there.
    /// Another shard has rows of a queue, too, while it migrates.
    shards: BTreeMap<QueueUid, (RaftGroupId, u64)>,
    /// The shards that each pass begins with.
    journal_shards: BTreeSet<RaftGroupId>,
}

/// Whether the entry is a compacted topic in which a gateway keeps its state.
pub(super) fn is_journal(entry: &QueueEntry) -> bool {
    entry.is_internal() && entry.settings.compact
}

/// Finds a queue whose messages can go to any shard, so that no read order is safe. That is the outbox of
/// transactions, a gateway's staging topic for a transaction, or a queue from which a gateway routes dead
/// letters or delayed messages.
pub(super) fn find_router<'a>(mut entries: impl Iterator<Item = &'a QueueEntry> + Clone) -> Option<QueueUid> {
    let shards: BTreeSet<RaftGroupId> = entries.clone().map(|entry| entry.group).collect();
    let targets: BTreeSet<QueueUid> = entries.clone().map(|entry| entry.settings.dead_letter_uid).collect();
    let routes = |entry: &&QueueEntry| {
        let is_relayed = matches!(entry.name.split('.').nth(2), Some(STAGE_KIND | DELAYED_KIND));
        entry.name.starts_with(OUTBOX_PREFIX)
            || entry.is_internal() && (is_relayed || targets.contains(&entry.uid))
    };
    entries.find(routes).filter(|_| shards.len() > 1).map(|entry| entry.uid)
}

/// An edge of the graph of transfers, from a topic to a binding's target, or from a queue to its dead-letter
/// target. Each end has its shard.
#[derive(Clone, Copy, Debug)]
pub(super) struct FeedEdge {
    from: (QueueUid, RaftGroupId),
    to: (QueueUid, RaftGroupId),
}

impl FeedEdge {
    /// The edges of all bindings, dead-letter targets and relays. Deleted targets are left out.
    pub(super) fn all<'a>(entries: impl Iterator<Item = &'a QueueEntry> + Clone) -> Vec<Self> {
        Self::with_those_of_cycles(entries).0
    }

    /// Finds a queue from which messages go to another shard and come back. No read order is safe for such a
    /// cycle.
    pub(super) fn find_cycle<'a>(entries: impl Iterator<Item = &'a QueueEntry> + Clone) -> Option<QueueUid> {
        let (edges, closing) = Self::with_those_of_cycles(entries.clone());
        let mut order = ReadOrder::of_cut(entries);
        order.assign_passes(&edges);
        closing.iter().find(|edge| !order.is_respected(edge)).map(|edge| edge.from.0)
    }

    /// Edges that form no cycle, and those that would close one.
    fn with_those_of_cycles<'a>(
        entries: impl Iterator<Item = &'a QueueEntry> + Clone,
    ) -> (Vec<Self>, Vec<Self>) {
        let groups: BTreeMap<QueueUid, RaftGroupId> =
            entries.clone().map(|entry| (entry.uid, entry.group)).collect();
        let with_shard = |uid| Some((uid, *groups.get(&uid)?));
        let sources = entries.clone().filter_map(|entry| entry.source.as_ref());
        let bindings = sources.filter(|source| source.target != 0);
        let mut edges: Vec<Self> = bindings
            .filter_map(|source| {
                Some(Self { from: with_shard(source.topic)?, to: with_shard(source.target)? })
            })
            .collect();
        let mut targets_of: BTreeMap<QueueUid, Vec<QueueUid>> = BTreeMap::new();
        for edge in &edges {
            targets_of.entry(edge.from.0).or_default().push(edge.to.0);
        }
        // A subscription is read together with its topic.
        let read_with = |entry: &QueueEntry| entry.source.as_ref().map_or(entry.uid, |source| source.topic);
        let topics: BTreeMap<QueueUid, QueueUid> = entries
            .clone()
            .filter(|entry| entry.is_standalone())
            .map(|entry| (entry.uid, read_with(entry)))
            .collect();
        let store_of = |uid: QueueUid| topics.get(&uid).copied().unwrap_or(uid);
        let forwarded =
            entries.clone().map(|entry| (read_with(entry), store_of(entry.settings.forward_to_uid)));
        let dead_letters = entries.clone().map(|entry| (read_with(entry), entry.settings.dead_letter_uid));
        let mut closing = Vec::new();
        for (from, to) in forwarded.chain(dead_letters).chain(relayed(entries.clone())) {
            let (Some(from), Some(to)) = (with_shard(from), with_shard(to)) else { continue };
            if is_reachable(&targets_of, to.0, from.0) {
                closing.push(Self { from, to });
            } else {
                targets_of.entry(from.0).or_default().push(to.0);
                edges.push(Self { from, to });
            }
        }
        (edges, closing)
    }
}

/// The edges from topics to the queues that their subscriptions name in [`FEEDS_ANNOTATION`]. A transaction
/// goes through the outbox of the topic's shard.
fn relayed<'a>(entries: impl Iterator<Item = &'a QueueEntry> + Clone) -> BTreeSet<(QueueUid, QueueUid)> {
    let by_name: BTreeMap<(&str, &str), &QueueEntry> =
        entries.clone().map(|entry| ((entry.namespace.as_str(), entry.name.as_str()), entry)).collect();
    let mut outboxes: BTreeMap<_, Vec<QueueUid>> = BTreeMap::new();
    for outbox in entries.clone().filter(|entry| entry.name.starts_with(OUTBOX_PREFIX)) {
        outboxes.entry((outbox.namespace.as_str(), outbox.group)).or_default().push(outbox.uid);
    }
    let mut ways = BTreeSet::new();
    for entry in entries {
        let (Some(source), Some(names)) = (&entry.source, entry.annotations.get(FEEDS_ANNOTATION)) else {
            continue;
        };
        let outboxes = outboxes.get(&(entry.namespace.as_str(), entry.group)).map_or(&[][..], Vec::as_slice);
        let names = String::from_utf8_lossy(names);
        let targets = names.lines().filter_map(|line| by_name.get(&line.split_once('\t')?).copied());
        for target in targets.flat_map(|target| target.parts().map(|(_, uid)| uid).chain([target.uid])) {
            ways.insert((source.topic, target));
            ways.extend(outboxes.iter().flat_map(|&outbox| [(source.topic, outbox), (outbox, target)]));
        }
    }
    ways
}

/// Whether messages can get from one queue to another.
fn is_reachable(targets_of: &BTreeMap<QueueUid, Vec<QueueUid>>, from: QueueUid, to: QueueUid) -> bool {
    let mut seen = BTreeSet::new();
    let mut next = vec![from];
    while let Some(uid) = next.pop() {
        if uid == to {
            return true;
        }
        if seen.insert(uid) {
            next.extend(targets_of.get(&uid).into_iter().flatten());
        }
    }
    false
}

impl ReadOrder {
    /// The order for the current queues of a catalog.
    pub(super) fn of<'a>(entries: impl Iterator<Item = &'a QueueEntry> + Clone) -> Self {
        let mut order = Self::of_cut(entries.clone());
        order.assign_passes(&FeedEdge::all(entries));
        order
    }

    /// The order for a cut. It has a single pass, and only says which shard owns the rows of each queue.
    pub(super) fn of_cut<'a>(entries: impl Iterator<Item = &'a QueueEntry> + Clone) -> Self {
        let shards =
            entries.clone().map(|entry| (entry.uid, (entry.group, entry.last_migration_id))).collect();
        let journal_shards = entries.filter(|entry| is_journal(entry)).map(|entry| entry.group).collect();
        Self { shards, journal_shards, ..Self::default() }
    }

    fn assign_passes(&mut self, edges: &[FeedEdge]) {
        // This ends, because the edges form no cycle.
        while edges.iter().any(|edge| !self.is_respected(edge)) {
            for edge in edges {
                if !self.is_respected(edge) {
                    let leads_back = self.shard_rank(edge.to.1) < self.shard_rank(edge.from.1);
                    let pass = self.pass(edge.from.0) + u32::from(leads_back);
                    self.passes.insert(edge.to.0, pass);
                }
            }
        }
    }

    /// Whether the backup may lack a queue, because it has changed its shard since the beginning.
    pub(super) fn has_moved(&self, entry: &QueueEntry) -> bool {
        self.shards
            .get(&entry.uid)
            .map_or(entry.last_migration_id != 0, |shard| *shard != (entry.group, entry.last_migration_id))
    }

    /// Whether the edge's source is read before its target, or together with it.
    pub(super) fn is_respected(&self, edge: &FeedEdge) -> bool {
        let rank = |(uid, shard)| (self.pass(uid), self.shard_rank(shard));
        rank(edge.from) <= rank(edge.to)
    }

    /// The key by which the shards of a pass are sorted.
    pub(super) fn shard_rank(&self, shard: RaftGroupId) -> (bool, RaftGroupId) {
        (!self.journal_shards.contains(&shard), shard)
    }

    fn pass(&self, uid: QueueUid) -> u32 {
        self.passes.get(&uid).copied().unwrap_or(0)
    }

    /// Number of passes.
    pub(super) fn pass_count(&self) -> u32 {
        self.passes.values().max().copied().unwrap_or(0) + 1
    }
}

/// The uid of a queue and the row that describes it; `None` for any other row.
pub(super) fn decode_queue_row(key: &Bytes, value: &Bytes) -> Result<Option<(QueueUid, QueueRow)>, Status> {
    let Some(key_uid) = rows::row_uid_of(key).filter(|_| key.get(9) == Some(&(Table::Queue as u8))) else {
        return Ok(None);
    };
    let row = QueueRow::decode(value.clone())
        .map_err(|error| status::internal(format!("the row of a queue does not decode: {error}")))?;
    Ok(Some((if row.uid == 0 { key_uid } else { row.uid }, row)))
}

/// Selects the rows of one shard that belong to one pass.
pub(super) struct PassFilter<'a> {
    order: &'a ReadOrder,
    group: RaftGroupId,
    pass: u32,
    /// The queue whose rows are being read, and whether its rows are selected.
    current: (QueueUid, bool),
    /// Queues that a restore is bringing to this shard. They do not exist yet.
    hidden: Option<RestoreRow>,
    /// Whether all rows were selected.
    pub(super) is_complete: bool,
    /// The highest uid that was read.
    pub(super) last_uid: QueueUid,
}

impl<'a> PassFilter<'a> {
    pub(super) fn new(order: &'a ReadOrder, group: RaftGroupId, pass: u32) -> Self {
        Self { order, group, pass, current: (0, false), hidden: None, is_complete: true, last_uid: 0 }
    }

    /// Whether a row is selected. Call it in the order of the keys: the first row of a queue describes it.
    pub(super) fn select(&mut self, key: &Bytes, value: &Bytes) -> Result<bool, Status> {
        let is_selected = self.is_selected(key, value)?;
        self.is_complete &= is_selected;
        Ok(is_selected)
    }

    fn is_selected(&mut self, key: &Bytes, value: &Bytes) -> Result<bool, Status> {
        let unreadable = |_| status::internal("a row of a checkpoint does not decode");
        if key.first() == Some(&rows::RESTORE) {
            let row = RestoreRow::decode(value.clone()).map_err(unreadable)?;
            self.hidden =
                Some(row).filter(|row| row.phase == 1 || row.copy_state() == rows::CopyState::Following);
            return Ok(self.hidden.is_none());
        }
        let Some(uid) = rows::row_uid_of(key) else { return Ok(true) };
        if self.hidden.is_some_and(|row| uid > row.uids_above && uid <= row.uids_through) {
            return Ok(false);
        }
        self.last_uid = self.last_uid.max(uid);
        if uid != self.current.0 {
            let is_selected = match decode_queue_row(key, value)? {
                Some((own, row)) => {
                    // A subscription refers to sequences of its topic, so both must be from the same entry.
                    let of = row.source.as_ref().map_or(own, |source| source.topic);
                    // A subscription that the catalog did not have yet is on its topic's shard.
                    let shard = self.order.shards.get(&own).or_else(|| self.order.shards.get(&of));
                    shard.is_none_or(|(shard, _)| *shard == self.group) && self.order.pass(of) == self.pass
                }
                // Rows that are being deleted have no queue row, and belong to no queue.
                None => self.order.passes.is_empty(),
            };
            self.current = (uid, is_selected);
        }
        Ok(self.current.1)
    }
}

#[cfg(test)]
mod tests {
    use phalanx_state_machine::command::{QueueKind, Source};

    use super::*;

    fn entries(groups: &[(QueueUid, RaftGroupId)], bindings: &[(QueueUid, QueueUid)]) -> Vec<QueueEntry> {
        let queue = |&(uid, group): &_| QueueEntry { uid, group, ..QueueEntry::default() };
        let binding = |(uid, &(topic, target)): (QueueUid, &(QueueUid, QueueUid))| {
            let source = Some(Source { topic, target, ..Source::default() });
            QueueEntry { uid, group: 1, kind: QueueKind::Binding as i32, source, ..QueueEntry::default() }
        };
        groups.iter().map(queue).chain((100..).zip(bindings).map(binding)).collect()
    }

    fn order(entries: &[QueueEntry]) -> ReadOrder {
        let edges = FeedEdge::all(entries.iter());
        let mut order = ReadOrder::default();
        order.assign_passes(&edges);
        assert!(edges.iter().all(|edge| order.is_respected(edge)), "{order:?}");
        order
    }

    #[test]
    fn one_pass_is_enough_where_bindings_lead_to_the_same_or_a_later_shard() {
        let entries = entries(&[(1, 1), (2, 1), (3, 2), (4, 3)], &[(1, 2), (1, 3), (3, 4)]);
        assert_eq!(order(&entries).pass_count(), 1);
    }

    #[test]
    fn the_shard_of_a_journal_is_read_first_and_bindings_are_still_respected() {
        let mut entries = entries(&[(1, 1), (2, 2), (3, 3), (4, 2)], &[(1, 4), (4, 3)]);
        entries[1].name = "~gateway.journal".into();
        entries[1].settings.compact = true;
        let order = ReadOrder::of(entries.iter());
        let mut shards = [1, 2, 3];
        shards.sort_by_key(|shard| order.shard_rank(*shard));
        assert_eq!(shards, [2, 1, 3]);
        assert_eq!([1, 2, 3, 4].map(|uid| order.pass(uid)), [0, 0, 1, 1]);
    }

    #[test]
    fn queues_are_read_before_their_dead_letters_unless_these_lead_round() {
        let mut entries = entries(&[(1, 2), (2, 1)], &[]);
        entries[0].settings.dead_letter_uid = 2;
        let order_of = |entries: &[QueueEntry]| [1, 2].map(|uid| order(entries).pass(uid));
        assert_eq!(order_of(&entries), [0, 1]);
        entries[1].settings.dead_letter_uid = 1;
        assert_eq!(order_of(&entries), [0, 1], "the way back is left out");
    }

    #[test]
    fn no_order_is_safe_for_the_stage_of_a_transaction_among_several_shards() {
        let mut entries = entries(&[(1, 1), (2, 2)], &[]);
        for (name, router) in [("our.own.stage.1", None), ("~gateway.line.stage.ba78.ff.3", Some(2))] {
            entries[1].name = name.into();
            assert_eq!(find_router(entries.iter()), router);
        }
        entries[1].group = 1;
        assert_eq!(find_router(entries.iter()), None);
    }

    #[test]
    fn a_topic_is_read_before_the_queues_that_a_program_relays_to() {
        let mut entries = entries(&[(1, 2), (2, 1), (3, 1)], &[(1, 0)]);
        entries[1].namespace = "shop".into();
        entries[1].name = "billing".into();
        entries[3].annotations.insert(FEEDS_ANNOTATION.into(), "shop\tgone\nshop\tbilling\n".into());
        assert_eq!([1, 2, 3].map(|uid| order(&entries).pass(uid)), [0, 1, 0]);
    }

    #[test]
    fn what_is_fed_from_a_later_shard_is_read_in_a_later_pass() {
        // 1 on shard 2 feeds 2 on shard 1, which feeds 3 on shard 2, which feeds 4 on shard 1.
        let entries = entries(&[(1, 2), (2, 1), (3, 2), (4, 1), (5, 1)], &[(3, 4), (2, 3), (1, 2)]);
        let order = order(&entries);
        assert_eq!([1, 2, 3, 4, 5].map(|uid| order.pass(uid)), [0, 1, 1, 2, 0]);
        let edge = FeedEdge { from: (9, 2), to: (5, 1) };
        assert!(!order.is_respected(&edge), "a binding that was made since");
    }
}
