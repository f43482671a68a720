//! The overview and feature flags.

use futures::future::join;
use phalanx_client::AccessAction;
use serde_json::{Value, json};

use super::call::Call;
use super::peers::{self, Question};
use super::reply::{Reply, Result};
use super::{absent, connections, figures, health, queues};
use crate::statistics::{Figures, Subject};
use crate::topology::QueueStatus;

const EXCHANGE_TYPES: [&str; 6] =
    ["direct", "fanout", "headers", "topic", "x-consistent-hash", "x-delayed-message"];
/// NServiceBus does not start unless these are enabled.
const FEATURE_FLAGS: [&str; 2] = ["quorum_queue", "stream_queue"];

pub(super) async fn answer(call: &Call<'_>, path: &[&str]) -> Result<Reply> {
    // Scripts enable the flags that they need without looking at them first.
    if let ("PUT", ["feature-flags", name, "enable"]) = (call.method, path)
        && FEATURE_FLAGS.contains(name)
    {
        return Ok(Reply::NoContent);
    }
    if call.method != "GET" {
        return change(call, path).await;
    }
    match path {
        ["overview"] => overview(call).await.map(Reply::Json),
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
        let plugin = if protocol.ends_with("prometheus") { "Prometheus" } else { "Management" };
        json!({
            "node": call.node_name(),
            "description": format!("RabbitMQ {plugin}"),
            "path": "/",
            "port": address.port().to_string(),
            "ssl": protocol.starts_with("https"),
        })
    });
    contexts.collect()
}

async fn overview(call: &Call<'_>) -> Result<Value> {
    let sessions = call.sessions(None).await?;
    let mut all_queues = Vec::new();
    let mut exchange_count = 0;
    for session in &sessions {
        all_queues.extend(queues::read_all(session).await?);
        exchange_count += session.exchanges().list().await?.len();
    }
    let user = connections::visible(call).only_user;
    let subjects = match user {
        None => vec![Subject::Cluster],
        Some(_) => sessions.iter().map(|session| Subject::Host(session.vhost().to_owned())).collect(),
    };
    let status = Question::Status { user };
    let (counted, (gateways, gaps)) = join(figures::read(call, &subjects), peers::ask(call, &status)).await;
    gaps.require_running_nodes(call).await?;
    let counted = counted.iter().fold(Figures::default(), Figures::plus);
    let of_streams = gateways.iter().flat_map(|gateway| gateway.stream_consumers.values().copied());
    let settings = call.gateway.settings();
    let version = settings.management_version();
    Ok(json!({
        "rabbitmq_version": version,
        "management_version": version,
        "product_name": settings.product,
        "product_version": version,
        "phalanx_version": env!("CARGO_PKG_VERSION"),
        "erlang_version": "",
        "erlang_full_version": "",
        "cluster_name": call.gateway.state().cluster_name(),
        "node": settings.node_name,
        "listeners": gateways.iter().flat_map(|gateway| &gateway.listeners).cloned().collect::<Value>(),
        "contexts": contexts(call),
        "rates_mode": "basic",
        "disable_stats": false,
        "statistics_db_event_queue": 0,
        "default_queue_type": "classic",
        "is_op_policy_updating_enabled": true,
        "exchange_types": EXCHANGE_TYPES.map(|name| json!({ "name": name, "enabled": true })),
        "churn_rates": figures::churn(&counted),
        "queue_totals": call.rates.figures(&all_queues).depths(),
        "message_stats": figures::message_stats(&counted),
        "object_totals": {
            "queues": all_queues.len(),
            "exchanges": exchange_count,
            "consumers": all_queues.iter().map(|info| QueueStatus::of(info).consumers).chain(of_streams).sum::<u32>(),
            "connections": gateways.iter().map(|gateway| gateway.connection_count).sum::<usize>(),
            "channels": gateways.iter().map(|gateway| gateway.channel_count).sum::<usize>(),
        },
    }))
}
