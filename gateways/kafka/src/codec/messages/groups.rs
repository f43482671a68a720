//! Consumer groups and their offsets.

use bytes::Bytes;

use super::{PartitionsById, TopicPartitions};
use crate::codec::wire::messages;
use crate::codec::{ErrorCode, Uuid};

messages! {
    JoinGroupRequest {
        group: String,
        session_timeout_ms: i32,
        rebalance_timeout_ms: i32 [1..] = -1,
        member: String,
        instance: Option<String> [5..],
        protocol_type: String,
        protocols: Vec<GroupProtocol>,
        reason: Option<String> [8..],
    }
    GroupProtocol { name: String, metadata: Bytes }
    JoinGroupResponse {
        throttle_ms: i32 [2..],
        error: ErrorCode,
        generation: i32 = -1,
        protocol_type: Option<String> [7..],
        protocol: Option<String>,
        leader: String,
        skips_assignment: bool [9..],
        member: String,
        members: Vec<JoinedMember>,
    }
    JoinedMember { member: String, instance: Option<String> [5..], metadata: Bytes }

    SyncGroupRequest {
        group: String,
        generation: i32,
        member: String,
        instance: Option<String> [3..],
        protocol_type: Option<String> [5..],
        protocol: Option<String> [5..],
        assignments: Vec<MemberAssignment>,
    }
    MemberAssignment { member: String, assignment: Bytes }
    SyncGroupResponse {
        throttle_ms: i32 [1..],
        error: ErrorCode,
        protocol_type: Option<String> [5..],
        protocol: Option<String> [5..],
        assignment: Bytes,
    }

    HeartbeatRequest { group: String, generation: i32, member: String, instance: Option<String> [3..] }
    HeartbeatResponse { throttle_ms: i32 [1..], error: ErrorCode }

    LeaveGroupRequest { group: String, member: String [..3], members: Vec<LeavingMember> [3..] }
    LeavingMember { member: String, instance: Option<String>, reason: Option<String> [5..] }
    LeaveGroupResponse { throttle_ms: i32 [1..], error: ErrorCode, members: Vec<LeftMember> [3..] }
    LeftMember { member: String, instance: Option<String>, error: ErrorCode }

    OffsetCommitRequest {
        group: String,
        generation: i32 [1..] = -1,
        member: String [1..],
        instance: Option<String> [7..],
        retention_ms: i64 [2..5] = -1,
        topics: Vec<CommitTopic> [..10],
        topics_by_id: Vec<CommitTopicById> [10..],
    }
    CommitTopicById { id: Uuid, partitions: Vec<CommitPartition> }
    CommitTopic { name: String, partitions: Vec<CommitPartition> }
    CommitPartition {
        index: i32,
        offset: i64,
        leader_epoch: i32 [6..] = -1,
        time_ms: i64 [1..2] = -1,
        metadata: String,
    }
    OffsetCommitResponse {
        throttle_ms: i32 [3..],
        topics: Vec<TopicErrors> [..10],
        topics_by_id: Vec<TopicErrorsById> [10..],
    }
    TopicErrorsById { id: Uuid, partitions: Vec<PartitionError> }
    TopicErrors { name: String, partitions: Vec<PartitionError> }
    PartitionError { index: i32, error: ErrorCode }

    OffsetFetchRequest {
        group: String [..8],
        topics: Option<Vec<TopicPartitions>> [..8],
        groups: Vec<OffsetFetchGroup> [8..],
        requires_stable: bool [7..],
    }
    OffsetFetchGroup {
        group: String,
        member: Option<String> [9..],
        epoch: i32 [9..] = -1,
        topics: Option<Vec<TopicPartitions>> [..10],
        topics_by_id: Option<Vec<PartitionsById>> [10..],
    }
    OffsetFetchResponse {
        throttle_ms: i32 [3..],
        topics: Vec<TopicOffsets> [..8],
        error: ErrorCode [2..8],
        groups: Vec<GroupOffsets> [8..],
    }
    GroupOffsets { group: String, topics: Vec<TopicOffsets>, error: ErrorCode }
    TopicOffsets { name: String [..10], id: Uuid [10..], partitions: Vec<PartitionOffset> }
    PartitionOffset {
        index: i32,
        offset: i64 = -1,
        leader_epoch: i32 [5..] = -1,
        metadata: String,
        error: ErrorCode,
    }

    OffsetDeleteRequest { group: String, topics: Vec<TopicPartitions> }
    OffsetDeleteResponse { error: ErrorCode, throttle_ms: i32, topics: Vec<TopicErrors> }

    DescribeGroupsRequest { groups: Vec<String>, with_operations: bool [3..] }
    DescribeGroupsResponse { throttle_ms: i32 [1..], groups: Vec<DescribedGroup> }
    DescribedGroup {
        error: ErrorCode,
        message: Option<String> [6..],
        group: String,
        state: String,
        protocol_type: String,
        protocol: String,
        members: Vec<DescribedMember>,
        operations: i32 [3..] = i32::MIN,
    }
    DescribedMember {
        member: String,
        instance: Option<String> [4..],
        client_id: String,
        client_host: String,
        metadata: Bytes,
        assignment: Bytes,
    }

    ListGroupsRequest { states: Vec<String> [4..], kinds: Vec<String> [5..] }
    ListGroupsResponse { throttle_ms: i32 [1..], error: ErrorCode, groups: Vec<ListedGroup> }
    ListedGroup { group: String, protocol_type: String, state: String [4..], kind: String [5..] }

    DeleteGroupsRequest { groups: Vec<String> }
    DeleteGroupsResponse { throttle_ms: i32, groups: Vec<NamedError> }
    NamedError { name: String, error: ErrorCode, message: Option<String> [3..] }
}
