//! Plans a promotion: decides which shard has each queue afterwards, and what is lost.

use std::collections::{BTreeMap, BTreeSet};

use super::{HeldQueue, InboxCorrection, Inventory, Promotion, QueueCorrection, ShardCorrection};
use crate::catalog::{Catalog, QueueEntry, QueueState};
use crate::command::{PutQueue, QueueKind};
use crate::history_gap::UIDS_SKIPPED;
use crate::ids::{QueueUid, RaftGroupId, Sequence};

/// What a shard loses in addition to its newest entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardLosses {
    /// Queues that are newer than the catalog. They are dropped.
    pub dropped: Vec<String>,
    /// Queues that had left one shard and not reached the other. Their messages are lost.
    pub emptied: Vec<String>,
    /// It reopens a queue that may have gone on in another shard, so it lacks what that one lacks.
    pub undoes_move: bool,
    /// For each queue that stays: the first sequence that it lacks.
    pub sequence_ends: BTreeMap<QueueUid, Sequence>,
}

struct Planner<'a> {
    inventories: &'a BTreeMap<RaftGroupId, Inventory>,
    copies: BTreeMap<(QueueUid, RaftGroupId), &'a HeldQueue>,
    deleted: BTreeSet<QueueUid>,
    /// The deleted queues of which a shard has only a tombstone.
    dropped: BTreeSet<QueueUid>,
    moved: BTreeSet<(QueueUid, RaftGroupId)>,
    /// The shard of each queue that has been decided.
    homes: BTreeMap<QueueUid, RaftGroupId>,
    promotion: Promotion,
    losses: BTreeMap<RaftGroupId, ShardLosses>,
}

/// The changes that make the catalog and the shards agree, and what is lost by them. The caller adds the new
/// cluster, its records and the gap. `put_of` makes the command that creates a queue on its shard.
#[must_use]
pub fn plan(
    catalog: &Catalog,
    inventories: &BTreeMap<RaftGroupId, Inventory>,
    put_of: fn(&QueueEntry) -> PutQueue,
) -> (Promotion, BTreeMap<RaftGroupId, ShardLosses>) {
    let last_uid = inventories.values().map(|shard| shard.last_uid).fold(catalog.last_uid(), u64::max);
    let mut planner = Planner {
        inventories,
        copies: BTreeMap::new(),
        deleted: BTreeSet::new(),
        dropped: BTreeSet::new(),
        moved: BTreeSet::new(),
        homes: BTreeMap::new(),
        promotion: Promotion {
            last_uid: last_uid + UIDS_SKIPPED,
            earlier_count: catalog.promotion_count(),
            ..Promotion::default()
        },
        losses: BTreeMap::new(),
    };
    for (&group, inventory) in inventories {
        planner.copies.extend(inventory.queues.iter().map(|queue| ((queue.uid, group), queue)));
        planner.deleted.extend(&inventory.deleted);
        planner
            .dropped
            .extend(inventory.deleted.iter().filter(|uid| !planner.copies.contains_key(&(**uid, group))));
        planner.moved.extend(inventory.moved.iter().map(|uid| (*uid, group)));
    }
    // A part is only deleted with its partitioned queue.
    for whole in catalog.queues() {
        if whole.parts().any(|(_, uid)| planner.deleted.contains(&uid)) {
            planner.deleted.insert(whole.uid);
        }
    }
    // By ascending uid, so a topic is placed before its subscriptions.
    catalog.queues().for_each(|entry| planner.place(entry, put_of));
    catalog.queues().for_each(|entry| planner.correct_inboxes(entry));
    planner.remove_strays(catalog);
    for (group, inventory) in inventories {
        let stays = |uid| planner.homes.get(uid) == Some(group);
        planner.losses.entry(*group).or_default().undoes_move = inventory.closed.iter().any(stays);
    }
    (planner.promotion, planner.losses)
}

impl<'a> Planner<'a> {
    fn shard(&mut self, group: RaftGroupId) -> &mut ShardCorrection {
        self.promotion.shards.entry(group).or_default()
    }

    /// The copy of a queue that stays.
    fn kept(&self, uid: QueueUid) -> Option<&'a HeldQueue> {
        self.copies.get(&(uid, *self.homes.get(&uid)?)).copied()
    }

    /// Chooses the shard for a queue; `None` if no shard can take it.
    fn choose_home(&self, entry: &QueueEntry) -> Option<RaftGroupId> {
        let uid = entry.uid;
        if let Some(source) = &entry.source {
            return self.homes.get(&source.topic).copied();
        }
        let copies = self.copies.range((uid, 0)..=(uid, RaftGroupId::MAX));
        if let Some(((_, group), _)) = copies.max_by_key(|(_, copy)| (!copy.is_staged, copy.row_uid)) {
            return Some(*group);
        }
        // A shard that it has left may still be deleting rows with its keys.
        let preferred = self.homes.get(&entry.colocated_with).into_iter().chain([&entry.group]);
        preferred.chain(self.inventories.keys()).copied().find(|group| !self.moved.contains(&(uid, *group)))
    }

    /// Whether a queue that its shard lacks is a subscription that went with its topic, or before that moved.
    fn is_former_subscription(&self, entry: &QueueEntry) -> bool {
        entry.source.as_ref().is_some_and(|source| {
            self.deleted.contains(&source.topic)
                || self.kept(source.topic).is_some_and(|topic| topic.row_uid >= entry.uid)
        })
    }

    fn place(&mut self, entry: &QueueEntry, put_of: fn(&QueueEntry) -> PutQueue) {
        let uid = entry.uid;
        let home = self.choose_home(entry);
        let group = home.unwrap_or(entry.group);
        self.homes.insert(uid, group);
        let kept = self.kept(uid);
        let mut is_deleted = entry.state() == QueueState::Deleting || self.deleted.contains(&uid);
        if let Some(kept) = kept {
            self.shard(group).opens_staged |= kept.is_staged;
            self.losses.entry(group).or_default().sequence_ends.insert(uid, kept.next_sequence);
        } else if is_deleted || self.is_former_subscription(entry) {
            is_deleted = true;
        } else {
            if self.moved.range((uid, 0)..=(uid, RaftGroupId::MAX)).next().is_some() {
                let name = format!("{}/{}", entry.namespace, entry.name);
                self.losses.entry(group).or_default().emptied.push(name);
            }
            is_deleted = home.is_none();
            self.shard(group).created.extend(home.map(|_| put_of(entry)));
        }
        self.deleted.extend(is_deleted.then_some(uid));
        let held_version = kept.map_or(0, |kept| kept.version);
        let is_moving = entry.migration.is_some() || entry.previous_shard.is_some();
        if is_deleted || is_moving || group != entry.group || held_version != entry.version {
            // A shard ignores settings that are not newer than its own.
            let version = if held_version > entry.version { held_version + 1 } else { entry.version };
            self.promotion.corrections.push(QueueCorrection { uid, group, version, is_deleted });
        }
    }

    /// Sets inboxes back. A source that is behind its target reuses transfer numbers for messages that are
    /// not duplicates.
    fn correct_inboxes(&mut self, entry: &QueueEntry) {
        for (&source, &taken) in self.kept(entry.uid).into_iter().flat_map(|kept| &kept.inboxes) {
            let through = self.kept(source).map_or(0, |source| source.last_transfer);
            if through < taken {
                self.set_inbox(InboxCorrection { target: entry.uid, source, through });
            }
        }
        let target = entry.source.as_ref().map_or(0, |source| source.target);
        let has_inbox = self.kept(target).is_some_and(|target| target.inboxes.contains_key(&entry.uid));
        if !has_inbox && !self.deleted.contains(&entry.uid) {
            self.set_inbox(InboxCorrection { target, source: entry.uid, through: 0 });
        }
    }

    fn set_inbox(&mut self, inbox: InboxCorrection) {
        if let Some(&group) = self.homes.get(&inbox.target) {
            self.shard(group).inboxes.push(inbox);
        }
    }

    fn remove_strays(&mut self, catalog: &Catalog) {
        for ((uid, group), copy) in std::mem::take(&mut self.copies).into_iter().rev() {
            // This source has drained in the original region. It could not do so again, because a target that
            // has its tombstone accepts nothing from it.
            let has_drained = self.dropped.contains(&uid)
                && catalog.queue(uid).is_some_and(|entry| entry.kind() != QueueKind::Topic);
            if self.homes.get(&uid) == Some(&group) && !has_drained {
                continue;
            }
            self.shard(group).removed.push(uid);
            if catalog.queue(uid).is_none() && !catalog.is_deleted(uid) {
                self.losses.entry(group).or_default().dropped.push(copy.name.clone());
            }
        }
    }
}
