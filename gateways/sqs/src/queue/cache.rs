//! What sends and receives need to know of a queue, kept for some seconds.
//!
//! A change of an attribute reaches messages on other nodes after at most [`AGE_MAX`]. SQS allows a minute.
//! Calls that need a queue at the same time share one read: thousands of workers may connect at once.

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

type Found = Result<Arc<StoredQueue>, Error>;

#[derive(Debug, Default)]
struct Entry {
    /// When the last read began, and its result.
    last_read: Mutex<Option<(Instant, Found)>>,
    reading: tokio::sync::Mutex<()>,
}

impl Entry {
    /// An error counts only for those who asked before its read began.
    fn known(&self, asked_at: Instant, age_max: Duration) -> Option<Found> {
        let (read_at, found) = self.last_read.lock().clone()?;
        let age_max = if found.is_ok() { age_max } else { Duration::ZERO };
        (read_at + age_max > asked_at).then_some(found)
    }
}

/// Queues that were read a short time ago.
#[derive(Debug, Default)]
pub struct QueueCache(Mutex<BTreeMap<Key, Arc<Entry>>>);

impl QueueCache {
    /// The queue as it was less than `age_max` before this call, without its consumers.
    ///
    /// # Errors
    /// [`Error::QueueNotFound`].
    pub async fn find(&self, client: &Client, caller: Option<&str>, name: &str, age_max: Duration) -> Found {
        let asked_at = Instant::now();
        let entry = self.entry([client.namespace(), name, caller.unwrap_or_default()].map(str::to_owned));
        if let Some(known) = entry.known(asked_at, age_max) {
            return known;
        }
        let _reading = entry.reading.lock().await;
        if let Some(known) = entry.known(asked_at, age_max) {
            return known;
        }
        let read_at = Instant::now();
        let found = store::find(client, name).await.map(|mut queue| {
            queue.info.consumers = Vec::new();
            Arc::new(queue)
        });
        *entry.last_read.lock() = Some((read_at, found.clone()));
        found
    }

    fn entry(&self, key: Key) -> Arc<Entry> {
        let mut entries = self.0.lock();
        if entries.len() >= QUEUES_MAX {
            entries.clear();
        }
        Arc::clone(entries.entry(key).or_default())
    }

    /// Forgets a queue that was changed.
    pub fn forget(&self, client: &Client, name: &str) {
        let first_key = |name: &str| [client.namespace(), name, ""].map(str::to_owned);
        let all_callers = first_key(name)..first_key(&format!("{name}\0"));
        self.0.lock().extract_if(all_callers, |_, _| true).for_each(drop);
    }
}
