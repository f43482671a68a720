//! Keeps the records of Kafka topics that were written below feature level 9 safe across upgrades.
//!
//! Only clusters with nodes of release 0.2.0 get level 9, and those nodes enforce all the limits that a topic
//! had merely stored until then.

use bytes::Bytes;
use phalanx_levels::Feature;
use prost::Message as _;

use crate::catalog::Catalog;
use crate::catalog::records::{RecordRoom, RecordRow};
use crate::catalog::rows::{HeaderRow, RowId};
use crate::recogniser::{OldTopicRecord, advice};
use crate::reply::Rejection;

/// Maximum number of topics that a rejection names.
const NAMED_TOPICS_MAX: usize = 3;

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
        let is_at_risk = |row: &&RecordRow| OldTopicRecord::of(row).is_some_and(OldTopicRecord::has_dormant);
        let at_risk = self.records.rows.values().filter(is_at_risk).take(NAMED_TOPICS_MAX);
        let names: Vec<&str> = at_risk.map(|row| row.key.as_str()).collect();
        if names.is_empty() {
            return Ok(());
        }
        Err(Rejection::Invalid(advice::about_dormant_limits(level, &names)))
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
    pub(super) fn keep_timestamp_limits(&mut self) {
        let rows = self.records.rows.iter();
        let changed: Vec<(u64, RecordRow)> =
            rows.filter_map(|(version, row)| Some((*version, row.after_level_9()?))).collect();
        for (version, row) in changed {
            if self
                .records
                .check_room([&row].into_iter(), self.records.row(version), RecordRoom::Limits)
                .is_ok()
            {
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
        let value = Bytes::from(OldTopicRecord::of(self)?.with_level(Feature::KeyRetention.level())?);
        Some(Self { value, ..self.clone() }).filter(|row| row.check().is_ok())
    }
}
