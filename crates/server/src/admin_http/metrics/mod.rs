//! `/metrics`: this node's metrics in the format of Prometheus.
//!
//! A scrape shows only the state of this node: it asks no other node and writes nothing. It locks a machine
//! for one page of queues at a time. The content of a queue is reported by the leader of its shard, and
//! traffic by the node that served it, so a sum over all nodes gives the cluster's total.
//! docs/reference/metrics.md describes every metric; a test compares the two.

mod descriptors;
pub mod queue_totals;
pub mod text;
mod unread;

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use phalanx_proto::health::{ConditionKind, NodeCondition};
use phalanx_proto::v1::StandbyNode;
use phalanx_raft::GroupStatus;

use crate::admin_http::Health;
use crate::config::Limits;
use crate::health;
use crate::net::descriptors::DescriptorBudget;
use crate::platform::histogram::{Histogram, HistogramTotals};
use crate::replica::Replica;
use crate::replica::batcher::Traffic;
use crate::routing::node_state::NodeState;
use crate::routing::standbys;
use queue_totals::{QueueFigures, QueueTotals};
use text::{LabelSets, MetricsPage};
use unread::UnreadTotals;

/// Sources of the metrics.
pub struct Metrics {
    /// Whether the node is ready.
    pub health: Arc<Health>,
    /// Durations of writes to the log.
    pub log_writes: Arc<Histogram>,
    /// The file descriptors of the listeners.
    pub descriptors: Option<Arc<DescriptorBudget>>,
    /// The node, once it is a member of a cluster. Weak, so that an idle connection of a monitoring system
    /// does not keep the log of a stopped node open.
    pub state: Weak<OnceLock<Arc<NodeState>>>,
    /// The lag of this node, while it is a standby.
    pub own_standby: Option<Box<dyn Fn() -> Option<StandbyNode> + Send + Sync>>,
}

impl Metrics {
    /// Renders the current metrics.
    pub async fn page(&self) -> String {
        let mut page = MetricsPage::default();
        let ready = u8::from(self.health.is_ready());
        page.gauge("phalanx_ready", "1 while the node is ready, as /readyz says.").add(&[], ready);
        let mut writes = HistogramTotals::default();
        self.log_writes.add_to(&mut writes);
        page.histogram("phalanx_log_write_seconds", "One write to the log, with its fsync.", &writes);
        if let Some(own) = self.own_standby.as_ref().and_then(|own| own()) {
            standby_lags(&mut page, &[own]);
        }
        if let Some(state) = self.state.upgrade().and_then(|state| state.get().cloned()) {
            let replicas = state.replicas();
            let conditions = state.health.conditions(&replicas);
            node(&mut page, &state);
            condition_counts(&mut page, &conditions);
            scrub(&mut page, &state);
            standby_lags(&mut page, &standbys::list(&state));
            queue_moves(&mut page, &state);
            read_throttle(&mut page, &state);
            clients(&mut page, &state);
            if let Some(budget) = &self.descriptors {
                descriptors::add(&mut page, budget);
            }
            traffic(&mut page, &state, &replicas);
            groups(&mut page, &replicas, &conditions);
            let by_queue_max = state.config.metrics.queues_max as usize;
            let queue_totals = QueueTotals::collect(&state, by_queue_max).await;
            queues(&mut page, &queue_totals);
            UnreadTotals::collect(&state, by_queue_max).await.write(&mut page);
            if let Some(gateway_metrics) = state.gateway_metrics.get() {
                return page.into_text() + &gateway_metrics();
            }
        }
        page.into_text()
    }
}

fn node(page: &mut MetricsPage, state: &NodeState) {
    let node = state.node().to_string();
    let cluster = state.cluster().to_string();
    let labels = [("node", &*node), ("cluster", &*cluster), ("version", &*state.config.host.version)];
    page.gauge("phalanx_info", "Always 1. The labels identify the node.").add(&labels, 1);
    let mut reachable = page.gauge("phalanx_peer_reachable", "1 if the other node answered when last asked.");
    for (peer, known) in state.peers.others() {
        reachable.add(&[("peer", &peer.to_string())], u8::from(known.is_reachable()));
    }
    drop(reachable);
    let clock = state.catalog().clock.time_of_day().status();
    page.gauge("phalanx_clock_ahead_seconds", "This node's wall clock minus the median of all nodes'.")
        .add(&[], clock.ahead_ms as f64 / 1e3);
    page.counter("phalanx_clock_steps_total", "Jumps of that median by a second or more.")
        .add(&[], clock.step_count);
    page.gauge("phalanx_tls_failures", "Certificates and revocation lists that are unusable or overdue.")
        .add(&[], state.health.tls_failures().len());
    let disk = state.groups.disk_usage();
    page.gauge("phalanx_log_used_bytes", "Segments of the log that hold something needed.")
        .add(&[], disk.log_bytes);
    page.gauge("phalanx_log_budget_bytes", "wal.budget_bytes.").add(&[], state.config.wal.budget_bytes);
    page.gauge("phalanx_log_full", "1 while entries are refused for want of disk space.")
        .add(&[], u8::from(disk.log_is_full));
    if let Some(free_bytes) = state.disk_monitor.free_bytes() {
        page.gauge("phalanx_disk_free_bytes", "Free on the file system of node.data_dir.")
            .add(&[], free_bytes);
    }
    page.gauge("phalanx_disk_low", "1 while messages are refused for want of disk space on this node.")
        .add(&[], u8::from(state.disk_monitor.is_low()));
    page.gauge("phalanx_id_memory_bytes", "Remembered ids, producers and states in memory.")
        .add(&[], state.used_id_memory().total_bytes());
    page.gauge("phalanx_checkpoint_bytes", "Checkpoint store on disk.")
        .add(&[], state.disk_monitor.checkpoint_bytes());
    page.counter(
        "phalanx_checkpoint_adopted_bytes_total",
        "Large bodies that were not written a second time.",
    )
    .add(&[], disk.adopted_bytes);
    page.gauge("phalanx_payload_memory_limit_bytes", "limits.payload_memory_bytes.")
        .add(&[], state.config.limits.payload_memory_bytes);
    page.gauge("phalanx_memory_resident_bytes", "Resident memory of the process.")
        .add(&[], (state.resources.resident_bytes)().unwrap_or(0));
    memory_budget(page, &state.config.limits);
}

fn memory_budget(page: &mut MetricsPage, limits: &Limits) {
    page.gauge("phalanx_memory_budget_bytes", "limits.memory_bytes, or the limit of the container.")
        .add(&[], limits.memory_budget_bytes());
    let mut shares = page.gauge("phalanx_memory_share_bytes", "What each part of the node may take.");
    for (part, bytes) in limits.engine_memory_parts() {
        shares.add(&[("part", part)], bytes);
    }
    shares.add(&[("part", "gateways")], limits.gateway_memory_bytes());
}

/// Adds a sample for every kind, so that an alert on it can be tested on a healthy cluster.
fn condition_counts(page: &mut MetricsPage, conditions: &[NodeCondition]) {
    let mut counts = page.gauge("phalanx_conditions", "What is wrong with the node and its replicas.");
    for kind in ConditionKind::ALL {
        let severity = if kind.is_critical() { "critical" } else { "warning" };
        let count = conditions.iter().filter(|condition| condition.kind == *kind).count();
        counts.add(&[("kind", kind.name()), ("severity", severity)], count);
    }
}

fn read_throttle(page: &mut MetricsPage, state: &NodeState) {
    page.counter("phalanx_fetches_throttled_total", "Reads of old records that have yielded to writers.")
        .add(&[], state.read_throttle.throttled_total());
}

fn queue_moves(page: &mut MetricsPage, state: &NodeState) {
    let moving = state.catalog().group.read(|machine| machine.catalog_state()?.migrating().next()?.migration);
    page.gauge("phalanx_move_running", "1 while a queue is copied to another shard.")
        .add(&[], u8::from(moving.is_some()));
    page.gauge("phalanx_move_copied_bytes", "What the present attempt of that move has copied.")
        .add(&[], moving.map_or(0, |moving| moving.copied_bytes));
}

/// A lag that is not known is infinite, so that every threshold catches it.
fn standby_lags(page: &mut MetricsPage, nodes: &[StandbyNode]) {
    let mut lags = page
        .gauge("phalanx_standby_lag_seconds", "A standby node has all that was confirmed before this age.");
    for node in nodes {
        lags.add(&[("standby", &node.peer_address)], node.lag_ms.map_or(f64::INFINITY, |ms| ms as f64 / 1e3));
    }
}

fn scrub(page: &mut MetricsPage, state: &NodeState) {
    let status = state.scrub.status();
    page.counter("phalanx_scrub_passes_total", "Passes of the scrubber that have ended.")
        .add(&[], status.passes);
    page.counter("phalanx_scrub_read_bytes_total", "What the scrubber has read.")
        .add(&[], state.scrub.read_bytes_total());
    let replicas = state.replicas();
    let groups = || replicas.iter().map(|replica| &replica.group);
    let unread_bytes: u64 = groups().map(|group| group.unread_bytes()).sum();
    page.gauge("phalanx_scrub_unread_bytes", "Pages that the start has left to the scrubber.")
        .add(&[], unread_bytes);
    let unindexed = groups().map(|group| group.stored_bytes().saturating_sub(group.indexed_bytes()));
    page.gauge("phalanx_checkpoint_unindexed_bytes", "Rows that a start would read.")
        .add(&[], unindexed.sum::<u64>());
    page.counter("phalanx_damage_found_total", "Rows and files that were found damaged.")
        .add(&[], status.found);
    page.counter("phalanx_damage_repaired_total", "Damaged rows and files that were repaired.")
        .add(&[], status.repaired);
    page.gauge("phalanx_damage_pending", "Damaged rows and files that wait for their repair.")
        .add(&[], status.pending);
    page.gauge("phalanx_messages_unreadable", "Messages that no replica can read.")
        .add(&[], status.unreadable_count);
}

fn clients(page: &mut MetricsPage, state: &NodeState) {
    let calls = &state.call_metrics;
    let connections = calls.connections.load(Ordering::Relaxed);
    page.gauge("phalanx_connections", "Open connections of clients.").add(&[], connections);
    page.gauge("phalanx_streams", "Open streams of producers, consumers, and readers of records.")
        .add(&[], calls.streams());
    let mut errors = page.counter("phalanx_call_errors_total", "Calls of clients that ended with an error.");
    for (reason, count) in calls.errors() {
        errors.add(&[("reason", reason)], count);
    }
}

fn traffic(page: &mut MetricsPage, state: &NodeState, replicas: &[Arc<Replica>]) {
    let sum = |count: fn(&Traffic) -> &AtomicU64| -> u64 {
        replicas.iter().map(|replica| count(replica.batcher.traffic()).load(Ordering::Relaxed)).sum()
    };
    let streamed = state.dispatcher.delivered();
    let totals = [
        ("phalanx_messages_received_total", "Messages from producers.", sum(|traffic| &traffic.received)),
        (
            "phalanx_messages_confirmed_total",
            "Messages whose producers were told that they are stored.",
            sum(|traffic| &traffic.confirmed),
        ),
        (
            "phalanx_messages_delivered_total",
            "Deliveries to consumers.",
            sum(|traffic| &traffic.delivered) + streamed.count,
        ),
        (
            "phalanx_messages_redelivered_total",
            "Deliveries that were not a message's first.",
            sum(|traffic| &traffic.redelivered) + streamed.redelivered,
        ),
        (
            "phalanx_messages_acknowledged_total",
            "Messages that consumers acknowledged.",
            sum(|traffic| &traffic.acknowledged),
        ),
    ];
    for (name, help, total) in totals {
        page.counter(name, help).add(&[], total);
    }
    let mut commits = HistogramTotals::default();
    replicas.iter().for_each(|replica| replica.batcher.traffic().commit_times.add_to(&mut commits));
    let help = "From proposing an entry until a majority had it on disk and it was applied.";
    page.histogram("phalanx_commit_seconds", help, &commits);
}

/// Adds one sample for each group with a replica on this node.
fn groups(page: &mut MetricsPage, replicas: &[Arc<Replica>], conditions: &[NodeCondition]) {
    page.gauge("phalanx_groups_asleep", "Replicas on this node whose groups are idle and sleep.")
        .add(&[], replicas.iter().filter(|replica| replica.group.is_asleep()).count());
    let statuses: Vec<_> =
        replicas.iter().map(|replica| (replica.id().to_string(), replica.group.status())).collect();
    let mut gauge = |name, help, value: &dyn Fn(&GroupStatus) -> u64| {
        let mut samples = page.gauge(name, help);
        for (group, status) in &statuses {
            samples.add(&[("group", group)], value(status));
        }
    };
    let has_leader = |status: &GroupStatus| health::has_leader(conditions, status.group);
    let has = |status: &GroupStatus, kind| health::concerns(conditions, status.group, |one| one == kind);
    gauge("phalanx_group_leads", "1 if this node leads the group and has its quorum.", &|status| {
        u64::from(status.is_leader && has_leader(status))
    });
    gauge("phalanx_group_leader_known", "1 if this replica hears from a leader, or is one.", &|status| {
        u64::from(status.leader.is_some() && has_leader(status))
    });
    gauge("phalanx_group_term", "Term of the replica.", &|status| status.term);
    gauge("phalanx_group_last_index", "Last entry in the replica's log.", &|status| status.last_index);
    gauge("phalanx_group_applied_index", "Last entry that the replica has applied.", &|status| {
        status.applied
    });
    gauge("phalanx_group_silent", "1 if the Raft task of the replica does not answer.", &|status| {
        u64::from(has(status, ConditionKind::ReplicaSilent))
    });
    gauge("phalanx_group_diverged", "1 if the replica's state is not its leader's.", &|status| {
        u64::from(has(status, ConditionKind::Diverged))
    });
    let mut offset =
        page.gauge("phalanx_group_time_of_day_offset_seconds", "Time of day minus machine time.");
    for (replica, (group, _)) in replicas.iter().zip(&statuses) {
        offset.add(&[("group", group)], replica.clock.wall_clock().offset_ms() as f64 / 1e3);
    }
    drop(offset);
    let resident: u64 =
        replicas.iter().map(|replica| replica.group.read(|machine| machine.resident_bytes())).sum();
    page.gauge("phalanx_payload_memory_bytes", "Message bodies in memory.").add(&[], resident);
}

fn queues(page: &mut MetricsPage, queue_totals: &QueueTotals) {
    type Value = fn(&QueueFigures) -> f64;
    let depths: [(_, _, _, Value); 7] = [
        ("phalanx_messages_ready", "phalanx_queue_ready", "Messages that wait for a consumer.", |depth| {
            depth.ready as f64
        }),
        ("phalanx_messages_delayed", "phalanx_queue_delayed", "Messages that wait for a time.", |depth| {
            depth.delayed as f64
        }),
        ("phalanx_messages_parked", "phalanx_queue_parked", "Messages offered to nobody.", |depth| {
            depth.parked as f64
        }),
        (
            "phalanx_messages_leaving",
            "phalanx_queue_leaving",
            "Messages that left for another queue and have not arrived.",
            |depth| depth.leaving as f64,
        ),
        ("phalanx_messages_unacked", "phalanx_queue_unacked", "Messages leased to consumers.", |depth| {
            depth.unacked as f64
        }),
        ("phalanx_messages_bytes", "phalanx_queue_bytes", "Payloads of all these messages.", |depth| {
            depth.bytes as f64
        }),
        (
            "phalanx_oldest_message_seconds",
            "phalanx_queue_oldest_message_seconds",
            "Age of the oldest message; 0 if there is none.",
            |depth| depth.oldest_ms as f64 / 1e3,
        ),
    ];
    let totals: [(_, _, Value); 5] = [
        ("phalanx_queue_received_total", "Messages ever appended.", |depth| depth.received as f64),
        ("phalanx_queue_delivered_total", "Deliveries ever made.", |depth| depth.delivered as f64),
        ("phalanx_queue_redelivered_total", "Deliveries that were not a message's first.", |depth| {
            depth.redelivered as f64
        }),
        ("phalanx_queue_acknowledged_total", "Messages ever acknowledged.", |depth| {
            depth.acknowledged as f64
        }),
        (
            "phalanx_queue_dead_lettered_total",
            "Messages that went to the dead-letter queue or topic, ever.",
            |depth| depth.dead_lettered as f64,
        ),
    ];
    page.gauge("phalanx_queues", "Queues, subscriptions and bindings.").add(&[], queue_totals.queue_count);
    for (name, _, help, value) in depths {
        page.gauge(name, help).add(&[], value(&queue_totals.total));
    }
    if queue_totals.by_queue.is_empty() {
        return;
    }
    let names = queue_totals.by_queue.keys();
    let mut labels =
        LabelSets::new(names.map(|(namespace, queue)| [("namespace", &**namespace), ("queue", queue)]));
    for (_, name, help, value) in depths {
        page.gauge(name, help).write_all(&mut labels, queue_totals.by_queue.values().map(value));
    }
    for (name, help, value) in totals {
        page.counter(name, help).write_all(&mut labels, queue_totals.by_queue.values().map(value));
    }
}
