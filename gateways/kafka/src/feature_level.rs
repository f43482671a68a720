//! The feature level of the cluster, which says what the gateway may store.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use phalanx_client::Client;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

/// Compacted partitions keep tombstones for a time of their own, and their keys can expire.
pub(crate) const KEY_RETENTION_LEVEL: u32 = 9;
/// A record that is a message says whether it has `LogAppendTime`.
pub(crate) const APPEND_TIME_LEVEL: u32 = 9;
/// The row of a transaction names its partitions, and their limits do not refuse its commit.
pub(crate) const WHOLE_COMMITS_LEVEL: u32 = 9;
/// A level that is too low is read again after this time.
const AGE_MAX: Duration = Duration::from_secs(1);
const READ_WAIT_MAX: Duration = Duration::from_secs(3);
const READ_PAUSE: Duration = Duration::from_millis(50);

pub(crate) struct FeatureLevel {
    own: Client,
    /// A level never falls.
    known: AtomicU32,
    read_at: Mutex<Option<Instant>>,
}

impl FeatureLevel {
    pub(crate) fn new(own: Client) -> Self {
        Self { own, known: AtomicU32::new(0), read_at: Mutex::default() }
    }

    /// In doubt, `false`.
    pub(crate) async fn is_at_least(&self, level: u32) -> bool {
        if self.known.load(Ordering::Relaxed) < level {
            Box::pin(self.refresh()).await;
        }
        self.known.load(Ordering::Relaxed) >= level
    }

    async fn read(&self) {
        while let Ok(status) = self.own.admin().status().await {
            // A node that does not know its cluster yet says 1.
            if status.feature_level > 1 {
                self.known.fetch_max(status.feature_level, Ordering::Relaxed);
                return;
            }
            sleep(READ_PAUSE).await;
        }
    }

    async fn refresh(&self) {
        let mut read_at = self.read_at.lock().await;
        if read_at.is_none_or(|at| at.elapsed() >= AGE_MAX) {
            let _ = timeout(READ_WAIT_MAX, self.read()).await;
            *read_at = Some(Instant::now());
        }
    }
}
