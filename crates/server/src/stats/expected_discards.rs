//! Decides which discards a queue expects. They count in its books, but warrant no warning (ADR 0103).

use phalanx_levels::Trait;
use phalanx_proto::books::FIRST_DISCARD_REASON;
use phalanx_proto::v1::{self, EndReason};
use phalanx_state_machine::catalog::{Catalog, QueueEntry};
use phalanx_state_machine::command::QueueKind;
use phalanx_state_machine::limits::GATEWAY_PREFIX;
use phalanx_state_machine::recogniser::TOPIC_TREE_NAME;

use crate::replica::Replica;

/// The annotation with the reasons that a queue expects, between commas. It replaces the defaults.
const ANNOTATION: &str = "phalanx.expected-discards";

/// Sets `recent_expected` by this node's replica of the catalog.
pub(crate) fn mark_expected(catalog: &Replica, books: &mut v1::Books) {
    if books.discards().all(|end| end.recent == 0) {
        return;
    }
    catalog.group.read(|machine| {
        let Some(catalog) = machine.catalog_state() else { return };
        let row = catalog.queue(books.uid).and_then(|row| match row.part() {
            Some(part) => catalog.lookup(&row.namespace, part.whole),
            None => Some(row),
        });
        for end in books.ends.iter_mut().filter(|end| end.reason >= FIRST_DISCARD_REASON) {
            let is_expected = match (end.reason(), row) {
                // A call has asked for these. Programs routinely purge and delete their temporary queues.
                (
                    EndReason::Purged | EndReason::Deleted | EndReason::QueueDeleted | EndReason::Skipped,
                    _,
                ) => true,
                (reason, Some(row)) => expects(catalog, row, reason),
                // The settings of a deleted queue are gone, so it gets the benefit of the doubt.
                (EndReason::OverLimit | EndReason::Expired, None) => true,
                (reason, None) => reason == EndReason::NoRoute && books.is_topic,
            };
            end.recent_expected = if is_expected { end.recent } else { 0 };
        }
    });
}

/// The name of a reason in metrics and in the annotation.
pub(crate) fn label(reason: EndReason) -> String {
    reason.as_str_name().trim_start_matches("END_REASON_").to_lowercase()
}

fn expects(catalog: &Catalog, row: &QueueEntry, reason: EndReason) -> bool {
    if let Some(list) = row.annotations.get(ANNOTATION) {
        let label = label(reason);
        return list.split(|byte| *byte == b',').any(|listed| listed.trim_ascii() == label.as_bytes());
    }
    match reason {
        // No queue evicts unless its `overflow` says so. But a gateway has chosen the limit of a queue that
        // awaits its target, and no owner has.
        EndReason::OverLimit => !row.traits().has(Trait::AwaitsTarget),
        // The owner or the sender has set the time to live, unless it is the retention period that a protocol
        // gives to every queue.
        EndReason::Expired => !(row.settings.ttl_retroactive && row.origin().is_of_gateway),
        // The filters of the subscriptions have left the message out, or the bindings of a gateway, which
        // counts such messages in a topic of its own. Nobody creates the topic strings of the tree, and their
        // subscribers come and go.
        EndReason::NoRoute => {
            let is_of_gateway = row.name.starts_with(GATEWAY_PREFIX) || row.name == TOPIC_TREE_NAME;
            row.kind() == QueueKind::Topic && (is_of_gateway || catalog.subscriptions(row).next().is_some())
        }
        _ => false,
    }
}
