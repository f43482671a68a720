//! Reads the records of Kafka topics that were written below feature level 9. The value of such a record is
//! compact JSON in a form that never changes.

use super::stored::KAFKA_TOPIC_RECORD_KIND;
use crate::catalog::records::RecordRow;

const DAY_MS: u64 = 86_400_000;
const NO_LIMIT: u64 = i64::MAX.unsigned_abs();

/// The record of a topic that has no `level`.
#[derive(Clone, Copy)]
pub(crate) struct OldTopicRecord<'a> {
    json: &'a str,
}

impl<'a> OldTopicRecord<'a> {
    pub(crate) fn of(row: &'a RecordRow) -> Option<Self> {
        if row.kind != KAFKA_TOPIC_RECORD_KIND {
            return None;
        }
        let json = str::from_utf8(&row.value).ok()?;
        (!json.contains(r#""level":"#) && !json.contains(r#""deleting":true"#)).then_some(Self { json })
    }

    /// Whether it has a setting that was only stored, and that a node would enforce at feature level 9.
    pub(crate) fn has_dormant(self) -> bool {
        let key_limit = self.limit("retention.ms", 7 * DAY_MS).min(self.limit("retention.bytes", NO_LIMIT));
        let loses_keys = self.has_policy("delete") && key_limit < NO_LIMIT;
        let lag_ms = self.limit("segment.ms", 7 * DAY_MS).min(self.limit("max.compaction.lag.ms", NO_LIMIT));
        let compacts_earlier = lag_ms < self.limit("delete.retention.ms", DAY_MS);
        self.limits_timestamps() || (self.has_policy("compact") && (loses_keys || compacts_earlier))
    }

    /// The value with which a topic that has had `level` keeps its limits on timestamps. `None`: it needs no
    /// change.
    pub(crate) fn with_level(self, level: u32) -> Option<String> {
        // The gateway gives these topics their level, because their partitions change with it.
        let is_rewritten = self.has_policy("compact") || self.setting("retention.bytes").is_some();
        let members = self.json.strip_suffix('}').filter(|_| self.limits_timestamps() && !is_rewritten)?;
        Some(format!(r#"{members},"level":{level}}}"#))
    }

    fn limits_timestamps(self) -> bool {
        ["after", "before", "difference"]
            .iter()
            .any(|side| self.limit(&format!("message.timestamp.{side}.max.ms"), NO_LIMIT) < NO_LIMIT)
    }

    fn has_policy(self, policy: &str) -> bool {
        self.setting("cleanup.policy").unwrap_or("delete").contains(policy)
    }

    /// The value of a numeric limit. A negative value means no limit.
    fn limit(self, name: &str, default: u64) -> u64 {
        self.setting(name).map_or(default, |value| value.parse().unwrap_or(NO_LIMIT))
    }

    /// The value of a setting, found by a plain search. Quotes inside a JSON string are escaped, so no value
    /// can look like this member.
    fn setting(self, name: &str) -> Option<&'a str> {
        let (_, rest) = self.json.split_once(format!(r#""{name}":""#).as_str())?;
        rest.split('"').next()
    }
}
