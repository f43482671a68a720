//! The table is complete, and agrees with the API and with the state machine.

use std::collections::BTreeSet;

use phalanx_client::{QueueSettings, SubscriptionSettings, TopicSettings};
use phalanx_state_machine::command::{self as stored, QueueKind, SETTING_RULES, SettingRule, SettingScope};
use phalanx_state_machine::limits::DELIVERIES_DEFAULT;
use prost::Message as _;

use super::*;

fn sample(kind: Kind) -> Value {
    let text = match kind {
        Kind::Count | Kind::SmallCount => "1,234",
        Kind::Size => "3KiB",
        Kind::Span => "45500ms",
        Kind::Switch => "true",
        Kind::Name(_) | Kind::Condition(_) => "some",
        Kind::Backoff => "exponential 1s jitter 20%",
        Kind::Reasons => "rejected,expired",
        Kind::Overflow => "drop-oldest",
    };
    let value = kind.parse(text).unwrap().unwrap();
    assert_eq!(value.form_text(), text);
    value
}

fn setting(key: &str) -> &'static Setting {
    SETTINGS.iter().find(|setting| setting.key == key).unwrap()
}

/// Conditions are not among the settings of the API and the state machine.
fn has_rule(setting: &&Setting) -> bool {
    !matches!(setting.kind, Kind::Condition(_))
}

fn rule_of(setting: &Setting) -> &'static SettingRule {
    let name = if setting.kind == Kind::Backoff { "backoff.delay_ms".to_owned() } else { setting.api_name() };
    SETTING_RULES.iter().find(|rule| rule.name == name).unwrap_or_else(|| panic!("{name} has no rule"))
}

#[test]
fn the_table_has_the_settings_of_the_api_under_their_names() {
    fn check<S: SettingsType>(message_name: &str) {
        let files = prost_types::FileDescriptorSet::decode(phalanx_proto::DESCRIPTORS).unwrap().file;
        let mut messages = files.iter().flat_map(|file| &file.message_type);
        let message = messages.find(|message| message.name() == message_name).unwrap();
        let in_api: BTreeSet<String> = message.field.iter().map(|field| field.name().to_owned()).collect();
        let in_table: BTreeSet<String> = settings_of::<S>().filter(has_rule).map(Setting::api_name).collect();
        assert_eq!(in_table, in_api, "{message_name}");
    }
    check::<QueueSettings>("QueueSettings");
    check::<SubscriptionSettings>("SubscriptionSettings");
    check::<TopicSettings>("TopicSettings");
}

#[test]
fn every_row_has_its_texts_and_a_flag_that_follows_from_its_key() {
    for setting in SETTINGS {
        assert!(![setting.label, setting.help, setting.guide].contains(&""), "{setting:?}");
        assert_eq!(setting.alias.unwrap_or(setting.flag), setting.key.replace('_', "-"));
        assert_eq!(setting.gateways.is_some(), setting.category == Category::Gateways, "{setting:?}");
        assert!(!setting.help::<QueueSettings>().contains('{'), "{setting:?}");
    }
}

#[test]
fn limits_levels_and_holders_are_those_of_the_state_machine() {
    for setting in SETTINGS.iter().filter(has_rule) {
        let rule = rule_of(setting);
        assert_eq!(setting.max.unwrap_or(u64::MAX), rule.max, "{setting:?}");
        assert_eq!(setting.level, rule.level, "{setting:?}");
        assert_eq!(setting.is_fixed, rule.is_fixed, "{setting:?}");
        let holders = match rule.scope {
            // A topic's `expires` is stored as both of these.
            _ if setting.key == "expires" => [true; 3],
            _ if setting.key == "expires_counts_sends" => [true, false, false],
            SettingScope::Consumers => [true, true, false],
            SettingScope::Senders => [true, false, true],
            SettingScope::Only(kind) => {
                [QueueKind::Queue, QueueKind::Subscription, QueueKind::Topic].map(|one| one == kind)
            }
        };
        let in_table = [setting.queue.is_some(), setting.subscription.is_some(), setting.topic.is_some()];
        assert_eq!(in_table, holders, "{setting:?}");
    }
}

#[test]
fn defaults_are_those_of_the_state_machine() {
    let none = stored::QueueSettings::default;
    let cases = [
        (&[][..], none()),
        (&["single_active"], stored::QueueSettings { single_active: true, ..none() }),
        (
            &["single_active", "auto_delete"],
            stored::QueueSettings { single_active: true, auto_delete: true, ..none() },
        ),
        (&["retain"], stored::QueueSettings { retain_ms: 1, ..none() }),
    ];
    for (keys, asked) in cases {
        let mut others = SettingValues::default();
        keys.iter().for_each(|key| others.set(key, Some(sample(setting(key).kind))));
        // The machine fills this one in where it uses it.
        let in_force = stored::QueueSettings { max_deliveries: DELIVERIES_DEFAULT, ..asked.resolved() };
        for setting in SETTINGS.iter().filter(has_rule).filter(|setting| !keys.contains(&setting.key)) {
            let default = setting.kind.number((rule_of(setting).value)(&in_force)).if_set();
            assert_eq!(setting.default_beside(&others), default, "{setting:?} beside {keys:?}");
        }
    }
}

#[test]
fn every_setting_reads_back_from_its_own_field_and_an_empty_text_unsets_it() {
    fn check<S: SettingsType + PartialEq + std::fmt::Debug>() {
        for setting in settings_of::<S>() {
            let mut values = SettingValues::default();
            values.set(setting.key, Some(sample(setting.kind)));
            let mut settings: Extended<S> = values.to();
            assert_eq!(SettingValues::of(&settings), values);
            setting.set(&mut settings, setting.kind.parse("").unwrap());
            assert_eq!(settings, Extended::default());
        }
    }
    check::<QueueSettings>();
    check::<SubscriptionSettings>();
    check::<TopicSettings>();
}

#[test]
fn the_words_for_not_set_are_read_as_that() {
    for setting in SETTINGS {
        for text in [setting.kind.zero_text(), setting.off_text()].into_iter().flatten() {
            assert_eq!(setting.kind.parse(text), Ok(None), "{setting:?}");
        }
        for choice in setting.kind.choices() {
            assert!(setting.kind.parse(choice).unwrap().is_some(), "{setting:?}");
        }
    }
}
