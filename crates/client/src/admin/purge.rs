//! Purging, which removes all messages of a queue.

use phalanx_levels::Feature;
use phalanx_proto::v1;

use super::Admin;
use crate::call::Idempotency;
use crate::client::queues_client;
use crate::error::Error;

/// Options for [`Admin::purge_queue_with`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PurgeOptions {
    /// Keeps the messages that are in flight or in transit to another queue. Subscriptions do not support it.
    pub keep_in_flight: bool,
    /// Clears the deduplication ids, so that earlier messages can be sent again with the same ids.
    pub forget_deduplication_ids: bool,
}

impl Admin {
    /// Removes all messages of a queue, including those in flight, and returns their number.
    ///
    /// The call is not retried if its response is lost, because a retry would remove messages that were sent
    /// since. It never affects a queue that is recreated under the same name.
    ///
    /// # Errors
    /// Returns [`Error::QueueNotFound`] if the queue does not exist, and [`Error::OutcomeUnknown`] if no
    /// response arrived.
    pub async fn purge_queue(&self, name: &str) -> Result<u64, Error> {
        self.purge_queue_with(name, PurgeOptions::default()).await
    }

    /// Purges a queue like [`Self::purge_queue`], with options.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::purge_queue`], and [`Error::Invalid`] if the options need a cluster
    /// [upgrade](Self::upgrade).
    pub async fn purge_queue_with(&self, name: &str, options: PurgeOptions) -> Result<u64, Error> {
        let PurgeOptions { keep_in_flight, forget_deduplication_ids } = options;
        let key = self.client.key(name);
        let v1::LookupResponse { uid, feature_level, .. } = self.lookup(name).await?;
        if options != PurgeOptions::default() && !Feature::GatewayOptions.is_in(feature_level) {
            let message = format!(
                "the options of a purge need feature level {}: run `phalanx cluster upgrade`",
                Feature::GatewayOptions.level()
            );
            return Err(Error::Invalid { message });
        }
        let request = v1::PurgeQueueRequest {
            namespace: self.namespace(),
            name: name.to_owned(),
            uid,
            keep_in_flight,
            forget_deduplication_ids,
        };
        let response = self
            .client
            .shared
            .call(self.client.shared.to_queue(&key, Idempotency::NotIdempotent), |target, _| {
                let request = request.clone();
                async move { queues_client(&target).purge_queue(request).await }
            })
            .await?;
        Ok(response.removed)
    }
}
