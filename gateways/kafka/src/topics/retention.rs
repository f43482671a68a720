//! Translates the retention and compaction configs of a topic into the settings of its partitions.
//!
//! Kafka neither deletes by size nor compacts within its active segment, and applications rely on that. There
//! are no segments here, so a partition keeps a segment's worth more.

use std::time::Duration;

use phalanx_client::{Extended, TopicSettings};
use phalanx_levels::Feature;

use super::configs::TopicConfigs;
use crate::limits::{BATCH_BYTES_MAX, MIB};

// The maximum values that a Phalanx topic allows.
const RETAIN_MS_MAX: u64 = 3_653 * DAY_MS;
const RETAIN_BYTES_MAX: u64 = 64 << 40;
const LENGTH_MAX: u64 = 1_000_000_000;

const DAY_MS: u64 = 24 * 3_600_000;
/// Room for the largest message, so that dropping one never leaves less than `retention.bytes`.
const SEGMENT_BYTES_MIN: u64 = (BATCH_BYTES_MAX + MIB) as u64;
/// The minimum time before compaction. A consumer that keeps up must see every record, and in Kafka the log
/// cleaner's back-off gives it that time.
const UNCOMPACTED_MS_MIN: u64 = 10_000;

impl TopicConfigs {
    /// The settings of each partition at this feature level. The gateway itself checks the size of batches.
    pub(crate) fn settings(&self, level: u32) -> Extended<TopicSettings> {
        let mut settings = Extended::from(TopicSettings {
            length_max: Some(LENGTH_MAX),
            body_bytes_max: Some(BATCH_BYTES_MAX as u64),
            retain_bytes: Some(RETAIN_BYTES_MAX),
            compact: self.has_compacted_logs(),
            ..TopicSettings::default()
        });
        let limit = |name| if self.deletes() { self.limit_in_force(name) } else { u64::MAX };
        // Kafka deletes at its next check, so consumers expect records to stay up to that much longer.
        let retention = span(limit("retention.ms").saturating_add(self.retention_check_ms.unwrap_or(0)));
        let segment_bytes = self.limit("segment.bytes").max(SEGMENT_BYTES_MIN);
        let bytes = limit("retention.bytes").saturating_add(segment_bytes).min(RETAIN_BYTES_MAX);
        // Kafka counts a tombstone's retention from its first compaction.
        let tombstone_ms = |lag_ms: u64| lag_ms.saturating_add(self.limit("delete.retention.ms"));
        if !self.is_compacted() {
            settings.retain = retention;
            settings.retain_bytes = Some(bytes);
            if settings.compact {
                settings.extra.key_ttl = retention;
                settings.extra.compacted_bytes = Some(bytes);
                settings.extra.tombstone = span(RETAIN_MS_MAX);
            }
        } else if !Feature::KeyRetention.is_in(level) {
            settings.retain = span(tombstone_ms(self.limit("min.compaction.lag.ms")));
        } else {
            settings.retain = span(self.uncompacted_ms());
            settings.extra.tombstone = span(tombstone_ms(self.uncompacted_ms()).min(RETAIN_MS_MAX));
            if self.deletes() {
                settings.extra.key_ttl = retention;
                settings.extra.compacted_bytes = Some(bytes);
            }
        }
        settings
    }

    /// How long a record is kept although a later record has the same key.
    fn uncompacted_ms(&self) -> u64 {
        let usual_ms = self.limit("delete.retention.ms").max(DAY_MS);
        let longest_ms = self.limit_in_force("segment.ms").min(self.limit_in_force("max.compaction.lag.ms"));
        usual_ms.min(longest_ms).max(self.limit("min.compaction.lag.ms")).max(UNCOMPACTED_MS_MIN)
    }
}

/// Converts a retention to a duration, or to `None` for no limit. It is at least 1 ms, because Phalanx treats
/// 0 as no limit.
fn span(time_ms: u64) -> Option<Duration> {
    (time_ms <= RETAIN_MS_MAX).then(|| Duration::from_millis(time_ms.max(1)))
}
