//! `/api/connections`, `/api/channels` and `/api/consumers`: those of the node that answers.

use std::sync::Arc;
use std::time::Duration;

use http::StatusCode;
use phalanx_client::AccessAction;
use serde_json::{Value, json};

use super::call::Call;
use super::fields::merged;
use super::reply::{ApiError, Reply, Result};
use crate::registry::ConnectionEntry;
use crate::topology::arguments;

/// Listed for a consumer without a timeout, because tools expect a number.
const NO_TIMEOUT: Duration = Duration::from_secs(12 * 3_600);

pub(super) fn answer(call: &Call<'_>, path: &[&str]) -> Result<Reply> {
    let mut found = visible(call);
    found.retain(|connection| match *path {
        ["connections", "username", user] => connection.user == user,
        ["connections", name, ..] => connection.name == name,
        ["vhosts" | "consumers", host, ..] => connection.vhost == host,
        _ => true,
    });
    let connections = found.iter().map(|connection| describe(call, connection));
    let channels = found.iter().flat_map(|connection| channels(call, connection));
    match (call.method, path) {
        ("GET", ["connections"] | ["connections", "username", _] | ["vhosts", _, "connections"]) => {
            Ok(Reply::list(connections))
        }
        ("GET", ["connections", _]) => Reply::first(connections),
        ("GET", ["channels"] | [_, _, "channels"]) => Ok(Reply::list(channels)),
        ("GET", ["channels", name]) => Reply::first(channels.filter(|channel| channel["name"] == *name)),
        ("GET", ["consumers"] | ["consumers", _]) => {
            Ok(Reply::list(found.iter().flat_map(|connection| consumers(call, connection, None))))
        }
        ("DELETE", ["connections", _]) if found.is_empty() => Err(ApiError::not_found()),
        ("DELETE", ["connections", _] | ["connections", "username", _]) => close(call, &found),
        _ => Err(ApiError::unsupported()),
    }
}

/// Whoever may not observe the cluster sees only their own connections.
pub(super) fn visible(call: &Call<'_>) -> Vec<Arc<ConnectionEntry>> {
    let mut connections = call.gateway.registry().connections();
    if !call.has_cluster_right(AccessAction::Observe) {
        connections.retain(|connection| connection.user == call.caller.user);
    }
    connections
}

pub(super) fn consumers_of(call: &Call<'_>, host: &str, queue: &str) -> Value {
    let connections = visible(call).into_iter().filter(|connection| connection.vhost == host);
    connections.flat_map(|connection| consumers(call, &connection, Some(queue))).collect()
}

fn close(call: &Call<'_>, connections: &[Arc<ConnectionEntry>]) -> Result<Reply> {
    let are_own = connections.iter().all(|connection| connection.user == call.caller.user);
    if !are_own && !call.has_cluster_right(AccessAction::Manage) {
        return Err(ApiError::new(StatusCode::UNAUTHORIZED, "Not administrator user"));
    }
    let reason = call.request.headers().get("x-reason").and_then(|reason| reason.to_str().ok());
    for connection in connections {
        connection.close(reason.unwrap_or("Closed via management plugin"));
    }
    Ok(Reply::NoContent)
}

/// The members that connections, channels and consumers share.
fn origin(call: &Call<'_>, connection: &ConnectionEntry) -> Value {
    let address = connection.peer.address;
    json!({
        "name": connection.name, "node": call.node_name(), "user": connection.user, "vhost": connection.vhost,
        "peer_host": address.map(|address| address.ip()), "peer_port": address.map(|address| address.port()),
    })
}

fn channel_origin(call: &Call<'_>, connection: &ConnectionEntry, number: u16) -> Value {
    let name = format!("{} ({number})", connection.name);
    merged(
        origin(call, connection),
        json!({ "name": name, "number": number, "connection_name": connection.name }),
    )
}

fn describe(call: &Call<'_>, connection: &ConnectionEntry) -> Value {
    let properties = arguments::from_table(&connection.client_properties);
    let connected_ms = phalanx_client::unix_ms(connection.connected_at);
    let details = json!({
        "type": "network", "protocol": "AMQP 0-9-1", "ssl": connection.peer.is_tls,
        "state": if connection.is_blocked() { "blocked" } else { "running" },
        "auth_mechanism": connection.mechanism, "connected_at": connected_ms,
        "channels": connection.channels().len(), "channel_max": connection.channel_max,
        "frame_max": connection.frame_max, "timeout": connection.heartbeat_secs,
        "user_provided_name": properties.get("connection_name"), "client_properties": properties,
    });
    merged(origin(call, connection), details)
}

fn channels(call: &Call<'_>, connection: &ConnectionEntry) -> Vec<Value> {
    let channels = connection.channels().into_iter().map(|channel| {
        let details = json!({
            "state": "running", "confirm": channel.is_confirming, "transactional": channel.is_transactional,
            "prefetch_count": channel.prefetch, "global_prefetch_count": channel.global_prefetch,
            "messages_unacknowledged": channel.unacked, "messages_unconfirmed": channel.unconfirmed,
            "consumer_count": channel.consumers.len(), "connection_details": origin(call, connection),
        });
        merged(channel_origin(call, connection, channel.number), details)
    });
    channels.collect()
}

fn consumers(call: &Call<'_>, connection: &ConnectionEntry, queue: Option<&str>) -> Vec<Value> {
    let mut items = Vec::new();
    for channel in connection.channels() {
        let consumers =
            channel.consumers.iter().filter(|consumer| queue.is_none_or(|queue| *queue == *consumer.queue));
        items.extend(consumers.map(|consumer| {
            let timeout = consumer.timeout.or(call.gateway.settings().consumer_timeout());
            json!({
                "consumer_tag": *consumer.tag, "ack_required": !consumer.no_ack,
                "active": true, "consumer_timeout": timeout.unwrap_or(NO_TIMEOUT).as_millis() as u64,
                "exclusive": consumer.exclusive, "prefetch_count": consumer.prefetch,
                "arguments": arguments::from_table(&consumer.arguments),
                "queue": { "name": *consumer.queue, "vhost": connection.vhost },
                "channel_details": channel_origin(call, connection, channel.number),
            })
        }));
    }
    items
}
