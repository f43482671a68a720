//! Brokers, and where replicas are.

use super::{TopicErrors, TopicPartitions};
use crate::codec::ErrorCode;
use crate::codec::wire::messages;

messages! {
    DescribeClusterRequest { with_operations: bool, endpoint_type: i8 [1..] = 1 }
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
    DescribedBroker { id: i32, host: String, port: i32, rack: Option<String> }

    DescribeLogDirsRequest { topics: Option<Vec<TopicPartitions>> }
    DescribeLogDirsResponse { throttle_ms: i32, error: ErrorCode [3..], dirs: Vec<LogDir> }
    LogDir {
        error: ErrorCode,
        path: String,
        topics: Vec<TopicSizes>,
        total_bytes: i64 [4..] = -1,
        usable_bytes: i64 [4..] = -1,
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

    AlterReassignmentsRequest { timeout_ms: i32, topics: Vec<WantedTopicReplicas> }
    WantedTopicReplicas { name: String, partitions: Vec<WantedReplicas> }
    WantedReplicas { index: i32, brokers: Option<Vec<i32>> }
    AlterReassignmentsResponse {
        throttle_ms: i32,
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
}
