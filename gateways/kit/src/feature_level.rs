//! Checks the cluster's feature level, that is, whether all nodes understand what a gateway is about to
//! store.

use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use phalanx_client::{Client, Error};
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep, timeout};

/// How long [`FeatureLevel::is_at_least`] goes by a level that was too low.
const AGE_MAX: Duration = Duration::from_secs(1);
const READ_WAIT_MAX: Duration = Duration::from_secs(3);
/// How often, and after which pause, a node that may not know its cluster yet is asked again.
const FOUNDING_LOOKS_MAX: u32 = 50;
const FOUNDING_PAUSE: Duration = Duration::from_millis(50);

/// The feature level from which queues count why their messages have ended.
pub const BOOKS_LEVEL: u32 = 10;
/// The level that [`Client::record_relay`] needs.
const RELAYS_LEVEL: u32 = 10;

/// The feature level of a cluster. It never falls, so a level that was reached costs no further call.
#[derive(Debug)]
pub struct FeatureLevel {
    client: Client,
    known: AtomicU32,
    refreshed_at: Mutex<Option<Instant>>,
}

impl FeatureLevel {
    /// The client must be allowed to observe the cluster, as [`Callers::own`](crate::Callers::own) is.
    #[must_use]
    pub fn new(client: Client) -> Self {
        Self { client, known: AtomicU32::new(0), refreshed_at: Mutex::default() }
    }

    /// Whether the cluster has this level or a higher one.
    ///
    /// # Errors
    /// If its status cannot be read.
    pub async fn has_reached(&self, level: u32) -> Result<bool, Error> {
        if !self.knows(level) {
            Box::pin(self.read()).await?;
        }
        Ok(self.knows(level))
    }

    /// Waits until the cluster has this level, over any errors.
    pub async fn wait_for(&self, level: u32) {
        while !self.has_reached(level).await.unwrap_or(false) {
            sleep(AGE_MAX).await;
        }
    }

    /// A cheap [`Self::has_reached`] for the message path. It asks the cluster at most once a second, and
    /// returns `false` when in doubt.
    pub async fn is_at_least(&self, level: u32) -> bool {
        if !self.knows(level) {
            Box::pin(self.refresh()).await;
        }
        self.knows(level)
    }

    /// Calls [`Client::record_relay`], unless the cluster cannot record relays yet.
    ///
    /// # Errors
    /// One of the two queues is unavailable. The relay must not acknowledge its messages then.
    pub async fn record_relay(
        &self,
        client: &Client,
        queue: &str,
        target_namespace: &str,
        target: &str,
    ) -> Result<(), Error> {
        if !self.is_at_least(RELAYS_LEVEL).await {
            return Ok(());
        }
        Box::pin(client.record_relay(queue, target_namespace, target)).await
    }

    /// Takes note of a level, because the caller has seen something that needs it.
    pub fn note(&self, level: u32) {
        self.known.fetch_max(level, Ordering::Relaxed);
    }

    /// Whether an earlier call has seen this level or a higher one. It makes no call.
    #[must_use]
    pub fn knows(&self, level: u32) -> bool {
        self.known.load(Ordering::Relaxed) >= level
    }

    async fn read(&self) -> Result<(), Error> {
        let mut level = 0;
        for _ in 0..FOUNDING_LOOKS_MAX {
            level = self.client.admin().status().await?.feature_level;
            // A node that does not know its cluster yet says 1. Only the first question waits for it.
            if level > 1 || self.knows(1) {
                break;
            }
            sleep(FOUNDING_PAUSE).await;
        }
        self.note(level);
        Ok(())
    }

    async fn refresh(&self) {
        let mut refreshed_at = self.refreshed_at.lock().await;
        if refreshed_at.is_none_or(|at| at.elapsed() >= AGE_MAX) {
            let _ = timeout(READ_WAIT_MAX, self.read()).await;
            *refreshed_at = Some(Instant::now());
        }
    }
}
