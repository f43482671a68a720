//! Checks the cluster's feature level before a call uses fields that older nodes would silently ignore.

use std::sync::atomic::Ordering;

use futures::future::BoxFuture;
use phalanx_levels::Feature;
use phalanx_proto::v1;

use crate::admin::unsupported;
use crate::call::Idempotency;
use crate::client::{Client, Shared, cluster_client, queues_client};
use crate::error::Error;
use crate::router::QueueKey;

impl Shared {
    /// Fails unless the cluster has reached the level that the feature `what` needs. The level never
    /// decreases, so after the first success the cached level is enough.
    pub(crate) fn require_level<'a>(
        &'a self,
        queue: &'a QueueKey,
        needed: Feature,
        what: &'static str,
    ) -> BoxFuture<'a, Result<(), Error>> {
        Box::pin(async move {
            if needed.is_in(self.feature_level.load(Ordering::Relaxed)) {
                return Ok(());
            }
            let level = self.lookup(queue).await?.feature_level;
            self.check_level(level, needed, what)
        })
    }

    /// Fails if there is a selector that an older node would ignore, and thus deliver every message.
    pub(crate) async fn require_selectors(&self, queue: &QueueKey, selector: &str) -> Result<(), Error> {
        if selector.is_empty() {
            return Ok(());
        }
        self.require_level(queue, Feature::Selectors, "selector").await
    }

    fn check_level(&self, level: u32, needed: Feature, what: &str) -> Result<(), Error> {
        self.feature_level.fetch_max(level, Ordering::Relaxed);
        if needed.is_in(level) {
            return Ok(());
        }
        Err(unsupported(format!(
            "{what} needs feature level {}: when all nodes run a version that supports it, run \
             `phalanx cluster upgrade`",
            needed.level()
        )))
    }

    pub(crate) async fn lookup(&self, queue: &QueueKey) -> Result<v1::LookupResponse, Error> {
        let request =
            v1::LookupRequest { namespace: queue.namespace.to_string(), name: queue.name.to_string() };
        let to_any_node = self.new_call(None, Idempotency::ReadOnly);
        self.call(to_any_node, |target, _| {
            let request = request.clone();
            async move { queues_client(&target).lookup(request).await }
        })
        .await
    }
}

impl Client {
    /// Like [`Shared::require_level`], but for the settings of a queue or topic that may not exist yet. Does
    /// nothing unless `is_needed`.
    pub(crate) fn require_settings_level(&self, is_needed: bool) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let shared = &self.shared;
            if !is_needed || Feature::Holds.is_in(shared.feature_level.load(Ordering::Relaxed)) {
                return Ok(());
            }
            let call = shared.call(shared.new_call(None, Idempotency::ReadOnly), |target, _| {
                let request =
                    v1::TopologyRequest { namespace: self.namespace().into(), queue: String::new() };
                async move { cluster_client(&target).topology(request).await }
            });
            match call.await?.feature_level {
                // The node supports the settings, but is still bootstrapping or joining its cluster.
                Some(0) => Ok(()),
                level => shared.check_level(level.unwrap_or(0), Feature::Holds, "one of these settings"),
            }
        })
    }
}
