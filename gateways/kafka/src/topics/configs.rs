//! The settings of a topic by Kafka's names.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Not, RangeInclusive};

use phalanx_client::{Extended, TopicSettings};
use phalanx_gateway::config::split_list;
use serde::{Deserialize, Serialize};

use super::known::{self, FOREVER};
use crate::codec::ErrorCode;
use crate::error::Refusal;
use crate::limits::{BATCH_BYTES_MAX, MIB};

const AHEAD_MAX: &str = "message.timestamp.after.max.ms";
const SKEW_MAX: &str = "message.timestamp.difference.max.ms";
const OPENED_MAX: &str = "max.decompressed.message.bytes";
/// Settings with which a higher value keeps more records. The maximum lag must rise before the minimum.
const RETENTION_LIMITS: [&str; 7] = [
    "retention.ms",
    "retention.bytes",
    "segment.ms",
    "segment.bytes",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "min.compaction.lag.ms",
];

/// Part of a topic's record, so a stored format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TopicConfigs {
    /// What a client has set, and the operator's defaults of that time.
    #[serde(rename = "configs")]
    given: BTreeMap<String, String>,
    /// The names of those defaults. Earlier releases leave them out below feature level 9.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    inherited: BTreeSet<String>,
    /// `compact` was taken from the policy. The partitions stay compacted topics, and keep replaced records.
    #[serde(skip_serializing_if = "Not::not")]
    was_compacted: bool,
    /// `compact` was added to the policy of partitions that were created without it.
    #[serde(skip_serializing_if = "Not::not")]
    compacted_late: bool,
    /// The topic is from before feature level 10 or from another program. As in Kafka 3.9, its producers may
    /// use timestamps far ahead unless it has a limit of its own.
    #[serde(default = "yes", skip_serializing_if = "Clone::clone")]
    has_old_defaults: bool,
    /// The operator's `retention_check_interval_ms` at the topic's last change. From feature level 10 on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) retention_check_ms: Option<u64>,
    /// The names of the limits that have no effect until they are set again.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) dormant: BTreeSet<String>,
}

impl TopicConfigs {
    /// Shows the settings of a topic that another program has created.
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
        Self { given, has_old_defaults: true, ..Self::default() }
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
            None if name == AHEAD_MAX && (self.has_old_defaults || self.given(SKEW_MAX).is_some()) => FOREVER,
            None => known::find(name).map_or("", |known| known.1),
        }
    }

    /// The values with these names, as if a client had set them.
    pub(crate) fn only(&self, is_kept: impl Fn(&str) -> bool) -> Self {
        let mut given = self.given.clone();
        given.retain(|name, _| is_kept(name));
        Self { given, ..Self::default() }
    }

    /// `None` restores the default.
    pub(crate) fn set(&mut self, name: &str, value: Option<&str>) -> Result<(), Refusal> {
        self.activate(name);
        // Tools send back what they have read, and earlier releases stored values that are refused now.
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

    /// Takes these values for an operator's earlier defaults, which give way to `defaults` that keep more.
    pub(crate) fn mark_inherited(&mut self, names: &[String], defaults: &Self) {
        if !names.is_empty() {
            self.inherited.extend(names.iter().filter(|name| self.given.contains_key(*name)).cloned());
            *self = self.with_longer_defaults(defaults);
        }
    }

    /// For a row that may have lost the names of its defaults: takes a retention that equals the configured
    /// default for inherited. A wrong guess only keeps more records. Returns whether there was one.
    pub(super) fn recognise_defaults(&mut self, defaults: &Self) -> bool {
        let count_before = self.inherited.len();
        for name in ["retention.ms", "retention.bytes"] {
            if defaults.is_inherited(name) && self.given(name) == defaults.given(name) {
                self.inherited.insert(name.to_owned());
            }
        }
        self.inherited.len() > count_before
    }

    /// Takes the operator's default, unless a client has set another value.
    pub(crate) fn inherit(&mut self, name: &str, value: String) {
        if self.given(name).is_none() && known::find(name).is_some_and(|known| known.1 != value) {
            self.given.insert(name.to_owned(), value);
            self.inherited.insert(name.to_owned());
        }
    }

    /// These settings with the operator's current defaults, as far as those keep more records. Kafka also
    /// follows the others, but here a restore into another cluster would then delete records.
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

    /// Leaves a value that a client has set.
    fn replace_default(&mut self, name: &str, value: String) {
        if self.inherited.remove(name) {
            self.given.remove(name);
        }
        self.inherit(name, value);
    }

    /// Becomes `wanted`. A setting that this takes back gets the value of `defaults`. No other setting does,
    /// so that a change of one never shortens the retention by the way.
    pub(crate) fn change_to(&mut self, mut wanted: Self, defaults: &Self) {
        for name in self.given.keys() {
            let source = if self.is_inherited(name) { &*self } else { defaults };
            wanted.inherit(name, source.get(name).to_owned());
        }
        wanted.compacted_late = self.compacted_late || wanted.is_compacted() && !self.has_compacted_logs();
        wanted.was_compacted = self.has_compacted_logs() && !wanted.is_compacted();
        wanted.has_old_defaults = self.has_old_defaults;
        wanted.retention_check_ms = self.retention_check_ms;
        *self = wanted;
    }

    /// Checks the settings against each other. Values that the topic had `before` stay allowed.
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

    /// Leaves out, or refuses, what needs feature level 10.
    pub(super) fn fit_level_9(&mut self) -> Result<(), Refusal> {
        self.has_old_defaults = true;
        let what = if self.get("cleanup.policy").is_empty() {
            "an empty cleanup.policy"
        } else if self.get(OPENED_MAX) != Self::default().get(OPENED_MAX) {
            OPENED_MAX
        } else {
            return Ok(());
        };
        Err(Refusal::new(ErrorCode::InvalidConfig, format!("{what} needs feature level 10")))
    }

    /// Refuses what needs feature level 9.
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

    /// Whether the end of a partition also waits for transactions that have sent no offsets.
    pub(crate) fn awaits_open_transactions(&self) -> bool {
        self.get("phalanx.await.transactions").eq_ignore_ascii_case("true")
    }

    /// Whether the partitions are compacted topics, which they then stay.
    pub(super) fn has_compacted_logs(&self) -> bool {
        self.is_compacted() || self.was_compacted
    }

    /// The times that a producer may give its records, counted from now. `None`: any.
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

    /// The largest record of a compressed batch, once it is decompressed.
    pub(crate) fn opened_record_bytes_max(&self) -> usize {
        self.limit(OPENED_MAX) as usize
    }

    /// Whether consumers from before Kafka 0.11 are served.
    pub(crate) fn converts_down(&self) -> bool {
        self.get("message.downconversion.enable").eq_ignore_ascii_case("true")
    }

    pub(super) fn wants_messages(&self) -> bool {
        self.get("phalanx.messages").eq_ignore_ascii_case("true")
    }

    /// Whether records go for their age or size.
    pub(crate) fn deletes(&self) -> bool {
        self.get("cleanup.policy").contains("delete")
    }

    /// A negative one means no limit.
    pub(super) fn limit(&self, name: &str) -> u64 {
        self.get(name).parse().unwrap_or(u64::MAX)
    }
}

fn yes() -> bool {
    true
}
