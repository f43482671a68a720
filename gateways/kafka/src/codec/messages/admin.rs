//! Administration of topics and configs.

use crate::codec::wire::messages;
use crate::codec::{ErrorCode, Uuid};

messages! {
    CreateTopicsRequest { topics: Vec<CreatableTopic>, timeout_ms: i32, validate_only: bool [1..] }
    CreatableTopic {
        name: String,
        num_partitions: i32 = -1,
        replication_factor: i16 = -1,
        assignments: Vec<CreatableReplicaAssignment>,
        configs: Vec<CreatableTopicConfig>,
    }
    CreatableReplicaAssignment { partition_index: i32, broker_ids: Vec<i32> }
    /// Also the `AlterableConfig` of `AlterConfigsRequest`.
    CreatableTopicConfig { name: String, value: Option<String> }
    CreateTopicsResponse { throttle_time_ms: i32 [2..], topics: Vec<CreatableTopicResult> }
    CreatableTopicResult {
        name: String,
        topic_id: Uuid [7..],
        error_code: ErrorCode,
        error_message: Option<String> [1..],
        num_partitions: i32 [5..] = -1,
        replication_factor: i16 [5..] = -1,
        configs: Vec<CreatableTopicConfigs> [5..],
    } + {
        0 => topic_config_error_code: ErrorCode,
    }
    CreatableTopicConfigs {
        name: String,
        value: Option<String>,
        read_only: bool,
        config_source: i8,
        is_sensitive: bool,
    }

    DeleteTopicsRequest {
        topics: Vec<DeleteTopicState> [6..],
        topic_names: Vec<String> [..6],
        timeout_ms: i32,
    }
    DeleteTopicState { name: Option<String>, topic_id: Uuid }
    DeleteTopicsResponse { throttle_time_ms: i32 [1..], responses: Vec<DeletableTopicResult> }
    DeletableTopicResult {
        name: Option<String>,
        topic_id: Uuid [6..],
        error_code: ErrorCode,
        error_message: Option<String> [5..],
    }

    CreatePartitionsRequest { topics: Vec<CreatePartitionsTopic>, timeout_ms: i32, validate_only: bool }
    CreatePartitionsTopic { name: String, count: i32, assignments: Option<Vec<CreatePartitionsAssignment>> }
    CreatePartitionsAssignment { broker_ids: Vec<i32> }
    CreatePartitionsResponse { throttle_time_ms: i32, results: Vec<CreatePartitionsTopicResult> }
    CreatePartitionsTopicResult { name: String, error_code: ErrorCode, error_message: Option<String> }

    DescribeConfigsRequest {
        resources: Vec<DescribeConfigsResource>,
        include_synonyms: bool [1..],
        include_documentation: bool [3..],
    }
    DescribeConfigsResource {
        resource_type: i8,
        resource_name: String,
        configuration_keys: Option<Vec<String>>,
    }
    DescribeConfigsResponse { throttle_time_ms: i32, results: Vec<DescribeConfigsResult> }
    DescribeConfigsResult {
        error_code: ErrorCode,
        error_message: Option<String>,
        resource_type: i8,
        resource_name: String,
        configs: Vec<DescribeConfigsResourceResult>,
    }
    DescribeConfigsResourceResult {
        name: String,
        value: Option<String>,
        read_only: bool,
        is_default: bool [..1],
        config_source: i8 [1..],
        is_sensitive: bool,
        synonyms: Vec<DescribeConfigsSynonym> [1..],
        config_type: i8 [3..],
        documentation: Option<String> [3..],
    }
    DescribeConfigsSynonym { name: String, value: Option<String>, source: i8 }

    ListConfigResourcesRequest { resource_types: Vec<i8> [1..] = vec![16] }
    ListConfigResourcesResponse {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        config_resources: Vec<ConfigResource>,
    }
    ConfigResource { resource_name: String, resource_type: i8 [1..] = 16 }

    AlterConfigsRequest { resources: Vec<AlterConfigsResource>, validate_only: bool }
    AlterConfigsResource { resource_type: i8, resource_name: String, configs: Vec<CreatableTopicConfig> }
    IncrementalAlterConfigsRequest { resources: Vec<IncrementalAlterConfigsResource>, validate_only: bool }
    /// The `AlterConfigsResource` of `IncrementalAlterConfigsRequest`.
    IncrementalAlterConfigsResource {
        resource_type: i8,
        resource_name: String,
        configs: Vec<AlterableConfig>,
    }
    /// The `AlterableConfig` of `IncrementalAlterConfigsRequest`.
    AlterableConfig { name: String, config_operation: i8, value: Option<String> }
    /// Also `IncrementalAlterConfigsResponse`.
    AlterConfigsResponse { throttle_time_ms: i32, responses: Vec<AlterConfigsResourceResponse> }
    AlterConfigsResourceResponse {
        error_code: ErrorCode,
        error_message: Option<String>,
        resource_type: i8,
        resource_name: String,
    }
}
