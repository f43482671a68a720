//! Gives the partitions of older topics what their settings mean at the cluster's feature level.

use std::time::Duration;

use super::{KIND, TopicRow, Topics, decode_row};
use crate::brokers::Brokers;
use crate::feature_level::KEY_RETENTION_LEVEL;

/// A restore can bring older topics at any time.
const INTERVAL: Duration = Duration::from_secs(30);

impl Topics {
    /// Never returns.
    pub(crate) async fn keep_upgraded(&self, brokers: &Brokers) {
        let is_behind = |row: TopicRow| {
            let is_affected = row.configs.is_compacted() || row.configs.given("retention.bytes").is_some();
            is_affected && !row.deleting && (row.level < KEY_RETENTION_LEVEL || row.changing)
        };
        loop {
            tokio::time::sleep(INTERVAL).await;
            if !brokers.is_coordinator() || self.row_level().await == 0 {
                continue;
            }
            let Ok(records) = self.own.records().list(KIND, "").await else { continue };
            for record in records {
                if decode_row(&record).is_ok_and(is_behind)
                    && let Err(refusal) = self.change(&record.key, false, |_, _| Ok(())).await
                {
                    tracing::warn!(
                        topic = record.key,
                        reason = refusal.message,
                        "a topic is not upgraded yet"
                    );
                }
            }
        }
    }

    /// [`TopicRow::level`] for a row that is written now.
    pub(super) async fn row_level(&self) -> u32 {
        if self.level.is_at_least(KEY_RETENTION_LEVEL).await { KEY_RETENTION_LEVEL } else { 0 }
    }
}
