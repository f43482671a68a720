//! Sends with deduplication ids, for what a transaction cannot do.

use std::collections::HashSet;
use std::sync::Arc;

use futures::future::join_all;
use phalanx_client::{Delivery, Error, Message};

use super::Outgoing;
use crate::Features;
use crate::relay::Source;

/// Copies of one message that are sent at the same time.
const PARALLEL_SENDS_MAX: usize = 32;
/// Total size of the copies that are sent in parallel, unless a single one is larger, bytes. Only one of them
/// is charged to the pool.
const PARALLEL_BYTES_MAX: usize = 128 * 1024;

/// Targets that a [`Cleared`] remembers. A forgotten one costs a call.
const CLEARED_COUNT_MAX: usize = 4_096;

/// The targets for which no transaction of the source has messages in an outbox, where a send would overtake
/// them. A new mover knows of none, because its predecessor may have committed a moment ago.
#[derive(Default)]
pub(super) struct Cleared(HashSet<Arc<str>>);

impl Cleared {
    pub(super) fn insert(&mut self, target: &Arc<str>) {
        if self.0.len() >= CLEARED_COUNT_MAX {
            self.0.clear();
        }
        self.0.insert(Arc::clone(target));
    }

    pub(super) fn remove(&mut self, target: &str) {
        self.0.remove(target);
    }
}

/// What the targets of one message have replied.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct SendReport {
    /// The targets that have their copies.
    pub served: Vec<Arc<str>>,
    /// Why the others may not.
    pub errors: Vec<Error>,
    /// Whether all targets of each message had already seen its deduplication id. Empty if that is unknown.
    pub(super) duplicates: Vec<bool>,
}

impl From<Error> for SendReport {
    fn from(error: Error) -> Self {
        Self { errors: vec![error], ..Self::default() }
    }
}

/// Sends each copy to its target, and leaves the delivery unsettled. The copies must have deduplication ids.
pub async fn send_copies(
    source: Source<'_>,
    features: &Features,
    delivery: &Delivery,
    copies: &[Outgoing],
) -> SendReport {
    send_each(source, features, &Cleared::default(), delivery, copies).await
}

/// Like [`send_copies`], but does not wait for earlier transactions to the `cleared` targets.
pub(super) async fn send_each(
    source: Source<'_>,
    features: &Features,
    cleared: &Cleared,
    delivery: &Delivery,
    copies: &[Outgoing],
) -> SendReport {
    let mut report = SendReport::default();
    let mut is_duplicate = !copies.is_empty();
    let bytes = copies.first().map_or(0, |copy| copy.message.size());
    for some in copies.chunks((PARALLEL_BYTES_MAX / bytes.max(1)).clamp(1, PARALLEL_SENDS_MAX)) {
        if delivery.is_lost() {
            report.errors.push(Error::LeaseOver { token: delivery.token() });
            break;
        }
        let sends = some.iter().map(|copy| send(source, features, cleared, copy, vec![copy.message.clone()]));
        for (outcome, copy) in join_all(sends).await.into_iter().zip(some) {
            match outcome {
                Ok(duplicates) => {
                    is_duplicate &= duplicates.contains(&true);
                    report.served.push(Arc::clone(&copy.queue));
                }
                Err(error) => report.errors.push(error),
            }
        }
    }
    report.duplicates.push(is_duplicate && report.errors.is_empty());
    report
}

/// Sends messages to the target of `copy`, and has standby regions order that before their acknowledgements.
/// Returns which of them were duplicates.
pub(super) async fn send(
    source: Source<'_>,
    features: &Features,
    cleared: &Cleared,
    copy: &Outgoing,
    messages: Vec<Message>,
) -> Result<Vec<bool>, Error> {
    let namespace = copy.namespace.as_deref().unwrap_or(source.client.namespace());
    let client = source.client.in_namespace(namespace);
    if namespace == source.client.namespace() && !cleared.0.contains(&copy.queue) {
        Box::pin(client.await_transactions(source.queue, &copy.queue)).await?;
    }
    let receipt = Box::pin(client.send_by_part(&copy.queue, messages, client.random_id())).await?;
    source.record_relay(features, namespace, &copy.queue).await?;
    Ok(receipt.sent.iter().map(|sent| sent.duplicate).collect())
}
