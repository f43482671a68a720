//! Ranks problems by how urgently they need an operator. The console's overview and `phalanx check queues`
//! share this order.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use phalanx_client::{
    Admin, Error, QueueCondition, QueueFilter, QueueOrder, QueueStats, QueueStatsPage, QueueStatsQuery,
    QueueStatsReader,
};
use phalanx_objects::{Object, Severity, Value};

use crate::cluster::ClusterTrouble;

/// Maximum number of rows in each read of [`queues_in_trouble`].
const QUEUE_ROWS_MAX: u32 = 200;

/// How severe a problem is, in increasing order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Rank {
    /// Nothing is wrong.
    Well,
    /// Dead letters wait for a decision.
    DeadLetters,
    /// Parked messages wait for a decision.
    Parked,
    /// Messages wait, and nobody consumes.
    Idle,
    /// Consumers make no progress.
    Stalled,
    /// Consumers fall further behind.
    GrowingLag,
    /// Sends are rejected, or soon will be.
    NearlyFull,
    /// A node serves, but needs attention.
    NodeWarning,
    /// A node does not respond.
    NodeDown,
    /// A node's problem affects clients, or its data is wrong.
    NodeCritical,
    /// Shards are not served.
    NoQuorum,
}

impl Rank {
    /// The rank of a cluster problem. It is above that of any queue problem, which may be just a consequence.
    #[must_use]
    pub fn of_cluster(trouble: &ClusterTrouble) -> Self {
        match trouble {
            ClusterTrouble::NotServed { .. } => Self::NoQuorum,
            ClusterTrouble::NodeSilent { .. } | ClusterTrouble::NoReport { .. } => Self::NodeDown,
            _ if trouble.is_critical() => Self::NodeCritical,
            _ => Self::NodeWarning,
        }
    }

    /// The rank of a queue or subscription.
    #[must_use]
    pub fn of_queue(condition: QueueCondition) -> Self {
        match condition {
            QueueCondition::Well => Self::Well,
            QueueCondition::DeadLetters => Self::DeadLetters,
            QueueCondition::Parked => Self::Parked,
            QueueCondition::NoConsumer => Self::Idle,
            QueueCondition::FallingBehind => Self::GrowingLag,
            QueueCondition::NearlyFull => Self::NearlyFull,
            _ => Self::Stalled,
        }
    }

    /// The rank of a gateway's object.
    #[must_use]
    pub fn of_object(harm: Severity) -> Self {
        match harm {
            Severity::Idle => Self::Idle,
            Severity::Stalled => Self::Stalled,
            Severity::GrowingLag => Self::GrowingLag,
        }
    }
}

/// The queue or object that has a problem.
#[derive(Clone, Debug)]
pub enum Subject {
    /// A native queue or subscription.
    Queue(QueueStats),
    /// An object of a gateway.
    Object(Object),
}

impl Subject {
    fn backlog(&self) -> u64 {
        match self {
            Self::Queue(queue) => queue.waiting,
            Self::Object(object) => match object.field("lag").or(object.field("waiting")) {
                Some(Value::Count(count)) => *count,
                _ => 0,
            },
        }
    }
}

/// One line of a [`HealthReport`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct RankedProblem {
    /// Severity of the problem.
    pub rank: Rank,
    /// Namespace of the subject.
    pub namespace: String,
    /// The queue or object that has the problem.
    pub subject: Subject,
}

/// The queues and objects that are in trouble, in any number of namespaces.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct HealthReport {
    /// The problems; the worst first after [`Self::ranked`].
    pub problems: Vec<RankedProblem>,
    /// Number of further queues in trouble that were counted but not read.
    pub omitted: u64,
    /// Clauses that describe what could not be read. If there are any, the report cannot claim that all is
    /// well.
    pub gaps: Vec<String>,
}

impl HealthReport {
    /// Adds a page of [`queues_in_trouble`]. Its missing shards are left to the caller.
    pub fn add_queues(&mut self, namespace: &str, page: &QueueStatsPage) {
        self.omitted += page.matching.saturating_sub(page.queues.len() as u64);
        self.problems.extend(page.queues.iter().map(|queue| RankedProblem {
            rank: Rank::of_queue(queue.condition),
            namespace: namespace.to_owned(),
            subject: Subject::Queue(queue.clone()),
        }));
    }

    /// Adds the `objects` that have a problem.
    pub fn add_objects(&mut self, objects: Vec<Object>) {
        self.problems.extend(objects.into_iter().filter_map(|object| {
            Some(RankedProblem {
                rank: Rank::of_object(object.trouble.as_ref()?.harm),
                namespace: object.id.namespace.clone(),
                subject: Subject::Object(object),
            })
        }));
    }

    /// Sorts the worst problems first. Ties are broken by the larger backlog.
    #[must_use]
    pub fn ranked(mut self) -> Self {
        self.problems.sort_by_key(|problem| Reverse((problem.rank, problem.subject.backlog())));
        self.gaps.sort();
        self.gaps.dedup();
        self
    }
}

/// Reads the worst queues of the namespace among those that `names` selects.
///
/// # Errors
/// The errors of [`QueueStatsReader::read`].
pub async fn queues_in_trouble(
    reader: &QueueStatsReader,
    admin: &Admin,
    names: &QueueStatsQuery,
) -> Result<QueueStatsPage, Error> {
    let mut query = names.clone();
    query.filter = QueueFilter::InTrouble;
    query.order = QueueOrder::Condition;
    query.limit = QUEUE_ROWS_MAX;
    let mut page = reader.read(admin, &query).await?;
    if page.matching > page.queues.len() as u64 {
        // Nodes sort idle queues before stalled and slow ones, which may therefore be cut off. Those have
        // consumers, so a second read by consumer count finds them.
        query.order = QueueOrder::Consumers;
        let known: BTreeSet<u64> = page.queues.iter().map(|queue| queue.uid).collect();
        let consumed = reader.read(admin, &query).await?.queues;
        page.queues.extend(consumed.into_iter().filter(|queue| !known.contains(&queue.uid)));
    }
    Ok(page)
}

#[cfg(test)]
mod tests {
    use phalanx_objects::{ObjectId, Problem};

    use super::*;

    #[test]
    fn a_dead_node_ranks_below_a_lost_quorum_and_above_any_queue() {
        let dead = Rank::of_cluster(&ClusterTrouble::NodeSilent { node: 3 });
        assert!(Rank::of_cluster(&ClusterTrouble::NotServed { groups: vec![1] }) > dead);
        assert!(dead > Rank::of_queue(QueueCondition::NearlyFull));
    }

    #[test]
    fn growing_lag_and_stalled_queues_come_before_idle_ones_of_any_size() {
        let mut survey = HealthReport::default();
        for (namespace, condition, waiting) in [
            ("idle", QueueCondition::NoConsumer, 5),
            ("idle and long", QueueCondition::NoConsumer, 9_000),
            ("stalled", QueueCondition::Stalled, 1),
        ] {
            let mut page = QueueStatsPage::default();
            page.queues.push(QueueStats::default());
            page.queues[0].condition = condition;
            page.queues[0].waiting = waiting;
            survey.add_queues(namespace, &page);
        }
        let group = Object::new(ObjectId::new("log", "group", "lagging", "g"));
        survey
            .add_objects(vec![group.clone(), group.with_trouble(Problem::new(Severity::GrowingLag, "lags"))]);
        let order: Vec<_> = survey.ranked().problems.into_iter().map(|problem| problem.namespace).collect();
        assert_eq!(order, ["lagging", "stalled", "idle and long", "idle"]);
    }
}
