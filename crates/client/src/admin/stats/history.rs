//! The last hour of statistics of a queue or a namespace.

use std::time::SystemTime;

use phalanx_proto::v1;

use crate::admin::system_time;

/// The last hour of statistics. Nodes keep it in memory, so it does not reach back beyond their start.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct History {
    /// The samples, oldest first and 30 s apart, as far back as they are known. The last one is for the
    /// current time.
    pub samples: Vec<HistorySample>,
    /// The shards whose leaders did not respond within a second. Their queues are missing from all samples.
    pub missing_shards: Vec<u64>,
}

/// The counts at one point in time, and the rates since the previous sample. The last sample has the rates of
/// the last minute.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct HistorySample {
    /// When the sample was taken.
    pub at: SystemTime,
    /// Messages sent per second.
    pub sent_per_second: f64,
    /// Deliveries per second, including redeliveries.
    pub delivered_per_second: f64,
    /// Messages acknowledged per second.
    pub acked_per_second: f64,
    /// The number of messages waiting for a consumer, excluding delayed ones.
    pub waiting: u64,
    /// The number of messages in flight.
    pub in_flight: u64,
    /// The number of consumers.
    pub consumers: u64,
}

impl History {
    pub(super) fn from_wire(history: v1::History) -> Self {
        let samples = history.samples.into_iter().map(HistorySample::from_wire).collect();
        Self { samples, missing_shards: history.missing_shards }
    }
}

impl HistorySample {
    fn from_wire(sample: v1::HistorySample) -> Self {
        Self {
            at: system_time(sample.at_ms),
            sent_per_second: sample.sent_per_second,
            delivered_per_second: sample.delivered_per_second,
            acked_per_second: sample.acked_per_second,
            waiting: sample.waiting,
            in_flight: sample.in_flight,
            consumers: sample.consumers,
        }
    }
}

impl Default for HistorySample {
    /// Returns a sample of zeros at the Unix epoch.
    fn default() -> Self {
        Self::from_wire(v1::HistorySample::default())
    }
}
