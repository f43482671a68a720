//! Gives new partitions the bindings and subscriptions that were made for their whole topic.
//!
//! Producers learn of a partition only from the row's `ready`, which is raised afterwards. So these get its
//! first record, whichever gateway finishes the change.

use std::collections::BTreeMap;
use std::pin::pin;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use phalanx_client::{Annotations, Conditions, Error, Extended, Place, SubscriptionSettings};
use phalanx_formats::settings::SettingValues;
use phalanx_operator::whole_topics::Coverage;

use super::partition::for_each_partition;
use super::{Topics, partition_name};
use crate::error::ok_if_missing;
use crate::limits::CALLS_PER_REQUEST_MAX;

/// Maximum rounds of copying while operators change the originals.
const ROUNDS_MAX: usize = 8;

/// A binding or a subscription, apart from its name and its partition.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Reader {
    pub(super) kind: ReaderKind,
    pub(super) annotations: Annotations,
}

#[derive(Clone, PartialEq, Eq)]
pub(super) enum ReaderKind {
    Binding { target: String, conditions: Conditions },
    Subscription(SettingValues),
}

/// Readers by their names.
pub(super) type Readers = BTreeMap<String, Reader>;

impl Reader {
    /// Whether a reader stands for the whole topic, if `alike_count` of `partition_count` partitions have it.
    fn covers_topic(&self, alike_count: usize, partition_count: usize) -> bool {
        match Coverage::of(&self.annotations) {
            Some(coverage) => coverage == Coverage::WholeTopic,
            // Earlier releases left no annotation. With one partition, nothing shows what they meant. A copy
            // too many of a binding loses nothing, but a subscription that nobody reads fills its partition.
            None if partition_count == 1 => matches!(self.kind, ReaderKind::Binding { .. }),
            None => alike_count == partition_count,
        }
    }
}

impl Topics {
    /// Gives the `added` partitions what the `existing` ones have for the whole topic.
    pub(super) async fn cover(&self, name: &str, existing: &[i32], added: &[i32]) -> Result<(), Error> {
        if added.is_empty() {
            return Ok(());
        }
        // An operator's command looks for new partitions when it has changed the existing ones. So either it
        // finds a copy, or the next round here finds its change.
        let mut copied = Readers::new();
        for _ in 0..ROUNDS_MAX {
            let wanted = self.readers_of_whole(name, existing).await?;
            if wanted == copied {
                return Ok(());
            }
            let copy = |index| self.replace_readers(partition_name(name, index), &copied, &wanted);
            for_each_partition(added.to_vec(), copy).await?;
            copied = wanted;
        }
        Err(Error::Unavailable { message: format!("the bindings of topic {name} keep changing") })
    }

    /// The readers that stand for the whole topic, as the first partition that has each defines it.
    pub(super) async fn readers_of_whole(&self, name: &str, partitions: &[i32]) -> Result<Readers, Error> {
        let reads =
            stream::iter(partitions.to_vec()).map(|index| self.readers_of(partition_name(name, index)));
        let mut reads = pin!(reads.buffered(CALLS_PER_REQUEST_MAX));
        let mut found = BTreeMap::<String, (Reader, usize)>::new();
        while let Some(readers) = reads.try_next().await? {
            for (name, reader) in readers {
                let (first, alike_count) = found.entry(name).or_insert_with(|| (reader.clone(), 0));
                *alike_count += usize::from(first.kind == reader.kind);
                let is_whole = |one: &Reader| Coverage::of(&one.annotations) == Some(Coverage::WholeTopic);
                if is_whole(&reader) && !is_whole(first) {
                    *first = reader;
                }
            }
        }
        found.retain(|_, (reader, alike_count)| reader.covers_topic(*alike_count, partitions.len()));
        Ok(found.into_iter().map(|(name, (reader, _))| (name, reader)).collect())
    }

    /// The lasting bindings and subscriptions that operators and native programs have made on a partition.
    async fn readers_of(&self, log: String) -> Result<Readers, Error> {
        let admin = self.own.admin();
        let (bindings, subscriptions) =
            match tokio::try_join!(admin.list_bindings(&log), admin.extended().list_subscriptions(&log)) {
                Err(error) if error.is_queue_missing() => return Ok(Readers::new()),
                listed => listed?,
            };
        // No copy can feed a deleted target. The originals report it.
        let is_at_work = |state: &str| matches!(state, "creating" | "live");
        let mut readers = Readers::new();
        for one in bindings.into_iter().filter(|one| is_at_work(&one.state)) {
            let kind = ReaderKind::Binding { target: one.target, conditions: one.conditions };
            readers.insert(one.name, Reader { kind, annotations: one.annotations });
        }
        for one in subscriptions.iter().filter(|one| is_at_work(&one.state)) {
            let is_lasting = one.settings.expires.is_none() && one.declaration().gateway.is_empty();
            if is_lasting || Coverage::of(&one.annotations).is_some() {
                let kind = ReaderKind::Subscription(SettingValues::of(&one.settings()).without_defaults());
                readers.insert(one.name.clone(), Reader { kind, annotations: one.annotations.clone() });
            }
        }
        Ok(readers)
    }

    /// Makes a partition have the `wanted` readers in place of those that were `copied` to it before.
    pub(super) async fn replace_readers(
        &self,
        log: String,
        copied: &Readers,
        wanted: &Readers,
    ) -> Result<(), Error> {
        for (name, old) in copied.iter().filter(|(name, old)| wanted.get(*name) != Some(old)) {
            ok_if_missing(self.change_reader(&log, name, old, wanted.get(name)).await)?;
        }
        for (name, reader) in wanted {
            match self.create_reader(&log, name, reader).await {
                Ok(()) => {}
                // An operator's command was here first.
                Err(Error::AlreadyExists { .. })
                    if self.readers_of(log.clone()).await?.contains_key(name) => {}
                Err(error) if error.is_retryable() || error.is_outcome_unknown() => return Err(error),
                Err(error) => {
                    let message =
                        format!("{log}/{name}, which the whole topic has, cannot be created: {error}");
                    return Err(Error::Invalid { message });
                }
            }
        }
        Ok(())
    }

    async fn create_reader(&self, log: &str, name: &str, reader: &Reader) -> Result<(), Error> {
        let admin = self.own.admin();
        // Native programs can send to a partition as soon as it exists, and so can producers that knew it
        // before an operator deleted it.
        let start = Some(Place::Earliest);
        let annotations = reader.annotations.clone();
        match &reader.kind {
            ReaderKind::Binding { target, conditions } => {
                admin.create_binding_with(log, name, target, conditions.clone(), start, annotations).await?;
            }
            ReaderKind::Subscription(settings) => {
                admin.extended().create_subscription(log, name, settings.to(), start, annotations).await?;
            }
        }
        Ok(())
    }

    /// Updates a copy, or deletes it if no update leads to `new`.
    async fn change_reader(
        &self,
        log: &str,
        name: &str,
        old: &Reader,
        new: Option<&Reader>,
    ) -> Result<(), Error> {
        use ReaderKind::{Binding, Subscription};
        let admin = self.own.admin();
        let annotations = new.map(|new| new.annotations.clone());
        match (&old.kind, new.map(|new| &new.kind)) {
            (Binding { target: was, .. }, Some(Binding { target, conditions })) if was == target => {
                admin.update_binding_with(log, name, conditions.clone(), annotations, None).await.map(drop)
            }
            (Subscription(_), Some(Subscription(settings))) => {
                let settings: Extended<SubscriptionSettings> = settings.to();
                admin.extended().update_subscription(log, name, settings, annotations, None).await.map(drop)
            }
            (Binding { .. }, _) => admin.delete_binding(log, name).await,
            (Subscription(_), _) => admin.delete_subscription(log, name).await,
        }
    }
}
