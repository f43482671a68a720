//! Delays the response to the creation of a topic or subscription, so that its first readers miss nothing
//! that gateways publish to the topic's name.
//!
//! A name in the topic tree needs no topic. So gateways cache that no topic has the name, and publish only to
//! [`TOPIC_TREE_NAME`]. Waiting here until those caches expire works for all protocols, and adds no cost to a
//! publish.

use std::sync::atomic::Ordering;
use std::time::Duration;

use phalanx_levels::Trait;
use phalanx_state_machine::catalog::QueueEntry;
use phalanx_state_machine::command::{CommandKind, QueueKind};
use phalanx_state_machine::recogniser::{TOPIC_TREE_NAME, may_be_topic_string};

use crate::replica::Replica;

/// Lifetime of a gateway's cached "not found": 1 s from its request, plus a margin for clock drift.
const ABSENCE_AGE_MAX: Duration = Duration::from_millis(1_100);

/// The namespace and the name of the topic that gets a subscription or binding by this command.
pub(super) fn subscribed_by(command: &CommandKind) -> Option<(String, String)> {
    let create = match command {
        CommandKind::CreateQueue(create) => create,
        CommandKind::CreateAnnotated(create) => &create.queue,
        _ => return None,
    };
    let namespace =
        if create.topic_namespace.is_empty() { &create.namespace } else { &create.topic_namespace };
    matches!(create.kind(), QueueKind::Subscription | QueueKind::Binding)
        .then(|| (namespace.clone(), create.topic.clone()))
}

/// Waits for the gateways' caches if `row` is a topic that retains messages, because it can be read without a
/// subscription.
pub(super) async fn wait_if_retaining(replica: &Replica, row: &QueueEntry) {
    let retains = row.settings.retain_ms > 0 || row.settings.retain_bytes > 0 || row.settings.compact;
    if row.kind() == QueueKind::Topic && retains && !row.traits().has(Trait::ComesInBulk) {
        wait_for_publishers(replica, &row.namespace, &row.name).await;
    }
}

/// Waits after the deletion of the topic tree, because later creations do not wait for publishers any more. A
/// gateway caches the tree's existence for as long as an absence, and the two periods can follow each other.
pub(super) async fn wait_if_tree(deleted: &QueueEntry) {
    if deleted.name == TOPIC_TREE_NAME {
        tokio::time::sleep(2 * ABSENCE_AGE_MAX).await;
    }
}

pub(super) async fn wait_for_publishers(replica: &Replica, namespace: &str, topic: &str) {
    if !may_be_topic_string(topic) {
        return;
    }
    let last_uid_if_new = || {
        replica.group.read(|machine| {
            let catalog = machine.catalog_state()?;
            catalog.lookup(namespace, TOPIC_TREE_NAME)?;
            let uid = catalog.lookup(namespace, topic)?.uid;
            (uid > replica.known_uid_max.load(Ordering::Relaxed)).then(|| catalog.last_uid().max(uid))
        })
    };
    // The topic's creation time cannot shorten the wait: it is the time of the proposal, and the commit can
    // take long. Loop, because the topic may be created again meanwhile.
    while let Some(last_uid) = last_uid_if_new() {
        tokio::time::sleep(ABSENCE_AGE_MAX).await;
        replica.known_uid_max.fetch_max(last_uid, Ordering::Relaxed);
    }
}
