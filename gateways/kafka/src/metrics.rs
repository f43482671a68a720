//! The gateway's metrics.

use phalanx_gateway::metrics::{IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Metrics};

use crate::codec::{ApiKey, ErrorCode};

pub(crate) struct KafkaMetrics {
    pub(crate) connections: IntGauge,
    pub(crate) waiting_fetches: IntGauge,
    pub(crate) fetch_sessions: IntGauge,
    pub(crate) followed_partitions: IntGauge,
    pub(crate) is_coordinator: IntGauge,
    pub(crate) memory_bytes: IntGaugeVec,
    pub(crate) produced_records: IntCounter,
    pub(crate) produced_bytes: IntCounter,
    pub(crate) fetched_bytes: IntCounter,
    pub(crate) lag: LagMetrics,
    requests: IntCounterVec,
}

/// Consumer lag metrics, named as in `kafka_exporter` so that its dashboards and alerts work. Clients choose
/// the label values, so the coordinator limits the number of series, and replaces them all with each sample.
pub(crate) struct LagMetrics {
    pub(crate) members: IntGaugeVec,
    pub(crate) committed: IntGaugeVec,
    pub(crate) lag: IntGaugeVec,
    pub(crate) lag_sum: IntGaugeVec,
    pub(crate) end: IntGaugeVec,
}

impl KafkaMetrics {
    pub(crate) fn register(metrics: &Metrics) -> Self {
        let labels = ["consumergroup", "topic", "partition"];
        Self {
            connections: metrics.gauge("phalanx_kafka_connections", "Open connections."),
            waiting_fetches: metrics.gauge("phalanx_kafka_waiting_fetches", "Fetches that wait for records."),
            fetch_sessions: metrics.gauge("phalanx_kafka_fetch_sessions", "Cached fetch sessions."),
            followed_partitions: metrics
                .gauge("phalanx_kafka_followed_partitions", "Partitions that are watched for new records."),
            is_coordinator: metrics
                .gauge("phalanx_kafka_coordinator", "1 if this gateway coordinates groups and transactions."),
            memory_bytes: metrics.gauges("phalanx_kafka_memory_bytes", "Memory for clients.", &["pool"]),
            produced_records: metrics.counter("phalanx_kafka_produced_records_total", "Stored records."),
            produced_bytes: metrics.counter("phalanx_kafka_produced_bytes_total", "Bytes of stored batches."),
            fetched_bytes: metrics.counter("phalanx_kafka_fetched_bytes_total", "Bytes of fetched batches."),
            requests: metrics.counters(
                "phalanx_kafka_requests_total",
                "Requests, by the first error in their response.",
                &["api", "error"],
            ),
            lag: LagMetrics {
                members: metrics.gauges("kafka_consumergroup_members", "Members of a group.", &labels[..1]),
                committed: metrics.gauges("kafka_consumergroup_current_offset", "Committed offset.", &labels),
                lag: metrics.gauges(
                    "kafka_consumergroup_lag",
                    "Records after the committed offset.",
                    &labels,
                ),
                lag_sum: metrics.gauges(
                    "kafka_consumergroup_lag_sum",
                    "Lag in all partitions.",
                    &labels[..2],
                ),
                end: metrics.gauges(
                    "kafka_topic_partition_current_offset",
                    "End of a partition.",
                    &labels[1..],
                ),
            },
        }
    }

    pub(crate) fn count_request(&self, key: ApiKey, error: ErrorCode) {
        self.requests.with_label_values(&[key.name(), error.name()]).inc();
    }
}

impl LagMetrics {
    pub(crate) fn clear(&self) {
        for gauges in [&self.members, &self.committed, &self.lag, &self.lag_sum, &self.end] {
            gauges.reset();
        }
    }
}
