//! `/api/nodes`.

use futures::future::{join, join_all};
use http::header::HOST;
use phalanx_client::{Error, NodeResources, NodeStatus};
use serde_json::{Value, json};

use super::call::Call;
use super::fields::merged;
use super::peers::{self, Question};
use super::reply::{ApiError, Reply, Result};
use crate::Settings;
use crate::config::node_name;

/// RabbitMQ's limit of Erlang processes. Checks divide by it, and none of them is ever used.
const PROCESSES_MAX: u64 = 1 << 20;
/// The plugins whose features the gateway has.
const PLUGINS: [&str; 4] = [
    "rabbitmq_consistent_hash_exchange",
    "rabbitmq_delayed_message_exchange",
    "rabbitmq_management",
    "rabbitmq_prometheus",
];
/// The parts of Erlang's memory. Clients cannot parse a breakdown without them.
const UNUSED_MEMORY_PARTS: [&str; 25] = [
    "allocated_unused",
    "atom",
    "binary",
    "code",
    "connection_channels",
    "connection_other",
    "connection_readers",
    "connection_writers",
    "metadata_store",
    "metadata_store_ets",
    "metrics",
    "mgmt_db",
    "mnesia",
    "msg_index",
    "other_ets",
    "other_proc",
    "plugins",
    "queue_procs",
    "quorum_ets",
    "quorum_queue_dlx_procs",
    "quorum_queue_procs",
    "reserved_unallocated",
    "stream_queue_coordinator_procs",
    "stream_queue_procs",
    "stream_queue_replica_reader_procs",
];

pub(super) async fn answer(call: &Call<'_>, path: &[&str]) -> Result<Reply> {
    if call.method != "GET" {
        return Err(ApiError::unsupported());
    }
    let mut nodes = call.admin().status().await?.nodes;
    if let Some(name) = path.first() {
        let name = if is_default_name(call, name) { call.node_name() } else { name };
        nodes.retain(|node| node_name(node.node) == name);
    }
    match path {
        [] => Ok(Reply::list(describe_all(call, &nodes).await)),
        [_] => Reply::first(describe_all(call, &nodes).await),
        [_, "memory"] => {
            let node = nodes.first().ok_or_else(ApiError::not_found)?;
            let resources = read_resources(call, node).await.ok().flatten();
            Ok(Reply::Json(json!({ "memory": resources.map_or("not_available".into(), memory) })))
        }
        _ => Err(ApiError::unsupported()),
    }
}

/// The listeners of this gateway, for the overview.
pub(super) fn listeners(settings: &Settings) -> Vec<Value> {
    let listeners = settings.listeners.iter().map(|(protocol, address)| {
        json!({
            "node": settings.node_name,
            "protocol": protocol,
            "ip_address": address.ip(),
            "port": address.port(),
            "tls": matches!(*protocol, "amqp/ssl" | "https"),
        })
    });
    listeners.collect()
}

/// Whether RabbitMQ would have this name on the host that the request addresses. Nagios's checks assume it.
fn is_default_name(call: &Call<'_>, name: &str) -> bool {
    let authority =
        call.request.headers().get(HOST).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let host = authority.rsplit_once(':').map_or(authority, |(host, _)| host);
    name.strip_prefix("rabbit@")
        .is_some_and(|wanted| wanted == host || host.split('.').next() == Some(wanted))
}

async fn read_resources(call: &Call<'_>, node: &NodeStatus) -> Result<Option<NodeResources>, Error> {
    Ok(Box::pin(call.admin().status_of(node.node)).await?.resources)
}

async fn describe_all(call: &Call<'_>, nodes: &[NodeStatus]) -> Vec<Value> {
    let reads = join_all(nodes.iter().map(|node| read_resources(call, node)));
    let (resources, (gateways, _)) = join(reads, peers::ask(call, &Question::Status { user: None })).await;
    let described = nodes.iter().zip(resources).map(|(node, resources)| {
        // A node without figures must not look like one that runs with a full disk.
        let is_running =
            resources.as_ref().err().is_none_or(|error| error.is_unsupported() && node.reachable);
        let resources = resources.ok().flatten();
        let is_disk_full = resources.is_some_and(|resources| resources.is_disk_nearly_full);
        let is_blocking = gateways.iter().any(|one| one.node == node.node && one.blocks_publishers);
        let state = json!({
            "name": node_name(node.node),
            "type": "disc",
            "running": is_running,
            "partitions": [],
            "being_drained": node.state == "draining",
            "mem_alarm": is_blocking && !is_disk_full,
            "disk_free_alarm": is_disk_full,
            "rabbitmq_version": call.gateway.settings().management_version(),
        });
        merged(state, resources.map_or(json!({}), describe_resources))
    });
    described.collect()
}

fn describe_resources(resources: NodeResources) -> Value {
    let uptime = resources.started.and_then(|started| started.elapsed().ok());
    let mut members = json!({
        "uptime": uptime.map(|uptime| uptime.as_millis() as u64),
        "os_pid": resources.pid.map(|pid| pid.to_string()),
        "processors": resources.processors,
        "mem_used": resources.memory_bytes,
        "mem_limit": resources.memory_bytes_max,
        "mem_calculation_strategy": "rss",
        "disk_free": resources.disk_free_bytes,
        "disk_free_limit": resources.disk_free_bytes_min,
        "fd_used": resources.open_files,
        "fd_total": resources.open_files_max,
        "proc_used": 0,
        "proc_total": PROCESSES_MAX,
        "sockets_used": 0,
        "sockets_total": 0,
        "run_queue": 0,
        "rates_mode": "basic",
        "enabled_plugins": PLUGINS,
    });
    // Clients accept a number that is absent, but not one that is `null`.
    members.as_object_mut().into_iter().for_each(|members| members.retain(|_, value| !value.is_null()));
    members
}

/// All memory counts as `other_system`, because RabbitMQ's breakdown is specific to Erlang.
fn memory(resources: NodeResources) -> Value {
    let bytes = resources.memory_bytes;
    let total = json!({ "rss": bytes, "allocated": bytes, "erlang": bytes });
    let unused = UNUSED_MEMORY_PARTS.into_iter().map(|name| (name, 0)).collect();
    merged(unused, json!({ "strategy": "rss", "other_system": bytes, "total": total }))
}
