//! Commands that manage policies: settings for all queues whose names match a pattern. `catalog::policies`
//! applies them.

use super::QueueSettings;

/// See [`CommandKind::PutPolicy`](super::CommandKind::PutPolicy). Replaces the policy of that name. Stored
/// with the uid of the dead-letter target.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PutPolicy {
    /// Namespace of its queues.
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// Its name within the namespace; 1–255 bytes of UTF-8, no control characters.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Pattern over queue names: `*` stands for one word between dots, `#` for any number of words.
    #[prost(string, tag = "3")]
    pub pattern: String,
    /// If two policies set the same setting of a queue, the one with the higher precedence counts.
    #[prost(uint32, tag = "4")]
    pub precedence: u32,
    /// The settings. One that is 0 or off is not set by the policy.
    #[prost(message, required, tag = "5")]
    pub settings: QueueSettings,
}

/// See [`CommandKind::DeletePolicy`](super::CommandKind::DeletePolicy).
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct DeletePolicy {
    /// Namespace of the policy.
    #[prost(string, tag = "1")]
    pub namespace: String,
    /// Name of the policy.
    #[prost(string, tag = "2")]
    pub name: String,
}
