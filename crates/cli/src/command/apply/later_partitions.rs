//! Extends what a file says about the bindings and subscriptions of a whole topic to its later partitions.
//!
//! A file names them for each partition. One that was written before the topic grew would otherwise update
//! only some, and prune the others.

use std::collections::BTreeMap;

use phalanx_client::{Client, Error};
use phalanx_gateway::PART_MARK;
use phalanx_gateway::objects::Section;
use phalanx_host::PROTOCOLS;
use phalanx_operator::whole_topics::Coverage;

use crate::command::topic::partitioned::{split_name, system_of_partition};
use crate::resources::{DeclaredTopic, Resource, ResourceChange, ResourceFile};

/// The key of a topic's definition that has its number of partitions.
const PARTITIONS: &str = "partitions";
/// No topic has more partitions. A file that asks for more is refused later, by the gateway.
const PARTITIONS_MAX: u32 = 10_000;

/// The bindings and subscriptions of partitions, by whole topic and name, and then by partition.
type Children = BTreeMap<(String, String), BTreeMap<u32, Resource>>;

/// The number of partitions of each partitioned topic.
struct PartitionCounts {
    existing: BTreeMap<String, u32>,
    declared: BTreeMap<String, u32>,
}

/// Returns the file with each binding and subscription of a whole topic also on the partitions after its last
/// one. `None` if the file has none on any partition.
pub(super) async fn extended(client: &Client, file: &ResourceFile) -> Result<Option<ResourceFile>, Error> {
    if !file.topics.iter().any(|topic| topic.is_external && split_name(&topic.name).is_some()) {
        return Ok(None);
    }
    let current = ResourceFile::of(client, Vec::new()).await?.0.resources();
    let mut file = file.clone();
    PartitionCounts::of(&file, &current).extend(&mut file, current);
    Ok(Some(file))
}

/// Also prunes the copies that the gateway will make when it adds the file's partitions, since pruning comes
/// last.
pub(super) fn prune_copies(file: &ResourceFile, current: &[Resource], steps: &mut Vec<ResourceChange>) {
    let counts = PartitionCounts::of(file, current);
    let pruned = steps.iter().rev().take_while(|step| step.is_deletion());
    for ((whole, _), deleted) in children(pruned.map(|step| step.resource().clone()).collect()) {
        if let (Some(existing), Some(declared)) = (counts.existing.get(&whole), counts.declared.get(&whole))
            && let Some(first) = deleted.values().next()
            && deleted.len() == *existing as usize
        {
            let copies =
                (*existing..*declared).map(|number| moved(first, &format!("{whole}{PART_MARK}{number}")));
            steps.extend(copies.map(ResourceChange::Delete));
        }
    }
}

impl PartitionCounts {
    fn of(file: &ResourceFile, current: &[Resource]) -> Self {
        let mut existing = BTreeMap::<String, u32>::new();
        for resource in current {
            if let Resource::Topic(topic) = resource
                && let Some((whole, number)) = split_name(&topic.name)
                && topic
                    .annotations
                    .as_ref()
                    .is_some_and(|all| system_of_partition(&topic.name, &all.0).is_some())
            {
                let count = existing.entry(whole.to_owned()).or_default();
                *count = number.saturating_add(1).min(PARTITIONS_MAX).max(*count);
            }
        }
        let mut declared = BTreeMap::new();
        for protocol in PROTOCOLS.0 {
            for one in file.definitions(protocol) {
                let is_topic = protocol.kind(&one.kind).is_some_and(|kind| kind.section == Section::Topics);
                let count = one.spec.get(PARTITIONS).and_then(|count| u32::try_from(count.as_u64()?).ok());
                declared.extend(
                    count.filter(|count| is_topic && *count <= PARTITIONS_MAX).map(|count| (one.name, count)),
                );
            }
        }
        Self { existing, declared }
    }

    fn extend(&self, file: &mut ResourceFile, current: Vec<Resource>) {
        let stored = children(current);
        let mut positions: BTreeMap<String, usize> =
            file.topics.iter().enumerate().map(|(position, topic)| (topic.name.clone(), position)).collect();
        let file_count = file.topics.len();
        for (key, declared) in children(file.resources()) {
            let Some((last, child)) = declared.last_key_value() else { continue };
            let on_partition = |number| stored.get(&key)?.get(&number);
            let existing_count = self.existing.get(&key.0).copied().unwrap_or(0);
            // The gateway copies an existing one to the partitions that it adds.
            let is_copied = stored.get(&key).is_some_and(|all| all.values().any(is_marked));
            let declared_count = self.declared.get(&key.0).copied().filter(|_| !is_copied).unwrap_or(0);
            for number in last.saturating_add(1)..existing_count.max(declared_count) {
                let log = format!("{}{PART_MARK}{number}", key.0);
                // Files of earlier releases have no annotation. They keep the copies on partitions that they
                // do not know.
                let is_copy = positions.get(&log).is_none_or(|position| *position >= file_count)
                    && on_partition(number)
                        .zip(on_partition(*last))
                        .is_some_and(|(copy, original)| is_marked(copy) || *copy == moved(original, &log));
                if !is_marked(child) && !is_copy {
                    continue;
                }
                let position = *positions.entry(log.clone()).or_insert_with(|| {
                    file.topics.push(DeclaredTopic {
                        name: log,
                        is_external: true,
                        ..DeclaredTopic::default()
                    });
                    file.topics.len() - 1
                });
                match child.clone() {
                    Resource::Binding(_, one) => file.topics[position].bindings.push(one),
                    Resource::Subscription(_, one) => file.topics[position].subscriptions.push(one),
                    _ => {}
                }
            }
        }
    }
}

fn children(resources: Vec<Resource>) -> Children {
    let mut children = Children::new();
    for resource in resources {
        let (topic, name) = match &resource {
            Resource::Binding(topic, one) => (topic, &one.name),
            Resource::Subscription(topic, one) => (topic, &one.name),
            _ => continue,
        };
        if let Some((whole, number)) = split_name(topic) {
            children.entry((whole.to_owned(), name.clone())).or_default().insert(number, resource.clone());
        }
    }
    children
}

fn is_marked(child: &Resource) -> bool {
    child.annotations().and_then(|all| Coverage::of(&all)) == Some(Coverage::WholeTopic)
}

/// The same binding or subscription on another partition.
fn moved(child: &Resource, log: &str) -> Resource {
    let mut child = child.clone();
    match &mut child {
        Resource::Binding(topic, _) => log.clone_into(topic),
        Resource::Subscription(topic, _) => log.clone_into(topic),
        _ => {}
    }
    child
}
