//! Creates, changes and deletes topics.
//!
//! A change first writes the desired state to the topic's record, and then reconciles the partitions. Each
//! step is idempotent, so any gateway can finish what another has started.

use std::collections::BTreeSet;
use std::sync::Arc;

use phalanx_client::Error;
use phalanx_levels::Feature;

use super::configs::TopicConfigs;
use super::pending::PendingSettings;
use super::{BindingsAfter, KIND, KafkaTopic, TopicRow, Topics, uuid_of};
use crate::codec::{ErrorCode, Uuid};
use crate::error::Refusal;

/// Maximum attempts to change a topic that others change concurrently.
const ATTEMPTS_MAX: usize = 16;

impl Topics {
    pub(crate) async fn create(
        &self,
        name: &str,
        partitions: i32,
        mut configs: TopicConfigs,
    ) -> Result<Uuid, Refusal> {
        let exists =
            || Refusal::new(ErrorCode::TopicAlreadyExists, format!("Topic '{name}' already exists."));
        match self.read_row(name).await? {
            Some((row, version)) if row.deleting => self.finish_deletion(name, &row, version).await?,
            Some(_) => return Err(exists()),
            None if self.read(name).await.is_ok() => return Err(exists()),
            None => {}
        }
        // JSON tools read up to 53 bits exactly.
        let id = rand::random::<u64>() >> 11;
        self.fit_level(&mut configs)?;
        let level = self.row_level();
        if level == 0 {
            configs.check_older_nodes()?;
        }
        let row = TopicRow { id, partitions, configs, changing: true, level, ..TopicRow::default() };
        let version = self.put_row(name, &row, 0).await?.ok_or_else(exists)?;
        self.finish_change(name, row, version).await.map(|()| uuid_of(name, id))
    }

    /// Changes the partition count and the configs. Retries on a version conflict, so `edit` may run several
    /// times.
    pub(crate) async fn change(
        &self,
        name: &str,
        only_validates: bool,
        edit: impl Fn(&mut i32, &mut TopicConfigs) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        self.change_sparing(name, only_validates, &BTreeSet::new(), edit).await
    }

    /// Like [`Self::change`], but leaves the settings of the `spared` partitions to the caller.
    pub(crate) async fn change_sparing(
        &self,
        name: &str,
        only_validates: bool,
        spared: &BTreeSet<i32>,
        edit: impl Fn(&mut i32, &mut TopicConfigs) -> Result<(), Refusal>,
    ) -> Result<(), Refusal> {
        for _ in 0..ATTEMPTS_MAX {
            let Some((mut row, version)) = self.read_row(name).await?.filter(|(row, _)| !row.deleting) else {
                self.read(name).await?;
                let advice =
                    "this topic was not created through Kafka: change it with `phalanx topic update`";
                return Err(Refusal::new(ErrorCode::PolicyViolation, advice));
            };
            // What a change writes follows from the row before it, so the partitions must match that row.
            if row.changing && !only_validates {
                match self.finish_change(name, row, version).await {
                    // That change was rolled back, which is no reason to refuse this one.
                    Ok(()) | Err(Refusal { code: ErrorCode::PolicyViolation, .. }) => continue,
                    Err(refusal) => return Err(refusal),
                }
            }
            let before = row.clone();
            edit(&mut row.partitions, &mut row.configs)?;
            row.configs.check_together(&before.configs)?;
            self.fit_level(&mut row.configs)?;
            row.changing = true;
            row.level = row.level.max(self.row_level());
            if row.level == 0 {
                row.configs.check_older_nodes()?;
            }
            if only_validates {
                return Ok(());
            }
            let mut pending = PendingSettings::between(&before, &row, spared);
            pending.is_unstored = !self.features.has(Feature::WholeTopics);
            row.pending = Some(pending);
            if let Some(version) = self.put_row(name, &row, version).await? {
                return self.finish_change(name, row, version).await;
            }
        }
        Err(contended())
    }

    /// Adapts configs to the feature level: adds the fields of level 10, or below it rejects configs that
    /// need it.
    pub(crate) fn fit_level(&self, configs: &mut TopicConfigs) -> Result<(), Refusal> {
        if configs.retention_check_ms.is_none() && !self.features.has(Feature::Kafka4Topics) {
            return configs.check_level_9();
        }
        configs.retention_check_ms = Some(self.retention_check_ms);
        Ok(())
    }

    /// Deletes a topic and returns its id. With `only_id`, a later topic of the same name is not deleted.
    pub(crate) async fn delete(
        &self,
        name: &str,
        only_id: Option<Uuid>,
        bindings: BindingsAfter,
    ) -> Result<Uuid, Refusal> {
        let check =
            |id| if only_id.is_none_or(|only| only == id) { Ok(id) } else { Err(ErrorCode::UnknownTopicId) };
        for _ in 0..ATTEMPTS_MAX {
            let Some((row, version)) = self.read_row(name).await? else {
                let id = check(self.read(name).await?.uuid)?;
                self.own.admin().delete_topic(name).await?;
                self.cache.forget(name);
                return Ok(id);
            };
            let id = check(uuid_of(name, row.id))?;
            if !row.deleting {
                Box::pin(self.keep_bindings(name, (&row, version), bindings)).await?;
            }
            let row = TopicRow { deleting: true, ..row };
            if let Some(version) = self.put_row(name, &row, version).await? {
                self.finish_deletion(name, &row, version).await?;
                return Ok(id);
            }
        }
        Err(contended())
    }

    /// Reads a topic from the catalog, and first finishes any change that is in progress.
    pub(crate) async fn read_settled(&self, name: &str) -> Result<Arc<KafkaTopic>, Refusal> {
        let topic = self.read(name).await?;
        if !topic.is_changing {
            return Ok(topic);
        }
        // All consumers of a topic ask at once, and each would otherwise reconcile all its partitions.
        let _alone = self.settling.lock().await;
        if let Some((row, version)) =
            self.read_row(name).await?.filter(|(row, _)| row.changing && !row.deleting)
        {
            self.finish_change(name, row, version).await?;
        }
        self.read(name).await
    }

    async fn finish_change(&self, name: &str, mut row: TopicRow, mut version: u64) -> Result<(), Refusal> {
        for _ in 0..ATTEMPTS_MAX {
            let mut made = Box::pin(self.update_partitions(name, &row, version)).await;
            if made.is_ok() {
                row.pending = None;
                made = Box::pin(self.add_partitions(name, &row)).await;
            }
            let done = TopicRow { ready: row.partitions, changing: false, ..row.clone() };
            match made {
                Ok(()) if !row.changing || self.put_row(name, &done, version).await?.is_some() => {
                    return Ok(());
                }
                Ok(()) => {}
                Err(error) if error.is_retryable() || error.is_outcome_unknown() => return Err(error.into()),
                // This node has not yet heard of the level at which the row was written.
                Err(error) if row.level > 0 && error.needs_feature_level() => {
                    return Err(Refusal::new(ErrorCode::RequestTimedOut, error.to_string()));
                }
                Err(error) => {
                    self.give_up(name, &row, version).await?;
                    return Err(Refusal::new(ErrorCode::PolicyViolation, error.to_string()));
                }
            }
            match self.read_row(name).await? {
                Some((current, _)) if current == done => return Ok(()),
                Some(current) if current.0.id == row.id && !current.0.deleting => (row, version) = current,
                _ => return Ok(self.delete_partitions(name, &row, 0).await?),
            }
        }
        Err(contended())
    }

    /// Rolls back a change whose partitions cannot all be created, for example because of a quota. Its
    /// configs stay, and the next change writes the settings that are still pending.
    async fn give_up(&self, name: &str, row: &TopicRow, version: u64) -> Result<(), Error> {
        let is_new = row.ready == 0;
        let partitions = if is_new { row.partitions } else { row.ready };
        let undone = TopicRow { partitions, changing: false, deleting: is_new, ..row.clone() };
        match self.put_row(name, &undone, version).await? {
            Some(version) if is_new => self.finish_deletion(name, &undone, version).await,
            Some(_) => self.delete_partitions(name, row, row.ready).await,
            None => Ok(()),
        }
    }

    async fn finish_deletion(&self, name: &str, row: &TopicRow, version: u64) -> Result<(), Error> {
        self.delete_partitions(name, row, 0).await?;
        match self.own.records().delete(KIND, name, Some(version)).await {
            Err(Error::VersionMismatch { .. }) => Ok(()),
            outcome => outcome,
        }
    }

    /// Writes a row if it still has `version`, and returns the new version. `None` on a version conflict.
    pub(super) async fn put_row(
        &self,
        name: &str,
        row: &TopicRow,
        version: u64,
    ) -> Result<Option<u64>, Error> {
        let value = serde_json::to_vec(row).expect("a row has only texts and numbers");
        let outcome = self.own.records().put(KIND, name, value, Some(version)).await;
        self.cache.forget(name);
        match outcome {
            Err(Error::VersionMismatch { .. }) => Ok(None),
            outcome => outcome.map(Some),
        }
    }
}

fn contended() -> Refusal {
    Refusal::new(ErrorCode::RequestTimedOut, "the topic was changed concurrently: retry")
}
