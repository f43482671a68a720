//! Keeps the first readers of a topic from missing what gateways publish to its name.
//!
//! A name in the topic tree needs no topic. So gateways cache that none has its name, and publish only
//! to [`TOPIC_TREE_NAME`]. Waiting that out here serves all protocols, and costs a publish nothing.

use std::sync::atomic::Ordering;
use std::time::Duration;

use phalanx_state_machine::catalog::QueueEntry;
use phalanx_state_machine::command::{CommandKind, QueueKind};
use phalanx_state_machine::limits::TOPIC_TREE_NAME;

use crate::replica::Replica;

/// Gateways cache an absence for 1 s from their request. The rest allows for the rates of clocks.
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

/// A topic that retains messages can be read without a subscription.
pub(super) async fn wait_if_retaining(replica: &Replica, row: &QueueEntry) {
    let retains = row.settings.retain_ms > 0 || row.settings.retain_bytes > 0 || row.settings.compact;
    // Kafka's partitions, such as `orders~0`, are created by the hundred.
    if row.kind() == QueueKind::Topic && retains && !row.name.contains('~') {
        wait_for_publishers(replica, &row.namespace, &row.name).await;
    }
}

/// Nobody waits for publishers once the tree is deleted. Gateways cache that it exists for as long as they
/// cache an absence, and the two times can follow each other.
pub(super) async fn wait_if_tree(deleted: &QueueEntry) {
    if deleted.name == TOPIC_TREE_NAME {
        tokio::time::sleep(2 * ABSENCE_AGE_MAX).await;
    }
}

pub(super) async fn wait_for_publishers(replica: &Replica, namespace: &str, topic: &str) {
    // These stand for no topic string.
    if topic == TOPIC_TREE_NAME || topic.starts_with('~') {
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
    // The topic's time of creation would not do: it is that of the proposal, and the commit can take long.
    // It loops because the topic may be made anew meanwhile.
    while let Some(last_uid) = last_uid_if_new() {
        tokio::time::sleep(ABSENCE_AGE_MAX).await;
        replica.known_uid_max.fetch_max(last_uid, Ordering::Relaxed);
    }
}
