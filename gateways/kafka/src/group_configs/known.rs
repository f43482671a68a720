//! The group configs of Kafka 4.4, with their defaults and valid values.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use super::OffsetReset;
use crate::config::Settings;

/// Maximum bytes of a config value.
const VALUE_BYTES_MAX: usize = 1024;
const INT_MAX: i64 = i32::MAX as i64;

pub(crate) struct Known {
    pub(crate) name: &'static str,
    pub(crate) default: String,
    pub(crate) value_type: ValueType,
    /// Whether Kafka shows the config only if it is set.
    pub(crate) is_internal: bool,
}

pub(crate) enum ValueType {
    Boolean,
    Int(RangeInclusive<i64>),
    Long(RangeInclusive<i64>),
    OneOf(&'static [&'static str]),
    OffsetReset,
    TopicName,
    /// A comma-separated list of distinct words.
    List,
}

pub(crate) fn all(settings: &Settings) -> Vec<Known> {
    [of_consumers(settings), of_share_groups(settings), of_streams()].into_iter().flatten().collect()
}

fn of_consumers(settings: &Settings) -> Vec<Known> {
    let keys = &settings.groups;
    vec![
        int(
            "consumer.session.timeout.ms",
            settings.consumer_session_timeout.as_millis() as i64,
            keys.consumer_session_timeout_ms_min..=keys.consumer_session_timeout_ms_max,
        ),
        int(
            "consumer.heartbeat.interval.ms",
            settings.consumer_heartbeat_interval.as_millis() as i64,
            keys.consumer_heartbeat_interval_ms_min..=keys.consumer_heartbeat_interval_ms_max,
        ),
        int(
            "consumer.assignment.interval.ms",
            keys.consumer_assignment_interval_ms,
            keys.consumer_assignment_interval_ms_min..=keys.consumer_assignment_interval_ms_max,
        ),
        other("consumer.assignor.offload.enable", "true", ValueType::Boolean).internal(),
    ]
}

fn of_share_groups(settings: &Settings) -> Vec<Known> {
    let keys = &settings.groups;
    vec![
        int(
            "share.session.timeout.ms",
            keys.share_session_timeout_ms,
            keys.share_session_timeout_ms_min..=keys.share_session_timeout_ms_max,
        ),
        int(
            "share.heartbeat.interval.ms",
            keys.share_heartbeat_interval_ms,
            keys.share_heartbeat_interval_ms_min..=keys.share_heartbeat_interval_ms_max,
        ),
        int(
            "share.assignment.interval.ms",
            keys.share_assignment_interval_ms,
            keys.share_assignment_interval_ms_min..=keys.share_assignment_interval_ms_max,
        ),
        int(
            "share.record.lock.duration.ms",
            keys.share_lock_duration_ms,
            keys.share_lock_duration_ms_min..=keys.share_lock_duration_ms_max,
        ),
        int(
            "share.delivery.count.limit",
            keys.share_delivery_count,
            keys.share_delivery_count_min..=keys.share_delivery_count_max,
        ),
        int(
            "share.partition.max.record.locks",
            keys.share_record_locks,
            keys.share_record_locks_min..=keys.share_record_locks_max,
        ),
        other("share.assignor.offload.enable", "true", ValueType::Boolean).internal(),
        other("share.auto.offset.reset", "latest", ValueType::OffsetReset),
        other(
            "share.isolation.level",
            "read_uncommitted",
            ValueType::OneOf(&["read_committed", "read_uncommitted"]),
        ),
        other("share.renew.acknowledge.enable", "true", ValueType::Boolean),
        other("errors.deadletterqueue.topic.name", "", ValueType::TopicName),
        other("errors.deadletterqueue.copy.record.enable", "false", ValueType::Boolean),
    ]
}

/// The configs of streams groups. They have no effect, since members with `group.protocol=streams` cannot
/// join.
fn of_streams() -> Vec<Known> {
    vec![
        int("streams.session.timeout.ms", 45_000, 45_000..=60_000),
        int("streams.heartbeat.interval.ms", 5_000, 5_000..=15_000),
        int("streams.assignment.interval.ms", 1_000, 0..=15_000),
        int("streams.initial.rebalance.delay.ms", 3_000, 0..=INT_MAX),
        int("streams.num.standby.replicas", 0, 0..=2),
        int("streams.num.warmup.replicas", 2, 0..=20).internal(),
        int("streams.task.offset.interval.ms", 60_000, 15_000..=INT_MAX).internal(),
        other("streams.acceptable.recovery.lag", "10000", ValueType::Long(0..=i64::MAX)).internal(),
        other("streams.assignor.name", "sticky", ValueType::OneOf(&["sticky"])),
        other("streams.assignor.offload.enable", "true", ValueType::Boolean).internal(),
        other("streams.rack.aware.assignment.tags", "", ValueType::List),
    ]
}

/// An integer config. The bounds widen to include the default, so configuring only the default is valid.
fn int(name: &'static str, default: i64, bounds: RangeInclusive<i64>) -> Known {
    let bounds = default.min(*bounds.start())..=default.max(*bounds.end());
    other(name, &default.to_string(), ValueType::Int(bounds))
}

fn other(name: &'static str, default: &str, value_type: ValueType) -> Known {
    Known { name, default: default.to_owned(), value_type, is_internal: false }
}

impl Known {
    /// Validates a value and returns its canonical form, or a message with the rule that it breaks.
    pub(super) fn parse(&self, value: &str) -> Result<String, String> {
        let value = value.trim();
        let as_given = |is_valid: bool| is_valid.then(|| value.to_owned());
        let (parsed, rule) = match &self.value_type {
            _ if value.len() > VALUE_BYTES_MAX => (None, format!("have at most {VALUE_BYTES_MAX} bytes")),
            ValueType::Boolean => {
                let flag = value.to_ascii_lowercase().parse::<bool>().ok();
                (flag.map(|flag| flag.to_string()), "be true or false".to_owned())
            }
            ValueType::Int(bounds) | ValueType::Long(bounds) => {
                let number = value.parse::<i64>().ok().filter(|number| bounds.contains(number));
                let rule = format!("be in the range {} to {} inclusive", bounds.start(), bounds.end());
                (number.map(|number| number.to_string()), rule)
            }
            ValueType::OneOf(words) => {
                (as_given(words.contains(&value)), format!("be {}", words.join(" or ")))
            }
            ValueType::OffsetReset => (
                as_given(OffsetReset::parse(value).is_some()),
                "be earliest, latest or by_duration:PnDTnHnMn.nS".to_owned(),
            ),
            ValueType::TopicName => (as_given(!value.starts_with("__")), "not start with '__'".to_owned()),
            ValueType::List => {
                let words: Vec<&str> = value.split(',').map(str::trim).collect();
                let distinct: BTreeSet<_> = words.iter().filter(|word| !word.is_empty()).collect();
                let is_valid = value.is_empty() || distinct.len() == words.len();
                (is_valid.then(|| words.join(",")), "have no empty or repeated element".to_owned())
            }
        };
        parsed.ok_or_else(|| format!("{} must {rule}.", self.name))
    }

    /// The effective value: `given` or the default, clamped to the bounds. An operator may have narrowed them
    /// since `given` was stored.
    pub(super) fn effective(&self, given: Option<&String>) -> String {
        let value = given.unwrap_or(&self.default);
        match (&self.value_type, value.parse::<i64>()) {
            (ValueType::Int(bounds), Ok(number)) => number.clamp(*bounds.start(), *bounds.end()).to_string(),
            _ => value.clone(),
        }
    }

    /// The name of the broker config that supplies the default. Without one, Kafka uses the config's own
    /// name.
    pub(crate) fn broker_name(&self) -> String {
        if self.name == "streams.assignor.name" {
            "group.streams.assignors".to_owned()
        } else if self.is_internal || matches!(self.value_type, ValueType::Int(_) | ValueType::List) {
            format!("group.{}", self.name)
        } else {
            self.name.to_owned()
        }
    }

    fn internal(self) -> Self {
        Self { is_internal: true, ..self }
    }
}

impl ValueType {
    /// The type's code in `DescribeConfigs`.
    pub(crate) fn code(&self) -> i8 {
        match self {
            Self::Boolean => 1,
            Self::OneOf(_) | Self::OffsetReset | Self::TopicName => 2,
            Self::Int(_) => 3,
            Self::Long(_) => 5,
            Self::List => 7,
        }
    }
}
