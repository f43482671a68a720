//! Finds the queues that gateways use for dead letters. Nodes only know the dead-letter targets that are
//! named in queue settings. Snapshots are found too: they also hold messages and need no consumer, which
//! nodes do not know either.

use std::collections::BTreeSet;

use phalanx_client::{Client, QueueCondition, QueueStats, QueueStatsPage};
use phalanx_gateway::Protocols;
use phalanx_gateway::inspect::DEAD_LETTER_QUEUE_KIND;
use phalanx_gateway::objects::{ObjectError, Objects, Query, Stored};

/// Maximum number of queues that are listed for one protocol in one namespace.
const QUEUES_MAX: usize = 10_000;
/// The kind of objects that only save a backlog.
const SNAPSHOT_KIND: &str = "snapshot";

/// The dead-letter queues of one namespace that only gateways know.
#[derive(Clone, Debug, Default)]
pub struct DeadLetterQueues {
    /// Names of the dead-letter queues.
    pub names: BTreeSet<String>,
    /// Reasons why some queues may be missing.
    pub gaps: Vec<String>,
    /// The subscriptions that store snapshots.
    pub snapshots: BTreeSet<String>,
}

/// Asks the gateways about the namespace of `client`.
pub async fn dead_letter_queues(client: &Client, protocols: Protocols) -> DeadLetterQueues {
    let objects = Objects::new(client.clone());
    let mut found = DeadLetterQueues::default();
    let kinds: Vec<_> =
        protocols.0.iter().flat_map(|one| [(one, DEAD_LETTER_QUEUE_KIND), (one, SNAPSHOT_KIND)]).collect();
    for (protocol, kind) in kinds {
        if protocol.kind(kind).is_none() {
            continue;
        }
        let query = Query::new(kind).with_namespace(client.namespace());
        match objects.list_all(protocol.name, &query, QUEUES_MAX).await {
            Ok(page) => {
                for stored in page.objects.into_iter().flat_map(|object| object.stored) {
                    if kind == SNAPSHOT_KIND {
                        found.snapshots.insert(stored.name().to_owned());
                    } else if let Stored::Queue(name) = stored {
                        found.names.insert(name);
                    }
                }
                found.gaps.extend(page.gaps);
                found
                    .gaps
                    .extend(page.next.map(|_| format!("{} has more than {QUEUES_MAX}", protocol.system)));
            }
            Err(ObjectError::NotServed(_) | ObjectError::NotFound(_) | ObjectError::Denied(_)) => {}
            // A failure to list snapshots hides no dead letters.
            Err(_) if kind == SNAPSHOT_KIND => {}
            Err(error) => found.gaps.push(format!("{}: {error}", protocol.system)),
        }
    }
    found
}

impl DeadLetterQueues {
    /// Whether a gateway sends dead letters to this queue.
    #[must_use]
    pub fn contains(&self, name: &str) -> bool {
        self.names.contains(name)
    }

    /// Corrects the statistics of a queue: a gateway's dead-letter queue gets the flag and condition that a
    /// node gives to a dead-letter target, and a snapshot is healthy without a consumer.
    pub fn mark(&self, queue: &mut QueueStats) {
        if queue.condition == QueueCondition::NoConsumer && self.snapshots.contains(&queue.name) {
            queue.condition = QueueCondition::Well;
        }
        if !self.contains(&queue.name) {
            return;
        }
        queue.is_dead_letter_target = true;
        if matches!(queue.condition, QueueCondition::Well | QueueCondition::NoConsumer)
            && queue.waiting + queue.delayed > 0
        {
            queue.condition = if queue.parked > queue.deferred {
                QueueCondition::Parked
            } else {
                QueueCondition::DeadLetters
            };
        }
    }
}

/// Removes the queues that are healthy after [`DeadLetterQueues::mark`] from a page of queues in trouble.
pub fn keep_troubled(page: &mut QueueStatsPage) {
    let well = page.queues.extract_if(.., |queue| queue.condition == QueueCondition::Well).count();
    page.matching = page.matching.saturating_sub(well as u64);
}
