//! The overview, nodes and feature flags.

use phalanx_client::AccessAction;
use serde_json::{Value, json};

use super::call::Call;
use super::reply::{ApiError, Reply, Result};
use super::{absent, connections, health, queues};
use crate::topology::QueueStatus;

const EXCHANGE_TYPES: [&str; 6] =
    ["direct", "fanout", "headers", "topic", "x-consistent-hash", "x-delayed-message"];
/// NServiceBus does not start unless these are enabled, although it uses no streams.
const FEATURE_FLAGS: [&str; 2] = ["quorum_queue", "stream_queue"];
/// Churn statistics that Phalanx does not count. Version 2 of `rabbitmqadmin` cannot parse an overview
/// without them.
const CHURN_COUNTS: [&str; 7] = [
    "connection_created",
    "connection_closed",
    "channel_created",
    "channel_closed",
    "queue_declared",
    "queue_created",
    "queue_deleted",
];

pub(super) async fn answer(call: &Call<'_>, path: &[&str]) -> Result<Reply> {
    if call.method != "GET" {
        return change(call, path).await;
    }
    match path {
        ["overview"] => overview(call).await.map(Reply::Json),
        ["nodes"] => Ok(Reply::list(nodes(call).await?)),
        ["nodes", name] => Reply::first(nodes(call).await?.into_iter().filter(|node| node["name"] == *name)),
        ["whoami"] => {
            let tags = [(AccessAction::Manage, "administrator"), (AccessAction::Observe, "monitoring")];
            let tag = tags
                .into_iter()
                .find(|(action, _)| call.has_cluster_right(*action))
                .map_or("management", |(_, tag)| tag);
            let tags = call.imported_tags.clone().unwrap_or_else(|| vec![tag.to_owned()]);
            Ok(Reply::Json(json!({ "name": call.caller.user, "tags": tags })))
        }
        ["feature-flags"] => Ok(Reply::list(FEATURE_FLAGS.map(|name| {
            json!({
                "name": name, "state": "enabled", "stability": "required",
                "desc": "", "doc_url": "", "provided_by": "phalanx",
            })
        }))),
        ["nodes", name, "memory"] => memory(call, name).await.map(Reply::Json),
        ["aliveness-test" | "health" | "healthchecks", ..] => health::answer(call, path).await,
        _ => absent::answer(call, path).await,
    }
}

async fn change(call: &Call<'_>, path: &[&str]) -> Result<Reply> {
    match (call.method, path) {
        ("POST", ["rebalance", "queues"]) => {
            call.admin().rebalance().await?;
            Ok(Reply::NoContent)
        }
        _ => absent::answer(call, path).await,
    }
}

/// Where this API is served.
fn contexts(call: &Call<'_>) -> Value {
    let listeners = call.gateway.settings().listeners.iter().filter(|(name, _)| name.starts_with("http"));
    let contexts = listeners.map(|(protocol, address)| {
        json!({
            "node": call.node_name(),
            "description": "RabbitMQ Management",
            "path": "/",
            "port": address.port().to_string(),
            "ssl": *protocol == "https",
        })
    });
    contexts.collect()
}

async fn overview(call: &Call<'_>) -> Result<Value> {
    let mut all_queues = Vec::new();
    let mut exchange_count = 0;
    for session in call.sessions(None).await? {
        all_queues.extend(queues::read_all(&session).await?);
        exchange_count += session.exchanges().list().await?.len();
    }
    let settings = call.gateway.settings();
    let figures = call.rates.figures(&all_queues);
    let connections = connections::visible(call);
    let listeners = settings.listeners.iter().map(|(protocol, address)| {
        json!({
            "node": settings.node_name, "protocol": protocol,
            "ip_address": address.ip(), "port": address.port(),
        })
    });
    Ok(json!({
        "rabbitmq_version": settings.version, "management_version": settings.version,
        "product_name": settings.product, "product_version": settings.version,
        "phalanx_version": env!("CARGO_PKG_VERSION"), "erlang_version": "", "erlang_full_version": "",
        "cluster_name": call.gateway.state().cluster_name(),
        "node": settings.node_name,
        "listeners": listeners.collect::<Value>(),
        "contexts": contexts(call),
        "rates_mode": "basic", "disable_stats": false, "statistics_db_event_queue": 0,
        "exchange_types": EXCHANGE_TYPES.map(|name| json!({ "name": name, "enabled": true })),
        "churn_rates": CHURN_COUNTS.into_iter().map(|name| (name, 0)).collect::<Value>(),
        "queue_totals": figures.depths(),
        "message_stats": figures.message_stats(),
        "object_totals": {
            "queues": all_queues.len(),
            "exchanges": exchange_count,
            "consumers": all_queues.iter().map(|info| QueueStatus::of(info).consumers).sum::<u32>(),
            "connections": connections.len(),
            "channels": connections.iter().map(|connection| connection.channel_count()).sum::<usize>(),
        },
    }))
}

async fn nodes(call: &Call<'_>) -> Result<Vec<Value>> {
    let nodes = call.admin().status().await?.nodes.into_iter().map(|node| {
        let name = crate::config::node_name(node.node);
        // A gateway knows only that it blocks publishers, not for want of what.
        let has_alarm = name == call.node_name() && health::blocks_publishers(call);
        json!({
            "name": name, "type": "disc", "running": node.reachable, "partitions": [],
            "being_drained": node.state == "draining", "mem_alarm": has_alarm, "disk_free_alarm": has_alarm,
        })
    });
    Ok(nodes.collect())
}

/// Reports only a node's total memory, because RabbitMQ's breakdown is specific to Erlang.
async fn memory(call: &Call<'_>, name: &str) -> Result<Value> {
    let admin = call.admin();
    let node =
        admin.status().await?.nodes.into_iter().find(|node| crate::config::node_name(node.node) == name);
    let status = admin.status_of(node.ok_or_else(ApiError::not_found)?.node).await;
    let Some(bytes) = status.ok().and_then(|status| Some(status.resources?.memory_bytes)) else {
        return Ok(json!({ "memory": "not_available" }));
    };
    Ok(json!({ "memory": { "strategy": "rss", "total": { "rss": bytes } } }))
}
