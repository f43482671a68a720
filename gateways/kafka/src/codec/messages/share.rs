//! Share groups (KIP-932). `ShareGroupHeartbeat` has the same response as `ConsumerGroupHeartbeat`.

use bytes::Bytes;

use super::{DescribedAssignment, TopicIdPartitions, TopicPartitions};
use crate::codec::wire::messages;
use crate::codec::{ErrorCode, Uuid};

messages! {
    ShareGroupHeartbeatRequest {
        group_id: String,
        member_id: String,
        member_epoch: i32,
        rack_id: Option<String>,
        subscribed_topic_names: Option<Vec<String>>,
    }

    ShareGroupDescribeRequest { group_ids: Vec<String>, include_authorized_operations: bool }
    ShareGroupDescribeResponse { throttle_time_ms: i32, groups: Vec<DescribedShareGroup> }
    /// The `DescribedGroup` of `ShareGroupDescribeResponse`.
    DescribedShareGroup {
        error_code: ErrorCode,
        error_message: Option<String>,
        group_id: String,
        group_state: String,
        group_epoch: i32,
        assignment_epoch: i32,
        assignor_name: String,
        members: Vec<ShareGroupMember>,
        authorized_operations: i32 = i32::MIN,
    }
    /// The `Member` of `ShareGroupDescribeResponse`.
    ShareGroupMember {
        member_id: String,
        rack_id: Option<String>,
        member_epoch: i32,
        client_id: String,
        client_host: String,
        subscribed_topic_names: Vec<String>,
        assignment: DescribedAssignment,
    }

    ShareFetchRequest {
        group_id: String,
        member_id: String,
        share_session_epoch: i32,
        max_wait_ms: i32,
        min_bytes: i32,
        max_bytes: i32,
        max_records: i32,
        batch_size: i32,
        share_acquire_mode: i8 [2..],
        is_renew_ack: bool [2..],
        topics: Vec<AcknowledgeTopic>,
        forgotten_topics_data: Vec<TopicIdPartitions>,
    }
    /// Also the `FetchTopic` of `ShareFetchRequest`.
    AcknowledgeTopic { topic_id: Uuid, partitions: Vec<AcknowledgePartition> }
    /// Also the `FetchPartition` of `ShareFetchRequest`.
    AcknowledgePartition { partition_index: i32, acknowledgement_batches: Vec<AcknowledgementBatch> }
    /// `acknowledge_types` is an array with one `int8` for each offset, or one for all. It is decoded as
    /// bytes, so that it does not count against the limit on array elements.
    AcknowledgementBatch { first_offset: i64, last_offset: i64, acknowledge_types: Bytes }
    ShareFetchResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        acquisition_lock_timeout_ms: i32,
        responses: Vec<ShareFetchableTopicResponse>,
        node_endpoints: Vec<NodeEndpoint>,
    }
    ShareFetchableTopicResponse { topic_id: Uuid, partitions: Vec<ShareFetchPartitionData> }
    /// The `PartitionData` of `ShareFetchResponse`.
    ShareFetchPartitionData {
        partition_index: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        acknowledge_error_code: ErrorCode,
        acknowledge_error_message: Option<String>,
        current_leader: LeaderIdAndEpoch,
        records: Bytes,
        acquired_records: Vec<AcquiredRecords>,
    }
    AcquiredRecords { first_offset: i64, last_offset: i64, delivery_count: i16 }
    LeaderIdAndEpoch { leader_id: i32 = -1, leader_epoch: i32 = -1 }
    NodeEndpoint { node_id: i32, host: String, port: i32, rack: Option<String> }

    ShareAcknowledgeRequest {
        group_id: String,
        member_id: String,
        share_session_epoch: i32,
        is_renew_ack: bool [2..],
        topics: Vec<AcknowledgeTopic>,
    }
    ShareAcknowledgeResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        acquisition_lock_timeout_ms: i32 [2..],
        responses: Vec<ShareAcknowledgeTopicResponse>,
        node_endpoints: Vec<NodeEndpoint>,
    }
    ShareAcknowledgeTopicResponse { topic_id: Uuid, partitions: Vec<ShareAcknowledgePartitionData> }
    /// The `PartitionData` of `ShareAcknowledgeResponse`.
    ShareAcknowledgePartitionData {
        partition_index: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        current_leader: LeaderIdAndEpoch,
    }

    DescribeShareGroupOffsetsRequest { groups: Vec<DescribeShareGroupOffsetsRequestGroup> }
    DescribeShareGroupOffsetsRequestGroup { group_id: String, topics: Option<Vec<TopicPartitions>> }
    DescribeShareGroupOffsetsResponse {
        throttle_time_ms: i32,
        groups: Vec<DescribeShareGroupOffsetsResponseGroup>,
    }
    DescribeShareGroupOffsetsResponseGroup {
        group_id: String,
        topics: Vec<DescribeShareGroupOffsetsResponseTopic>,
        error_code: ErrorCode,
        error_message: Option<String>,
    }
    DescribeShareGroupOffsetsResponseTopic {
        topic_name: String,
        topic_id: Uuid,
        partitions: Vec<DescribeShareGroupOffsetsResponsePartition>,
    }
    DescribeShareGroupOffsetsResponsePartition {
        partition_index: i32,
        start_offset: i64 = -1,
        leader_epoch: i32 = -1,
        lag: i64 [1..] = -1,
        error_code: ErrorCode,
        error_message: Option<String>,
    }

    AlterShareGroupOffsetsRequest { group_id: String, topics: Vec<AlterShareGroupOffsetsRequestTopic> }
    AlterShareGroupOffsetsRequestTopic {
        topic_name: String,
        partitions: Vec<AlterShareGroupOffsetsRequestPartition>,
    }
    AlterShareGroupOffsetsRequestPartition { partition_index: i32, start_offset: i64 }
    AlterShareGroupOffsetsResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        responses: Vec<AlterShareGroupOffsetsResponseTopic>,
    }
    AlterShareGroupOffsetsResponseTopic {
        topic_name: String,
        topic_id: Uuid,
        partitions: Vec<AlterShareGroupOffsetsResponsePartition>,
    }
    AlterShareGroupOffsetsResponsePartition {
        partition_index: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
    }

    DeleteShareGroupOffsetsRequest { group_id: String, topics: Vec<DeleteShareGroupOffsetsRequestTopic> }
    DeleteShareGroupOffsetsRequestTopic { topic_name: String }
    DeleteShareGroupOffsetsResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        responses: Vec<DeleteShareGroupOffsetsResponseTopic>,
    }
    DeleteShareGroupOffsetsResponseTopic {
        topic_name: String,
        topic_id: Uuid,
        error_code: ErrorCode,
        error_message: Option<String>,
    }
}
