//! Settings of queues and subscriptions: the flags that change them, and how commands show them.
//!
//! A subscription has most settings of a queue. They are handled once, as [`QueueSettings`].

use std::time::Duration;

use phalanx_client::{Overflow, QueueSettings, SubscriptionSettings};
use phalanx_values::backoff::BackoffArg;
use phalanx_values::dead_letter_reasons::ReasonsArg;
use phalanx_values::overflow::WhenFull;
pub use phalanx_values::shared_settings::{shared_with_queues, subscription_settings};
use serde::ser::{Serialize, SerializeMap as _, Serializer};

use crate::args::{QueueSettingsArgs, SharedSettingsArgs, SubscriptionSettingsArgs};
use crate::output::{duration, millis, thousands};

/// Applies flags to the settings of a queue or a policy. Settings without a flag stay as they are.
pub fn apply_to_queue(settings: QueueSettings, flags: &QueueSettingsArgs) -> QueueSettings {
    let settings = apply_shared(settings, &flags.shared);
    QueueSettings {
        length_max: flags.length_max.or(settings.length_max),
        bytes_max: flags.bytes_max.or(settings.bytes_max),
        body_bytes_max: flags.body_bytes_max.or(settings.body_bytes_max),
        dedup_window: flags.dedup_window.map(Duration::from_millis).or(settings.dedup_window),
        fair_by: text_or(flags.fair_by.as_ref(), settings.fair_by),
        overflow: flags.overflow.map_or(settings.overflow, Overflow::from),
        ..settings
    }
}

/// Applies flags to the settings of a subscription. Settings without a flag stay as they are.
pub fn apply_to_subscription(
    settings: SubscriptionSettings,
    flags: &SubscriptionSettingsArgs,
) -> SubscriptionSettings {
    let shared = apply_shared(shared_with_queues(&settings), &flags.shared);
    let pattern = flags.pattern.clone().unwrap_or(settings.pattern);
    let filter = flags.filter.clone().unwrap_or(settings.filter);
    let latest_only = flags.latest_only.unwrap_or(settings.latest_only);
    subscription_settings(&shared, pattern, filter, latest_only)
}

fn apply_shared(settings: QueueSettings, flags: &SharedSettingsArgs) -> QueueSettings {
    QueueSettings {
        lease: flags.lease.map(Duration::from_millis).or(settings.lease),
        strict: flags.strict.unwrap_or(settings.strict),
        resume: flags.resume.map(Duration::from_millis).or(settings.resume),
        expires: span_or(flags.expires, settings.expires),
        exclusive: flags.exclusive.unwrap_or(settings.exclusive),
        auto_delete: flags.auto_delete.unwrap_or(settings.auto_delete),
        delay: span_or(flags.delay, settings.delay),
        group_delay_skip: flags.group_delay_skip.unwrap_or(settings.group_delay_skip),
        ttl: span_or(flags.ttl, settings.ttl),
        backoff: flags.backoff.map_or(settings.backoff, |given| given.0),
        max_deliveries: flags.max_deliveries.or(settings.max_deliveries),
        exhausted_block: flags.exhausted_block.unwrap_or(settings.exhausted_block),
        count_all_deliveries: flags.count_all_deliveries.unwrap_or(settings.count_all_deliveries),
        dead_letter: text_or(flags.dead_letter.as_ref(), settings.dead_letter),
        dead_letter_on: flags.dead_letter_on.clone().map_or(settings.dead_letter_on, |given| given.0),
        single_active: flags.single_active.unwrap_or(settings.single_active),
        ..settings
    }
}

/// The new value of a duration that can be switched off: 0 does that, `None` keeps the current value.
pub fn span_or(flag_ms: Option<u64>, current: Option<Duration>) -> Option<Duration> {
    match flag_ms {
        Some(0) => None,
        Some(ms) => Some(Duration::from_millis(ms)),
        None => current,
    }
}

/// The new value of a name: an empty one removes it, `None` keeps the current value.
fn text_or(flag: Option<&String>, current: Option<String>) -> Option<String> {
    flag.cloned().or(current).filter(|name| !name.is_empty())
}

/// The lines of `queue info` for the settings.
pub fn describe(settings: &QueueSettings) -> Vec<(&'static str, String)> {
    let or = |value: Option<String>, unset: &str| value.unwrap_or_else(|| unset.to_owned());
    let span = |value: Option<Duration>| value.map(|value| duration(millis(value)));
    let count = |value: Option<u64>| or(value.map(thousands), "default");
    vec![
        ("lease", or(span(settings.lease), "default")),
        ("strict", settings.strict.to_string()),
        ("length max", count(settings.length_max)),
        ("bytes max", count(settings.bytes_max)),
        ("dedup window", or(span(settings.dedup_window), "default")),
        ("resume", or(span(settings.resume), "default")),
        ("body bytes max", count(settings.body_bytes_max)),
        ("expires", or(span(settings.expires), "never")),
        ("exclusive", settings.exclusive.to_string()),
        ("auto delete", settings.auto_delete.to_string()),
        ("delay", or(span(settings.delay), "none")),
        ("group delay skip", settings.group_delay_skip.to_string()),
        ("backoff", or(settings.backoff.map(|backoff| BackoffArg(backoff).to_string()), "none")),
        ("max deliveries", count(settings.max_deliveries.map(u64::from))),
        ("exhausted block", settings.exhausted_block.to_string()),
        ("count all deliveries", settings.count_all_deliveries.to_string()),
        ("dead letters to", or(settings.dead_letter.clone(), "nowhere")),
        ("dead letter on", ReasonsArg(settings.dead_letter_on.clone()).to_string()),
        ("single active", settings.single_active.to_string()),
        ("fair by", or(settings.fair_by.clone(), "nothing")),
        ("overflow", WhenFull::from(settings.overflow).to_string()),
        ("time to live", or(span(settings.ttl), "unlimited")),
    ]
}

/// Settings as `--output json` shows them.
pub struct SettingsJson {
    settings: QueueSettings,
    /// Only subscriptions have it. They lack the settings that only queues have.
    latest_only: Option<bool>,
}

impl SettingsJson {
    /// All settings of a queue.
    pub fn of_queue(settings: &QueueSettings) -> Self {
        Self { settings: settings.clone(), latest_only: None }
    }

    /// The settings of a subscription, without pattern and filter.
    pub fn of_subscription(settings: &SubscriptionSettings) -> Self {
        Self { settings: shared_with_queues(settings), latest_only: Some(settings.latest_only) }
    }
}

impl Serialize for SettingsJson {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { settings, latest_only } = self;
        let mut json = serializer.serialize_map(None)?;
        json.serialize_entry("lease_ms", &settings.lease.map(millis))?;
        json.serialize_entry("strict", &settings.strict)?;
        if latest_only.is_none() {
            json.serialize_entry("length_max", &settings.length_max)?;
            json.serialize_entry("bytes_max", &settings.bytes_max)?;
            json.serialize_entry("dedup_window_ms", &settings.dedup_window.map(millis))?;
        }
        json.serialize_entry("resume_ms", &settings.resume.map(millis))?;
        match latest_only {
            None => json.serialize_entry("body_bytes_max", &settings.body_bytes_max)?,
            Some(latest_only) => json.serialize_entry("latest_only", latest_only)?,
        }
        json.serialize_entry("expires_ms", &settings.expires.map(millis))?;
        json.serialize_entry("exclusive", &settings.exclusive)?;
        json.serialize_entry("auto_delete", &settings.auto_delete)?;
        json.serialize_entry("delay_ms", &settings.delay.map(millis))?;
        json.serialize_entry("group_delay_skip", &settings.group_delay_skip)?;
        json.serialize_entry("ttl_ms", &settings.ttl.map(millis))?;
        json.serialize_entry("backoff", &settings.backoff.map(BackoffArg))?;
        json.serialize_entry("max_deliveries", &settings.max_deliveries)?;
        json.serialize_entry("exhausted_block", &settings.exhausted_block)?;
        json.serialize_entry("count_all_deliveries", &settings.count_all_deliveries)?;
        json.serialize_entry("dead_letter", &settings.dead_letter)?;
        json.serialize_entry("dead_letter_on", &ReasonsArg(settings.dead_letter_on.clone()))?;
        json.serialize_entry("single_active", &settings.single_active)?;
        if latest_only.is_none() {
            json.serialize_entry("fair_by", &settings.fair_by)?;
            json.serialize_entry("overflow", &WhenFull::from(settings.overflow))?;
        }
        json.end()
    }
}
