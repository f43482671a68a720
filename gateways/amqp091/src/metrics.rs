//! The gateway's metrics.

use phalanx_gateway::metrics::{IntCounter, IntCounterVec, IntGauge, Metrics};

use crate::error::ReplyError;

pub(crate) struct AmqpMetrics {
    pub(crate) connections: IntGauge,
    pub(crate) blocked_connections: IntGauge,
    pub(crate) channels: IntGauge,
    pub(crate) consumers: IntGauge,
    pub(crate) arriving_bytes: IntGauge,
    pub(crate) publish_bytes: IntGauge,
    pub(crate) retained_bytes: IntGauge,
    pub(crate) delivery_bytes: IntGauge,
    pub(crate) stored: IntCounter,
    pub(crate) unroutable: IntCounter,
    pub(crate) refused: IntCounter,
    pub(crate) delivered: IntCounter,
    errors: IntCounterVec,
}

impl AmqpMetrics {
    pub(crate) fn register(metrics: &Metrics) -> Self {
        let published = metrics.counters("phalanx_amqp_published_total", "Published messages.", &["outcome"]);
        let memory =
            metrics.gauges("phalanx_amqp_memory_bytes", "Memory for messages in the gateway.", &["pool"]);
        Self {
            connections: metrics.gauge("phalanx_amqp_connections", "Open connections."),
            blocked_connections: metrics
                .gauge("phalanx_amqp_blocked_connections", "Connections whose publishes wait."),
            channels: metrics.gauge("phalanx_amqp_channels", "Open channels."),
            consumers: metrics.gauge("phalanx_amqp_consumers", "Consumers."),
            arriving_bytes: memory.with_label_values(&["arriving"]),
            publish_bytes: memory.with_label_values(&["publish"]),
            retained_bytes: memory.with_label_values(&["retained"]),
            delivery_bytes: memory.with_label_values(&["delivery"]),
            stored: published.with_label_values(&["stored"]),
            unroutable: published.with_label_values(&["unroutable"]),
            refused: published.with_label_values(&["refused"]),
            delivered: metrics.counter("phalanx_amqp_delivered_total", "Messages given to clients."),
            errors: metrics.counters(
                "phalanx_amqp_errors_total",
                "Channels and connections that the gateway closed.",
                &["code"],
            ),
        }
    }

    pub(crate) fn count_error(&self, error: &ReplyError) {
        self.errors.with_label_values(&[error.code.name()]).inc();
    }
}
