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
    TxnResponse { throttle_ms: i32, error: ErrorCode, producer_id: i64 [5..] = -1, epoch: i16 [5..] = -1 }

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

    WriteTxnMarkersRequest { markers: Vec<TxnMarker> }
    TxnMarker {
        producer_id: i64,
        epoch: i16,
        commits: bool,
        topics: Vec<TopicPartitions>,
        coordinator_epoch: i32,
        transaction_version: i8 [2..],
    }
    WriteTxnMarkersResponse { markers: Vec<TxnMarkerErrors> }
    TxnMarkerErrors { producer_id: i64, topics: Vec<TopicErrors> }

    DescribeProducersRequest { topics: Vec<TopicPartitions> }
    DescribeProducersResponse { throttle_ms: i32, topics: Vec<TopicProducers> }
    TopicProducers { name: String, partitions: Vec<PartitionProducers> }
    PartitionProducers {
        index: i32,
        error: ErrorCode,
        message: Option<String>,
        producers: Vec<ActiveProducer>,
    }
    ActiveProducer {
        producer_id: i64,
        epoch: i32,
        last_sequence: i32,
        last_time_ms: i64,
        coordinator_epoch: i32,
        transaction_start_offset: i64,
    }

    DescribeTransactionsRequest { transactional_ids: Vec<String> }
    DescribeTransactionsResponse { throttle_ms: i32, transactions: Vec<DescribedTransaction> }
    DescribedTransaction {
        error: ErrorCode,
        transactional_id: String,
        state: String,
        timeout_ms: i32,
        start_time_ms: i64,
        producer_id: i64,
        epoch: i16,
        topics: Vec<TopicPartitions>,
    }

    ListTransactionsRequest {
        states: Vec<String>,
        producer_ids: Vec<i64>,
        duration_ms: i64 [1..] = -1,
        pattern: Option<String> [2..],
    }
    ListTransactionsResponse {
        throttle_ms: i32,
        error: ErrorCode,
        unknown_states: Vec<String>,
        transactions: Vec<ListedTransaction>,
    }
    ListedTransaction { transactional_id: String, producer_id: i64, state: String }
}
