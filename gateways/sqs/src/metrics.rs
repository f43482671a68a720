//! The gateway's metrics, which the node exposes on `/metrics`.

use std::time::Duration;

use phalanx_gateway::metrics::{HistogramVec, IntCounterVec, IntGauge, Metrics};

use crate::wire::ApiError;
use crate::{actions, sns};

/// What has become of an attempt to deliver a published message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Delivered,
    Retried,
    DeadLettered,
    Parked,
    Dropped,
}

pub(crate) struct SqsMetrics {
    notifications: IntCounterVec,
    calls: IntCounterVec,
    durations: HistogramVec,
    pub(crate) long_polls: IntGauge,
    pub(crate) move_tasks: IntGauge,
}

impl SqsMetrics {
    pub(crate) fn new(metrics: &Metrics) -> Self {
        Self {
            notifications: metrics.counters(
                "phalanx_sqs_notifications_total",
                "Deliveries of SNS.",
                &["protocol", "outcome"],
            ),
            calls: metrics.counters("phalanx_sqs_calls_total", "Answered calls.", &["action", "code"]),
            durations: metrics.durations("phalanx_sqs_call_seconds", "Time to the answer.", &["action"]),
            long_polls: metrics.gauge("phalanx_sqs_long_polls", "Receives that wait for messages."),
            move_tasks: metrics.gauge("phalanx_sqs_move_tasks", "Move tasks that this node runs."),
        }
    }

    pub(crate) fn count_notifications(&self, protocol: &str, outcome: Outcome, count: usize) {
        let outcome = match outcome {
            Outcome::Delivered => "delivered",
            Outcome::Retried => "retried",
            Outcome::DeadLettered => "dead-lettered",
            Outcome::Parked => "parked",
            Outcome::Dropped => "dropped",
        };
        self.notifications.with_label_values(&[protocol, outcome]).inc_by(count as u64);
    }

    pub(crate) fn count_call(&self, action: &str, error: Option<&ApiError>, duration: Duration) {
        // Anybody can send any name, and each value of a label stays in memory.
        let is_known = actions::NAMES.contains(&action) || sns::NAMES.contains(&action);
        let action = if is_known { action } else { "unknown" };
        self.calls.with_label_values(&[action, error.map_or("OK", |error| error.error.code)]).inc();
        self.durations.with_label_values(&[action]).observe(duration.as_secs_f64());
    }
}
