//! Whether all nodes understand what a gateway is about to store.

use std::sync::atomic::{AtomicU32, Ordering};

use phalanx_client::{Client, Error};

/// The feature level of a cluster. It never falls, so a level that was reached costs no further call.
#[derive(Debug)]
pub struct FeatureLevel {
    client: Client,
    known: AtomicU32,
}

impl FeatureLevel {
    /// The client must be allowed to observe the cluster, as [`Callers::own`](crate::Callers::own) is.
    #[must_use]
    pub fn new(client: Client) -> Self {
        Self { client, known: AtomicU32::new(0) }
    }

    /// Whether the cluster has this level or a higher one.
    ///
    /// # Errors
    /// If its status cannot be read.
    pub async fn has_reached(&self, level: u32) -> Result<bool, Error> {
        if self.known.load(Ordering::Relaxed) < level {
            self.known.fetch_max(self.client.admin().status().await?.feature_level, Ordering::Relaxed);
        }
        Ok(self.known.load(Ordering::Relaxed) >= level)
    }
}
