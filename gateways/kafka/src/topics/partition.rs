//! Makes the partitions of a topic match its row.
//!
//! Partitions carry the id of their topic, so a delayed step for a deleted topic does not touch a new topic
//! of the same name.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use parking_lot::Mutex;
use phalanx_client::{Annotations, Error, Extended, Topic};

use super::pending::PendingSettings;
use super::{TopicRow, Topics, partition_name};
use crate::declarations;
use crate::error::ok_if_missing;
use crate::limits::CALLS_PER_REQUEST_MAX;

/// The annotation of a partition that holds the id of its topic.
pub const TOPIC_ID_ANNOTATION: &str = "kafka.topic-id";
/// Maximum attempts to update a partition that others update concurrently.
const UPDATE_ATTEMPTS_MAX: usize = 8;

impl Topics {
    /// Brings the partitions that are ready up to date with the row that has this version, and recreates
    /// those that an operator has deleted.
    pub(super) async fn update_partitions(
        &self,
        name: &str,
        row: &TopicRow,
        version: u64,
    ) -> Result<(), Error> {
        let pending = match &row.pending {
            Some(pending) if row.changing => pending.clone(),
            None if row.changing && row.ready > 0 => self.guess_pending(row).await?,
            _ => PendingSettings::default(),
        };
        let pending = &pending;
        let lost = &Mutex::new(Vec::new());
        let update = |index| async move {
            match self.own.admin().kind_of(&partition_name(name, index)).await {
                Err(error) if error.is_queue_missing() => lost.lock().push(index),
                found => drop(found?),
            }
            if !self.make_partition(name, index, row).await? && pending.concerns(index) {
                self.update_partition(name, index, (row, version), pending).await?;
            }
            Ok(())
        };
        for_each_partition(0..row.ready, update).await?;
        let lost = lost.lock().clone();
        let others: Vec<i32> = (0..row.ready).filter(|index| !lost.contains(index)).collect();
        self.cover(name, &others, &lost).await
    }

    /// Creates the partitions that are not ready, with the bindings and subscriptions of the whole topic.
    /// They get the settings that the configs imply: what an operator has set belongs to one partition.
    pub(super) async fn add_partitions(&self, name: &str, row: &TopicRow) -> Result<(), Error> {
        let added = row.ready..row.partitions;
        let make = |index| async move { self.make_partition(name, index, row).await.map(drop) };
        for_each_partition(added.clone(), make).await?;
        if row.ready == 0 {
            return self.restore_bindings(name, row.partitions).await;
        }
        self.cover(name, &Vec::from_iter(0..row.ready), &Vec::from_iter(added)).await
    }

    pub(super) async fn delete_partitions(&self, name: &str, row: &TopicRow, from: i32) -> Result<(), Error> {
        let delete = |index| async move {
            let log = partition_name(name, index);
            let Some((_, partition)) = self.read_partition(&log).await?.filter(|(id, _)| *id == row.id)
            else {
                return Ok(());
            };
            ok_if_missing(self.own.admin().only_uid(partition.uid).delete_topic(&log).await)
        };
        for_each_partition(from..row.partitions, delete).await
    }

    async fn guess_pending(&self, row: &TopicRow) -> Result<PendingSettings, Error> {
        let topics = self.own.admin().extended().list_topics().await?;
        Ok(PendingSettings::guess(row, topics.iter().filter(|topic| topic_id_of(topic) == Some(row.id))))
    }

    /// Creates a partition, unless it exists. Returns whether it has exactly the settings that the row
    /// implies.
    async fn make_partition(&self, name: &str, index: i32, row: &TopicRow) -> Result<bool, Error> {
        let admin = self.own.admin().declaring(declarations::partition());
        let log = partition_name(name, index);
        let settings = row.configs.settings(row.level);
        let annotations = Annotations::from([(TOPIC_ID_ANNOTATION.to_owned(), row.id.to_string().into())]);
        let taken = match admin.extended().create_topic(&log, "", settings.clone(), annotations.clone()).await
        {
            Err(taken @ Error::AlreadyExists { .. }) => taken,
            outcome => return outcome.map(|_| true),
        };
        match self.read_partition(&log).await? {
            Some((id, _)) if id == row.id => Ok(false),
            // A leftover from a delayed step for an earlier topic of this name.
            Some((_, leftover)) if self.read_row(name).await?.is_some_and(|(now, _)| now.id == row.id) => {
                ok_if_missing(admin.only_uid(leftover.uid).delete_topic(&log).await)?;
                admin.extended().create_topic(&log, "", settings, annotations).await.map(|_| true)
            }
            None if admin.kind_of(&log).await.is_ok() => {
                let message = format!("partition {index} needs the name {log}, which another object has");
                Err(Error::Invalid { message })
            }
            _ => Err(taken),
        }
    }

    async fn update_partition(
        &self,
        name: &str,
        index: i32,
        (row, version): (&TopicRow, u64),
        pending: &PendingSettings,
    ) -> Result<(), Error> {
        let log = partition_name(name, index);
        for _ in 0..UPDATE_ATTEMPTS_MAX {
            let Some((_, partition)) = self.read_partition(&log).await?.filter(|(id, _)| *id == row.id)
            else {
                return Ok(());
            };
            // Once another gateway has finished this change, an operator may have set the partition anew. The
            // row is read after the partition, so the update fails if that happens later.
            let is_owed = |(now, now_version): &(TopicRow, u64)| {
                now.id == row.id && (*now_version == version || pending.is_unstored)
            };
            let current = self.read_row(name).await?.filter(is_owed);
            let Some(settings) = current.and_then(|(now, _)| pending.applied_to(&partition, &now)) else {
                return Ok(());
            };
            let admin = self.own.admin().only_uid(partition.uid);
            match admin.extended().update_topic(&log, settings, None, Some(partition.version)).await {
                Err(Error::VersionMismatch { .. }) => {}
                outcome => return outcome.map(drop),
            }
        }
        Err(Error::Unavailable { message: format!("{log} was changed concurrently") })
    }

    /// A partition, and the id of the topic that it belongs to.
    async fn read_partition(&self, log: &str) -> Result<Option<(u64, Extended<Topic>)>, Error> {
        let partition = match self.own.admin().extended().topic_info(log).await {
            Ok(info) => info.topic(),
            Err(error) if error.is_queue_missing() || matches!(error, Error::Invalid { .. }) => {
                return Ok(None);
            }
            Err(error) => return Err(error),
        };
        Ok(topic_id_of(&partition).map(|id| (id, partition)))
    }
}

pub(super) async fn for_each_partition<F>(
    indexes: impl IntoIterator<Item = i32>,
    step: impl Fn(i32) -> F,
) -> Result<(), Error>
where
    F: Future<Output = Result<(), Error>>,
{
    stream::iter(indexes).map(Ok).try_for_each_concurrent(CALLS_PER_REQUEST_MAX, step).await
}

fn topic_id_of(partition: &Topic) -> Option<u64> {
    str::from_utf8(partition.annotations.get(TOPIC_ID_ANNOTATION)?).ok()?.parse().ok()
}
