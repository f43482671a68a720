//! Administration of topics and their settings.

use crate::codec::wire::messages;
use crate::codec::{ErrorCode, Uuid};

messages! {
    CreateTopicsRequest { topics: Vec<NewTopic>, timeout_ms: i32, only_validates: bool [1..] }
    NewTopic {
        name: String,
        partitions: i32 = -1,
        replicas: i16 = -1,
        assignments: Vec<ReplicaAssignment>,
        configs: Vec<ConfigValue>,
    }
    ReplicaAssignment { index: i32, brokers: Vec<i32> }
    ConfigValue { name: String, value: Option<String> }
    CreateTopicsResponse { throttle_ms: i32 [2..], topics: Vec<CreatedTopic> }
    CreatedTopic {
        name: String,
        id: Uuid [7..],
        error: ErrorCode,
        message: Option<String> [1..],
        partitions: i32 [5..] = -1,
        replicas: i16 [5..] = -1,
        configs: Vec<CreatedConfig> [5..],
    } + { 0 => config_error: ErrorCode }
    CreatedConfig { name: String, value: Option<String>, is_read_only: bool, source: i8, is_sensitive: bool }

    DeleteTopicsRequest { topics: Vec<TopicToDelete> [6..], names: Vec<String> [..6], timeout_ms: i32 }
    TopicToDelete { name: Option<String>, id: Uuid }
    DeleteTopicsResponse { throttle_ms: i32 [1..], topics: Vec<DeletedTopic> }
    DeletedTopic { name: Option<String>, id: Uuid [6..], error: ErrorCode, message: Option<String> [5..] }

    CreatePartitionsRequest { topics: Vec<NewPartitions>, timeout_ms: i32, only_validates: bool }
    NewPartitions { name: String, count: i32, assignments: Option<Vec<BrokerList>> }
    BrokerList { brokers: Vec<i32> }
    CreatePartitionsResponse { throttle_ms: i32, topics: Vec<GrownTopic> }
    GrownTopic { name: String, error: ErrorCode, message: Option<String> }

    DescribeConfigsRequest {
        resources: Vec<ConfigQuery>,
        with_synonyms: bool [1..],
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
        is_default: bool [..1],
        source: i8 [1..],
        is_sensitive: bool,
        synonyms: Vec<ConfigSynonym> [1..],
        value_type: i8 [3..],
        documentation: Option<String> [3..],
    }
    ConfigSynonym { name: String, value: Option<String>, source: i8 }

    ListConfigResourcesRequest { kinds: Vec<i8> [1..] = vec![16] }
    ListConfigResourcesResponse { throttle_ms: i32, error: ErrorCode, resources: Vec<ConfigResource> }
    ConfigResource { name: String, kind: i8 [1..] = 16 }

    AlterConfigsRequest { resources: Vec<ReplacedConfigs>, only_validates: bool }
    ReplacedConfigs { kind: i8, name: String, configs: Vec<ConfigValue> }
    IncrementalAlterConfigsRequest { resources: Vec<ChangedConfigs>, only_validates: bool }
    ChangedConfigs { kind: i8, name: String, configs: Vec<ConfigChange> }
    ConfigChange { name: String, operation: i8, value: Option<String> }
    AlterConfigsResponse { throttle_ms: i32, resources: Vec<AlteredResource> }
    AlteredResource { error: ErrorCode, message: Option<String>, kind: i8, name: String }
}
