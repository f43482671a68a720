//! Keeps the records of Kafka topics that were written below feature level 9 safe across upgrades (ADR 0087).
//!
//! Only clusters with nodes of release 0.2.0 get level 9, and those nodes enforce all the limits that a topic
//! had merely stored until then. The value of such a record is compact JSON in a form that never changes.

use bytes::Bytes;
use phalanx_levels::Feature;
use prost::Message as _;

use super::RecordRow;
use crate::catalog::Catalog;
use crate::catalog::rows::{HeaderRow, RowId};
use crate::reply::Rejection;

const KIND: &str = "~gateway.kafka.topic";
const DAY_MS: u64 = 86_400_000;
const NO_LIMIT: u64 = i64::MAX.unsigned_abs();
/// Maximum number of topics that a rejection names.
const NAMED_TOPICS_MAX: usize = 3;

/// The record of a topic that has no `level`.
#[derive(Clone, Copy)]
struct OldKafkaTopic<'a> {
    json: &'a str,
}

impl Catalog {
    /// Checks that the cluster can safely rise to `level`. Call this before proposing `RaiseLevel`: it cannot
    /// be part of that command, which older replicas apply too.
    ///
    /// # Errors
    /// If older nodes would delete or reject records at this level.
    pub fn check_upgrade(&self, level: u32) -> Result<(), Rejection> {
        if level != Feature::KeyRetention.level() || self.level() >= level {
            return Ok(());
        }
        let is_at_risk = |row: &&RecordRow| OldKafkaTopic::of(row).is_some_and(OldKafkaTopic::has_dormant);
        let at_risk = self.records.rows.values().filter(is_at_risk).take(NAMED_TOPICS_MAX);
        let names: Vec<&str> = at_risk.map(|row| row.key.as_str()).collect();
        if names.is_empty() {
            return Ok(());
        }
        Err(Rejection::Invalid(format!(
            "at feature level {level}, older nodes would delete or refuse records of Kafka topics such as \
             {names:?}, by settings that have had no effect: first give all nodes the newer version"
        )))
    }

    /// Whether a row of a checkpoint is the header of a catalog at feature level 9.
    #[must_use]
    pub fn is_header_of_level_9(key: &[u8], value: &Bytes) -> bool {
        matches!(RowId::parse(key), Some(RowId::Header))
            && HeaderRow::decode(value.clone())
                .is_ok_and(|header| header.level == Feature::KeyRetention.level())
    }

    /// Rewrites the records so that they keep their meaning. Call this when the level rises from 9, because
    /// afterwards nothing else shows that the cluster had that level.
    pub(in crate::catalog) fn keep_timestamp_limits(&mut self) {
        let rows = self.records.rows.iter();
        let changed: Vec<(u64, RecordRow)> =
            rows.filter_map(|(version, row)| Some((*version, row.after_level_9()?))).collect();
        for (version, row) in changed {
            if self.records.check_room([&row].into_iter(), self.records.row(version)).is_ok() {
                self.change_record(Some(version), row);
            }
        }
    }
}

impl RecordRow {
    /// For a record of a cluster at feature level 9: the form that keeps its meaning at a higher level.
    /// `None`: it has that form.
    #[must_use]
    pub fn after_level_9(&self) -> Option<Self> {
        let topic = OldKafkaTopic::of(self)?;
        // The gateway gives these topics their level, because their partitions change with it.
        let is_rewritten = topic.has_policy("compact") || topic.setting("retention.bytes").is_some();
        let members = topic.json.strip_suffix('}').filter(|_| topic.limits_timestamps() && !is_rewritten)?;
        let value =
            Bytes::from(format!(r#"{members},"level":{needed}}}"#, needed = Feature::KeyRetention.level()));
        Some(Self { value, ..self.clone() }).filter(|row| row.check().is_ok())
    }
}

impl<'a> OldKafkaTopic<'a> {
    fn of(row: &'a RecordRow) -> Option<Self> {
        if row.kind != KIND {
            return None;
        }
        let json = str::from_utf8(&row.value).ok()?;
        (!json.contains(r#""level":"#) && !json.contains(r#""deleting":true"#)).then_some(Self { json })
    }

    fn has_dormant(self) -> bool {
        let key_limit = self.limit("retention.ms", 7 * DAY_MS).min(self.limit("retention.bytes", NO_LIMIT));
        let loses_keys = self.has_policy("delete") && key_limit < NO_LIMIT;
        let lag_ms = self.limit("segment.ms", 7 * DAY_MS).min(self.limit("max.compaction.lag.ms", NO_LIMIT));
        let compacts_earlier = lag_ms < self.limit("delete.retention.ms", DAY_MS);
        self.limits_timestamps() || (self.has_policy("compact") && (loses_keys || compacts_earlier))
    }

    fn limits_timestamps(self) -> bool {
        ["after", "before", "difference"]
            .iter()
            .any(|side| self.limit(&format!("message.timestamp.{side}.max.ms"), NO_LIMIT) < NO_LIMIT)
    }

    fn has_policy(self, policy: &str) -> bool {
        self.setting("cleanup.policy").unwrap_or("delete").contains(policy)
    }

    /// The value of a numeric limit. A negative value means no limit.
    fn limit(self, name: &str, default: u64) -> u64 {
        self.setting(name).map_or(default, |value| value.parse().unwrap_or(NO_LIMIT))
    }

    /// The value of a setting, found by a plain search. Quotes inside a JSON string are escaped, so no value
    /// can look like this member.
    fn setting(self, name: &str) -> Option<&'a str> {
        let (_, rest) = self.json.split_once(format!(r#""{name}":""#).as_str())?;
        rest.split('"').next()
    }
}
