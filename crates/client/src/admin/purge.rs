//! Removing all messages of a queue.

use phalanx_proto::v1;

use super::Admin;
use crate::call::Idempotency;
use crate::client::queues_client;
use crate::error::Error;

/// Feature level from which on all nodes know the options. An older one would purge everything.
const OPTIONS_LEVEL: u32 = 5;

/// Options of [`Admin::purge_queue_with`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PurgeOptions {
    /// Leave the messages that are in flight, or on their way to another queue. Not for subscriptions.
    pub keep_in_flight: bool,
    /// Messages that were sent before may be sent again under the same deduplication ids.
    pub forget_deduplication_ids: bool,
}

impl Admin {
    /// Removes all messages of a queue, including those in flight. Returns how many. The call is not retried
    /// when its reply is lost, because a repetition would remove messages that were sent since. If the queue
    /// is replaced by another of the same name, that one is not affected.
    ///
    /// # Errors
    /// [`Error::QueueNotFound`]; [`Error::OutcomeUnknown`] when no reply came.
    pub async fn purge_queue(&self, name: &str) -> Result<u64, Error> {
        self.purge_queue_with(name, PurgeOptions::default()).await
    }

    /// Like [`Self::purge_queue`], with options.
    ///
    /// # Errors
    /// [`Error::Invalid`] also when the cluster needs an [upgrade](Self::upgrade) for them.
    pub async fn purge_queue_with(&self, name: &str, options: PurgeOptions) -> Result<u64, Error> {
        let PurgeOptions { keep_in_flight, forget_deduplication_ids } = options;
        let key = self.client.key(name);
        let v1::LookupResponse { uid, feature_level, .. } = self.lookup(name).await?;
        if options != PurgeOptions::default() && feature_level < OPTIONS_LEVEL {
            let message = format!(
                "the options of a purge need feature level {OPTIONS_LEVEL}: run `phalanx cluster upgrade`"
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
