//! Brokers, and where replicas are.

use super::{TopicErrors, TopicPartitions};
use crate::codec::wire::messages;
use crate::codec::{ErrorCode, Uuid};

messages! {
    DescribeClusterRequest { with_operations: bool, endpoint_type: i8 [1..] = 1, with_fenced: bool [2..] }
    DescribeClusterResponse {
        throttle_ms: i32,
        error: ErrorCode,
        message: Option<String>,
        endpoint_type: i8 [1..] = 1,
        cluster_id: String,
        controller: i32 = -1,
        brokers: Vec<DescribedBroker>,
        operations: i32 = i32::MIN,
    }
    DescribedBroker { id: i32, host: String, port: i32, rack: Option<String>, is_fenced: bool [2..] }

    DescribeLogDirsRequest { topics: Option<Vec<TopicPartitions>> }
    DescribeLogDirsResponse { throttle_ms: i32, error: ErrorCode [3..], dirs: Vec<LogDir> }
    LogDir {
        error: ErrorCode,
        path: String,
        topics: Vec<TopicSizes>,
        total_bytes: i64 [4..] = -1,
        usable_bytes: i64 [4..] = -1,
        is_cordoned: bool [5..],
    }
    TopicSizes { name: String, partitions: Vec<PartitionSize> }
    PartitionSize { index: i32, bytes: i64, lag: i64, is_future: bool }
    AlterReplicaLogDirsRequest { dirs: Vec<WantedLogDir> }
    WantedLogDir { path: String, topics: Vec<TopicPartitions> }
    AlterReplicaLogDirsResponse { throttle_ms: i32, topics: Vec<TopicErrors> }

    ElectLeadersRequest { kind: i8 [1..], topics: Option<Vec<TopicPartitions>>, timeout_ms: i32 }
    ElectLeadersResponse { throttle_ms: i32, error: ErrorCode [1..], topics: Vec<TopicOutcomes> }
    TopicOutcomes { name: String, partitions: Vec<PartitionOutcome> }
    PartitionOutcome { index: i32, error: ErrorCode, message: Option<String> }

    AlterReassignmentsRequest {
        timeout_ms: i32,
        allows_factor_change: bool [1..] = true,
        topics: Vec<WantedTopicReplicas>,
    }
    WantedTopicReplicas { name: String, partitions: Vec<WantedReplicas> }
    WantedReplicas { index: i32, brokers: Option<Vec<i32>> }
    AlterReassignmentsResponse {
        throttle_ms: i32,
        allows_factor_change: bool [1..] = true,
        error: ErrorCode,
        message: Option<String>,
        topics: Vec<TopicOutcomes>,
    }
    ListReassignmentsRequest { timeout_ms: i32, topics: Option<Vec<TopicPartitions>> }
    ListReassignmentsResponse {
        throttle_ms: i32,
        error: ErrorCode,
        message: Option<String>,
        topics: Vec<TopicReassignments>,
    }
    TopicReassignments { name: String, partitions: Vec<Reassignment> }
    Reassignment { index: i32, replicas: Vec<i32>, adding: Vec<i32>, removing: Vec<i32> }

    DescribeQuorumRequest { topics: Vec<WantedQuorums> }
    WantedQuorums { name: String, partitions: Vec<WantedQuorum> }
    WantedQuorum { index: i32 }
    DescribeQuorumResponse {
        error: ErrorCode,
        message: Option<String> [2..],
        topics: Vec<TopicQuorums>,
        nodes: Vec<QuorumNode> [2..],
    }
    TopicQuorums { name: String, partitions: Vec<Quorum> }
    Quorum {
        index: i32,
        error: ErrorCode,
        message: Option<String> [2..],
        leader: i32 = -1,
        leader_epoch: i32,
        high_watermark: i64,
        voters: Vec<QuorumReplica>,
        observers: Vec<QuorumReplica>,
    }
    QuorumReplica {
        id: i32,
        directory_id: Uuid [2..],
        log_end_offset: i64,
        last_fetch_ms: i64 [1..] = -1,
        last_caught_up_ms: i64 [1..] = -1,
    }
    QuorumNode { id: i32, listeners: Vec<QuorumListener> }
    QuorumListener { name: String, host: String, port: u16 }
}
