//! The effective configs of one group, as typed values.

use std::time::Duration;

use super::GivenConfigs;
use super::known::Known;

/// A group's effective configs: the values that were set, and the defaults for the rest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GroupConfig {
    pub(crate) consumer: MemberTiming,
    pub(crate) share: MemberTiming,
    /// `share.record.lock.duration.ms`.
    pub(crate) lock_duration: Duration,
    /// `share.delivery.count.limit`.
    pub(crate) delivery_count_max: u32,
    /// `share.partition.max.record.locks`.
    pub(crate) record_locks_max: u32,
    /// `share.auto.offset.reset`.
    pub(crate) offset_reset: OffsetReset,
    /// Whether `share.isolation.level` is `read_committed`.
    pub(crate) reads_committed: bool,
    /// `share.renew.acknowledge.enable`.
    pub(crate) allows_renewal: bool,
    /// `errors.deadletterqueue.topic.name`.
    pub(crate) dead_letter_topic: Option<String>,
    /// `errors.deadletterqueue.copy.record.enable`.
    pub(crate) copies_dead_letters: bool,
}

/// The timing configs that each group protocol has under its own prefix, such as `consumer.` or `share.`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MemberTiming {
    pub(crate) session_timeout: Duration,
    pub(crate) heartbeat_interval: Duration,
    /// The minimum time between two runs of the assignor.
    pub(crate) assignment_interval: Duration,
}

/// Where a share group begins in a partition that is new to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OffsetReset {
    Earliest,
    Latest,
    /// Starts at the first record that is at most this old.
    ByDuration(Duration),
}

impl GroupConfig {
    pub(super) fn new(known: &[Known], given: &GivenConfigs) -> Self {
        let text = |name| effective(known, given, name);
        let number = |name| text(name).parse::<u32>().unwrap_or_default();
        Self {
            consumer: MemberTiming::new(known, given, "consumer"),
            share: MemberTiming::new(known, given, "share"),
            lock_duration: Duration::from_millis(number("share.record.lock.duration.ms").into()),
            delivery_count_max: number("share.delivery.count.limit"),
            record_locks_max: number("share.partition.max.record.locks"),
            offset_reset: OffsetReset::parse(&text("share.auto.offset.reset")).unwrap_or(OffsetReset::Latest),
            reads_committed: text("share.isolation.level") == "read_committed",
            allows_renewal: text("share.renew.acknowledge.enable") == "true",
            dead_letter_topic: Some(text("errors.deadletterqueue.topic.name"))
                .filter(|name| !name.is_empty()),
            copies_dead_letters: text("errors.deadletterqueue.copy.record.enable") == "true",
        }
    }
}

impl MemberTiming {
    pub(super) fn new(known: &[Known], given: &GivenConfigs, protocol: &str) -> Self {
        let duration = |name| {
            let value = effective(known, given, &format!("{protocol}.{name}"));
            Duration::from_millis(value.parse().unwrap_or_default())
        };
        Self {
            session_timeout: duration("session.timeout.ms"),
            heartbeat_interval: duration("heartbeat.interval.ms"),
            assignment_interval: duration("assignment.interval.ms"),
        }
    }
}

impl OffsetReset {
    pub(super) fn parse(value: &str) -> Option<Self> {
        match value {
            "earliest" => Some(Self::Earliest),
            "latest" => Some(Self::Latest),
            _ => parse_duration(value.strip_prefix("by_duration:")?).map(Self::ByDuration),
        }
    }
}

fn effective(known: &[Known], given: &GivenConfigs, name: &str) -> String {
    known.iter().find(|one| one.name == name).expect("the table has this name").effective(given.get(name))
}

/// Reads `PnDTnHnMn.nS` of ISO 8601. As in Java, the whole and each part may have a sign.
fn parse_duration(text: &str) -> Option<Duration> {
    let text = text.to_ascii_uppercase().replace(',', ".");
    let parts = text.strip_prefix(['+', '-']).unwrap_or(&text).strip_prefix('P')?;
    if parts.is_empty() || parts.ends_with('T') {
        return None;
    }
    let (date, time) = parts.split_once('T').unwrap_or((parts, ""));
    let total =
        seconds(date, &[('D', 86_400.0)])? + seconds(time, &[('H', 3_600.0), ('M', 60.0), ('S', 1.0)])?;
    Duration::try_from_secs_f64(if text.starts_with('-') { -total } else { total }).ok()
}

fn seconds(mut rest: &str, units: &[(char, f64)]) -> Option<f64> {
    let mut total = 0.0;
    for (unit, factor) in units {
        let Some((number, later)) = rest.split_once(*unit) else { continue };
        let (whole, fraction) = number.split_once('.').filter(|_| *unit == 'S').unwrap_or((number, ""));
        if whole.parse::<i64>().is_err() || !fraction.bytes().all(|digit| digit.is_ascii_digit()) {
            return None;
        }
        total += number.parse::<f64>().ok()? * factor;
        rest = later;
    }
    rest.is_empty().then_some(total)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_read_as_java_reads_them() {
        for (text, time_ms) in [("P1DT1H1M1.5S", 90_061_500), ("pt0s", 0), ("PT1M-1S", 59_000)] {
            assert_eq!(parse_duration(text), Some(Duration::from_millis(time_ms)), "{text}");
        }
        for text in ["", "P", "P1DT", "P1M", "PT1S1M", "PT1.5H", "-PT1S", "PT1E3S", "1H"] {
            assert_eq!(parse_duration(text), None, "{text}");
        }
    }
}
