//! Writing and reading partitions.

use bytes::Bytes;

use crate::codec::wire::messages;
use crate::codec::{ByteParts, ErrorCode, Uuid};

messages! {
    ProduceRequest {
        transactional_id: Option<String> [3..],
        acks: i16,
        timeout_ms: i32,
        topics: Vec<ProduceTopic>,
    }
    ProduceTopic { name: String, partitions: Vec<ProducePartition> }
    ProducePartition { index: i32, records: Bytes }
    ProduceResponse { topics: Vec<ProducedTopic>, throttle_ms: i32 [1..] }
    ProducedTopic { name: String, partitions: Vec<ProducedPartition> }
    ProducedPartition {
        index: i32,
        error: ErrorCode,
        base_offset: i64 = -1,
        append_time_ms: i64 [2..] = -1,
        start_offset: i64 [5..] = -1,
        record_errors: Vec<RecordError> [8..],
        message: Option<String> [8..],
    }
    RecordError { index: i32, message: Option<String> }

    FetchRequest {
        replica: i32 [..15] = -1,
        wait_ms: i32,
        bytes_min: i32,
        bytes_max: i32 [3..] = i32::MAX,
        isolation_level: i8 [4..],
        session_id: i32 [7..],
        session_epoch: i32 [7..] = -1,
        topics: Vec<FetchTopic>,
        forgotten: Vec<ForgottenTopic> [7..],
        rack: String [11..],
    }
    FetchTopic { name: String [..13], id: Uuid [13..], partitions: Vec<FetchPartition> }
    FetchPartition {
        index: i32,
        leader_epoch: i32 [9..] = -1,
        offset: i64,
        last_fetched_epoch: i32 [12..] = -1,
        start_offset: i64 [5..],
        bytes_max: i32,
    }
    ForgottenTopic { name: String [..13], id: Uuid [13..], partitions: Vec<i32> }
    TopicPartitions { name: String, partitions: Vec<i32> }
    FetchResponse {
        throttle_ms: i32 [1..],
        error: ErrorCode [7..],
        session_id: i32 [7..],
        topics: Vec<FetchedTopic>,
    }
    FetchedTopic { name: String [..13], id: Uuid [13..], partitions: Vec<FetchedPartition> }
    FetchedPartition {
        index: i32,
        error: ErrorCode,
        high_watermark: i64 = -1,
        last_stable_offset: i64 [4..] = -1,
        start_offset: i64 [5..] = -1,
        aborted: Vec<AbortedTransaction> [4..],
        preferred_replica: i32 [11..] = -1,
        records: ByteParts,
    }
    AbortedTransaction { producer_id: i64, first_offset: i64 }

    ListOffsetsRequest {
        replica: i32 = -1,
        isolation_level: i8 [2..],
        topics: Vec<ListOffsetsTopic>,
        timeout_ms: i32 [10..],
    }
    ListOffsetsTopic { name: String, partitions: Vec<ListOffsetsPartition> }
    ListOffsetsPartition {
        index: i32,
        leader_epoch: i32 [4..] = -1,
        time_ms: i64,
        offsets_max: i32 [..1] = 1,
    }
    ListOffsetsResponse { throttle_ms: i32 [2..], topics: Vec<ListedTopic> }
    ListedTopic { name: String, partitions: Vec<ListedOffset> }
    ListedOffset {
        index: i32,
        error: ErrorCode,
        offsets: Vec<i64> [..1],
        time_ms: i64 [1..] = -1,
        offset: i64 [1..] = -1,
        leader_epoch: i32 [4..] = -1,
    }

    DeleteRecordsRequest { topics: Vec<DeleteRecordsTopic>, timeout_ms: i32 }
    DeleteRecordsTopic { name: String, partitions: Vec<DeleteRecordsPartition> }
    DeleteRecordsPartition { index: i32, offset: i64 }
    DeleteRecordsResponse { throttle_ms: i32, topics: Vec<TrimmedTopic> }
    TrimmedTopic { name: String, partitions: Vec<TrimmedPartition> }
    TrimmedPartition { index: i32, start_offset: i64, error: ErrorCode }
}
