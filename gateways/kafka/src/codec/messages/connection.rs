//! Versions, logins and metadata.

use bytes::Bytes;

use crate::codec::wire::messages;
use crate::codec::{ErrorCode, Uuid};

messages! {
    ApiVersionsRequest { software_name: String [3..], software_version: String [3..] }
    ApiVersionsResponse { error: ErrorCode, apis: Vec<ApiRange>, throttle_ms: i32 [1..] } + {
        0 => supported_features: Vec<SupportedFeature>,
        1 => finalized_features_epoch: i64 = -1,
        2 => finalized_features: Vec<FinalizedFeature>,
    }
    SupportedFeature { name: String, min_version: i16, max_version: i16 }
    FinalizedFeature { name: String, max_version_level: i16, min_version_level: i16 }
    ApiRange { key: i16, version_min: i16, version_max: i16 }

    SaslHandshakeRequest { mechanism: String }
    SaslHandshakeResponse { error: ErrorCode, mechanisms: Vec<String> }
    SaslAuthenticateRequest { token: Bytes }
    SaslAuthenticateResponse {
        error: ErrorCode,
        message: Option<String>,
        token: Bytes,
        lifetime_ms: i64 [1..],
    }

    MetadataRequest {
        topics: Option<Vec<TopicName>>,
        allows_creation: bool [4..] = true,
        with_cluster_operations: bool [8..11],
        with_topic_operations: bool [8..],
    }
    TopicName { id: Uuid [10..], name: String }
    MetadataResponse {
        throttle_ms: i32 [3..],
        brokers: Vec<BrokerMetadata>,
        cluster_id: Option<String> [2..],
        controller: i32 [1..],
        topics: Vec<TopicMetadata>,
        cluster_operations: i32 [8..11] = i32::MIN,
    }
    BrokerMetadata { id: i32, host: String, port: i32, rack: Option<String> [1..] }
    TopicMetadata {
        error: ErrorCode,
        name: Option<String>,
        id: Uuid [10..],
        is_internal: bool [1..],
        partitions: Vec<PartitionMetadata>,
        operations: i32 [8..] = i32::MIN,
    }
    PartitionMetadata {
        error: ErrorCode,
        index: i32,
        leader: i32,
        leader_epoch: i32 [7..] = -1,
        replicas: Vec<i32>,
        in_sync_replicas: Vec<i32>,
        offline_replicas: Vec<i32> [5..],
    }

    FindCoordinatorRequest { key: String [..4], key_type: i8 [1..], keys: Vec<String> [4..] }
    FindCoordinatorResponse {
        throttle_ms: i32 [1..],
        error: ErrorCode [..4],
        message: Option<String> [1..4],
        id: i32 [..4],
        host: String [..4],
        port: i32 [..4],
        coordinators: Vec<FoundCoordinator> [4..],
    }
    FoundCoordinator {
        key: String,
        id: i32 = -1,
        host: String,
        port: i32 = -1,
        error: ErrorCode,
        message: Option<String>,
    }
}
