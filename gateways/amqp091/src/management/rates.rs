//! Counts and rates of queues. The cluster has only totals, so a rate is the change between two requests.

use std::collections::HashMap;
use std::time::SystemTime;

use parking_lot::Mutex;
use phalanx_client::QueueInfo;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::statistics::{self, Event, RATE_INTERVAL_MIN};

/// Queues that are remembered: twice as many as a cluster may have.
const SAMPLES_MAX: usize = 200_000;
/// The names of [`Figures`]. The first [`DEPTH_COUNT`] are depths, the others totals.
const NAMES: [&str; 7] =
    ["messages", "messages_ready", "messages_unacknowledged", "publish", "deliver_get", "ack", "redeliver"];
const DEPTH_COUNT: usize = 3;
const ACK_PLACE: usize = 5;

/// The last sample of each queue, by uid.
#[derive(Default)]
pub(super) struct Rates(Mutex<HashMap<u64, Sample>>);

struct Sample {
    taken_at: Instant,
    figures: Figures,
    /// The time of the first sample that had these values.
    changed: SystemTime,
    /// A later sample had them, too, and so had every request since.
    is_idle: bool,
    /// The highest `ack` that a response has had.
    manual_acks: u64,
}

/// Values of one queue or several, each with its change in a second.
#[derive(Clone, Copy, Default)]
pub(super) struct Figures([(u64, f64); NAMES.len()]);

impl Rates {
    /// The sum over these queues.
    pub(super) fn figures(&self, queues: &[QueueInfo]) -> Figures {
        let mut sum = Figures::default();
        for info in queues {
            for (total, (value, rate)) in sum.0.iter_mut().zip(self.sample(info).0) {
                *total = (total.0 + value, total.1 + rate);
            }
        }
        sum
    }

    /// The figures of a queue. It takes a delivery without acknowledgement for acknowledged, and RabbitMQ does
    /// not, so `ack` leaves out those that the gateways have `counted`.
    pub(super) fn of_queue(&self, info: &QueueInfo, counted: &statistics::Figures) -> Figures {
        let mut figures = self.sample(info);
        let (automatic, automatic_rate) = counted.of(&[Event::ConsumeAutoAck, Event::GetAutoAck]);
        let (acks, rate) = &mut figures.0[ACK_PLACE];
        *acks = acks.saturating_sub(automatic);
        *rate = (*rate - automatic_rate).max(0.0);
        // A gateway counts a moment before the queue does, which must not make the difference go back.
        if let Some(sample) = self.0.lock().get_mut(&info.queue.uid) {
            sample.manual_acks = sample.manual_acks.max(*acks);
            *acks = sample.manual_acks;
        }
        figures
    }

    /// The time since which requests for a queue's statistics have found no change.
    pub(super) fn idle_since(&self, info: &QueueInfo) -> Option<SystemTime> {
        self.0.lock().get(&info.queue.uid).filter(|sample| sample.is_idle).map(|sample| sample.changed)
    }

    fn sample(&self, info: &QueueInfo) -> Figures {
        let ready = info.ready.saturating_sub(info.delayed);
        let values = [
            ready + info.leased,
            ready,
            info.leased,
            info.sent_total,
            info.delivered_total,
            info.acked_total,
            info.redelivered_total,
        ];
        let mut current = Figures(values.map(|value| (value, 0.0)));
        let mut samples = self.0.lock();
        if samples.len() >= SAMPLES_MAX {
            samples.clear();
        }
        let first = || Sample {
            taken_at: Instant::now(),
            figures: current,
            changed: SystemTime::now(),
            is_idle: false,
            manual_acks: 0,
        };
        let last = samples.entry(info.queue.uid).or_insert_with(first);
        let interval = Some(last.taken_at.elapsed()).filter(|interval| *interval >= RATE_INTERVAL_MIN);
        for ((value, rate), (last_value, last_rate)) in current.0.iter_mut().zip(last.figures.0) {
            *rate = interval
                .map_or(last_rate, |interval| (*value as f64 - last_value as f64) / interval.as_secs_f64());
        }
        if last.figures.0.map(|(value, _)| value) == values {
            last.is_idle |= interval.is_some();
        } else {
            last.is_idle = false;
            last.changed = SystemTime::now();
        }
        if interval.is_some() {
            last.taken_at = Instant::now();
            last.figures = current;
        }
        current
    }
}

impl Figures {
    pub(super) fn depths(&self) -> Value {
        self.members().take(DEPTH_COUNT).flatten().collect()
    }

    pub(super) fn message_stats(&self) -> Value {
        self.members().skip(DEPTH_COUNT).flatten().collect()
    }

    fn members(&self) -> impl Iterator<Item = [(String, Value); 2]> {
        NAMES.into_iter().zip(self.0).map(with_rate)
    }
}

/// The two members that a response has for a figure.
pub(super) fn with_rate((name, (value, rate)): (&str, (u64, f64))) -> [(String, Value); 2] {
    [(name.to_owned(), json!(value)), (format!("{name}_details"), json!({ "rate": rate }))]
}
