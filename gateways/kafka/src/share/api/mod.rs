//! The request handlers of share groups.

pub(crate) mod acknowledge;
pub(crate) mod fetch;
pub(crate) mod members;
pub(crate) mod offsets;
mod round;

use std::collections::BTreeMap;
use std::sync::Arc;

use phalanx_client::AccessAction;

use super::PartitionId;
use super::partition::SharePartition;
use super::sessions::{Partitions, SessionKey};
use crate::codec::messages::AcknowledgeTopic;
use crate::codec::{ErrorCode, Uuid};
use crate::connection::Session;
use crate::error::Refusal;
use crate::limits::SUBSCRIBED_PARTITIONS_MAX;
use crate::topics::KafkaTopic;

/// A partition that exists, and that the caller may read.
pub(super) struct Readable {
    pub(super) id: PartitionId,
    pub(super) topic: Arc<KafkaTopic>,
    pub(super) log: String,
    pub(super) partition: Arc<SharePartition>,
}

/// Checks that the caller may be a member of the group.
fn admit(session: &Session, group: &str, member: &str) -> Result<SessionKey, Refusal> {
    session.check_group(AccessAction::Receive, group, Some("kafka/group.read"))?;
    if group.trim().is_empty() || member.trim().is_empty() {
        return Err(Refusal::new(ErrorCode::InvalidRequest, "GroupId and MemberId can't be empty."));
    }
    if let Some(listing) = &session.listing {
        listing.note_group(group);
    }
    Ok(SessionKey::new(group, member))
}

/// The partitions that a request names.
fn named(session: &Session, group: &str, topics: &[AcknowledgeTopic]) -> Result<Partitions, Refusal> {
    let ids = topics
        .iter()
        .flat_map(|topic| topic.partitions.iter().map(|one| (topic.topic_id, one.partition_index)));
    if ids.clone().count() > SUBSCRIBED_PARTITIONS_MAX as usize {
        let message = format!("a member can have at most {SUBSCRIBED_PARTITIONS_MAX} partitions");
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    Ok(ids.map(|id| (id, session.gateway.share_sessions.partition(group, id))).collect())
}

async fn resolve(
    session: &Session,
    partitions: &Partitions,
) -> Vec<(PartitionId, Result<Readable, Refusal>)> {
    let mut ids: Vec<Uuid> = partitions.keys().map(|(id, _)| *id).collect();
    ids.dedup();
    let found = session.topics_by_id(&ids).await;
    let topics: BTreeMap<_, _> = ids.into_iter().zip(found).collect();
    let resolved = partitions.iter().map(|(&id, partition)| {
        let found = session.log_of(&topics[&id.0], id.1, AccessAction::Browse);
        (id, found.map(|(topic, log)| Readable { id, topic, log, partition: Arc::clone(partition) }))
    });
    resolved.collect()
}

fn by_topic<T>(
    partitions: impl IntoIterator<Item = (PartitionId, T)>,
) -> impl Iterator<Item = (Uuid, Vec<T>)> {
    let mut topics: BTreeMap<Uuid, Vec<T>> = BTreeMap::new();
    partitions.into_iter().for_each(|((id, _), one)| topics.entry(id).or_default().push(one));
    topics.into_iter()
}
