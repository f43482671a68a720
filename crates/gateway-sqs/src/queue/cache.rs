//! What sends and receives need to know of a queue, kept for some seconds.
//!
//! A change of an attribute reaches messages on other nodes after at most [`AGE_MAX`]. SQS allows a minute.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use phalanx_client::{Client, Error};
use tokio::time::Instant;

use super::store::{self, StoredQueue};

/// How long a queue is known.
pub const AGE_MAX: Duration = Duration::from_secs(5);
/// Queues that are known. Beyond that, all are forgotten.
const QUEUES_MAX: usize = 10_000;

/// Namespace, name and caller: not every caller may see a queue.
type Key = [String; 3];

#[derive(Debug)]
struct Entry {
    queue: Arc<StoredQueue>,
    read_at: Instant,
}

/// Queues that were read a short time ago.
#[derive(Debug, Default)]
pub struct QueueCache(Mutex<BTreeMap<Key, Entry>>);

impl QueueCache {
    /// The queue, without its consumers. Its counts may be old.
    ///
    /// # Errors
    /// [`Error::QueueNotFound`].
    pub async fn find(
        &self,
        client: &Client,
        caller: Option<&str>,
        name: &str,
    ) -> Result<Arc<StoredQueue>, Error> {
        let key = [client.namespace(), name, caller.unwrap_or_default()].map(str::to_owned);
        if let Some(known) = self.known(&key) {
            return Ok(known);
        }
        let read_at = Instant::now();
        let mut queue = match store::find(client, name).await {
            Ok(queue) => queue,
            Err(error) => {
                self.0.lock().remove(&key);
                return Err(error);
            }
        };
        queue.info.consumers = Vec::new();
        let queue = Arc::new(queue);
        let mut entries = self.0.lock();
        if entries.len() >= QUEUES_MAX {
            entries.clear();
        }
        entries.insert(key, Entry { queue: Arc::clone(&queue), read_at });
        Ok(queue)
    }

    fn known(&self, key: &Key) -> Option<Arc<StoredQueue>> {
        let mut entries = self.0.lock();
        let entry = entries.get_mut(key)?;
        if entry.read_at.elapsed() < AGE_MAX {
            return Some(Arc::clone(&entry.queue));
        }
        // One caller reads the queue again. The others use what is known until it has.
        entry.read_at = Instant::now();
        None
    }

    /// Forgets a queue that was changed.
    pub fn forget(&self, client: &Client, name: &str) {
        let first_key = |name: &str| [client.namespace(), name, ""].map(str::to_owned);
        let all_callers = first_key(name)..first_key(&format!("{name}\0"));
        self.0.lock().extract_if(all_callers, |_, _| true).for_each(drop);
    }
}
