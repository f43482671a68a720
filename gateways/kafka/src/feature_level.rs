//! The cluster feature level that each of the gateway's stored formats and behaviours needs.

/// Compacted partitions have a separate retention for tombstones, and their keys can expire.
pub(crate) const KEY_RETENTION_LEVEL: u32 = 9;
/// Topics have the settings and defaults of Kafka 4, and an interval of retention checks.
pub(crate) const KAFKA_4_TOPICS_LEVEL: u32 = 10;
/// Administrative operations and the topic `*` have ACLs, and rules apply to the names that clients use.
/// Older nodes would ignore such a denial.
pub(crate) const OPERATION_ACLS_LEVEL: u32 = 10;
/// `ApiVersions` announces `share.version` and `transaction.version`.
pub(crate) const KAFKA_4_FEATURES_LEVEL: u32 = 10;
/// A record that is stored as its own message records whether it has `LogAppendTime`.
pub(crate) const APPEND_TIME_LEVEL: u32 = 9;
/// Transactions write to their partitions, and end with markers. Below this level they are staged.
pub(crate) const MARKERS_LEVEL: u32 = 10;
/// The parts of a large batch stay contiguous, and retention counts from a timestamp in the future.
pub(crate) const APPEND_OPTIONS_LEVEL: u32 = 10;
/// A transaction's row lists its partitions, and their limits cannot reject its commit.
pub(crate) const WHOLE_COMMITS_LEVEL: u32 = 9;
/// A committed offset keeps the leader epoch and the retention that came with it.
pub(crate) const OFFSET_DETAILS_LEVEL: u32 = 9;
/// The journal has the members of groups of the consumer protocol.
pub(crate) const CONSUMER_PROTOCOL_LEVEL: u32 = 9;
/// A member's row has its rack, the epochs of its partitions, and a classic member's `JoinGroup` metadata.
pub(crate) const MIXED_GROUPS_LEVEL: u32 = 10;
/// A row whose key would be too long has a digest as its key.
pub(crate) const LONG_IDS_LEVEL: u32 = 10;
/// Groups have their own configs, which an older coordinator would ignore.
pub(crate) const GROUP_CONFIGS_LEVEL: u32 = 10;
/// The journal has share groups, and they have stores.
pub(crate) const SHARE_GROUPS_LEVEL: u32 = 10;
/// A topic's timestamp limits are enforced. Older nodes only store them.
pub(crate) const TIMESTAMP_LIMITS_LEVEL: u32 = 9;
