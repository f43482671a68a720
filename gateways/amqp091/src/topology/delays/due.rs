//! Routes a message whose delay has ended.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;

use phalanx_client::headers::amqp091::DELAYED_ROUTE;
use phalanx_client::headers::deduplication::KEEP_RECENT;
use phalanx_client::headers::schedule::ENQUEUE_WHEN_DUE;
use phalanx_client::{AccessAction, Message};
use phalanx_gateway::relay::Outgoing;
use phalanx_gateway::{LogLimit, Resource};

use super::{DelayedRoute, name_hash};
use crate::error::ReplyError;
use crate::message::AmqpMessage;
use crate::topology::errors::{Result, access_refused, precondition_failed};
use crate::topology::host::VirtualHost;
use crate::topology::rights::publisher_to;

/// A copy for each queue that the message reaches now, and why another one is refused. `missing` has the
/// queues that were not found since the message arrived.
pub(in crate::topology) async fn copies_of_due(
    host: &VirtualHost,
    stored: &Message,
    missing: &mut HashSet<Arc<str>>,
) -> Result<(Vec<Outgoing>, Option<ReplyError>)> {
    let mut message = stored.clone();
    message.headers.remove(ENQUEUE_WHEN_DUE);
    // A dead letter has this header for the id with which it came here.
    message.headers.remove(KEEP_RECENT);
    let route = message.headers.remove(DELAYED_ROUTE).unwrap_or_default();
    let route: DelayedRoute = serde_json::from_slice(&route)
        .map_err(|_| precondition_failed("the message is from no delayed exchange"))?;
    message.ttl = route.ttl_ms.map(Duration::from_millis);

    // Its `x-delay` is negative, so no exchange delays it again.
    let mut published = AmqpMessage::from_message(message.clone(), "");
    let copy_keys = published.take_copy_keys()?;
    let mut names = BTreeSet::new();
    for exchange in &route.exchanges {
        let found = host.router.route(exchange, &published.routing_key, &copy_keys, &published.properties);
        names.extend(found.await?.queues);
    }

    let mut copies = Vec::new();
    let mut refusal = None;
    for name in names {
        let queue = if missing.contains(&name) { None } else { host.queues.cached(&name).await? };
        let Some(queue) = queue else {
            missing.insert(name);
            continue;
        };
        if let Err(error) = authorize(host, &route, &published.exchange, &name) {
            refusal = Some(error);
            continue;
        }
        let priority = queue.priority(published.properties.priority.unwrap_or(0), &host.features).into();
        let deduplication_id =
            if queue.deduplicates() { published.deduplication_id() } else { String::new() };
        let message = Message { priority, deduplication_id, ..message.clone() };
        copies.push(Outgoing { namespace: None, queue: name, message });
    }
    static LOG_LIMIT: LogLimit = LogLimit::new();
    if copies.is_empty()
        && refusal.is_none()
        && let Some(silent) = LOG_LIMIT.admit()
    {
        tracing::warn!(
            vhost = host.name,
            exchange = published.exchange,
            routing_key = published.routing_key,
            silent,
            "a delayed message is dropped, because its exchange routes it to no queue"
        );
    }
    Ok((copies, refusal))
}

/// A delay must not take a message where its publisher could not send it through `exchange`.
fn authorize(host: &VirtualHost, route: &DelayedRoute, exchange: &str, queue: &str) -> Result<()> {
    let Some(name) = &route.publisher else { return Ok(()) };
    if route.allowed.contains(&name_hash(queue)) {
        return Ok(());
    }
    let publisher = publisher_to(host, name, exchange);
    let resource = Resource::Name { namespace: host.client.namespace(), name: queue };
    if host.callers.allows(&publisher, AccessAction::Send, resource, Some("amqp/basic.publish")) {
        return Ok(());
    }
    Err(access_refused(format!("{name}, who published a delayed message, may not send to '{queue}'")))
}
