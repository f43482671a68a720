//! Keeps existing topics up to date with the cluster's feature level and the operator's defaults.

use std::time::Duration;

use phalanx_client::{Annotations, Extended, TopicSettings};
use phalanx_gateway::LogLimit;
use phalanx_gateway::catalog_objects::{Overlay, SettingValues};
use phalanx_levels::Feature;

use super::configs::TopicConfigs;
use super::{KIND, TopicRow, Topics, partition_name};
use crate::brokers::Brokers;
use crate::config::Settings;
use crate::error::Refusal;

/// How often all topics are checked. A restore can bring back older topics at any time.
const INTERVAL: Duration = Duration::from_secs(30);

impl Topics {
    /// Upgrades topics periodically while this gateway is the coordinator. Never returns.
    pub(crate) async fn keep_upgraded(&self, brokers: &Brokers, settings: &Settings) {
        static LOG_LIMIT: LogLimit = LogLimit::new();
        let defaults = settings.with_defaults(TopicConfigs::default());
        loop {
            tokio::time::sleep(INTERVAL).await;
            if !brokers.is_coordinator() || self.row_level() == 0 {
                continue;
            }
            let follows_defaults = self.features.has(Feature::Kafka4Topics);
            let Ok(records) = self.own.records().list(KIND, "").await else { continue };
            for record in records {
                let Some(mut row) = self.decode(&record).ok().filter(|row| !row.deleting) else {
                    continue;
                };
                let is_affected = row.configs.changes_logs_at_level_9();
                // An earlier release may have raised the row to level 9 without its `inherited` names.
                let may_lack_names =
                    row.level == 0 || follows_defaults && row.configs.retention_check_ms.is_none();
                let outcome = if may_lack_names && row.configs.recognise_defaults(&defaults) {
                    self.put_row(&record.key, &row, record.version).await.map(drop).map_err(Refusal::from)
                } else if is_affected && (!Feature::KeyRetention.is_in(row.level) || row.changing) {
                    self.change(&record.key, false, |_, _| Ok(())).await
                } else if follows_defaults {
                    Box::pin(self.follow_defaults(&record.key, row, record.version, &defaults)).await
                } else {
                    Ok(())
                };
                if let Err(Refusal { message: reason, .. }) = outcome
                    && let Some(silent) = LOG_LIMIT.admit()
                {
                    tracing::warn!(topic = record.key, reason, silent, "a topic is not upgraded yet");
                }
            }
        }
    }

    /// Applies longer default retentions to an existing topic. An operator who raises the default to save a
    /// lagging group expects it to apply everywhere.
    async fn follow_defaults(
        &self,
        name: &str,
        row: TopicRow,
        version: u64,
        defaults: &TopicConfigs,
    ) -> Result<(), Refusal> {
        if row.changing {
            return self.read_settled(name).await.map(drop);
        }
        let configs = row.configs.with_longer_defaults(defaults);
        if configs == row.configs {
            return Ok(());
        }
        let before = row.configs.settings(row.level);
        let row = TopicRow { configs, level: row.level.max(Feature::KeyRetention.level()), ..row };
        let after = row.configs.settings(row.level);
        // An ordinary change would replace an operator's retention, but a default must not. The row is
        // written last here, because only the old row shows which settings are native.
        let admin = self.own.admin();
        for partition in 0..row.partitions {
            let log = admin.extended().topic_info(&partition_name(name, partition)).await?.topic();
            let actual = SettingValues::of(&finish_raising(log.settings(), &before, &after));
            let native = Overlay::between(&SettingValues::of(&before), &actual, &Annotations::new(), &[]);
            let mut settings = SettingValues::of(&after);
            native.apply_to(&mut settings, &mut Annotations::new(), &[]);
            admin.extended().update_topic(&log.name, settings.to(), None, Some(log.version)).await?;
        }
        // If a client has changed the topic meanwhile, the next round begins from its row.
        self.put_row(name, &row, version).await?;
        Ok(())
    }

    /// [`TopicRow::level`] for a row that is written now.
    pub(super) fn row_level(&self) -> u32 {
        if self.features.has(Feature::KeyRetention) { Feature::KeyRetention.level() } else { 0 }
    }
}

/// Finishes raising the limits of a partition. An interrupted round leaves limits between the row's and the
/// current default. If they were mistaken for native settings, they would delete records earlier than the
/// topic's configs say.
fn finish_raising(
    mut actual: Extended<TopicSettings>,
    before: &Extended<TopicSettings>,
    after: &Extended<TopicSettings>,
) -> Extended<TopicSettings> {
    raise(&mut actual.retain, before.retain, after.retain);
    raise(&mut actual.retain_bytes, before.retain_bytes, after.retain_bytes);
    raise(&mut actual.extra.key_ttl, before.extra.key_ttl, after.extra.key_ttl);
    raise(&mut actual.extra.tombstone, before.extra.tombstone, after.extra.tombstone);
    raise(&mut actual.extra.compacted_bytes, before.extra.compacted_bytes, after.extra.compacted_bytes);
    actual
}

/// Sets `actual` to `after` if it lies between `before` and `after`. `None` means no limit.
fn raise<T: Copy + Ord>(actual: &mut Option<T>, before: Option<T>, after: Option<T>) {
    if before.is_some() && *actual > before && (after.is_none() || *actual < after) {
        *actual = after;
    }
}
