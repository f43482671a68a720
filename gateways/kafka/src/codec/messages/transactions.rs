//! Producer ids and transactions.

use super::{TopicErrors, TopicPartitions};
use crate::codec::ErrorCode;
use crate::codec::wire::messages;

messages! {
    InitProducerIdRequest {
        transactional_id: Option<String>,
        timeout_ms: i32,
        producer_id: i64 [3..] = -1,
        epoch: i16 [3..] = -1,
    }
    InitProducerIdResponse { throttle_ms: i32, error: ErrorCode, producer_id: i64 = -1, epoch: i16 = -1 }

    AddPartitionsToTxnRequest {
        transactions: Vec<TxnPartitions> [4..],
        transactional_id: String [..4],
        producer_id: i64 [..4],
        epoch: i16 [..4],
        topics: Vec<TopicPartitions> [..4],
    }
    TxnPartitions {
        transactional_id: String,
        producer_id: i64,
        epoch: i16,
        only_verifies: bool,
        topics: Vec<TopicPartitions>,
    }
    AddPartitionsToTxnResponse {
        throttle_ms: i32,
        error: ErrorCode [4..],
        transactions: Vec<TxnErrors> [4..],
        topics: Vec<TopicErrors> [..4],
    }
    TxnErrors { transactional_id: String, topics: Vec<TopicErrors> }
    AddOffsetsToTxnRequest { transactional_id: String, producer_id: i64, epoch: i16, group: String }
    EndTxnRequest { transactional_id: String, producer_id: i64, epoch: i16, commits: bool }
    TxnResponse { throttle_ms: i32, error: ErrorCode }

    TxnOffsetCommitRequest {
        transactional_id: String,
        group: String,
        producer_id: i64,
        epoch: i16,
        generation: i32 [3..] = -1,
        member: String [3..],
        instance: Option<String> [3..],
        topics: Vec<TxnCommitTopic>,
    }
    TxnCommitTopic { name: String, partitions: Vec<TxnCommitPartition> }
    TxnCommitPartition { index: i32, offset: i64, leader_epoch: i32 [2..] = -1, metadata: String }
    TxnOffsetCommitResponse { throttle_ms: i32, topics: Vec<TopicErrors> }
}
