//! `/metrics`, `/metrics/per-object` and `/metrics/detailed`, with the metric names of RabbitMQ's plugin.
//!
//! Dashboards sum over the nodes, so each node reports only the queues that it leads.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::StatusCode;
use phalanx_client::{AccessAction, ClusterStatus, QueueOrder, QueueStats, QueueStatsQuery};

use super::brief_questions::ask_others_briefly;
use super::call::Call;
use super::peers::Question;
use super::queues;
use super::reply::{ApiError, Reply, Result};
use crate::statistics::Event;
use crate::topology::{PARALLEL_CALLS, Session, is_client_queue, list_streams};

/// The labels of the metrics whose names begin with `global_`.
const PROTOCOL: &str = r#"{protocol="amqp091"}"#;
/// Queues of one call to the cluster.
const PAGE_QUEUES_MAX: u32 = 1_000;

/// A name without its prefix, the `family` that selects it, and its value.
type QueueMetric = (&'static str, &'static str, fn(&QueueStats) -> u64);

const QUEUE_METRICS: [QueueMetric; 5] = [
    ("queue_messages", "queue_coarse_metrics", |queue| queue.waiting + queue.in_flight),
    ("queue_messages_ready", "queue_coarse_metrics", |queue| queue.waiting),
    ("queue_messages_unacked", "queue_coarse_metrics", |queue| queue.in_flight),
    ("queue_consumers", "queue_consumer_count", |queue| queue.consumers.into()),
    ("queue_messages_bytes", "queue_metrics", |queue| queue.body_bytes.unwrap_or(queue.bytes)),
];

/// The counters of a gateway. The names lack the suffix `_total`.
const COUNTERS: [(&str, &[Event]); 23] = [
    ("connections_opened", &[Event::ConnectionOpened]),
    ("connections_closed", &[Event::ConnectionClosed]),
    ("channels_opened", &[Event::ChannelOpened]),
    ("channels_closed", &[Event::ChannelClosed]),
    ("queues_declared", &[Event::QueueDeclared]),
    ("queues_created", &[Event::QueueCreated]),
    ("queues_deleted", &[Event::QueueDeleted]),
    ("channel_messages_unroutable_dropped", &[Event::UnroutableDropped]),
    ("channel_messages_unroutable_returned", &[Event::UnroutableReturned]),
    ("global_messages_received", &[Event::Received]),
    ("global_messages_received_confirm", &[Event::ReceivedConfirm]),
    ("global_messages_routed", &[Event::Routed]),
    ("global_messages_confirmed", &[Event::Confirmed]),
    ("global_messages_unroutable_dropped", &[Event::UnroutableDropped]),
    ("global_messages_unroutable_returned", &[Event::UnroutableReturned]),
    (
        "global_messages_delivered",
        &[Event::ConsumeAutoAck, Event::ConsumeManualAck, Event::GetAutoAck, Event::GetManualAck],
    ),
    ("global_messages_delivered_consume_auto_ack", &[Event::ConsumeAutoAck]),
    ("global_messages_delivered_consume_manual_ack", &[Event::ConsumeManualAck]),
    ("global_messages_delivered_get_auto_ack", &[Event::GetAutoAck]),
    ("global_messages_delivered_get_manual_ack", &[Event::GetManualAck]),
    ("global_messages_get_empty", &[Event::GetEmpty]),
    ("global_messages_redelivered", &[Event::Redelivered]),
    ("global_messages_acknowledged", &[Event::Acknowledged]),
];

/// The counters that RabbitMQ's other endpoints break down by channel or queue, which a gateway cannot.
const AGGREGATED_COUNTERS: [(&str, &[Event]); 19] = [
    ("channel_messages_published", &[Event::Received]),
    ("channel_messages_confirmed", &[Event::Confirmed]),
    ("channel_messages_delivered", &[Event::ConsumeAutoAck]),
    ("channel_messages_delivered_ack", &[Event::ConsumeManualAck]),
    ("channel_messages_redelivered", &[Event::Redelivered]),
    ("channel_messages_acked", &[Event::Acknowledged]),
    ("channel_get", &[Event::GetAutoAck]),
    ("channel_get_ack", &[Event::GetManualAck]),
    ("channel_get_empty", &[Event::GetEmpty]),
    ("exchange_messages_published", &[Event::Received]),
    ("exchange_messages_confirmed", &[Event::Confirmed]),
    ("exchange_messages_unroutable_dropped", &[Event::UnroutableDropped]),
    ("exchange_messages_unroutable_returned", &[Event::UnroutableReturned]),
    ("queue_messages_published", &[Event::Routed]),
    ("queue_messages_delivered", &[Event::ConsumeAutoAck]),
    ("queue_messages_delivered_ack", &[Event::ConsumeManualAck]),
    ("queue_messages_acked", &[Event::Acknowledged]),
    ("connection_incoming_bytes", &[Event::ByteRead]),
    ("connection_outgoing_bytes", &[Event::ByteWritten]),
];

/// The values of [`QUEUE_METRICS`], by the labels of their queue.
type QueueValues = BTreeMap<String, [u64; QUEUE_METRICS.len()]>;

/// Prometheus's text format.
#[derive(Default)]
struct Page(String);

impl Page {
    fn family<'a>(&mut self, name: &str, samples: impl IntoIterator<Item = (&'a str, u64)>) {
        let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
        // Writing to a string cannot fail.
        let _ = writeln!(self.0, "# TYPE rabbitmq_{name} {kind}");
        for (labels, value) in samples {
            let _ = writeln!(self.0, "rabbitmq_{name}{labels} {value}");
        }
    }

    fn value(&mut self, name: &str, value: u64) {
        self.family(name, [("", value)]);
    }

    /// A histogram with a single bucket, which is enough for an average.
    fn sizes(&mut self, name: &str, count: u64, sum: u64) {
        let bucket = labels(&[("protocol", "amqp091"), ("le", "+Inf")]);
        let _ = writeln!(self.0, "# TYPE rabbitmq_{name} histogram");
        let _ = writeln!(self.0, "rabbitmq_{name}_bucket{bucket} {count}");
        let _ = writeln!(self.0, "rabbitmq_{name}_count{PROTOCOL} {count}");
        let _ = writeln!(self.0, "rabbitmq_{name}_sum{PROTOCOL} {sum}");
    }
}

/// `path` is what follows `/metrics`.
pub(super) async fn answer(call: &Call<'_>, path: &str) -> Result<Reply> {
    let endpoint = match (call.method, path.trim_end_matches('/')) {
        ("GET", "") => "aggregated",
        ("GET", "/per-object") => "per-object",
        ("GET", "/detailed") => "detailed",
        _ => return Err(ApiError::unsupported()),
    };
    if !call.has_cluster_right(AccessAction::Observe) {
        return Err(ApiError::new(StatusCode::UNAUTHORIZED, "Not monitor user"));
    }
    let status = call.admin().status().await?;
    let queues = led_queues(call, &status).await?;
    let mut page = Page::default();
    add_identity(&mut page, call, &status, endpoint);
    let families = repeated(call, "family");
    for (place, (name, family, _)) in QUEUE_METRICS.into_iter().enumerate() {
        let samples = queues.iter().map(|(labels, values)| (labels.as_str(), values[place]));
        let includes =
            |asked: &String| asked == family || (asked == "queue_metrics" && name == "queue_consumers");
        match endpoint {
            "aggregated" => page.value(name, samples.map(|(_, value)| value).sum()),
            "per-object" => page.family(name, samples),
            _ if families.iter().any(includes) => page.family(&format!("detailed_{name}"), samples),
            _ => {}
        }
    }
    if endpoint != "detailed" {
        page.value("queues", queues.len() as u64);
        add_node(&mut page, &status);
        add_gateway(&mut page, call);
    }
    if endpoint == "aggregated" {
        add_counters(&mut page, call, &AGGREGATED_COUNTERS);
    }
    Ok(Reply::Metrics(page.0))
}

async fn led_queues(call: &Call<'_>, status: &ClusterStatus) -> Result<QueueValues> {
    let led = status.groups.iter().filter(|group| group.leader_node == Some(status.node));
    let shards: Vec<u64> = led.map(|group| group.group).collect();
    let mut queues = QueueValues::new();
    // A node that is cut off leads nothing, and must still report its peers.
    if shards.is_empty() {
        return Ok(queues);
    }
    let hosts = repeated(call, "vhost");
    let mut sessions = call.sessions(None).await?;
    sessions.retain(|session| hosts.is_empty() || hosts.iter().any(|host| host == session.vhost()));
    for session in &sessions {
        let mut query = QueueStatsQuery::default();
        query.order = QueueOrder::Name;
        query.limit = PAGE_QUEUES_MAX;
        loop {
            let page = session.client().admin().queue_stats(&query).await?;
            // A backlog that is left out would look like one that is gone.
            if page.missing_shards.iter().any(|shard| shards.contains(shard)) {
                return Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "a shard did not answer in time"));
            }
            for queue in &page.queues {
                if shards.contains(&queue.shard) && !queue.is_subscription && is_client_queue(&queue.name) {
                    let labels = labels(&[("vhost", session.vhost()), ("queue", &queue.name)]);
                    queues.insert(labels, QUEUE_METRICS.map(|(.., value)| value(queue)));
                }
            }
            query.offset += PAGE_QUEUES_MAX;
            if u64::from(query.offset) >= page.matching {
                break;
            }
        }
    }
    let streams = led_streams(call, &sessions, &shards).await?;
    queues.extend(
        streams.into_iter().map(|(labels, stats)| (labels, QUEUE_METRICS.map(|(.., value)| value(&stats)))),
    );
    Ok(queues)
}

/// The streams in these shards with their labels, in the form of queues.
async fn led_streams(
    call: &Call<'_>,
    sessions: &[Session],
    shards: &[u64],
) -> Result<Vec<(String, QueueStats)>> {
    let mut streams = Vec::new();
    for session in sessions {
        let mut listed = list_streams(session.client(), session.features()).await?;
        listed.retain(|stream| shards.contains(&stream.shard));
        let reads = stream::iter(listed).map(|stream| queues::find(session, stream.name.clone()));
        let found: Vec<_> = reads.buffered(PARALLEL_CALLS).try_collect().await?;
        streams.extend(found.into_iter().flatten().map(|info| (session.vhost(), info)));
    }
    if streams.is_empty() {
        return Ok(Vec::new());
    }
    let question = Question::Status { user: None };
    let own = call.gateway.answer_question(&question);
    let mut gateways = ask_others_briefly(call.gateway, question).await;
    gateways.push(own);
    let described = streams.into_iter().map(|(host, info)| {
        let mut stats = QueueStats::default();
        stats.waiting = info.ready;
        stats.bytes = info.bytes;
        stats.consumers = gateways.iter().filter_map(|one| one.stream_consumers.get(&info.queue.uid)).sum();
        (labels(&[("vhost", host), ("queue", &info.queue.name)]), stats)
    });
    Ok(described.collect())
}

fn add_identity(page: &mut Page, call: &Call<'_>, status: &ClusterStatus, endpoint: &str) {
    let settings = call.gateway.settings();
    let identity = labels(&[
        ("rabbitmq_node", &settings.node_name),
        ("rabbitmq_cluster", &call.gateway.state().cluster_name()),
        ("rabbitmq_cluster_permanent_id", &status.cluster_id.map(|id| id.to_string()).unwrap_or_default()),
        ("rabbitmq_endpoint", endpoint),
    ]);
    page.family("identity_info", [(identity.as_str(), 1)]);
    page.family("build_info", [(labels(&[("rabbitmq_version", settings.management_version())]).as_str(), 1)]);
}

fn add_node(page: &mut Page, status: &ClusterStatus) {
    let unreachable = status.nodes.iter().filter(|node| !node.reachable).count();
    page.value("unreachable_cluster_peers_count", unreachable as u64);
    let Some(resources) = &status.resources else { return };
    page.value("process_resident_memory_bytes", resources.memory_bytes);
    page.value("alarms_free_disk_space_watermark", resources.is_disk_nearly_full.into());
    let uptime = resources.started.and_then(|started| started.elapsed().ok());
    let files = resources.open_files.zip(resources.open_files_max);
    for (name, value) in [
        ("erlang_uptime_seconds", uptime.map(|uptime| uptime.as_secs())),
        ("disk_space_available_bytes", resources.disk_free_bytes),
        ("disk_space_available_limit_bytes", resources.disk_free_bytes_min),
        ("resident_memory_limit_bytes", resources.memory_bytes_max),
        ("process_open_fds", resources.open_files),
        ("process_max_fds", resources.open_files_max),
        ("alarms_file_descriptor_limit", files.map(|(open, limit)| (open >= limit).into())),
    ] {
        page.family(name, value.map(|value| ("", value)));
    }
}

fn add_gateway(page: &mut Page, call: &Call<'_>) {
    let metrics = call.gateway.metrics();
    let registry = call.gateway.registry();
    page.value("alarms_memory_used_watermark", registry.blocks_publishers().into());
    page.value("connections", registry.connections().len() as u64);
    page.value("channels", metrics.channels.get().unsigned_abs());
    page.value("consumers", metrics.consumers.get().unsigned_abs());
    page.family("global_consumers", [(PROTOCOL, metrics.consumers.get().unsigned_abs())]);
    let publishers = registry.connections().iter().map(|one| one.publisher_count() as u64).sum();
    page.family("global_publishers", [(PROTOCOL, publishers)]);
    add_counters(page, call, &COUNTERS);
    let tally = call.gateway.topology().cluster_tally();
    page.sizes("message_size_bytes", tally.own(Event::Received), tally.own(Event::BodyByteReceived));
}

fn add_counters(page: &mut Page, call: &Call<'_>, counters: &[(&str, &[Event])]) {
    let tally = call.gateway.topology().cluster_tally();
    for (name, events) in counters {
        let labels = if name.starts_with("global_") { PROTOCOL } else { "" };
        page.family(&format!("{name}_total"), [(labels, events.iter().map(|event| tally.own(*event)).sum())]);
    }
}

fn repeated(call: &Call<'_>, name: &str) -> Vec<String> {
    let query = form_urlencoded::parse(call.request.uri().query().unwrap_or_default().as_bytes());
    query.filter(|(key, _)| key == name).map(|(_, value)| value.into_owned()).collect()
}

/// Names have no control characters.
fn labels(pairs: &[(&str, &str)]) -> String {
    let escape = |value: &str| value.replace('\\', r"\\").replace('"', r#"\""#);
    let pairs: Vec<_> = pairs.iter().map(|(name, value)| format!(r#"{name}="{}""#, escape(value))).collect();
    format!("{{{}}}", pairs.join(","))
}
