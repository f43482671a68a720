//! `InitProducerId`, `AddPartitionsToTxn`, `AddOffsetsToTxn`, `TxnOffsetCommit` and `EndTxn`.

use std::sync::Arc;

use phalanx_client::AccessAction;
use phalanx_levels::Feature;

use super::code_of;
use super::offsets::{check_offsets, set_error, topic_error};
use crate::codec::ErrorCode;
use crate::codec::messages::*;
use crate::connection::Session;
use crate::coordinator::transactions::Ending;
use crate::coordinator::{Coordinator, MemberClaim, ProducerClaim, TransactionTopicRow, new_producer_id};

/// Maps `INVALID_PRODUCER_EPOCH` to `PRODUCER_FENCED` for request versions that know that code (KIP-588).
fn tell_fenced(error: ErrorCode, is_understood: bool) -> ErrorCode {
    if is_understood && error == ErrorCode::InvalidProducerEpoch { ErrorCode::ProducerFenced } else { error }
}

/// Maps `INVALID_TXN_STATE` to `TRANSACTION_ABORTABLE` for request versions that know that code (KIP-890). It
/// lets a producer abort and continue after a write that its transaction did not cover.
pub(super) fn tell_abortable(error: ErrorCode, is_understood: bool) -> ErrorCode {
    if is_understood && error == ErrorCode::InvalidTxnState { ErrorCode::TransactionAbortable } else { error }
}

async fn coordinator_for(session: &Session, transactional_id: &str) -> Result<Arc<Coordinator>, ErrorCode> {
    session.check_transactional_id(transactional_id)?;
    session.check_id_bytes(transactional_id.len(), ErrorCode::InvalidRequest)?;
    session.gateway.coordinator().await
}

pub(crate) async fn init_producer_id(
    session: &Session,
    version: i16,
    request: InitProducerIdRequest,
) -> InitProducerIdResponse {
    let InitProducerIdRequest {
        transactional_id,
        transaction_timeout_ms: timeout_ms,
        producer_id,
        producer_epoch: epoch,
    } = request;
    let identity = async {
        let Some(id) = &transactional_id else { return Ok((new_producer_id(), 0)) };
        let coordinator = coordinator_for(session, id).await?;
        if !(1..=session.gateway.settings.transaction_max_timeout_ms).contains(&timeout_ms) {
            return Err(ErrorCode::InvalidTransactionTimeout);
        }
        let claim = ProducerClaim { id, producer_id, epoch };
        coordinator.confirm_fatal(coordinator.init_producer(&session.gateway, claim, timeout_ms).await).await
    };
    match identity.await {
        Ok((producer_id, epoch)) => {
            InitProducerIdResponse { producer_id, producer_epoch: epoch, ..Default::default() }
        }
        Err(error) => {
            InitProducerIdResponse { error_code: tell_fenced(error, version >= 4), ..Default::default() }
        }
    }
}

pub(crate) async fn add_partitions(
    session: &Session,
    version: i16,
    request: AddPartitionsToTxnRequest,
) -> AddPartitionsToTxnResponse {
    let AddPartitionsToTxnRequest {
        transactions,
        v3_and_below_transactional_id: transactional_id,
        v3_and_below_producer_id: producer_id,
        v3_and_below_producer_epoch: epoch,
        v3_and_below_topics: topics,
    } = request;
    let mut response = AddPartitionsToTxnResponse::default();
    if version < 4 {
        let only = AddPartitionsToTxnTransaction {
            transactional_id,
            producer_id,
            producer_epoch: epoch,
            verify_only: false,
            topics,
        };
        response.results_by_topic_v3_and_below = add_to_one(session, version, only).await.topic_results;
    }
    for transaction in transactions {
        response.results_by_transaction.push(add_to_one(session, version, transaction).await);
    }
    response
}

async fn add_to_one(
    session: &Session,
    version: i16,
    request: AddPartitionsToTxnTransaction,
) -> AddPartitionsToTxnResult {
    let mut topics = Vec::new();
    let mut added = Vec::new();
    for TopicPartitions { name, partitions } in request.topics {
        let topic = session.topic(&name).await;
        let is_native = topic.as_ref().is_ok_and(|topic| topic.is_native);
        added.push(TransactionTopicRow { name: name.clone(), is_native, partitions: partitions.clone() });
        let check = |index| {
            let error = code_of(session.log_of(&topic, index, AccessAction::Send).map_err(topic_error));
            PartitionResult { partition_index: index, error_code: error }
        };
        topics.push(TopicResult { partitions: partitions.into_iter().map(check).collect(), name });
    }
    let claim = ProducerClaim {
        id: &request.transactional_id,
        producer_id: request.producer_id,
        epoch: request.producer_epoch,
    };
    let has_errors =
        topics.iter().flat_map(|topic| &topic.partitions).any(|one| one.error_code != ErrorCode::None);
    let outcome = if has_errors {
        Err(ErrorCode::OperationNotAttempted)
    } else if request.verify_only {
        verify(session, version, claim, &mut topics).await
    } else {
        begin(session, claim, &added).await
    };
    set_error(&mut topics, outcome.map_err(|error| tell_fenced(error, version >= 2)));
    AddPartitionsToTxnResult { transactional_id: request.transactional_id, topic_results: topics }
}

/// Sets an error on each partition that is not part of the open transaction.
async fn verify(
    session: &Session,
    version: i16,
    claim: ProducerClaim<'_>,
    topics: &mut [TopicResult],
) -> Result<(), ErrorCode> {
    let coordinator = coordinator_for(session, claim.id).await?;
    for TopicResult { name, partitions } in topics {
        for one in partitions {
            let topic = TransactionTopicRow {
                name: name.clone(),
                is_native: false,
                partitions: vec![one.partition_index],
            };
            let error = code_of(coordinator.verify(claim, &[topic]).await);
            one.error_code = tell_abortable(tell_fenced(error, true), version >= 5);
        }
    }
    Ok(())
}

pub(crate) async fn add_offsets(
    session: &Session,
    version: i16,
    request: AddOffsetsToTxnRequest,
) -> EndTxnResponse {
    let claim = ProducerClaim {
        id: &request.transactional_id,
        producer_id: request.producer_id,
        epoch: request.producer_epoch,
    };
    let added = async {
        session.check_group(AccessAction::Receive, &request.group_id, Some("kafka/group.read"))?;
        begin(session, claim, &[]).await
    };
    EndTxnResponse { error_code: tell_fenced(code_of(added.await), version >= 2), ..Default::default() }
}

async fn begin(
    session: &Session,
    claim: ProducerClaim<'_>,
    topics: &[TransactionTopicRow],
) -> Result<(), ErrorCode> {
    let coordinator = coordinator_for(session, claim.id).await?;
    let begun = coordinator.begin_transaction(&session.gateway, claim, topics, session.number).await;
    coordinator.confirm_fatal(begun).await.map(drop)
}

pub(crate) async fn commit_offsets(
    session: &Session,
    version: i16,
    request: TxnOffsetCommitRequest,
) -> TxnOffsetCommitResponse {
    let TxnOffsetCommitRequest {
        transactional_id,
        group_id: group,
        producer_id,
        producer_epoch: epoch,
        generation_id_or_member_epoch: generation,
        member_id: member,
        group_instance_id: instance,
        topics,
    } = request;
    let as_commit = |TxnOffsetCommitRequestTopic { name, partitions }| {
        let partitions = partitions.into_iter().map(
            |TxnOffsetCommitRequestPartition {
                 partition_index: index,
                 committed_offset: offset,
                 committed_leader_epoch: leader_epoch,
                 committed_metadata: metadata,
             }| {
                OffsetCommitRequestPartition {
                    partition_index: index,
                    committed_offset: offset,
                    committed_leader_epoch: leader_epoch,
                    committed_metadata: metadata,
                    ..Default::default()
                }
            },
        );
        OffsetCommitRequestTopic { name, partitions: partitions.collect() }
    };
    let (rows, mut topics) =
        check_offsets(session, &group, topics.into_iter().map(as_commit).collect(), None).await;
    let added = async {
        let coordinator = coordinator_for(session, &transactional_id).await?;
        let producer = ProducerClaim { id: &transactional_id, producer_id, epoch };
        let member = MemberClaim { member: &member, instance: instance.as_deref(), generation };
        session.check_group(AccessAction::Receive, &group, Some("kafka/group.read"))?;
        // This version comes without `AddOffsetsToTxn` (KIP-890).
        if version >= 5
            && coordinator.verify(producer, &[]).await.is_err()
            && session.gateway.features.has(Feature::Markers)
        {
            begin(session, producer, &[]).await?;
        }
        coordinator.confirm_fatal(coordinator.add_offsets(producer, &group, member, rows)).await?;
        coordinator.note_refused(&group, &topics);
        coordinator.flush().await
    };
    let outcome = added.await.map_err(|error| tell_abortable(error, version >= 4));
    set_error(&mut topics, outcome);
    TxnOffsetCommitResponse { topics, ..Default::default() }
}

/// `EndTxn`. Returns `None` if the request is a delayed one for an earlier transaction.
pub(crate) async fn end(session: &Session, version: i16, request: EndTxnRequest) -> Option<EndTxnResponse> {
    let claim = ProducerClaim {
        id: &request.transactional_id,
        producer_id: request.producer_id,
        epoch: request.producer_epoch,
    };
    let ended = async {
        let coordinator = coordinator_for(session, claim.id).await?;
        let ending =
            Ending { commits: request.committed, raises_epoch: version >= 5, connection: session.number };
        let ended = coordinator.end_transaction(&session.gateway, claim, ending).await;
        coordinator.confirm_fatal(ended).await
    };
    match ended.await {
        Ok(next) => next.map(|(producer_id, epoch)| EndTxnResponse {
            producer_id,
            producer_epoch: epoch,
            ..Default::default()
        }),
        Err(error) => {
            Some(EndTxnResponse { error_code: tell_fenced(error, version >= 2), ..Default::default() })
        }
    }
}
