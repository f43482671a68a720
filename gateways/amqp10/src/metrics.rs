//! The gateway's metrics, which the node exposes on `/metrics`.

use phalanx_gateway::metrics::{IntCounter, IntCounterVec, IntGauge, Metrics};

pub(crate) struct GatewayMetrics {
    pub(crate) connections: IntGauge,
    pub(crate) links: IntGauge,
    pub(crate) link_errors: IntCounterVec,
    pub(crate) takeovers: IntCounter,
    pub(crate) sent: IntCounter,
    pub(crate) delivered: IntCounter,
    pub(crate) send_bytes: IntGauge,
    pub(crate) delivery_bytes: IntGauge,
}

impl GatewayMetrics {
    pub(crate) fn new(metrics: &Metrics) -> Self {
        Self {
            connections: metrics.gauge("phalanx_amqp10_connections", "Open AMQP connections."),
            links: metrics.gauge("phalanx_amqp10_links", "Links that are attached, or wait for that."),
            link_errors: metrics.counters(
                "phalanx_amqp10_link_errors_total",
                "Links that were refused or detached.",
                &["condition"],
            ),
            takeovers: metrics
                .counter("phalanx_amqp10_takeovers_total", "Connections that lost their client id."),
            sent: metrics.counter("phalanx_amqp10_sent_total", "Messages that senders have stored."),
            delivered: metrics.counter("phalanx_amqp10_delivered_total", "Messages sent to receivers."),
            send_bytes: metrics.gauge("phalanx_amqp10_send_bytes", "Messages on their way from senders."),
            delivery_bytes: metrics
                .gauge("phalanx_amqp10_delivery_bytes", "Messages on their way to receivers."),
        }
    }
}
