//! Client-side routing for partitioned queues. Calls about messages go to the parts, which are ordinary
//! queues (ADR 0073).
//!
//! The client discovers the parts when a node rejects a call that uses the queue's own name, so ordinary
//! queues cost no extra call. A part's name contains the number of parts, so a stale count finds no queue
//! instead of the wrong one.

mod probe;
mod receive;
mod send;
mod transaction;

pub(crate) use send::SendBatch;

use std::collections::BTreeMap;

use futures::future::BoxFuture;
use parking_lot::RwLock;
use phalanx_proto::{parts, v1};

use crate::client::Shared;
use crate::error::Error;
use crate::router::QueueKey;
pub(crate) use probe::Pace;

/// Maximum number of partitioned queues whose part counts are cached.
const KNOWN_MAX: usize = 16_384;

/// One part of a partitioned queue. Its counts mean the same as those of [`QueueInfo`](crate::QueueInfo).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartInfo {
    /// The name of the part, such as `orders~3of8`.
    pub name: String,
    /// The unique id of the part.
    pub uid: u64,
    /// The shard that holds the part's messages.
    pub shard: u64,
    /// The node that leads that shard.
    pub leader_node: u64,
    /// The number of messages that wait for a consumer.
    pub ready: u64,
    /// The number of messages in flight.
    pub leased: u64,
    /// The number of messages sent to the part since it was created.
    pub sent_total: u64,
    /// The sequence that the part's next message will get.
    pub next_sequence: u64,
}

impl PartInfo {
    pub(crate) fn from_wire(part: v1::PartInfo) -> Self {
        let v1::PartInfo { name, uid, shard, leader_node, ready, leased, sent_total, next_sequence } = part;
        Self { name, uid, shard, leader_node, ready, leased, sent_total, next_sequence }
    }
}

/// A cache of the number of parts of each partitioned queue.
#[derive(Default)]
pub(crate) struct KnownParts(RwLock<BTreeMap<QueueKey, u32>>);

impl KnownParts {
    /// Returns the cached number of parts, or 0 if the queue is not known to be partitioned.
    pub(crate) fn count(&self, queue: &QueueKey) -> u32 {
        self.0.read().get(queue).copied().unwrap_or(0)
    }

    fn set(&self, queue: &QueueKey, count: u32) {
        let mut known = self.0.write();
        known.remove(queue);
        if count > 0 {
            if known.len() >= KNOWN_MAX {
                known.pop_first();
            }
            known.insert(queue.clone(), count);
        }
    }
}

impl QueueKey {
    /// The queues that hold this queue's messages: its `count` parts, or the queue itself if `count` is 0.
    pub(crate) fn all_parts(&self, count: u32) -> Vec<Self> {
        if count == 0 {
            vec![self.clone()]
        } else {
            (1..=count).map(|number| self.part(number, count)).collect()
        }
    }

    pub(crate) fn part(&self, number: u32, count: u32) -> Self {
        Self { namespace: self.namespace.clone(), name: parts::name(&self.name, number, count).into() }
    }
}

impl Shared {
    /// Calls `attempt` with the cached number of parts, which is 0 for an ordinary queue. Retries once if
    /// that number was stale.
    pub(crate) async fn with_parts<T, F>(
        &self,
        queue: &QueueKey,
        attempt: impl Fn(u32) -> F,
    ) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let mut count = self.known_parts.count(queue);
        let mut is_current = false;
        loop {
            let error = match attempt(count).await {
                Err(error) if !is_current && may_have_other_parts(count, &error) => error,
                result => return result,
            };
            let current = self.look_up_parts(queue).await?;
            if current == count && count != 0 {
                return Err(error);
            }
            count = current;
            is_current = true;
        }
    }

    fn look_up_parts<'a>(&'a self, queue: &'a QueueKey) -> BoxFuture<'a, Result<u32, Error>> {
        Box::pin(async move {
            let count = self.lookup(queue).await?.parts;
            self.known_parts.set(queue, count);
            Ok(count)
        })
    }

    /// Picks a random part for a call or consumer to start with, so that no part is favoured.
    pub(crate) fn random_part(&self, count: u32) -> u32 {
        parts::of_key(&self.entropy.id().to_bytes(), count)
    }
}

fn may_have_other_parts(assumed_count: u32, error: &Error) -> bool {
    error.is_partitioned()
        || (assumed_count != 0 && (error.is_queue_missing() || matches!(error, Error::Invalid { .. })))
}

/// Returns the part to which all `numbers` refer, or `None` if there are no numbers. Fails if they differ.
pub(crate) fn only_part(mut numbers: impl Iterator<Item = u32>, what: &str) -> Result<Option<u32>, Error> {
    let first = numbers.next();
    if numbers.all(|number| Some(number) == first) {
        return Ok(first);
    }
    let message = format!(
        "{what} belong to several parts of a partitioned queue, and only one part can change atomically"
    );
    Err(Error::Invalid { message })
}

/// Fails if any of the options is set. Each of them would apply within a part, but not across parts.
pub(crate) fn check_unsupported_options(options: &[(&str, bool)]) -> Result<(), Error> {
    let Some((name, _)) = options.iter().find(|(_, is_set)| *is_set) else { return Ok(()) };
    let message = format!("{name}: is not for a partitioned queue, whose parts deliver independently");
    Err(Error::Invalid { message })
}

/// Combines the results of one change on several parts. If one part fails while another may have applied its
/// share, the outcome is unknown.
pub(crate) fn all_changed<T>(results: Vec<Result<T, Error>>) -> Result<Vec<T>, Error> {
    let has_begun = results.iter().any(|result| result.as_ref().err().is_none_or(Error::is_outcome_unknown));
    let all: Result<Vec<T>, Error> = results.into_iter().collect();
    all.map_err(|error| if has_begun { error.into_unknown() } else { error })
}

/// Groups the positions of a list's items by part, given the part of each item.
pub(crate) fn positions_by_part(numbers: impl Iterator<Item = u32>) -> BTreeMap<u32, Vec<usize>> {
    let mut by_part: BTreeMap<u32, Vec<usize>> = BTreeMap::new();
    for (position, number) in numbers.enumerate() {
        by_part.entry(number).or_default().push(position);
    }
    by_part
}

/// Puts the results of the parts back into the order of the caller's list.
pub(crate) fn in_order<T>(
    positions: impl Iterator<Item = usize>,
    results: impl Iterator<Item = T>,
) -> Vec<T> {
    positions.zip(results).collect::<BTreeMap<usize, T>>().into_values().collect()
}
