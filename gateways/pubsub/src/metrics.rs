//! Metrics of the gateway's calls, which the node exposes on `/metrics`.

use phalanx_gateway::metrics::{HistogramVec, IntCounterVec, IntGauge, Metrics};
use tokio::time::Instant;
use tonic::Code;

use crate::errors::name_and_http_status;
use crate::methods::Method;

pub(crate) struct CallMetrics {
    calls: IntCounterVec,
    durations: HistogramVec,
    pub(crate) streams: IntGauge,
}

/// Counts a call when it is dropped.
pub(crate) struct CallTimer<'a> {
    /// `CANCELLED` until the call has an outcome.
    pub(crate) code: Code,
    metrics: &'a CallMetrics,
    method: Option<&'static Method>,
    started_at: Instant,
}

impl CallMetrics {
    pub(crate) fn new(metrics: &Metrics) -> Self {
        Self {
            calls: metrics.counters("phalanx_pubsub_calls_total", "Ended calls.", &["method", "code"]),
            durations: metrics.durations("phalanx_pubsub_call_seconds", "Time of unary calls.", &["method"]),
            streams: metrics.gauge("phalanx_pubsub_streams", "Open streaming pulls."),
        }
    }

    pub(crate) fn start_call(&self, method: Option<&'static Method>) -> CallTimer<'_> {
        CallTimer { code: Code::Cancelled, metrics: self, method, started_at: Instant::now() }
    }
}

impl Drop for CallTimer<'_> {
    fn drop(&mut self) {
        let name = self.method.map_or("unknown", |method| method.name);
        self.metrics.calls.with_label_values(&[name, name_and_http_status(self.code).0]).inc();
        if self.method.is_some_and(|method| method.handler.is_some()) {
            self.metrics
                .durations
                .with_label_values(&[name])
                .observe(self.started_at.elapsed().as_secs_f64());
        }
    }
}
