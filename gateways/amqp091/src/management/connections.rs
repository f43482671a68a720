//! `/api/connections`, `/api/channels` and `/api/consumers`: they list only what is on the responding node.

use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::StatusCode;
use phalanx_client::{AccessAction, Client, Id, QueueInfo};
use serde_json::{Value, json};

use super::call::Call;
use super::fields::merged;
use super::reply::{ApiError, Reply, Result};
use crate::registry::ConnectionEntry;
use crate::topology::{PARALLEL_CALLS, arguments, namespace_of};

/// Listed for a consumer without a timeout, because tools expect a number.
const NO_TIMEOUT: Duration = Duration::from_secs(12 * 3_600);

/// How long a list waits for the cluster. Operators need it most in an outage, and the node knows the rest.
const CLUSTER_WAIT: Duration = Duration::from_secs(2);

const UNKNOWN: &str = "unknown";
const UP: &str = "up";
const SINGLE_ACTIVE: &str = "single_active";
const WAITING: &str = "waiting";

/// The `activity_status` of the consumers of single-active queues. Only the cluster knows it.
type Activities = HashMap<Id, &'static str>;

pub(super) async fn answer(call: &Call<'_>, path: &[&str]) -> Result<Reply> {
    let mut found = visible(call);
    found.retain(|connection| match *path {
        ["connections", "username", user] => connection.user == user,
        ["connections", name, ..] => connection.name == name,
        ["vhosts" | "consumers", host, ..] => connection.vhost == host,
        _ => true,
    });
    match *path {
        ["connections", "username", _] => {}
        ["connections", _, ..] if found.is_empty() => return Err(ApiError::not_found()),
        ["vhosts" | "consumers", host, ..] if found.is_empty() => require_host(call, host).await?,
        _ => {}
    }
    if call.method == "GET" && matches!(path, ["consumers"] | ["consumers", _]) {
        let activities = read_activities(call, &found).await.ok();
        return Ok(Reply::list(found.iter().flat_map(|one| consumers(call, one, None, activities.as_ref()))));
    }
    let connections = found.iter().map(|connection| describe(call, connection));
    let channels = found.iter().flat_map(|connection| channels(call, connection));
    match (call.method, path) {
        ("GET", ["connections"] | ["connections", "username", _] | ["vhosts", _, "connections"]) => {
            Ok(Reply::list(connections))
        }
        ("GET", ["connections", _]) => Reply::first(connections),
        ("GET", ["channels"] | [_, _, "channels"]) => Ok(Reply::list(channels)),
        ("GET", ["channels", name]) => Reply::first(channels.filter(|channel| channel["name"] == *name)),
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

pub(super) fn consumers_of(call: &Call<'_>, host: &str, info: &QueueInfo) -> Value {
    let activities = activities_in(info);
    let connections = visible(call).into_iter().filter(|connection| connection.vhost == host);
    connections
        .flat_map(|connection| consumers(call, &connection, Some(&info.queue.name), Some(&activities)))
        .collect()
}

/// Fails only for a virtual host that is known to be missing.
async fn require_host(call: &Call<'_>, host: &str) -> Result<()> {
    match tokio::time::timeout(CLUSTER_WAIT, call.session(host)).await {
        Ok(Err(error)) if error.status == StatusCode::NOT_FOUND => Err(error),
        _ => Ok(()),
    }
}

async fn read_activities(call: &Call<'_>, connections: &[Arc<ConnectionEntry>]) -> Result<Activities> {
    let mut queues = BTreeSet::new();
    for connection in connections {
        for queue in connection.consumed_queues() {
            queues.insert((connection.vhost.clone(), queue));
        }
    }
    let client = call.gateway.callers().own();
    let reads = stream::iter(queues).map(|(host, queue)| read_activities_of(&client, host, queue));
    reads.buffer_unordered(PARALLEL_CALLS).try_concat().await
}

async fn read_activities_of(client: &Client, host: String, queue: String) -> Result<Activities> {
    let admin = client.in_namespace(namespace_of(&host)).admin();
    let read = tokio::time::timeout(CLUSTER_WAIT, admin.queue_info(&queue)).await;
    match read.map_err(|elapsed| ApiError::new(StatusCode::SERVICE_UNAVAILABLE, elapsed.to_string()))? {
        Err(error) if error.is_queue_missing() => Ok(Activities::new()),
        other => Ok(activities_in(&other?)),
    }
}

fn activities_in(info: &QueueInfo) -> Activities {
    if !info.queue.settings.single_active {
        return Activities::new();
    }
    let status = |stands_by| if stands_by { WAITING } else { SINGLE_ACTIVE };
    info.consumers.iter().filter_map(|one| Some((one.consumer_id?, status(one.stands_by)))).collect()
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

/// The clients for Go and .NET cannot read a port that is `null`.
fn host_and_port(address: Option<SocketAddr>) -> (String, u16) {
    address.map_or_else(
        || ("unknown".to_owned(), 0),
        |address| (address.ip().to_canonical().to_string(), address.port()),
    )
}

/// The members that connections, channels and consumers share.
fn origin(call: &Call<'_>, connection: &ConnectionEntry) -> Value {
    let (host, port) = host_and_port(connection.peer.address);
    json!({
        "name": connection.name, "node": call.node_name(), "user": connection.user, "vhost": connection.vhost,
        "peer_host": host,
        "peer_port": port,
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
    let (host, port) = host_and_port(connection.peer.local_address);
    let details = json!({
        "type": "network",
        "protocol": if connection.is_amqp10() { "AMQP 1-0" } else { "AMQP 0-9-1" },
        "container_id": connection.container_id,
        "host": host,
        "port": port,
        "ssl": connection.peer.is_tls,
        "state": if connection.is_blocked() { "blocked" } else { "running" },
        "auth_mechanism": connection.mechanism,
        "connected_at": connected_ms,
        "channels": connection.channel_count(),
        "channel_max": connection.channel_max,
        "frame_max": connection.frame_max,
        "timeout": connection.heartbeat_secs,
        "user_provided_name": properties.get("connection_name"),
        "client_properties": properties,
    });
    merged(origin(call, connection), details)
}

fn channels(call: &Call<'_>, connection: &ConnectionEntry) -> Vec<Value> {
    if connection.is_amqp10() {
        return Vec::new();
    }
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

fn consumers(
    call: &Call<'_>,
    connection: &ConnectionEntry,
    queue: Option<&str>,
    activities: Option<&Activities>,
) -> Vec<Value> {
    let mut items = Vec::new();
    for channel in connection.channels() {
        let consumers =
            channel.consumers.iter().filter(|consumer| queue.is_none_or(|queue| *queue == *consumer.queue));
        items.extend(consumers.map(|consumer| {
            let timeout = consumer.timeout.unwrap_or(NO_TIMEOUT);
            let status = activities
                .map_or(UNKNOWN, |known| consumer.id.and_then(|id| known.get(&id).copied()).unwrap_or(UP));
            json!({
                "consumer_tag": *consumer.tag, "ack_required": !consumer.no_ack,
                "active": status != WAITING,
                "activity_status": status,
                "consumer_timeout": timeout.as_millis() as u64,
                "exclusive": consumer.exclusive, "prefetch_count": consumer.prefetch,
                "arguments": arguments::from_table(&consumer.arguments),
                "queue": { "name": *consumer.queue, "vhost": connection.vhost },
                "channel_details": channel_origin(call, connection, channel.number),
            })
        }));
    }
    items
}
