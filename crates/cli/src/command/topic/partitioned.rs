//! Topics that a gateway stores as one native topic per partition. Commands accept the name of the whole
//! topic, even while the gateway is off. A native topic of the same name takes precedence.

use std::fmt;

use phalanx_client::{Admin, Error, Place};
use phalanx_gateway::PART_MARK;
use phalanx_gateway::objects::{Role, Section, Stored};
use phalanx_host::PROTOCOLS;

use crate::args::CommonArgs;
use crate::command::connect;
use crate::terminal::output::{self, Failure, Outcome};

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
                && let Some((protocol, owner)) =
                    PROTOCOLS.owner_of(&Stored::Topic(topic.name.clone()), &topic.annotations)
                && matches!(owner.role, Role::Part(_))
                && protocol.kind(owner.kind).is_some_and(|kind| kind.section == Section::Topics)
            {
                found.system = protocol.system;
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

    /// Runs `step` on each partition. It continues after a failure, because partitions that were added later
    /// lack the subscriptions of the others.
    pub(super) async fn for_each(&self, step: impl AsyncFn(&str) -> Outcome) -> Outcome {
        let mut failed_count = 0;
        let mut exit_code = 0;
        for (_, topic) in &self.partitions {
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

    pub(super) fn note_later_partitions(&self) {
        output::note(&format!("phalanx: {self}; repeat this with --from earliest when it gets more"));
    }
}

impl fmt::Display for PartitionedTopic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let noun = if self.partitions.len() == 1 { "partition" } else { "partitions" };
        write!(f, "{} is a {} topic with {} {noun}", self.name, self.system, self.partitions.len())
    }
}

/// The name of the whole and the number, if a topic is named like a partition.
pub(super) fn split_name(topic: &str) -> Option<(&str, u32)> {
    let (whole, number) = topic.rsplit_once(PART_MARK)?;
    Some((whole, number.parse().ok()?))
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

/// Fails for a partitioned topic, because its gateway would overwrite native settings.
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
