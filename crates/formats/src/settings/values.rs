//! Setting values by key, independent of the struct that holds them.

use std::collections::BTreeMap;

use phalanx_client::Extended;

use super::{SETTINGS, Setting, SettingsType, Value, settings_of};

/// The settings of a queue, subscription or topic that have a value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SettingValues(BTreeMap<&'static str, Value>);

impl SettingValues {
    /// Collects the settings that have a value in `settings`.
    pub fn of<S: SettingsType>(settings: &Extended<S>) -> Self {
        Self(settings_of::<S>().filter_map(|setting| Some((setting.key, setting.get(settings)?))).collect())
    }

    /// Converts to a type of the client library. Settings that `S` does not have are dropped.
    pub fn to<S: SettingsType>(&self) -> Extended<S> {
        let mut settings = Extended::default();
        for (setting, value) in self.iter() {
            setting.set(&mut settings, Some(value.clone()));
        }
        settings
    }

    /// The value of the setting with this key.
    pub fn get(&self, key: &str) -> Option<&Value> {
        self.0.get(key)
    }

    /// Sets a setting, or unsets it.
    pub fn set(&mut self, key: &'static str, value: Option<Value>) {
        match value.and_then(Value::if_set) {
            Some(value) => self.0.insert(key, value),
            None => self.0.remove(key),
        };
    }

    /// The settings that have a value, in the order of the table.
    pub fn iter(&self) -> impl Iterator<Item = (&'static Setting, &Value)> {
        SETTINGS.iter().filter_map(|setting| Some((setting, self.get(setting.key)?)))
    }

    /// Removes the settings that equal their default. The cluster reports effective values, defaults
    /// included.
    #[must_use]
    pub fn without_defaults(&self) -> Self {
        let own = self.iter().filter(|(setting, value)| setting.default_beside(self).as_ref() != Some(value));
        Self(own.map(|(setting, value)| (setting.key, value.clone())).collect())
    }

    /// All settings of `S` with the names and values that `--output json` shows. `None` is `null`.
    pub fn json<S: SettingsType>(&self) -> impl Iterator<Item = (String, Option<Value>)> {
        settings_of::<S>().map(|setting| (setting.api_name(), setting.kind.json(self.get(setting.key))))
    }

    /// Formats the value of a setting, and marks it if it is the default.
    pub fn text(&self, setting: &Setting) -> String {
        if let Some(value) = self.get(setting.key) {
            return value.to_string();
        }
        match (setting.default_beside(self), setting.kind.zero_text()) {
            (Some(default), _) => format!("{default} (default)"),
            (None, Some(zero)) => zero.to_owned(),
            (None, None) => format!("{} (default)", setting.unset),
        }
    }
}
