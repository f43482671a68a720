//! The settings of a queue as text: one table for showing them, for their form, and for their command.

use std::time::Duration;

use phalanx_client::{AppliedPolicy, Backoff, DeadLetterReason, Overflow, QueueSettings};
use phalanx_values::backoff::BackoffArg;
use phalanx_values::dead_letter_reasons::ReasonsArg;
use phalanx_values::format::thousands;
use phalanx_values::overflow::WhenFull;
use phalanx_values::parse;
use phalanx_values::units::{DurationArg, SizeArg};

/// Which queues have a setting.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum SettingScope {
    Queues,
    /// Subscriptions have it, too.
    Shared,
}

/// A setting. Its text is empty where it is not set.
pub struct Setting {
    /// Its flag on the command line, and its field in forms.
    pub flag: &'static str,
    pub label: &'static str,
    pub scope: SettingScope,
    pub default: &'static str,
    /// The value with which the command line switches it off; `None`: it is given its default.
    pub unset: Option<&'static str>,
    /// The values to choose from; empty: people type it.
    pub choices: &'static [&'static str],
    pub read: fn(&QueueSettings) -> String,
    pub write: fn(&mut QueueSettings, &str) -> Result<(), String>,
}

/// A row of [`SETTINGS`]. `$kind` is the text form of the field's type.
macro_rules! setting {
    ($field:ident: $kind:ident, $flag:expr, $label:expr, $scope:ident, $default:expr, $unset:expr) => {
        Setting {
            flag: $flag,
            label: $label,
            scope: SettingScope::$scope,
            default: $default,
            unset: $unset,
            choices: <$kind>::CHOICES,
            read: |settings| <$kind>::read(&settings.$field).unwrap_or_default(),
            write: |settings, text| {
                settings.$field = if text.is_empty() { Default::default() } else { <$kind>::write(text)? };
                Ok(())
            },
        }
    };
}

/// Settings that a form shows without being unfolded.
pub const COMMON_COUNT: usize = 6;

/// In the order in which people need them.
pub static SETTINGS: [Setting; 22] = [
    setting!(lease: SpanText, "lease", "Lease", Shared, "30s", None),
    setting!(max_deliveries: SmallCountText, "max-deliveries", "Most deliveries", Shared, "20", None),
    setting!(dead_letter: NameText, "dead-letter", "Dead-letter queue", Shared, "none", Some("")),
    setting!(ttl: SpanText, "ttl", "Time to live", Shared, "none", Some("0")),
    setting!(length_max: CountText, "length-max", "Most messages", Queues, "10,000,000", None),
    setting!(bytes_max: SizeText, "bytes-max", "Most bytes", Queues, "8GiB", None),
    setting!(overflow: OverflowText, "overflow", "When full", Queues, "reject", None),
    setting!(backoff: BackoffText, "backoff", "Back-off", Shared, "none", None),
    setting!(delay: SpanText, "delay", "Delay", Shared, "none", Some("0")),
    setting!(dead_letter_on: ReasonsText, "dead-letter-on", "Reasons for dead letters", Shared, "all", None),
    setting!(body_bytes_max: SizeText, "body-bytes-max", "Largest body", Queues, "1MiB", None),
    setting!(dedup_window: SpanText, "dedup-window", "Deduplication window", Queues, "5m", None),
    setting!(resume: SpanText, "reconnect-grace", "Reconnect grace", Shared, "10s", None),
    setting!(expires: SpanText, "expires", "Delete when unused for", Shared, "never", Some("0")),
    setting!(fair_by: NameText, "fair-by", "Fair by header", Queues, "none", Some("")),
    setting!(strict: SwitchText, "strict", "Strict order", Shared, "false", None),
    setting!(single_active: SwitchText, "single-active", "Single active consumer", Shared, "false", None),
    setting!(exclusive: SwitchText, "exclusive", "Exclusive", Shared, "false", None),
    setting!(auto_delete: SwitchText, "auto-delete", "Delete with the last consumer", Shared, "false", None),
    setting!(group_delay_skip: SwitchText, "allow-overtaking", "Allow overtaking", Shared, "false", None),
    setting!(exhausted_block: SwitchText, "block-on-exhausted", "Block on exhausted", Shared, "false", None),
    setting!(count_all_deliveries: SwitchText,
        "count-all-deliveries", "Count all deliveries", Shared, "false", None),
];

/// The settings that a queue or a subscription has.
pub fn settings_of(is_subscription: bool) -> impl Iterator<Item = &'static Setting> {
    SETTINGS.iter().filter(move |setting| !is_subscription || setting.scope == SettingScope::Shared)
}

/// The value of a setting that a queue does not set itself, and the policy that it is from.
pub fn inherited<'a>(
    setting: &Setting,
    policies: &'a [AppliedPolicy],
) -> (String, Option<&'a AppliedPolicy>) {
    let mut values = policies.iter().map(|policy| ((setting.read)(&policy.settings), Some(policy)));
    values.find(|(text, _)| !text.is_empty()).unwrap_or_else(|| (setting.default.to_owned(), None))
}

/// The value that a queue sets itself; empty: none. The cluster reports the values in force, so one that
/// equals its default counts as that.
pub fn own_text(setting: &Setting, in_force: &QueueSettings, policies: &[AppliedPolicy]) -> String {
    let text = (setting.read)(in_force);
    let has_short_grace = in_force.single_active && !in_force.auto_delete;
    let is_short_grace = setting.flag == "reconnect-grace" && has_short_grace && text == "1s";
    if is_short_grace || text == inherited(setting, policies).0 { String::new() } else { text }
}

/// The text form of one type of values. It reads back what it writes.
trait TextForm {
    type Value;
    const CHOICES: &'static [&'static str] = &[];
    /// `None`: it is not set.
    fn read(value: &Self::Value) -> Option<String>;
    fn write(text: &str) -> Result<Self::Value, String>;
}

struct SpanText;

impl TextForm for SpanText {
    type Value = Option<Duration>;

    fn read(value: &Self::Value) -> Option<String> {
        value.map(|span| DurationArg::from(span).to_string())
    }

    fn write(text: &str) -> Result<Self::Value, String> {
        let is_off = ["none", "never"].contains(&&*text.to_lowercase());
        let ms = if is_off { 0 } else { parse::duration_ms(text)? };
        Ok((ms > 0).then(|| Duration::from_millis(ms)))
    }
}

struct CountText;

impl TextForm for CountText {
    type Value = Option<u64>;

    fn read(value: &Self::Value) -> Option<String> {
        value.map(thousands)
    }

    fn write(text: &str) -> Result<Self::Value, String> {
        parse::count(text).map(Some)
    }
}

struct SmallCountText;

impl TextForm for SmallCountText {
    type Value = Option<u32>;

    fn read(value: &Self::Value) -> Option<String> {
        value.map(|count| thousands(count.into()))
    }

    fn write(text: &str) -> Result<Self::Value, String> {
        u32::try_from(parse::count(text)?).map(Some).map_err(|_| "too large".to_owned())
    }
}

struct SizeText;

impl TextForm for SizeText {
    type Value = Option<u64>;

    fn read(value: &Self::Value) -> Option<String> {
        value.map(|bytes| SizeArg(bytes).to_string())
    }

    fn write(text: &str) -> Result<Self::Value, String> {
        parse::bytes(text).map(Some)
    }
}

struct NameText;

impl TextForm for NameText {
    type Value = Option<String>;

    fn read(value: &Self::Value) -> Option<String> {
        value.clone()
    }

    fn write(text: &str) -> Result<Self::Value, String> {
        Ok(Some(text.to_owned()))
    }
}

struct SwitchText;

impl TextForm for SwitchText {
    type Value = bool;
    const CHOICES: &'static [&'static str] = &["true"];

    fn read(value: &Self::Value) -> Option<String> {
        value.then(|| "true".to_owned())
    }

    fn write(text: &str) -> Result<Self::Value, String> {
        text.parse().map_err(|_| "expected true or false".to_owned())
    }
}

struct BackoffText;

impl TextForm for BackoffText {
    type Value = Option<Backoff>;

    fn read(value: &Self::Value) -> Option<String> {
        value.map(|backoff| BackoffArg(backoff).to_string())
    }

    fn write(text: &str) -> Result<Self::Value, String> {
        parse::backoff(&text.to_lowercase()).map(|given| given.0)
    }
}

struct ReasonsText;

impl TextForm for ReasonsText {
    type Value = Vec<DeadLetterReason>;

    fn read(value: &Self::Value) -> Option<String> {
        (!value.is_empty()).then(|| ReasonsArg(value.clone()).to_string())
    }

    fn write(text: &str) -> Result<Self::Value, String> {
        text.to_lowercase().parse::<ReasonsArg>().map(|reasons| reasons.0)
    }
}

struct OverflowText;

impl TextForm for OverflowText {
    type Value = Overflow;
    const CHOICES: &'static [&'static str] = &["drop-oldest", "dead-letter-oldest"];

    fn read(value: &Self::Value) -> Option<String> {
        Some(WhenFull::from(*value)).filter(|word| !word.is_default()).map(|word| word.to_string())
    }

    fn write(text: &str) -> Result<Self::Value, String> {
        text.parse::<WhenFull>().map(Overflow::from)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Built field by field, so that a new setting cannot be forgotten in the table.
    fn all_set() -> QueueSettings {
        QueueSettings {
            lease: Some(Duration::from_millis(45_500)),
            strict: true,
            length_max: Some(1_234_567),
            bytes_max: Some(3 << 30),
            dedup_window: Some(Duration::from_secs(600)),
            resume: Some(Duration::from_secs(3)),
            body_bytes_max: Some(1_001),
            expires: Some(Duration::from_secs(86_400)),
            exclusive: true,
            auto_delete: true,
            delay: Some(Duration::from_secs(7)),
            group_delay_skip: true,
            ttl: Some(Duration::from_secs(3_600)),
            backoff: Some(Backoff::exponential(Duration::from_secs(1)).jitter(20)),
            max_deliveries: Some(5),
            exhausted_block: true,
            count_all_deliveries: true,
            dead_letter: Some("failed".to_owned()),
            dead_letter_on: vec![DeadLetterReason::Rejected, DeadLetterReason::Expired],
            single_active: true,
            fair_by: Some("tenant".to_owned()),
            overflow: Overflow::DropOldest,
        }
    }

    #[test]
    fn every_setting_reads_back_from_its_text_and_an_empty_text_unsets_it() {
        let mut copy = QueueSettings::default();
        for setting in &SETTINGS {
            assert_eq!((setting.read)(&copy), "", "{}", setting.flag);
            (setting.write)(&mut copy, &(setting.read)(&all_set())).unwrap();
        }
        assert_eq!(copy, all_set());
        SETTINGS.iter().for_each(|setting| (setting.write)(&mut copy, "").unwrap());
        assert_eq!(copy, QueueSettings::default());
    }
}
