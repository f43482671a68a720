//! The queue that a relay consumes.

use std::sync::Arc;
use std::time::Duration;

use phalanx_client::{Client, ConsumerBuilder, Error};
use phalanx_levels::Feature;

use super::memory::Account;
use crate::Features;

/// The client extends leases, so the messages of a dead node return after this time at the latest, whatever
/// the queue's settings say.
const LEASE: Duration = Duration::from_secs(15);
/// A message may wait behind one request after the other, each for as long as its protocol allows.
const HOLD_MAX: Duration = Duration::from_secs(12 * 3_600);

/// The queue that a relay consumes.
#[derive(Clone, Copy)]
pub struct Source<'a> {
    /// Receives and settles, in the namespace of the queue.
    pub client: &'a Client,
    /// The name of the queue.
    pub queue: &'a str,
    /// Names the relay in the list of the queue's consumers.
    pub consumer_name: &'a str,
}

impl Source<'_> {
    /// Calls [`Client::record_relay`], unless the cluster cannot record relays yet.
    ///
    /// # Errors
    /// One of the two queues is unavailable. The relay must not acknowledge its messages then.
    pub async fn record_relay(self, features: &Features, namespace: &str, target: &str) -> Result<(), Error> {
        if !features.has(Feature::RelayRecords) {
            return Ok(());
        }
        Box::pin(self.client.record_relay(self.queue, namespace, target)).await
    }

    pub(super) fn consumer(&self, account: &Arc<Account>) -> ConsumerBuilder {
        self.client
            .consumer(self.queue)
            .name(self.consumer_name)
            .lease(LEASE)
            .max_processing(Some(HOLD_MAX))
            .window_bytes(account.window_bytes())
            .memory(Arc::clone(account) as _)
    }
}
