//! `/api/queues`.

use std::collections::BTreeMap;

use chrono::{DateTime, SecondsFormat};
use futures::future::try_join;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use phalanx_client::{ClusterStatus, MessageState, Peek, Queue, QueueInfo, unix_ms};
use serde_json::{Value, json};

use super::call::Call;
use super::fields::{Fields, merged};
use super::peers::{self, Question};
use super::reply::{ApiError, Reply, Result};
use super::{connections, figures};
use crate::config::node_name;
use crate::message::AmqpMessage;
use crate::statistics::{Figures, Subject};
use crate::topology::keys::expiry_warning;
use crate::topology::{
    DeclaredQueue, PARALLEL_CALLS, QueueDeclaration, QueueStatus, Session, read_queue, without_line_ends,
};

pub(super) async fn answer(call: &Call<'_>, path: &[&str]) -> Result<Reply> {
    let [host, name, rest @ ..] = path else {
        return list(call, path.first().filter(|host| **host != "detailed")).await;
    };
    let session = call.session(host).await?;
    let name = &without_line_ends(name);
    let info = find(&session, name.clone()).await?;
    match (call.method, rest, info) {
        ("PUT", [], info) => {
            let fields = call.fields()?;
            declare(&session, name, &fields).await?;
            if let Some(warning) = fields.object("arguments")?.0.get("x-expires").and_then(expiry_warning) {
                call.warn(warning);
            }
            Ok(Reply::stored(info.is_none()))
        }
        (_, _, None) => Err(ApiError::not_found()),
        ("GET", [], Some(info)) => Box::pin(describe_fully(call, &session, info)).await.map(Reply::Json),
        ("DELETE", [], _) => {
            session.queues().delete(name, call.flag("if-unused"), call.flag("if-empty")).await?;
            Ok(Reply::NoContent)
        }
        ("DELETE", ["contents"], _) => Ok(session.queues().purge(name).await.map(|_| Reply::NoContent)?),
        _ => Err(ApiError::unsupported()),
    }
}

async fn list(call: &Call<'_>, host: Option<&&str>) -> Result<Reply> {
    if call.method != "GET" {
        return Err(ApiError::unsupported());
    }
    let sessions = call.sessions(host).await?;
    let mut queues = Vec::new();
    for session in &sessions {
        queues.extend(read_all(session).await?.into_iter().map(|info| (session, info)));
    }
    Ok(Reply::list(describe_all(call, &queues).await?))
}

pub(super) async fn declare(session: &Session, name: &str, fields: &Fields) -> Result<()> {
    if name.is_empty() {
        return Err(ApiError::bad_request("a queue needs a name"));
    }
    let mut arguments = fields.table("arguments")?;
    if let (None, Some(kind @ ("quorum" | "stream"))) = (arguments.get("x-queue-type"), fields.text("type")?)
    {
        arguments.set("x-queue-type", kind);
    }
    let declaration = QueueDeclaration {
        durable: fields.flag("durable")?.unwrap_or(false),
        auto_delete: fields.flag("auto_delete")?.unwrap_or(false),
        exclusive: false,
        arguments: &arguments,
    };
    Ok(session.queues().declare(name, declaration).await.map(drop)?)
}

/// The queues that the caller may see, with their counts.
pub(super) async fn read_all(session: &Session) -> Result<Vec<QueueInfo>> {
    let reads = stream::iter(session.queues().list().await?).map(|queue| find(session, queue.name));
    let found: Vec<_> = reads.buffered(PARALLEL_CALLS).try_collect().await?;
    Ok(found.into_iter().flatten().collect())
}

pub(super) async fn find(session: &Session, name: String) -> Result<Option<QueueInfo>> {
    match read_queue(session.client(), &name).await {
        Err(error) if error.is_queue_missing() => Ok(None),
        other => {
            let info = other?;
            // RabbitMQ counts only bodies.
            let bytes = info.body_bytes().unwrap_or(info.bytes);
            Ok(Some(QueueInfo { bytes, ..info.base }))
        }
    }
}

/// A queue of another protocol looks like a durable one without arguments.
pub(super) fn declaration_of(queue: &Queue) -> DeclaredQueue {
    let plain =
        || DeclaredQueue { durable: true, auto_delete: queue.settings.auto_delete, ..Default::default() };
    DeclaredQueue::of(queue).unwrap_or_else(plain)
}

/// The members that a file of definitions has.
pub(super) fn definition(session: &Session, name: &str, declared: &DeclaredQueue) -> Value {
    json!({
        "name": name, "vhost": session.vhost(), "type": declared.type_name(), "durable": declared.durable,
        "auto_delete": declared.auto_delete, "arguments": declared.arguments,
    })
}

/// Adds the members that lists leave out.
async fn describe_fully(call: &Call<'_>, session: &Session, info: QueueInfo) -> Result<Value> {
    let queues = [(session, info)];
    let info = &queues[0].1;
    let consumers = connections::consumers_of(call, session.vhost(), info);
    let (mut described, consumers) = try_join(describe_all(call, &queues), consumers).await?;
    let exclusive = consumers.iter().find(|consumer| consumer["exclusive"] == true);
    let mut details = json!({
        "exclusive_consumer_tag": exclusive.map(|consumer| &consumer["consumer_tag"]),
        "single_active_consumer_tag": connections::single_active_tag(&consumers),
        "consumer_details": consumers,
        "head_message_timestamp": head_timestamp(session, info).await,
    });
    let queue = session.client().admin().extended().queue_info(&info.queue.name).await?.queue();
    let overrides = session.queues().overrides(&queue);
    if !overrides.is_empty() {
        details["native_overrides"] = json!(overrides);
    }
    Ok(merged(described.remove(0), details))
}

async fn describe_all(call: &Call<'_>, queues: &[(&Session, QueueInfo)]) -> Result<Vec<Value>> {
    let mut subjects = Vec::new();
    for (session, info) in queues {
        subjects.push(Subject::Queue { host: session.vhost().to_owned(), uid: info.queue.uid });
    }
    let counted = figures::read(call, &subjects).await;
    let cluster = call.gateway.callers().own().admin().status().await?;
    let mut readers = BTreeMap::new();
    if queues.iter().any(|(_, info)| DeclaredQueue::is_stream(&info.queue)) {
        let (gateways, gaps) = peers::ask(call, &Question::Status { user: None }).await;
        gaps.require_running_nodes(call).await?;
        for (uid, count) in gateways.into_iter().flat_map(|gateway| gateway.stream_consumers) {
            *readers.entry(uid).or_insert(0) += count;
        }
    }
    let described = queues.iter().zip(&counted).map(|((session, info), counted)| {
        let described = describe(call, session, info, counted);
        let of_type = match described["type"].as_str() {
            Some("quorum") => json!({ "delivery_limit": delivery_limit(info) }),
            Some("stream") => json!({
                "consumers": readers.get(&info.queue.uid).unwrap_or(&0),
                "message_stats": merged(described["message_stats"].clone(), figures::of_stream(counted)),
            }),
            _ => return described,
        };
        merged(merged(described, of_type), replicas(info, &cluster))
    });
    Ok(described.collect())
}

/// The native setting counts, even if an operator has changed it. RabbitMQ leaves out the first delivery.
fn delivery_limit(info: &QueueInfo) -> Value {
    let limit = info.queue.settings.max_deliveries.filter(|count| *count < u32::MAX);
    limit.map_or(json!("unlimited"), |count| json!(count.saturating_sub(1)))
}

fn replicas(info: &QueueInfo, cluster: &ClusterStatus) -> Value {
    let shard = cluster.groups.iter().find(|group| group.group == info.queue.shard);
    let members = || shard.into_iter().flat_map(|group| &group.voter_nodes).copied();
    let is_online = |id: &u64| cluster.nodes.iter().any(|node| node.node == *id && node.reachable);
    json!({
        "leader": node_name(info.leader_node),
        "members": members().map(node_name).collect::<Value>(),
        "online": members().filter(is_online).map(node_name).collect::<Value>(),
    })
}

fn describe(call: &Call<'_>, session: &Session, info: &QueueInfo, counted: &Figures) -> Value {
    let name = &info.queue.name;
    let mut declared = declaration_of(&info.queue);
    if declared.policy.is_empty() {
        declared.policy = session.policies().in_force_for_foreign(&info.queue);
    }
    let target = declared.policy_target();
    let policy = |is_operator| {
        session.policies().name_for(name, target, is_operator).filter(|_| !declared.policy.is_empty())
    };
    let totals = call.rates.of_queue(info, counted);
    let ready = info.ready.saturating_sub(info.delayed);
    let ready_bytes = share_of_bytes(info, ready);
    let bytes = share_of_bytes(info, ready + info.leased);
    let mut serving = info.consumers.iter().filter(|consumer| consumer.attached && !consumer.stands_by);
    let capacity = f64::from(serving.any(|consumer| consumer.in_hand < consumer.window_messages));
    let mut state = json!({
        "exclusive": declared.connection.is_some(),
        "state": "running",
        "node": node_name(info.leader_node),
        "consumers": QueueStatus::of(info).consumers,
        "message_bytes": bytes,
        "message_bytes_persistent": bytes,
        "messages_persistent": ready + info.leased,
        "message_bytes_ready": ready_bytes,
        "message_bytes_unacknowledged": bytes - ready_bytes,
        "consumer_capacity": capacity,
        "consumer_utilisation": capacity,
        "messages_parked": info.parked,
        "messages_delayed": info.delayed,
        "message_stats": merged(totals.message_stats(), figures::deliveries(counted)),
        "policy": policy(false),
        "operator_policy": policy(true),
        "effective_policy_definition": declared.policy,
    });
    // RabbitMQ shows an argument without a value in this way. An export keeps `null`, which imports exactly.
    let mut arguments = declared.arguments.clone();
    for value in arguments.values_mut().filter(|value| value.is_null()) {
        *value = "undefined".into();
    }
    state["arguments"] = json!(arguments);
    let idle_ms = call.rates.idle_since(info).map(|time| unix_ms(time).cast_signed());
    if let Some(time) = idle_ms.and_then(DateTime::from_timestamp_millis) {
        state["idle_since"] = time.to_rfc3339_opts(SecondsFormat::Millis, false).into();
    }
    merged(merged(definition(session, name, &declared), state), totals.depths())
}

/// The cluster has one sum of bytes for each queue, so this takes all messages to be of one size.
fn share_of_bytes(info: &QueueInfo, count: u64) -> u64 {
    let all = info.ready + info.leased + info.parked + info.leaving;
    (u128::from(info.bytes) * u128::from(count) / u128::from(all.max(1))) as u64
}

/// The property `timestamp` of the oldest ready message.
async fn head_timestamp(session: &Session, info: &QueueInfo) -> Option<u64> {
    DeclaredQueue::of(&info.queue).filter(|declared| !declared.is_stream && info.ready > info.delayed)?;
    let peek = Peek {
        max_messages: 1,
        state: Some(MessageState::Ready),
        body_bytes_max: Some(0),
        ..Peek::default()
    };
    let head = session.own_client().admin().peek(&info.queue.name, peek).await.ok()?.messages.pop()?;
    AmqpMessage::from_message(head.message, "").properties.timestamp
}
