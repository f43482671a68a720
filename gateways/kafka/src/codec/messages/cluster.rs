//! Brokers, log directories, leader elections, reassignments and the metadata quorum.

use super::{TopicPartitions, TopicResult};
use crate::codec::wire::messages;
use crate::codec::{ErrorCode, Uuid};

messages! {
    DescribeClusterRequest {
        include_cluster_authorized_operations: bool,
        endpoint_type: i8 [1..] = 1,
        include_fenced_brokers: bool [2..],
    }
    DescribeClusterResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        endpoint_type: i8 [1..] = 1,
        cluster_id: String,
        controller_id: i32 = -1,
        brokers: Vec<DescribeClusterBroker>,
        cluster_authorized_operations: i32 = i32::MIN,
    }
    DescribeClusterBroker {
        broker_id: i32,
        host: String,
        port: i32,
        rack: Option<String>,
        is_fenced: bool [2..],
    }

    DescribeLogDirsRequest { topics: Option<Vec<TopicPartitions>> }
    DescribeLogDirsResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode [3..],
        results: Vec<DescribeLogDirsResult>,
    }
    DescribeLogDirsResult {
        error_code: ErrorCode,
        log_dir: String,
        topics: Vec<DescribeLogDirsTopic>,
        total_bytes: i64 [4..] = -1,
        usable_bytes: i64 [4..] = -1,
        is_cordoned: bool [5..],
    }
    DescribeLogDirsTopic { name: String, partitions: Vec<DescribeLogDirsPartition> }
    DescribeLogDirsPartition {
        partition_index: i32,
        partition_size: i64,
        offset_lag: i64,
        is_future_key: bool,
    }
    AlterReplicaLogDirsRequest { dirs: Vec<AlterReplicaLogDir> }
    AlterReplicaLogDir { path: String, topics: Vec<TopicPartitions> }
    AlterReplicaLogDirsResponse { throttle_time_ms: i32, results: Vec<TopicResult> }

    ElectLeadersRequest {
        election_type: i8 [1..],
        topic_partitions: Option<Vec<TopicPartitions>>,
        timeout_ms: i32,
    }
    ElectLeadersResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode [1..],
        replica_election_results: Vec<ReassignableTopicResponse>,
    }
    /// Also the `ReplicaElectionResult` of `ElectLeadersResponse`, whose fields are `topic` and
    /// `partition_result`.
    ReassignableTopicResponse { name: String, partitions: Vec<ReassignablePartitionResponse> }
    /// Also the `PartitionResult` of `ElectLeadersResponse`, whose first field is `partition_id`.
    ReassignablePartitionResponse {
        partition_index: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
    }

    AlterPartitionReassignmentsRequest {
        timeout_ms: i32,
        allow_replication_factor_change: bool [1..] = true,
        topics: Vec<ReassignableTopic>,
    }
    ReassignableTopic { name: String, partitions: Vec<ReassignablePartition> }
    ReassignablePartition { partition_index: i32, replicas: Option<Vec<i32>> }
    AlterPartitionReassignmentsResponse {
        throttle_time_ms: i32,
        allow_replication_factor_change: bool [1..] = true,
        error_code: ErrorCode,
        error_message: Option<String>,
        responses: Vec<ReassignableTopicResponse>,
    }
    ListPartitionReassignmentsRequest { timeout_ms: i32, topics: Option<Vec<TopicPartitions>> }
    ListPartitionReassignmentsResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        topics: Vec<OngoingTopicReassignment>,
    }
    OngoingTopicReassignment { name: String, partitions: Vec<OngoingPartitionReassignment> }
    OngoingPartitionReassignment {
        partition_index: i32,
        replicas: Vec<i32>,
        adding_replicas: Vec<i32>,
        removing_replicas: Vec<i32>,
    }

    DescribeQuorumRequest { topics: Vec<DescribeQuorumRequestTopic> }
    /// The `TopicData` of `DescribeQuorumRequest`.
    DescribeQuorumRequestTopic { topic_name: String, partitions: Vec<DescribeQuorumRequestPartition> }
    /// The `PartitionData` of `DescribeQuorumRequest`.
    DescribeQuorumRequestPartition { partition_index: i32 }
    DescribeQuorumResponse {
        error_code: ErrorCode,
        error_message: Option<String> [2..],
        topics: Vec<DescribeQuorumResponseTopic>,
        nodes: Vec<Node> [2..],
    }
    /// The `TopicData` of `DescribeQuorumResponse`.
    DescribeQuorumResponseTopic { topic_name: String, partitions: Vec<DescribeQuorumResponsePartition> }
    /// The `PartitionData` of `DescribeQuorumResponse`.
    DescribeQuorumResponsePartition {
        partition_index: i32,
        error_code: ErrorCode,
        error_message: Option<String> [2..],
        leader_id: i32 = -1,
        leader_epoch: i32,
        high_watermark: i64,
        current_voters: Vec<ReplicaState>,
        observers: Vec<ReplicaState>,
    }
    ReplicaState {
        replica_id: i32,
        replica_directory_id: Uuid [2..],
        log_end_offset: i64,
        last_fetch_timestamp: i64 [1..] = -1,
        last_caught_up_timestamp: i64 [1..] = -1,
    }
    Node { node_id: i32, listeners: Vec<Listener> }
    /// Also the `Listener` of `AddRaftVoterRequest`.
    Listener { name: String, host: String, port: u16 }
}
