//! `ShareAcknowledge`, and the acknowledgements that are piggybacked on a `ShareFetch`.

use std::collections::BTreeMap;

use super::{admit, by_topic, named, resolve};
use crate::api::in_order;
use crate::codec::ErrorCode;
use crate::codec::messages::*;
use crate::connection::Session;
use crate::error::Refusal;
use crate::share::sessions::{CLOSING_EPOCH, OPENING_EPOCH, Partitions, SessionKey};
use crate::share::settle::check_batches;
use crate::share::{PartitionId, in_time};

pub(crate) async fn acknowledge(
    session: &Session,
    request: ShareAcknowledgeRequest,
) -> ShareAcknowledgeResponse {
    let ShareAcknowledgeRequest {
        group_id: group,
        member_id: member,
        share_session_epoch: session_epoch,
        is_renew_ack,
        topics,
    } = request;
    let answered = async {
        let key = admit(session, &group, &member)?;
        if session_epoch == OPENING_EPOCH {
            return Err(ErrorCode::InvalidShareSessionEpoch.into());
        }
        let partitions = named(session, &group, &topics)?;
        let sessions = &session.gateway.share_sessions;
        let share = sessions.advance(&key, session_epoch, session.number, &Partitions::new(), &[])?;
        let outcomes = settle_all(session, &key, &partitions, topics, is_renew_ack).await;
        if session_epoch == CLOSING_EPOCH {
            release_all(session, &key, &share.partitions).await;
        }
        let acked = outcomes.into_iter().map(|(id, outcome)| {
            let (error_code, error_message) = Refusal::split(outcome);
            (
                id,
                ShareAcknowledgePartitionData {
                    partition_index: id.1,
                    error_code,
                    error_message,
                    ..Default::default()
                },
            )
        });
        Ok(ShareAcknowledgeResponse {
            acquisition_lock_timeout_ms: session.gateway.group_configs.get(&group).lock_duration.as_millis()
                as i32,
            responses: by_topic(acked)
                .map(|(id, partitions)| ShareAcknowledgeTopicResponse { topic_id: id, partitions })
                .collect(),
            ..Default::default()
        })
    };
    answered.await.unwrap_or_else(|Refusal { code, message }| ShareAcknowledgeResponse {
        error_code: code,
        error_message: message,
        ..Default::default()
    })
}

/// Applies the acknowledgements in `topics`, and returns an outcome for each of their `partitions`.
pub(super) async fn settle_all(
    session: &Session,
    key: &SessionKey,
    partitions: &Partitions,
    topics: Vec<AcknowledgeTopic>,
    may_renew: bool,
) -> Vec<(PartitionId, Result<(), Refusal>)> {
    let mut acks: BTreeMap<PartitionId, Vec<AcknowledgementBatch>> = BTreeMap::new();
    for topic in topics {
        for AcknowledgePartition { partition_index: index, acknowledgement_batches: batches } in
            topic.partitions
        {
            acks.entry((topic.topic_id, index)).or_default().extend(batches);
        }
    }
    let config = &session.gateway.group_configs.get(&key.group);
    let settles = resolve(session, partitions).await.into_iter().map(|(id, readable)| {
        let batches = acks.remove(&id).unwrap_or_default();
        let settled = async move {
            if batches.is_empty() {
                return Ok(());
            }
            check_batches(&batches, may_renew)?;
            in_time(readable?.partition.acknowledge(key.holder, &batches, config)).await
        };
        async move { (id, settled.await) }
    });
    in_order(settles).await
}

/// Releases the records that a member holds when it closes its session. If that fails, its locks expire.
pub(super) async fn release_all(session: &Session, key: &SessionKey, partitions: &Partitions) {
    let releases = resolve(session, partitions).await.into_iter().map(|(_, readable)| async move {
        let partition = readable?.partition;
        in_time(partition.read_leases()).await?;
        in_time(partition.release_all(key.holder)).await
    });
    in_order(releases).await;
}
