//! Declares a queue of this gateway again, after somebody has changed its native settings.
//!
//! Their values stay, as those of an operator policy do in RabbitMQ. But a queue that has lost its
//! dead-letter target gets it back, because the client would reject messages into nothing.

use std::time::Duration;

use phalanx_client::{Error, Extended, Queue};
use phalanx_gateway::LogLimit;
use phalanx_gateway::catalog_objects::SettingValues;
use serde_json::json;

use super::requirements::DEAD_LETTER_EXCHANGE;
use super::{DeclaredQueue, Queues};
use crate::topology::arguments::Arguments;
use crate::topology::errors::Result;

/// The settings that stand for arguments and policy keys.
const DECLARABLE: [&str; 8] = [
    "ttl",
    "expires",
    "dead_letter",
    "dead_letter_on",
    "max_deliveries",
    "ready_max",
    "ready_bytes_max",
    "overflow",
];

impl Queues<'_> {
    /// The native settings that differ from what the queue's arguments and policies say, with their values.
    pub(crate) fn overrides(self, queue: &Extended<Queue>) -> Arguments {
        let Some(declared) = DeclaredQueue::of(queue).filter(|declared| !declared.is_stream) else {
            return Arguments::new();
        };
        let mut implied = self.implied_settings(&queue.name, &declared);
        implied.ttl = implied.ttl.map(|ttl| ttl.max(Duration::from_millis(1)));
        let implied = SettingValues::of(&implied);
        let actual = SettingValues::of(&queue.settings());
        let differing = DECLARABLE.into_iter().filter(|key| implied.get(key) != actual.get(key));
        differing
            .map(|key| (key.to_owned(), actual.get(key).map_or(json!("none"), |one| json!(one))))
            .collect()
    }

    /// `false`: the queue has changed, so it must be read again.
    pub(super) async fn check_overrides(
        self,
        queue: &Extended<Queue>,
        declared: &DeclaredQueue,
    ) -> Result<bool> {
        let host = &self.session.host;
        let implied = declared.settings(&queue.name);
        // To the cluster, a time to live of 0 would be none.
        let ttl = implied.ttl.map(|ttl| ttl.max(Duration::from_millis(1)));
        if declared.arguments.contains_key("x-message-ttl") && queue.settings.ttl != ttl {
            warn_of_override(&queue.name, "x-message-ttl");
        }
        if declared.own_dead_letter_exchange().is_none() || queue.settings.dead_letter == implied.dead_letter
        {
            return Ok(true);
        }
        if queue.settings.dead_letter.is_none() && self.authorize_creation(&queue.name, declared).is_ok() {
            host.dead_letter_routes.create_transit_queue(&implied).await?;
            let mut settings = queue.settings();
            settings.dead_letter = implied.dead_letter;
            let admin = host.client.admin().only_uid(queue.uid);
            match admin.extended().update_queue(&queue.name, settings, None, Some(queue.version)).await {
                Ok(_) | Err(Error::VersionMismatch { .. }) => return Ok(false),
                Err(error) if error.is_queue_missing() => return Ok(false),
                Err(Error::Invalid { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        warn_of_override(&queue.name, DEAD_LETTER_EXCHANGE);
        Ok(true)
    }
}

fn warn_of_override(queue: &str, argument: &str) {
    static LOG_LIMIT: LogLimit = LogLimit::new();
    if let Some(silent) = LOG_LIMIT.admit() {
        tracing::warn!(queue, argument, silent, "a native setting of a queue overrides a declared argument");
    }
}
