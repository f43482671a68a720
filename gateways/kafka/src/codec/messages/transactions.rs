//! Producer ids and transactions.

use super::{TopicPartitions, TopicResult};
use crate::codec::ErrorCode;
use crate::codec::wire::messages;

messages! {
    InitProducerIdRequest {
        transactional_id: Option<String>,
        transaction_timeout_ms: i32,
        producer_id: i64 [3..] = -1,
        producer_epoch: i16 [3..] = -1,
    }
    InitProducerIdResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        producer_id: i64 = -1,
        producer_epoch: i16 = -1,
    }

    AddPartitionsToTxnRequest {
        transactions: Vec<AddPartitionsToTxnTransaction> [4..],
        v3_and_below_transactional_id: String [..4],
        v3_and_below_producer_id: i64 [..4],
        v3_and_below_producer_epoch: i16 [..4],
        v3_and_below_topics: Vec<TopicPartitions> [..4],
    }
    AddPartitionsToTxnTransaction {
        transactional_id: String,
        producer_id: i64,
        producer_epoch: i16,
        verify_only: bool,
        topics: Vec<TopicPartitions>,
    }
    AddPartitionsToTxnResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode [4..],
        results_by_transaction: Vec<AddPartitionsToTxnResult> [4..],
        results_by_topic_v3_and_below: Vec<TopicResult> [..4],
    }
    AddPartitionsToTxnResult { transactional_id: String, topic_results: Vec<TopicResult> }
    AddOffsetsToTxnRequest {
        transactional_id: String,
        producer_id: i64,
        producer_epoch: i16,
        group_id: String,
    }
    EndTxnRequest { transactional_id: String, producer_id: i64, producer_epoch: i16, committed: bool }
    /// Also `AddOffsetsToTxnResponse`, which has only the first two fields.
    EndTxnResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        producer_id: i64 [5..] = -1,
        producer_epoch: i16 [5..] = -1,
    }

    TxnOffsetCommitRequest {
        transactional_id: String,
        group_id: String,
        producer_id: i64,
        producer_epoch: i16,
        generation_id_or_member_epoch: i32 [3..] = -1,
        member_id: String [3..],
        group_instance_id: Option<String> [3..],
        topics: Vec<TxnOffsetCommitRequestTopic>,
    }
    TxnOffsetCommitRequestTopic { name: String, partitions: Vec<TxnOffsetCommitRequestPartition> }
    TxnOffsetCommitRequestPartition {
        partition_index: i32,
        committed_offset: i64,
        committed_leader_epoch: i32 [2..] = -1,
        committed_metadata: String,
    }
    TxnOffsetCommitResponse { throttle_time_ms: i32, topics: Vec<TopicResult> }

    WriteTxnMarkersRequest { markers: Vec<WritableTxnMarker> }
    WritableTxnMarker {
        producer_id: i64,
        producer_epoch: i16,
        transaction_result: bool,
        topics: Vec<TopicPartitions>,
        coordinator_epoch: i32,
        transaction_version: i8 [2..],
    }
    WriteTxnMarkersResponse { markers: Vec<WritableTxnMarkerResult> }
    WritableTxnMarkerResult { producer_id: i64, topics: Vec<TopicResult> }

    DescribeProducersRequest { topics: Vec<TopicPartitions> }
    DescribeProducersResponse { throttle_time_ms: i32, topics: Vec<TopicResponse> }
    TopicResponse { name: String, partitions: Vec<PartitionResponse> }
    PartitionResponse {
        partition_index: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        active_producers: Vec<ProducerState>,
    }
    ProducerState {
        producer_id: i64,
        producer_epoch: i32,
        last_sequence: i32,
        last_timestamp: i64,
        coordinator_epoch: i32,
        current_txn_start_offset: i64,
    }

    DescribeTransactionsRequest { transactional_ids: Vec<String> }
    DescribeTransactionsResponse { throttle_time_ms: i32, transaction_states: Vec<TransactionState> }
    /// The `TransactionState` of `DescribeTransactionsResponse`.
    TransactionState {
        error_code: ErrorCode,
        transactional_id: String,
        transaction_state: String,
        transaction_timeout_ms: i32,
        transaction_start_time_ms: i64,
        producer_id: i64,
        producer_epoch: i16,
        topics: Vec<TopicPartitions>,
    }

    ListTransactionsRequest {
        state_filters: Vec<String>,
        producer_id_filters: Vec<i64>,
        duration_filter: i64 [1..] = -1,
        transactional_id_pattern: Option<String> [2..],
    }
    ListTransactionsResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        unknown_state_filters: Vec<String>,
        transaction_states: Vec<ListedTransactionState>,
    }
    /// The `TransactionState` of `ListTransactionsResponse`.
    ListedTransactionState { transactional_id: String, producer_id: i64, transaction_state: String }
}
