//! The gateway's metrics, which the node exposes on `/metrics`.

use phalanx_gateway::metrics::{IntCounter, IntCounterVec, IntGauge, Metrics};

pub(crate) struct GatewayMetrics {
    pub(crate) connections: IntGauge,
    pub(crate) links: IntGauge,
    pub(crate) link_errors: IntCounterVec,
    pub(crate) requests: IntCounterVec,
    pub(crate) sent: IntCounter,
    pub(crate) delivered: IntCounter,
    pub(crate) send_bytes: IntGauge,
    pub(crate) delivery_bytes: IntGauge,
}

impl GatewayMetrics {
    pub(crate) fn new(metrics: &Metrics) -> Self {
        Self {
            connections: metrics.gauge("phalanx_servicebus_connections", "Open AMQP connections."),
            links: metrics.gauge("phalanx_servicebus_links", "Links that are attached, or wait for that."),
            link_errors: metrics.counters(
                "phalanx_servicebus_link_errors_total",
                "Links that were refused or detached.",
                &["condition"],
            ),
            requests: metrics.counters(
                "phalanx_servicebus_requests_total",
                "Answered requests.",
                &["api", "status"],
            ),
            sent: metrics.counter("phalanx_servicebus_sent_total", "Messages that senders have stored."),
            delivered: metrics.counter("phalanx_servicebus_delivered_total", "Messages sent to receivers."),
            send_bytes: metrics.gauge("phalanx_servicebus_send_bytes", "Messages on their way from senders."),
            delivery_bytes: metrics
                .gauge("phalanx_servicebus_delivery_bytes", "Messages on their way to receivers."),
        }
    }
}
