//! The last hour of a queue or a namespace.

use std::time::SystemTime;

use phalanx_proto::v1;

use crate::admin::system_time;

/// The last hour. Nodes keep it in memory, so it reaches back to their start at most.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct History {
    /// Oldest first, 30 s apart, only as far back as is known. The last one is for now.
    pub samples: Vec<HistorySample>,
    /// Shards whose leader did not answer within a second. Their queues are in no sample.
    pub missing_shards: Vec<u64>,
}

/// Counts at one time, and rates since the sample before. The sample for now has the rates of the last
/// minute.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct HistorySample {
    /// When it was taken.
    pub at: SystemTime,
    /// Messages sent.
    pub sent_per_second: f64,
    /// Deliveries, including repeated ones.
    pub delivered_per_second: f64,
    /// Messages acknowledged.
    pub acked_per_second: f64,
    /// Messages that waited for a consumer, without delayed ones.
    pub waiting: u64,
    /// Messages in flight.
    pub in_flight: u64,
    /// Consumers.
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
    /// All zero, at the Unix epoch.
    fn default() -> Self {
        Self::from_wire(v1::HistorySample::default())
    }
}
