//! Looks up the target of a route in the catalog.

use phalanx_proto::v1;
use phalanx_state_machine::catalog::{Catalog, QueueEntry, QueueState};
use phalanx_state_machine::ids::{QueueUid, RaftGroupId};
use tonic::Status;

use crate::convert;
use crate::routing::node_state::NodeState;
use crate::status::{self, Reason};

/// The settings of a route's target and source that the sender of a transfer must apply.
pub(super) struct TargetSettings {
    /// The target's default delay, for messages without a delay of their own.
    pub(super) delay_ms: u64,
    /// The longest time to live that a forwarded message keeps as its own, ms; 0 = no limit.
    pub(super) forwarded_ttl_ms_max: u64,
    /// The headers from which a forwarded message gets its deduplication id. Empty if it gets none.
    pub(super) forward_dedup_by: String,
    /// Whether the target is a part of a partitioned queue, where deduplication is scoped to an ordering
    /// group.
    pub(super) is_part: bool,
    /// Whether the target requires an ordering key, and the source dead-letters the messages that lack one.
    pub(super) dead_letters_ungrouped: bool,
    /// Whether the source dead-letters the messages that it cannot forward.
    pub(super) dead_letters_rejected: bool,
    /// Whether the source knows only what priorities count as there, so that the target needs those of the
    /// payloads.
    pub(super) restores_priorities: bool,
    /// Whether the target ranks messages by their effective priority, and not by the one that they show.
    pub(super) has_effective_priorities: bool,
}

impl TargetSettings {
    /// The stored priority of a message for the target. `in_source` is what it has counted as so far.
    pub(super) fn priority(&self, in_source: u32, message: impl FnOnce() -> v1::Message) -> u32 {
        if !self.restores_priorities {
            in_source
        } else if self.has_effective_priorities {
            convert::effective_priority(&message())
        } else {
            message().priority
        }
    }

    pub(super) fn dedup_hash(&self, id: &str, group: &[u8]) -> Option<phalanx_state_machine::ids::Id128> {
        let hash = convert::dedup_hash(id)?;
        Some(if self.is_part { convert::dedup_hash_in_group(hash, group) } else { hash })
    }
}

/// Looks up the target's shard and settings in this node's copy of the catalog. Fails with `QUEUE_GONE` if
/// the target accepts no messages any more, and with `UNAVAILABLE` if a retry may succeed.
pub(super) fn target_shard(
    state: &NodeState,
    source: QueueUid,
    target: QueueUid,
) -> Result<(RaftGroupId, TargetSettings), Status> {
    state.catalog().group.read(|machine| {
        let catalog = machine.catalog_state();
        if catalog.is_some_and(|catalog| awaits_arrivals(catalog, source, target)) {
            return Err(status::unavailable("the target is being deleted"));
        }
        let is_closed_subscription = |entry: &QueueEntry| {
            let topic = entry.source.as_ref().and_then(|source| catalog?.queue(source.topic));
            topic.is_some_and(|topic| topic.settings.topic_deleted || topic.settings.compact)
        };
        match catalog.filter(|catalog| catalog.takes_transfers(target)).and_then(|all| all.queue(target)) {
            Some(entry) if is_closed_subscription(entry) => {
                Err(status::new(Reason::QueueGone, "the target's topic does not accept moved messages"))
            }
            Some(entry) => {
                let source = catalog.and_then(|catalog| catalog.queue(source));
                // A subscription gets its priorities from its topic. See `convert::priority_level`.
                let is_declared = |row: &QueueEntry| {
                    let topic = row.source.as_ref().and_then(|source| catalog?.queue(source.topic));
                    topic.unwrap_or(row).declaration.is_some()
                };
                let has_effective_priorities = is_declared(entry);
                // A staged message already has the priority for its target.
                let ranks_differently = |row: &QueueEntry| {
                    row.traits().limits_priorities()
                        || (!row.is_internal() && is_declared(row) != has_effective_priorities)
                };
                // A gateway only passes messages on, in the order in which they have left.
                let restores_priorities = !entry.is_internal() && source.is_some_and(ranks_differently);
                let source = source.map(|row| &row.settings);
                let dead_letters_rejected = source.is_some_and(|source| {
                    source.targets_by_name && source.dead_letter_uid != 0 && !source.dead_letter_deleted
                });
                let is_by_name = source.is_some_and(|source| source.targets_by_name);
                let forward_dedup_by = entry.settings.forward_dedup_by.clone();
                Ok((
                    entry.group,
                    TargetSettings {
                        delay_ms: entry.settings.delay_ms,
                        forwarded_ttl_ms_max: if is_by_name { entry.settings.message_ttl_ms } else { 0 },
                        forward_dedup_by,
                        is_part: entry.part().is_some(),
                        dead_letters_ungrouped: entry.settings.requires_group && dead_letters_rejected,
                        dead_letters_rejected,
                        restores_priorities,
                        has_effective_priorities,
                    },
                ))
            }
            None if catalog.is_some_and(|catalog| catalog.is_deleted(target)) => {
                Err(status::new(Reason::QueueGone, "the target queue was deleted"))
            }
            None => Err(status::unavailable("this node does not know the target queue yet")),
        }
    })
}

/// Whether the source has yet to learn which messages its deleted target has received: see
/// `control::queue_drop`. Parking them before that could duplicate messages that did arrive.
fn awaits_arrivals(catalog: &Catalog, source: QueueUid, target: QueueUid) -> bool {
    let is_closing = |row: &QueueEntry| {
        if row.state() == QueueState::Deleting {
            return !row.is_draining() && !catalog.awaits_dead_letters(row);
        }
        row.settings.topic_deleted && row.confirmed_version < row.version
    };
    let topic = catalog.queue(target).and_then(|row| catalog.queue(row.source.as_ref()?.topic));
    catalog.queue(target).into_iter().chain(topic).any(is_closing)
        || catalog.queue(source).is_some_and(|row| row.arrivals.iter().any(|one| one.target == target))
}
