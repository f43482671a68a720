//! Reads the current native resources of a namespace.

use std::collections::{BTreeMap, BTreeSet};

use futures::stream::{self, StreamExt as _};
use phalanx_client::{Admin, Client, Error, Extended, Topic};

use super::{
    DELETED_PREFIX, DeclaredBinding, DeclaredPolicy, DeclaredQueue, DeclaredStandalone, DeclaredTopic,
    ResourceFile, ResourceKind, TEMPORARY_PREFIX,
};
use crate::gateway_data::is_internal;

/// State of a binding whose target was deleted.
const TARGET_DELETED: &str = "target-deleted";
/// Begins the name of a standalone subscription that only saves a backlog. A file cannot describe that.
const SNAPSHOT_PREFIX: &str = "snapshot:";
/// Topics whose subscriptions and bindings are read at the same time.
const CONCURRENT_READS_MAX: usize = 16;

/// What is known about a namespace in addition to what a file can express.
#[derive(Clone, Debug, Default)]
pub struct Observed {
    /// The version of each resource that has one.
    pub versions: BTreeMap<(ResourceKind, String), u64>,
    /// The bindings whose target was deleted.
    pub deleted_targets: BTreeSet<String>,
    /// The resources that only their gateway may delete.
    pub of_gateways: BTreeSet<String>,
    /// What an export leaves out, and pruning therefore keeps.
    pub unexported: BTreeSet<(ResourceKind, String)>,
    /// The queues and subscriptions that end with a client or an owner, or only save a backlog.
    pub temporary: Vec<String>,
}

impl ResourceFile {
    /// Reads the queues, topics, subscriptions and bindings of a namespace, except the temporary ones.
    ///
    /// # Errors
    /// The cluster does not respond.
    pub async fn of(client: &Client, policies: Vec<DeclaredPolicy>) -> Result<(Self, Observed), Error> {
        let admin = client.admin();
        let mut file = Self { namespace: Some(client.namespace().to_owned()), policies, ..Self::default() };
        let mut observed = Observed::default();
        for queue in admin.extended().list_queues().await? {
            // Keep the permanent internal queues of gateways, because other queues use them as dead-letter
            // targets.
            let is_transit = is_internal(&queue.name) && queue.settings.expires.is_none();
            if is_permanent(&queue.name) && queue.owner.is_empty() || is_transit {
                observed.versions.insert((ResourceKind::Queue, queue.name.clone()), queue.version);
                let mut declared = DeclaredQueue::of(&queue);
                file.policies.iter().for_each(|policy| policy.keep_overrides(&queue, &mut declared));
                file.queues.push(declared);
            } else {
                observed.temporary.push(queue.name.clone());
            }
        }
        let mut topics = admin.extended().list_topics().await?;
        topics.retain(|topic| !topic.name.starts_with(DELETED_PREFIX));
        let mut reads =
            stream::iter(&topics).map(|topic| read_topic(&admin, topic)).buffered(CONCURRENT_READS_MAX);
        while let Some(read) = reads.next().await {
            let (topic, of_topic) = match read {
                // Deleted since it was listed.
                Err(Error::QueueNotFound { .. }) => continue,
                read => read?,
            };
            file.topics.push(topic);
            observed.versions.extend(of_topic.versions);
            observed.deleted_targets.extend(of_topic.deleted_targets);
            observed.temporary.extend(of_topic.temporary);
        }
        let standalone = match admin.list_standalone_subscriptions(None).await {
            // An older node treats this as a call about a topic with an empty name.
            Err(Error::Invalid { .. } | Error::Denied { .. }) => Vec::new(),
            listed => listed?,
        };
        for one in standalone {
            let name = &one.subscription.name;
            let queue = one.subscription.queue.clone();
            if is_permanent(name) && !name.starts_with(SNAPSHOT_PREFIX) {
                observed.versions.insert((ResourceKind::Subscription, queue), one.subscription.version);
                file.standalone.push(DeclaredStandalone::of(one));
            } else {
                observed.temporary.push(queue);
            }
        }
        Ok((file, observed))
    }
}

fn is_permanent(name: &str) -> bool {
    !name.starts_with(TEMPORARY_PREFIX)
}

async fn read_topic(admin: &Admin, topic: &Extended<Topic>) -> Result<(DeclaredTopic, Observed), Error> {
    let mut declared = DeclaredTopic::of(topic);
    let mut observed = Observed::default();
    observed.versions.insert((ResourceKind::Topic, topic.name.clone()), topic.version);
    for one in admin.extended().list_subscriptions(&topic.name).await? {
        if is_permanent(&one.name) {
            observed.versions.insert((ResourceKind::Subscription, one.queue.clone()), one.version);
            declared.subscriptions.push(DeclaredQueue::of_subscription(&one));
        } else {
            observed.temporary.push(one.queue.clone());
        }
    }
    for one in admin.list_bindings(&topic.name).await? {
        let name = format!("{}/{}", topic.name, one.name);
        if one.state == TARGET_DELETED {
            observed.deleted_targets.insert(name.clone());
        }
        observed.versions.insert((ResourceKind::Binding, name), one.version);
        declared.bindings.push(DeclaredBinding::of(&one));
    }
    Ok((declared, observed))
}
