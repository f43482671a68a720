//! The keys of `[gateway.kafka]` that are defaults for topic configs, except those for retention and size.

use phalanx_gateway::config::{ConfigError, require};
use serde::{Deserialize, Serialize};

use super::configs::TopicConfigs;
use super::known::FOREVER;

/// Means "no limit" in a key whose name contains `max`.
const NO_LIMIT: i64 = -1;

#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(default)]
pub(crate) struct TopicDefaults {
    cleanup_policy: String,
    delete_retention_ms: i64,
    min_compaction_lag_ms: i64,
    max_compaction_lag_ms: i64,
    segment_bytes: i64,
    segment_ms: i64,
    timestamp_type: String,
    timestamp_before_max_ms: i64,
    timestamp_after_max_ms: i64,
}

impl Default for TopicDefaults {
    fn default() -> Self {
        Self {
            cleanup_policy: "delete".to_owned(),
            delete_retention_ms: 86_400_000,
            min_compaction_lag_ms: 0,
            max_compaction_lag_ms: NO_LIMIT,
            segment_bytes: 1 << 30,
            segment_ms: 604_800_000,
            timestamp_type: "CreateTime".to_owned(),
            timestamp_before_max_ms: NO_LIMIT,
            timestamp_after_max_ms: NO_LIMIT,
        }
    }
}

impl TopicDefaults {
    pub(crate) fn pass_on(&self, configs: &mut TopicConfigs) {
        for (_, name, value) in self.values() {
            configs.inherit(name, value);
        }
    }

    pub(crate) fn check(&self) -> Result<(), ConfigError> {
        let mut configs = TopicConfigs::default();
        for (key, name, value) in self.values() {
            let outcome = configs
                .set(name, Some(&value))
                .and_then(|()| configs.check_together(&TopicConfigs::default()));
            let why = outcome.err().and_then(|refusal| refusal.message);
            require(why.is_none(), key, || format!("{key}: {}", why.unwrap_or_default()))?;
        }
        Ok(())
    }

    /// Each key, the topic config that it is the default for, and its value.
    fn values(&self) -> [(&'static str, &'static str, String); 9] {
        let limit = |value: i64| if value == NO_LIMIT { FOREVER.to_owned() } else { value.to_string() };
        [
            ("gateway.kafka.cleanup_policy", "cleanup.policy", self.cleanup_policy.trim().to_owned()),
            (
                "gateway.kafka.delete_retention_ms",
                "delete.retention.ms",
                self.delete_retention_ms.to_string(),
            ),
            (
                "gateway.kafka.min_compaction_lag_ms",
                "min.compaction.lag.ms",
                self.min_compaction_lag_ms.to_string(),
            ),
            (
                "gateway.kafka.max_compaction_lag_ms",
                "max.compaction.lag.ms",
                limit(self.max_compaction_lag_ms),
            ),
            ("gateway.kafka.segment_bytes", "segment.bytes", self.segment_bytes.to_string()),
            ("gateway.kafka.segment_ms", "segment.ms", self.segment_ms.to_string()),
            ("gateway.kafka.timestamp_type", "message.timestamp.type", self.timestamp_type.trim().to_owned()),
            (
                "gateway.kafka.timestamp_before_max_ms",
                "message.timestamp.before.max.ms",
                limit(self.timestamp_before_max_ms),
            ),
            (
                "gateway.kafka.timestamp_after_max_ms",
                "message.timestamp.after.max.ms",
                limit(self.timestamp_after_max_ms),
            ),
        ]
    }
}
