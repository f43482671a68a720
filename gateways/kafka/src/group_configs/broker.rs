//! The numeric keys of `[gateway.kafka]` for groups: the defaults and bounds of group configs, and size
//! limits.

use phalanx_gateway::config::{ConfigError, require, require_within};
use serde::{Deserialize, Serialize};

use crate::limits::MEMBERS_MAX;

/// The largest value that Kafka accepts.
const ANY: i128 = i32::MAX as i128;

macro_rules! group_settings {
    ($($key:ident = $default:expr, $range:expr, $name:literal;)*) => {
        /// Each field is a key of `[gateway.kafka]`.
        #[derive(Clone, Debug, Deserialize, Serialize)]
        #[serde(default)]
        pub(crate) struct GroupSettings {
            $(#[doc = concat!("Kafka's `", $name, "`.")] pub(crate) $key: i64),*
        }

        impl Default for GroupSettings {
            fn default() -> Self {
                Self { $($key: $default),* }
            }
        }

        impl GroupSettings {
            /// The values under the names of the corresponding Kafka broker configs.
            pub(crate) fn by_kafka_name(&self) -> Vec<(&'static str, i64)> {
                vec![$(($name, self.$key)),*]
            }

            fn check_ranges(&self) -> Result<(), ConfigError> {
                $(require_within(concat!("gateway.kafka.", stringify!($key)), self.$key.into(), $range)?;)*
                Ok(())
            }
        }
    };
}

// Key, default, range, and Kafka's name.
group_settings! {
    // Kafka's default is 6 s, but its operators can lower that, and applications rely on it.
    classic_session_timeout_ms_min = 1_000, 1..=ANY, "group.min.session.timeout.ms";
    classic_session_timeout_ms_max = 1_800_000, 1..=ANY, "group.max.session.timeout.ms";
    classic_members = 4_096, 1..=MEMBERS_MAX as i128, "group.max.size";
    consumer_members = 4_096, 1..=MEMBERS_MAX as i128, "group.consumer.max.size";
    offset_metadata_bytes = 4_096, 0..=ANY, "offset.metadata.max.bytes";
    consumer_session_timeout_ms_min = 45_000, 1..=ANY, "group.consumer.min.session.timeout.ms";
    consumer_session_timeout_ms_max = 60_000, 1..=ANY, "group.consumer.max.session.timeout.ms";
    consumer_heartbeat_interval_ms_min = 5_000, 1..=ANY, "group.consumer.min.heartbeat.interval.ms";
    consumer_heartbeat_interval_ms_max = 15_000, 1..=ANY, "group.consumer.max.heartbeat.interval.ms";
    consumer_assignment_interval_ms = 1_000, 0..=ANY, "group.consumer.assignment.interval.ms";
    consumer_assignment_interval_ms_min = 0, 0..=ANY, "group.consumer.min.assignment.interval.ms";
    consumer_assignment_interval_ms_max = 15_000, 0..=ANY, "group.consumer.max.assignment.interval.ms";
    share_session_timeout_ms = 45_000, 1..=ANY, "group.share.session.timeout.ms";
    share_session_timeout_ms_min = 45_000, 1..=ANY, "group.share.min.session.timeout.ms";
    share_session_timeout_ms_max = 60_000, 1..=ANY, "group.share.max.session.timeout.ms";
    share_heartbeat_interval_ms = 5_000, 1..=ANY, "group.share.heartbeat.interval.ms";
    share_heartbeat_interval_ms_min = 5_000, 1..=ANY, "group.share.min.heartbeat.interval.ms";
    share_heartbeat_interval_ms_max = 15_000, 1..=ANY, "group.share.max.heartbeat.interval.ms";
    share_assignment_interval_ms = 1_000, 0..=ANY, "group.share.assignment.interval.ms";
    share_assignment_interval_ms_min = 0, 0..=ANY, "group.share.min.assignment.interval.ms";
    share_assignment_interval_ms_max = 15_000, 0..=ANY, "group.share.max.assignment.interval.ms";
    share_lock_duration_ms = 30_000, 1_000..=3_600_000, "group.share.record.lock.duration.ms";
    share_lock_duration_ms_min = 15_000, 1_000..=3_600_000, "group.share.min.record.lock.duration.ms";
    share_lock_duration_ms_max = 60_000, 1_000..=3_600_000, "group.share.max.record.lock.duration.ms";
    share_delivery_count = 5, 2..=25, "group.share.delivery.count.limit";
    share_delivery_count_min = 2, 2..=25, "group.share.min.delivery.count.limit";
    share_delivery_count_max = 10, 2..=25, "group.share.max.delivery.count.limit";
    share_record_locks = 2_000, 100..=10_000, "group.share.partition.max.record.locks";
    share_record_locks_min = 100, 100..=10_000, "group.share.min.partition.max.record.locks";
    share_record_locks_max = 4_000, 100..=10_000, "group.share.max.partition.max.record.locks";
    share_members = 200, 1..=1_000, "group.share.max.size";
    share_sessions = 2_000, 1..=1_000_000, "group.share.max.share.sessions";
}

impl GroupSettings {
    pub(crate) fn check(&self) -> Result<(), ConfigError> {
        self.check_ranges()?;
        require_within(
            "gateway.kafka.classic_session_timeout_ms_max",
            self.classic_session_timeout_ms_max.into(),
            self.classic_session_timeout_ms_min.into()..=ANY,
        )?;
        let key = "gateway.kafka.share_heartbeat_interval_ms";
        require(self.share_heartbeat_interval_ms < self.share_session_timeout_ms, key, || {
            format!("{key} must be less than gateway.kafka.share_session_timeout_ms")
        })
    }
}
