//! What the cluster can do, that is, whether all nodes understand what a gateway is about to store.

#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use phalanx_client::{Client, Error};
use phalanx_levels::{Feature, LEVEL};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

/// The pause between two reads of the level. After `phalanx cluster upgrade` has raised the level, it waits
/// two heartbeats of 100 ms. Nodes need one of them, so a read falls into the other.
const READ_PAUSE: Duration = Duration::from_millis(50);
/// Longest wait for a node that does not know its cluster yet.
const FOUNDING_WAIT_MAX: Duration = Duration::from_secs(10);

/// The features of a cluster. The level is known from the start, and never falls. Clones share it.
///
/// Whoever starts the gateways keeps it up to date: a node [raises](Self::raise) it when its catalog does,
/// and any other process [follows](Self::follow) the cluster.
#[derive(Clone)]
pub struct Features(Arc<Shared>);

struct Shared {
    level: AtomicU32,
    supported_level: Box<dyn Fn() -> u32 + Send + Sync>,
    raised: Notify,
    raised_at: Mutex<Option<Instant>>,
    is_assumed: bool,
}

impl Features {
    /// The features of a cluster that is known to have at least this level.
    #[must_use]
    pub fn at(level: u32) -> Self {
        Self::new(level, false, || 0)
    }

    /// Like [`Self::at`], for a node. `supported_level` returns the newest level that all nodes support.
    #[must_use]
    pub fn of_node(level: u32, supported_level: impl Fn() -> u32 + Send + Sync + 'static) -> Self {
        Self::new(level, false, supported_level)
    }

    /// All features, as a cluster has them that this version has founded.
    #[must_use]
    pub fn newest() -> Self {
        Self::at(LEVEL)
    }

    /// Asks the cluster. The client must be allowed to observe it.
    ///
    /// # Errors
    /// The status cannot be read, or the node does not get to know its cluster in time.
    pub fn read(client: &Client) -> BoxFuture<'_, Result<Self, Error>> {
        Box::pin(async move {
            let deadline = Instant::now() + FOUNDING_WAIT_MAX;
            while Instant::now() < deadline {
                if let Some(level) = read_level(client).await? {
                    // Only `phalanx dev` runs gateways outside its nodes, and those all have this version.
                    return Ok(Self::new(level, false, || LEVEL));
                }
                sleep(READ_PAUSE).await;
            }
            Err(Error::Unavailable { message: "the node does not know its cluster yet".to_owned() })
        })
    }

    /// Like [`Self::read`], for an import in a user's name. Whoever manages only a namespace may not ask, and
    /// is given all features: the cluster still refuses settings that it lacks.
    ///
    /// # Errors
    /// Those of [`Self::read`], except for a denial.
    pub async fn read_or_assume(client: &Client) -> Result<Self, Error> {
        match Self::read(client).await {
            Err(Error::Denied { .. }) => Ok(Self::new(LEVEL, true, || 0)),
            outcome => outcome,
        }
    }

    fn new(level: u32, is_assumed: bool, supported_level: impl Fn() -> u32 + Send + Sync + 'static) -> Self {
        Self(Arc::new(Shared {
            level: AtomicU32::new(level),
            supported_level: Box::new(supported_level),
            raised: Notify::new(),
            raised_at: Mutex::default(),
            is_assumed,
        }))
    }

    /// Whether the cluster has this feature.
    #[inline]
    #[must_use]
    pub fn has(&self, feature: Feature) -> bool {
        feature.is_in(self.level())
    }

    /// Whether the cluster has this feature, and no rise of its level was noted within `duration`.
    #[must_use]
    pub fn has_had_for(&self, feature: Feature, duration: Duration) -> bool {
        let raised_at = self.0.raised_at.lock();
        self.has(feature) && raised_at.is_none_or(|at| at.elapsed() >= duration)
    }

    /// Whether all running nodes have a version with this feature, even if the level has not risen yet.
    /// A rollback undoes that, so nothing that is stored may rely on it.
    #[must_use]
    pub fn is_supported(&self, feature: Feature) -> bool {
        self.has(feature) || feature.is_in((self.0.supported_level)())
    }

    /// Whether [`Self::read_or_assume`] was denied the level.
    #[must_use]
    pub fn is_assumed(&self) -> bool {
        self.0.is_assumed
    }

    /// Waits until the cluster has this feature.
    pub async fn wait_for(&self, feature: Feature) {
        loop {
            // The waiter exists before the check, so that it misses no rise.
            let raised = self.0.raised.notified();
            if self.has(feature) {
                return;
            }
            raised.await;
        }
    }

    /// Takes note that the cluster has at least this level.
    pub fn raise(&self, level: u32) {
        let mut raised_at = self.0.raised_at.lock();
        if self.0.level.fetch_max(level, Ordering::Relaxed) < level {
            *raised_at = Some(Instant::now());
            self.0.raised.notify_waiters();
        }
    }

    /// Whether the cluster has all features that this version knows, so that no rise matters any more.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.level() >= LEVEL
    }

    /// Reads the level again and again, over any errors, until it [is complete](Self::is_complete).
    pub fn follow(self, client: Client) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            while !self.is_complete() {
                sleep(READ_PAUSE).await;
                if let Ok(Some(level)) = read_level(&client).await {
                    self.raise(level);
                }
            }
        })
    }

    #[inline]
    fn level(&self) -> u32 {
        self.0.level.load(Ordering::Relaxed)
    }
}

impl fmt::Debug for Features {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Features").field("level", &self.level()).finish_non_exhaustive()
    }
}

/// `None`: the node does not know its cluster yet. It then reports level 1, and no groups in its catalog.
async fn read_level(client: &Client) -> Result<Option<u32>, Error> {
    let status = client.admin().status().await?;
    Ok((status.feature_level > 1 || !status.placements.is_empty()).then_some(status.feature_level))
}
