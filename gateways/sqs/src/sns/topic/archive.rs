//! The `ArchivePolicy` of a FIFO topic, which is the retention of the native topic.

use std::time::Duration;

use phalanx_client::{Annotations, Topic, TopicSettings};
use phalanx_gateway::objects::Problem;

use crate::sns::read_attributes;
use crate::wire::json;

pub(super) const ARCHIVE_POLICY: &str = "ArchivePolicy";
/// The longest `MessageRetentionPeriod`, days.
const PERIOD_DAYS_MAX: u64 = 365;
/// The engine's highest limits. With both, a topic drops nothing for its size, as in SNS.
const ARCHIVE_MESSAGES_MAX: u64 = 1_000_000_000;
const ARCHIVE_BYTES_MAX: u64 = 64 << 40;

/// Checks a policy that is not empty.
pub(super) fn check(policy: &str, is_fifo: bool) -> Result<(), String> {
    if !is_fifo {
        return Err(format!("{ARCHIVE_POLICY}: standard topics have no archive"));
    }
    if parse_period(policy).is_none() {
        return Err(format!("{ARCHIVE_POLICY}: MessageRetentionPeriod must be 1 to {PERIOD_DAYS_MAX} days"));
    }
    Ok(())
}

/// The settings of a new topic with these annotations.
pub(super) fn implied_settings(annotations: &Annotations) -> TopicSettings {
    let mut settings = TopicSettings::default();
    follow(&Annotations::new(), annotations, &mut settings);
    settings
}

/// Changes the retention with the policy. A longer retention that an operator has set stays, and so do limits
/// that were lowered after the archive began.
pub(super) fn follow(before: &Annotations, after: &Annotations, settings: &mut TopicSettings) {
    if period(before).is_some_and(|period| settings.retain == Some(period)) {
        settings.retain = period(after);
        if settings.retain.is_none() {
            settings.retain_bytes = None;
            settings.length_max.take_if(|length| *length == ARCHIVE_MESSAGES_MAX);
        }
    }
    if let Some(period) = period(after).filter(|period| !retains_for(settings, *period)) {
        settings.retain = Some(period);
        settings.retain_bytes = Some(ARCHIVE_BYTES_MAX);
        settings.length_max = Some(ARCHIVE_MESSAGES_MAX);
    }
}

/// Version 0.1 has stored the policy without any retention, and an operator can shorten the retention.
pub(super) fn trouble(annotations: &Annotations, settings: &TopicSettings) -> Option<Problem> {
    let text = if !retains_for(settings, period(annotations)?) {
        "keeps its messages for less time than its ArchivePolicy says: set the policy again"
    } else if settings.retain_bytes < Some(ARCHIVE_BYTES_MAX)
        || settings.length_max < Some(ARCHIVE_MESSAGES_MAX)
    {
        "may drop messages before its ArchivePolicy says: raise retain_bytes and length_max to their highest"
    } else {
        return None;
    };
    Some(Problem::of_setting(text))
}

pub(super) fn has_policy(annotations: &Annotations) -> bool {
    period(annotations).is_some()
}

/// Whether the topic has a policy, and retains anything.
pub(super) fn is_active(topic: &Topic) -> bool {
    has_policy(&topic.annotations) && retains_for(&topic.settings, Duration::ZERO)
}

fn retains_for(settings: &TopicSettings, period: Duration) -> bool {
    // A limit of bytes alone means that there is no limit of time.
    settings.retain.map_or(settings.retain_bytes.is_some(), |retain| retain >= period)
}

fn period(annotations: &Annotations) -> Option<Duration> {
    parse_period(read_attributes(annotations).get(ARCHIVE_POLICY)?)
}

/// Tools write the days as a number or as a string.
fn parse_period(policy: &str) -> Option<Duration> {
    let policy = json::object(policy).ok()?;
    let days = policy.get("MessageRetentionPeriod")?;
    let days = days.as_u64().or_else(|| days.as_str()?.trim().parse().ok())?;
    (1..=PERIOD_DAYS_MAX).contains(&days).then(|| Duration::from_hours(days * 24))
}
