//! Dead-letter exchanges.
//!
//! The cluster knows no exchanges, so it moves dead letters to a transit queue. One gateway at a time
//! consumes from each of these, adds `x-death`, and routes the messages ([`router`]).

mod history;
mod router;

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use phalanx_client::{Error, Queue, QueueSettings};
use ring::digest::{SHA256, digest};
use tokio::task::JoinSet;

use super::DeclaredQueue;
use super::errors::Result;
use super::host::VirtualHost;
use super::records::{DeadLetterRoute, Entry, KIND, created_ms};

/// Transit queues of a virtual host: one queue takes dead letters from at most 10,000 others.
const TRANSIT_QUEUES: u8 = 16;
/// Deleted queues of one name whose waiting dead letters keep their own route.
const EARLIER_ROUTES_MAX: usize = 8;
/// Size of a transit queue, bytes. Further dead letters wait in the queues that they come from.
const TRANSIT_BYTES_MAX: u64 = 1 << 30;

/// The transit queue for the dead letters of a queue. It is always the same, which keeps their order.
pub(super) fn transit_index(queue: &str) -> u8 {
    digest(&SHA256, queue.as_bytes()).as_ref()[0] % TRANSIT_QUEUES
}

pub(super) fn transit_queue(index: u8) -> String {
    format!("{KIND}.dead-letters.{index}")
}

/// Runs a router for each transit queue that is in use, until this future is dropped.
pub(super) async fn run(host: Arc<VirtualHost>) {
    let (mut routers, mut started) = (JoinSet::new(), HashSet::new());
    let mut changes = host.mirror.changes();
    loop {
        for index in &host.mirror.read().transit_indexes {
            if started.insert(*index) {
                routers.spawn(router::run(Arc::clone(&host), transit_queue(*index)));
            }
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}

impl VirtualHost {
    /// Creates the transit queue that a queue with these settings needs, if any.
    pub(super) async fn create_transit_queue(&self, source: &QueueSettings) -> Result<()> {
        let Some(name) = &source.dead_letter else { return Ok(()) };
        let settings = QueueSettings {
            single_active: true,
            bytes_max: Some(TRANSIT_BYTES_MAX),
            max_deliveries: Some(router::ATTEMPTS_MAX),
            lease: None,
            resume: None,
            ..DeclaredQueue::default().settings(name)
        };
        match self.client.admin().create_queue(name, settings).await {
            // An operator may have changed its settings.
            Ok(_) | Err(Error::AlreadyExists { .. }) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    pub(super) fn stored_dead_letter_route(&self, queue: &Queue) -> Option<DeadLetterRoute> {
        let table = self.mirror.read();
        table
            .dead_letter_route(&queue.name)
            .filter(|route| route.queue_created_ms == created_ms(queue))
            .cloned()
    }

    pub(super) async fn put_dead_letter_route(
        &self,
        queue: &Queue,
        declared: &DeclaredQueue,
        declared_by: Option<String>,
    ) -> Result<()> {
        let Some(exchange) = declared.dead_letter_exchange() else { return Ok(()) };
        let mut earlier = Vec::new();
        if let Some(mut stored) = self.mirror.read().dead_letter_route(&queue.name).cloned() {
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
            queue_uid: queue.uid,
            earlier,
        };
        self.put(&Entry::DeadLetterRoute(route), None).await.map(drop)
    }

    /// Follows a change of policies. Nothing is taken from the queue's arguments, which are in an annotation
    /// that callers can write.
    pub(super) async fn update_dead_letter_route(
        &self,
        queue: &Queue,
        declared: &DeclaredQueue,
    ) -> Result<()> {
        if declared.own_dead_letter_exchange().is_none() {
            return self.put_dead_letter_route(queue, declared, None).await;
        }
        if !declared.arguments.contains_key("x-dead-letter-routing-key")
            && let Some(route) = self.stored_dead_letter_route(queue)
        {
            let routing_key = declared.dead_letter_key().map(str::to_owned);
            self.put(&Entry::DeadLetterRoute(DeadLetterRoute { routing_key, ..route }), None).await?;
        }
        Ok(())
    }

    /// Whether dead letters may be left of a queue that has been gone for this long.
    pub(super) async fn may_have_dead_letters(&self, queue: &str, gone_for: Duration) -> Result<bool> {
        let transit = self.queue_info(&transit_queue(transit_index(queue))).await?;
        Ok(transit.is_some_and(|info| info.parked > 0 || info.oldest_age.is_some_and(|age| age >= gone_for)))
    }
}
