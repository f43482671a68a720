//! The settings of queues, subscriptions and topics, each described once, in [`SETTINGS`].
//!
//! Flags and their help, `queue info`, JSON output, the files of `phalanx apply`, the console's forms and
//! docs/reference/settings.md are all generated from that table.

mod category;
mod field;
#[cfg(test)]
mod guide;
mod table;
#[cfg(test)]
mod tests;
mod value;
mod values;

pub use category::Category;
use field::Field;
pub use field::SettingsType;
pub use table::SETTINGS;
pub use value::{Kind, Value};
pub use values::SettingValues;

use phalanx_client::{Extended, QueueSettings, SubscriptionSettings, TopicSettings};

/// The text that is shown for a value for which [`Setting::is_unlimited`] is true.
pub const NO_LIMIT: &str = "no limit";

/// A row of [`SETTINGS`].
#[derive(Clone, Copy)]
pub struct Setting {
    /// Name of the setting in files, in Rust and in Python.
    pub key: &'static str,
    /// Type of the setting's values.
    pub kind: Kind,
    /// Long flag on the command line, and name of the field in the console's forms.
    pub flag: &'static str,
    /// Alias of the flag: the key with dashes, if that differs from `flag`.
    pub alias: Option<&'static str>,
    /// Short flag on the command line.
    pub short: Option<char>,
    /// Label in the console.
    pub label: &'static str,
    /// Heading under which `--help` lists the flag.
    pub category: Category,
    /// The gateways that set it, if its category is [`Category::Gateways`].
    pub gateways: Option<&'static str>,
    /// Whether the setting is fixed at creation.
    pub is_fixed: bool,
    /// Feature level that the setting requires.
    pub level: u32,
    /// Description for docs/reference/settings.md.
    pub guide: &'static str,
    /// Smallest value other than 0, in the unit of its kind.
    pub min: Option<u64>,
    /// Largest value, in the unit of its kind.
    pub max: Option<u64>,
    /// Value that applies if the setting is not set, in the unit of its kind.
    default: Option<u64>,
    /// Default that replaces `default` when certain other settings are set.
    other_default: Option<OtherDefault>,
    /// Word that is shown if the setting is not set and has no default value.
    unset: &'static str,
    /// Help text of the flag. `{default}` and `{max}` are filled in.
    help: &'static str,
    /// The help for topics, if it differs.
    topic_help: Option<&'static str>,
    /// Wording in `queue info`, if it differs from the key and `unset`.
    info: Option<InfoWords>,
    queue: Option<Field<QueueSettings>>,
    subscription: Option<Field<SubscriptionSettings>>,
    topic: Option<Field<TopicSettings>>,
}

#[derive(Clone, Copy)]
struct OtherDefault {
    value: u64,
    /// The flag that activates this default, as the help names it.
    with_flag: &'static str,
    applies: fn(&SettingValues) -> bool,
}

#[derive(Clone, Copy)]
struct InfoWords {
    label: &'static str,
    unset: &'static str,
}

/// The settings that `S` has, in the order of the table.
pub fn settings_of<S: SettingsType>() -> impl Iterator<Item = &'static Setting> + Clone {
    SETTINGS.iter().filter(|setting| setting.is_of::<S>())
}

impl Setting {
    /// Whether `S` has this setting.
    pub fn is_of<S: SettingsType>(&self) -> bool {
        S::field(self).is_some()
    }

    /// The value of this setting in `settings`; `None` if it is not set, or `S` does not have it.
    pub fn get<S: SettingsType>(&self, settings: &Extended<S>) -> Option<Value> {
        (S::field(self)?.get)(settings, self.kind).and_then(Value::if_set)
    }

    /// Sets or unsets this setting in `settings`. Does nothing if `S` does not have it.
    pub fn set<S: SettingsType>(&self, settings: &mut Extended<S>, value: Option<Value>) {
        if let Some(field) = S::field(self) {
            (field.set)(settings, value.and_then(Value::if_set));
        }
    }

    /// The name in the API and in JSON output, where durations are in milliseconds.
    pub fn api_name(&self) -> String {
        format!("{}{}", self.key, if self.kind == Kind::Span { "_ms" } else { "" })
    }

    /// The default value of this setting, given the `others` that are set.
    pub fn default_beside(&self, others: &SettingValues) -> Option<Value> {
        let other = self.other_default.filter(|other| (other.applies)(others));
        other.map(|other| other.value).or(self.default).map(|number| self.kind.number(number))
    }

    /// The word that is shown if the setting has no value: `none`, `never`, `false`, ...
    pub fn unset_text(&self) -> &'static str {
        self.kind.zero_text().unwrap_or(self.unset)
    }

    /// The flag value that turns the setting off; `None`: the flag can only restore the default.
    pub fn off_text(&self) -> Option<&'static str> {
        match self.kind {
            Kind::Name(_) | Kind::Condition(_) => Some(""),
            Kind::Span | Kind::Size | Kind::Count if self.default.is_none() => Some("0"),
            _ => None,
        }
    }

    /// The help text of the flag in the commands for `S`.
    pub fn help<S: SettingsType>(&self) -> String {
        let max = self.max.map(|max| self.kind.number(max).to_string()).unwrap_or_default();
        let help = self.topic_help.filter(|_| S::IS_TOPIC).unwrap_or(self.help);
        let help = help.replace("{default}", &self.defaults_text(Value::to_string)).replace("{max}", &max);
        match self.gateways {
            Some(gateways) => format!("{gateways}: {help}"),
            None => help,
        }
    }

    /// Whether `value` is the largest that a limit can have, which gateways set where their system has none.
    pub fn is_unlimited(&self, value: &Value) -> bool {
        match (self.key, value) {
            ("max_deliveries", Value::Count(count)) => *count == u64::from(u32::MAX),
            ("length_max", Value::Count(most)) | ("bytes_max", Value::Size(most)) => Some(*most) == self.max,
            _ => false,
        }
    }

    /// The setting's line in `queue info`: a label, and the human-readable value.
    pub fn info_line(&self, value: Option<&Value>) -> (String, String) {
        let label = self.info.map_or_else(|| self.key.replace('_', " "), |info| info.label.to_owned());
        let unset = match self.info {
            Some(info) => info.unset,
            None if self.default.is_some() => "default",
            None => self.unset_text(),
        };
        let text = match value {
            Some(value) if self.is_unlimited(value) => NO_LIMIT.to_owned(),
            Some(value) => value.info_text(),
            None => unset.to_owned(),
        };
        (label, text)
    }

    /// Describes all defaults of the setting, such as `10s; 1s with --single-active`.
    fn defaults_text(&self, text: fn(&Value) -> String) -> String {
        let text = |number| text(&self.kind.number(number));
        let usual = self.default.map_or_else(|| self.unset_text().to_owned(), text);
        match self.other_default {
            Some(other) if self.default.is_some() => {
                format!("{usual}; {} with --{}", text(other.value), other.with_flag)
            }
            Some(other) => format!("{} with --{}, otherwise {usual}", text(other.value), other.with_flag),
            None => usual,
        }
    }
}

impl std::fmt::Debug for Setting {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.key)
    }
}
