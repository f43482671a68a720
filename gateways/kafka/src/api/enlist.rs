//! Makes sure that the coordinator knows the partitions of a transactional `Produce`. Otherwise no marker
//! would come, and their readers would wait for ever.

use std::collections::HashSet;

use phalanx_client::AccessAction;
use phalanx_kafka_records::{ProducerStamp, RecordBatch};

use super::transactions::tell_abortable;
use crate::codec::ErrorCode;
use crate::codec::messages::ProduceTopic;
use crate::connection::Session;
use crate::coordinator::TransactionTopicRow;
use crate::coordinator::transactions::peers::{self, PeerQuestion};
use crate::error::Refusal;
use crate::feature_level::MARKERS_LEVEL;

/// The transaction that the batches of a request belong to.
pub(super) struct RequestTransaction {
    pub(super) id: String,
    pub(super) stamp: ProducerStamp,
    /// 0: it is staged.
    pub(super) number: u64,
    /// The partitions that it may write to.
    pub(super) logs: HashSet<String>,
}

pub(super) async fn enlist(
    session: &Session,
    version: i16,
    id: &str,
    produced: &[ProduceTopic],
) -> Result<RequestTransaction, Refusal> {
    session.check_transactional_id(id)?;
    let mut first_stamp = None;
    let mut logs = HashSet::new();
    let mut topics = Vec::new();
    for ProduceTopic { name, partitions } in produced {
        let topic = session.topic(name).await;
        let mut row = TransactionTopicRow { name: name.clone(), ..Default::default() };
        for partition in partitions {
            if let Ok((topic, log)) = session.led_log_of(&topic, partition.index, AccessAction::Send)
                && let Ok(batch) = RecordBatch::split_from(&mut partition.records.clone())
                && let Some(stamp) = batch.producer().filter(|stamp| stamp.is_transactional)
            {
                first_stamp.get_or_insert(stamp);
                logs.insert(log);
                row.is_native = topic.is_native;
                row.partitions.push(partition.index);
            }
        }
        topics.extend((!row.partitions.is_empty()).then_some(row));
    }
    let stamp = first_stamp.ok_or(ErrorCode::NotEnoughReplicas)?;
    let question = PeerQuestion {
        transactional_id: id.to_owned(),
        producer_id: stamp.id,
        epoch: stamp.epoch.into(),
        topics,
        // This version comes without `AddPartitionsToTxn` (KIP-890).
        adds: version >= 12,
        aborts_in: None,
        gaps: Vec::new(),
        topic_to_delete: None,
    };
    let level = &session.gateway.level;
    // Another broker may just have told the client of the upgrade. A batch that was staged without its
    // partition being added would be left out of the commit.
    let has_markers = if question.adds {
        level.has_reached(MARKERS_LEVEL).await.map_err(|_| ErrorCode::NotEnoughReplicas)?
    } else {
        level.is_at_least(MARKERS_LEVEL).await
    };
    let mut number = 0;
    if has_markers {
        number = peers::ask(&session.gateway, &question).await.map_err(|error| refusal(error, version))?;
    }
    Ok(RequestTransaction { id: question.transactional_id, stamp, number, logs })
}

fn refusal(error: ErrorCode, version: i16) -> Refusal {
    let message = match error {
        ErrorCode::InvalidTxnState => "the partition was not added to an open transaction",
        ErrorCode::InvalidProducerEpoch => "the producer was replaced, or its transaction timed out",
        ErrorCode::InvalidProducerIdMapping => "the transactional id has expired, or has another producer",
        ErrorCode::PolicyViolation => "the transaction has too many partitions",
        // Producers retry this code, and not those about coordinators.
        _ => {
            return Refusal::new(
                ErrorCode::NotEnoughReplicas,
                format!("the coordinator said {}", error.name()),
            );
        }
    };
    Refusal::new(tell_abortable(error, version >= 11), message)
}
