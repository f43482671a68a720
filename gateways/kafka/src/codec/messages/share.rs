//! Share groups (KIP-932). A heartbeat has the same response as one of the consumer protocol.

use bytes::Bytes;

use super::{DescribedAssignment, PartitionsById, TopicPartitions};
use crate::codec::wire::messages;
use crate::codec::{ErrorCode, Uuid};

messages! {
    ShareHeartbeatRequest {
        group: String,
        member: String,
        epoch: i32,
        rack: Option<String>,
        topics: Option<Vec<String>>,
    }

    DescribeSharesRequest { groups: Vec<String>, with_operations: bool }
    DescribeSharesResponse { throttle_ms: i32, groups: Vec<DescribedShareGroup> }
    DescribedShareGroup {
        error: ErrorCode,
        message: Option<String>,
        group: String,
        state: String,
        epoch: i32,
        assignment_epoch: i32,
        assignor: String,
        members: Vec<DescribedShareMember>,
        operations: i32 = i32::MIN,
    }
    DescribedShareMember {
        member: String,
        rack: Option<String>,
        epoch: i32,
        client_id: String,
        client_host: String,
        topics: Vec<String>,
        assignment: DescribedAssignment,
    }

    ShareFetchRequest {
        group: String,
        member: String,
        session_epoch: i32,
        wait_ms: i32,
        bytes_min: i32,
        bytes_max: i32,
        records_max: i32,
        batch_size: i32,
        acquire_mode: i8 [2..],
        is_renew_ack: bool [2..],
        topics: Vec<TopicAcks>,
        forgotten: Vec<PartitionsById>,
    }
    TopicAcks { id: Uuid, partitions: Vec<PartitionAcks> }
    PartitionAcks { index: i32, batches: Vec<AckBatch> }
    // An array of one byte for each offset, or one for all. As bytes it is not limited like other arrays.
    AckBatch { first_offset: i64, last_offset: i64, types: Bytes }
    ShareFetchResponse {
        throttle_ms: i32,
        error: ErrorCode,
        message: Option<String>,
        lock_timeout_ms: i32,
        topics: Vec<AcquiredTopic>,
        endpoints: Vec<ShareEndpoint>,
    }
    AcquiredTopic { id: Uuid, partitions: Vec<AcquiredPartition> }
    AcquiredPartition {
        index: i32,
        error: ErrorCode,
        message: Option<String>,
        ack_error: ErrorCode,
        ack_message: Option<String>,
        leader: ShareLeader,
        records: Bytes,
        acquired: Vec<AcquiredRecords>,
    }
    AcquiredRecords { first_offset: i64, last_offset: i64, delivery_count: i16 }
    ShareLeader { id: i32 = -1, epoch: i32 = -1 }
    ShareEndpoint { id: i32, host: String, port: i32, rack: Option<String> }

    ShareAckRequest {
        group: String,
        member: String,
        session_epoch: i32,
        is_renew_ack: bool [2..],
        topics: Vec<TopicAcks>,
    }
    ShareAckResponse {
        throttle_ms: i32,
        error: ErrorCode,
        message: Option<String>,
        lock_timeout_ms: i32 [2..],
        topics: Vec<AckedTopic>,
        endpoints: Vec<ShareEndpoint>,
    }
    AckedTopic { id: Uuid, partitions: Vec<AckedPartition> }
    AckedPartition { index: i32, error: ErrorCode, message: Option<String>, leader: ShareLeader }

    ShareOffsetsRequest { groups: Vec<ShareOffsetsQuery> }
    ShareOffsetsQuery { group: String, topics: Option<Vec<TopicPartitions>> }
    ShareOffsetsResponse { throttle_ms: i32, groups: Vec<ShareGroupOffsets> }
    ShareGroupOffsets {
        group: String,
        topics: Vec<ShareTopicOffsets>,
        error: ErrorCode,
        message: Option<String>,
    }
    ShareTopicOffsets { name: String, id: Uuid, partitions: Vec<ShareOffset> }
    ShareOffset {
        index: i32,
        start_offset: i64 = -1,
        leader_epoch: i32 = -1,
        lag: i64 [1..] = -1,
        error: ErrorCode,
        message: Option<String>,
    }

    AlterShareOffsetsRequest { group: String, topics: Vec<NewStartOffsets> }
    NewStartOffsets { name: String, partitions: Vec<NewStartOffset> }
    NewStartOffset { index: i32, start_offset: i64 }
    AlterShareOffsetsResponse {
        throttle_ms: i32,
        error: ErrorCode,
        message: Option<String>,
        topics: Vec<AlteredShareTopic>,
    }
    AlteredShareTopic { name: String, id: Uuid, partitions: Vec<AlteredSharePartition> }
    AlteredSharePartition { index: i32, error: ErrorCode, message: Option<String> }

    DeleteShareOffsetsRequest { group: String, topics: Vec<ShareTopicName> }
    ShareTopicName { name: String }
    DeleteShareOffsetsResponse {
        throttle_ms: i32,
        error: ErrorCode,
        message: Option<String>,
        topics: Vec<DeletedShareTopic>,
    }
    DeletedShareTopic { name: String, id: Uuid, error: ErrorCode, message: Option<String> }
}
