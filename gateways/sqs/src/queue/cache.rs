//! A cache of the queue data that sends and receives need, kept for a few seconds.
//!
//! An attribute change takes effect on other nodes after at most [`AGE_MAX`]. SQS allows a minute. Concurrent
//! calls for a queue share one read, since thousands of workers may connect at once.

use std::sync::Arc;
use std::time::Duration;

use phalanx_client::{Client, Error};
use phalanx_gateway::{LookupCache, Retention};

use super::store::{self, StoredQueue};

/// How long a queue is known.
pub const AGE_MAX: Duration = Duration::from_secs(5);
/// Queues that are known.
const QUEUES_MAX: usize = 10_000;

/// Queues that were read a short time ago, without their consumers.
#[derive(Debug)]
pub struct QueueCache(LookupCache<Key, Found>);

#[derive(Clone, PartialEq, Eq, Hash)]
struct Key {
    namespace: String,
    name: String,
    /// The caller is part of the key, because not every caller may see a queue.
    caller: Option<String>,
}

type Found = Result<Arc<StoredQueue>, Error>;

impl QueueCache {
    /// The queue as it was less than [`AGE_MAX`] before this call.
    ///
    /// # Errors
    /// [`Error::QueueNotFound`].
    pub async fn find(&self, client: &Client, caller: Option<&str>, name: &str) -> Found {
        self.0.get(&Key::new(client, caller, name), || read(client, name)).await
    }

    /// The queue that has the name now.
    ///
    /// # Errors
    /// [`Error::QueueNotFound`].
    pub async fn find_current(&self, client: &Client, caller: Option<&str>, name: &str) -> Found {
        self.0.get_fresh(&Key::new(client, caller, name), || read(client, name)).await
    }

    /// Forgets a queue that was changed, for all callers.
    pub fn forget(&self, client: &Client, name: &str) {
        self.0.forget_where(|key| key.name == name && key.namespace == client.namespace());
    }
}

impl Default for QueueCache {
    fn default() -> Self {
        let retention = |found: &Found| if found.is_ok() { Retention::Keep } else { Retention::Discard };
        Self(LookupCache::new(QUEUES_MAX, AGE_MAX, retention))
    }
}

impl Key {
    fn new(client: &Client, caller: Option<&str>, name: &str) -> Self {
        let namespace = client.namespace().to_owned();
        Self { namespace, name: name.to_owned(), caller: caller.map(str::to_owned) }
    }
}

async fn read(client: &Client, name: &str) -> Found {
    let mut queue = store::find(client, name).await?;
    queue.info.consumers = Vec::new();
    Ok(Arc::new(queue))
}
