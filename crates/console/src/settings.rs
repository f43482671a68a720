//! The settings of a queue as strings, for pages and forms. An unset setting is the empty string.

use phalanx_client::{AppliedPolicy, Extended, QueueSettings, SubscriptionSettings};
use phalanx_formats::settings::{self, Kind, Setting, SettingValues};

/// The settings that people need most. A form shows them without being unfolded.
const COMMON: [&str; 6] = ["lease", "max_deliveries", "dead_letter", "ttl", "length_max", "bytes_max"];
pub const COMMON_COUNT: usize = COMMON.len();

/// The settings that a queue or a subscription has: the common ones first, then the others with their
/// switches last, then those of gateways.
pub fn settings_of(is_subscription: bool) -> Vec<&'static Setting> {
    let has_it = |setting: &&Setting| !is_subscription || setting.is_of::<SubscriptionSettings>();
    let mut all: Vec<_> = settings::settings_of::<QueueSettings>().filter(has_it).collect();
    all.sort_by_key(|setting| {
        let rank = COMMON.iter().position(|key| *key == setting.key);
        (
            rank.unwrap_or(COMMON_COUNT),
            setting.gateways,
            setting.kind == Kind::Switch,
            setting.kind != Kind::Backoff,
        )
    });
    all
}

/// The value of a setting.
pub fn text(setting: &Setting, settings: &Extended<QueueSettings>) -> String {
    setting.get(settings).map(|value| value.form_text()).unwrap_or_default()
}

/// The default of a setting, given the `others`.
pub fn default_text(setting: &Setting, others: &Extended<QueueSettings>) -> String {
    let default = setting.default_beside(&SettingValues::of(others));
    default.map_or_else(|| setting.unset_text().to_owned(), |value| value.form_text())
}

/// The value of a setting that a queue does not set itself, and the policy that it is from.
pub fn inherited<'a>(
    setting: &Setting,
    in_force: &Extended<QueueSettings>,
    policies: &'a [Extended<AppliedPolicy>],
) -> (String, Option<&'a AppliedPolicy>) {
    let mut values = policies.iter().map(|policy| (text(setting, &policy.settings()), Some(&policy.base)));
    values.find(|(text, _)| !text.is_empty()).unwrap_or_else(|| (default_text(setting, in_force), None))
}

/// The value that a queue sets itself. The cluster reports the values in force, so one that equals its
/// default counts as that.
pub fn own_text(
    setting: &Setting,
    in_force: &Extended<QueueSettings>,
    policies: &[Extended<AppliedPolicy>],
) -> String {
    let text = text(setting, in_force);
    if text == inherited(setting, in_force, policies).0 { String::new() } else { text }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn the_common_settings_come_first_and_those_of_gateways_last() {
        assert!(settings_of(false).is_sorted_by_key(|setting| setting.gateways.is_some()));
        let keys: Vec<&str> = settings_of(false).iter().map(|setting| setting.key).collect();
        assert_eq!(keys[..COMMON_COUNT], COMMON);
    }

    #[test]
    fn only_the_default_that_applies_to_a_queue_counts_as_not_set() {
        let grace = settings_of(false).into_iter().find(|setting| setting.key == "resume").unwrap();
        let own = |single_active, seconds| {
            let resume = Some(Duration::from_secs(seconds));
            own_text(grace, &QueueSettings { single_active, resume, ..QueueSettings::default() }.into(), &[])
        };
        assert_eq!([own(false, 10), own(true, 1)], ["", ""]);
        assert_eq!([own(false, 1), own(true, 10)], ["1s", "10s"]);
    }
}
