//! Validation of values that several resources share.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use tonic::Status;

pub(crate) const DAY: Duration = Duration::from_hours(24);
/// Valid retention periods of a topic or a subscription.
pub(crate) const RETENTION: RangeInclusive<Duration> = Duration::from_mins(10)..=DAY.saturating_mul(31);

const LABELS_MAX: usize = 64;
const LABEL_CHARS_MAX: usize = 63;

/// `None` also for a negative duration.
pub(crate) fn from_api(duration: Option<prost_types::Duration>) -> Option<Duration> {
    duration?.try_into().ok()
}

pub(crate) fn to_api(duration: Duration) -> Option<prost_types::Duration> {
    duration.try_into().ok()
}

/// The duration as the engine keeps it: in whole milliseconds.
pub(crate) fn to_setting(duration: Option<prost_types::Duration>) -> Option<Duration> {
    from_api(duration).map(|duration| Duration::new(duration.as_secs(), duration.subsec_millis() * 1_000_000))
}

/// An absent duration is valid.
pub(crate) fn check_duration(
    field: &str,
    duration: Option<prost_types::Duration>,
    range: RangeInclusive<Duration>,
) -> Result<(), Status> {
    if duration.is_none() || from_api(duration).is_some_and(|duration| range.contains(&duration)) {
        return Ok(());
    }
    Err(Status::invalid_argument(format!("{field} must be from {:?} to {:?}.", range.start(), range.end())))
}

pub(crate) fn check_labels(labels: &BTreeMap<String, String>) -> Result<(), Status> {
    if labels.len() > LABELS_MAX {
        return Err(Status::invalid_argument(format!("There may be at most {LABELS_MAX} labels.")));
    }
    let is_allowed = |c: char| (c.is_alphanumeric() && !c.is_uppercase()) || matches!(c, '_' | '-');
    let is_valid = |text: &str| text.chars().count() <= LABEL_CHARS_MAX && text.chars().all(is_allowed);
    for (key, value) in labels {
        if !(key.starts_with(char::is_alphabetic) && is_valid(key) && is_valid(value)) {
            return Err(Status::invalid_argument(format!(
                "Invalid label {key:?}: keys and values have at most {LABEL_CHARS_MAX} lowercase letters, \
                 digits, _ and -, and a key begins with a letter."
            )));
        }
    }
    Ok(())
}
