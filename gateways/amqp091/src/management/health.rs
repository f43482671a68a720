//! Health checks. Each applies to the responding node, unless its path names another.

use std::time::Duration;

use http::StatusCode;
use phalanx_client::{Client, ClusterStatus};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};

use super::call::Call;
use super::certificates::expiring_listeners;
use super::fields::merged;
use super::reply::{ApiError, Reply, Result};
use crate::config::node_name;

/// How often a check that has no result yet looks at the node's own view of the cluster.
const QUORUM_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long the catalog may lack a quorum before such a check fails. An ordinary failover takes less.
const QUORUM_WAIT: Duration = Duration::from_secs(2);
/// The Raft group of the catalog.
const CATALOG_GROUP: u64 = 0;

/// Whether the path of a request is that of a health check.
pub(super) fn is_check(path: &str) -> bool {
    let first = path.trim_start_matches('/').strip_prefix("api/").and_then(|rest| rest.split('/').next());
    matches!(first, Some("aliveness-test" | "health" | "healthchecks"))
}

/// The reply to a check, as soon as the catalog has had no quorum for [`QUORUM_WAIT`]. The check itself would
/// retry for half a minute. While there is a quorum this never returns, so a slow cluster is not taken for
/// dead.
pub(super) async fn fail_without_quorum(client: &Client) -> Reply {
    let mut seen_at = Instant::now();
    while seen_at.elapsed() < QUORUM_WAIT {
        sleep(QUORUM_POLL_INTERVAL).await;
        let status = timeout(QUORUM_WAIT, Box::pin(client.admin().status())).await;
        if matches!(status, Ok(Ok(status)) if has_quorum(&status)) {
            seen_at = Instant::now();
        }
    }
    failed("the node has no quorum", json!({}))
}

/// Whether the node knows a leader of the catalog, and reaches a majority of its voters.
fn has_quorum(status: &ClusterStatus) -> bool {
    let is_reachable = |id: &&u64| status.nodes.iter().any(|one| one.node == **id && one.reachable);
    status.groups.iter().find(|group| group.group == CATALOG_GROUP).is_some_and(|catalog| {
        let voters = &catalog.voter_nodes;
        catalog.leader_node.is_some() && 2 * voters.iter().filter(is_reachable).count() > voters.len()
    })
}

pub(super) async fn answer(call: &Call<'_>, path: &[&str]) -> Result<Reply> {
    match path {
        ["aliveness-test", host] => {
            call.session(host).await?;
            alarms(call).await
        }
        ["healthchecks", "node"] => alarms(call).await,
        ["healthchecks", "node", name] if *name == call.node_name() => alarms(call).await,
        ["healthchecks", "node", name] => {
            let node = status(call).await?.nodes.into_iter().find(|node| node_name(node.node) == *name);
            Ok(verdict(node.ok_or_else(ApiError::not_found)?.reachable, "the node does not answer"))
        }
        ["health", "checks", rest @ ..] => check(call, rest).await,
        _ => Err(ApiError::unsupported()),
    }
}

async fn check(call: &Call<'_>, path: &[&str]) -> Result<Reply> {
    let settings = call.gateway.settings();
    let connections = call.gateway.registry().connections();
    let has_room = connections.iter().filter(|one| !one.is_amqp10()).count() < settings.connections_max;
    match path {
        ["alarms" | "local-alarms" | "virtual-hosts"] => alarms(call).await,
        ["port-listener", port] => port_listener(call, port),
        ["protocol-listener", names] => Ok(protocol_listener(call, names)),
        ["below-node-connection-limit" | "ready-to-serve-clients"] if !has_room => {
            Ok(failed("node connection limit is reached", json!({})))
        }
        ["below-node-connection-limit"] => Ok(passed(json!({}))),
        ["ready-to-serve-clients"]
            if !settings.listeners.iter().any(|(name, _)| name.starts_with("amqp")) =>
        {
            Ok(failed("No active listener", json!({})))
        }
        ["is-in-service" | "ready-to-serve-clients"] => {
            let status = status(call).await?;
            let is_up = status.nodes.iter().any(|node| node.node == status.node && node.state == "up");
            Ok(verdict(is_up, "the node is joining or being drained"))
        }
        ["metadata-store", "initialized"] => status(call).await.map(|_| passed(json!({}))),
        ["node-is-quorum-critical"] => {
            let is_critical = is_quorum_critical(&status(call).await?);
            Ok(verdict(!is_critical, "a Raft group would lose its quorum without this node"))
        }
        ["certificate-expiration", count, unit] => {
            let expired = expiring_listeners(call, count, unit)?;
            if expired.is_empty() {
                return Ok(passed(json!({})));
            }
            Ok(failed("Certificates expiring", json!({ "expired": expired })))
        }
        _ => Err(ApiError::unsupported()),
    }
}

async fn alarms(call: &Call<'_>) -> Result<Reply> {
    Ok(match status(call).await?.groups.iter().find(|group| group.leader_node.is_none()) {
        Some(group) => failed(&format!("Raft group {} has no leader", group.group), json!({})),
        None => verdict(
            !call.gateway.registry().blocks_publishers(),
            "publishers are blocked for want of memory or disk",
        ),
    })
}

async fn status(call: &Call<'_>) -> Result<ClusterStatus> {
    // This reads from the catalog's leader, so it fails on a node that is cut off.
    call.host_names().await?;
    Ok(call.gateway.callers().own().admin().status().await?)
}

/// Whether the node is critical to a quorum. As in RabbitMQ, the only node of a cluster passes the check.
fn is_quorum_critical(status: &ClusterStatus) -> bool {
    let stays =
        |id: &&u64| **id != status.node && status.nodes.iter().any(|one| one.node == **id && one.reachable);
    let mut groups = status.groups.iter().map(|group| &group.voter_nodes);
    status.nodes.len() > 1
        && groups.any(|voters| {
            voters.contains(&status.node) && 2 * voters.iter().filter(stays).count() <= voters.len()
        })
}

fn port_listener(call: &Call<'_>, port: &str) -> Result<Reply> {
    let port: u16 = port.parse().map_err(|_| ApiError::bad_request("Invalid port"))?;
    let ports: Vec<_> = call.gateway.settings().listeners.iter().map(|(_, address)| address.port()).collect();
    if ports.contains(&port) {
        return Ok(passed(json!({ "port": port })));
    }
    Ok(failed("No active listener", json!({ "missing": port, "ports": ports })))
}

fn protocol_listener(call: &Call<'_>, names: &str) -> Reply {
    let mut protocols: Vec<_> = call.gateway.settings().listeners.iter().map(|(name, _)| *name).collect();
    protocols.extend(call.gateway.registry().serves_amqp10().then_some("amqp10"));
    let names = names.to_lowercase();
    let wanted = names.split(',').map(|name| match name {
        "amqp091" | "amqp0.9.1" | "amqp0-9-1" | "amqp0_9_1" => "amqp",
        "amqp1.0" | "amqp1-0" | "amqp1_0" => "amqp10",
        "amqps" => "amqp/ssl",
        other => other,
    });
    let missing: Vec<_> = wanted.filter(|name| !protocols.contains(name)).collect();
    if missing.is_empty() {
        return passed(json!({ "protocols": protocols }));
    }
    // The client for Go asks for one protocol, and cannot read a list here.
    let missing = if names.contains(',') { json!(missing) } else { json!(missing[0]) };
    failed("No active listener", json!({ "missing": missing, "protocols": protocols }))
}

fn verdict(is_healthy: bool, reason: &str) -> Reply {
    if is_healthy { passed(json!({})) } else { failed(reason, json!({})) }
}

fn passed(details: Value) -> Reply {
    Reply::Json(merged(json!({ "status": "ok" }), details))
}

fn failed(reason: &str, details: Value) -> Reply {
    Reply::Failed(
        StatusCode::SERVICE_UNAVAILABLE,
        merged(json!({ "status": "failed", "reason": reason }), details),
    )
}
