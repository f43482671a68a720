//! `ApiVersions`, SASL authentication, `Metadata` and `FindCoordinator`.

use bytes::Bytes;

use crate::codec::wire::messages;
use crate::codec::{ErrorCode, Uuid};

messages! {
    ApiVersionsRequest { client_software_name: String [3..], client_software_version: String [3..] }
    ApiVersionsResponse {
        error_code: ErrorCode,
        api_keys: Vec<ApiVersion>,
        throttle_time_ms: i32 [1..],
    } + {
        0 => supported_features: Vec<SupportedFeatureKey>,
        1 => finalized_features_epoch: i64 = -1,
        2 => finalized_features: Vec<FinalizedFeatureKey>,
    }
    SupportedFeatureKey { name: String, min_version: i16, max_version: i16 }
    FinalizedFeatureKey { name: String, max_version_level: i16, min_version_level: i16 }
    ApiVersion { api_key: i16, min_version: i16, max_version: i16 }

    SaslHandshakeRequest { mechanism: String }
    SaslHandshakeResponse { error_code: ErrorCode, mechanisms: Vec<String> }
    SaslAuthenticateRequest { auth_bytes: Bytes }
    SaslAuthenticateResponse {
        error_code: ErrorCode,
        error_message: Option<String>,
        auth_bytes: Bytes,
        session_lifetime_ms: i64 [1..],
    }

    MetadataRequest {
        topics: Option<Vec<MetadataRequestTopic>>,
        allow_auto_topic_creation: bool [4..] = true,
        include_cluster_authorized_operations: bool [8..11],
        include_topic_authorized_operations: bool [8..],
    }
    MetadataRequestTopic { topic_id: Uuid [10..], name: String }
    MetadataResponse {
        throttle_time_ms: i32 [3..],
        brokers: Vec<MetadataResponseBroker>,
        cluster_id: Option<String> [2..],
        controller_id: i32 [1..],
        topics: Vec<MetadataResponseTopic>,
        cluster_authorized_operations: i32 [8..11] = i32::MIN,
    }
    MetadataResponseBroker { node_id: i32, host: String, port: i32, rack: Option<String> [1..] }
    MetadataResponseTopic {
        error_code: ErrorCode,
        name: Option<String>,
        topic_id: Uuid [10..],
        is_internal: bool [1..],
        partitions: Vec<MetadataResponsePartition>,
        topic_authorized_operations: i32 [8..] = i32::MIN,
    }
    MetadataResponsePartition {
        error_code: ErrorCode,
        partition_index: i32,
        leader_id: i32,
        leader_epoch: i32 [7..] = -1,
        replica_nodes: Vec<i32>,
        isr_nodes: Vec<i32>,
        offline_replicas: Vec<i32> [5..],
    }

    FindCoordinatorRequest { key: String [..4], key_type: i8 [1..], coordinator_keys: Vec<String> [4..] }
    FindCoordinatorResponse {
        throttle_time_ms: i32 [1..],
        error_code: ErrorCode [..4],
        error_message: Option<String> [1..4],
        node_id: i32 [..4],
        host: String [..4],
        port: i32 [..4],
        coordinators: Vec<FindCoordinatorResponseCoordinator> [4..],
    }
    /// The `Coordinator` of `FindCoordinatorResponse`.
    FindCoordinatorResponseCoordinator {
        key: String,
        node_id: i32 = -1,
        host: String,
        port: i32 = -1,
        error_code: ErrorCode,
        error_message: Option<String>,
    }
}
