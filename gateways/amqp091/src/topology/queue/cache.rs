//! What is known of queues, for work that is done for each message.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_client::AccessAction;
use tokio::time::Instant;

use super::{DeclaredQueue, LOOK_UP, QueueStatus, is_client_queue};
use crate::limits::PRIORITY_MAX;
use crate::topology::Session;
use crate::topology::errors::Result;
use crate::topology::host::VirtualHost;

/// How long a lookup is used.
const AGE_MAX: Duration = Duration::from_secs(1);
/// Queues that are remembered.
const QUEUES_MAX: usize = 16_384;

/// Has only queues that exist: a message for a new queue must not be dropped.
#[derive(Default)]
pub(in crate::topology) struct QueueCache(Mutex<HashMap<String, Arc<CachedQueue>>>);

pub(in crate::topology) struct CachedQueue {
    status: QueueStatus,
    declared: Option<DeclaredQueue>,
    read_at: Instant,
}

impl QueueCache {
    pub(in crate::topology) fn forget(&self, name: &str) {
        self.0.lock().remove(name);
    }
}

impl CachedQueue {
    /// Queues of other protocols have all priorities.
    pub(in crate::topology) fn priority_max(&self) -> u8 {
        self.declared.as_ref().map_or(PRIORITY_MAX, DeclaredQueue::priority_max)
    }
}

impl VirtualHost {
    pub(in crate::topology) async fn cached_queue(&self, name: &str) -> Result<Option<Arc<CachedQueue>>> {
        let cached =
            self.queue_cache.0.lock().get(name).filter(|queue| queue.read_at.elapsed() < AGE_MAX).cloned();
        if cached.is_some() || !is_client_queue(name) {
            return Ok(cached);
        }
        let Some(info) = self.queue_info(name).await? else { return Ok(None) };
        let (status, declared) = (QueueStatus::of(&info), DeclaredQueue::of(&info.queue));
        let queue = Arc::new(CachedQueue { status, declared, read_at: Instant::now() });
        let mut cache = self.queue_cache.0.lock();
        if cache.len() >= QUEUES_MAX {
            cache.clear();
        }
        cache.insert(name.to_owned(), Arc::clone(&queue));
        Ok(Some(queue))
    }
}

impl Session {
    /// Like [`Self::check_queue`], but the answer may be a second old.
    pub(crate) async fn cached_queue(&self, name: &str) -> Result<QueueStatus> {
        self.authorize(AccessAction::Observe, self.host.queue(name), LOOK_UP)?;
        let queue = self.host.cached_queue(name).await?.ok_or_else(|| self.queue_not_found(name))?;
        self.owner.check_may_use(name, queue.declared.as_ref())?;
        Ok(queue.status.clone())
    }

    /// Whether a queue was declared to drop repeated messages.
    pub(crate) async fn deduplicates(&self, queue: &str) -> Result<bool> {
        let queue = self.host.cached_queue(queue).await?;
        let argument = || queue.as_ref()?.declared.as_ref()?.arguments.get("x-message-deduplication");
        Ok(argument().is_some_and(|value| *value == true || *value == "true"))
    }

    /// The priority that a message has in a queue. If the queue cannot be read, the send reports why.
    pub(crate) async fn priority(&self, queue: &str, wanted: u8) -> u8 {
        self.host.cached_queue(queue).await.ok().flatten().map_or(0, |queue| wanted.min(queue.priority_max()))
    }
}
