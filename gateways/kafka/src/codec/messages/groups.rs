//! The classic group protocol, committed offsets and group administration.

use bytes::Bytes;

use super::{TopicIdPartitions, TopicPartitions};
use crate::codec::wire::messages;
use crate::codec::{ErrorCode, Uuid};

messages! {
    JoinGroupRequest {
        group_id: String,
        session_timeout_ms: i32,
        rebalance_timeout_ms: i32 [1..] = -1,
        member_id: String,
        group_instance_id: Option<String> [5..],
        protocol_type: String,
        protocols: Vec<JoinGroupRequestProtocol>,
        reason: Option<String> [8..],
    }
    JoinGroupRequestProtocol { name: String, metadata: Bytes }
    JoinGroupResponse {
        throttle_time_ms: i32 [2..],
        error_code: ErrorCode,
        generation_id: i32 = -1,
        protocol_type: Option<String> [7..],
        protocol_name: Option<String>,
        leader: String,
        skip_assignment: bool [9..],
        member_id: String,
        members: Vec<JoinGroupResponseMember>,
    }
    JoinGroupResponseMember { member_id: String, group_instance_id: Option<String> [5..], metadata: Bytes }

    SyncGroupRequest {
        group_id: String,
        generation_id: i32,
        member_id: String,
        group_instance_id: Option<String> [3..],
        protocol_type: Option<String> [5..],
        protocol_name: Option<String> [5..],
        assignments: Vec<SyncGroupRequestAssignment>,
    }
    SyncGroupRequestAssignment { member_id: String, assignment: Bytes }
    SyncGroupResponse {
        throttle_time_ms: i32 [1..],
        error_code: ErrorCode,
        protocol_type: Option<String> [5..],
        protocol_name: Option<String> [5..],
        assignment: Bytes,
    }

    HeartbeatRequest {
        group_id: String,
        generation_id: i32,
        member_id: String,
        group_instance_id: Option<String> [3..],
    }
    HeartbeatResponse { throttle_time_ms: i32 [1..], error_code: ErrorCode }

    LeaveGroupRequest { group_id: String, member_id: String [..3], members: Vec<MemberIdentity> [3..] }
    MemberIdentity { member_id: String, group_instance_id: Option<String>, reason: Option<String> [5..] }
    LeaveGroupResponse {
        throttle_time_ms: i32 [1..],
        error_code: ErrorCode,
        members: Vec<MemberResponse> [3..],
    }
    MemberResponse { member_id: String, group_instance_id: Option<String>, error_code: ErrorCode }

    /// Kafka's `topics` is split in two fields here, because version 10 replaces topic names with ids.
    OffsetCommitRequest {
        group_id: String,
        generation_id_or_member_epoch: i32 [1..] = -1,
        member_id: String [1..],
        group_instance_id: Option<String> [7..],
        retention_time_ms: i64 [2..5] = -1,
        topics: Vec<OffsetCommitRequestTopic> [..10],
        topics_by_id: Vec<OffsetCommitRequestTopicById> [10..],
    }
    /// `OffsetCommitRequestTopic` from version 10 on.
    OffsetCommitRequestTopicById { topic_id: Uuid, partitions: Vec<OffsetCommitRequestPartition> }
    OffsetCommitRequestTopic { name: String, partitions: Vec<OffsetCommitRequestPartition> }
    OffsetCommitRequestPartition {
        partition_index: i32,
        committed_offset: i64,
        committed_leader_epoch: i32 [6..] = -1,
        commit_timestamp: i64 [1..2] = -1,
        committed_metadata: String,
    }
    /// Kafka's `topics` is split in two fields, as in [`OffsetCommitRequest`].
    OffsetCommitResponse {
        throttle_time_ms: i32 [3..],
        topics: Vec<TopicResult> [..10],
        topics_by_id: Vec<OffsetCommitResponseTopicById> [10..],
    }
    /// `OffsetCommitResponseTopic` from version 10 on.
    OffsetCommitResponseTopicById { topic_id: Uuid, partitions: Vec<PartitionResult> }
    /// An error code for each partition of a topic: `OffsetCommitResponseTopic`, `OffsetDeleteResponseTopic`,
    /// `TxnOffsetCommitResponseTopic`, `AddPartitionsToTxnTopicResult` (`results_by_partition`),
    /// `WritableTxnMarkerTopicResult` and `AlterReplicaLogDirTopicResult` (`topic_name`).
    TopicResult { name: String, partitions: Vec<PartitionResult> }
    /// The error code of one partition: `OffsetCommitResponsePartition`, `OffsetDeleteResponsePartition`,
    /// `TxnOffsetCommitResponsePartition`, `AddPartitionsToTxnPartitionResult` (`partition_error_code`),
    /// `WritableTxnMarkerPartitionResult` and `AlterReplicaLogDirPartitionResult`.
    PartitionResult { partition_index: i32, error_code: ErrorCode }

    OffsetFetchRequest {
        group_id: String [..8],
        topics: Option<Vec<TopicPartitions>> [..8],
        groups: Vec<OffsetFetchRequestGroup> [8..],
        require_stable: bool [7..],
    }
    /// Kafka's `topics` is split in two fields, as in [`OffsetCommitRequest`].
    OffsetFetchRequestGroup {
        group_id: String,
        member_id: Option<String> [9..],
        member_epoch: i32 [9..] = -1,
        topics: Option<Vec<TopicPartitions>> [..10],
        topics_by_id: Option<Vec<TopicIdPartitions>> [10..],
    }
    OffsetFetchResponse {
        throttle_time_ms: i32 [3..],
        topics: Vec<OffsetFetchResponseTopic> [..8],
        error_code: ErrorCode [2..8],
        groups: Vec<OffsetFetchResponseGroup> [8..],
    }
    OffsetFetchResponseGroup {
        group_id: String,
        topics: Vec<OffsetFetchResponseTopic>,
        error_code: ErrorCode,
    }
    /// Also `OffsetFetchResponseTopics`, its name from version 8 on.
    OffsetFetchResponseTopic {
        name: String [..10],
        topic_id: Uuid [10..],
        partitions: Vec<OffsetFetchResponsePartition>,
    }
    /// Also `OffsetFetchResponsePartitions`, its name from version 8 on.
    OffsetFetchResponsePartition {
        partition_index: i32,
        committed_offset: i64 = -1,
        committed_leader_epoch: i32 [5..] = -1,
        metadata: String,
        error_code: ErrorCode,
    }

    OffsetDeleteRequest { group_id: String, topics: Vec<TopicPartitions> }
    OffsetDeleteResponse { error_code: ErrorCode, throttle_time_ms: i32, topics: Vec<TopicResult> }

    DescribeGroupsRequest { groups: Vec<String>, include_authorized_operations: bool [3..] }
    DescribeGroupsResponse { throttle_time_ms: i32 [1..], groups: Vec<DescribedGroup> }
    DescribedGroup {
        error_code: ErrorCode,
        error_message: Option<String> [6..],
        group_id: String,
        group_state: String,
        protocol_type: String,
        protocol_data: String,
        members: Vec<DescribedGroupMember>,
        authorized_operations: i32 [3..] = i32::MIN,
    }
    DescribedGroupMember {
        member_id: String,
        group_instance_id: Option<String> [4..],
        client_id: String,
        client_host: String,
        member_metadata: Bytes,
        member_assignment: Bytes,
    }

    ListGroupsRequest { states_filter: Vec<String> [4..], types_filter: Vec<String> [5..] }
    ListGroupsResponse { throttle_time_ms: i32 [1..], error_code: ErrorCode, groups: Vec<ListedGroup> }
    ListedGroup {
        group_id: String,
        protocol_type: String,
        group_state: String [4..],
        group_type: String [5..],
    }

    DeleteGroupsRequest { groups_names: Vec<String> }
    DeleteGroupsResponse { throttle_time_ms: i32, results: Vec<DeletableGroupResult> }
    DeletableGroupResult { group_id: String, error_code: ErrorCode, error_message: Option<String> [3..] }
}
