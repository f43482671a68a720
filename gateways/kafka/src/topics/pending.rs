//! Which native settings of the partitions a change of a topic writes.
//!
//! A partition has two owners: the gateway derives some settings from the topic's configs, and an operator
//! may set any. So a change writes a setting only if it follows from a config that the change alters, or if
//! the partition still has the value that the gateway gave it.

use std::collections::{BTreeMap, BTreeSet};

use phalanx_client::{Extended, Topic, TopicSettings};
use phalanx_formats::settings::{SettingValues, Value};
use serde::{Deserialize, Serialize};

use super::TopicRow;

/// The settings whose values depend on a topic's configs.
const DERIVED: [&str; 6] = ["compact", "compacted_bytes", "key_ttl", "retain", "retain_bytes", "tombstone"];
/// The number of a setting that is off, or sets no limit.
const UNSET: u64 = 0;

/// The writes that an unfinished change still owes to the partitions that existed before it. This is part of
/// the topic's record, and so a stored format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct PendingSettings {
    /// The settings that follow from a changed config. They replace an operator's value.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    named: BTreeSet<String>,
    /// The earlier values of settings that change for another reason, such as a higher feature level.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    outdated: BTreeMap<String, BTreeSet<u64>>,
    /// The partitions whose settings `apply` writes itself. With the topic's retention, even for a moment,
    /// they could lose records that the file keeps.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    spared: BTreeSet<i32>,
    /// Whether any limit may have changed. Each is then raised to what the configs imply.
    #[serde(skip)]
    is_guessed: bool,
    /// Whether the feature level keeps this out of the record, so that other gateways can only guess it.
    #[serde(skip)]
    pub(super) is_unstored: bool,
}

impl PendingSettings {
    /// The writes that lead from one row to the next, with those that a failed change has left.
    pub(super) fn between(before: &TopicRow, after: &TopicRow, spared: &BTreeSet<i32>) -> Self {
        let mut pending = Self { spared: spared.clone(), ..before.pending.clone().unwrap_or_default() };
        let mut unedited = before.configs.clone();
        unedited.retention_check_ms = after.configs.retention_check_ms;
        let unedited = SettingValues::of(&unedited.settings(after.level));
        let implied = after.settings();
        pending.named.extend(differing(&unedited, &implied).map(str::to_owned));
        pending.note_outdated(&before.settings(), &implied);
        if before.level == 0 {
            pending.note_outdated(&SettingValues::of(&before.configs.settings_of_first_release()), &implied);
        }
        pending
    }

    /// The writes for a change whose record does not name them. A partition that was never updated still
    /// shows what the gateway had derived. Any other value may be an operator's, and is never lowered.
    pub(super) fn guess<'a>(row: &TopicRow, partitions: impl Iterator<Item = &'a Extended<Topic>>) -> Self {
        let mut pending = Self { is_guessed: true, ..Self::default() };
        let implied = row.settings();
        for partition in partitions.filter(|partition| partition.version == 1) {
            pending.note_outdated(&SettingValues::of(&partition.settings()), &implied);
        }
        pending
    }

    /// Whether this partition may need a write.
    pub(super) fn concerns(&self, partition: i32) -> bool {
        let is_empty = self.named.is_empty() && self.outdated.is_empty() && !self.is_guessed;
        !is_empty && !self.spared.contains(&partition)
    }

    /// The settings of a partition after the change. `None` if they stay as they are.
    pub(super) fn applied_to(
        &self,
        partition: &Extended<Topic>,
        row: &TopicRow,
    ) -> Option<Extended<TopicSettings>> {
        let actual = SettingValues::of(&partition.settings());
        let implied = row.settings();
        let mut wanted = actual.clone();
        for key in differing(&actual, &implied) {
            let value = number(&actual, key);
            let is_outdated = self.outdated.get(key).is_some_and(|earlier| earlier.contains(&value));
            let is_raised = self.is_guessed && keeps_more(key, number(&implied, key), value);
            if self.named.contains(key) || is_outdated || is_raised {
                wanted.set(key, implied.get(key).cloned());
            }
        }
        (wanted != actual).then(|| wanted.to())
    }

    fn note_outdated(&mut self, earlier: &SettingValues, implied: &SettingValues) {
        for key in differing(earlier, implied).filter(|key| !self.named.contains(*key)) {
            self.outdated.entry(key.to_owned()).or_default().insert(number(earlier, key));
        }
    }
}

impl TopicRow {
    fn settings(&self) -> SettingValues {
        SettingValues::of(&self.configs.settings(self.level))
    }
}

fn differing<'a>(
    one: &'a SettingValues,
    other: &'a SettingValues,
) -> impl Iterator<Item = &'static str> + 'a {
    DERIVED.into_iter().filter(|key| number(one, key) != number(other, key))
}

fn number(settings: &SettingValues, key: &str) -> u64 {
    match settings.get(key) {
        Some(Value::Span(number) | Value::Size(number)) => *number,
        Some(Value::Switch(is_on)) => u64::from(*is_on),
        _ => UNSET,
    }
}

fn keeps_more(key: &str, value: u64, other: u64) -> bool {
    match key {
        // Compaction cannot be turned off, and the other settings of keys need it.
        "compact" => value != UNSET,
        _ => other != UNSET && (value == UNSET || value > other),
    }
}

#[cfg(test)]
mod tests {
    use phalanx_formats::settings::SETTINGS;

    use super::*;
    use crate::topics::configs::TopicConfigs;

    #[test]
    fn configs_change_no_setting_but_the_derived_ones() {
        let plain = SettingValues::of(&TopicConfigs::default().settings(0));
        let mut configs = TopicConfigs::default();
        configs.set("cleanup.policy", Some("compact,delete")).unwrap();
        let mut changed = BTreeSet::new();
        for policy in ["compact,delete", "delete"] {
            configs.set("cleanup.policy", Some(policy)).unwrap();
            configs.set("retention.bytes", Some("1")).unwrap();
            let settings = SettingValues::of(&configs.settings(phalanx_levels::LEVEL));
            changed
                .extend(SETTINGS.iter().map(|one| one.key).filter(|key| plain.get(key) != settings.get(key)));
        }
        assert_eq!(changed, DERIVED.into());
    }

    #[test]
    fn the_stored_form_of_an_unfinished_change_stays_the_same() {
        let stored = include_str!("../../tests/golden/topic-11-pending.json").trim_end();
        let row: TopicRow = serde_json::from_str(stored).unwrap();
        assert!(row.pending.as_ref().is_some_and(|pending| pending.concerns(0) && !pending.concerns(3)));
        assert_eq!(serde_json::to_string(&row).unwrap(), stored);
    }
}
