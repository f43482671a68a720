//! Administration of topics and their settings.

use super::NamedError;
use crate::codec::ErrorCode;
use crate::codec::wire::messages;

messages! {
    CreateTopicsRequest { topics: Vec<NewTopic>, timeout_ms: i32, only_validates: bool }
    NewTopic {
        name: String,
        partitions: i32 = -1,
        replicas: i16 = -1,
        assignments: Vec<ReplicaAssignment>,
        configs: Vec<ConfigValue>,
    }
    ReplicaAssignment { index: i32, brokers: Vec<i32> }
    ConfigValue { name: String, value: Option<String> }
    CreateTopicsResponse { throttle_ms: i32, topics: Vec<CreatedTopic> }
    CreatedTopic {
        name: String,
        error: ErrorCode,
        message: Option<String>,
        partitions: i32 [5..] = -1,
        replicas: i16 [5..] = -1,
        configs: Vec<CreatedConfig> [5..],
    }
    CreatedConfig { name: String, value: Option<String>, is_read_only: bool, source: i8, is_sensitive: bool }

    DeleteTopicsRequest { names: Vec<String>, timeout_ms: i32 }
    DeleteTopicsResponse { throttle_ms: i32, topics: Vec<NamedError> }

    CreatePartitionsRequest { topics: Vec<NewPartitions>, timeout_ms: i32, only_validates: bool }
    NewPartitions { name: String, count: i32, assignments: Option<Vec<BrokerList>> }
    BrokerList { brokers: Vec<i32> }
    CreatePartitionsResponse { throttle_ms: i32, topics: Vec<GrownTopic> }
    GrownTopic { name: String, error: ErrorCode, message: Option<String> }

    DescribeConfigsRequest {
        resources: Vec<ConfigQuery>,
        with_synonyms: bool,
        with_documentation: bool [3..],
    }
    ConfigQuery { kind: i8, name: String, keys: Option<Vec<String>> }
    DescribeConfigsResponse { throttle_ms: i32, resources: Vec<DescribedResource> }
    DescribedResource {
        error: ErrorCode,
        message: Option<String>,
        kind: i8,
        name: String,
        configs: Vec<DescribedConfig>,
    }
    DescribedConfig {
        name: String,
        value: Option<String>,
        is_read_only: bool,
        source: i8,
        is_sensitive: bool,
        synonyms: Vec<ConfigSynonym>,
        value_type: i8 [3..],
        documentation: Option<String> [3..],
    }
    ConfigSynonym { name: String, value: Option<String>, source: i8 }

    AlterConfigsRequest { resources: Vec<ReplacedConfigs>, only_validates: bool }
    ReplacedConfigs { kind: i8, name: String, configs: Vec<ConfigValue> }
    IncrementalAlterConfigsRequest { resources: Vec<ChangedConfigs>, only_validates: bool }
    ChangedConfigs { kind: i8, name: String, configs: Vec<ConfigChange> }
    ConfigChange { name: String, operation: i8, value: Option<String> }
    AlterConfigsResponse { throttle_ms: i32, resources: Vec<AlteredResource> }
    AlteredResource { error: ErrorCode, message: Option<String>, kind: i8, name: String }
}
