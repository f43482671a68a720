//! How commands show the settings of queues, subscriptions and topics.

use phalanx_client::Extended;
use phalanx_formats::settings::{SettingValues, SettingsType, Value, settings_of};
use serde::{Serialize, Serializer};

/// Settings as `--output json` shows them.
pub struct SettingsJson(Vec<(String, Option<Value>)>);

impl SettingsJson {
    /// All settings of a queue, a subscription or a topic.
    pub fn of<S: SettingsType>(settings: &Extended<S>) -> Self {
        Self(SettingValues::of(settings).json::<S>().collect())
    }
}

impl Serialize for SettingsJson {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, value)| (name, value)))
    }
}

/// The lines of `queue info` for the settings: a label and a value each.
pub fn describe<S: SettingsType>(settings: &Extended<S>) -> Vec<(String, String)> {
    settings_of::<S>().map(|setting| setting.info_line(setting.get(settings).as_ref())).collect()
}
