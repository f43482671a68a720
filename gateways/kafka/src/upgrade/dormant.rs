//! Dormant configs: limits that a topic stored but did not enforce below feature level 9. Enforcing them
//! would delete or reject records, so they have no effect until they are set again (ADR 0087).

use phalanx_client::{Client, Error, Record};
use phalanx_gateway::upgrade::{LevelStep, UpgradeNote};
use phalanx_levels::Feature;

use crate::topics::configs::TopicConfigs;
use crate::topics::{KIND, TopicRow, Topics, decode_row};

const POLICY: &str = "cleanup.policy";
/// The limits that can delete the latest record of a key under `compact,delete`.
const KEY_LIMITS: [&str; 2] = ["retention.bytes", "retention.ms"];
/// The limits that can remove a replaced record before `delete.retention.ms`. Below level 9, the record stays
/// that long.
const COMPACTION_LIMITS: [&str; 2] = ["max.compaction.lag.ms", "segment.ms"];
const TIMESTAMP_LIMITS: [&str; 3] = [
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.difference.max.ms",
];

impl Topics {
    pub(crate) fn decode(&self, record: &Record) -> Result<TopicRow, Error> {
        let row = decode_row(record)?;
        let is_at_level_9 = row.has_unmarked_limits()
            && self.features.has(Feature::KeyRetention)
            && !self.features.has(Feature::DormantSettings);
        Ok(row.with_dormant(is_at_level_9))
    }
}

impl TopicRow {
    /// Whether the row has timestamp limits that version 0.2.0 enforces at level 9 without rewriting the row.
    fn has_unmarked_limits(&self) -> bool {
        self.level == 0
            && !self.configs.changes_logs_at_level_9()
            && TIMESTAMP_LIMITS.iter().any(|name| self.configs.limit(name) < i64::MAX.unsigned_abs())
    }

    /// Marks the row's dormant limits. Only a cluster that has run version 0.2.0 is at level 9. When it
    /// leaves that level, the catalog stores what is assumed here.
    fn with_dormant(mut self, is_at_level_9: bool) -> Self {
        if is_at_level_9 && self.has_unmarked_limits() {
            self.level = Feature::KeyRetention.level();
        } else if self.level == 0 {
            self.configs.mark_dormant();
        }
        self
    }
}

impl TopicConfigs {
    /// Whether the partitions get different settings at feature level 9.
    pub(crate) fn changes_logs_at_level_9(&self) -> bool {
        self.is_compacted() || self.given("retention.bytes").is_some()
    }

    /// Marks the dormant limits of a row that was written below level 9.
    fn mark_dormant(&mut self) {
        let mut names = TIMESTAMP_LIMITS.to_vec();
        if self.is_compacted() {
            let kept_ms = self.limit("delete.retention.ms");
            names.extend(COMPACTION_LIMITS.into_iter().filter(|name| self.limit(name) < kept_ms));
            names.extend(KEY_LIMITS.into_iter().filter(|_| self.deletes()));
        }
        names.retain(|name| self.limit(name) < i64::MAX.unsigned_abs());
        self.dormant = names.into_iter().map(str::to_owned).collect();
    }

    /// The dormant configs with their values, such as `retention.ms=5000`.
    pub(crate) fn dormant_settings(&self) -> Vec<String> {
        self.dormant.iter().map(|name| format!("{name}={}", self.get(name))).collect()
    }

    /// Like [`Self::limit`], but a dormant config means no limit.
    pub(crate) fn limit_in_force(&self, name: &str) -> u64 {
        if self.dormant.contains(name) { u64::MAX } else { self.limit(name) }
    }

    /// Activates a dormant config. Call it when a client sets `name`.
    pub(crate) fn activate(&mut self, name: &str) {
        self.dormant.remove(name);
        if name == POLICY {
            self.dormant.retain(|other| !KEY_LIMITS.contains(&other.as_str()));
        }
    }

    /// Carries the dormant marks over to configs that replace all of `before`. Their sender must resend the
    /// values that it does not mean to change, so only a different value activates a config.
    pub(crate) fn keep_dormant(&mut self, before: &Self) {
        self.dormant.clone_from(&before.dormant);
        for (name, value) in self.all_given().clone() {
            if before.get(&name) != value {
                self.activate(&name);
            }
        }
    }

    /// Activates all given configs if an `AlterConfigs` changes nothing, since such a request can only be
    /// meant to set its values again.
    pub(crate) fn activated_if_repeated(mut self, before: &Self) -> Self {
        let given = self.all_given().clone();
        if given.iter().all(|(name, value)| before.get(name) == value.as_str())
            && before.all_given().keys().all(|name| given.contains_key(name) || before.is_inherited(name))
        {
            given.keys().for_each(|name| self.activate(name));
        }
        self
    }
}

pub(crate) async fn preview_upgrade(client: Client, step: LevelStep) -> Result<Vec<UpgradeNote>, Error> {
    let mut notes = Vec::new();
    for record in client.records().list(KIND, "").await? {
        let row = decode_row(&record)?.with_dormant(step.from == Feature::KeyRetention.level());
        if row.deleting {
            continue;
        }
        let object = format!("topic {}", record.key);
        for setting in row.configs.dormant_settings() {
            if Feature::DormantSettings.is_in(step.to) {
                notes.push(UpgradeNote::dormant(&object, &setting, "it is set again"));
            } else if step.reaches(Feature::KeyRetention) {
                let text = format!("older nodes would delete or refuse records by {setting}");
                notes.push(UpgradeNote::blocking(&object, &text));
            }
        }
        let has_size = !row.configs.is_compacted() && row.configs.limit("retention.bytes") != u64::MAX;
        if has_size && step.reaches(Feature::KeyRetention) {
            let text = "each partition may keep segment.bytes more than retention.bytes";
            notes.push(UpgradeNote::change(&object, text));
        }
    }
    Ok(notes)
}
