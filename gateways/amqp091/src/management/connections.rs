//! `/api/connections`, `/api/channels` and `/api/consumers`, for the whole cluster.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::StatusCode;
use phalanx_client::{AccessAction, Client, QueueInfo};
use serde_json::{Value, json};

use super::call::Call;
use super::fields::merged;
use super::listed::{Filter, Items, Listed};
use super::peers::{self, Gaps, Question};
use super::reply::{ApiError, Reply, Result};
use crate::topology::{DeclaredQueue, PARALLEL_CALLS, namespace_of};

/// How long a list waits for a shard or the catalog. Operators need it most in an outage, and the gateways
/// know the rest.
const CLUSTER_WAIT: Duration = Duration::from_secs(2);

const UNKNOWN: &str = "unknown";
const UP: &str = "up";
const SINGLE_ACTIVE: &str = "single_active";
const WAITING: &str = "waiting";

/// The `activity_status` of the consumers of single-active queues, by their ids. Only the cluster knows it.
type Activities = HashMap<String, &'static str>;

pub(super) async fn answer(call: &Call<'_>, path: &[&str]) -> Result<Reply> {
    let mut filter = visible(call);
    match *path {
        ["connections", "username", user] => filter.user = Some(user.to_owned()),
        ["connections", name, ..] => filter.connection = Some(name.to_owned()),
        ["channels", name] => {
            let (connection, number) = split_channel_name(name).ok_or_else(ApiError::not_found)?;
            filter.connection = Some(connection.to_owned());
            filter.channel = Some(number);
        }
        ["vhosts" | "consumers", host, ..] => {
            require_host(call, host).await?;
            filter.vhost = Some(host.to_owned());
        }
        _ => {}
    }
    let all =
        async |items| Ok(Reply::list(list(call, items, &filter).await?.into_iter().map(|one| one.members)));
    match (call.method, path) {
        ("GET", ["connections"] | ["connections", "username", _] | ["vhosts", _, "connections"]) => {
            all(Items::Connections).await
        }
        ("GET", ["connections", _]) => find(call, Items::Connections, &filter).await.map(Reply::Json),
        ("GET", ["connections", _, "channels"]) => {
            find(call, Items::Connections, &filter).await?;
            let (channels, gaps) = collect(call, Items::Channels, &filter).await;
            if channels.is_empty() {
                gaps.require_no_silence_for(call)?;
            }
            Ok(Reply::list(channels.into_iter().map(|one| one.members)))
        }
        ("GET", ["channels"] | ["vhosts", _, "channels"]) => all(Items::Channels).await,
        ("GET", ["channels", _]) => {
            let mut channel = find(call, Items::Channels, &filter).await?;
            let (consumers, _) = collect(call, Items::Consumers, &filter).await;
            channel["consumer_details"] = with_activities(call, consumers).await;
            Ok(Reply::Json(channel))
        }
        ("GET", ["consumers"] | ["consumers", _]) => {
            Ok(Reply::Json(with_activities(call, list(call, Items::Consumers, &filter).await?).await))
        }
        ("DELETE", ["connections", _] | ["connections", "username", _]) => close(call, filter).await,
        _ => Err(ApiError::unsupported()),
    }
}

/// Whoever may not observe the cluster sees only their own connections.
pub(super) fn visible(call: &Call<'_>) -> Filter {
    let only_user = (!call.has_cluster_right(AccessAction::Observe)).then(|| call.caller.user.clone());
    Filter { only_user, ..Filter::default() }
}

/// The `consumer_details` of a queue.
pub(super) async fn consumers_of(call: &Call<'_>, host: &str, info: &QueueInfo) -> Result<Vec<Value>> {
    let filter =
        Filter { vhost: Some(host.to_owned()), queue: Some(info.queue.name.clone()), ..visible(call) };
    let (consumers, gaps) = collect(call, Items::Consumers, &filter).await;
    // No node can be hiding a consumer if the queue has no more than these.
    if consumers.len() < info.consumers.len() || DeclaredQueue::is_stream(&info.queue) {
        gaps.require_running_nodes(call).await?;
    }
    let activities = activities_in(info);
    Ok(consumers.into_iter().map(|consumer| with_activity(consumer, Some(&activities))).collect())
}

/// The `consumer_tag` of the active consumer among the `consumer_details` of a single-active queue.
pub(super) fn single_active_tag(consumers: &[Value]) -> Option<&Value> {
    consumers.iter().find(|one| one["activity_status"] == SINGLE_ACTIVE).map(|one| &one["consumer_tag"])
}

fn split_channel_name(name: &str) -> Option<(&str, u16)> {
    let (connection, number) = name.strip_suffix(')')?.rsplit_once(" (")?;
    Some((connection, number.parse().ok()?))
}

/// Reads all pages from all gateways that answer.
async fn collect(call: &Call<'_>, items: Items, filter: &Filter) -> (Vec<Listed>, Gaps) {
    let mut by_node: BTreeMap<u64, Vec<Listed>> = BTreeMap::new();
    let mut all_gaps = Gaps::default();
    let mut after = None;
    while after.as_ref().is_none_or(|positions: &BTreeMap<u64, u64>| !positions.is_empty()) {
        let (answers, gaps) =
            peers::ask(call, &Question::List { items, filter: filter.clone(), after }).await;
        all_gaps.add(gaps);
        after = Some(answers.iter().filter_map(|answer| Some((answer.gateway, answer.next?))).collect());
        for answer in answers {
            by_node.entry(answer.node).or_default().extend(answer.items);
        }
    }
    (by_node.into_values().flatten().collect(), all_gaps)
}

async fn list(call: &Call<'_>, items: Items, filter: &Filter) -> Result<Vec<Listed>> {
    let (found, gaps) = collect(call, items, filter).await;
    gaps.require_no_silence_for(call).map(|()| found)
}

/// An item is missing only if no node may have it.
async fn find(call: &Call<'_>, items: Items, filter: &Filter) -> Result<Value> {
    let (mut found, gaps) = collect(call, items, filter).await;
    match found.pop() {
        Some(item) => Ok(item.members),
        None => gaps.require_no_silence_for(call).and(Err(ApiError::not_found())),
    }
}

async fn close(call: &Call<'_>, mut filter: Filter) -> Result<Reply> {
    if filter.only_user.is_none() && !call.has_cluster_right(AccessAction::Manage) {
        let (found, _) = collect(call, Items::Connections, &filter).await;
        if found.iter().any(|connection| connection.members["user"] != call.caller.user) {
            return Err(ApiError::new(StatusCode::UNAUTHORIZED, "Not administrator user"));
        }
        filter.only_user = Some(call.caller.user.clone());
    }
    let is_named = filter.connection.is_some();
    let reason = call.request.headers().get("x-reason").and_then(|reason| reason.to_str().ok());
    let reason = reason.unwrap_or("Closed via management plugin").to_owned();
    let (answers, gaps) = peers::ask(call, &Question::Close { filter, reason }).await;
    if is_named && answers.iter().any(|answer| answer.connection_count > 0) {
        return Ok(Reply::NoContent);
    }
    gaps.require_none()?;
    if is_named { Err(ApiError::not_found()) } else { Ok(Reply::NoContent) }
}

/// Fails only for a virtual host that is known to be missing.
async fn require_host(call: &Call<'_>, host: &str) -> Result<()> {
    match tokio::time::timeout(CLUSTER_WAIT, call.session(host)).await {
        Ok(Err(error)) if error.status == StatusCode::NOT_FOUND => Err(error),
        _ => Ok(()),
    }
}

async fn with_activities(call: &Call<'_>, consumers: Vec<Listed>) -> Value {
    let queue_of = |consumer: &Listed| {
        let text = |member: &str| Some(consumer.members["queue"][member].as_str()?.to_owned());
        text("vhost").zip(text("name"))
    };
    let queues: BTreeSet<_> = consumers.iter().filter_map(queue_of).collect();
    let client = call.gateway.callers().own();
    let reads = stream::iter(queues).map(|(host, queue)| read_activities_of(&client, host, queue));
    let activities = reads.buffer_unordered(PARALLEL_CALLS).try_concat().await.ok();
    consumers.into_iter().map(|consumer| with_activity(consumer, activities.as_ref())).collect()
}

fn with_activity(consumer: Listed, activities: Option<&Activities>) -> Value {
    let of_queue = |known: &Activities| known.get(consumer.consumer_id.as_ref()?).copied();
    let status = activities.map_or(UNKNOWN, |known| of_queue(known).unwrap_or(UP));
    merged(consumer.members, json!({ "active": status != WAITING, "activity_status": status }))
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
    info.consumers
        .iter()
        .filter_map(|one| Some((one.consumer_id?.to_string(), status(one.stands_by))))
        .collect()
}
