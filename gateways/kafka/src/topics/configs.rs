//! The configs of a topic, under Kafka's names.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Not, RangeInclusive};

use phalanx_client::{Extended, TopicSettings};
use phalanx_gateway::config::split_list;
use serde::{Deserialize, Serialize};

use super::known;
use crate::codec::ErrorCode;
use crate::error::Refusal;
use crate::limits::{BATCH_BYTES_MAX, MIB};

const AHEAD_MAX: &str = "message.timestamp.after.max.ms";
const KAFKA_4_AHEAD_MS: &str = "3600000";
const SKEW_MAX: &str = "message.timestamp.difference.max.ms";
const OPENED_MAX: &str = "max.decompressed.message.bytes";
/// The configs for which a higher value retains more records. The order matters: the maximum compaction lag
/// must be raised before the minimum.
const RETENTION_LIMITS: [&str; 7] = [
    "retention.ms",
    "retention.bytes",
    "segment.ms",
    "segment.bytes",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "min.compaction.lag.ms",
];

/// The configs of a topic. They are part of its catalog record, so this is a stored format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TopicConfigs {
    /// The values that a client has set, and those inherited from the gateway's defaults at the time.
    #[serde(rename = "configs")]
    given: BTreeMap<String, String>,
    /// The names of the inherited values. Earlier releases omit them below feature level 9.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    inherited: BTreeSet<String>,
    /// Whether `compact` was removed from the policy. The partitions remain compacted topics, but keep
    /// replaced records.
    #[serde(skip_serializing_if = "Not::not")]
    was_compacted: bool,
    /// Whether `compact` was added to the policy after the partitions were created.
    #[serde(skip_serializing_if = "Not::not")]
    compacted_late: bool,
    /// `Some(false)` in a topic that release 0.3.0 has created at feature level 10. As in Kafka 4, it rejects
    /// timestamps beyond [`KAFKA_4_AHEAD_MS`] by default. Other topics accept them, as in Kafka 3.9.
    #[serde(skip_serializing_if = "Option::is_none")]
    has_old_defaults: Option<bool>,
    /// The gateway's `retention_check_interval_ms` at the topic's last change. Written from feature level 10
    /// on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) retention_check_ms: Option<u64>,
    /// The names of the limits that have no effect until they are set again.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) dormant: BTreeSet<String>,
}

impl TopicConfigs {
    /// The Kafka configs that correspond to the settings of a native topic.
    pub(super) fn of_native(settings: &Extended<TopicSettings>) -> Self {
        let (policy, time, bytes) = match (settings.extra.key_ttl, settings.extra.compacted_bytes) {
            _ if !settings.compact => ("delete", settings.retain, settings.retain_bytes),
            (None, None) => ("compact", settings.retain, settings.retain_bytes),
            (time, bytes) => ("compact,delete", time, bytes),
        };
        let is_kept = bytes.is_some() || settings.compact;
        let retention_ms = time.map_or(if is_kept { -1 } else { 0 }, |time| time.as_millis() as i64);
        let given = [
            ("cleanup.policy", policy.to_owned()),
            ("max.message.bytes", settings.body_bytes_max.unwrap_or(MIB as u64).to_string()),
            ("phalanx.messages", true.to_string()),
            ("retention.bytes", bytes.map_or(-1, |bytes| bytes as i64).to_string()),
            ("retention.ms", retention_ms.to_string()),
        ];
        let given = given.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
        Self { given, ..Self::default() }
    }

    pub(crate) fn given(&self, name: &str) -> Option<&str> {
        self.given.get(name).map(String::as_str)
    }

    pub(crate) fn all_given(&self) -> &BTreeMap<String, String> {
        &self.given
    }

    pub(crate) fn get(&self, name: &str) -> &str {
        match self.given(name) {
            Some(value) => value,
            None if name == AHEAD_MAX
                && self.has_old_defaults == Some(false)
                && self.given(SKEW_MAX).is_none() =>
            {
                KAFKA_4_AHEAD_MS
            }
            None => known::find(name).map_or("", |known| known.1),
        }
    }

    /// Keeps only the values whose names pass `is_kept`, as if a client had set them.
    pub(crate) fn only(&self, is_kept: impl Fn(&str) -> bool) -> Self {
        let mut given = self.given.clone();
        given.retain(|name, _| is_kept(name));
        Self { given, ..Self::default() }
    }

    /// Validates and sets a config. `None` restores the default.
    pub(crate) fn set(&mut self, name: &str, value: Option<&str>) -> Result<(), Refusal> {
        self.activate(name);
        // Tools send back what they have read, and earlier releases stored values that are invalid today.
        if value.is_some() && value.map(str::trim) == self.given(name) {
            self.inherited.remove(name);
            return Ok(());
        }
        let invalid = |why| Refusal::new(ErrorCode::InvalidConfig, why);
        // As in Kafka, a setting that does not exist can be deleted.
        if value.is_none() && known::find(name).is_none() {
            return Ok(());
        }
        let (_, _, value_type, _) =
            known::find(name).ok_or_else(|| invalid(format!("Unknown topic config name: {name}")))?;
        self.inherited.remove(name);
        match value.map(str::trim) {
            None => self.given.remove(name),
            Some(value) if value_type.allows(value) => self.given.insert(name.to_owned(), value.to_owned()),
            Some(value) => return Err(invalid(format!("Invalid value {value} for configuration {name}"))),
        };
        Ok(())
    }

    pub(crate) fn is_inherited(&self, name: &str) -> bool {
        self.inherited.contains(name)
    }

    pub(crate) fn all_inherited(&self) -> &BTreeSet<String> {
        &self.inherited
    }

    /// Marks these configs as inherited from earlier defaults, so that they follow `defaults` that retain
    /// more.
    pub(crate) fn mark_inherited(&mut self, names: &[String], defaults: &Self) {
        if !names.is_empty() {
            self.inherited.extend(names.iter().filter(|name| self.given.contains_key(*name)).cloned());
            *self = self.with_longer_defaults(defaults);
        }
    }

    /// Marks a retention config as inherited if it equals the configured default, and returns whether any was
    /// marked. This repairs a row that may have lost its `inherited` names. A wrong guess only retains more
    /// records.
    pub(super) fn recognise_defaults(&mut self, defaults: &Self) -> bool {
        let count_before = self.inherited.len();
        for name in ["retention.ms", "retention.bytes"] {
            if defaults.is_inherited(name) && self.given(name) == defaults.given(name) {
                self.inherited.insert(name.to_owned());
            }
        }
        self.inherited.len() > count_before
    }

    /// Inherits the gateway's default for a config, unless the config already has a value.
    pub(crate) fn inherit(&mut self, name: &str, value: String) {
        if self.given(name).is_none() && known::find(name).is_some() && self.get(name) != value {
            self.given.insert(name.to_owned(), value);
            self.inherited.insert(name.to_owned());
        }
    }

    /// These configs with the gateway's current defaults, where those retain more records. Kafka also follows
    /// defaults that retain less, but here a restore into another cluster would then delete records.
    pub(super) fn with_longer_defaults(&self, defaults: &Self) -> Self {
        let mut configs = self.clone();
        for name in RETENTION_LIMITS.into_iter().filter(|name| defaults.limit(name) > self.limit(name)) {
            let mut raised = configs.clone();
            raised.replace_default(name, defaults.get(name).to_owned());
            if raised.check_together(self).is_ok() {
                configs = raised;
            }
        }
        let (kept, ended): (Vec<&str>, Vec<&str>) = split_list(self.get("cleanup.policy"))
            .partition(|policy| defaults.get("cleanup.policy").contains(*policy));
        if !ended.is_empty() {
            configs.replace_default("cleanup.policy", kept.join(","));
            configs.was_compacted = self.has_compacted_logs() && !configs.is_compacted();
        }
        configs
    }

    /// Replaces an inherited or missing value with a new default. Keeps a value that a client has set.
    fn replace_default(&mut self, name: &str, value: String) {
        if self.inherited.remove(name) {
            self.given.remove(name);
        }
        self.inherit(name, value);
    }

    /// Replaces these configs with `wanted`. A config that `wanted` removes gets its value from `defaults`.
    /// No other config does, so that changing one config never shortens the retention as a side effect.
    pub(crate) fn change_to(&mut self, mut wanted: Self, defaults: &Self) {
        wanted.has_old_defaults = self.has_old_defaults;
        for name in self.given.keys() {
            let source = if self.is_inherited(name) { &*self } else { defaults };
            wanted.inherit(name, source.get(name).to_owned());
        }
        wanted.compacted_late = self.compacted_late || wanted.is_compacted() && !self.has_compacted_logs();
        wanted.was_compacted = self.has_compacted_logs() && !wanted.is_compacted();
        wanted.retention_check_ms = self.retention_check_ms;
        *self = wanted;
    }

    /// Checks the configs for consistency. A combination that the topic had `before` stays allowed.
    pub(crate) fn check_together(&self, before: &Self) -> Result<(), Refusal> {
        let lags = |configs: &Self| {
            ["min.compaction.lag.ms", "max.compaction.lag.ms"].map(|name| configs.limit(name))
        };
        let [least_ms, most_ms] = lags(self);
        if least_ms > most_ms && lags(self) != lags(before) {
            let message =
                format!("min.compaction.lag.ms ({least_ms}) is above max.compaction.lag.ms ({most_ms})");
            return Err(Refusal::new(ErrorCode::InvalidConfig, message));
        }
        Ok(())
    }

    /// Rejects configs that need feature level 10.
    pub(super) fn check_level_9(&self) -> Result<(), Refusal> {
        let what = if self.get("cleanup.policy").is_empty() {
            "an empty cleanup.policy"
        } else if self.get(OPENED_MAX) != Self::default().get(OPENED_MAX) {
            OPENED_MAX
        } else {
            return Ok(());
        };
        Err(Refusal::new(ErrorCode::InvalidConfig, format!("{what} needs feature level 10")))
    }

    /// Rejects configs that need feature level 9.
    pub(super) fn check_older_nodes(&self) -> Result<(), Refusal> {
        let message = if self.was_compacted || self.compacted_late {
            "cleanup.policy: adding or removing `compact` needs feature level 9"
        } else if self.awaits_open_transactions() {
            "phalanx.await.transactions needs feature level 9"
        } else {
            return Ok(());
        };
        Err(Refusal::new(ErrorCode::InvalidConfig, message))
    }

    pub(crate) fn is_compacted_late(&self) -> bool {
        self.compacted_late
    }

    /// Whether a partition's end offset also waits for staged transactions that have sent no offsets.
    pub(crate) fn awaits_open_transactions(&self) -> bool {
        self.get("phalanx.await.transactions").eq_ignore_ascii_case("true")
    }

    /// Whether the partitions are compacted topics. Once they are, they remain so.
    pub(super) fn has_compacted_logs(&self) -> bool {
        self.is_compacted() || self.was_compacted
    }

    /// The allowed range of record timestamps, relative to now. `None` if there is no limit.
    pub(crate) fn allowed_skew_ms(&self) -> Option<RangeInclusive<i64>> {
        let read =
            |name| i64::try_from(self.limit_in_force(name)).ok().filter(|time_ms| *time_ms != i64::MAX);
        let both = read(SKEW_MAX);
        let before = read("message.timestamp.before.max.ms").or(both);
        let after = read(AHEAD_MAX).or(both);
        before.or(after).map(|_| -before.unwrap_or(i64::MAX)..=after.unwrap_or(i64::MAX))
    }

    pub(crate) fn is_compacted(&self) -> bool {
        self.get("cleanup.policy").contains("compact")
    }

    pub(crate) fn has_append_time(&self) -> bool {
        self.get("message.timestamp.type") == "LogAppendTime"
    }

    pub(crate) fn batch_bytes_max(&self) -> usize {
        self.limit("max.message.bytes").min(BATCH_BYTES_MAX as u64) as usize
    }

    /// The maximum size of one record of a compressed batch after decompression.
    pub(crate) fn opened_record_bytes_max(&self) -> usize {
        self.limit(OPENED_MAX) as usize
    }

    /// Whether records are down-converted for consumers older than Kafka 0.11.
    pub(crate) fn converts_down(&self) -> bool {
        self.get("message.downconversion.enable").eq_ignore_ascii_case("true")
    }

    pub(super) fn wants_messages(&self) -> bool {
        self.get("phalanx.messages").eq_ignore_ascii_case("true")
    }

    /// Whether records are deleted by age or size.
    pub(crate) fn deletes(&self) -> bool {
        self.get("cleanup.policy").contains("delete")
    }

    /// The value of a numeric limit. A negative value means no limit, and is returned as `u64::MAX`.
    pub(crate) fn limit(&self, name: &str) -> u64 {
        self.get(name).parse().unwrap_or(u64::MAX)
    }
}
