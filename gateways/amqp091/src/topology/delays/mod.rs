//! Delayed exchanges, which route a message when its delay ends (ADR 0080).
//!
//! The message waits in one queue of the virtual host, with a header that holds its route. When it is due, it
//! is forwarded as dead letters are, by the bindings of that moment.

mod due;
mod queue;

use std::sync::Arc;
use std::time::Duration;

use phalanx_client::Message;
use phalanx_client::headers::amqp091::DELAYED_ROUTE;
use phalanx_gateway::publish::Sender;
use phalanx_levels::Feature;
use ring::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};

use super::errors::Result;
use super::host::VirtualHost;
use super::routing::Route;
pub(super) use due::copies_of_due;
pub(crate) use phalanx_gateway_amqp10_kit::rabbitmq::DELAY_QUEUE;
pub(super) use queue::{DelayQueue, wait_for_queue};

/// Queues for which a delayed message remembers that its publisher was allowed to send there.
const ALLOWED_QUEUES_MAX: usize = 1_024;

/// How a message goes on when it is due. Stored.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
struct DelayedRoute {
    /// The delayed exchanges that it has reached.
    exchanges: Vec<String>,
    /// The caller whose permissions decide where it may go. `None`: anywhere.
    publisher: Option<String>,
    /// The [`name_hash`] of queues that were checked at the publish. They get the message even if its
    /// publisher has been deleted since, as short-lived users are.
    allowed: Vec<u64>,
    /// The message's time to live, which starts in the queues that it reaches.
    ttl_ms: Option<u64>,
}

/// The wait of one message in the [`DELAY_QUEUE`].
pub(crate) struct Delay {
    /// Sends in the gateway's name.
    pub(crate) sender: Arc<Sender>,
    duration: Duration,
    route: DelayedRoute,
}

impl Delay {
    /// Takes the queues behind delayed exchanges out of a route. `None`: there is no such exchange on the
    /// way, or the feature level is too low. `is_checked`: the publisher may send to all queues of the route.
    pub(super) async fn take_from(
        host: &VirtualHost,
        route: &mut Route,
        publisher: Option<&str>,
        is_checked: bool,
    ) -> Result<Option<Self>> {
        let Some(duration) = route.delay else { return Ok(None) };
        if !host.features.has(Feature::DelayQueue) {
            return Ok(None);
        }
        // Boxed, because every publish carries this future.
        Box::pin(host.delay_queue.ensure()).await?;
        let later = route.queues.split_off(route.undelayed_count);
        let allowed_count = if is_checked && publisher.is_some() { ALLOWED_QUEUES_MAX } else { 0 };
        let route = DelayedRoute {
            exchanges: std::mem::take(&mut route.delaying),
            publisher: publisher.map(str::to_owned),
            allowed: later.iter().take(allowed_count).map(|queue| name_hash(queue)).collect(),
            ttl_ms: None,
        };
        Ok(Some(Self { sender: Arc::clone(&host.delay_queue.sender), duration, route }))
    }

    /// The message as it waits. It neither expires there, nor passes one that was due before it.
    pub(crate) fn waiting(&self, message: Message) -> Message {
        let ttl_ms = message.ttl.map(|ttl| ttl.as_millis() as u64);
        let route = DelayedRoute { ttl_ms, ..self.route.clone() };
        let route = serde_json::to_vec(&route).expect("strings and numbers are valid in JSON");
        Message { delay: Some(self.duration), ttl: None, priority: 0, ..message }
            .header(DELAYED_ROUTE, route)
            .enqueue_when_due()
    }
}

/// Stands for the name of a queue, which may be too long to be stored with each message.
pub(super) fn name_hash(queue: &str) -> u64 {
    let hash = digest(&SHA256, queue.as_bytes());
    u64::from_be_bytes(*hash.as_ref().first_chunk().expect("a SHA-256 has 32 bytes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_stored_route_stays_the_same() {
        let golden = include_str!("../../../tests/golden/delayed-route.json").trim_end();
        let route = DelayedRoute {
            exchanges: vec!["later".into()],
            publisher: Some("user:ann".into()),
            allowed: vec![name_hash("q")],
            ttl_ms: Some(500),
        };
        assert_eq!(serde_json::to_string(&route).unwrap(), golden);
        assert_eq!(serde_json::from_str::<DelayedRoute>(golden).unwrap(), route);
    }
}
