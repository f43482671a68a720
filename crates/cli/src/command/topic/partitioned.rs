//! Topics that a gateway stores as one native topic per partition. Commands accept the name of the whole
//! topic, even while the gateway is off. A native topic of the same name takes precedence.

use std::fmt;
use std::time::Duration;

use phalanx_client::{Admin, Annotations, Error, Place};
use phalanx_gateway::PART_MARK;
use phalanx_gateway::objects::{Role, Section, Stored};
use phalanx_host::PROTOCOLS;
use phalanx_operator::whole_topics::Coverage;

use crate::args::CommonArgs;
use crate::command::connect;
use crate::terminal::output::{self, Failure, Outcome};

/// Pause between two looks for an added partition.
const GROWTH_PAUSE: Duration = Duration::from_secs(1);

/// A gateway's topic with at least one partition.
pub(super) struct PartitionedTopic {
    name: String,
    system: &'static str,
    /// The number and the native topic of each partition, in order.
    pub(super) partitions: Vec<(u32, String)>,
}

impl PartitionedTopic {
    /// Finds the partitions in the list of all topics.
    pub(super) async fn find(admin: &Admin, name: &str) -> Result<Option<Self>, Error> {
        let topics = match admin.list_topics().await {
            Err(Error::Denied { .. }) => return Ok(None),
            topics => topics?,
        };
        let mut found = Self { name: name.to_owned(), system: "", partitions: Vec::new() };
        for topic in topics {
            if topic.name == name {
                return Ok(None);
            }
            if let Some((_, number)) = split_name(&topic.name).filter(|(whole, _)| *whole == name)
                && let Some(system) = system_of_partition(&topic.name, &topic.annotations)
            {
                found.system = system;
                found.partitions.push((number, topic.name));
            }
        }
        found.partitions.sort_unstable();
        Ok(Some(found).filter(|found| !found.partitions.is_empty()))
    }

    /// Like [`Self::find`], but only if the `failure` of a call suggests that `name` is not a native topic. A
    /// queue may have that name, and access rules may cover only the partitions.
    pub(super) async fn find_after(
        admin: &Admin,
        name: &str,
        failure: Option<Error>,
    ) -> Result<Option<Self>, Error> {
        match failure {
            None => Ok(None),
            Some(Error::QueueNotFound { .. } | Error::Invalid { .. } | Error::Denied { .. }) => {
                Self::find(admin, name).await
            }
            Some(error) => Err(error),
        }
    }

    /// Like [`Self::find`], but only if the catalog has no native topic of this name. Needs no shard.
    pub(super) async fn find_unless_native(admin: &Admin, name: &str) -> Result<Option<Self>, Error> {
        if name.is_empty() {
            return Ok(None);
        }
        Self::find_after(admin, name, admin.list_bindings(name).await.err()).await
    }

    /// The error for an operation that only makes sense on a single partition.
    pub(super) fn needs_partition(&self, why: &str) -> Failure {
        Failure::new(format!("{self}, and {why}: name a partition, such as '{}'", self.partitions[0].1))
    }

    pub(super) fn check_place(&self, place: Option<&Place>) -> Outcome {
        match place {
            Some(Place::Sequence(_)) => Err(self.needs_partition("each has its own sequences")),
            _ => Ok(()),
        }
    }

    /// Runs `step` on each partition, and continues after a failure.
    ///
    /// It also runs on the partitions that are added meanwhile, since their gateway may have copied from the
    /// others too early. With `existing`, it skips those to which that has not been copied yet.
    pub(super) async fn for_each(
        &mut self,
        admin: &Admin,
        existing: Option<&str>,
        mut step: impl AsyncFnMut(&str) -> Outcome,
    ) -> Outcome {
        let mut failed_count = 0;
        let mut exit_code = 0;
        let listed_count = self.partitions.len();
        let mut done_count = 0;
        while done_count < self.partitions.len() || self.find_added(admin).await? {
            let (_, topic) = &self.partitions[done_count];
            done_count += 1;
            if done_count > listed_count && existing.is_some() && !has_child(admin, topic, existing).await? {
                continue;
            }
            if let Err(failure) = step(topic).await {
                output::note(&format!("phalanx: {topic}: {}", failure.message));
                failed_count += 1;
                exit_code = failure.exit_code.max(exit_code);
            }
        }
        if failed_count == 0 {
            return Ok(());
        }
        Err(Failure { exit_code, ..Failure::new(format!("{self}, and this failed in {failed_count}")) })
    }

    /// Waits until the topic has one more partition, and returns its number and its native topic.
    pub(super) async fn next_partition(&mut self, admin: &Admin) -> (u32, String) {
        loop {
            // The caller goes on reading the others, and so notices a lasting failure.
            if let Ok(true) = self.find_added(admin).await {
                return self.partitions[self.partitions.len() - 1].clone();
            }
            tokio::time::sleep(GROWTH_PAUSE).await;
        }
    }

    /// Adds the partition after the last one, if there is one by now.
    async fn find_added(&mut self, admin: &Admin) -> Result<bool, Error> {
        let number = self.partitions.last().map_or(0, |(number, _)| number + 1);
        let log = format!("{}{PART_MARK}{number}", self.name);
        let annotations = match admin.topic_info(&log).await {
            Err(Error::QueueNotFound { .. } | Error::Invalid { .. } | Error::Denied { .. }) => {
                return Ok(false);
            }
            info => info?.topic.annotations,
        };
        let is_partition = system_of_partition(&log, &annotations).is_some();
        self.partitions.extend(is_partition.then_some((number, log)));
        Ok(is_partition)
    }
}

impl fmt::Display for PartitionedTopic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let noun = if self.partitions.len() == 1 { "partition" } else { "partitions" };
        write!(f, "{} is a {} topic with {} {noun}", self.name, self.system, self.partitions.len())
    }
}

/// The name of the whole and the number, if a topic is named like a partition.
pub fn split_name(topic: &str) -> Option<(&str, u32)> {
    let (whole, number) = topic.rsplit_once(PART_MARK)?;
    Some((whole, number.parse().ok()?))
}

/// The system whose topic has this partition. `None` for any other topic.
pub fn system_of_partition(topic: &str, annotations: &Annotations) -> Option<&'static str> {
    let (protocol, owner) = PROTOCOLS.owner_of(&Stored::Topic(topic.to_owned()), annotations)?;
    let is_of_topic = protocol.kind(owner.kind).is_some_and(|kind| kind.section == Section::Topics);
    (is_of_topic && matches!(owner.role, Role::Part(_))).then_some(protocol.system)
}

/// Whether a topic has a binding or subscription of this name.
pub(super) async fn has_child(admin: &Admin, topic: &str, name: Option<&str>) -> Result<bool, Error> {
    let Some(name) = name else { return Ok(false) };
    match admin.kind_of(&format!("{topic}/{name}")).await {
        Err(Error::QueueNotFound { .. } | Error::Invalid { .. } | Error::Denied { .. }) => Ok(false),
        found => found.map(|_| true),
    }
}

/// Prints what a check of a replay has found.
pub(super) fn note_replay(warning: Option<String>) {
    if let Some(warning) = warning {
        output::note(&format!("phalanx: {warning}"));
    }
}

/// The annotations with which `create` makes a binding or subscription, or finds the `existing` one again.
pub(super) fn annotations_to_create(
    given: Annotations,
    coverage: Option<Coverage>,
    existing: Option<&Annotations>,
) -> Annotations {
    let coverage = match existing {
        None => coverage,
        // A creation without annotations accepts any.
        Some(existing) => Coverage::of(existing).filter(|_| !given.is_empty()),
    };
    match coverage {
        Some(coverage) => coverage.added_to(given),
        None => given,
    }
}

/// The annotations that make an existing binding or subscription one of the whole topic, if it is not yet.
pub(super) fn annotations_to_widen(coverage: Option<Coverage>, current: &Annotations) -> Option<Annotations> {
    let whole =
        coverage.filter(|wanted| *wanted == Coverage::WholeTopic && Coverage::of(current) != coverage)?;
    Some(whole.added_to(current.clone()))
}

/// Fails if a partitioned topic already has this name.
pub(super) async fn check_name_is_free(admin: &Admin, name: &str) -> Outcome {
    match PartitionedTopic::find(admin, name).await? {
        Some(topic) => Err(Failure::new(format!(
            "{topic}, whose clients would not see a second one: choose another name"
        ))),
        None => Ok(()),
    }
}

/// Fails for a partitioned topic, because its settings follow from those that its clients give it.
pub(super) async fn check_has_native_settings(admin: &Admin, name: &str) -> Outcome {
    match PartitionedTopic::find_unless_native(admin, name).await? {
        Some(topic) => Err(Failure::new(format!(
            "{topic}: change it with a client of {}, or with `phalanx export` and `phalanx apply`",
            topic.system
        ))),
        None => Ok(()),
    }
}

/// Replaces the advice to create a queue or a topic, if its name is that of a partitioned topic.
pub async fn explain(failure: Failure, common: &CommonArgs) -> Failure {
    let Some(name) = &failure.missing_name else { return failure };
    let Ok(client) = connect(common).await else { return failure };
    let (whole, subscription) = name.split_at(name.find('/').unwrap_or(name.len()));
    let whole = split_name(whole).map_or(whole, |(whole, _)| whole);
    let Ok(Some(topic)) = PartitionedTopic::find(&client.admin(), whole).await else { return failure };
    let (_, first) = &topic.partitions[0];
    Failure::new(if subscription.is_empty() {
        format!(
            "{topic}: `phalanx topic read {whole}` reads it; sends go to one, such as '{first}', and \
             `phalanx object run topic {whole} send body=TEXT key=KEY` chooses it by the key"
        )
    } else {
        format!("there is no queue {name}: {topic}, whose queues `phalanx subscription list {whole}` names")
    })
}
