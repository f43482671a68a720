//! Stores where the dead letters of each queue go.

use std::sync::Arc;
use std::time::Duration;

use phalanx_client::limits::RECORD_VALUE_BYTES_MAX;
use phalanx_client::{Client, Queue, QueueSettings};
use phalanx_gateway::Election;

use super::forwarder::ATTEMPTS_MAX;
use super::{transit_index, transit_queue};
use crate::topology::errors::Result;
use crate::topology::queues::{DeclaredQueue, QueueStore};
use crate::topology::records::{DeadLetterRoute, Entry, RecordStore, created_ms, dead_letter_key};

/// Deleted queues of one name whose waiting dead letters keep their own route.
const EARLIER_ROUTES_MAX: usize = 8;
/// Largest new route with its earlier ones, bytes. The rest of its record is for its allowed targets.
const NEW_ROUTE_BYTES_MAX: usize = RECORD_VALUE_BYTES_MAX - 8 * 1024;
/// Size of a transit queue, bytes. Further dead letters wait in the queues that they come from.
const TRANSIT_BYTES_MAX: u64 = 1 << 30;

pub(in crate::topology) struct DeadLetterRoutes {
    client: Client,
    records: Arc<RecordStore>,
    queues: Arc<QueueStore>,
}

impl DeadLetterRoutes {
    pub(in crate::topology) fn new(
        client: Client,
        records: Arc<RecordStore>,
        queues: Arc<QueueStore>,
    ) -> Self {
        Self { client, records, queues }
    }

    /// Creates the transit queue that a queue with these settings needs, if any.
    pub(in crate::topology) async fn create_transit_queue(&self, source: &QueueSettings) -> Result<()> {
        let Some(name) = &source.dead_letter else { return Ok(()) };
        let settings = QueueSettings {
            bytes_max: Some(TRANSIT_BYTES_MAX),
            max_deliveries: Some(ATTEMPTS_MAX),
            resume: None,
            ..DeclaredQueue::default().settings(name)
        };
        Ok(Election::new(self.client.clone(), name).create_queue(settings).await?)
    }

    /// The route of this queue, and not of an earlier one of its name.
    pub(in crate::topology) fn find(&self, queue: &Queue) -> Option<DeadLetterRoute> {
        let table = self.records.read();
        table
            .dead_letter_route(&queue.name)
            .filter(|route| route.queue_created_ms == created_ms(queue))
            .cloned()
    }

    /// Whether the queue's dead letters come to this gateway.
    pub(in crate::topology) fn uses_transit_queue(&self, queue: &Queue) -> bool {
        let target = queue.settings.dead_letter.as_ref();
        target.is_some_and(|target| *target == transit_queue(transit_index(&queue.name)))
    }

    /// Whether this is a native queue that has the dead-letter exchange of a policy.
    pub(in crate::topology) fn follows_policies(&self, queue: &Queue) -> bool {
        self.uses_transit_queue(queue) && self.find(queue).is_some_and(|route| route.policies_of.is_some())
    }

    /// Like [`Self::find`], with the version of whatever record has the route's key, or 0.
    pub(in crate::topology) fn find_with_version(&self, queue: &Queue) -> (Option<DeadLetterRoute>, u64) {
        // The version is read first, so that it is never newer than the route.
        let version = self.records.read().entries.get(&dead_letter_key(&queue.name)).map(|one| one.version);
        (self.find(queue), version.unwrap_or(0))
    }

    /// `false`: the record no longer has the version `if_version`.
    pub(in crate::topology) async fn put(
        &self,
        queue: &Queue,
        declared: &DeclaredQueue,
        declared_by: Option<String>,
        if_version: Option<u64>,
    ) -> Result<bool> {
        let Some(exchange) = declared.dead_letter_exchange() else { return Ok(true) };
        let mut earlier = Vec::new();
        if let Some(mut stored) = self.records.read().dead_letter_route(&queue.name).cloned() {
            earlier = std::mem::take(&mut stored.earlier);
            if stored.queue_created_ms != created_ms(queue) {
                earlier.insert(0, stored);
                earlier.truncate(EARLIER_ROUTES_MAX);
            }
        }
        let route = DeadLetterRoute {
            queue: queue.name.clone(),
            queue_created_ms: created_ms(queue),
            exchange: exchange.to_owned(),
            routing_key: declared.dead_letter_key().map(str::to_owned),
            declared_by,
            allowed: Vec::new(),
            queue_uid: queue.uid,
            policies_of: (declared.own_dead_letter_exchange().is_none()
                && DeclaredQueue::of(queue).is_none())
            .then(|| declared.type_name().to_owned()),
            earlier,
        };
        self.records.put(&Entry::DeadLetterRoute(fit_into_record(route)), if_version).await
    }

    /// Follows a change of policies. Nothing is taken from the queue's arguments, which are in an annotation
    /// that callers can write.
    pub(in crate::topology) async fn update(&self, queue: &Queue, declared: &DeclaredQueue) -> Result<()> {
        if declared.own_dead_letter_exchange().is_none() {
            return self.put(queue, declared, None, None).await.map(drop);
        }
        if !declared.arguments.contains_key("x-dead-letter-routing-key")
            && let Some(route) = self.find(queue)
        {
            let routing_key = declared.dead_letter_key().map(str::to_owned);
            self.records.put(&Entry::DeadLetterRoute(DeadLetterRoute { routing_key, ..route }), None).await?;
        }
        Ok(())
    }

    /// Whether dead letters may be left of a queue that has been gone for this long.
    pub(in crate::topology) async fn may_have_dead_letters(
        &self,
        queue: &str,
        gone_for: Duration,
    ) -> Result<bool> {
        let transit = self.queues.info(&transit_queue(transit_index(queue))).await?;
        Ok(transit.is_some_and(|info| info.parked > 0 || info.oldest_age.is_some_and(|age| age >= gone_for)))
    }
}

/// Each declarer can have kilobytes of roles. The dead letters of a route that is left out take the newest.
fn fit_into_record(mut route: DeadLetterRoute) -> DeadLetterRoute {
    while !route.earlier.is_empty()
        && serde_json::to_vec(&route).is_ok_and(|json| json.len() > NEW_ROUTE_BYTES_MAX)
    {
        route.earlier.pop();
    }
    route
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_declarers_with_very_many_roles_displace_earlier_routes() {
        for (name_bytes, kept_count) in [(255_usize, EARLIER_ROUTES_MAX), (12 * 1024, 3)] {
            let name = "r".repeat(name_bytes);
            let stored = json!({ "queue": "q", "queue_created_ms": 1, "exchange": "x", "declared_by": name });
            let mut route: DeadLetterRoute = serde_json::from_value(stored).unwrap();
            route.earlier = vec![route.clone(); EARLIER_ROUTES_MAX];
            assert_eq!(fit_into_record(route).earlier.len(), kept_count);
        }
    }
}
