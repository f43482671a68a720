//! Looks up and deletes queues in the gateway's own name, together with their bindings.

use std::sync::Arc;
use std::time::Duration;

use phalanx_client::{Client, DeadLetterReason, Error, Extended, Queue, QueueInfo, Trait};
use phalanx_gateway::{Features, LookupCache, Retention};
use phalanx_levels::Feature;
use tokio::time::Instant;

use super::{DeclaredQueue, QueueStatus, is_client_queue, read_queue};
use crate::statistics::{Event, Tally};
use crate::topology::errors::Result;
use crate::topology::records::{Destination, Entry, RecordStore, StoredEntry, created_ms};

/// How long a lookup is used for work that is done for each message.
const AGE_MAX: Duration = Duration::from_secs(1);
/// Queues that are remembered.
const QUEUES_MAX: usize = 16_384;
const OLDER_PRIORITY_MAX: u8 = 31;

type SharedQueueInfo = Arc<Extended<QueueInfo>>;

pub(in crate::topology) struct QueueStore {
    client: Client,
    records: Arc<RecordStore>,
    tally: Arc<Tally>,
    /// An info lists all consumers of its queue, so none is kept. When thousands of clients declare a queue
    /// and attach, a read for each would take quadratic time.
    infos: LookupCache<String, Result<Option<SharedQueueInfo>>>,
    cache: LookupCache<String, Result<Option<Arc<CachedQueue>>>>,
}

/// What work for each message needs to know of a queue.
pub(in crate::topology) struct CachedQueue {
    pub(super) status: QueueStatus,
    pub(super) declared: Option<DeclaredQueue>,
    pub(super) drops_rejected: bool,
    /// Whether the queue has `x-expires` and no consumer, so that it may expire before this cache entry does.
    may_expire: bool,
    uid: u64,
    /// Whether the nodes decide what a priority counts as in the queue.
    limits_priorities: bool,
    /// Whether the queue makes room by dropping the message that it would deliver next.
    pub(super) drops_head: bool,
    /// When its read began.
    read_at: Instant,
}

/// What has a queue's name.
pub(super) enum Lookup {
    Found(Arc<Extended<QueueInfo>>),
    /// A queue that has expired, and whose name will soon be free.
    Expired,
    Missing,
}

impl CachedQueue {
    /// Whether its dead letters wait until they have a target.
    pub(in crate::topology) fn is_at_least_once(&self) -> bool {
        self.declared.as_ref().is_some_and(DeclaredQueue::is_at_least_once)
    }

    /// Whether the queue was declared to drop duplicate messages.
    pub(in crate::topology) fn deduplicates(&self) -> bool {
        let argument = self.declared.as_ref().and_then(|one| one.arguments.get("x-message-deduplication"));
        argument.is_some_and(|value| *value == true || *value == "true")
    }

    /// The priority to store. Only the older queues of this gateway need it lowered.
    pub(in crate::topology) fn priority(&self, wanted: u8, features: &Features) -> u8 {
        let declared = self.declared.as_ref().filter(|_| !self.limits_priorities);
        let priority = declared.map_or(wanted, |declared| declared.priority(wanted));
        let is_known = priority <= OLDER_PRIORITY_MAX || features.has(Feature::MessageLimits);
        if is_known { priority } else { OLDER_PRIORITY_MAX }
    }
}

impl QueueStore {
    pub(in crate::topology) fn new(client: Client, records: Arc<RecordStore>, tally: Arc<Tally>) -> Self {
        // An absence is not kept: a message for a new queue must not be dropped.
        let retention =
            |found: &_| if matches!(found, Ok(Some(_))) { Retention::Keep } else { Retention::Discard };
        let cache = LookupCache::new(QUEUES_MAX, AGE_MAX, retention).counting_age_from_response();
        Self { client, records, tally, infos: LookupCache::without_entries(), cache }
    }

    /// The queue as it was up to [`AGE_MAX`] ago. That it does not exist is never taken from the cache.
    pub(in crate::topology) async fn cached(&self, name: &str) -> Result<Option<Arc<CachedQueue>>> {
        let read = || async {
            let read_at = Instant::now();
            let info = if is_client_queue(name) { self.info(name).await? } else { None };
            let Some(info) = info else { return Ok(None) };
            let status = QueueStatus::for_consumers(&info);
            let may_expire = info.queue.settings.expires.is_some() && status.consumers == 0;
            Ok(Some(Arc::new(CachedQueue {
                status,
                declared: DeclaredQueue::of(&info.queue),
                drops_rejected: drops_rejected(&info),
                may_expire,
                uid: info.queue.uid,
                limits_priorities: info.declaration().traits.limits_priorities(),
                drops_head: info.queue.settings.overflow != phalanx_client::Overflow::Reject,
                read_at,
            })))
        };
        self.cache.get(name, read).await
    }

    /// Deletes a queue with its bindings, if it exists.
    pub(in crate::topology) async fn delete(&self, name: &str) -> Result<()> {
        self.delete_by(name, self.client.admin().delete_queue(name)).await.map(drop)
    }

    /// Like [`Self::delete`], but spares a later queue of the name. `false`: a condition does not hold.
    pub(in crate::topology) async fn delete_if(
        &self,
        queue: &Queue,
        is_empty: bool,
        is_unused: bool,
    ) -> Result<bool> {
        let admin = self.client.admin().only_uid(queue.uid);
        if DeclaredQueue::is_stream(queue) {
            return self.delete_by(&queue.name, admin.delete_topic(&queue.name)).await;
        }
        self.delete_by(&queue.name, admin.delete_queue_if(&queue.name, is_empty, is_unused)).await
    }

    async fn delete_by(&self, name: &str, deletion: impl Future<Output = Result<(), Error>>) -> Result<bool> {
        let bindings = self.bindings_to_queue(name).await?;
        match Box::pin(deletion).await {
            Err(Error::VersionMismatch { .. }) => return Ok(false),
            // Another queue has the name, and the bindings may be its own.
            Err(Error::QueueGone { .. }) => return Ok(true),
            Err(error) if !error.is_queue_missing() => return Err(error.into()),
            outcome => self.note_gone(name, outcome.is_ok()),
        }
        if !bindings.is_empty() {
            self.records.remove_entries(bindings).await?;
            // The next publish may need the alternate exchange, and arrive at another gateway.
            self.records.wait_until_effective().await;
        }
        Ok(true)
    }

    /// Deletes exactly this queue with its bindings, even though others may delete and redeclare its name
    /// meanwhile.
    pub(super) async fn delete_exactly(&self, queue: &Queue) -> Result<()> {
        match self.client.admin().only_uid(queue.uid).delete_queue(&queue.name).await {
            Err(error) if !error.is_queue_missing() => return Err(error.into()),
            outcome => self.note_gone(&queue.name, outcome.is_ok()),
        }
        self.unbind(queue).await
    }

    fn note_gone(&self, name: &str, is_deleted_here: bool) {
        self.cache.forget(name);
        self.tally.add(Event::QueueDeleted, (is_deleted_here && is_client_queue(name)).into());
    }

    /// Removes the bindings of this queue, and not those of a later one of its name.
    pub(super) async fn unbind(&self, queue: &Queue) -> Result<()> {
        let mut bindings = self.bindings_to_queue(&queue.name).await?;
        let created_ms = created_ms(queue);
        bindings.retain(
            |stored| matches!(&stored.entry, Entry::Binding(one) if one.queue_created_ms == created_ms),
        );
        self.records.remove_entries(bindings).await
    }

    /// Whether none of the queues exists. Removes the bindings of those that it finds gone.
    pub(in crate::topology) async fn tidy_if_all_gone(&self, queues: &[Arc<str>]) -> Result<bool> {
        for queue in queues {
            if let Some(cached) = self.cached(queue).await?
                && (self.may_rely_on(&cached) || self.info(queue).await?.is_some())
            {
                return Ok(false);
            }
            self.look_up_and_tidy(queue).await?;
        }
        Ok(true)
    }

    fn may_rely_on(&self, cached: &CachedQueue) -> bool {
        !cached.may_expire && self.records.may_rely_on_queue(cached.uid, cached.read_at)
    }

    /// The queue as it is now. Does not count as a use of it.
    pub(in crate::topology) async fn info(&self, name: &str) -> Result<Option<Arc<Extended<QueueInfo>>>> {
        let read = || async {
            match read_queue(&self.client, name).await {
                Ok(info) => Ok(Some(Arc::new(info))),
                Err(error) if error.is_queue_missing() => Ok(None),
                Err(error) => Err(error.into()),
            }
        };
        self.infos.get_fresh(name, read).await
    }

    /// Counts as a use of a queue with `x-expires`, as a declaration does in RabbitMQ.
    pub(super) async fn look_up(&self, name: &str) -> Result<Lookup> {
        self.cache.forget(name);
        let info = if is_client_queue(name) { self.info(name).await? } else { None };
        let Some(info) = info else { return Ok(Lookup::Missing) };
        let can_expire = info.queue.settings.auto_delete || info.queue.settings.expires.is_some();
        if can_expire && !info.consumers.iter().any(|consumer| consumer.attached) {
            // No message has this sequence, so the receive takes none. An expired queue refuses it.
            let received = self.client.receiver(name).receive_parked(&[u64::MAX]).await;
            match received {
                Err(error) if error.is_queue_missing() => return Ok(Lookup::Expired),
                // The use may not have counted, so the queue could expire right after it was confirmed.
                Err(error) if phalanx_gateway::is_transient(&error) => return Err(error.into()),
                _ => {}
            }
        }
        Ok(Lookup::Found(info))
    }

    /// If the queue is gone, also removes its bindings, so that the next queue of its name has none.
    pub(super) async fn look_up_and_tidy(&self, name: &str) -> Result<Lookup> {
        // Bindings that were read before the queue was missed cannot be those of a new one.
        let bindings = self.bindings_to_queue(name).await?;
        let lookup = self.look_up(name).await?;
        if !matches!(lookup, Lookup::Found(_)) {
            self.records.remove_entries(bindings).await?;
        }
        Ok(lookup)
    }

    async fn bindings_to_queue(&self, name: &str) -> Result<Vec<Arc<StoredEntry>>> {
        self.records.sync().await?;
        Ok(self.records.read().bindings_to(&Destination::Queue(name.to_owned())))
    }
}

fn drops_rejected(info: &Extended<QueueInfo>) -> bool {
    let of_policies = info.queue.policies.iter().map(|policy| &policy.settings);
    let layers = || std::iter::once(&info.queue.settings).chain(of_policies.clone());
    let reasons = layers().map(|settings| &settings.dead_letter_on).find(|reasons| !reasons.is_empty());
    let has_target = layers().any(|settings| settings.dead_letter.is_some())
        && reasons.is_none_or(|reasons| reasons.contains(&DeadLetterReason::Rejected));
    !has_target && !info.declaration().traits.has(Trait::ParksRejected)
}
