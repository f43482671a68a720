//! `Produce`, `Fetch`, `ListOffsets` and `DeleteRecords`.

use bytes::Bytes;

use crate::codec::wire::messages;
use crate::codec::{ByteParts, ErrorCode, Uuid};

messages! {
    ProduceRequest {
        transactional_id: Option<String> [3..],
        acks: i16,
        timeout_ms: i32,
        topic_data: Vec<TopicProduceData>,
    }
    TopicProduceData { name: String, partition_data: Vec<PartitionProduceData> }
    PartitionProduceData { index: i32, records: Bytes }
    ProduceResponse { responses: Vec<TopicProduceResponse>, throttle_time_ms: i32 [1..] }
    TopicProduceResponse { name: String, partition_responses: Vec<PartitionProduceResponse> }
    PartitionProduceResponse {
        index: i32,
        error_code: ErrorCode,
        base_offset: i64 = -1,
        log_append_time_ms: i64 [2..] = -1,
        log_start_offset: i64 [5..] = -1,
        record_errors: Vec<BatchIndexAndErrorMessage> [8..],
        error_message: Option<String> [8..],
    }
    BatchIndexAndErrorMessage { batch_index: i32, batch_index_error_message: Option<String> }

    FetchRequest {
        replica_id: i32 [..15] = -1,
        max_wait_ms: i32,
        min_bytes: i32,
        max_bytes: i32 [3..] = i32::MAX,
        isolation_level: i8 [4..],
        session_id: i32 [7..],
        session_epoch: i32 [7..] = -1,
        topics: Vec<FetchTopic>,
        forgotten_topics_data: Vec<ForgottenTopic> [7..],
        rack_id: String [11..],
    }
    FetchTopic { topic: String [..13], topic_id: Uuid [13..], partitions: Vec<FetchPartition> }
    FetchPartition {
        partition: i32,
        current_leader_epoch: i32 [9..] = -1,
        fetch_offset: i64,
        last_fetched_epoch: i32 [12..] = -1,
        log_start_offset: i64 [5..],
        partition_max_bytes: i32,
    }
    ForgottenTopic { topic: String [..13], topic_id: Uuid [13..], partitions: Vec<i32> }
    /// A topic name with partition indexes. Kafka calls the fields `name`, `topic` or `topic_name`, and
    /// `partitions` or `partition_indexes`.
    ///
    /// It stands for `OffsetFetchRequestTopic`, `OffsetFetchRequestTopics`, `OffsetDeleteRequestTopic`,
    /// `AddPartitionsToTxnTopic`, `WritableTxnMarkerTopic`, `AlterReplicaLogDirTopic`,
    /// `DescribableLogDirTopic`, `ListPartitionReassignmentsTopics`, `DescribeShareGroupOffsetsRequestTopic`,
    /// the `TopicPartitions` of `ElectLeadersRequest`, the `TopicRequest` of `DescribeProducersRequest`, and
    /// the `TopicData` of `DescribeTransactionsResponse`.
    TopicPartitions { name: String, partitions: Vec<i32> }
    FetchResponse {
        throttle_time_ms: i32 [1..],
        error_code: ErrorCode [7..],
        session_id: i32 [7..],
        responses: Vec<FetchableTopicResponse>,
    }
    FetchableTopicResponse {
        topic: String [..13],
        topic_id: Uuid [13..],
        partitions: Vec<FetchPartitionData>,
    }
    /// The `PartitionData` of `FetchResponse`.
    FetchPartitionData {
        partition_index: i32,
        error_code: ErrorCode,
        high_watermark: i64 = -1,
        last_stable_offset: i64 [4..] = -1,
        log_start_offset: i64 [5..] = -1,
        aborted_transactions: Vec<AbortedTransaction> [4..],
        preferred_read_replica: i32 [11..] = -1,
        records: ByteParts,
    }
    AbortedTransaction { producer_id: i64, first_offset: i64 }

    ListOffsetsRequest {
        replica_id: i32 = -1,
        isolation_level: i8 [2..],
        topics: Vec<ListOffsetsTopic>,
        timeout_ms: i32 [10..],
    }
    ListOffsetsTopic { name: String, partitions: Vec<ListOffsetsPartition> }
    ListOffsetsPartition {
        partition_index: i32,
        current_leader_epoch: i32 [4..] = -1,
        timestamp: i64,
        max_num_offsets: i32 [..1] = 1,
    }
    ListOffsetsResponse { throttle_time_ms: i32 [2..], topics: Vec<ListOffsetsTopicResponse> }
    ListOffsetsTopicResponse { name: String, partitions: Vec<ListOffsetsPartitionResponse> }
    ListOffsetsPartitionResponse {
        partition_index: i32,
        error_code: ErrorCode,
        old_style_offsets: Vec<i64> [..1],
        timestamp: i64 [1..] = -1,
        offset: i64 [1..] = -1,
        leader_epoch: i32 [4..] = -1,
    }

    DeleteRecordsRequest { topics: Vec<DeleteRecordsTopic>, timeout_ms: i32 }
    DeleteRecordsTopic { name: String, partitions: Vec<DeleteRecordsPartition> }
    DeleteRecordsPartition { partition_index: i32, offset: i64 }
    DeleteRecordsResponse { throttle_time_ms: i32, topics: Vec<DeleteRecordsTopicResult> }
    DeleteRecordsTopicResult { name: String, partitions: Vec<DeleteRecordsPartitionResult> }
    DeleteRecordsPartitionResult { partition_index: i32, low_watermark: i64, error_code: ErrorCode }
}
